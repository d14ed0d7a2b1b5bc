package cluster

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// annotationMove holds a move as JSON, on the Job that performs it.
const annotationMove = "fluxmq.io/move"

type move struct {
	Kind  plan.ActionKind `json:"kind"`
	Nodes []int32         `json:"nodes"`
}

// inputAt translates the objects for the planner. It does no I/O. The API server has set the resource's defaults.
func (p *pass) inputAt(now time.Time) plan.Input {
	in := plan.Input{
		Now:       now,
		ReadyFor:  time.Duration(*p.cluster.Spec.MinReadySeconds) * time.Second,
		NameWait:  render.NameWait(p.cluster),
		Spec:      p.specInput(),
		Record:    recordOf(p.cluster.Status),
		ClusterID: p.cluster.Status.ClusterID,
		Sets:      p.setInputs(),
	}
	if p.identity.ClusterID != "" {
		in.Secret = &plan.Secret{ClusterID: p.identity.ClusterID, Formed: p.identity.Formed, Drained: p.drainedNodes()}
	}
	for _, pod := range p.pods.Items {
		if node, ok := nodeOf(&pod, p.names.Pod); ok {
			observed := podInput(&pod, node, now)
			observed.Problem = withUnboundClaim(observed.Problem, p.claim(node.Pool, node.ID))
			observed.RestartAsked = isRestartAsked(p.set(node.Pool), &pod)
			in.Pods = append(in.Pods, observed)
		}
	}
	for _, claim := range p.claims.Items {
		if node, ok := nodeOf(&claim, p.names.Claim); ok {
			in.Claims = append(in.Claims, claimInput(&claim, node))
		}
	}
	if job := named(p.jobs.Items, p.names.CheckJob()); job != nil {
		in.CheckJob = &plan.CheckJob{Job: p.jobInput(job, now),
			Pool: job.Labels[render.LabelPool], Revision: job.Annotations[render.AnnotationRevision]}
	}
	if job := named(p.jobs.Items, p.names.MoveJob()); job != nil {
		var m move
		_ = json.Unmarshal([]byte(job.Annotations[annotationMove]), &m) // Without it, the Job still holds other steps.
		in.MoveJob = &plan.MoveJob{Job: p.jobInput(job, now), Kind: m.Kind, Nodes: m.Nodes,
			OldRate: !p.render.HasWantedRate(job)}
	}
	return in
}

func (p *pass) specInput() plan.Spec {
	given := p.cluster.Spec
	spec := plan.Spec{Paused: given.Paused, RebalanceOnScaleUp: *given.RebalanceOnScaleUp, FeatureLevel: given.FeatureLevel}
	for _, pool := range given.Pools {
		spec.Pools = append(spec.Pools, plan.Pool{
			Name: pool.Name, FirstID: pool.FirstID, Replicas: pool.Replicas, Voters: pool.Voters,
			Broker: pool.HasRole(v1alpha1.RoleBroker), Revision: p.render.Revision(pool),
			StorageBytes: pool.Storage.Size.Value(),
		})
	}
	spec.ExistingClusterID = given.ExistingClusterID
	if given.Replace != nil {
		spec.Replace = &plan.Replace{Node: given.Replace.Node, ClaimUID: string(given.Replace.ClaimUID)}
	}
	if err := cmp.Or(p.misfit, render.Validate(p.cluster), p.checkDataLoss()); err != nil {
		spec.Refusal = err.Error()
	}
	return spec
}

func (p *pass) setInputs() (sets []plan.Set) {
	for _, set := range p.sets.Items {
		if pool := set.Labels[render.LabelPool]; set.Name == p.names.StatefulSet(pool) {
			sets = append(sets, plan.Set{
				Pool: pool, FirstID: firstID(&set), Replicas: *set.Spec.Replicas,
				// `kubectl rollout undo` changes only the template, so the StatefulSet's own annotation proves nothing.
				Revision: set.Spec.Template.Annotations[render.AnnotationRevision],
				Stale:    set.Status.ObservedGeneration < set.Generation, Deleting: p.isLeaving(&set),
				Reverted: historyOf(&set).Reverted, ClusterID: clusterIDOf(&set),
			})
		}
	}
	return sets
}

