package cluster

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/plan"
)

// Prometheus gives the labels `namespace` and `cluster` to the scraped pod, so these have other names.
var conditionGauge = promauto.With(metrics.Registry).NewGaugeVec(prometheus.GaugeOpts{
	Name: "fluxmq_operator_cluster_condition",
	Help: "1 if the condition of a FluxmqCluster is true, and otherwise 0",
}, []string{"cluster_namespace", "cluster_name", "condition"})

// summarize derives the conditions that Helm and Flux wait for, and exports all conditions.
func (p *pass) summarize() {
	isTrue := func(kind string) bool { return p.condition(kind).Status == metav1.ConditionTrue }
	set := func(kind string, status bool, cause string) {
		from := p.condition(cause)
		p.setCondition(kind, plan.Condition{Status: status, Reason: from.Reason, Message: from.Message})
	}
	set(v1alpha1.ConditionReconciling, isTrue(v1alpha1.ConditionProgressing), v1alpha1.ConditionProgressing)
	set(v1alpha1.ConditionStalled, isTrue(v1alpha1.ConditionBlocked), v1alpha1.ConditionBlocked)
	switch {
	case isTrue(v1alpha1.ConditionProgressing) || isTrue(v1alpha1.ConditionBlocked):
		set(v1alpha1.ConditionReady, false, v1alpha1.ConditionProgressing)
	case !isTrue(v1alpha1.ConditionAvailable):
		set(v1alpha1.ConditionReady, false, v1alpha1.ConditionAvailable)
	default:
		set(v1alpha1.ConditionReady, p.hasNothingToDo(), v1alpha1.ConditionProgressing)
	}
	for _, condition := range p.status.Conditions {
		var value float64
		if isTrue(condition.Type) {
			value = 1
		}
		conditionGauge.WithLabelValues(p.cluster.Namespace, p.cluster.Name, condition.Type).Set(value)
	}
}

// hasNothingToDo also holds for a paused cluster, unless the pause holds back a step.
func (p *pass) hasNothingToDo() bool {
	if !p.input.Spec.Paused {
		return p.settled()
	}
	resumed := p.input
	resumed.Spec.Paused = false
	return plan.Next(resumed).Progressing.Reason == reasonSettled
}

func forgetConditions(key client.ObjectKey) {
	conditionGauge.DeletePartialMatch(prometheus.Labels{"cluster_namespace": key.Namespace, "cluster_name": key.Name})
}
