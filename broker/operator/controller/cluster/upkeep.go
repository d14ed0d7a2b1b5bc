package cluster

import (
	"cmp"
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/render"
)

// The writes in this file stop no pod, so they go on while a step is blocked (O8).

func (p *pass) growClaims(ctx context.Context) (firstErr error) {
	for _, size := range p.plan.GrowClaims {
		claim, wanted := p.claim(size.Pool, size.Node), resource.NewQuantity(size.Bytes, resource.BinarySI)
		err := p.change(ctx, claim, func() {
			setJSON(claim, annotationGrowth, growth{metav1.NewTime(p.input.Now), claim.Status.Capacity.Storage().Value()})
			claim.Spec.Resources.Requests[corev1.ResourceStorage] = *wanted
		})
		if err == nil {
			p.announce(ctx, corev1.EventTypeNormal, "GrowClaim", "The claim "+claim.Name+" grows to "+wanted.String()+".")
		}
		firstErr = cmp.Or(firstErr, cannot(err, "VolumeCannotGrow", "grow the claim of node %d", size.Node))
	}
	return firstErr
}

func (p *pass) keepClientServices(ctx context.Context) (firstErr error) {
	if !p.plan.Serve { // O6
		return nil
	}
	services, needed := p.render.ClientServices(p.brokerNodes()), []string{p.names.HeadlessService()}
	for _, service := range services {
		needed = append(needed, service.Name)
		err := p.apply(ctx, service)
		firstErr = cmp.Or(firstErr, err)
		if firstErr == nil && service.Name == p.names.BrokersService() { // The last of the internal Services.
			p.status.BootstrapServers = p.names.BootstrapServers()
		}
	}
	return cmp.Or(firstErr, p.prune(ctx, asObjects(p.services.Items), needed))
}

// brokerNodes returns the brokers that run or are wanted. If two pools have an id, the one that runs it counts.
func (p *pass) brokerNodes() (nodes []render.Node) {
	seen := map[int32]bool{}
	add := func(pool string, first, count int32) {
		for id := first; id < first+count; id++ {
			if !seen[id] {
				seen[id], nodes = true, append(nodes, render.Node{Pool: pool, ID: id})
			}
		}
	}
	for _, set := range p.input.Sets {
		if p.set(set.Pool).Spec.Template.Labels[render.LabelBroker] == "true" {
			add(set.Pool, set.FirstID, set.Replicas)
		}
	}
	for _, pool := range p.input.Spec.Pools {
		if pool.Broker {
			add(pool.Name, pool.FirstID, pool.Replicas)
		}
	}
	return nodes
}

func (p *pass) ensureConfigMap(ctx context.Context, pool v1alpha1.Pool) error {
	wanted := p.render.ConfigMap(pool)
	if live := named(p.configMaps.Items, wanted.Name); live != nil {
		return p.checkOwn("ConfigMap", live)
	}
	return p.create(ctx, wanted)
}

// keepConfigMaps replaces a deleted ConfigMap, without which no pod could start. It removes the unused ones only when
// the cluster has settled, because until then Kubernetes may still make a pod from an earlier template.
func (p *pass) keepConfigMaps(ctx context.Context) error {
	isMissing := func(name string) bool { return named(p.configMaps.Items, name) == nil }
	for _, set := range p.input.Sets {
		if p.isApplied() && p.isUpdated(set.Pool, set.Revision) &&
			slices.ContainsFunc(p.configMapsOf(set.Pool, p.set(set.Pool).Spec.Template.Spec), isMissing) {
			return p.updateSet(ctx, p.pool(set.Pool))
		}
	}
	if !p.settled() {
		return nil
	}
	return p.prune(ctx, asObjects(p.configMaps.Items), p.mountedConfigMaps())
}

func (p *pass) mountedConfigMaps() (names []string) {
	for _, set := range p.sets.Items {
		names = append(names, p.configMapsOf(set.Labels[render.LabelPool], set.Spec.Template.Spec)...)
	}
	for _, pod := range p.pods.Items {
		names = append(names, p.configMapsOf(pod.Labels[render.LabelPool], pod.Spec)...)
	}
	return names
}

// configMapsOf leaves out the volumes that an admission webhook has added.
func (p *pass) configMapsOf(pool string, pod corev1.PodSpec) (names []string) {
	for _, volume := range pod.Volumes {
		if source := volume.ConfigMap; source != nil && strings.HasPrefix(source.Name, p.names.StatefulSet(pool)+"-") {
			names = append(names, source.Name)
		}
	}
	return names
}

func (p *pass) keepPodMonitor(ctx context.Context) error {
	if wanted := p.render.PodMonitor(); wanted != nil {
		err := p.apply(ctx, wanted)
		if meta.IsNoMatchError(err) {
			return blockedBy("PodMonitorUnknown", "spec.monitoring.podMonitor needs the Prometheus operator. "+
				"Install that, or turn the field off.")
		}
		return err
	}
	if !p.settled() {
		return nil
	}
	live := &unstructured.Unstructured{}
	live.SetGroupVersionKind(render.PodMonitorKind)
	switch found, err := p.read(ctx, p.cluster.Name, live); {
	case meta.IsNoMatchError(err):
		return nil
	case !found:
		return err
	}
	return p.prune(ctx, []client.Object{live}, nil)
}
