package cluster

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
)

// annotationDrained holds plan.Secret.Drained on the credentials. While healing is on, `fluxmq node decommission`
// cordons its nodes, and they stay cordoned if it is interrupted (O12).
const annotationDrained = "fluxmq.io/drained"

func (p *pass) drainedNodes() []int32 {
	ids, _ := getJSON[[]int32](p.credentials, annotationDrained)
	return ids
}

func (p *pass) storeDrained(ctx context.Context, ids []int32) error {
	if ids = slices.Compact(slices.Sorted(slices.Values(ids))); slices.Equal(ids, p.drainedNodes()) {
		return nil
	}
	return p.changeCredentials(ctx, func(secret *corev1.Secret) { setJSON(secret, annotationDrained, ids) })
}

func (p *pass) startDecommission(ctx context.Context, a plan.Action) error {
	if err := p.storeDrained(ctx, append(p.drainedNodes(), a.Nodes...)); err != nil {
		return err
	}
	return p.startMove(ctx, p.render.DecommissionJob(a.Nodes), a)
}

func (p *pass) uncordon(ctx context.Context, node int32) error {
	brokers, err := p.clients.For(ctx, p.cluster)
	if err != nil {
		return err
	}
	if err := kafka.Uncordon(ctx, brokers, node); err != nil {
		return err
	}
	return p.storeDrained(ctx, slices.DeleteFunc(p.drainedNodes(), func(id int32) bool { return id == node }))
}
