// Package render turns a FluxmqCluster into its Kubernetes objects. It does no I/O, and only new credentials and
// certificates are random.
//
// The resource must have the API server's defaults. Pods and Jobs may be made only from one that passes Validate.
package render

import (
	"cmp"
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// Renderer makes the objects of one cluster.
type Renderer struct {
	// Recovering is that of the Identity.
	Recovering bool

	cluster   *v1alpha1.FluxmqCluster
	spec      *v1alpha1.FluxmqClusterSpec
	names     Names
	clusterID string
}

// New returns the renderer of a cluster. The id is that of its Identity.
func New(c *v1alpha1.FluxmqCluster, clusterID string) *Renderer {
	return &Renderer{cluster: c, spec: &c.Spec, names: NamesOf(c), clusterID: clusterID}
}

// owned is the metadata of an object that is deleted with the resource.
func (r *Renderer) owned(name string) metav1.ObjectMeta {
	owner := metav1.NewControllerRef(r.cluster, v1alpha1.GroupVersion.WithKind("FluxmqCluster"))
	return metav1.ObjectMeta{
		Name:            name,
		Namespace:       r.names.Namespace,
		Labels:          r.names.labels(),
		OwnerReferences: []metav1.OwnerReference{*owner},
	}
}

// voters is sorted by id, so that the order of the pools does not matter.
func voters(c *v1alpha1.FluxmqCluster) []Node {
	var nodes []Node
	for _, pool := range c.Spec.Pools {
		for i := range pool.Voters {
			nodes = append(nodes, Node{pool.Name, pool.FirstID + i})
		}
	}
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}

func isBroker(pool v1alpha1.Pool) bool { return pool.HasRole(v1alpha1.RoleBroker) }

func (r *Renderer) hasExternal(pool v1alpha1.Pool) bool {
	return r.spec.External.Enabled && isBroker(pool)
}

func (r *Renderer) hasRegistry(pool v1alpha1.Pool) bool {
	return r.spec.SchemaRegistry.Enabled && isBroker(pool)
}

// merged returns a new map, in which later layers win.
func merged(layers ...map[string]string) map[string]string {
	result := map[string]string{}
	for _, layer := range layers {
		maps.Copy(result, layer)
	}
	return result
}

func with(base map[string]string, key, value string) map[string]string {
	return merged(base, map[string]string{key: value})
}
