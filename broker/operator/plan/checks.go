package plan

import (
	"slices"
	"time"
)

// The checks in this file return a clause that names the obstacle, or a decision that is done.
// Whatever is unknown is an obstacle (O1).

// voterLagMax is how long ago a voter may last have had the leader's whole log.
const voterLagMax = 5 * time.Second

// checkCurrent passes if the metadata came from a broker whose view the quorum has confirmed.
func (v *view) checkCurrent() decision { return v.checkCurrentBy((*Pod).inSync) }

func (v *view) checkCurrentBy(counts func(*Pod) bool) decision {
	switch {
	case v.Cluster == nil:
		return decide(blocked, "ClusterUnknown", "the brokers cannot be asked%s", detail(v.ClusterError))
	case v.Cluster.Quorum.Leader < 0:
		return decide(blocked, "NoQuorum", "the metadata quorum has no leader")
	case !slices.ContainsFunc(v.Cluster.Brokers, func(b Broker) bool { return counts(v.podOf(b.ID)) }):
		return decide(blocked, "ClusterUnknown", "no broker is in sync, so the metadata may be out of date")
	}
	return decision{}
}

// checkNode passes if a node is in sync now, and its pod has been ready for the given time.
func (v *view) checkNode(n node, readyFor time.Duration) decision {
	p, s := v.pods[n], v.set(n.pool)
	switch {
	case p == nil && s != nil && s.Obstacle.exists():
		return decide(blocked, s.Obstacle.Reason, "node %d has no pod, and %s", n.id, s.Obstacle.Clause)
	case p == nil:
		return decide(waiting, "NodeNotReady", "node %d has no pod", n.id)
	case p.Deleting:
		return decide(waiting, "NodeNotReady", "the pod of node %d is terminating", n.id)
	case p.Health != InSync:
		return v.explainNotInSync(p)
	case p.ReadySince.IsZero():
		return decide(waiting, "NodeNotReady", "the pod of node %d is not ready yet", n.id)
	case readyFor > 0 && !v.lasted(p.ReadySince, readyFor):
		return decide(waiting, "NodeNotReady", "node %d has been ready for less than %v", n.id, readyFor)
	}
	return decision{}
}

func (v *view) explainNotInSync(p *Pod) decision {
	s := waiting
	if v.startIsOverdue(p) {
		s = blocked
	}
	switch {
	case p.Problem != "" && !p.joined():
		return decide(blocked, "PodFailing", "the pod of node %d cannot run%s", p.Node, detail(p.Problem))
	case !p.running():
		return decide(waiting, "NodeNotReady", "the pod of node %d is starting", p.Node)
	case p.Health == Unknown:
		return decide(s, "NodeNotReady", "node %d does not respond", p.Node)
	case p.Health == Joining:
		return decide(s, "NodeNotReady", "node %d has not joined the cluster", p.Node)
	}
	if b := v.brokers[p.Node]; b != nil && b.Fenced {
		return decide(s, "NodeNotInSync", "node %d is fenced%s", p.Node, detail(b.Cause))
	}
	for _, part := range v.hosted[p.Node] {
		if part.Leader >= 0 && !slices.Contains(part.ISR, p.Node) {
			return decide(s, "NodeNotInSync", "node %d is outside the ISR of partition %s", p.Node, part.name())
		}
	}
	return decide(s, "NodeNotInSync", "node %d is not in sync", p.Node)
}

// checkNodes passes if all the nodes pass checkNode, and the metadata is current.
func (v *view) checkNodes(nodes []node, readyFor time.Duration) (d decision) {
	for _, n := range nodes {
		d = worse(d, v.checkNode(n, readyFor))
	}
	if d.state != done {
		return d
	}
	return v.checkCurrent()
}

func (o Obstacle) exists() bool { return o.Reason != "" }

// checkStarts is O10. A pool without a StatefulSet gets no new pod.
func (v *view) checkStarts(pool string) decision {
	if s := v.set(pool); s != nil && s.Obstacle.exists() {
		return decide(blocked, s.Obstacle.Reason, "%s", s.Obstacle.Clause)
	}
	return decision{}
}

// checkStop is O2.
func (v *view) checkStop(id int32) decision {
	if d := worse(v.checkNodes(v.nodesBeside(id), v.ReadyFor), v.checkRemovedStopped()); d.state != done {
		return d
	}
	for _, p := range v.hosted[id] {
		if p.MinISR <= 0 {
			return decide(waiting, "PartitionUnknown", "the min ISR of partition %s is unknown", p.name())
		}
		// A partition that can never spare a replica must have all its other replicas in sync.
		if d := v.checkOtherReplicas(p, id, min(int(p.MinISR), len(p.Replicas)-1)); d.state != done {
			return d
		}
	}
	return v.checkVoterStops(id)
}

// checkOtherReplicas passes if a partition has enough in-sync replicas without one node. A dead
// node stays in the ISR until it is fenced, so only nodes that respond are counted.
func (v *view) checkOtherReplicas(p *Partition, without int32, need int) decision {
	return v.checkOtherReplicasBy((*Pod).inSync, p, without, need)
}

func (v *view) checkOtherReplicasBy(counts func(*Pod) bool, p *Partition, without int32, need int) decision {
	have := 0
	for _, id := range p.ISR {
		if id != without && counts(v.podOf(id)) {
			have++
		}
	}
	switch {
	case need == 0:
	case p.Leader < 0:
		return decide(blocked, "PartitionOffline", "partition %s has no leader", p.name())
	case !p.FromLeader:
		return decide(waiting, "PartitionUnknown", "node %d has not confirmed the ISR of partition %s",
			p.Leader, p.name())
	case have < need:
		return decide(blocked, "PartitionAtRisk", "partition %s needs %d in-sync replica(s) on other nodes, and has %d",
			p.name(), need, have)
	}
	return decision{}
}

// A quorum of one or two voters can never spare one, so it needs only all the others.
func (v *view) checkVoterStops(id int32) decision {
	voters := v.allVoters()
	if !slices.Contains(voters, id) {
		return decision{}
	}
	return v.checkOtherVoters(id, min(majority(voters), len(voters)-1))
}

func (v *view) checkOtherVoters(without int32, need int) decision {
	others := slices.DeleteFunc(v.allVoters(), func(id int32) bool { return id == without })
	behind := slices.DeleteFunc(slices.Clone(others), v.caughtUp)
	switch {
	case len(others) < need:
		return decide(blocked, "QuorumAtRisk", "the other voters are too few for a majority")
	case len(others)-len(behind) < need:
		return decide(blocked, "QuorumAtRisk", "the quorum needs node %d, which is not known to have caught up", behind[0])
	}
	return decision{}
}

// A voter's /in-sync shows that it votes and that the leader has just confirmed its view. That must do
// if the leader is a dedicated controller, because a lag that another node has relayed is old.
func (v *view) caughtUp(id int32) bool {
	m := v.voters[id]
	if m == nil || !v.podOf(id).confirmed() {
		return false
	}
	if q := v.Cluster.Quorum; !q.FromLeader {
		return v.brokers[q.Leader] == nil
	}
	return m.Lag >= 0 && m.Lag <= voterLagMax
}

func majority(voters []int32) int { return len(voters)/2 + 1 }
