package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
)

// annotationGrowth holds the last growth of a claim.
const annotationGrowth = "fluxmq.io/growth"

type growth struct {
	At        metav1.Time `json:"at"`
	FromBytes int64       `json:"fromBytes"`
}

func resizePendingSince(claim *corev1.PersistentVolumeClaim) time.Time {
	for _, condition := range claim.Status.Conditions {
		if condition.Type == corev1.PersistentVolumeClaimFileSystemResizePending && condition.Status == corev1.ConditionTrue {
			return condition.LastTransitionTime.Time
		}
	}
	return time.Time{}
}

// resizeOf does not count the wait for a new mount, which the operator ends by itself.
func resizeOf(claim *corev1.PersistentVolumeClaim) (resize plan.Resize) {
	for _, condition := range claim.Status.Conditions {
		hasFailed := condition.Type == corev1.PersistentVolumeClaimControllerResizeError ||
			condition.Type == corev1.PersistentVolumeClaimNodeResizeError
		isRunning := condition.Type == corev1.PersistentVolumeClaimResizing && resizePendingSince(claim).IsZero()
		if condition.Status != corev1.ConditionTrue || !hasFailed && !isRunning {
			continue
		}
		if since := condition.LastTransitionTime.Time; resize.Since.IsZero() || since.Before(resize.Since) {
			resize.Since = since
		}
		if hasFailed {
			resize.Error = oneLine(steady(condition.Message), outputBytes)
		}
	}
	return resize
}

// noteVolumes also finds a full file system that has kept its size, although its driver reports the growth as done.
func (p *pass) noteVolumes(volumes map[int32]kafka.Volume) {
	for i, pod := range p.input.Pods {
		volume := volumes[pod.Node]
		p.input.Pods[i].Full, p.input.Pods[i].Finding = volume.Full, oneLine(steady(volume.Finding), outputBytes)
	}
	for i, claim := range p.input.Claims {
		volume := volumes[claim.Node]
		last, _ := getJSON[growth](p.claim(claim.Pool, claim.Node), annotationGrowth)
		if volume.Full && claim.CapacityBytes >= claim.RequestedBytes && volume.Bytes > 0 && volume.Bytes <= last.FromBytes {
			p.input.Claims[i].GrownAt = last.At.Time
		}
	}
}

// createClaims gives new nodes the pool's present size. The StatefulSet's claim template keeps the first size for good.
func (p *pass) createClaims(ctx context.Context, pool string, from, to int32) error {
	if !slices.ContainsFunc(p.input.Spec.Pools, func(wanted plan.Pool) bool { return wanted.Name == pool }) {
		return nil
	}
	template, size := p.set(pool).Spec.VolumeClaimTemplates[0], p.pool(pool).Storage.Size
	for id := from; id < to; id++ {
		if p.claim(pool, id) != nil || template.Spec.Resources.Requests.Storage().Cmp(size) >= 0 {
			continue
		}
		claim := template.DeepCopy()
		claim.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"}
		claim.Namespace, claim.Name = p.cluster.Namespace, p.names.Claim(pool, id)
		claim.Spec.Resources.Requests[corev1.ResourceStorage] = size
		// With the rights of an older chart, the StatefulSet creates the claim, which then grows.
		if err := p.create(ctx, claim); err != nil && !strings.Contains(err.Error(), "cannot create resource") {
			return err
		}
	}
	return nil
}
