// Package cluster does the I/O for a FluxmqCluster. Each pass observes Kubernetes and the brokers, asks package plan
// for one step, performs it and writes the status.
//
// Nothing is kept in memory between two passes, so the operator may be killed after any write. The manager's cache
// only starts passes, and every read goes to the API server (O1).
package cluster

import (
	"context"
	"net/http"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	policyclient "k8s.io/client-go/kubernetes/typed/policy/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/render"
)

const (
	// A cluster occupies at most one worker, so one that does not respond holds up no other.
	workers = 16
	// The parts of a pass have shorter deadlines, so that time is left to report their failure.
	passDeadline = 2 * time.Minute
)

type reconciler struct {
	reader  client.Reader
	writer  client.Client  // It would read from the cache.
	policy  rest.Interface // for evictions
	events  events.EventRecorder
	clients *kafka.Clients
	web     *http.Client
}

// Setup adds the controller to the manager.
func Setup(mgr ctrl.Manager, clients *kafka.Clients) error {
	policy, err := policyclient.NewForConfigAndClient(mgr.GetConfig(), mgr.GetHTTPClient())
	if err != nil {
		return err
	}
	b := ctrl.NewControllerManagedBy(mgr).
		For(&v1alpha1.FluxmqCluster{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		WithOptions(controller.Options{
			MaxConcurrentReconciles: workers,
			ReconciliationTimeout:   passDeadline,
			RateLimiter:             workqueue.NewTypedItemExponentialFailureRateLimiter[ctrl.Request](pollAtOnce, pollIdle),
		})
	for _, kind := range []client.Object{
		&appsv1.StatefulSet{}, &batchv1.Job{}, &corev1.Pod{}, &corev1.PersistentVolumeClaim{},
		&corev1.ConfigMap{}, &corev1.Secret{}, &corev1.Service{}, &policyv1.PodDisruptionBudget{},
	} {
		b = b.WatchesMetadata(kind, handler.EnqueueRequestsFromMapFunc(clusterOf))
	}
	return b.Complete(&reconciler{
		reader:  mgr.GetAPIReader(),
		writer:  client.WithFieldOwner(mgr.GetClient(), render.ManagedBy),
		policy:  policy.RESTClient(),
		events:  mgr.GetEventRecorder(render.ManagedBy),
		clients: clients,
		web:     newProbeClient(),
	})
}

// clusterOf goes by the label, because the resource owns no pod, claim or Secret.
func clusterOf(_ context.Context, object client.Object) []ctrl.Request {
	name := object.GetLabels()[render.LabelCluster]
	if name == "" {
		return nil
	}
	return []ctrl.Request{{NamespacedName: client.ObjectKey{Namespace: object.GetNamespace(), Name: name}}}
}

// Reconcile needs no finalizer. Kubernetes removes what the resource owns, and the claims and Secrets stay (O5).
func (r *reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	cluster := &v1alpha1.FluxmqCluster{}
	err := r.reader.Get(ctx, request.NamespacedName, cluster)
	if err != nil || isDeleting(cluster) {
		forgetConditions(request.NamespacedName)
	}
	if client.IgnoreNotFound(err) != nil {
		return ctrl.Result{}, err
	}
	if err != nil || isDeleting(cluster) {
		r.clients.Forget(request.NamespacedName)
		return ctrl.Result{}, nil
	}
	pause, err := newPass(r, cluster).run(ctx)
	switch {
	case isOutdated(err):
		ctrl.LoggerFrom(ctx).V(1).Info("An object has changed during the pass", "cause", err)
		return ctrl.Result{RequeueAfter: pollAtOnce}, nil
	case err != nil:
		return ctrl.Result{}, err
	}
	return ctrl.Result{RequeueAfter: pause}, nil
}
