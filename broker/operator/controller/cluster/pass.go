package cluster

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// No watch reports a change in the brokers, so each pass schedules the next.
const (
	pollAtOnce  = 200 * time.Millisecond
	pollWaiting = 2 * time.Second
	pollBlocked = 5 * time.Second
	pollIdle    = 30 * time.Second
)

const (
	// observationLifetime is how long after the probes an action may still be sent (O2).
	observationLifetime = 30 * time.Second
	upkeepDeadline      = 45 * time.Second
)

// The reasons of the planner that a pass depends on.
const (
	reasonSettled        = "Settled"
	reasonSecretMissing  = "SecretMissing"
	reasonClaimsMissing  = "ClaimsMissing"
	reasonClusterUnknown = "ClusterUnknown"
	reasonWrongCluster   = "WrongCluster"
	reasonGrowingVolumes = "GrowingVolumes"
)

// pass is one reconciliation of one cluster.
type pass struct {
	*reconciler
	cluster *v1alpha1.FluxmqCluster
	names   render.Names
	status  *v1alpha1.FluxmqClusterStatus // what the pass will write

	objects
	identity render.Identity
	// misfit says why the credentials are not those of this resource. Only the status and the budget change then.
	misfit error
	render *render.Renderer

	input   plan.Input
	plan    plan.Plan
	source  int32       // the broker that described input.Cluster
	risks   kafka.Risks // that broker's, or else the built-in ones
	renewAt time.Time   // of the certificate, or zero

	askError    error // why input.Cluster is nil
	dynamic     dynamicConfig
	secrets     map[string]*corev1.Secret // those that findObstacles has read; nil for a missing one
	lacksSecret bool                      // A Secret that new pods need is gone or unusable (O10).

	warnings []string // They block nothing, and are shown after those of the planner.
}

// outcome has the failures of a pass's writes.
type outcome struct {
	action error
	upkeep []error
}

func newPass(r *reconciler, cluster *v1alpha1.FluxmqCluster) *pass {
	return &pass{reconciler: r, cluster: cluster, names: render.NamesOf(cluster), status: cluster.Status.DeepCopy(),
		risks: kafka.BuiltInRisks(), secrets: map[string]*corev1.Secret{}}
}

// run returns the pause before the next pass.
//
// The planner acts only on a step that an earlier pass has recorded (O1). So the status is written last and once,
// and an action that keeps failing does not change it back and forth.
func (p *pass) run(ctx context.Context) (time.Duration, error) {
	if err := p.observe(ctx); err != nil {
		return 0, p.reportUnobserved(ctx, err)
	}
	p.plan = plan.Next(p.input)
	result := p.write(ctx)
	for _, err := range append([]error{result.action}, result.upkeep...) {
		if isOutdated(err) {
			return 0, err
		}
	}
	p.describe(result)
	return p.pause(result), p.writeStatus(ctx)
}

// write goes on after a failure, so that one object cannot hold up the others (O8).
func (p *pass) write(ctx context.Context) (result outcome) {
	ctx, cancel := context.WithTimeout(ctx, upkeepDeadline)
	defer cancel()
	if (!p.ownsCluster() || p.cluster.Spec.Paused) && len(p.input.Sets) > 0 {
		budget := failures(p.keepExistingBudget(ctx))
		defer func() { result.upkeep = append(result.upkeep, budget...) }()
	}
	if p.credentials == nil && p.plan.Blocked.Reason == reasonSecretMissing && len(p.input.Pods) > 0 {
		return outcome{action: blockedBy(reasonSecretMissing, "The Secret %s is gone. Running nodes go on, "+
			"but no new pod can start. Restore it. If it is lost, delete this resource, which stops the nodes, "+
			"and apply it with spec.existingClusterId.", p.names.CredentialsSecret())}
	}
	if err := p.checkUnlabelledClaims(ctx); err != nil {
		return outcome{action: err}
	}
	if !p.ownsCluster() {
		return outcome{action: p.act(ctx)}
	}
	if p.cluster.Spec.Paused { // An expired certificate would stop a paused cluster too.
		return outcome{upkeep: failures(p.renewCertificate(ctx), p.checkCertificate(ctx))}
	}
	renewal, certificate := p.renewCertificate(ctx), p.checkCertificate(ctx)
	if renewal != nil && certificate != nil { // A failed renewal stops a step only if the certificate is unusable.
		renewal, certificate = nil, renewal
	}
	result.upkeep = failures(certificate, p.apply(ctx, p.render.HeadlessService()),
		p.apply(ctx, p.budget()), p.reclaimOrphans(ctx))
	if len(result.upkeep) > 0 && needsFoundation(p.plan.Action.Kind) {
		result.action, result.upkeep = result.upkeep[0], result.upkeep[1:]
	} else {
		result.action = p.act(ctx)
	}
	result.upkeep = append(result.upkeep, failures(renewal, p.growClaims(ctx), p.keepClientServices(ctx),
		p.keepDynamicConfig(ctx), p.warnOfHiddenKeys(ctx), p.beginHistories(ctx),
		p.keepConfigMaps(ctx), p.keepPodMonitor(ctx), p.keepConfig(ctx), p.warnOfUnknownKeys(ctx),
		p.keepNetworkPolicy(ctx), p.warnOfBlockedPort(ctx), p.storePasswords(ctx), p.recordRoles(ctx))...)
	return result
}

// ownsCluster is false without the credentials, and if they are another cluster's (O6).
func (p *pass) ownsCluster() bool {
	if p.credentials == nil || p.misfit != nil {
		return false
	}
	return p.plan.Serve || !p.identity.Formed && p.plan.Blocked.Reason != reasonWrongCluster
}

// A new pod needs the certificate and its name in the DNS, and an eviction needs the budget (O3).
func needsFoundation(kind plan.ActionKind) bool {
	return slices.Contains([]plan.ActionKind{plan.StartCheck, plan.CreateSet, plan.EvictPod, plan.DeleteClaim}, kind)
}

func (p *pass) settled() bool { return p.plan.Progressing.Reason == reasonSettled }

func (p *pass) pause(result outcome) time.Duration {
	pause := pollBlocked
	switch {
	case p.plan.Record != p.input.Record || p.plan.Action.Kind != plan.None && result.action == nil:
		pause = pollAtOnce
	case p.condition(v1alpha1.ConditionProgressing).Status == metav1.ConditionTrue:
		pause = pollWaiting
	case len(result.upkeep) == 0 && (p.settled() || p.cluster.Spec.Paused):
		pause = pollIdle
	}
	if !p.renewAt.IsZero() {
		pause = min(pause, max(time.Until(p.renewAt), pollWaiting))
	}
	return pause
}
