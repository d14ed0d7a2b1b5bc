package render

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

const (
	dataVolume = "data"
	// imageUser is the user and the group of the image.
	imageUser int64 = 65532
)

// mount is a read-only volume and its place in the containers.
type mount struct {
	name, path string
	source     corev1.VolumeSource
}

// secretMount has only the given keys, or all if none is given.
func secretMount(name, path, secret string, keys ...string) mount {
	source := &corev1.SecretVolumeSource{SecretName: secret, DefaultMode: new(int32(0o440))}
	for _, key := range keys {
		source.Items = append(source.Items, corev1.KeyToPath{Key: key, Path: key})
	}
	return mount{name, path, corev1.VolumeSource{Secret: source}}
}

func (r *Renderer) nodeMounts(pool v1alpha1.Pool) []mount {
	config := &corev1.ConfigMapVolumeSource{}
	config.Name = r.ConfigMap(pool).Name
	mounts := []mount{
		{"config", configDirectory, corev1.VolumeSource{ConfigMap: config}},
		secretMount("secrets", secretsDirectory, r.names.CredentialsSecret()),
	}
	if r.spec.TLS.On() {
		mounts = append(mounts,
			secretMount("tls", tlsDirectory, TLSSecret(r.cluster), corev1.TLSCertKey, corev1.TLSPrivateKeyKey, KeyCA))
	}
	for i, secret := range pool.PodTemplate.SecretMounts {
		mounts = append(mounts, secretMount(fmt.Sprint("mount-", i), v1alpha1.MountsDirectory+"/"+secret, secret))
	}
	return mounts
}

// container gives the arguments to the image's entry point, which is fluxmq. No container runs a shell.
func (r *Renderer) container(mounts []mount, args ...string) corev1.Container {
	container := corev1.Container{
		Name:                     ContainerName,
		Image:                    r.spec.Image,
		ImagePullPolicy:          r.spec.ImagePullPolicy,
		Args:                     args,
		TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
		SecurityContext: &corev1.SecurityContext{
			AllowPrivilegeEscalation: new(false),
			ReadOnlyRootFilesystem:   new(true),
			Capabilities:             &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
		},
		VolumeMounts: []corev1.VolumeMount{{Name: dataVolume, MountPath: dataDirectory}},
	}
	for _, m := range mounts {
		container.VolumeMounts = append(container.VolumeMounts,
			corev1.VolumeMount{Name: m.name, MountPath: m.path, ReadOnly: true})
	}
	return container
}

// pod has what the pods of nodes and of Jobs share. It meets the Pod Security Standard "restricted".
func (r *Renderer) pod(pool v1alpha1.Pool, component string, mounts []mount) corev1.PodTemplateSpec {
	template := pool.PodTemplate.DeepCopy()
	pod := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels:      merged(template.Labels, with(r.names.labels(), LabelComponent, component)),
			Annotations: with(template.Annotations, "kubectl.kubernetes.io/default-container", ContainerName),
		},
		Spec: corev1.PodSpec{
			AutomountServiceAccountToken: new(false),
			EnableServiceLinks:           new(false),
			ImagePullSecrets:             slices.Clone(r.spec.ImagePullSecrets),
			NodeSelector:                 template.NodeSelector,
			Tolerations:                  template.Tolerations,
			PriorityClassName:            template.PriorityClassName,
			ServiceAccountName:           template.ServiceAccountName,
			SecurityContext:              cmp.Or(template.SecurityContext, defaultSecurityContext()),
		},
	}
	for _, m := range mounts {
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: m.name, VolumeSource: m.source})
	}
	return pod
}

func defaultSecurityContext() *corev1.PodSecurityContext {
	return &corev1.PodSecurityContext{
		RunAsNonRoot:        new(true),
		RunAsUser:           new(imageUser),
		RunAsGroup:          new(imageUser),
		FSGroup:             new(imageUser),
		FSGroupChangePolicy: new(corev1.FSGroupChangeOnRootMismatch),
		SeccompProfile:      &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
}
