package cluster

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	policyclient "k8s.io/client-go/kubernetes/typed/policy/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

func examplePass() *pass {
	cluster := &v1alpha1.FluxmqCluster{
		ObjectMeta: metav1.ObjectMeta{Namespace: "kafka", Name: "main", UID: "now", ResourceVersion: "7"}}
	p := newPass(&reconciler{reader: atVersion{version: "7"}, events: &events.FakeRecorder{}}, cluster)
	p.input.Now, p.render = time.Now(), render.New(cluster, "id")
	return p
}

type atVersion struct {
	client.Reader
	version string
}

func (a atVersion) Get(_ context.Context, _ client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	into.SetResourceVersion(a.version)
	return nil
}

func reasonOf(err error) string {
	switch {
	case err == nil:
		return ""
	case isOutdated(err):
		return "outdated"
	}
	return obstacleOf(err).reason
}

func TestEvictionIsSentOnceAndOnlyWhileItsChecksHold(t *testing.T) {
	for name, c := range map[string]struct {
		status, requests int
		reason           string
		arrange          func(*pass)
	}{
		"allowed":              {201, 1, "", func(*pass) {}},
		"refused":              {429, 1, "DisruptionBudget", func(*pass) {}},
		"the pod is gone":      {404, 1, "outdated", func(*pass) {}},
		"the resource changed": {201, 0, "outdated", func(p *pass) { p.reader = atVersion{version: "8"} }},
		"the operator stalled": {201, 0, reasonWriteFailed, func(p *pass) { p.input.Now = p.input.Now.Add(-time.Minute) }},
	} {
		requests := 0
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests++
			body, _ := io.ReadAll(r.Body)
			if r.URL.Path != "/api/v1/namespaces/kafka/pods/main-a-1/eviction" || !strings.Contains(string(body), "pod-uid") {
				t.Errorf("%s: got %s with %q", name, r.URL.Path, body)
			}
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(c.status)
		}))
		p := examplePass()
		p.policy = policyclient.NewForConfigOrDie(&rest.Config{Host: server.URL}).RESTClient()
		p.pods.Items = []corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Namespace: "kafka", Name: "main-a-1", UID: "pod-uid"}}}
		p.plan.Action = plan.Action{Kind: plan.EvictPod, Pool: "a", Node: 1}
		c.arrange(p)
		err := p.act(t.Context())
		server.Close()
		if requests != c.requests || reasonOf(err) != c.reason {
			t.Errorf("%s: got %d requests and %v", name, requests, err)
		}
	}
}

