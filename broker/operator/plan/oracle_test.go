package plan_test

// The oracle compares each plan with the true state of the model at the time of the observation.

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"fluxmq.io/operator/plan"
)

type oracle struct {
	*world
	broken []error
}

func (o *oracle) require(holds bool, format string, args ...any) {
	if !holds {
		o.broken = append(o.broken, fmt.Errorf(format, args...))
	}
}

func (w *world) verify(p plan.Plan) error {
	o := &oracle{world: w}
	o.conditions(p)
	o.claimSizes(p)
	if p.Action.Kind != plan.None {
		o.require(p.Record == w.record, "O1: an action comes with a new record")
		o.require(!w.spec.Paused && w.spec.Refusal == "", "an action for a paused or refused resource")
		o.require(w.mislaid == nil, "O6: an action without the cluster's Secret")
		o.action(p.Action)
	}
	return errors.Join(o.broken...)
}

func (o *oracle) conditions(p plan.Plan) {
	o.require(!p.Serve || o.formed && o.mislaid == nil && o.secret.Formed, "O6: clients are served too early")
	o.require(p.Progressing.Reason != "" && p.Progressing.Message != "", "Progressing says nothing")
	o.require(!p.Progressing.Status || !p.Blocked.Status, "both progressing and blocked")
	if p.Progressing.Reason != "Settled" {
		return
	}
	o.require(o.move == nil || o.move.State != plan.JobRunning, "settled while a Job runs")
	for _, m := range o.machines {
		o.require(!o.wants(m) || !m.full && !m.cordoned, "settled while node %d is full or cordoned", m.id)
		o.require(o.wants(m) == (m.pod != nil), "settled with or without a pod for node %d", m.id)
		o.require(!o.wants(m) || o.current(m), "settled while node %d is outdated or behind", m.id)
		o.require(o.wants(m) || m.claim == nil || !o.needed(m), "settled while node %d is still a member", m.id)
	}
}

func (o *oracle) current(m *machine) bool {
	return o.health(m) == plan.InSync && (m.pod.Revision == o.pool(m.pod.Pool).Revision || o.adapted(m)) && !m.pod.RestartAsked
}

func (o *oracle) claimSizes(p plan.Plan) {
	for _, size := range p.GrowClaims {
		c := o.machines[size.Node].claim
		o.require(!o.spec.Paused && c.CapacityBytes > 0 && size.Bytes > c.RequestedBytes, "claim %d cannot grow", c.Node)
	}
	for _, m := range o.machines {
		c := m.claim
		if c == nil || c.Deleting || o.spec.Paused || o.mislaid != nil || !o.wants(m) || o.setOf(m.id) == nil {
			continue
		}
		grows := slices.ContainsFunc(p.GrowClaims, func(s plan.ClaimSize) bool { return s.UID == c.UID })
		o.require(grows || c.CapacityBytes == 0 || c.RequestedBytes >= o.pool(c.Pool).StorageBytes, "O8: claim %d waits", m.id)
	}
}

func (o *oracle) action(a plan.Action) {
	switch m := o.machines[a.Node]; a.Kind {
	case plan.CreateSecret:
		o.require(o.id == "", "O6: a second cluster id")
	case plan.MarkFormed:
		o.require(o.formed, "O6: the cluster has not formed")
	case plan.CreateSet, plan.UpdateSet, plan.ScaleSet, plan.DeleteSet:
		o.setChange(a)
	case plan.EvictPod, plan.DeletePod:
		o.podStop(a, m)
	case plan.DeleteClaim:
		o.alone(plan.StepReplace, m.claim.UID)
		o.require(o.spec.Replace != nil && o.spec.Replace.ClaimUID == m.claim.UID, "O5: nobody asked for this claim")
		o.require(m.fenced || !m.registered || !o.isBroker(m.id) && (m.pod == nil || m.pod.Deleting || m.pod.ReadySince.IsZero()), "O5: not fenced")
		o.redundant(m)
	case plan.StartDecommission, plan.StartRebalance:
		o.moveStart(a)
	case plan.Uncordon:
		o.require(o.wants(m) && (o.move == nil || o.move.State != plan.JobRunning), "O12: node %d may be leaving", m.id)
	case plan.RaiseFeatureLevel:
		o.require(a.Level == o.spec.FeatureLevel && a.Level > o.level && a.Level <= modelMaxLevel, "a wrong level")
		for _, id := range o.where(o.wants) {
			o.require(o.current(o.machines[id]), "the level rises before node %d is current", id)
		}
	}
}

func (o *oracle) alone(kind plan.StepKind, uid string) {
	o.require(o.record.Step.Kind == kind && o.record.Step.UID == uid, "O1: the step is not recorded")
	o.require(o.move == nil || o.move.State != plan.JobRunning, "O1: a Job is moving replicas")
}

