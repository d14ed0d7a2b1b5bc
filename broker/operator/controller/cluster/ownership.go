package cluster

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/render"
)

const (
	clusterKind     = "FluxmqCluster"
	reasonNameTaken = "NameTaken"
)

// checkOwn passes if an object has the cluster's labels and no other owner. The operator changes no other object,
// so it never takes over a Helm release of the same name.
func (p *pass) checkOwn(kind string, object metav1.Object) error {
	owner := metav1.GetControllerOf(object)
	labelled := labels.SelectorFromSet(p.names.Selector()).Matches(labels.Set(object.GetLabels()))
	switch {
	case !labelled || owner != nil && (owner.Kind != clusterKind || owner.Name != p.cluster.Name):
		return blockedBy(reasonNameTaken, "The %s %s belongs to something else, and is left alone. Give the cluster "+
			"another name. If the object has been restored for this cluster, give it the labels %s and no owner.",
			kind, object.GetName(), asArguments(p.names.Selector()))
	case p.isLeaving(object):
		return waitingFor("Terminating", "The previous %s %s is being deleted.", kind, object.GetName())
	}
	return nil
}

// asArguments is for `kubectl label`, which takes no commas.
func asArguments(set labels.Set) string { return strings.ReplaceAll(set.String(), ",", " ") }

// isLeaving also holds for an object of a deleted resource of the same name, which Kubernetes is about to delete.
func (p *pass) isLeaving(object metav1.Object) bool {
	owner := metav1.GetControllerOf(object)
	return isDeleting(object) || owner != nil && owner.UID != p.cluster.UID
}

// checkClaimsFree is needed because a StatefulSet mounts any claim that has the right name.
func (p *pass) checkClaimsFree(ctx context.Context, pool string, from, to int32) error {
	for id := from; id < to; id++ {
		if known := p.claim(pool, id); known != nil && known.Labels[render.LabelPool] == pool {
			continue
		}
		name := p.names.Claim(pool, id)
		found, err := p.read(ctx, name, &corev1.PersistentVolumeClaim{})
		if err != nil {
			return err
		}
		if found {
			return blockedBy(reasonNameTaken, "The claim %s belongs to something else, and is left alone. If you "+
				"have restored it, run `kubectl -n %s label pvc %[1]s %[3]s`. Otherwise give the pool another name.", name,
				p.cluster.Namespace, asArguments(labels.Merge(p.names.NodeSelector(), labels.Set{render.LabelPool: pool})))
		}
	}
	return nil
}

// reclaimOrphans owns the cluster's objects again after `kubectl delete --cascade=orphan` or a restore.
func (p *pass) reclaimOrphans(ctx context.Context) error {
	owner := metav1.NewControllerRef(p.cluster, v1alpha1.GroupVersion.WithKind(clusterKind))
	used := append(p.mountedConfigMaps(), p.names.CheckJob(), p.names.MoveJob())
	for _, set := range p.input.Sets {
		used = append(used, p.names.StatefulSet(set.Pool))
	}
	for _, object := range slices.Concat(asObjects(p.sets.Items), asObjects(p.jobs.Items), asObjects(p.configMaps.Items)) {
		if metav1.GetControllerOf(object) != nil || isDeleting(object) || !slices.Contains(used, object.GetName()) {
			continue
		}
		err := p.change(ctx, object, func() { object.SetOwnerReferences(append(object.GetOwnerReferences(), *owner)) })
		if err != nil {
			return cannot(err, reasonWriteFailed, "become the owner of %s", object.GetName())
		}
	}
	return nil
}

// prune deletes those of the objects that the resource owns and no longer needs.
func (p *pass) prune(ctx context.Context, all []client.Object, needed []string) error {
	for _, object := range all {
		if metav1.IsControlledBy(object, p.cluster) && !isDeleting(object) && !slices.Contains(needed, object.GetName()) {
			if err := p.removeUnchanged(ctx, object); err != nil {
				return cannot(err, reasonWriteFailed, "delete %s", object.GetName())
			}
		}
	}
	return nil
}
