package plan

import (
	"cmp"
	"slices"
)

func restartOf(p *Pod) Step { return Step{Kind: StepRestart, Pool: p.Pool, Node: p.Node, UID: p.UID} }

func (p *Pod) action(kind ActionKind) Action {
	return Action{Kind: kind, Pool: p.Pool, Node: p.Node, UID: p.UID}
}

// Dynamic configs do not help a node that its file keeps from joining.
func (v *view) hasOldTemplate(p *Pod) bool {
	return p.Revision != v.set(p.Pool).Revision && !(p.Adapted && p.running() && p.Health != Joining)
}

func (v *view) outdated(p *Pod) bool {
	return v.hasOldTemplate(p) || p.RestartAsked || v.awaitsMount(p)
}

func (v *view) purpose(p *Pod) string {
	if v.awaitsMount(p) {
		return "so that its file system grows"
	}
	return "with the new pod template"
}

// outdatedPods returns the pods to restart, in the order of O3.
func (v *view) outdatedPods() (pods []*Pod) {
	for _, n := range slices.Backward(v.nodes) {
		if p := v.pods[n]; p != nil && !p.Deleting && v.outdated(p) {
			pods = append(pods, p)
		}
	}
	slices.SortStableFunc(pods, func(a, b *Pod) int { return cmp.Compare(v.turn(a), v.turn(b)) })
	return pods
}

// The quorum's leader goes last, so that a roll causes one election. The other voters go before the
// observers, as docs/operate/upgrades.md asks.
func (v *view) turn(p *Pod) int {
	switch {
	case !p.inSync() || p.Full || p.ReadySince.IsZero():
		return 0
	case v.Cluster != nil && v.Cluster.Quorum.Leader == p.Node:
		return 4
	case v.Record.Step.UID == p.UID:
		return 1
	case v.voters[p.Node] != nil:
		return 2
	}
	return 3
}

// checkReturns passes if a node would get a new pod (O10) with its records. Kubernetes keeps a deleted
// claim only as long as its pod exists (O5).
func (v *view) checkReturns(n node) decision {
	if c := v.claims[n]; c != nil && c.Deleting {
		return decide(blocked, "ClaimDeleted", "the claim of node %d has been deleted, and its records would go "+
			"with the pod; to accept that, name the claim in spec.replace", n.id)
	}
	return v.checkStarts(n.pool)
}

// repair deletes an outdated pod whose process is not running. That disrupts nothing (O3).
func (v *view) repair() decision {
	for _, p := range v.outdatedPods() {
		if !p.running() && v.templateCurrent(v.set(p.Pool)) && v.checkReturns(p.node()).state == done {
			return act(p.action(DeletePod), "Rolling",
				"The pod of node %d is replaced, because it is outdated and not running.", p.Node)
		}
	}
	return decision{}
}

// awaitStop keeps a restart recorded until its pod is gone. After that, O2 holds back the next one.
func (v *view) awaitStop() decision {
	s := v.Record.Step
	p := v.pods[node{s.Pool, s.Node}]
	if s.Kind != StepRestart || p == nil || p.UID != s.UID || !p.Deleting {
		return decision{}
	}
	if v.overdue(s.StartedAt) {
		return decide(blocked, "PodTerminating", "The pod of node %d is still terminating. "+
			"The operator deletes no pod by force, so check its machine.", s.Node).during(s)
	}
	return decide(waiting, "Rolling", "Node %d is stopping.", s.Node).during(s)
}

// roll tries each pod that is not ready, and otherwise only the next in turn.
func (v *view) roll() (d decision) {
	for i, p := range v.outdatedPods() {
		if i == 0 || v.turn(p) == 0 {
			d = worse(d, v.restart(p))
		}
	}
	return d
}

func (v *view) restartUnjoined() (d decision) {
	for _, p := range v.outdatedPods() {
		if p.Health == Joining {
			d = worse(d, v.restart(p))
		}
	}
	return d
}

func (v *view) restart(p *Pod) decision {
	kind, d := EvictPod, v.checkReturns(p.node())
	switch {
	case d.state != done:
	case !p.joined() && !v.startIsOverdue(p):
		d = decide(waiting, "NodeNotReady", "node %d is starting, and may be recovering its logs", p.Node)
	case p.Health == Joining:
		// It serves no partition. If several pods are like this, O2 and the budget would never let one go.
		kind = DeletePod
		if !v.quorumIsDown() {
			d = v.checkVoterStops(p.Node)
		}
	default:
		d = v.checkStop(p.Node)
	}
	if d.state != done {
		return d.delays("The restart of node %d", p.Node)
	}
	return act(p.action(kind), "Rolling", "Node %d restarts %s.", p.Node, v.purpose(p)).during(restartOf(p))
}

// quorumIsDown needs evidence, because a voter may be voting although it has not joined as a broker.
func (v *view) quorumIsDown() bool {
	if slices.ContainsFunc(v.Pods, func(p Pod) bool { return p.Health == InSync || p.running() && p.Health == Unknown }) {
		return false
	}
	return v.Cluster == nil || v.Cluster.Quorum.Leader < 0
}

// rejoin restarts a decommissioned node that is wanted again, since only a start registers a node.
func (v *view) rejoin() decision {
	if v.checkCurrent().state != done {
		return decision{}
	}
	for _, n := range v.wantedNodes() {
		p := v.pods[n]
		if p == nil || p.Deleting || p.Health != Behind || !v.lasted(p.RunningSince, v.pause()) ||
			v.brokers[n.id] != nil || slices.Contains(v.allVoters(), n.id) {
			continue
		}
		if d := v.checkReturns(n); d.state != done {
			return d.delays("The restart of node %d", n.id)
		}
		v.wantRebalance()
		return act(p.action(DeletePod), "Rejoining",
			"Node %d restarts, because it has been decommissioned but belongs to pool %s.", n.id, n.pool).during(restartOf(p))
	}
	return decision{}
}
