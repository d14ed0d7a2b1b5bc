package plan

import "slices"

// applyRevisions gives each pool a StatefulSet with its wanted revision, once that has been checked.
func (v *view) applyRevisions() (d decision) {
	var unchecked []Pool
	for _, p := range v.Spec.Pools {
		s := v.set(p.Name)
		if v.pool(p.Name) == nil || s != nil && (s.Deleting || s.Revision == p.Revision) {
			continue
		}
		switch taken := v.checkIDsFree(p); {
		case s == nil && taken.state != done:
			d = worse(d, taken)
		case s != nil && p.Obstacle.exists() && !s.Obstacle.exists(): // O10: a drain must still get a new pod.
			d = worse(d, decide(blocked, p.Obstacle.Reason, "%s", p.Obstacle.Clause).delays("The update of pool %s", p.Name))
		case !v.proven(p):
			unchecked = append(unchecked, p)
		case s == nil:
			return v.createSet(p)
		default:
			return act(Action{Kind: UpdateSet, Pool: p.Name}, "Updating", "Pool %s gets its new pod template.", p.Name)
		}
	}
	return worse(d, v.runCheck(unchecked))
}

func (j *CheckJob) checks(p Pool) bool {
	return j != nil && j.Pool == p.Name && j.Revision == p.Revision
}

// A revision that a pod serves with needs no Job, so a revert takes effect at once.
func (v *view) proven(p Pool) bool {
	return v.CheckJob.checks(p) && v.CheckJob.State == JobSucceeded ||
		slices.ContainsFunc(v.Pods, func(pod Pod) bool {
			return pod.Pool == p.Name && pod.Revision == p.Revision && pod.inSync()
		})
}

// A failed check is repeated now and then, because its pod may only have been evicted.
func (v *view) runCheck(unchecked []Pool) decision {
	const checking = "A Job checks the image and the config of pool %s."
	switch j := v.CheckJob; {
	case len(unchecked) == 0 && (j == nil || j.Deleting):
		return decision{}
	case j == nil:
		return act(Action{Kind: StartCheck, Pool: unchecked[0].Name}, "Checking", checking, unchecked[0].Name)
	case j.Deleting:
		return decide(waiting, "Checking", "The check of pool %s waits for the previous Job to end.", unchecked[0].Name)
	case !slices.ContainsFunc(unchecked, j.checks) || j.State == JobFailed && v.overdue(j.FinishedAt):
		return act(Action{Kind: DeleteCheckJob, UID: j.UID}, "Checking", "The Job that checked pool %s is deleted.", j.Pool)
	case j.State == JobFailed || j.Problem != "":
		return decide(blocked, "CheckFailed", "The image or the config of pool %s fails its check%s.",
			j.Pool, detail(j.Problem))
	default:
		return decide(waiting, "Checking", checking, j.Pool)
	}
}

// createSet also starts the nodes of kept claims that may hold replicas. They then leave by O4.
func (v *view) createSet(p Pool) decision {
	replicas := p.Replicas
	for id := p.FirstID + p.Replicas; v.claims[node{p.Name, id}] != nil; id++ {
		if v.member(id) || v.checkCurrent().state != done {
			replicas = id - p.FirstID + 1
		}
	}
	v.noteNewBrokers(p, 0)
	return act(Action{Kind: CreateSet, Pool: p.Name, Replicas: replicas}, "Growing",
		"Pool %s starts with %d node(s).", p.Name, replicas)
}

// A pool grows after its template is current, so that the new pods need no restart.
func (v *view) grow() (d decision) {
	for _, s := range v.Sets {
		p := v.pool(s.Pool)
		if p == nil || s.Deleting || s.Replicas >= p.Replicas {
			continue
		}
		// If somebody else has scaled a member away, it returns without waiting for the check.
		if s.Revision != p.Revision && !v.member(s.end()) {
			continue
		}
		if taken := v.checkIDsFree(*p); taken.state != done {
			d = worse(d, taken)
			continue
		}
		v.noteNewBrokers(*p, s.Replicas)
		return act(Action{Kind: ScaleSet, Pool: p.Name, Replicas: p.Replicas}, "Growing",
			"Pool %s grows from %d to %d node(s).", p.Name, s.Replicas, p.Replicas)
	}
	return d
}

// checkIDsFree keeps an empty volume from taking the place of a node whose records are in another pool.
func (v *view) checkIDsFree(p Pool) decision {
	used := slices.Clone(v.nodes)
	for _, c := range v.Claims {
		used = append(used, c.node())
	}
	for _, n := range used {
		if n.pool != p.Name && v.wanted(node{p.Name, n.id}) {
			return decide(blocked, "NodeIDInUse", "Pool %s cannot have node %d, because pool %s has a pod or a claim "+
				"with that id. Use other ids, or delete the claim after the node has been decommissioned.",
				p.Name, n.id, n.pool)
		}
	}
	return decision{}
}

// noteNewBrokers records the rebalance before the pool grows, because nothing shows the need later.
func (v *view) noteNewBrokers(p Pool, from int32) {
	for id := p.FirstID + from; id < p.FirstID+p.Replicas; id++ {
		if p.Broker && (v.claims[node{p.Name, id}] == nil || !v.member(id)) {
			v.wantRebalance()
		}
	}
}

func (v *view) wantRebalance() {
	v.record.RebalancePending = v.rebalances() && v.Secret.Formed
}

// templateCurrent says that a pod that is deleted now returns with the wanted revision.
func (v *view) templateCurrent(s *Set) bool {
	p := v.pool(s.Pool)
	return !s.Stale && !s.Deleting && (p == nil || p.Revision == s.Revision)
}

// awaitTemplates holds new disruptions back until a change has passed its check in every pool.
func (v *view) awaitTemplates() decision {
	for _, s := range v.Sets {
		if !v.templateCurrent(&s) {
			return decide(waiting, "Updating", "The StatefulSet of pool %s is not up to date yet.", s.Pool)
		}
	}
	return decision{}
}
