package render

import (
	"reflect"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"fluxmq.io/operator/api/v1alpha1"
)

const testID = "MkU3OEVBNTcwNTJENDM2Qg"

type spec = v1alpha1.FluxmqClusterSpec

// example has a pool of dedicated controllers and a pool of brokers, with the API server's defaults.
func example(edits ...func(*spec)) *v1alpha1.FluxmqCluster {
	pool := func(name string, firstID, voters int32, role v1alpha1.Role) v1alpha1.Pool {
		return v1alpha1.Pool{
			Name: name, FirstID: firstID, Replicas: 3, Voters: voters, Roles: []v1alpha1.Role{role}, Zone: "east",
			Storage:     v1alpha1.Storage{Size: resource.MustParse("1Gi")},
			PodTemplate: v1alpha1.PodTemplate{AntiAffinity: "required", TerminationGracePeriodSeconds: 120},
		}
	}
	c := &v1alpha1.FluxmqCluster{ObjectMeta: metav1.ObjectMeta{Name: "main", Namespace: "kafka"}, Spec: spec{
		Image: "fluxmq:1", ImagePullPolicy: corev1.PullIfNotPresent, ClusterDomain: "cluster.local",
		Config: v1alpha1.Config{"num.partitions": "6"},
		Pools:  []v1alpha1.Pool{pool("q", 0, 3, v1alpha1.RoleController), pool("b", 10, 0, v1alpha1.RoleBroker)},
		TLS:    v1alpha1.TLS{CertificateLifetime: metav1.Duration{Duration: 3 * time.Hour}},
		External: v1alpha1.External{
			Enabled: true, Type: corev1.ServiceTypeNodePort, Host: "k{id}.example.com", Port: 9094, NodePort: 30090,
		},
		SchemaRegistry: v1alpha1.SchemaRegistry{Enabled: true},
	}}
	for _, edit := range edits {
		edit(&c.Spec)
	}
	return c
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// If this fails, upgrading the operator would restart every pod. Do not change the expected values.
func TestRevisionsStayAcrossVersions(t *testing.T) {
	c := example()
	r := New(c, testID)
	equal(t, "revisions", []string{r.Revision(c.Spec.Pools[0]), r.Revision(c.Spec.Pools[1])},
		[]string{"4d3af97e0ca6", "032765ff1b20"})
}

func TestWhichPoolsAnEditRestarts(t *testing.T) {
	for name, test := range map[string]struct {
		edit  func(*spec)
		pools string
	}{
		"growth":       {func(s *spec) { s.Pools[1].Replicas = 900 }, ""},
		"volume size":  {func(s *spec) { s.Pools[1].Storage.Size = resource.MustParse("2Gi") }, ""},
		"lifetime":     {func(s *spec) { s.TLS.CertificateLifetime.Duration = time.Hour }, ""},
		"unused port":  {func(s *spec) { s.External.Port = 1 }, ""},
		"annotations":  {func(s *spec) { s.External.Annotations = map[string]string{"a": "b"} }, ""},
		"empty labels": {func(s *spec) { s.Pools[0].PodTemplate.Labels = map[string]string{} }, ""},
		"image":        {func(s *spec) { s.Image = "fluxmq:2" }, "qb"},
		"config":       {func(s *spec) { s.Config = nil }, "qb"},
		"restartedAt":  {func(s *spec) { s.RestartedAt = "now" }, "qb"},
		"super users":  {func(s *spec) { s.SASL.SuperUsers = []string{"User:a"} }, "qb"},
		"TLS Secret":   {func(s *spec) { s.TLS.ExistingSecret = "mine" }, "qb"},
		"node port":    {func(s *spec) { s.External.NodePort = 31000 }, "b"},
		"zone":         {func(s *spec) { s.Pools[1].Zone = "west" }, "b"},
		"host":         {func(s *spec) { s.External.Host = "example.com" }, "b"},
		"registry":     {func(s *spec) { s.SchemaRegistry.Enabled = false }, "b"},
		"template":     {func(s *spec) { s.Pools[0].PodTemplate.PriorityClassName = "high" }, "q"},
		"resources":    {func(s *spec) { s.Pools[0].Resources.Limits.CPU = new(resource.MustParse("2")) }, "q"},
	} {
		before, after := example(), example(test.edit)
		var restarted, changed string
		for i, pool := range before.Spec.Pools {
			old, current := New(before, testID).nodePod(pool), New(after, testID).nodePod(after.Spec.Pools[i])
			if old.Annotations[AnnotationRevision] != current.Annotations[AnnotationRevision] {
				restarted += pool.Name
			}
			if !reflect.DeepEqual(old, current) {
				changed += pool.Name
			}
		}
		equal(t, name+" restarts", restarted, test.pools)
		equal(t, name+" changes the template of", changed, test.pools)
	}
}

func TestDefaultReplicationFactor(t *testing.T) {
	const key = "default.replication.factor"
	factor := func(c *v1alpha1.FluxmqCluster) string { return New(c, testID).serverProperties(c.Spec.Pools[1])[key] }
	large, small := example(), example(func(s *spec) { s.Pools[1].Replicas = 2 })
	equal(t, "three brokers", factor(large), "3")
	equal(t, "two brokers", factor(small), "")
	equal(t, "the user's", factor(example(func(s *spec) { s.Config[key] = "2" })), "2")
	equal(t, "revision", New(small, testID).Revision(small.Spec.Pools[1]), New(large, testID).Revision(large.Spec.Pools[1]))
}

func TestSelectors(t *testing.T) {
	c := example(func(s *spec) { s.Pools[0].PodTemplate.Labels = map[string]string{LabelComponent: ComponentNode} })
	r := New(c, testID)
	pods := []corev1.PodTemplateSpec{
		r.nodePod(c.Spec.Pools[0]), r.nodePod(c.Spec.Pools[1]),
		r.CheckJob(c.Spec.Pools[0]).Spec.Template, r.RebalanceJob().Spec.Template,
	}
	selected := func(selector map[string]string) (indexes []int) {
		for i, pod := range pods {
			if labels.SelectorFromSet(selector).Matches(labels.Set(pod.Labels)) {
				indexes = append(indexes, i)
			}
		}
		return indexes
	}
	equal(t, "budget", selected(r.DisruptionBudget().Spec.Selector.MatchLabels), []int{0, 1})
	equal(t, "headless", selected(r.HeadlessService().Spec.Selector), []int{0, 1})
	equal(t, "set", selected(r.StatefulSet(c.Spec.Pools[0], 3).Spec.Selector.MatchLabels), []int{0})
	for _, service := range r.ClientServices(nil) {
		equal(t, service.Name, selected(service.Spec.Selector), []int{1})
		equal(t, service.Name+" has unready pods", service.Spec.PublishNotReadyAddresses, service.Name != "main")
	}
}

func TestABrokerAdvertisesItsNodePort(t *testing.T) {
	c := example()
	r := New(c, testID)
	service := r.ClientServices([]Node{{"b", 1009}})[3]
	equal(t, service.Name, service.Spec.Ports[0].NodePort, 31100)
	equal(t, "the table", readProperties(t, r.ConfigMap(c.Spec.Pools[1]).Data[keyNodePorts])["1009"], "31100")
}

func TestJobsAreNotRetriedAndMountNoClaim(t *testing.T) {
	job := New(example(func(s *spec) { s.MoveBytesPerSecond = new(int64(0)) }), testID).DecommissionJob([]int32{11, 12})
	pod := job.Spec.Template.Spec
	equal(t, "arguments", pod.Containers[0].Args[:5], []string{"node", "decommission", "11", "12", "--yes"})
	equal(t, "no throttle", slices.Contains(pod.Containers[0].Args, "--throttle=0"), true)
	equal(t, "retries", *job.Spec.BackoffLimit, 0)
	equal(t, "a claim", slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil
	}), false)
}
