package user

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	ctrl "sigs.k8s.io/controller-runtime"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
)

// admin reads and changes one user.
type admin interface {
	observe(ctx context.Context) (observed, error)
	createACLs(ctx context.Context, acls []acl) error
	deleteACLs(ctx context.Context, acls []acl) error
	alterQuotas(ctx context.Context, set map[string]float64, remove []string) error
	acceptsPassword(ctx context.Context, password string) (bool, error)
	setPassword(ctx context.Context, password string) error
	deletePassword(ctx context.Context) error
}

// secretStore reads and writes the user's Secret. A write fails if the Secret has changed since it was read.
type secretStore interface {
	// get returns nil if there is no Secret.
	get(ctx context.Context) (*corev1.Secret, error)
	put(ctx context.Context, secret *corev1.Secret) error
	remove(ctx context.Context, secret *corev1.Secret) error
}

// syncer orders the writes for one user, so that the operator can be killed after any of them.
type syncer struct {
	user     *v1alpha1.FluxmqUser
	endpoint endpoint
	cluster  admin
	secrets  secretStore
	commit   func(context.Context) error
}

func (s syncer) sync(ctx context.Context) (string, error) {
	existing, err := s.secrets.get(ctx)
	if err != nil {
		return "", err
	}
	seen, err := s.cluster.observe(ctx)
	if err != nil {
		return "", err
	}
	secret, secretProblem := wantedSecret(s.user, existing, s.endpoint, rand.Text())
	if err := cmp.Or(secretProblem, admitUser(s.user, seen, existing != nil)); err != nil && !s.user.HasAdopted() {
		return "", err
	}
	if err := s.adopt(ctx, existing); err != nil {
		return "", err
	}
	success := describe(s.user, seen)
	// The Secret comes before the credential, so the cluster never has a password that is stored nowhere.
	if secretProblem == nil {
		secret = managedBy(s.user).with(wantedBy(s.user)).on(secret)
		secretProblem = s.store(ctx, existing, secret)
	}
	// So do the rights, so a new user never logs in without its denials. A bad Secret delays no revocation.
	if err := cmp.Or(s.syncRights(ctx, seen), secretProblem); err != nil {
		return "", err
	}
	if err := s.store(ctx, secret, managedBy(s.user).on(secret)); err != nil {
		return "", err
	}
	return success, s.syncPassword(ctx, seen, string(secret.Data[passwordKey]))
}

func describe(u *v1alpha1.FluxmqUser, seen observed) string {
	text := "The user matches the resource."
	if count := countForeign(u, seen); count > 0 {
		text += fmt.Sprintf(" It also has ACLs that this resource does not manage: %d.", count)
	}
	if _, fits := wantedBy(u).text(); !fits {
		text += " Its ACLs are too large to be recorded on its Secret, so only this status lists them."
	}
	return text
}

// adopt makes a new resource manage the user, with the rights that an earlier resource has recorded on the Secret.
func (s syncer) adopt(ctx context.Context, existing *corev1.Secret) error {
	if s.user.HasAdopted() || existing == nil || existing.Annotations[recordAnnotation] == "" {
		s.user.Status.Secret = secretName(s.user)
		return nil
	}
	var granted record
	err := json.Unmarshal([]byte(existing.Annotations[recordAnnotation]), &granted)
	if err == nil {
		before := s.user.Status.DeepCopy()
		s.user.Status.Secret = secretName(s.user)
		granted.addTo(s.user)
		if err = s.commit(ctx); !apierrors.IsInvalid(err) { // The API server checks the rules.
			return err
		}
		s.user.Status = *before
	}
	return entity.Problemf(reasonRecord, "The annotation %s of the Secret %s is invalid. Remove it, and check the user's "+
		"rights with `fluxmq acl list`. The error is: %v", recordAnnotation, existing.Name, err)
}

func (s syncer) store(ctx context.Context, existing, secret *corev1.Secret) error {
	if equality.Semantic.DeepEqual(existing, secret) {
		return nil
	}
	if err := s.commit(ctx); err != nil {
		return err
	}
	return s.secrets.put(ctx, secret)
}

func (s syncer) syncRights(ctx context.Context, seen observed) error {
	spec, status := s.user.Spec.DeepCopy(), &s.user.Status
	if c := decide(*spec, *status, seen); !c.isEmpty() {
		wantedBy(s.user).addTo(s.user)
		if err := s.commit(ctx); err != nil {
			return err
		}
		if err := s.apply(ctx, c); err != nil {
			return err
		}
		ctrl.LoggerFrom(ctx).Info("Changed the user's ACLs or quotas", "user", s.user.KafkaName())
	}
	status.ManagedACLs, status.ManagedQuotas = spec.ACLs, quotaKeys(spec.Quotas)
	return nil
}

func (s syncer) apply(ctx context.Context, c change) error {
	for _, step := range c.steps {
		send := s.cluster.createACLs
		if step.deletes {
			send = s.cluster.deleteACLs
		}
		if err := send(ctx, step.acls); err != nil {
			return fmt.Errorf("cannot change the ACLs: %w", err)
		}
	}
	if c.altersQuotas() {
		if err := s.cluster.alterQuotas(ctx, c.setQuotas, c.removeQuotas); err != nil {
			return fmt.Errorf("cannot change the quotas: %w", err)
		}
	}
	return nil
}

func (s syncer) syncPassword(ctx context.Context, seen observed, password string) error {
	if seen.hasCredential {
		if works, err := s.cluster.acceptsPassword(ctx, password); works || err != nil {
			return err
		}
	}
	if err := s.commit(ctx); err != nil {
		return err
	}
	if err := s.cluster.setPassword(ctx, password); err != nil {
		return fmt.Errorf("cannot set the password: %w", err)
	}
	ctrl.LoggerFrom(ctx).Info("Set the user's password", "user", s.user.KafkaName())
	return nil
}

// cleanup ends logins before it removes the denials.
func (s syncer) cleanup(ctx context.Context) error {
	if err := s.commit(ctx); err != nil {
		return err
	}
	if err := s.cluster.deletePassword(ctx); err != nil {
		return fmt.Errorf("cannot delete the password: %w", err)
	}
	if err := s.apply(ctx, decide(v1alpha1.FluxmqUserSpec{}, s.user.Status, observed{})); err != nil {
		return err
	}
	ctrl.LoggerFrom(ctx).Info("Deleted the user", "user", s.user.KafkaName())
	secret, err := s.secrets.get(ctx)
	if err != nil || !owns(s.user, secret) {
		return err
	}
	return s.secrets.remove(ctx, secret)
}
