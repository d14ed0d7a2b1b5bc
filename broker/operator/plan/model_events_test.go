package plan_test

// The faults and the users of the model.

import (
	"slices"
	"time"

	"fluxmq.io/operator/plan"
)

// events returns a random selection, so that some seeds are quiet enough to finish long procedures.
func (w *world) events() (chosen []func()) {
	for _, event := range []func(){
		w.injectFault, w.injectFault, w.injectHiddenFault, w.drain, w.createTopic, w.editRevision, w.editRevision,
		w.revert, w.editReplicas, w.editReplicas, w.editPools, w.editOptions, w.loseVolume, w.editReplace,
		w.makeMistake, w.fillVolumes, w.editDynamicKey,
	} {
		if !w.one(3) {
			chosen = append(chosen, event)
		}
	}
	return append(chosen, w.createTopic, w.undoMistakes)
}

func (w *world) anyMachine() *machine {
	ids := append(w.where(func(m *machine) bool { return m.pod != nil }), 0)
	return w.machines[ids[w.IntN(len(ids))]]
}

func (w *world) anyPool() *plan.Pool { return &w.spec.Pools[w.IntN(len(w.spec.Pools))] }
func (w *world) injectFault()        { w.inject(fault(w.IntN(int(faultKinds)))) }
func (w *world) injectHiddenFault()  { w.inject([]fault{unaware, voterBehind}[w.IntN(2)]) }

func (w *world) inject(f fault) {
	m := w.anyMachine()
	m.until[f] = w.now.Add(time.Duration(w.IntN(60)) * time.Second)
	if f == slowStart {
		m.kill()
	}
	if m.pod != nil && (f == mute || f == slowStart) {
		m.pod.RunningSince = m.started
	}
	w.log("node %d has fault %d until %s", m.id, f, m.until[f].Format("04:05"))
}

// interfere aims at the moment between the recording of a step and its action.
func (w *world) interfere() {
	switch m := w.anyMachine(); w.IntN(4) {
	case 0:
		m.kill()
	case 1:
		if m.pod != nil {
			m.pod.Deleting = true
		}
	case 2:
		w.injectHiddenFault()
		w.tick()
	case 3:
		w.revertReplicas()
	}
}

func (w *world) revertReplicas() {
	for _, s := range w.sets {
		if p := w.pool(s.Pool); p != nil {
			p.Replicas = max(p.Replicas, s.Replicas)
		}
	}
}

// registerAgain restarts a decommissioned node just before its pod is removed.
func (w *world) registerAgain(m *machine) {
	if !m.joined {
		return
	}
	w.log("node %d registers again", m.id)
	m.registered, m.fenced = true, false
	if only := []int32{m.id}; w.one(2) {
		w.partitions = append(w.partitions,
			&plan.Partition{Topic: w.unique("topic"), Leader: m.id, Replicas: only, ISR: only, MinISR: 1})
	}
}

func (w *world) drain() {
	if m := w.anyMachine(); m.pod != nil && (w.budgetAllows(m) || w.one(3)) {
		w.log("the pod of node %d is evicted or deleted", m.id)
		m.pod.Deleting = true
	}
}

// As in fluxmq, a fenced broker can get a replica, but does not lead.
func (w *world) createTopic() {
	ids := shuffled(w, w.where(func(m *machine) bool { return m.registered && w.isBroker(m.id) }))
	if w.statusID == "" || w.leader < 0 || len(ids) == 0 || w.machines[ids[0]].fenced {
		return
	}
	ids = ids[:min(len(ids), []int{1, 2, 3, 3, 3, 3, 3, 3}[w.IntN(8)])]
	p := &plan.Partition{Topic: w.unique("topic"), Leader: ids[0], Replicas: ids, ISR: ids, MinISR: 1 + w.Int32N(3)}
	w.replicate(p)
	w.partitions = append(w.partitions[max(0, len(w.partitions)-5):], p)
}

func (w *world) editRevision() {
	kind, only := []string{works, works, works, works, rejected, crashes, hangs, starves, refused}[w.IntN(9)], w.anyPool()
	for i := range w.spec.Pools {
		if p := &w.spec.Pools[i]; p == only || w.one(2) {
			p.Revision = w.unique(kind)
			w.log("pool %s wants %s", p.Name, p.Revision)
		}
	}
}

func (w *world) editDynamicKey() {
	for i, p := range w.spec.Pools {
		w.spec.Pools[i].Revision = staticPart(p.Revision) + w.unique("+")
	}
	w.log("a dynamic key changes")
}

