package render

import (
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"fluxmq.io/operator/api/v1alpha1"
)

// StatefulSet takes the number of replicas from the caller, because a pool shrinks only by an empty node (O4).
// Kubernetes refuses a change of the claim template, so an update must keep the existing one.
func (r *Renderer) StatefulSet(pool v1alpha1.Pool, replicas int32) *appsv1.StatefulSet {
	meta := r.owned(r.names.StatefulSet(pool.Name))
	meta.Labels[LabelPool] = pool.Name
	meta.Annotations = map[string]string{AnnotationRevision: r.Revision(pool)}
	return &appsv1.StatefulSet{
		TypeMeta:   metav1.TypeMeta{APIVersion: "apps/v1", Kind: "StatefulSet"},
		ObjectMeta: meta,
		Spec: appsv1.StatefulSetSpec{
			Replicas:    &replicas,
			Ordinals:    &appsv1.StatefulSetOrdinals{Start: pool.FirstID},
			ServiceName: r.names.HeadlessService(),
			Selector:    &metav1.LabelSelector{MatchLabels: r.poolSelector(pool)},
			// No pod is ready without a quorum, so the pods cannot start one after another.
			PodManagementPolicy: appsv1.ParallelPodManagement,
			// Only the operator decides when a pod may stop (O2).
			UpdateStrategy:       appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
			Template:             r.nodePod(pool),
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{r.claim(pool)},
			// With any other policy, Kubernetes would give the claims an owner (O5).
			PersistentVolumeClaimRetentionPolicy: &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{
				WhenDeleted: appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
				WhenScaled:  appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
			},
		},
	}
}

// DisruptionBudget covers all pools, so that a roll and a drain together stop one pod at a time (O3).
func (r *Renderer) DisruptionBudget() *policyv1.PodDisruptionBudget {
	return &policyv1.PodDisruptionBudget{
		TypeMeta:   metav1.TypeMeta{APIVersion: "policy/v1", Kind: "PodDisruptionBudget"},
		ObjectMeta: r.owned(r.names.Cluster),
		Spec: policyv1.PodDisruptionBudgetSpec{
			MaxUnavailable: new(intstr.FromInt32(1)),
			Selector:       &metav1.LabelSelector{MatchLabels: r.names.NodeSelector()},
		},
	}
}

func (r *Renderer) poolSelector(pool v1alpha1.Pool) map[string]string {
	return with(r.names.NodeSelector(), LabelPool, pool.Name)
}

func (r *Renderer) claim(pool v1alpha1.Pool) corev1.PersistentVolumeClaim {
	claim := corev1.PersistentVolumeClaim{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"},
		ObjectMeta: metav1.ObjectMeta{
			Name:        dataVolume,
			Labels:      r.poolSelector(pool),
			Annotations: map[string]string{AnnotationClusterID: r.clusterID},
		},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: pool.Storage.Size.DeepCopy()},
			},
		},
	}
	if pool.Storage.StorageClass != "" {
		claim.Spec.StorageClassName = &pool.Storage.StorageClass
	}
	return claim
}

func (r *Renderer) nodePod(pool v1alpha1.Pool) corev1.PodTemplateSpec {
	mounts := r.nodeMounts(pool)
	pod := r.pod(pool, ComponentNode, mounts)
	pod.Labels[LabelPool] = pool.Name
	pod.Labels[LabelBroker] = strconv.FormatBool(isBroker(pool))
	pod.Annotations[AnnotationRevision] = r.Revision(pool)
	pod.Spec.InitContainers = []corev1.Container{r.formatContainer(pool, mounts)}
	pod.Spec.Containers = []corev1.Container{r.serverContainer(pool, mounts)}
	pod.Spec.TerminationGracePeriodSeconds = &pool.PodTemplate.TerminationGracePeriodSeconds
	pod.Spec.TopologySpreadConstraints = pool.PodTemplate.DeepCopy().TopologySpreadConstraints
	pod.Spec.Affinity = r.antiAffinity(pool.PodTemplate.AntiAffinity)
	if pool.Zone != "" {
		pod.Spec.NodeSelector = with(pod.Spec.NodeSelector, corev1.LabelTopologyZone, pool.Zone)
	}
	return pod
}

