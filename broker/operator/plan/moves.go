package plan

import "slices"

// move describes the work of a MoveJob.
type move struct {
	step            Step
	reason, purpose string
}

func describeMove(kind ActionKind, ids []int32) move {
	if kind == StartRebalance {
		return move{Step{Kind: StepRebalance}, "Rebalancing", "rebalances the replicas"}
	}
	return move{Step{Kind: StepShrink}, "Shrinking", "decommissions " + nameNodes(ids)}
}

// startMove can only meet a failed Job, because superviseMove has dealt with any other.
func (v *view) startMove(kind ActionKind, ids []int32) decision {
	if j := v.MoveJob; j != nil {
		return decide(blocked, "MoveFailed", "The Job that %s has failed, and will run again%s.",
			describeMove(j.Kind, j.Nodes).purpose, detail(j.Problem))
	}
	m := describeMove(kind, ids)
	return act(Action{Kind: kind, Nodes: ids}, m.reason, "A Job %s.", m.purpose).during(m.step)
}

// superviseMove holds back every other disruption while a Job may be moving replicas (O1). A failed
// Job stays for a while to show its output, and holds back only the next Job.
func (v *view) superviseMove() decision {
	j := v.MoveJob
	if j == nil {
		return decision{}
	}
	m := describeMove(j.Kind, j.Nodes)
	remove := func(why string) decision {
		return act(Action{Kind: DeleteMoveJob, UID: j.UID}, m.reason, "The Job that %s %s.", m.purpose, why)
	}
	switch {
	case j.Deleting:
		return decide(waiting, m.reason, "The Job that %s is ending.", m.purpose).during(v.Record.Step)
	case v.reverted(j):
		if j.Kind == StartDecommission { // The nodes that stay may have lost replicas.
			v.wantRebalance()
		}
		return remove("is no longer wanted").during(v.Record.Step)
	case j.State == JobSucceeded:
		if j.Kind == StartRebalance {
			v.record.RebalancePending = false
		}
		return remove("has finished")
	case j.State == JobFailed:
		if v.Now.Sub(j.FinishedAt) >= v.pause() {
			return remove("has failed")
		}
		return decision{}
	case v.Record.Step.Kind != m.step.Kind || v.replacementIsUrgent() || v.remedyIsDue():
		return remove("is cancelled").during(v.Record.Step)
	case j.OldRate:
		return remove("starts again with the new rate").during(v.Record.Step)
	case j.Problem != "":
		d := decide(blocked, "MoveFailed", "The Job that %s cannot start%s.", m.purpose, detail(j.Problem))
		if v.overdue(v.Record.Step.StartedAt) {
			return d // Without its step it is cancelled, and the next Job gets the current image.
		}
		return d.during(m.step)
	}
	return decide(waiting, m.reason, "A Job %s.", m.purpose).during(m.step)
}

// A move may be waiting for the very node that the remedy repairs (O9).
func (v *view) remedyIsDue() bool {
	return v.claimToReplace() == nil && first(v.awaitTemplates, v.remedy).state == acting
}

// rebalances is false if the cluster gives new brokers their share by itself (O12).
func (v *view) rebalances() bool {
	return v.Spec.RebalanceOnScaleUp && (v.Cluster == nil || !v.Cluster.Heals)
}

// uncordon undoes what a reverted shrink has left. Only the node itself can change its configs.
func (v *view) uncordon() decision {
	for _, n := range v.wantedNodes() {
		if slices.Contains(v.Secret.Drained, n.id) && v.pods[n].inSync() && v.brokers[n.id] != nil {
			return act(Action{Kind: Uncordon, Node: n.id}, "Rejoining", "Node %d stays, and may get replicas again.", n.id)
		}
	}
	return decision{}
}

// reverted says that the Spec no longer asks for what a Job was started for.
func (v *view) reverted(j *MoveJob) bool {
	if j.Kind == StartRebalance {
		return !v.rebalances() || !slices.Equal(j.Nodes, v.wantedBrokers())
	}
	return slices.ContainsFunc(v.nodes, func(n node) bool { return v.wanted(n) && slices.Contains(j.Nodes, n.id) })
}

// A rebalance waits for a shrink, because it would give replicas to the leaving nodes. It also waits
// for a roll, which it could hold up for hours.
func (v *view) rebalance() decision {
	if !v.record.RebalancePending || len(v.leavingMembers()) > 0 || len(v.outdatedPods()) > 0 || v.quorumIsDown() {
		return decision{}
	}
	if d := v.checkNodes(v.wantedNodes(), v.ReadyFor); d.state != done {
		return d.delays("The rebalance")
	}
	// A kept claim can be far smaller than its pool's volumes are by now.
	empty := slices.DeleteFunc(v.wantedNodes(), func(n node) bool { return !v.pool(n.pool).Broker || len(v.hosted[n.id]) > 0 })
	if d := v.awaitVolumes(empty); d.state != done {
		return d
	}
	return v.startMove(StartRebalance, v.wantedBrokers())
}
