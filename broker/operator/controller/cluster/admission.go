package cluster

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/plan"
)

// admissionDeadline is longer than the default timeout of a webhook, so that the API server can name it.
const admissionDeadline = 12 * time.Second

// nextNode returns a node of the set that has no pod, or else one with an older pod, or else the first.
func (p *pass) nextNode(set plan.Set) int32 {
	for id := set.FirstID; id < set.FirstID+set.Replicas; id++ {
		if p.pod(set.Pool, id) == nil {
			return id
		}
	}
	for _, pod := range p.input.Pods {
		if pod.Pool == set.Pool && pod.Revision != set.Revision {
			return pod.Node
		}
	}
	return set.FirstID
}

// admissionObstacle creates a pod in a dry run. The API server looks for a pod of that name only after admission.
func (p *pass) admissionObstacle(ctx context.Context, set plan.Set, template corev1.PodTemplateSpec) plan.Obstacle {
	ctx, cancel := context.WithTimeout(ctx, admissionDeadline)
	defer cancel()
	id := p.nextNode(set)
	switch err := p.writer.Create(ctx, podOfSet(p.set(set.Pool), template, id), client.DryRunAll); {
	case err == nil || apierrors.IsAlreadyExists(err) || fitsQuotaInPlaceOf(p.pod(set.Pool, id), err.Error()):
	case apierrors.IsForbidden(err) && strings.Contains(err.Error(), `cannot create resource "pods"`):
		// The operator has the rights of an older chart, with which it has always restarted pods unchecked.
	default:
		return because("PodRefused", "Kubernetes would not create the new pod: %v", err)
	}
	return plan.Obstacle{}
}

// podOfSet adds to the template what the StatefulSet controller would add.
func podOfSet(set *appsv1.StatefulSet, template corev1.PodTemplateSpec, id int32) *corev1.Pod {
	pod, index := &corev1.Pod{ObjectMeta: *template.ObjectMeta.DeepCopy(), Spec: *template.Spec.DeepCopy()}, strconv.Itoa(int(id))
	pod.Namespace, pod.Name = set.Namespace, set.Name+"-"+index
	pod.Labels = labels.Merge(pod.Labels, labels.Set{appsv1.StatefulSetPodNameLabel: pod.Name, appsv1.PodIndexLabel: index})
	pod.OwnerReferences = []metav1.OwnerReference{
		{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set.Name, UID: set.UID, Controller: new(true)}}
	pod.Spec.Hostname, pod.Spec.Subdomain = pod.Name, set.Spec.ServiceName
	for _, claim := range set.Spec.VolumeClaimTemplates {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: claim.Name, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim.Name + "-" + pod.Name}}})
	}
	return pod
}

var exceededQuota = regexp.MustCompile(`exceeded quota: \S+, requested: (\S+), used: (\S+), limited: (\S+)`)

// fitsQuotaInPlaceOf reads a quota's refusal, which has counted the old pod too. Quotas are the last check of admission.
func fitsQuotaInPlaceOf(old *corev1.Pod, refusal string) bool {
	match := exceededQuota.FindStringSubmatch(refusal)
	if old == nil || match == nil {
		return false
	}
	requested, used, limited := quantities(match[1]), quantities(match[2]), quantities(match[3])
	for name, total := range requested {
		total.Add(used[name])
		total.Sub(quotaUsage(old, name))
		if total.Cmp(limited[name]) > 0 {
			return false
		}
	}
	return len(requested) > 0
}

func quantities(list string) map[string]resource.Quantity {
	all := map[string]resource.Quantity{}
	for item := range strings.SplitSeq(list, ",") {
		name, text, _ := strings.Cut(item, "=")
		if quantity, err := resource.ParseQuantity(text); err == nil {
			all[name] = quantity
		}
	}
	return all
}

// quotaUsage returns what a pod takes of a resource such as "pods", "cpu" or "limits.memory".
func quotaUsage(pod *corev1.Pod, name string) (total resource.Quantity) {
	if name == "pods" || name == "count/pods" {
		return *resource.NewQuantity(1, resource.DecimalSI)
	}
	name, isLimit := strings.CutPrefix(strings.TrimPrefix(name, "requests."), "limits.")
	of := func(container corev1.Container) resource.Quantity {
		if isLimit {
			return container.Resources.Limits[corev1.ResourceName(name)].DeepCopy()
		}
		return container.Resources.Requests[corev1.ResourceName(name)].DeepCopy()
	}
	var peak resource.Quantity
	for _, container := range pod.Spec.InitContainers {
		running := of(container)
		running.Add(total)
		if container.RestartPolicy != nil && *container.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			total = running // A sidecar keeps running.
		} else if running.Cmp(peak) > 0 {
			peak = running
		}
	}
	for _, container := range pod.Spec.Containers {
		total.Add(of(container))
	}
	if peak.Cmp(total) > 0 {
		total = peak
	}
	total.Add(pod.Spec.Overhead[corev1.ResourceName(name)])
	return total
}
