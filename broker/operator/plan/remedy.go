package plan

import "slices"

// remedy restarts a pod although other nodes are unhealthy, if the restart may be what repairs the
// cluster and makes nothing worse (O9).
func (v *view) remedy() (d decision) {
	for i, p := range v.outdatedPods() {
		if !v.mayRepair(p) {
			continue
		}
		// The pod of a decommissioned node is never ready, so it uses up the disruption budget.
		next := v.restart(p)
		switch {
		case next.state == acting && (i == 0 || v.turn(p) == 0) && !slices.ContainsFunc(v.nodes, v.decommissioned):
		case v.checkReturns(p.node()).state != done:
		case p.ailing() || v.othersAreUnwell(p):
			next = v.restartHarmlessly(p)
		default:
			continue // All nodes are healthy, so the roll will get to it.
		}
		if d = worse(d, next); d.state == acting || v.turn(p) > 0 && next.state == waiting {
			break // The order of O3 yields only to an obstacle that will not pass.
		}
	}
	return d
}

func (v *view) mayRepair(p *Pod) bool {
	return p.joined() && v.wanted(p.node()) && !v.isToBeReplaced(p) &&
		(p.ailing() || v.awaitsMount(p) || v.set(p.Pool).Reverted && v.hasOldTemplate(p))
}

func (v *view) othersAreUnwell(p *Pod) bool {
	return slices.ContainsFunc(v.nodesBeside(p.Node), func(n node) bool { return !v.pods[n].inSync() })
}

func (v *view) restartHarmlessly(p *Pod) decision {
	d := v.checkRemovedStopped()
	for _, n := range v.nodesBeside(p.Node) {
		d = worse(d, v.checkAtRest(n, p))
	}
	if d.state == done {
		d = v.checkNoWorse(p)
	}
	if d.state != done {
		return d.delays("The restart of node %d", p.Node)
	}
	// The disruption budget allows no eviction while another pod is missing or not ready.
	kind := EvictPod
	isUnready := func(n node) bool { return n.id != p.Node && (v.pods[n] == nil || v.pods[n].ReadySince.IsZero()) }
	if slices.ContainsFunc(v.nodes, isUnready) {
		kind = DeletePod
	}
	return act(p.action(kind), "Repairing", "Node %d restarts %s. The cluster is not healthy, "+
		"but its partitions and the quorum can spare it.", p.Node, v.purpose(p)).during(restartOf(p))
}

// checkAtRest passes if waiting for a node is of no use to the restart of `next`.
func (v *view) checkAtRest(n node, next *Pod) decision {
	p, d := v.pods[n], v.checkNode(n, v.ReadyFor)
	switch {
	case d.state == done || p == nil || p.Deleting:
		return d
	case next.ailing() && p.OnlyLags && v.outdated(p) && v.lasted(p.RunningSince, v.pause()):
		return decision{} // It waits for the same repair.
	case d.state == waiting:
		return d
	case v.hasOldTemplate(next) && v.discreditsTemplate(p) && !(next.ailing() && p.joined()):
		return d
	}
	return decision{}
}

// discreditsTemplate says that an unhealthy pod has its pool's template, and no healthy one has.
// A node that the user removes or replaces does not count, because that step may wait for the repair.
func (v *view) discreditsTemplate(p *Pod) bool {
	if !v.wanted(p.node()) || v.isToBeReplaced(p) {
		return false
	}
	return !v.hasOldTemplate(p) && !slices.ContainsFunc(v.Pods, func(other Pod) bool {
		return other.Pool == p.Pool && other.inSync() && !v.hasOldTemplate(&other)
	})
}

func (v *view) checkNoWorse(p *Pod) decision {
	if d := v.checkCurrentBy((*Pod).confirmed); d.state != done {
		return d
	}
	for _, part := range v.hosted[p.Node] {
		if d := v.checkPartitionNoWorse(part, p); d.state != done {
			return d
		}
	}
	return v.checkVoterStops(p.Node)
}

func (v *view) checkPartitionNoWorse(part *Partition, p *Pod) decision {
	need, counts := min(int(part.MinISR), len(part.Replicas)-1), (*Pod).takesRecords
	switch {
	case part.Leader < 0 || part.FromLeader && !slices.Contains(part.ISR, p.Node):
		return decision{}
	case part.MinISR <= 0:
		return decide(waiting, "PartitionUnknown", "the min ISR of partition %s is unknown", part.name())
	case p.Full: // No write can depend on it, so the partition only has to keep a leader.
		need, counts = min(need, 1), (*Pod).confirmed
	}
	d := v.checkOtherReplicasBy(counts, part, p.Node, need)
	if d.state == blocked {
		d.message += "; to accept an outage of that partition during the restart, delete the pod"
	}
	return d
}