// formatContainer prepares an empty volume, and refuses the volume of another cluster or node.
func (r *Renderer) formatContainer(pool v1alpha1.Pool, mounts []mount) corev1.Container {
	env, flag := r.environment(pool, nodeIDFromOrdinal()), joinFlag
	if pool.Voters > 0 {
		// O6: the flag that forms the cluster is only in the Secret, so no old pod or template can bring it back.
		key := &corev1.SecretKeySelector{Key: keyFormatFlag}
		key.Name = r.names.CredentialsSecret()
		env = append(env, corev1.EnvVar{Name: formatFlagVariable, ValueFrom: &corev1.EnvVarSource{SecretKeyRef: key}})
		flag = reference(formatFlagVariable)
	}
	container := r.container(mounts, "format", configFlag, "--cluster-id="+r.clusterID, "--ignore-formatted", flag)
	container.Name, container.Env, container.Resources = "format", env, nodeResources(pool)
	return container
}

func (r *Renderer) serverContainer(pool v1alpha1.Pool, mounts []mount) corev1.Container {
	container := r.container(mounts, "server", configFlag)
	container.Env, container.Resources = r.environment(pool, nodeIDFromOrdinal()), nodeResources(pool)
	container.Ports = []corev1.ContainerPort{containerPort("http", PortHTTP)}
	for _, l := range r.listeners(pool) {
		container.Ports = append(container.Ports, containerPort(strings.ToLower(l.name), l.port))
	}
	if isBroker(pool) {
		container.Ports = append(container.Ports, containerPort("reserved", PortReserved))
	}
	if r.hasRegistry(pool) {
		container.Ports = append(container.Ports, containerPort("registry", PortRegistry))
	}
	// /live does not depend on other nodes, so a node that waits for its quorum is not killed.
	container.StartupProbe = probe("/live", 1, 600)
	container.LivenessProbe = probe("/live", 10, 6)
	container.ReadinessProbe = probe("/in-sync", 2, 3)
	return container
}

func containerPort(name string, port int32) corev1.ContainerPort {
	return corev1.ContainerPort{Name: name, ContainerPort: port, Protocol: corev1.ProtocolTCP}
}

func probe(path string, periodSeconds, failures int32) *corev1.Probe {
	return &corev1.Probe{
		ProbeHandler:     corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: path, Port: intstr.FromString("http")}},
		PeriodSeconds:    periodSeconds,
		TimeoutSeconds:   5,
		FailureThreshold: failures,
	}
}

// Without a request, a node would be the first pod that a machine short of memory evicts.
func nodeResources(pool v1alpha1.Pool) corev1.ResourceRequirements {
	if given := pool.Resources.Requirements(); len(given.Requests)+len(given.Limits) > 0 {
		return given
	}
	return corev1.ResourceRequirements{Requests: cpuAndMemory("250m", "512Mi")}
}

func cpuAndMemory(cpu, memory string) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU:    resource.MustParse(cpu),
		corev1.ResourceMemory: resource.MustParse(memory),
	}
}

func (r *Renderer) antiAffinity(mode string) *corev1.Affinity {
	term := corev1.PodAffinityTerm{
		TopologyKey:   corev1.LabelHostname,
		LabelSelector: &metav1.LabelSelector{MatchLabels: r.names.NodeSelector()},
	}
	rule := &corev1.PodAntiAffinity{}
	switch mode {
	case "none":
		return nil
	case "preferred":
		rule.PreferredDuringSchedulingIgnoredDuringExecution = []corev1.WeightedPodAffinityTerm{
			{Weight: 100, PodAffinityTerm: term},
		}
	default:
		rule.RequiredDuringSchedulingIgnoredDuringExecution = []corev1.PodAffinityTerm{term}
	}
	return &corev1.Affinity{PodAntiAffinity: rule}
}
