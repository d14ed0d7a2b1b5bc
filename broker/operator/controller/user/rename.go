package user

import (
	"context"
	"crypto/rand"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"

	"fluxmq.io/operator/api/v1alpha1"
)

const resourceKind = "FluxmqUser"

// handOver passes the user to another resource that names it, and changes nothing in the cluster.
//
// Invariant: some resource answers for the user at all times. The successor has the password before it counts as having
// adopted the user, and it manages the rights before this resource goes.
func (s syncer) handOver(ctx context.Context, successor syncer) error {
	if err := s.commit(ctx); err != nil {
		return err
	}
	former, err := s.secrets.get(ctx)
	if err != nil {
		return err
	}
	heir := successor.user
	managedBy(s.user).addTo(heir)
	heir.Status.Secret = secretName(heir)
	// If this resource has no usable Secret, the successor chooses a password.
	usable, problem := wantedSecret(s.user, former, s.endpoint, rand.Text())
	if problem == nil {
		if err := successor.receivePassword(ctx, string(usable.Data[passwordKey])); err != nil {
			return err
		}
	}
	if err := successor.commit(ctx); err != nil {
		return err
	}
	ctrl.LoggerFrom(ctx).Info("Passed the user to another resource", "user", s.user.KafkaName(), "resource", heir.Name)
	if !owns(s.user, former) {
		return nil
	}
	// Pods may still mount the former Secret, so it stays until Kubernetes deletes it with the successor.
	former = record{}.on(former)
	dropSuccessor(s.user, former)
	former.OwnerReferences = append(former.OwnerReferences, metav1.OwnerReference{
		APIVersion: v1alpha1.GroupVersion.String(), Kind: resourceKind, Name: heir.Name, UID: heir.UID,
	})
	return s.secrets.put(ctx, former)
}

// receivePassword keeps a password that was chosen for this resource.
func (s syncer) receivePassword(ctx context.Context, password string) error {
	existing, err := s.secrets.get(ctx)
	if err != nil {
		return err
	}
	if existing != nil && dropSuccessor(s.user, existing) { // A rename is reverted, and this copy may be outdated.
		delete(existing.Data, passwordKey)
	}
	secret, problem := wantedSecret(s.user, existing, s.endpoint, password)
	if problem != nil {
		return nil // The resource's own pass reports the Secret, and leaves the cluster's password alone.
	}
	return s.secrets.put(ctx, managedBy(s.user).on(secret))
}

// dropSuccessor removes the owner that handOver has given to the resource's Secret, and reports whether it had one.
func dropSuccessor(u *v1alpha1.FluxmqUser, secret *corev1.Secret) bool {
	before := len(secret.OwnerReferences)
	secret.OwnerReferences = slices.DeleteFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool {
		return o.Kind == resourceKind && o.Name != u.Name
	})
	return len(secret.OwnerReferences) < before
}
