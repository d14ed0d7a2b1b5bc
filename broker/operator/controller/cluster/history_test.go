package cluster

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/render"
)

func update(set *appsv1.StatefulSet, revision string) {
	var template corev1.PodTemplateSpec
	template.Annotations = map[string]string{render.AnnotationRevision: revision}
	noteUpdate(set, &template)
	set.Spec.Template = template
}

// Each letter is a revision.
func TestWhichUpdateIsARevert(t *testing.T) {
	for revisions, want := range map[string]bool{"ab": false, "aba": true, "abca": true, "abaa": true, "abab": false,
		"abcdefghia": true, "abcdefghija": false} {
		set := &appsv1.StatefulSet{}
		for _, revision := range revisions {
			update(set, string(revision))
		}
		if historyOf(set).Reverted != want {
			t.Errorf("%s: got %+v", revisions, historyOf(set))
		}
	}
}

func TestRolloutRestart(t *testing.T) {
	set, pod := &appsv1.StatefulSet{}, &corev1.Pod{}
	set.Spec.Template.Annotations = map[string]string{annotationRestartedAt: "before the operator's upgrade"}
	if update(set, "a"); isRestartAsked(set, pod) {
		t.Error("an upgrade of the operator restarts the pod")
	}
	set.Spec.Template.Annotations[annotationRestartedAt] = "now"
	if update(set, "b"); !isRestartAsked(set, pod) {
		t.Error("the restart is forgotten")
	}
	if pod.Annotations = set.Spec.Template.Annotations; isRestartAsked(set, pod) {
		t.Error("the new pod restarts again")
	}
}
