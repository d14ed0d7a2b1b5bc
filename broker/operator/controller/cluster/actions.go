package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// act performs the planner's action, if there is one.
func (p *pass) act(ctx context.Context) error {
	action := p.plan.Action
	if action.Kind == plan.None {
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, p.input.Now.Add(observationLifetime))
	defer cancel()
	// O1: while the brokers were asked, the user may have changed the spec, or another operator the step.
	current := &v1alpha1.FluxmqCluster{}
	if _, err := p.read(ctx, p.cluster.Name, current); err != nil || current.ResourceVersion != p.cluster.ResourceVersion {
		return cmp.Or(err, errOutdated)
	}
	if err := p.perform(ctx, action); err != nil {
		return cannot(err, reasonWriteFailed, "take the step %q", action.Message)
	}
	p.announce(ctx, corev1.EventTypeNormal, string(action.Kind), action.Message)
	return nil
}

// The planner names only objects that it was given, so each lookup here finds the one with the action's UID.
func (p *pass) perform(ctx context.Context, a plan.Action) error {
	switch a.Kind {
	case plan.CreateSecret:
		return p.create(ctx, render.NewCredentials(p.cluster))
	case plan.MarkFormed:
		return p.changeCredentials(ctx, render.MarkFormed)
	case plan.StartCheck:
		return p.startCheck(ctx, p.pool(a.Pool))
	case plan.DeleteCheckJob:
		return p.deleteJob(ctx, p.names.CheckJob(), metav1.DeletePropagationBackground)
	case plan.CreateSet:
		return p.createSet(ctx, p.pool(a.Pool), a.Replicas)
	case plan.UpdateSet:
		return p.updateSet(ctx, p.pool(a.Pool))
	case plan.ScaleSet:
		return p.scaleSet(ctx, a.Pool, a.Replicas)
	case plan.DeleteSet:
		return p.removeUnchanged(ctx, p.set(a.Pool))
	case plan.EvictPod:
		return p.evict(ctx, p.pod(a.Pool, a.Node), a.Node)
	case plan.DeletePod:
		return p.removeUnchanged(ctx, p.pod(a.Pool, a.Node))
	case plan.DeleteClaim:
		return p.removeUnchanged(ctx, p.claim(a.Pool, a.Node))
	case plan.StartDecommission:
		return p.startDecommission(ctx, a)
	case plan.StartRebalance:
		return p.startMove(ctx, p.render.RebalanceJob(), a)
	case plan.DeleteMoveJob: // The name stays taken until the pod has ended (O1).
		return p.deleteJob(ctx, p.names.MoveJob(), metav1.DeletePropagationForeground)
	case plan.Uncordon:
		return p.uncordon(ctx, a.Node)
	case plan.RaiseFeatureLevel:
		return p.raiseFeatureLevel(ctx, a.Level)
	}
	return fmt.Errorf("the action %s is unknown", a.Kind)
}

func (p *pass) pool(name string) v1alpha1.Pool {
	pools := p.cluster.Spec.Pools
	return pools[slices.IndexFunc(pools, func(pool v1alpha1.Pool) bool { return pool.Name == name })]
}

// If the write fails, the rest of the pass still sees what is stored.
func (p *pass) changeCredentials(ctx context.Context, edit func(*corev1.Secret)) error {
	secret := p.credentials.DeepCopy()
	if err := p.change(ctx, secret, func() { edit(secret) }); err != nil {
		return cannot(err, reasonWriteFailed, "write the Secret %s", secret.Name)
	}
	p.credentials = secret
	return nil
}

func (p *pass) startCheck(ctx context.Context, pool v1alpha1.Pool) error {
	if err := p.ensureConfigMap(ctx, pool); err != nil {
		return err
	}
	return p.create(ctx, p.render.CheckJob(pool))
}

func (p *pass) startMove(ctx context.Context, job *batchv1.Job, a plan.Action) error {
	encoded, err := json.Marshal(move{a.Kind, a.Nodes})
	if err != nil {
		return err
	}
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationMove, string(encoded))
	return p.create(ctx, job)
}

func (p *pass) deleteJob(ctx context.Context, name string, propagation metav1.DeletionPropagation) error {
	return p.removeUnchanged(ctx, named(p.jobs.Items, name), client.PropagationPolicy(propagation))
}

// prepareTemplate writes what must be stored before a pod can start with the spec's config.
func (p *pass) prepareTemplate(ctx context.Context, pool v1alpha1.Pool) error {
	if err := p.ensureConfigMap(ctx, pool); err != nil {
		return err
	}
	return p.recordConfig(ctx)
}

func (p *pass) createSet(ctx context.Context, pool v1alpha1.Pool, replicas int32) error {
	if err := p.checkClaimsFree(ctx, pool.Name, pool.FirstID, pool.FirstID+replicas); err != nil {
		return err
	}
	if err := p.prepareTemplate(ctx, pool); err != nil {
		return err
	}
	set := p.render.StatefulSet(pool, replicas)
	historyOf(set).store(set)
	return p.create(ctx, set)
}

// updateSet also restores the strategy. If somebody has changed it, Kubernetes would restart the pods without O2.
func (p *pass) updateSet(ctx context.Context, pool v1alpha1.Pool) error {
	if err := p.prepareTemplate(ctx, pool); err != nil {
		return err
	}
	set, wanted := p.set(pool.Name), p.render.StatefulSet(pool, 0)
	return p.change(ctx, set, func() {
		noteUpdate(set, &wanted.Spec.Template)
		metav1.SetMetaDataAnnotation(&set.ObjectMeta, render.AnnotationRevision, p.render.Revision(pool))
		set.Spec.Template, set.Spec.UpdateStrategy = wanted.Spec.Template, wanted.Spec.UpdateStrategy
	})
}

func (p *pass) scaleSet(ctx context.Context, pool string, replicas int32) error {
	set := p.set(pool)
	if err := p.checkClaimsFree(ctx, pool, firstID(set)+*set.Spec.Replicas, firstID(set)+replicas); err != nil {
		return err
	}
	if err := p.createClaims(ctx, pool, firstID(set)+*set.Spec.Replicas, firstID(set)+replicas); err != nil {
		return err
	}
	return p.change(ctx, set, func() { set.Spec.Replicas = &replicas })
}

// evict shares the disruption budget with a drain, and the UID keeps it from hitting the pod's successor (O3).
//
// The API server can ask a client to repeat an eviction in ten seconds. The operator observes again instead (O2).
func (p *pass) evict(ctx context.Context, pod *corev1.Pod, node int32) error {
	eviction := &policyv1.Eviction{
		ObjectMeta:    metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name},
		DeleteOptions: metav1.NewPreconditionDeleteOptions(string(pod.UID)),
	}
	err := p.policy.Post().AbsPath("/api/v1").Namespace(pod.Namespace).Resource("pods").Name(pod.Name).
		SubResource("eviction").Body(eviction).MaxRetries(0).Do(ctx).Error()
	if apierrors.IsTooManyRequests(err) {
		return waitingFor("DisruptionBudget",
			"The restart of node %d waits, because the disruption budget allows no eviction.", node)
	}
	return outdatedIfChanged(err)
}

func (p *pass) raiseFeatureLevel(ctx context.Context, level int32) error {
	brokers, err := p.clients.For(ctx, p.cluster)
	if err != nil {
		return err
	}
	// The planner has compared the level with the highest one, which is an int16.
	return kafka.RaiseFeatureLevel(ctx, brokers.Broker(p.source), int16(level))
}
