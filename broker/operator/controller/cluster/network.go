package cluster

import (
	"context"
	"fmt"
	"os"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/render"
)

// keepNetworkPolicy waits for nothing, because the policy can be the reason why the cluster is not healthy.
func (p *pass) keepNetworkPolicy(ctx context.Context) error {
	policy := p.render.NetworkPolicy(os.Getenv("POD_NAMESPACE"))
	if p.cluster.Spec.NetworkPolicy.Enabled {
		return p.apply(ctx, policy)
	}
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(policy.GroupVersionKind())
	switch found, err := p.read(ctx, policy.Name, live); {
	case apierrors.IsForbidden(err): // With the rights of an earlier version, the operator has made no policy.
		return nil
	case !found:
		return err
	}
	return p.prune(ctx, []client.Object{live}, nil)
}

func (p *pass) warnOfBlockedPort(ctx context.Context) error {
	if p.input.Cluster == nil {
		return nil
	}
	brokers, err := p.clients.For(ctx, p.cluster)
	if err == nil && brokers.ReservedPortIsBlocked() {
		p.warnings = append(p.warnings, fmt.Sprintf("The operator cannot reach port %d of the brokers, and shares the "+
			"clients' limits instead. In your NetworkPolicy, open that port to the nodes, the Jobs and the operator.",
			render.PortReserved))
	}
	return err
}
