package plan

import "slices"

// absentMembers returns the unwanted nodes that the cluster still knows, but no StatefulSet runs.
// Such a node registered again just before its pod stopped, or was scaled away by somebody else.
func (v *view) absentMembers() (nodes []node) {
	for _, c := range v.Claims {
		if v.Cluster != nil && v.member(c.Node) && !v.wanted(c.node()) && !v.inSet(c.Node) {
			nodes = append(nodes, c.node())
		}
	}
	return nodes
}

// leavingMembers returns the nodes that must be decommissioned.
func (v *view) leavingMembers() (ids []int32) {
	for _, n := range slices.Concat(v.nodes, v.absentMembers()) {
		if !v.wanted(n) && v.member(n.id) {
			ids = append(ids, n.id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// bringBack starts an absent node that a partition names, because it may have the only copy (O4).
func (v *view) bringBack() decision {
	for _, n := range v.absentMembers() {
		if s := v.set(n.pool); len(v.hosted[n.id]) > 0 && v.canReach(s, n.id) {
			return act(Action{Kind: ScaleSet, Pool: s.Pool, Replicas: n.id - s.FirstID + 1}, "Shrinking",
				"Node %d starts again, because it still has a replica of partition %s.", n.id, v.hosted[n.id][0].name())
		}
	}
	return decision{}
}

// canReach says whether a StatefulSet can grow to include a node without making a new claim.
func (v *view) canReach(s *Set, id int32) bool {
	if s == nil || s.Deleting || id < s.FirstID {
		return false
	}
	for between := s.end(); between < id; between++ {
		if v.claims[node{s.Pool, between}] == nil {
			return false
		}
	}
	return true
}

func (v *view) shrink() (d decision) {
	for _, s := range v.Sets {
		d = worse(d, v.shrinkSet(s))
	}
	return worse(d, v.decommission())
}

// shrinkSet removes the highest node of a pool if the cluster does not depend on it (O4).
func (v *view) shrinkSet(s Set) decision {
	if s.Replicas == 0 {
		return v.deleteSet(s)
	}
	id := s.end() - 1
	if v.wanted(node{s.Pool, id}) || v.member(id) {
		return decision{}
	}
	d := first(v.checkCurrent, v.checkRemovedStopped)
	if !v.decommissioned(node{s.Pool, id}) {
		d = decide(waiting, "Shrinking", "it still reports that it is a member")
	}
	if d.state != done {
		return d.delays("The removal of node %d", id)
	}
	return act(Action{Kind: ScaleSet, Pool: s.Pool, Replicas: s.Replicas - 1}, "Shrinking",
		"Node %d is empty, and leaves pool %s. Its claim is kept.", id, s.Pool).during(Step{Kind: StepShrink})
}

// checkRemovedStopped is part of O1: a removed node can register again until its process has ended.
func (v *view) checkRemovedStopped() decision {
	if p := find(v.Pods, func(p Pod) bool { return p.running() && !v.inSet(p.Node) }); p != nil {
		return decide(waiting, "Shrinking", "node %d has not stopped yet", p.Node)
	}
	return decision{}
}

// A removed pool keeps its StatefulSet for as long as one of its nodes may have to come back.
func (v *view) deleteSet(s Set) decision {
	if v.pool(s.Pool) != nil {
		return decision{}
	}
	if d := v.checkCurrent(); d.state != done {
		return d.delays("The removal of pool %s", s.Pool)
	}
	if p := find(v.Pods, func(p Pod) bool { return p.Pool == s.Pool }); p != nil {
		return decide(waiting, "Shrinking", "Node %d is stopping.", p.Node)
	}
	if slices.ContainsFunc(v.absentMembers(), func(n node) bool { return n.pool == s.Pool }) {
		return decision{}
	}
	return act(Action{Kind: DeleteSet, Pool: s.Pool}, "Shrinking", "Pool %s is removed. The claims are kept.", s.Pool)
}

// One Job empties all leaving nodes, so that no replica moves to a node that leaves next.
func (v *view) decommission() decision {
	ids := v.leavingMembers()
	if len(ids) == 0 {
		return decision{}
	}
	// The wait includes the nodes of a new pool, unless that pool needs the ids of the leaving nodes.
	staying := slices.DeleteFunc(v.wantedNodes(), func(n node) bool {
		return v.pods[n] == nil && v.checkIDsFree(*v.pool(n.pool)).state != done
	})
	d := v.checkNodes(staying, v.ReadyFor)
	for _, id := range ids {
		if d.state == done {
			d = v.checkLeave(id)
		}
	}
	if d.state != done {
		return d.delays("The removal of %s", nameNodes(ids))
	}
	return v.startMove(StartDecommission, ids)
}

// checkLeave names the common obstacles without a Job. The Job makes the full check.
func (v *view) checkLeave(id int32) decision {
	if v.voters[id] != nil {
		return decide(blocked, "VoterRemoved", "node %d is a voter, and the operator cannot change the voters", id)
	}
	if b := v.brokers[id]; !v.inSet(id) && (v.podOf(id) != nil || b != nil && !b.Fenced) {
		return decide(waiting, "Shrinking", "node %d has not stopped yet", id)
	}
	brokers := len(v.wantedBrokers())
	for _, p := range v.hosted[id] {
		switch {
		case p.Leader < 0:
			return decide(blocked, "PartitionOffline", "partition %s has no leader; start one of its replicas, "+
				"or delete the topic", p.name())
		case len(p.Replicas) > brokers && len(p.ISR) == len(p.Replicas): // A running move has extra replicas.
			return decide(blocked, "TooFewBrokers", "partition %s has %d replicas, and only %d broker(s) would be left",
				p.name(), len(p.Replicas), brokers)
		}
	}
	return decision{}
}
