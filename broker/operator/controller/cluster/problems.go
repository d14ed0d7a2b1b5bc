package cluster

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// A pod is unschedulable for a moment in a normal start, until its volume is bound.
	schedulingTime = 15 * time.Second
	// Only events say why a pod is not created or its volumes are not mounted, so time is the only sign of that.
	creationTime = time.Minute
	pendingTime  = 5 * time.Minute
	outputLines  = 2
	// An event's message may have 1024 bytes, and other programs' text must leave room for ours.
	messageBytes = 1000
	outputBytes  = 600
)

// podProblem says why a pod cannot run. It is empty for a pod that runs or starts normally.
func podProblem(pod *corev1.Pod, now time.Time) string {
	for _, container := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		if problem := containerProblem(container); problem != "" {
			return oneLine(problem, outputBytes)
		}
	}
	age := now.Sub(pod.CreationTimestamp.Time)
	switch scheduled := podCondition(pod, corev1.PodScheduled); {
	case scheduled.Status == corev1.ConditionFalse && age > schedulingTime:
		return oneLine(scheduled.Reason+": "+scheduled.Message, outputBytes)
	case pod.Status.Phase == corev1.PodFailed:
		return oneLine(cmp.Or(pod.Status.Message, pod.Status.Reason, "the pod has failed"), outputBytes)
	case pod.Status.Phase == corev1.PodPending && age > pendingTime:
		return "it is still pending; run `kubectl describe pod " + pod.Name + "`"
	}
	return ""
}

// withUnboundClaim adds what the scheduler leaves out. A kept claim can have another class than its pool.
func withUnboundClaim(problem string, claim *corev1.PersistentVolumeClaim) string {
	if problem == "" || claim == nil || claim.Status.Phase != corev1.ClaimPending {
		return problem
	}
	class := "no storage class"
	if name := claim.Spec.StorageClassName; name != nil && *name != "" {
		class = "the storage class " + *name
	}
	return fmt.Sprintf("its claim %s has %s, and no volume yet; %s", claim.Name, class, problem)
}

// The kubelet alternates between a failure and its back-off. Both give the same text, so the status stays the same.
func containerProblem(container corev1.ContainerStatus) string {
	exit := container.State.Terminated
	if waiting := container.State.Waiting; waiting != nil {
		switch waiting.Reason {
		case "", "ContainerCreating", "PodInitializing":
		case "ErrImagePull", "ImagePullBackOff":
			return "the image " + container.Image + " cannot be pulled"
		case "CrashLoopBackOff":
			if last := container.LastTerminationState.Terminated; last != nil {
				return describeExit(container.Name, last)
			}
			return waiting.Reason
		default:
			return waiting.Reason + ": " + waiting.Message
		}
	}
	if exit == nil || exit.ExitCode == 0 {
		return ""
	}
	return describeExit(container.Name, exit)
}

func describeExit(container string, exit *corev1.ContainerStateTerminated) string {
	if exit.Reason == "OOMKilled" {
		return "container " + container + " ran out of memory"
	}
	text := fmt.Sprintf("container %s exited with code %d", container, exit.ExitCode)
	if output := strings.TrimSpace(exit.Message); output != "" {
		lines := strings.Split(output, "\n")
		text += ": " + strings.Join(lines[max(len(lines)-outputLines, 0):], " ")
	}
	return steady(text)
}

// jobProblem says why a Job has failed, or why its pod cannot run.
func jobProblem(job *batchv1.Job, pods []corev1.Pod, now time.Time) string {
	i := slices.IndexFunc(pods, func(pod corev1.Pod) bool { return metav1.IsControlledBy(&pod, job) })
	failure := oneLine(jobCondition(job, batchv1.JobFailed).Message, outputBytes)
	hasExited := func(container corev1.ContainerStatus) bool { return container.State.Terminated != nil }
	switch {
	case i >= 0 && failure == "" && slices.ContainsFunc(pods[i].Status.ContainerStatuses, hasExited):
		return "" // The pod has run, and the Job is about to say how it ended.
	case i >= 0:
		return cmp.Or(podProblem(&pods[i], now), failure)
	case failure == "" && now.Sub(job.CreationTimestamp.Time) > creationTime:
		return "it has no pod; run `kubectl describe job " + job.Name + "`"
	}
	return failure
}

func podCondition(pod *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, condition := range pod.Status.Conditions {
		if condition.Type == kind {
			return condition
		}
	}
	return corev1.PodCondition{}
}

func jobCondition(job *batchv1.Job, kind batchv1.JobConditionType) batchv1.JobCondition {
	for _, condition := range job.Status.Conditions {
		if condition.Type == kind {
			return condition
		}
	}
	return batchv1.JobCondition{}
}

var timesAndLocalPorts = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ][\d:.,]+Z? ?|\S+:\d+->`)

// steady removes what differs between two occurrences of one error, so that a repetition causes no write.
func steady(text string) string { return timesAndLocalPorts.ReplaceAllString(text, "") }

// oneLine returns at most `limit` bytes of printable UTF-8, because `kubectl get` prints the text to a terminal.
func oneLine(text string, limit int) string {
	isGap := func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), isGap), " ")
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit-len("...")], "") + "..."
	}
	return text
}
