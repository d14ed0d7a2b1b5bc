// Package entity is the loop that FluxmqTopic and FluxmqUser share. It finds the cluster, settles conflicts, keeps the
// finalizer and reports the result. A pass that finds nothing to change writes nothing.
package entity

import (
	"context"
	"errors"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
)

const (
	finalizer = "fluxmq.io/cleanup"

	// A cluster sends no events, so every resource is compared with it at least this often.
	resync = time.Minute

	// A tool that renames a resource may delete the old one just before it creates the new one.
	renameGrace = 5 * time.Second

	staleRetry   = 200 * time.Millisecond
	passDeadline = 2 * time.Minute
)

var errStale = errors.New("the resource has changed since it was read")

// Resource is a FluxmqTopic or a FluxmqUser.
type Resource interface {
	client.Object
	ClusterName() string
	KafkaName() string
	HasAdopted() bool
	Report() (conditions *[]metav1.Condition, observedGeneration *int64)
}

// Pass is what a Kind gets for one reconciliation.
type Pass struct {
	Cluster *v1alpha1.FluxmqCluster
	Kafka   *kafka.Client
	// Rivals are the other resources that name the same topic or user.
	Rivals []Resource
	// Commit stores the resource's status, and fails if the resource has changed since it was read. A Kind calls it
	// before it changes anything. So no change follows from a stale cache, and a killed operator knows what it may have
	// set (O7).
	Commit func(context.Context) error
}

// Kind is what differs between topics and users.
type Kind[R Resource] interface {
	New() R
	NewList() client.ObjectList
	// NeedsCleanup reports whether deleting the resource deletes something in the cluster.
	NeedsCleanup(R) bool
	// Sync makes the cluster match the resource. It returns the message of a ready resource.
	Sync(context.Context, R, Pass) (string, error)
	// Cleanup runs until it returns nil, or a *Problem that says why it keeps the topic or user.
	Cleanup(context.Context, R, Pass) error
}

type reconciler[R Resource] struct {
	kind    Kind[R]
	client  client.Client
	live    client.Reader
	clients *kafka.Clients
	events  events.EventRecorder
}

// run is the reconciliation of one resource.
type run[R Resource] struct {
	*reconciler[R]
	resource R
	stored   runtime.Object // the resource as the API server has it
}

func (r *reconciler[R]) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, passDeadline)
	defer cancel()
	resource := r.kind.New()
	if err := r.client.Get(ctx, request.NamespacedName, resource); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	current := &run[R]{r, resource, resource.DeepCopyObject()}
	var err error
	if resource.GetDeletionTimestamp() == nil {
		err = current.sync(ctx)
	} else if age := time.Since(resource.GetDeletionTimestamp().Time); age.Abs() < renameGrace && current.hasCleanup() {
		return ctrl.Result{RequeueAfter: renameGrace - age}, nil
	} else {
		err = current.finalize(ctx)
	}
	switch {
	case isStale(err):
		return ctrl.Result{RequeueAfter: staleRetry}, nil
	case err != nil:
		return ctrl.Result{}, err
	}
	return ctrl.Result{RequeueAfter: wait.Jitter(resync*3/4, 1.0/3)}, nil
}

func isStale(err error) bool { return errors.Is(err, errStale) || apierrors.IsConflict(err) }

func staleIfGone(err error) error {
	if apierrors.IsNotFound(err) {
		return errStale
	}
	return err
}

func (r *run[R]) sync(ctx context.Context) error {
	needsFinalizer := r.kind.NeedsCleanup(r.resource)
	if needsFinalizer && !controllerutil.ContainsFinalizer(r.resource, finalizer) &&
		isBeingDeleted(ctx, r.client, r.resource.GetNamespace()) {
		return nil // The operator may lose the right to remove the finalizer again.
	}
	if err := r.setFinalizer(ctx, needsFinalizer); err != nil {
		return err
	}
	pass, err := r.begin(ctx, r.client)
	if err == nil {
		err = conflict(r.resource, pass.Rivals)
	}
	var success string
	if err == nil {
		success, err = r.kind.Sync(ctx, r.resource, pass)
	}
	return r.report(ctx, success, err)
}

func (r *run[R]) hasCleanup() bool { return r.kind.NeedsCleanup(r.resource) && r.resource.HasAdopted() }