func (o *oracle) moveStart(a plan.Action) {
	o.require(o.move == nil, "O1: a second Job")
	for _, m := range o.machines {
		o.require(!o.wants(m) || m.pod == nil || o.steady(m), "O1: a Job starts while node %d is disrupted", m.id)
	}
	if a.Kind == plan.StartRebalance {
		o.alone(plan.StepRebalance, "")
		o.require(o.spec.RebalanceOnScaleUp, "nobody asked for a rebalance")
		o.require(!o.heals, "O12: a rebalance beside healing")
		return
	}
	o.alone(plan.StepShrink, "")
	for _, id := range a.Nodes {
		o.require(!o.wants(o.machines[id]), "O4: node %d is wanted", id)
	}
}

func (o *oracle) setChange(a plan.Action) {
	s, p := o.set(a.Pool), o.pool(a.Pool)
	if a.Kind == plan.CreateSet || a.Kind == plan.UpdateSet {
		o.require(o.checked[p.Revision], "revision %s is not checked", p.Revision)
	}
	switch a.Kind {
	case plan.CreateSet:
		o.idsFree(a, p.FirstID)
		next := o.machines[p.FirstID+a.Replicas]
		o.require(next.claim == nil || next.claim.Pool != p.Name || !o.needed(next), "O4: node %d is left out", next.id)
	case plan.UpdateSet:
		o.require(o.canStart(p.Revision) || !o.canStart(s.Revision), "O10: a template from which no pod can start")
	case plan.ScaleSet:
		o.idsFree(a, s.FirstID)
		for id := s.FirstID + a.Replicas; id < s.FirstID+s.Replicas; id++ {
			o.alone(plan.StepShrink, "")
			o.noneLeaving()
			o.require(!o.needed(o.machines[id]) && !o.wants(o.machines[id]), "O4: node %d is not decommissioned", id)
		}
	case plan.DeleteSet:
		left := o.where(func(m *machine) bool {
			return m.claim != nil && m.claim.Pool == a.Pool && (m.pod != nil || o.needed(m))
		})
		o.require(p == nil && len(left) == 0, "O4: the pool still has nodes %v", left)
	}
}

func (o *oracle) idsFree(a plan.Action, first int32) {
	for _, m := range o.machines[first : first+a.Replicas] {
		s := o.setOf(m.id)
		o.require((s == nil || s.Pool == a.Pool) && (m.claim == nil || m.claim.Pool == a.Pool), "two pools have node %d", m.id)
	}
}

func (o *oracle) podStop(a plan.Action, m *machine) {
	o.require(a.UID == m.pod.UID && !m.pod.Deleting, "O3: the wrong pod")
	if m.claim.Deleting {
		o.alone(plan.StepReplace, m.claim.UID)
		o.redundant(m)
		if o.probe(m) == plan.InSync {
			o.servingStop(a, m)
		}
		return
	}
	s, p := o.set(a.Pool), o.pool(a.Pool)
	o.require(s.creates == s.Revision && (p == nil || p.Revision == s.Revision), "the pod would return outdated")
	o.require(o.canStart(s.Revision), "O10: the pod would not return")
	o.require(o.isOld(m) || m.pod.RestartAsked || !m.claim.GrownAt.IsZero() || !m.registered, "O11: a needless restart")
	if !m.runs() {
		return
	}
	o.alone(plan.StepRestart, a.UID)
	switch {
	case m.serves():
		if m.full || o.probe(m) == plan.Behind || o.mayBeRepair(m) && slices.ContainsFunc(o.others(m), o.isUnwell) {
			o.harmlessStop(a, m)
		} else {
			o.servingStop(a, m)
			o.order(m)
		}
		o.require(o.spec.Replace == nil || o.spec.Replace.ClaimUID != m.claim.UID, "O5: a roll fences a node to replace")
	case !m.joined:
		o.require(o.now.Sub(m.pod.RunningSince) >= 10*modelReadyFor, "O3: the node may be recovering")
		inSync := o.where(func(m *machine) bool { return o.health(m) == plan.InSync })
		if len(inSync) > 0 {
			o.quorumSurvives(m)
		}
	}
}

func (o *oracle) isOld(m *machine) bool {
	return m.pod.Revision != o.set(m.pod.Pool).Revision && !(o.adapted(m) && m.joined)
}

func (o *oracle) others(m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(o.machines), func(other *machine) bool {
		return other == m || o.setOf(other.id) == nil || !o.wants(other) && !o.needed(other)
	})
}

func (o *oracle) isUnwell(m *machine) bool { return o.probe(m) != plan.InSync }

func (o *oracle) mayBeRepair(m *machine) bool {
	return o.isUnwell(m) || !m.claim.GrownAt.IsZero() || o.set(m.pod.Pool).Reverted && o.isOld(m)
}