// Replicas have the same size, so several volumes fill at about the same time.
func (w *world) fillVolumes() {
	for range w.IntN(3) {
		if m := w.anyMachine(); m.serves() && w.isBroker(m.id) && w.statusID != "" {
			m.full = true
			w.log("the volume of node %d is full", m.id)
		}
	}
	if w.one(2) {
		w.enlargeFullVolumes()
	}
}

func (w *world) enlargeFullVolumes() {
	for _, id := range w.where(func(m *machine) bool { return m.full && w.wants(m) }) {
		c := w.machines[id].claim
		w.pool(c.Pool).StorageBytes = max(w.pool(c.Pool).StorageBytes, c.CapacityBytes+1)
	}
}

func (w *world) revert() {
	if pod := w.anyMachine().pod; pod != nil && w.pool(pod.Pool) != nil && w.set(pod.Pool) != nil {
		p := w.pool(pod.Pool)
		p.Revision, p.Replicas = pod.Revision, max(p.Voters, w.set(pod.Pool).Replicas)
		w.log("pool %s goes back to %+v", p.Name, *p)
	}
}

func (w *world) editReplicas() {
	if p := w.anyPool(); p.Broker {
		p.Replicas = max(p.Voters, 1+w.Int32N(5))
		w.log("pool %s wants %d nodes", p.Name, p.Replicas)
	}
}

// The optional pool has one of two names, so a new pool can meet the pods and claims of an old one.
func (w *world) editPools() {
	if last := len(w.spec.Pools) - 1; w.spec.Pools[last].FirstID == 20 {
		w.spec.Pools = w.spec.Pools[:last]
	} else {
		w.addPool([]string{"x", "x", "y"}[w.IntN(3)], 20, 1+w.Int32N(2), 0)
	}
	w.log("the pools are %+v", w.spec.Pools)
}

func (w *world) addPool(name string, firstID, replicas, voters int32) {
	w.spec.Pools = append(w.spec.Pools, plan.Pool{Name: name, FirstID: firstID, Replicas: replicas, Voters: voters,
		Broker: w.isBroker(firstID), Revision: w.unique(works), StorageBytes: 1})
}

func (w *world) editOptions() {
	switch w.IntN(7) {
	case 0:
		w.spec.Paused = true
	case 1:
		w.spec.RebalanceOnScaleUp, w.unbalanced = !w.spec.RebalanceOnScaleUp, false
	case 2:
		w.spec.FeatureLevel = w.level - 1 + w.Int32N(8)
	case 3:
		w.anyPool().StorageBytes++
	case 4:
		w.lacksMount = true
	case 5:
		if w.move != nil {
			w.move.OldRate = true
		}
	case 6:
		pool := w.anyPool().Name
		for _, id := range w.where(func(m *machine) bool { return m.pod != nil && m.pod.Pool == pool }) {
			w.machines[id].pod.RestartAsked = true
		}
	}
}

func (m *machine) doomed() bool { return m.lost || m.claim != nil && m.claim.Deleting }

// One volume is lost at a time, because O5 leaves two lost replicas of a partition to the user.
func (w *world) loseVolume() {
	m := w.anyMachine()
	if w.voters < 3 || w.statusID == "" || m.claim == nil || len(w.where((*machine).doomed)) > 0 {
		return
	}
	m.lost = !w.one(3)
	m.claim.Deleting, w.spec.Replace = !m.lost, nil
	w.log("node %d loses its volume or its claim", m.id)
	if w.one(2) {
		w.editReplace()
	}
}

// If no volume is lost, the user names a healthy one.
func (w *world) editReplace() {
	m := w.anyMachine()
	if ids := w.where((*machine).doomed); len(ids) > 0 {
		m = w.machines[ids[0]]
	}
	if w.spec.Replace = nil; m.claim != nil && (m.doomed() || w.one(2)) {
		w.spec.Replace = &plan.Replace{Node: m.id, ClaimUID: m.claim.UID}
	}
	w.log("replace is %v", w.spec.Replace)
}

func (w *world) makeMistake() {
	if w.statusID == "" || w.mislaid != nil {
		return
	}
	switch w.IntN(5) {
	case 0:
		w.log("the Secret is deleted or overwritten")
		w.mislaid, w.secret = w.secret, []*plan.Secret{nil, {ClusterID: "other"}}[w.IntN(2)]
		if w.one(2) {
			w.reapply()
		}
	case 1:
		w.reapply()
	case 2:
		w.spec.Refusal = "The config is refused."
	default:
		if s := w.setOf(w.anyMachine().id); s != nil {
			s.Replicas = w.Int32N(s.Replicas)
			w.log("kubectl scales pool %s to %d", s.Pool, s.Replicas)
		}
	}
}

