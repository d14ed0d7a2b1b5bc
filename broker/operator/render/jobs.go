package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// CheckJob loads the pool's configuration with its image, as its first node would. It needs the pool's ConfigMap and
// the cluster's Secrets, and touches no claim.
func (r *Renderer) CheckJob(pool v1alpha1.Pool) *batchv1.Job {
	mounts := r.nodeMounts(pool)
	container := r.container(mounts, "server", configFlag, "--print-config")
	container.Env = r.environment(pool, corev1.EnvVar{Name: nodeIDVariable, Value: fmt.Sprint(pool.FirstID)})
	job := r.job(r.names.CheckJob(), pool, mounts, container)
	job.Labels[LabelPool] = pool.Name
	job.Annotations = map[string]string{AnnotationRevision: r.Revision(pool)}
	return job
}

// DecommissionJob moves all replicas off the nodes, and unregisters them (O4).
func (r *Renderer) DecommissionJob(ids []int32) *batchv1.Job {
	args := []string{"node", "decommission"}
	for _, id := range ids {
		args = append(args, fmt.Sprint(id))
	}
	return r.moveJob(args...)
}

// RebalanceJob evens out the replicas and leaders of the brokers.
func (r *Renderer) RebalanceJob() *batchv1.Job { return r.moveJob("cluster", "rebalance") }

const throttleFlag = "--throttle="

func (r *Renderer) throttle() []string {
	if rate := r.spec.MoveBytesPerSecond; rate != nil {
		return []string{fmt.Sprint(throttleFlag, *rate)}
	}
	return nil
}

// HasWantedRate says whether a Job moves replicas at the resource's present rate.
func (r *Renderer) HasWantedRate(job *batchv1.Job) bool {
	var given []string
	for _, container := range job.Spec.Template.Spec.Containers {
		for _, arg := range container.Args {
			if container.Name == ContainerName && strings.HasPrefix(arg, throttleFlag) {
				given = append(given, arg)
			}
		}
	}
	return slices.Equal(given, r.throttle())
}

func (r *Renderer) moveJob(args ...string) *batchv1.Job {
	keys := []string{keyOperatorProperties}
	if r.spec.SASL.On() {
		keys = append(keys, KeyOperatorPassword)
	}
	mounts := []mount{secretMount("secrets", secretsDirectory, r.names.CredentialsSecret(), keys...)}
	if r.spec.TLS.On() {
		mounts = append(mounts, secretMount("tls", tlsDirectory, TLSSecret(r.cluster), KeyCA))
	}
	args = append(args, "--yes", "--command-config="+secretsDirectory+"/"+keyOperatorProperties)
	args = append(args, r.throttle()...)
	// A pool with voters is never emptied, so machines that fit its template exist.
	pool := slices.MaxFunc(r.spec.Pools, func(a, b v1alpha1.Pool) int { return cmp.Compare(a.Voters, b.Voters) })
	container := r.container(mounts, args...)
	container.Env = []corev1.EnvVar{{Name: "FLUXMQ_RESERVED_PORT", Value: fmt.Sprint(PortReserved)}}
	return r.job(r.names.MoveJob(), pool, mounts, container)
}

func (r *Renderer) job(name string, pool v1alpha1.Pool, mounts []mount, container corev1.Container) *batchv1.Job {
	// A namespace with a quota can refuse a pod without requests and limits.
	container.Resources = corev1.ResourceRequirements{
		Requests: cpuAndMemory("100m", "128Mi"),
		Limits:   cpuAndMemory("1", "1Gi"),
	}
	pod := r.pod(pool, ComponentJob, mounts)
	pod.Spec.RestartPolicy = corev1.RestartPolicyNever
	pod.Spec.Containers = []corev1.Container{container}
	pod.Spec.Volumes = append(pod.Spec.Volumes,
		corev1.Volume{Name: dataVolume, VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}})
	return &batchv1.Job{
		TypeMeta:   metav1.TypeMeta{APIVersion: "batch/v1", Kind: "Job"},
		ObjectMeta: r.owned(name),
		// The operator observes the cluster again before each retry, so Kubernetes must not retry.
		Spec: batchv1.JobSpec{BackoffLimit: new(int32(0)), Template: pod},
	}
}
