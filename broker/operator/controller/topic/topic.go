// Package topic reconciles FluxmqTopic. decide.go makes the decisions, admin.go sends the requests, and this file
// orders the writes so that the operator can be killed after any of them.
package topic

import (
	"context"
	"errors"
	"maps"
	"slices"

	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
	"fluxmq.io/operator/kafka"
)

// Setup adds the controller to a manager.
func Setup(mgr ctrl.Manager, clients *kafka.Clients) error {
	return entity.Setup(mgr, ctrl.NewControllerManagedBy(mgr), clients, kind{})
}

// admin reads and changes one topic.
type admin interface {
	// observe returns nil if the topic does not exist.
	observe(ctx context.Context) (*observed, error)
	create(ctx context.Context, validateOnly bool) (*observed, error)
	alter(ctx context.Context, c change, validateOnly bool) error
	delete(ctx context.Context, id string) error
}

type kind struct{}

func (kind) New() *v1alpha1.FluxmqTopic { return &v1alpha1.FluxmqTopic{} }
func (kind) NewList() client.ObjectList { return &v1alpha1.FluxmqTopicList{} }

// O7: no other policy deletes a topic.
func (kind) NeedsCleanup(t *v1alpha1.FluxmqTopic) bool {
	return t.Spec.DeletionPolicy == v1alpha1.DeletionPolicyDelete
}

func (kind) Sync(ctx context.Context, t *v1alpha1.FluxmqTopic, pass entity.Pass) (string, error) {
	broker, err := pass.Kafka.Controller(ctx)
	if err != nil {
		return "", err
	}
	err = sync(ctx, t, pass, brokerAdmin{pass.Kafka, broker, t})
	return describe(t), err
}

func (kind) Cleanup(ctx context.Context, t *v1alpha1.FluxmqTopic, pass entity.Pass) error {
	broker, err := pass.Kafka.Controller(ctx)
	if err != nil {
		return err
	}
	return cleanup(ctx, t, pass, brokerAdmin{pass.Kafka, broker, t})
}

func sync(ctx context.Context, t *v1alpha1.FluxmqTopic, pass entity.Pass, cluster admin) error {
	seen, err := cluster.observe(ctx)
	if err != nil {
		return err
	}
	showSize(t, seen)
	noteOrigin(t, seen)
	if err := admit(t, seen); err != nil {
		return err
	}
	if seen == nil {
		return create(ctx, t, pass, cluster)
	}
	c, err := decide(t, seen)
	if err != nil {
		return err
	}
	if !c.isEmpty() {
		if err := alter(ctx, t, pass, cluster, seen, c); err != nil {
			return err
		}
	}
	t.Status.TopicID, t.Status.ManagedKeys = seen.id, wantedKeys(t)
	return mismatch(t, seen)
}

// noteOrigin leaves the origin alone once the resource has a topic.
func noteOrigin(t *v1alpha1.FluxmqTopic, seen *observed) {
	if seen != nil && !t.HasAdopted() && t.Status.Origin == "" {
		t.Status.Origin = v1alpha1.TopicFound
	}
}

// The origin is stored first. If the operator is killed before it has stored the id, the next pass takes the topic for
// its own.
func create(ctx context.Context, t *v1alpha1.FluxmqTopic, pass entity.Pass, cluster admin) error {
	// Without a validation, a refused topic would add an entry to the metadata log in every pass.
	if _, err := cluster.create(ctx, true); err != nil {
		if kafka.IsRefusal(err) {
			t.Status.Origin = ""
		}
		return err
	}
	t.Status.Origin, t.Status.ManagedKeys = v1alpha1.TopicCreated, wantedKeys(t)
	if err := pass.Commit(ctx); err != nil {
		t.Status.Origin = ""
		return err
	}
	created, err := cluster.create(ctx, false)
	if errors.Is(err, errBrokerBehind) || kafka.IsRefusal(err) { // If the topic exists, another client has created it.
		t.Status.Origin = ""
	}
	if err != nil {
		return err
	}
	ctrl.LoggerFrom(ctx).Info("Created the topic", "topic", t.KafkaName(), "id", created.id)
	t.Status.TopicID = created.id
	showSize(t, created)
	return nil
}

// The change is validated first, so a refused one adopts neither the topic nor a key.
func alter(ctx context.Context, t *v1alpha1.FluxmqTopic, pass entity.Pass, cluster admin, seen *observed, c change) error {
	if err := cluster.alter(ctx, c, true); err != nil {
		return err
	}
	t.Status.ManagedKeys = append(wantedKeys(t), c.remove...)
	if !seen.isUnused { // With the id, a pass that repeats this change would need consent.
		t.Status.TopicID = seen.id
	}
	if err := pass.Commit(ctx); err != nil {
		return err
	}
	if err := cluster.alter(ctx, c, false); err != nil {
		return err
	}
	t.Status.Partitions = max(t.Status.Partitions, c.partitions)
	ctrl.LoggerFrom(ctx).Info("Changed the topic", "topic", t.KafkaName(), "set", c.set, "removed", c.remove,
		"partitions", t.Status.Partitions)
	return nil
}

func cleanup(ctx context.Context, t *v1alpha1.FluxmqTopic, pass entity.Pass, cluster admin) error {
	seen, err := cluster.observe(ctx)
	if err != nil || seen == nil {
		return err
	}
	if err := admitDeletion(t, seen, pass.Rivals); err != nil {
		return err
	}
	if err := pass.Commit(ctx); err != nil { // The policy may just have become Retain.
		return err
	}
	if err := cluster.delete(ctx, t.Status.TopicID); err != nil {
		return err
	}
	ctrl.LoggerFrom(ctx).Info("Deleted the topic", "topic", t.KafkaName(), "id", t.Status.TopicID)
	return nil
}

func wantedKeys(t *v1alpha1.FluxmqTopic) []string { return slices.Sorted(maps.Keys(t.Spec.Config)) }

func showSize(t *v1alpha1.FluxmqTopic, seen *observed) {
	t.Status.Partitions, t.Status.ReplicationFactor = 0, 0
	if seen != nil && len(seen.factors) > 0 {
		t.Status.Partitions, t.Status.ReplicationFactor = int32(len(seen.factors)), slices.Min(seen.factors)
	}
}
