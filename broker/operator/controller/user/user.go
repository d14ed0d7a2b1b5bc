// Package user reconciles FluxmqUser. decide.go, secret.go and record.go make the decisions, sync.go and rename.go order
// the writes, and admin.go sends the requests.
package user

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/render"
)

// Setup adds the controller to a manager.
func Setup(mgr ctrl.Manager, clients *kafka.Clients) error {
	b := ctrl.NewControllerManagedBy(mgr).WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestsFromMapFunc(userOf))
	return entity.Setup(mgr, b, clients, kind{mgr.GetAPIReader(), mgr.GetClient()})
}

func userOf(_ context.Context, secret client.Object) []ctrl.Request {
	name, ok := strings.CutSuffix(secret.GetName(), secretSuffix)
	if !ok {
		return nil
	}
	return []ctrl.Request{{NamespacedName: client.ObjectKey{Namespace: secret.GetNamespace(), Name: name}}}
}

type kind struct {
	live   client.Reader // A cache that missed a Secret would cause a new password.
	writer client.Client
}

func (kind) New() *v1alpha1.FluxmqUser              { return &v1alpha1.FluxmqUser{} }
func (kind) NewList() client.ObjectList             { return &v1alpha1.FluxmqUserList{} }
func (kind) NeedsCleanup(*v1alpha1.FluxmqUser) bool { return true }

func (k kind) Sync(ctx context.Context, u *v1alpha1.FluxmqUser, pass entity.Pass) (string, error) {
	if err := admitName(u.KafkaName(), render.SuperUsers(pass.Cluster)); err != nil {
		return "", err
	}
	s, err := k.syncer(ctx, u, pass)
	if err != nil {
		return "", err
	}
	return s.sync(ctx)
}

// Cleanup also revokes a password whose user has become a super user since, but never one of the cluster's own.
func (k kind) Cleanup(ctx context.Context, u *v1alpha1.FluxmqUser, pass entity.Pass) error {
	plain := pass.Cluster.DeepCopy()
	plain.Spec.SASL.SuperUsers = nil
	if err := admitName(u.KafkaName(), render.SuperUsers(plain)); err != nil {
		return err
	}
	s, err := k.syncer(ctx, u, pass)
	if err != nil {
		return err
	}
	next, err := pass.Successor()
	if err != nil {
		return err
	}
	if next == nil {
		return s.cleanup(ctx)
	}
	pass.Commit = func(ctx context.Context) error { return k.writer.Status().Update(ctx, next) }
	successor, err := k.syncer(ctx, next.(*v1alpha1.FluxmqUser), pass)
	if err != nil {
		return err
	}
	return s.handOver(ctx, successor)
}

func (k kind) syncer(ctx context.Context, u *v1alpha1.FluxmqUser, pass entity.Pass) (syncer, error) {
	if !pass.Cluster.Spec.SASL.On() {
		return syncer{}, entity.Problemf(reasonNoSASL, "The cluster %s has no SASL, so it has no users and enforces "+
			"no ACLs.", pass.Cluster.Name)
	}
	broker, err := pass.Kafka.Controller(ctx)
	return syncer{
		user:     u,
		endpoint: endpoint{pass.Cluster.Status.BootstrapServers, pass.Kafka.Authority()},
		cluster:  brokerAdmin{pass.Kafka, broker, u.KafkaName()},
		secrets:  apiSecret{k, client.ObjectKey{Namespace: u.Namespace, Name: secretName(u)}},
		commit:   pass.Commit,
	}, err
}

type apiSecret struct {
	kind
	key client.ObjectKey
}

func (s apiSecret) get(ctx context.Context) (*corev1.Secret, error) {
	var secret corev1.Secret
	if err := s.live.Get(ctx, s.key, &secret); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return &secret, nil
}

func (s apiSecret) put(ctx context.Context, secret *corev1.Secret) error {
	if secret.ResourceVersion == "" {
		return s.writer.Create(ctx, secret)
	}
	return s.writer.Update(ctx, secret)
}

func (s apiSecret) remove(ctx context.Context, secret *corev1.Secret) error {
	unchanged := client.Preconditions{UID: &secret.UID, ResourceVersion: &secret.ResourceVersion}
	return client.IgnoreNotFound(s.writer.Delete(ctx, secret, unchanged))
}
