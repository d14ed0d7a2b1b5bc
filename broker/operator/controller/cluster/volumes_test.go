package cluster

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

func TestResizeConditions(t *testing.T) {
	for kinds, want := range map[string]plan.Resize{
		"Resizing":                                {Since: time.Unix(0, 0)},
		"Resizing ControllerResizeError":          {Since: time.Unix(0, 0), Error: "cause"},
		"Resizing FileSystemResizePending":        {},
		"FileSystemResizePending NodeResizeError": {Since: time.Unix(1, 0), Error: "cause"},
	} {
		claim := &corev1.PersistentVolumeClaim{}
		for i, kind := range strings.Fields(kinds) {
			claim.Status.Conditions = append(claim.Status.Conditions, corev1.PersistentVolumeClaimCondition{
				Type: corev1.PersistentVolumeClaimConditionType(kind), Status: corev1.ConditionTrue,
				Message: "cause", LastTransitionTime: metav1.Unix(int64(i), 0)})
		}
		if got := claimInput(claim, render.Node{}).Resize; got != want {
			t.Errorf("%s: got %v", kinds, got)
		}
	}
}
