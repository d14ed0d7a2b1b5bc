package cluster

import (
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/render"
)

func TestPodProblem(t *testing.T) {
	crash := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{
		ExitCode: 2, Message: "one\ntwo\n2026-01-02T03:04:05.678Z ERROR bad\x1bkey\n"}}
	inState := func(state corev1.ContainerState) corev1.PodStatus {
		return corev1.PodStatus{InitContainerStatuses: []corev1.ContainerStatus{
			{Name: "c", Image: "i", State: state, LastTerminationState: crash}}}
	}
	waiting := func(reason string) corev1.PodStatus {
		return inState(corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason, Message: "why"}})
	}
	unschedulable := corev1.PodStatus{Conditions: []corev1.PodCondition{
		{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: "Unschedulable", Message: "why"}}}
	for _, c := range []struct {
		status corev1.PodStatus
		age    time.Duration
		want   string
	}{
		{waiting("PodInitializing"), 0, ""},
		{inState(corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}), 0, ""},
		{inState(corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}}), 0, ""},
		{waiting("ErrImagePull"), 0, "the image i cannot be pulled"},
		{waiting("ImagePullBackOff"), 0, "the image i cannot be pulled"},
		{inState(crash), 0, "container c exited with code 2: two ERROR bad key"},
		{waiting("CrashLoopBackOff"), 0, "container c exited with code 2: two ERROR bad key"},
		{waiting("CreateContainerConfigError"), 0, "CreateContainerConfigError: why"},
		{unschedulable, time.Second, ""},
		{unschedulable, time.Minute, "Unschedulable: why"},
		{corev1.PodStatus{Phase: corev1.PodPending}, time.Hour, "it is still pending; run `kubectl describe pod p`"},
	} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Status: c.status}
		if got := podProblem(pod, time.Time{}.Add(c.age)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestUnboundClaimIsNamed(t *testing.T) {
	for _, c := range []struct {
		phase         corev1.PersistentVolumeClaimPhase
		class         *string
		problem, want string
	}{
		{corev1.ClaimPending, new("typo"), "why", "its claim c has the storage class typo, and no volume yet; why"},
		{corev1.ClaimPending, nil, "why", "its claim c has no storage class, and no volume yet; why"},
		{corev1.ClaimPending, nil, "", ""},
		{corev1.ClaimBound, nil, "why", "why"},
	} {
		claim := &corev1.PersistentVolumeClaim{}
		claim.Name, claim.Status.Phase, claim.Spec.StorageClassName = "c", c.phase, c.class
		if got := withUnboundClaim(c.problem, claim); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestSteadyRemovesTheLocalPort(t *testing.T) {
	if got := steady("read tcp 192.0.2.1:53124->192.0.2.2:9092: reset"); got != "read tcp 192.0.2.2:9092: reset" {
		t.Errorf("got %q", got)
	}
}

// If the API server stored other text than it was sent, each pass would write the status again.
func FuzzOneLine(f *testing.F) {
	f.Add("a\n\x1b[2J\xff")
	f.Add(strings.Repeat("é", 20))
	f.Fuzz(func(t *testing.T, text string) {
		got := oneLine(steady(text), 20)
		if len(got) > 20 || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("got %q", got)
		}
	})
}

// Actions find a pod by the name of its node, so no other pod may count as that node.
func FuzzNodeOf(f *testing.F) {
	for _, name := range []string{"main-a-1", "main-a-01", "main-a-1-copy", "main-check-24567", "main-a-4294967297", ""} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		object := &metav1.ObjectMeta{Name: name, Labels: map[string]string{render.LabelPool: "a"}}
		node, ok := nodeOf(object, render.Names{Cluster: "main"}.Pod)
		if ok && !strings.HasPrefix(name, "main-a-") || (ok && node.ID == 1) != (name == "main-a-1") {
			t.Errorf("%q gives %v, %v", name, node, ok)
		}
	})
}
