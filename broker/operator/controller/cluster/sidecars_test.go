package cluster

import (
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

var (
	exitTime     = metav1.Unix(1000, 0)
	stateRunning = corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
)

func stateExited(code int32) corev1.ContainerState {
	return corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code, FinishedAt: exitTime}}
}

func podWithSidecar(own, sidecar corev1.ContainerState) corev1.Pod {
	return corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{
		{Name: "a-proxy", State: sidecar}, {Name: render.ContainerName, State: own}}}}
}

func TestJobEndsAlthoughItsSidecarRuns(t *testing.T) {
	job, earlier := &batchv1.Job{}, &batchv1.Job{ObjectMeta: metav1.ObjectMeta{UID: "earlier"}}
	for name, c := range map[string]struct {
		own, sidecar corev1.ContainerState
		owner        *batchv1.Job
		want         plan.Job
	}{
		"success": {stateExited(0), stateRunning, job, plan.Job{State: plan.JobSucceeded, FinishedAt: exitTime.Time}},
		"failure": {stateExited(2), stateRunning, job,
			plan.Job{State: plan.JobFailed, FinishedAt: exitTime.Time, Problem: "container fluxmq exited with code 2"}},
		"only the sidecar has ended":  {stateRunning, stateExited(0), job, plan.Job{}},
		"Kubernetes will end the Job": {stateExited(0), stateExited(0), job, plan.Job{}},
		"the pod of an earlier Job":   {stateExited(0), stateRunning, earlier, plan.Job{}},
	} {
		p, pod := examplePass(), podWithSidecar(c.own, c.sidecar)
		pod.OwnerReferences = []metav1.OwnerReference{{UID: c.owner.UID, Controller: new(true)}}
		p.pods.Items = []corev1.Pod{pod}
		if got := p.jobInput(job, time.Time{}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// A node that does not run may be deleted without a check (O3), so no other container may stand for it.
func TestSidecarIsNotTakenForTheNode(t *testing.T) {
	for runs, pod := range map[bool]corev1.Pod{
		true: podWithSidecar(stateRunning, stateExited(1)), false: podWithSidecar(stateExited(1), stateRunning),
	} {
		if got := podInput(&pod, render.Node{}, exitTime.Time); got.RunningSince.IsZero() == runs || got.Problem == "" {
			t.Errorf("the node runs: %v; got %+v", runs, got)
		}
	}
}
