package entity

import (
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	"fluxmq.io/operator/api/v1alpha1"
)

const (
	// Kubernetes waits 5 seconds before it empties a deleted namespace. Since 1.33, it then waits for the pods to end.
	namespacePoll   = 2 * time.Second
	releaseDeadline = 30 * time.Second
)

// WatchNamespaces removes the finalizers in each of these namespaces as soon as the namespace is being deleted.
//
// Invariant: the operator's rights outlive its finalizers. Its Role is deleted with the namespace, possibly before the
// resources. This does not use the controllers' workers, which may all be waiting for brokers that have just stopped.
func WatchNamespaces(c client.Client, namespaces []string) manager.RunnableFunc {
	return func(ctx context.Context) error {
		var group sync.WaitGroup
		for _, namespace := range namespaces {
			group.Go(func() {
				wait.UntilWithContext(ctx, func(ctx context.Context) { releaseIfDeleted(ctx, c, namespace) }, namespacePoll)
			})
		}
		group.Wait()
		return nil
	}
}

func releaseIfDeleted(ctx context.Context, c client.Client, namespace string) {
	ctx, cancel := context.WithTimeout(ctx, releaseDeadline)
	defer cancel()
	log := ctrl.LoggerFrom(ctx, "namespace", namespace)
	var held []Resource
	for _, kind := range []client.ObjectList{&v1alpha1.FluxmqTopicList{}, &v1alpha1.FluxmqUserList{}} {
		resources, err := listCached(ctx, c, kind, namespace, byFinalizer, finalizer)
		if err != nil {
			log.Error(err, "The resources with finalizers cannot be listed")
		}
		held = append(held, resources...)
	}
	if len(held) == 0 || !isBeingDeleted(ctx, c, namespace) {
		return
	}
	log.Info("The namespace is being deleted, so its topics and users lose their finalizers", "resources", len(held))
	workqueue.ParallelizeUntil(ctx, workers, len(held), func(i int) {
		released := held[i].DeepCopyObject().(client.Object)
		controllerutil.RemoveFinalizer(released, finalizer)
		err := c.Patch(ctx, released, client.MergeFromWithOptions(held[i], client.MergeFromWithOptimisticLock{}))
		if client.IgnoreNotFound(err) != nil {
			log.Error(err, "The finalizer stays until the next attempt", "name", released.GetName())
		}
	})
}

// isBeingDeleted asks with a dry run, which stores nothing. To read the Namespace, the operator would need a right that
// the account which installs the chart may be unable to grant.
func isBeingDeleted(ctx context.Context, c client.Writer, namespace string) bool {
	err := c.Create(ctx, &eventsv1.Event{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: v1alpha1.ManagedBy},
		Regarding:  corev1.ObjectReference{Namespace: namespace},
		EventTime:  metav1.NowMicro(), Type: corev1.EventTypeNormal, Action: "Check", Reason: "NamespaceCheck",
		ReportingController: v1alpha1.ManagedBy, ReportingInstance: v1alpha1.ManagedBy,
	}, client.DryRunAll)
	return apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause)
}
