package cluster

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

const (
	surveyDeadline = 15 * time.Second
	sourcesTried   = 3
)

// observe fills the planner's input. It fails only if Kubernetes cannot be read.
func (p *pass) observe(ctx context.Context) error {
	if err := p.readObjects(ctx); err != nil {
		return err
	}
	p.misfit = p.readIdentity()
	p.render = render.New(p.cluster, p.identity.ClusterID)
	p.render.Recovering = p.identity.Recovering
	p.input = p.inputAt(time.Now())
	p.probePods(ctx)
	p.compareFiles()
	if p.askError = p.askBrokers(ctx); p.askError != nil {
		p.input.ClusterError = oneLine(steady(p.explainAskError()), outputBytes)
	}
	return p.findObstacles(ctx)
}

func (p *pass) readIdentity() (err error) {
	if p.credentials == nil {
		return nil
	}
	if err = p.checkOwn("Secret", p.credentials); err != nil {
		return err
	}
	if p.identity, err = render.ReadIdentity(p.credentials); err != nil {
		return cannot(err, "Refused", "use the credentials")
	}
	return render.CheckFixed(p.cluster, p.credentials)
}

func (p *pass) probePods(ctx context.Context) {
	var probes sync.WaitGroup
	for i, pod := range p.input.Pods {
		// A pod that has ended still shows its address, which another pod may have by now.
		status := p.pod(pod.Pool, pod.Node).Status
		if status.PodIP != "" && status.Phase != corev1.PodFailed && status.Phase != corev1.PodSucceeded {
			address := net.JoinHostPort(status.PodIP, strconv.Itoa(render.PortHTTP))
			probes.Go(func() { p.input.Pods[i].Health, p.input.Pods[i].OnlyLags = probe(ctx, p.web, address) })
		}
	}
	probes.Wait()
}

func (p *pass) askBrokers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, surveyDeadline)
	defer cancel()
	// The planner trusts the metadata if the quorum has confirmed any broker's view, so no other broker may stand in.
	sources := p.brokersThatAre(plan.InSync)
	for _, pod := range p.input.Pods {
		if pod.OnlyLags {
			sources = append(sources, pod.Node)
		}
	}
	if len(sources) == 0 {
		sources = p.brokersThatAre(plan.Behind)
	}
	switch {
	case p.misfit != nil:
		return errors.New("the credentials do not fit the resource")
	case len(sources) == 0:
		return errors.New("no broker responds as ready")
	}
	brokers, err := p.clients.For(ctx, p.cluster)
	if err != nil {
		return err
	}
	joined := p.joinedBrokers()
	p.noteVolumes(kafka.DescribeVolumes(ctx, brokers, joined))
	var firstErr error
	for _, p.source = range sources[:min(len(sources), sourcesTried)] {
		if p.risks, err = kafka.AskRisks(ctx, brokers.Broker(p.source)); err == nil {
			p.input.Spec = p.specInput()
			err = p.planDynamicConfig(ctx, brokers.Broker(p.source))
		}
		if err == nil {
			var leaders []int32
			if p.mayDisrupt() {
				leaders = joined
			}
			p.input.Cluster, err = kafka.DescribeCluster(ctx, brokers, kafka.Survey{Source: p.source, Leaders: leaders})
		}
		if err == nil {
			return nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

func (p *pass) joinedBrokers() []int32 {
	return append(p.brokersThatAre(plan.InSync), p.brokersThatAre(plan.Behind)...)
}

func (p *pass) brokersThatAre(health plan.Health) (ids []int32) {
	for _, pod := range p.input.Pods {
		if pod.Health == health && p.pod(pod.Pool, pod.Node).Labels[render.LabelBroker] == "true" {
			ids = append(ids, pod.Node)
		}
	}
	slices.Sort(ids)
	return ids
}

// mayDisrupt spares a settled cluster a Metadata request to each broker. If it were wrongly false, the partitions
// would be unconfirmed and the planner would wait.
func (p *pass) mayDisrupt() bool {
	return p.cluster.Status.Step != nil || p.cluster.Spec.Replace != nil ||
		slices.ContainsFunc(p.input.Pods, p.mayRestart)
}

func (p *pass) mayRestart(pod plan.Pod) bool {
	return !p.isPodUpdated(pod) || slices.ContainsFunc(p.input.Claims, func(claim plan.Claim) bool {
		return claim.Node == pod.Node && !claim.GrownAt.IsZero()
	})
}

func (p *pass) isPodUpdated(pod plan.Pod) bool {
	return (pod.Adapted || p.isUpdated(pod.Pool, pod.Revision)) && !pod.RestartAsked
}

func (p *pass) isUpdated(pool, revision string) bool {
	return slices.ContainsFunc(p.input.Spec.Pools, func(wanted plan.Pool) bool {
		return wanted.Name == pool && wanted.Revision == revision
	})
}