func podInput(pod *corev1.Pod, node render.Node, now time.Time) plan.Pod {
	in := plan.Pod{
		Pool: node.Pool, Node: node.ID, UID: string(pod.UID), Revision: pod.Annotations[render.AnnotationRevision],
		CreatedAt: pod.CreationTimestamp.Time, Deleting: isDeleting(pod), Problem: podProblem(pod, now),
	}
	for _, container := range pod.Status.ContainerStatuses {
		if container.Name == render.ContainerName && container.State.Running != nil {
			// A zero time would let the planner delete the pod without a check (O3).
			in.RunningSince = cmp.Or(container.State.Running.StartedAt.Time, now)
		}
	}
	if ready := podCondition(pod, corev1.PodReady); ready.Status == corev1.ConditionTrue {
		in.ReadySince = ready.LastTransitionTime.Time
	}
	return in
}

func claimInput(claim *corev1.PersistentVolumeClaim, node render.Node) plan.Claim {
	return plan.Claim{
		Pool: node.Pool, Node: node.ID, UID: string(claim.UID), Deleting: isDeleting(claim),
		ClusterID:      claim.Annotations[render.AnnotationClusterID],
		RequestedBytes: claim.Spec.Resources.Requests.Storage().Value(),
		CapacityBytes:  claim.Status.Capacity.Storage().Value(),
		GrownAt:        resizePendingSince(claim),
		Resize:         resizeOf(claim),
	}
}

func (p *pass) jobInput(job *batchv1.Job, now time.Time) plan.Job {
	in := plan.Job{UID: string(job.UID), Deleting: p.isLeaving(job)}
	if complete := jobCondition(job, batchv1.JobComplete); complete.Status == corev1.ConditionTrue {
		in.State, in.FinishedAt = plan.JobSucceeded, complete.LastTransitionTime.Time
		return in
	}
	in.Problem = jobProblem(job, p.pods.Items, now)
	if failed := jobCondition(job, batchv1.JobFailed); failed.Status == corev1.ConditionTrue {
		in.State, in.FinishedAt = plan.JobFailed, failed.LastTransitionTime.Time
	} else if exit := exitBesideSidecar(job, p.pods.Items); exit != nil {
		in.State, in.FinishedAt = plan.JobSucceeded, exit.FinishedAt.Time
		if exit.ExitCode != 0 {
			in.State, in.Problem = plan.JobFailed, oneLine(describeExit(render.ContainerName, exit), outputBytes)
		}
	}
	return in
}

// exitBesideSidecar returns how a Job's command has ended, if another container of its pod has not. Kubernetes never
// ends a Job while an injected container, such as a service mesh's proxy, runs.
func exitBesideSidecar(job *batchv1.Job, pods []corev1.Pod) *corev1.ContainerStateTerminated {
	hasNotEnded := func(container corev1.ContainerStatus) bool { return container.State.Terminated == nil }
	for _, pod := range pods {
		containers := pod.Status.ContainerStatuses
		if !metav1.IsControlledBy(&pod, job) || isDeleting(&pod) || !slices.ContainsFunc(containers, hasNotEnded) {
			continue
		}
		for _, container := range containers {
			if container.Name == render.ContainerName {
				return container.State.Terminated
			}
		}
	}
	return nil
}

func recordOf(status v1alpha1.FluxmqClusterStatus) plan.Record {
	record := plan.Record{RebalancePending: status.RebalancePending}
	if s := status.Step; s != nil {
		record.Step = plan.Step{Kind: plan.StepKind(s.Kind), Pool: s.Pool, Node: s.Node, UID: s.UID,
			StartedAt: s.StartedAt.Time}
	}
	return record
}
