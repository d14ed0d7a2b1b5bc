package cluster

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

const quotaRefusal = `pods "main-a-0" is forbidden: exceeded quota: team, `

// The pod requests 2Gi: its sidecar counts, and its init container does not.
func podOf2Gi() *corev1.Pod {
	plain := corev1.Container{Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}}}
	sidecar := plain
	sidecar.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	return &corev1.Pod{Spec: corev1.PodSpec{InitContainers: []corev1.Container{plain, sidecar}, Containers: []corev1.Container{plain}}}
}

func TestQuotaDoesNotCountTheOldPod(t *testing.T) {
	for amounts, fits := range map[string]bool{
		"requested: pods=1, used: pods=3, limited: pods=3":                                        true,
		"requested: pods=1, used: pods=3, limited: pods=2":                                        false,
		"requested: requests.memory=3Gi, used: requests.memory=6Gi, limited: requests.memory=7Gi": true,
		"requested: memory=3073Mi,pods=1, used: memory=6Gi,pods=3, limited: memory=7Gi,pods=3":    false,
		"requested: limits.memory=1Gi, used: limits.memory=1Gi, limited: limits.memory=1Gi":       false,
		"requested: x, used: y, limited: z":                                                       false,
	} {
		if fitsQuotaInPlaceOf(podOf2Gi(), quotaRefusal+amounts) != fits || fitsQuotaInPlaceOf(nil, quotaRefusal+amounts) {
			t.Errorf("%s: want %t", amounts, fits)
		}
	}
}

func FuzzQuotaRefusal(f *testing.F) {
	f.Add(quotaRefusal + "requested: memory=1Gi,pods=1, used: memory=6Gi,pods=3, limited: memory=7Gi,pods=3")
	f.Fuzz(func(t *testing.T, refusal string) {
		if fitsQuotaInPlaceOf(&corev1.Pod{}, refusal) && !fitsQuotaInPlaceOf(podOf2Gi(), refusal) {
			t.Error("a larger old pod frees less")
		}
	})
}