func (w *world) reapply() {
	w.log("the resource is deleted and applied again")
	w.sets, w.check, w.move, w.record, w.statusID, w.unbalanced = nil, nil, nil, plan.Record{}, "", false
	w.editReplicas()
	w.tick()
}

func (w *world) undoMistakes() {
	w.spec.Paused, w.spec.Refusal, w.lacksMount = false, "", false
	if w.mislaid != nil {
		w.secret, w.mislaid = w.mislaid, nil
	}
}

// stopFaults leaves a Spec that can be reached.
func (w *world) stopFaults() {
	w.log("the faults stop")
	w.calm = true
	w.undoMistakes()
	w.spec.FeatureLevel = min(w.spec.FeatureLevel, modelMaxLevel)
	for i := range w.spec.Pools {
		p := &w.spec.Pools[i]
		if p.Revision[:len(works)] != works {
			p.Revision = w.unique(works)
		}
		if p.Broker && p.FirstID < 20 {
			p.Replicas = max(p.Replicas, 3)
		}
	}
}

// assist does what the operator must leave to the user, which is all that gives up records.
func (w *world) assist() {
	w.enlargeFullVolumes()
	w.deleteTopics(w.needsOutage)
	w.spec.Replace = nil
	for _, m := range w.machines {
		switch {
		case m.doomed() && (w.wants(m) || m.claim.Deleting && m.pod != nil):
			w.spec.Replace = &plan.Replace{Node: m.id, ClaimUID: m.claim.UID}
		case m.pod != nil || w.setOf(m.id) != nil || w.wants(m):
		case m.claim != nil && m.id >= 20 && !w.needed(m):
			m.claim, m.lost, m.full = nil, false, false
		case m.claim == nil: // Without its claim, the node is not the operator's.
			m.registered = false
			w.deleteTopics(func(p *plan.Partition) bool { return slices.Contains(p.Replicas, m.id) })
		}
	}
	w.deleteTopics(func(p *plan.Partition) bool {
		replaced := w.spec.Replace != nil && slices.Contains(p.Replicas, w.spec.Replace.Node)
		return replaced && slices.ContainsFunc(p.Replicas, w.abandoned) ||
			!slices.ContainsFunc(p.ISR, func(id int32) bool { return !w.machines[id].doomed() && !w.abandoned(id) })
	})
}

// needsOutage says that a partition depends on a node that needs a repair, and that no replica can catch up.
func (w *world) needsOutage(p *plan.Partition) bool {
	unwell := func(id int32) bool { return w.machines[id].starved() || w.machines[id].doomed() || w.abandoned(id) }
	// O5 needs all other replicas in sync. O9 restarts no leaving node, and no voter that the quorum needs.
	staysBehind := func(id int32) bool { return w.machines[id].starved() && (id < w.voters || !w.wants(w.machines[id])) }
	if len(w.where((*machine).doomed)) > 0 && slices.ContainsFunc(p.Replicas, staysBehind) {
		return true
	}
	return slices.ContainsFunc(p.ISR, func(id int32) bool {
		m, healthy := w.machines[id], len(slices.DeleteFunc(without(p.Replicas, id), unwell))
		if m.full {
			return len(p.ISR) == 1 && len(p.Replicas) > 1 && healthy == 0
		}
		return m.starved() && healthy < min(int(p.MinISR), len(p.Replicas)-1)
	})
}

// abandoned says that the user has left no way to start an unwanted node.
func (w *world) abandoned(id int32) bool {
	m := w.machines[id]
	if s := w.setOf(id); s != nil && m.claim == nil { // Its claim was replaced, and only a pod gets a new one.
		return w.pool(s.Pool) == nil && !w.canStart(s.Revision)
	}
	if w.wants(m) || m.claim == nil {
		return false
	}
	s := w.set(m.claim.Pool)
	if s == nil {
		return w.pool(m.claim.Pool) == nil || id >= 20
	}
	gap := slices.ContainsFunc(w.machines[s.FirstID:id], func(m *machine) bool { return m.claim == nil })
	return gap || w.pool(s.Pool) == nil && s.Revision[:len(works)] != works
}

func (w *world) deleteTopics(match func(*plan.Partition) bool) {
	w.partitions = slices.DeleteFunc(w.partitions, match)
}
