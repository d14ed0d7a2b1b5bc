package plan_test

// The part of the model that stands in for the controller: it observes and writes.

import (
	"slices"
	"time"

	"fluxmq.io/operator/plan"
)

func clone[T any](p *T) *T {
	if p == nil {
		return nil
	}
	c := *p
	return &c
}

func shuffled[T any](w *world, s []T) []T {
	s = slices.Clone(s)
	w.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
	return s
}

func (w *world) probe(m *machine) plan.Health {
	if w.has(m, mute) {
		return plan.Unknown
	}
	return w.health(m)
}

func (w *world) obstacle(revision string) plan.Obstacle {
	if w.canStart(revision) {
		return plan.Obstacle{}
	}
	return plan.Obstacle{Reason: "PodRefused", Clause: "no pod can start"}
}

func (w *world) adapted(m *machine) bool {
	s, p := w.set(m.pod.Pool), w.pool(m.pod.Pool)
	return s != nil && p != nil && s.Revision == p.Revision && staticPart(p.Revision) == staticPart(m.pod.Revision)
}

func (w *world) observe() plan.Input {
	in := plan.Input{Now: w.now, ReadyFor: modelReadyFor, Spec: w.spec, Record: w.record, ClusterID: w.statusID,
		Secret: clone(w.secret), CheckJob: clone(w.check), MoveJob: clone(w.move), Cluster: w.askBrokers()}
	in.Spec.Pools = shuffled(w, w.spec.Pools)
	for _, s := range shuffled(w, w.sets) {
		s.Obstacle = w.obstacle(s.Revision)
		in.Sets = append(in.Sets, s.Set)
	}
	for i, p := range in.Spec.Pools {
		in.Spec.Pools[i].Obstacle = w.obstacle(p.Revision)
	}
	for _, m := range shuffled(w, w.machines) {
		if m.pod != nil {
			p := *m.pod
			p.Health, p.Adapted = w.probe(m), w.adapted(m)
			p.OnlyLags = p.Health == plan.Behind && w.inTouch(m)
			p.Full = m.full && m.joined && p.Health != plan.Unknown
			in.Pods = append(in.Pods, p)
		}
		if m.claim != nil {
			in.Claims = append(in.Claims, *m.claim)
		}
	}
	return in
}

func (w *world) askBrokers() *plan.Cluster {
	anyBroker := func(h plan.Health) bool {
		return slices.ContainsFunc(w.machines, func(m *machine) bool { return w.isBroker(m.id) && w.probe(m) == h })
	}
	switch {
	case w.unlucky(15):
		return nil
	case anyBroker(plan.InSync):
		c := w.describe()
		if w.old == nil || w.one(40) {
			w.old = c
		}
		return c
	case !anyBroker(plan.Behind):
		return nil
	case w.unlucky(2) && !slices.ContainsFunc(w.machines, func(m *machine) bool { return w.isBroker(m.id) && w.inTouch(m) && !w.has(m, mute) }):
		return w.old
	}
	return w.describe()
}

// Whatever does not come from a leader looks better than it is.
func (w *world) describe() *plan.Cluster {
	c := &plan.Cluster{ID: w.id, FeatureLevel: w.level, MaxFeatureLevel: modelMaxLevel, Heals: w.heals,
		Quorum: plan.Quorum{Leader: w.leader, FromLeader: !w.dedicated && !w.unlucky(6)}}
	for _, m := range w.machines {
		late := w.probe(m) == plan.InSync && !w.wants(m) && w.setOf(m.id) != nil &&
			w.now.Sub(m.started) < modelReadyFor && w.unlucky(2)
		if m.registered && w.isBroker(m.id) && !late {
			c.Brokers = append(c.Brokers, plan.Broker{ID: m.id, Fenced: m.fenced})
		}
		if voter := (plan.Voter{ID: m.id}); m.id < w.voters {
			if w.voterLags(m) && c.Quorum.FromLeader {
				voter.Lag = []time.Duration{-1, time.Minute}[w.IntN(2)]
			}
			c.Quorum.Voters = append(c.Quorum.Voters, voter)
		}
	}
	relayed, noConfigs := w.unlucky(6), w.unlucky(6)
	for _, actual := range shuffled(w, w.partitions) {
		p := *actual
		if p.FromLeader = p.Leader >= 0 && w.machines[p.Leader].joined && !relayed; !p.FromLeader {
			p.ISR = p.Replicas
		}
		if noConfigs {
			p.MinISR = 0
		}
		c.Partitions = append(c.Partitions, p)
	}
	return c
}

// With dedicated controllers, nothing shows such a lag, so the model has none.
func (w *world) voterLags(m *machine) bool { return !w.dedicated && w.has(m, voterBehind) }

