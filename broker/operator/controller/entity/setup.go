package entity

import (
	"context"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
)

const (
	// A pass mostly waits for etcd's and the quorum's disks, and concurrent passes share those syncs.
	workers = 16

	byCluster   = "cluster"
	byKafkaName = "kafkaName"
	byFinalizer = "finalizer"
)

func kafkaNameKey(r Resource) string { return r.ClusterName() + "/" + r.KafkaName() }

// Setup completes a controller, to which the caller may have added watches of its own.
func Setup[R Resource](mgr ctrl.Manager, b *builder.Builder, clients *kafka.Clients, kind Kind[R]) error {
	r := &reconciler[R]{
		kind: kind, client: mgr.GetClient(), live: mgr.GetAPIReader(), clients: clients,
		events: mgr.GetEventRecorder("fluxmq-operator"),
	}
	for name, key := range map[string]func(Resource) string{byCluster: Resource.ClusterName, byKafkaName: kafkaNameKey} {
		index := func(o client.Object) []string { return []string{key(o.(Resource))} }
		if err := mgr.GetFieldIndexer().IndexField(context.Background(), kind.New(), name, index); err != nil {
			return err
		}
	}
	err := mgr.GetFieldIndexer().IndexField(context.Background(), kind.New(), byFinalizer, client.Object.GetFinalizers)
	if err != nil {
		return err
	}
	edited := predicate.Or(predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{})
	deleted := predicate.Funcs{
		CreateFunc: func(event.CreateEvent) bool { return false },
		UpdateFunc: func(event.UpdateEvent) bool { return false },
	}
	return b.For(kind.New(), builder.WithPredicates(edited)).
		Watches(kind.New(), r.enqueue(byKafkaName, func(o client.Object) string { return kafkaNameKey(o.(Resource)) }),
			builder.WithPredicates(deleted)).
		Watches(&v1alpha1.FluxmqCluster{}, r.enqueue(byCluster, client.Object.GetName),
			builder.WithPredicates(predicate.Funcs{UpdateFunc: clusterChanged})).
		WithOptions(controller.Options{
			MaxConcurrentReconciles: workers,
			RateLimiter:             workqueue.NewTypedItemExponentialFailureRateLimiter[ctrl.Request](time.Second, resync/2),
		}).
		Complete(r)
}

// A roll writes the cluster's status many times, which must not start a pass of every resource.
func clusterChanged(e event.UpdateEvent) bool {
	before, after := e.ObjectOld.(*v1alpha1.FluxmqCluster), e.ObjectNew.(*v1alpha1.FluxmqCluster)
	return before.Generation != after.Generation || before.Status.BootstrapServers != after.Status.BootstrapServers
}

func (r *reconciler[R]) enqueue(index string, key func(client.Object) string) handler.EventHandler {
	return handler.EnqueueRequestsFromMapFunc(func(ctx context.Context, o client.Object) []ctrl.Request {
		resources, err := r.list(ctx, o.GetNamespace(), index, key(o))
		if err != nil {
			ctrl.LoggerFrom(ctx).Error(err, "The affected resources cannot be listed, so they wait for their next pass")
		}
		var requests []ctrl.Request
		for _, resource := range resources {
			requests = append(requests, ctrl.Request{NamespacedName: client.ObjectKeyFromObject(resource)})
		}
		return requests
	})
}

func (r *reconciler[R]) list(ctx context.Context, namespace, index, key string) ([]Resource, error) {
	return listCached(ctx, r.client, r.kind.NewList(), namespace, index, key)
}

// listCached returns objects that share memory with the cache, so the caller must not change them.
func listCached(ctx context.Context, cache client.Reader, list client.ObjectList, namespace, index, key string) ([]Resource, error) {
	err := cache.List(ctx, list, client.InNamespace(namespace), client.MatchingFields{index: key},
		client.UnsafeDisableDeepCopy)
	if err != nil {
		return nil, err
	}
	var resources []Resource
	err = meta.EachListItem(list, func(o runtime.Object) error {
		resources = append(resources, o.(Resource))
		return nil
	})
	return resources, err
}
