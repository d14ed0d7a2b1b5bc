package cluster

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/render"
)

const readDeadline = 20 * time.Second

// objects are those with the cluster's labels, as the API server had them at the start of the pass.
type objects struct {
	sets       appsv1.StatefulSetList
	jobs       batchv1.JobList
	pods       corev1.PodList
	claims     corev1.PersistentVolumeClaimList
	services   corev1.ServiceList
	configMaps corev1.ConfigMapList
	// credentials is read by its name, so it may lack the labels. It is nil if it does not exist.
	credentials *corev1.Secret
}

// Owners are read before their pods, so that a finished Job is seen with the output of its pod.
func (p *pass) readObjects(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, readDeadline)
	defer cancel()
	for _, list := range []client.ObjectList{&p.services, &p.configMaps, &p.sets, &p.jobs, &p.pods, &p.claims} {
		err := p.reader.List(ctx, list, client.InNamespace(p.cluster.Namespace), client.MatchingLabels(p.names.Selector()))
		if err != nil {
			return err
		}
	}
	p.credentials, err = p.readSecret(ctx, p.names.CredentialsSecret())
	return err
}

func (p *pass) read(ctx context.Context, name string, into client.Object) (found bool, err error) {
	err = p.reader.Get(ctx, client.ObjectKey{Namespace: p.cluster.Namespace, Name: name}, into)
	return err == nil, client.IgnoreNotFound(err)
}

// readSecret returns nil if the Secret does not exist.
func (p *pass) readSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	secret := &corev1.Secret{}
	if found, err := p.read(ctx, name, secret); !found {
		return nil, err
	}
	return secret, nil
}

// pointerTo lets a function use the items of a list as objects.
type pointerTo[T any] interface {
	*T
	client.Object
}

// named returns nil if no item has the name.
func named[T any, P pointerTo[T]](items []T, name string) P {
	for i := range items {
		if item := P(&items[i]); item.GetName() == name {
			return item
		}
	}
	return nil
}

func asObjects[T any, P pointerTo[T]](items []T) (all []client.Object) {
	for i := range items {
		all = append(all, P(&items[i]))
	}
	return all
}

func (p *pass) set(pool string) *appsv1.StatefulSet {
	return named(p.sets.Items, p.names.StatefulSet(pool))
}

func (p *pass) pod(pool string, id int32) *corev1.Pod {
	return named(p.pods.Items, p.names.Pod(pool, id))
}

func (p *pass) claim(pool string, id int32) *corev1.PersistentVolumeClaim {
	return named(p.claims.Items, p.names.Claim(pool, id))
}

// nodeOf accepts only the name that a StatefulSet would give. A copy of a pod or a claim has the labels too.
func nodeOf(object metav1.Object, nameOf func(pool string, id int32) string) (render.Node, bool) {
	name := object.GetName()
	id, err := strconv.ParseInt(name[strings.LastIndexByte(name, '-')+1:], 10, 32)
	node := render.Node{Pool: object.GetLabels()[render.LabelPool], ID: int32(id)}
	return node, err == nil && name == nameOf(node.Pool, node.ID)
}

func firstID(set *appsv1.StatefulSet) int32 {
	if set.Spec.Ordinals == nil {
		return 0
	}
	return set.Spec.Ordinals.Start
}

func clusterIDOf(set *appsv1.StatefulSet) string {
	if len(set.Spec.VolumeClaimTemplates) == 0 {
		return ""
	}
	return set.Spec.VolumeClaimTemplates[0].Annotations[render.AnnotationClusterID]
}

func isDeleting(object metav1.Object) bool { return object.GetDeletionTimestamp() != nil }

// getJSON returns the zero value if the annotation is missing or damaged.
func getJSON[T any](object metav1.Object, annotation string) (value T, found bool) {
	if json.Unmarshal([]byte(object.GetAnnotations()[annotation]), &value) != nil {
		return *new(T), false
	}
	return value, true
}

func setJSON(object metav1.Object, annotation string, value any) {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err) // Only a type without a JSON form can fail.
	}
	object.SetAnnotations(labels.Merge(object.GetAnnotations(), labels.Set{annotation: string(encoded)}))
}
