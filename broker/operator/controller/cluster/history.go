package cluster

import (
	"context"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/render"
)

const (
	// annotationHistory holds a history on a StatefulSet.
	annotationHistory = "fluxmq.io/history"
	// `kubectl rollout restart` puts this annotation into the pod template.
	annotationRestartedAt = "kubectl.kubernetes.io/restartedAt"
	revisionsKept         = 8
)

// history is what a StatefulSet's template was before.
type history struct {
	// Earlier has the revisions that led to the present one, without those that were reverted.
	Earlier  []string `json:"earlier,omitempty"`
	Reverted bool     `json:"reverted,omitempty"`
	// IgnoredRestart was asked of an operator that ignored it. An upgrade of the operator must restart nothing.
	IgnoredRestart string `json:"ignoredRestart,omitempty"`
}

func historyOf(set *appsv1.StatefulSet) history {
	h, found := getJSON[history](set, annotationHistory)
	if !found {
		h.IgnoredRestart = set.Spec.Template.Annotations[annotationRestartedAt]
	}
	return h
}

func (h history) store(set *appsv1.StatefulSet) { setJSON(set, annotationHistory, h) }

// beginHistories is for the StatefulSets of an older operator.
func (p *pass) beginHistories(ctx context.Context) error {
	for _, observed := range p.input.Sets {
		set := p.set(observed.Pool)
		if _, found := getJSON[history](set, annotationHistory); found || observed.Deleting {
			continue
		}
		if err := p.change(ctx, set, func() { historyOf(set).store(set) }); err != nil {
			return cannot(err, reasonWriteFailed, "write the StatefulSet %s", set.Name)
		}
	}
	return nil
}

// noteUpdate records that the set is about to get the template. A restart that was asked for goes on.
func noteUpdate(set *appsv1.StatefulSet, template *corev1.PodTemplateSpec) {
	h, old := historyOf(set), set.Spec.Template.Annotations
	from, to := old[render.AnnotationRevision], template.Annotations[render.AnnotationRevision]
	if i := slices.Index(h.Earlier, to); i >= 0 {
		h.Earlier, h.Reverted = h.Earlier[:i], true
	} else if from != to {
		h.Earlier, h.Reverted = append(h.Earlier[max(len(h.Earlier)-revisionsKept+1, 0):], from), false
	}
	h.store(set)
	if at := old[annotationRestartedAt]; at != "" && !metav1.HasAnnotation(template.ObjectMeta, annotationRestartedAt) {
		metav1.SetMetaDataAnnotation(&template.ObjectMeta, annotationRestartedAt, at)
	}
}

func isRestartAsked(set *appsv1.StatefulSet, pod *corev1.Pod) bool {
	if set == nil {
		return false
	}
	at := set.Spec.Template.Annotations[annotationRestartedAt]
	return at != "" && at != pod.Annotations[annotationRestartedAt] && at != historyOf(set).IgnoredRestart
}