// finalize lets the resource go if its cluster is gone or being deleted, as in a deleted namespace.
func (r *run[R]) finalize(ctx context.Context) error {
	if !controllerutil.ContainsFinalizer(r.resource, finalizer) {
		return nil
	}
	if !r.hasCleanup() {
		return r.setFinalizer(ctx, false)
	}
	pass, err := r.begin(ctx, r.live)
	if err == nil {
		err = r.kind.Cleanup(ctx, r.resource, pass)
	}
	if problem, ok := errors.AsType[*Problem](err); ok && !problem.isWait() {
		r.events.Eventf(r.resource, nil, corev1.EventTypeWarning, "Kept", "Delete", "%s was not deleted. %s",
			r.resource.KafkaName(), problem.Message)
	} else if err != nil {
		return r.report(ctx, "", err)
	}
	return r.setFinalizer(ctx, false)
}

func (r *run[R]) begin(ctx context.Context, reader client.Reader) (Pass, error) {
	pass := Pass{Cluster: &v1alpha1.FluxmqCluster{}, Commit: r.commit}
	key := client.ObjectKey{Namespace: r.resource.GetNamespace(), Name: r.resource.ClusterName()}
	err := reader.Get(ctx, key, pass.Cluster)
	switch {
	case apierrors.IsNotFound(err) || pass.Cluster.DeletionTimestamp != nil:
		r.clients.Forget(key)
		return pass, Problemf(ReasonClusterNotFound, "This namespace has no FluxmqCluster %s.", key.Name)
	case err != nil:
		return pass, err
	case pass.Cluster.Spec.Paused:
		return pass, Problemf(ReasonClusterPaused, "The cluster %s is paused, so nothing is checked or changed.", key.Name)
	case pass.Cluster.Status.BootstrapServers == "": // O6: until then, empty volumes could still form another cluster.
		return pass, Problemf(ReasonClusterForming, "The cluster %s has not formed yet.", key.Name)
	}
	// Without a quorum, each change would hold a worker until its timeout.
	available := meta.FindStatusCondition(pass.Cluster.Status.Conditions, v1alpha1.ConditionAvailable)
	if available != nil && available.Reason == "NoQuorum" {
		return pass, errors.New("the cluster has no quorum")
	}
	if pass.Rivals, err = r.list(ctx, key.Namespace, byKafkaName, kafkaNameKey(r.resource)); err != nil {
		return pass, err
	}
	pass.Rivals = slices.DeleteFunc(pass.Rivals, func(other Resource) bool { return other.GetName() == r.resource.GetName() })
	pass.Kafka, err = r.clients.For(ctx, pass.Cluster)
	return pass, err
}

// report stores the result of the pass. It returns the failure if a quick retry may help.
func (r *run[R]) report(ctx context.Context, success string, failure error) error {
	if isStale(failure) {
		return failure
	}
	condition := Condition(success, failure)
	conditions, observed := r.resource.Report()
	condition.ObservedGeneration, *observed = r.resource.GetGeneration(), r.resource.GetGeneration()
	isNew := meta.SetStatusCondition(conditions, condition)
	setProgress(conditions, condition, time.Since(r.resource.GetCreationTimestamp().Time))
	if r.hasChanged() {
		if err := r.commit(ctx); err != nil {
			return err
		}
	}
	if condition.Reason == ReasonRequestFailed {
		return failure
	}
	// A missing cluster would give one event for each of its resources.
	if isNew && condition.Status == metav1.ConditionFalse && condition.Reason != ReasonClusterNotFound {
		r.events.Eventf(r.resource, nil, corev1.EventTypeWarning, condition.Reason, "Reconcile", "%s", condition.Message)
	}
	return nil
}

func (r *run[R]) hasChanged() bool { return !equality.Semantic.DeepEqual(r.stored, r.resource) }

func (r *run[R]) commit(ctx context.Context) error {
	if r.hasChanged() {
		return r.noteWrite(r.client.Status().Update(ctx, r.resource))
	}
	newest := r.kind.New()
	if err := r.live.Get(ctx, client.ObjectKeyFromObject(r.resource), newest); err != nil {
		return staleIfGone(err)
	}
	if newest.GetResourceVersion() != r.resource.GetResourceVersion() {
		return errStale
	}
	return nil
}

func (r *run[R]) setFinalizer(ctx context.Context, wanted bool) error {
	change := controllerutil.RemoveFinalizer
	if wanted {
		change = controllerutil.AddFinalizer
	}
	if !change(r.resource, finalizer) {
		return nil
	}
	patch := client.MergeFromWithOptions(r.stored.(client.Object), client.MergeFromWithOptimisticLock{})
	return r.noteWrite(r.client.Patch(ctx, r.resource, patch))
}

func (r *run[R]) noteWrite(err error) error {
	if err == nil {
		r.stored = r.resource.DeepCopyObject()
	}
	return staleIfGone(err)
}
