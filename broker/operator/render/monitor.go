package render

import (
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// PodMonitorKind exists only where the Prometheus operator is installed.
var PodMonitorKind = schema.GroupVersionKind{Group: "monitoring.coreos.com", Version: "v1", Kind: "PodMonitor"}

// PodMonitor has the cluster's name. It is nil unless the resource asks for it.
func (r *Renderer) PodMonitor() *unstructured.Unstructured {
	if !r.spec.Monitoring.PodMonitor {
		return nil
	}
	selector := map[string]any{}
	for key, value := range r.names.NodeSelector() {
		selector[key] = value
	}
	// The alert rules need a job for each cluster, and an instance that stays when a pod gets another address.
	relabelings := []any{
		map[string]any{"action": "replace", "targetLabel": "job", "replacement": r.names.Namespace + "/" + r.names.Cluster},
		map[string]any{"action": "replace", "targetLabel": "fluxmq", "replacement": "true"},
		map[string]any{"action": "replace", "targetLabel": "instance", "sourceLabels": []any{"__meta_kubernetes_pod_name"}},
	}
	monitor := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{
		"selector":            map[string]any{"matchLabels": selector},
		"podMetricsEndpoints": []any{map[string]any{"port": "http", "path": "/metrics", "relabelings": relabelings}},
	}}}
	meta := r.owned(r.names.Cluster)
	monitor.SetGroupVersionKind(PodMonitorKind)
	monitor.SetName(meta.Name)
	monitor.SetNamespace(meta.Namespace)
	monitor.SetLabels(merged(r.spec.Monitoring.Labels, meta.Labels))
	monitor.SetOwnerReferences(meta.OwnerReferences)
	return monitor
}
