package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// describe fills the status from the plan and from the failures of the pass. It does no I/O.
func (p *pass) describe(result outcome) {
	s := p.status
	s.ObservedGeneration = p.cluster.Generation
	s.RebalancePending, s.Step = p.plan.Record.RebalancePending, stepStatus(p.plan.Record.Step)
	if p.plan.Serve && p.misfit == nil {
		s.ClusterID = p.identity.ClusterID
	}
	if p.input.Cluster != nil {
		s.FeatureLevel = p.input.Cluster.FeatureLevel
	}
	if p.isApplied() && p.cluster.Spec.TLS.On() {
		s.TLSSecret = render.TLSSecret(p.cluster)
	}
	p.countNodes()

	available := p.plan.Available
	if available.Status && s.BootstrapServers == "" {
		available = plan.Condition{Reason: "NoService", Message: "The clients have no Service yet."}
	}
	if available.Reason == reasonClusterUnknown && len(p.brokersThatAre(plan.InSync)) > 0 { // Clients may be served.
		p.setStatus(v1alpha1.ConditionAvailable, metav1.ConditionUnknown, available)
	} else {
		p.setCondition(v1alpha1.ConditionAvailable, available)
	}
	others, headline := p.rank(result)
	if headline != nil {
		p.setObstacle(obstacleOf(headline))
	} else {
		p.setCondition(v1alpha1.ConditionProgressing, p.plan.Progressing)
		p.setCondition(v1alpha1.ConditionBlocked, p.plan.Blocked)
	}
	s.Warnings = slices.Concat(p.plan.Warnings, p.warnings)
	for _, err := range others {
		s.Warnings = append(s.Warnings, oneLine(obstacleOf(err).message, messageBytes))
	}
}

// rank chooses the failure that the conditions show. While a step runs, they describe the step, and other failures are
// warnings. A cluster with a failure is never reported as settled.
func (p *pass) rank(result outcome) (others []error, headline error) {
	busy := p.plan.Blocked.Status || p.plan.Progressing.Status && p.plan.Progressing.Reason != reasonGrowingVolumes
	if result.action != nil || busy || len(result.upkeep) == 0 {
		return result.upkeep, result.action
	}
	return result.upkeep[1:], result.upkeep[0]
}

func (p *pass) countNodes() {
	s := p.status
	s.Nodes, s.ReadyNodes, s.UpdatedNodes = 0, 0, 0
	for _, set := range p.input.Sets {
		s.Nodes += set.Replicas
	}
	for _, pod := range p.input.Pods {
		if !pod.Deleting && !pod.ReadySince.IsZero() {
			s.ReadyNodes++
		}
		if !pod.Deleting && p.isPodUpdated(pod) {
			s.UpdatedNodes++
		}
	}
}

func stepStatus(step plan.Step) *v1alpha1.Step {
	if step.Kind == "" {
		return nil
	}
	return &v1alpha1.Step{Kind: string(step.Kind), Pool: step.Pool, Node: step.Node, UID: step.UID,
		StartedAt: metav1.NewTime(step.StartedAt)}
}

func (p *pass) setObstacle(o *obstacle) {
	blocked := plan.Condition{Status: true, Reason: o.reason, Message: o.message}
	if o.passing {
		blocked = plan.Condition{Reason: "NotBlocked"}
	}
	p.setCondition(v1alpha1.ConditionProgressing, plan.Condition{Status: o.passing, Reason: o.reason, Message: o.message})
	p.setCondition(v1alpha1.ConditionBlocked, blocked)
}

func (p *pass) setCondition(kind string, c plan.Condition) {
	status := metav1.ConditionFalse
	if c.Status {
		status = metav1.ConditionTrue
	}
	p.setStatus(kind, status, c)
}

func (p *pass) setStatus(kind string, status metav1.ConditionStatus, c plan.Condition) {
	meta.SetStatusCondition(&p.status.Conditions, metav1.Condition{Type: kind, Status: status, Reason: c.Reason,
		Message: oneLine(c.Message, messageBytes), ObservedGeneration: p.cluster.Generation})
}

func (p *pass) condition(kind string) metav1.Condition { return conditionOf(p.status, kind) }

func conditionOf(status *v1alpha1.FluxmqClusterStatus, kind string) metav1.Condition {
	return *cmp.Or(meta.FindStatusCondition(status.Conditions, kind), &metav1.Condition{})
}

// reportUnobserved keeps an earlier "all is well" from standing while the operator cannot see the cluster.
func (p *pass) reportUnobserved(ctx context.Context, err error) error {
	o := obstacleOf(cannot(err, "ReadFailed", "read the cluster's objects"))
	p.setObstacle(o)
	p.setStatus(v1alpha1.ConditionAvailable, metav1.ConditionUnknown, plan.Condition{Reason: o.reason})
	return errors.Join(err, p.writeStatus(ctx))
}

// writeStatus carries the resource version that the pass began with, so only one operator can record a step (O1).
func (p *pass) writeStatus(ctx context.Context) error {
	p.summarize()
	before := p.cluster.Status.DeepCopy()
	if equality.Semantic.DeepEqual(before, p.status) {
		return nil
	}
	p.cluster.Status = *p.status.DeepCopy()
	if err := p.writer.Status().Update(ctx, p.cluster); err != nil {
		return outdatedIfChanged(err)
	}
	p.announceChanges(ctx, before)
	return nil
}

func (p *pass) announceChanges(ctx context.Context, before *v1alpha1.FluxmqClusterStatus) {
	was, is := conditionOf(before, v1alpha1.ConditionAvailable), p.condition(v1alpha1.ConditionAvailable)
	if was.Status == metav1.ConditionTrue && is.Status == metav1.ConditionFalse {
		p.announce(ctx, corev1.EventTypeWarning, "Unavailable", is.Message)
	}
	was, is = conditionOf(before, v1alpha1.ConditionProgressing), p.condition(v1alpha1.ConditionProgressing)
	switch {
	case was.Message == is.Message && was.Status == is.Status:
	case p.condition(v1alpha1.ConditionBlocked).Status == metav1.ConditionTrue:
		p.announce(ctx, corev1.EventTypeWarning, is.Reason, is.Message)
	case is.Reason == reasonSettled:
		p.announce(ctx, corev1.EventTypeNormal, is.Reason, is.Message)
	case is.Message != p.plan.Action.Message:
		ctrl.LoggerFrom(ctx).Info(is.Message, "reason", is.Reason)
	}
}

// announce writes a log line and an event.
func (p *pass) announce(ctx context.Context, eventType, reason, message string) {
	message = oneLine(message, messageBytes)
	ctrl.LoggerFrom(ctx).Info(message, "reason", reason)
	p.events.Eventf(p.cluster, nil, eventType, reason, reason, "%s", message)
}