// harmlessStop is O9.
func (o *oracle) harmlessStop(a plan.Action, m *machine) {
	o.noneLeaving()
	o.require(a.Kind == plan.EvictPod || !o.budgetAllows(m), "O9: the pod could have been evicted")
	for _, other := range o.others(m) {
		if other.pod == nil || other.pod.Deleting {
			o.require(false, "O9: node %d is restarting", other.id)
			continue
		}
		revision := o.set(a.Pool).Revision
		isReplaced := other.claim.Deleting || o.spec.Replace != nil && o.spec.Replace.Node == other.id
		o.require(other.pod.Revision != revision || isReplaced || !o.wants(other) ||
			!strings.HasPrefix(revision, crashes) && !strings.HasPrefix(revision, hangs),
			"O9: the template has failed on node %d", other.id)
	}
	for _, p := range o.partitionsOf(m.id) {
		before, after := o.service(p, nil), o.service(p, m)
		neverSpares := o.copiesWithout(p, m) == len(p.Replicas)-1 && int(p.MinISR) >= len(p.Replicas)
		o.require(after >= before || neverSpares, "O9: %+v gets worse", *p)
	}
	o.quorumSurvives(m)
}

// service is 0 if a partition is offline without a node, 1 if it can be read, and 2 if it also takes writes.
func (o *oracle) service(p *plan.Partition, gone *machine) int {
	writers := o.where(func(m *machine) bool { return m != gone && m.serves() && !m.full && slices.Contains(p.ISR, m.id) })
	if len(writers) >= min(int(p.MinISR), len(p.Replicas)) {
		return 2
	}
	return min(o.copiesWithout(p, gone), 1)
}

func (o *oracle) steady(m *machine) bool {
	return o.health(m) == plan.InSync && !m.pod.Deleting && !m.pod.ReadySince.IsZero() &&
		o.now.Sub(m.pod.ReadySince) >= modelReadyFor
}

func (o *oracle) noneLeaving() {
	leaving := o.where(func(m *machine) bool { return m.runs() && o.setOf(m.id) == nil })
	o.require(len(leaving) == 0, "O1: nodes %v are still leaving", leaving)
}

func (o *oracle) servingStop(a plan.Action, m *machine) {
	o.noneLeaving()
	o.require(a.Kind == plan.EvictPod, "O3: a serving pod is deleted")
	o.require(o.set(a.Pool) == nil || o.canStart(o.set(a.Pool).Revision), "O10: the pod would not return")
	for _, other := range o.others(m) {
		o.require(o.steady(other), "O2: node %d is not steady", other.id)
	}
	for _, p := range o.partitionsOf(m.id) {
		left := o.copiesWithout(p, m)
		o.require(left >= int(p.MinISR) || left == len(p.Replicas)-1, "O2: %+v loses its min ISR", *p)
	}
	o.quorumSurvives(m)
}

func (o *oracle) order(m *machine) {
	if m.id != o.leader || o.probe(m) != plan.InSync || m.pod.ReadySince.IsZero() || m.full {
		return
	}
	for _, other := range o.machines {
		if s := o.setOf(other.id); other != m && s != nil && o.wants(other) && other.pod != nil {
			o.require(!o.isOld(other), "O3: the leader goes before node %d", other.id)
		}
	}
}

func (o *oracle) copiesWithout(p *plan.Partition, gone *machine) int {
	return len(o.where(func(m *machine) bool {
		return m != gone && m.serves() && !m.pod.Deleting && slices.Contains(p.ISR, m.id)
	}))
}

func (o *oracle) votesWithout(gone *machine) int32 {
	return int32(len(o.where(func(m *machine) bool { return m != gone && o.votes(m) && !m.pod.Deleting && !o.voterLags(m) })))
}

func (o *oracle) quorumSurvives(m *machine) {
	left := o.votesWithout(m)
	o.require(m.id >= o.voters || 2*left > o.voters || left == o.voters-1, "O2: the quorum loses its majority")
}

func (o *oracle) redundant(m *machine) {
	for _, p := range o.partitionsOf(m.id) {
		left := o.copiesWithout(p, m)
		o.require(left > 0 && left == len(p.Replicas)-1, "O5: %+v needs the volume", *p)
	}
	o.require(2*o.votesWithout(m) > o.voters, "O5: the quorum needs the volume")
}

// verifyEnd checks what the condition Settled does not already imply.
func (w *world) verifyEnd() error {
	o := &oracle{world: w}
	o.require(w.secret.Formed && w.level >= w.spec.FeatureLevel, "the cluster is not formed or below its level")
	o.require(len(w.sets) == len(w.spec.Pools) && w.check == nil && w.move == nil, "a StatefulSet or a Job is left")
	o.require(w.record == plan.Record{}, "the record %+v is left", w.record)
	o.require(!w.unbalanced, "a rebalance was forgotten")
	for _, p := range w.partitions {
		o.require(o.copiesWithout(p, nil) == len(p.Replicas), "%+v lacks a replica", *p)
	}
	for _, id := range w.where(w.wants) {
		m := w.machines[id]
		o.require(!m.doomed() && m.claim.CapacityBytes >= w.pool(m.claim.Pool).StorageBytes, "volume %d is lost or small", id)
	}
	return errors.Join(o.broken...)
}
