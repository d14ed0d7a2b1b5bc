package plan

// An unbound claim cannot be resized, so it grows once it is bound.
func (v *view) claimsToGrow() (sizes []ClaimSize) {
	for _, n := range v.nodes {
		c, p := v.claims[n], v.pool(n.pool)
		if c != nil && p != nil && !c.Deleting && c.CapacityBytes > 0 && c.RequestedBytes < p.StorageBytes {
			sizes = append(sizes, ClaimSize{Pool: c.Pool, Node: c.Node, UID: c.UID, Bytes: p.StorageBytes})
		}
	}
	return sizes
}

// awaitsMount says that only a new pod will grow a file system. Most drivers grow a mounted one, so they
// get the start time, unless the volume is full. A pod that was made after the growth has had its chance.
func (v *view) awaitsMount(p *Pod) bool {
	c := v.claims[p.node()]
	return c != nil && !p.CreatedAt.After(c.GrownAt) && (v.overdue(c.GrownAt) || p.Full && v.lasted(c.GrownAt, v.pause()))
}

// claimToReplace matches the UID, so spec.replace acts once (O5). A deletion cannot be taken back,
// so a recorded replacement whose claim has been deleted goes on without the field.
func (v *view) claimToReplace() *Claim {
	s, r := v.Record.Step, v.Spec.Replace
	if c := v.claims[node{s.Pool, s.Node}]; s.Kind == StepReplace && c != nil && c.UID == s.UID && c.Deleting {
		return c
	}
	return find(v.Claims, func(c Claim) bool { return r != nil && c.Node == r.Node && c.UID == r.ClaimUID })
}

func (v *view) isToBeReplaced(p *Pod) bool {
	c := v.claimToReplace()
	return c != nil && c.node() == p.node()
}

func (v *view) replacementIsUrgent() bool {
	c := v.claimToReplace()
	return c != nil && !v.pods[c.node()].inSync()
}

// unblockReplacement repairs or removes the nodes that a replacement may be waiting for. It does not
// roll, because that would fence a healthy node that spec.replace names by mistake.
func (v *view) unblockReplacement() decision {
	d := choose(v.rejoin, v.restartUnjoined, v.remedy)
	if v.replacementIsUrgent() { // A Job would be cancelled at once.
		return d
	}
	return worse(d, v.shrink())
}

// replace deletes a claim and then its pod. The records go with the pod, so both are checked (O5).
func (v *view) replace() decision {
	c := v.claimToReplace()
	if c == nil {
		return decision{}
	}
	step := Step{Kind: StepReplace, Pool: c.Pool, Node: c.Node, UID: c.UID}
	if c.Deleting {
		return v.releaseClaim(c).during(step)
	}
	if d := worse(v.checkFenced(c.Node), v.checkRedundant(c.Node)); d.state != done {
		return d.delays("The replacement of the volume of node %d", c.Node)
	}
	return act(Action{Kind: DeleteClaim, Pool: c.Pool, Node: c.Node, UID: c.UID}, "Replacing",
		"The claim of node %d is deleted, as spec.replace asks.", c.Node).during(step)
}

func (v *view) releaseClaim(c *Claim) decision {
	p := v.pods[c.node()]
	if p == nil || p.Deleting {
		return decide(waiting, "Replacing", "The old pod and claim of node %d are terminating.", c.Node)
	}
	kind, d := DeletePod, v.checkRedundant(c.Node)
	if d.state == done && v.checkFenced(c.Node).state != done { // The node has come back meanwhile.
		kind, d = EvictPod, worse(v.checkStarts(c.Pool), v.checkStop(c.Node))
	}
	if d.state != done {
		return d.delays("The replacement of the volume of node %d", c.Node)
	}
	return act(p.action(kind), "Replacing", "Node %d restarts with an empty volume.", c.Node)
}

// The brokers do not report whether a dedicated controller is fenced. Its pod must then be unready,
// and it must not lead the quorum.
func (v *view) checkFenced(id int32) decision {
	b, p := v.brokers[id], v.podOf(id)
	serves := p != nil && p.Health == InSync || v.Cluster != nil && v.Cluster.Quorum.Leader == id
	if serves || b != nil && !b.Fenced || b == nil && p != nil && !p.ReadySince.IsZero() {
		return decide(blocked, "NodeNotFenced", "node %d is not fenced; if its volume works, remove spec.replace", id)
	}
	return decision{}
}

// checkRedundant passes if other nodes have all the records and metadata of a node. Unlike O2, it
// makes no exception for a partition or a quorum that can never spare a member.
func (v *view) checkRedundant(id int32) decision {
	if d := v.checkCurrent(); d.state != done {
		return d
	}
	for _, p := range v.hosted[id] {
		if len(p.Replicas) == 1 {
			return decide(blocked, "OnlyReplica", "it has the only replica of partition %s; "+
				"to give up those records, delete the topic", p.name())
		}
		if d := v.checkOtherReplicas(p, id, len(p.Replicas)-1); d.state != done {
			return d
		}
	}
	return v.checkOtherVoters(id, majority(v.allVoters()))
}