// perform ignores a write whose precondition fails, as the API server does.
func (w *world) perform(a plan.Action) {
	m := w.machines[a.Node]
	switch a.Kind {
	case plan.CreateSecret:
		w.id = w.unique("cluster")
		w.secret = &plan.Secret{ClusterID: w.id}
	case plan.MarkFormed:
		w.secret.Formed = true
	case plan.StartCheck:
		w.check = &plan.CheckJob{Job: plan.Job{UID: w.unique("job")}, Pool: a.Pool, Revision: w.pool(a.Pool).Revision}
	case plan.DeleteCheckJob:
		w.check.Deleting = w.check.UID == a.UID
	case plan.CreateSet, plan.UpdateSet, plan.ScaleSet, plan.DeleteSet:
		w.writeSet(a)
	case plan.EvictPod, plan.DeletePod:
		if m.pod != nil && m.pod.UID == a.UID && (a.Kind == plan.DeletePod || w.budgetAllows(m)) {
			m.pod.Deleting = true
		}
	case plan.DeleteClaim:
		m.claim.Deleting = m.claim.UID == a.UID
	case plan.StartDecommission, plan.StartRebalance:
		w.move = &plan.MoveJob{Job: plan.Job{UID: w.unique("job")}, Kind: a.Kind, Nodes: a.Nodes}
		if a.Kind == plan.StartDecommission {
			w.secret.Drained = slices.Concat(w.secret.Drained, a.Nodes)
		}
		if w.unlucky(15) {
			w.move.Problem = "ImagePullBackOff"
		}
	case plan.DeleteMoveJob:
		w.move.Deleting = w.move.UID == a.UID
	case plan.Uncordon:
		m.cordoned, w.secret.Drained = false, without(w.secret.Drained, m.id)
	case plan.RaiseFeatureLevel:
		w.level = a.Level
	}
}

func (w *world) writeSet(a plan.Action) {
	s, p := w.set(a.Pool), w.pool(a.Pool)
	switch a.Kind {
	case plan.CreateSet:
		w.sets = append(w.sets, &modelSet{
			Set: plan.Set{Pool: p.Name, FirstID: p.FirstID, Replicas: a.Replicas, Revision: p.Revision}, creates: p.Revision})
	case plan.UpdateSet:
		s.Reverted, s.earlier = slices.Contains(s.earlier, p.Revision), append(s.earlier, s.Revision)
		s.Revision, s.Stale = p.Revision, true
	case plan.ScaleSet:
		isNew := a.Replicas > s.Replicas && w.isBroker(s.FirstID) && w.machines[s.FirstID+a.Replicas-1].claim == nil &&
			!w.machines[s.FirstID+a.Replicas-1].registered // A member lacks a claim while that is replaced.
		w.unbalanced = w.unbalanced || isNew && !w.heals && w.spec.RebalanceOnScaleUp && w.secret.Formed
		if a.Replicas < s.Replicas && w.unlucky(3) {
			w.registerAgain(w.machines[s.FirstID+a.Replicas])
		}
		s.Replicas, s.Stale = a.Replicas, true
	case plan.DeleteSet:
		w.sets = slices.DeleteFunc(w.sets, func(other *modelSet) bool { return other == s })
	}
}

func (w *world) budgetAllows(evicted *machine) bool {
	return !slices.ContainsFunc(w.machines, func(m *machine) bool {
		return m != evicted && w.setOf(m.id) != nil && (m.pod == nil || m.pod.Deleting || m.pod.ReadySince.IsZero())
	})
}

// reconcile is one pass of an operator that can be killed after each write. The cluster can also
// change between the observation and the action.
func (w *world) reconcile() (plan.Plan, error) {
	p := plan.Next(w.observe())
	if p.Action.Kind != plan.None || p.Record != w.record {
		w.log("operator: %s [%s] %s", p.Action.Kind, p.Record.Step.Kind, p.Progressing.Message)
	}
	if err := w.verify(p); err != nil {
		return p, err
	}
	if w.unlucky(10) {
		return p, nil
	}
	if p.Record.Step != w.record.Step && w.unlucky(4) || p.Record.Step.Kind == plan.StepReplace && w.unlucky(2) {
		defer w.interfere()
	}
	w.record = p.Record
	if p.Serve {
		w.statusID = w.id
	}
	if p.Action.Kind != plan.None && !w.unlucky(8) {
		for w.unlucky(2) {
			w.tick()
			w.createTopic()
		}
		w.perform(p.Action)
	}
	for _, size := range p.GrowClaims {
		if c := w.machines[size.Node].claim; c != nil && c.UID == size.UID && !w.unlucky(8) {
			c.RequestedBytes = size.Bytes
		}
	}
	return p, nil
}
