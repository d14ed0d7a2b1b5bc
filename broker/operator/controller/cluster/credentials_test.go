package cluster

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"fluxmq.io/operator/plan"
)

// The example's reader finds a claim of any name.
func TestUnlabelledClaimsGetNoCredentials(t *testing.T) {
	for _, id := range []string{"", "id"} {
		p := examplePass()
		p.input.Spec = plan.Spec{ExistingClusterID: id, Pools: []plan.Pool{{Name: "a", FirstID: 5, Replicas: 1, Voters: 1}}}
		p.plan = plan.Next(p.input)
		err := p.write(t.Context()).action
		if reasonOf(err) != reasonNameTaken || !strings.Contains(err.Error(), "data-main-a-5") ||
			!strings.Contains(err.Error(), " fluxmq.io/cluster=main fluxmq.io/pool=a") {
			t.Errorf("with the id %q: got %v", id, err)
		}
	}
}

func TestRefusedPasswordNamesItsSecret(t *testing.T) {
	refused := fmt.Errorf("DescribeCluster: %w", kerr.SaslAuthenticationFailed)
	for _, c := range []struct {
		err               error
		recovering, named bool
	}{{refused, false, true}, {refused, true, false}, {io.EOF, false, false}} {
		p := examplePass()
		p.askError, p.identity.Recovering = c.err, c.recovering
		if text := p.explainAskError(); strings.Contains(text, "main-credentials") != c.named {
			t.Errorf("%+v: got %q", c, text)
		}
	}
}