func TestOnlyOwnObjectsAreChanged(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(*corev1.Service)
		reason  string
	}{
		"own":             {func(*corev1.Service) {}, ""},
		"orphaned":        {func(s *corev1.Service) { s.OwnerReferences = nil }, ""},
		"Helm's":          {func(s *corev1.Service) { s.OwnerReferences, s.Labels = nil, nil }, reasonNameTaken},
		"another cluster": {func(s *corev1.Service) { s.Labels[render.LabelCluster] = "other" }, reasonNameTaken},
		"a user's":        {func(s *corev1.Service) { s.OwnerReferences[0].Kind = "FluxmqUser" }, reasonNameTaken},
		"a predecessor's": {func(s *corev1.Service) { s.OwnerReferences[0].UID = "earlier" }, "Terminating"},
	} {
		p := examplePass()
		service := p.render.HeadlessService()
		c.arrange(service)
		if err := p.checkOwn("Service", service); reasonOf(err) != c.reason {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestConfigThatDeletesRecordsNeedsConsent(t *testing.T) {
	const key, year = "log.retention.hours", `{"log.retention.hours":"8760"}`
	for name, c := range map[string]struct {
		formed  bool
		applied string
		spec    v1alpha1.FluxmqClusterSpec
		refused bool
	}{
		"a new cluster":    {false, year, v1alpha1.FluxmqClusterSpec{}, false},
		"unchanged":        {true, year, v1alpha1.FluxmqClusterSpec{Config: v1alpha1.Config{key: "8760"}}, false},
		"shorter":          {true, year, v1alpha1.FluxmqClusterSpec{Config: v1alpha1.Config{key: "876"}}, true},
		"removed":          {true, year, v1alpha1.FluxmqClusterSpec{}, true},
		"allowed":          {true, year, v1alpha1.FluxmqClusterSpec{AllowDataLoss: []string{key}}, false},
		"a damaged record": {true, "{", v1alpha1.FluxmqClusterSpec{}, true},
	} {
		p := examplePass()
		p.cluster.Spec, p.identity.Formed, p.credentials = c.spec, c.formed, &corev1.Secret{}
		p.credentials.Annotations = map[string]string{annotationGuardedConfig: c.applied}
		if err := p.checkDataLoss(); (err != nil) != c.refused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestNoFailureIsHidden(t *testing.T) {
	settled, rolling := plan.Condition{Reason: reasonSettled}, plan.Condition{Status: true, Reason: "Rolling"}
	upkeep := []error{blockedBy("First", "first"), blockedBy("Second", "second")}
	for _, c := range []struct {
		planned  plan.Condition
		result   outcome
		reason   string
		blocked  metav1.ConditionStatus
		warnings int
	}{
		{settled, outcome{}, reasonSettled, "False", 0},
		{settled, outcome{upkeep: upkeep}, "First", "True", 1},
		{plan.Condition{Status: true, Reason: reasonGrowingVolumes}, outcome{upkeep: upkeep}, "First", "True", 1},
		{rolling, outcome{upkeep: upkeep}, "Rolling", "False", 2},
		{rolling, outcome{action: waitingFor("Budget", "budget")}, "Budget", "False", 0},
		{rolling, outcome{action: io.EOF, upkeep: upkeep}, "RequestFailed", "True", 2},
	} {
		p := examplePass()
		p.plan.Progressing = c.planned
		p.describe(c.result)
		if p.condition(v1alpha1.ConditionProgressing).Reason != c.reason ||
			p.condition(v1alpha1.ConditionBlocked).Status != c.blocked || len(p.status.Warnings) != c.warnings {
			t.Errorf("%+v: got %+v", c, p.status)
		}
	}
}

func TestLostCredentialsAreNamedAndAreNoOutage(t *testing.T) {
	for health, want := range map[plan.Health]metav1.ConditionStatus{plan.InSync: "Unknown", plan.Unknown: "False"} {
		p := examplePass()
		p.pods.Items = []corev1.Pod{
			{ObjectMeta: metav1.ObjectMeta{Name: "main-a-0", Labels: map[string]string{render.LabelBroker: "true"}}}}
		p.input.ClusterID, p.input.Pods = "id", []plan.Pod{{Pool: "a", Health: health}}
		p.plan = plan.Next(p.input)
		p.describe(p.write(t.Context()))
		if p.condition(v1alpha1.ConditionAvailable).Status != want ||
			!strings.Contains(p.condition(v1alpha1.ConditionBlocked).Message, "main-credentials") {
			t.Errorf("got %+v", p.status)
		}
	}
}

func TestCovers(t *testing.T) {
	type fields = map[string]any
	wanted := fields{"ports": []any{fields{"port": int64(1)}}}
	for _, c := range []struct {
		live fields
		want bool
	}{
		{fields{"ip": "x", "ports": []any{fields{}, fields{"port": int64(1), "nodePort": int64(2)}}}, true},
		{fields{"ports": []any{fields{"port": int64(2)}}}, false},
		{fields{"ports": []any{fields{"port": fields{}}}}, false},
		{fields{}, false},
	} {
		if covers(c.live, wanted) != c.want {
			t.Errorf("%v: want %v", c.live, c.want)
		}
	}
}
