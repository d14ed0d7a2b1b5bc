package plan_test

// The model of Kubernetes and fluxmq that the random test runs the planner against. It is outside
// the planner's package, so it can share none of its logic.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"fluxmq.io/operator/plan"
)

const (
	modelReadyFor = 3 * time.Second
	modelMaxLevel = 16
	modelIDs      = 26
)

// A revision behaves as its prefix says. What follows a plus sign stands for its dynamic keys.
const (
	works    = "works"
	rejected = "rejected" // fails its check
	crashes  = "crashes"  // passes its check, but exits
	hangs    = "hangs"    // passes its check, but never joins
	starves  = "starves"  // joins, but cannot fetch
	refused  = "refused"  // passes its check, but Kubernetes creates no pod
)

type fault int

const (
	down      fault = iota // the process cannot run
	slowStart              // it recovers its logs, and votes meanwhile
	slowStop
	lagging     // it is outside the ISRs
	unaware     // like lagging, but its /in-sync has not noticed
	mute        // the operator cannot reach it
	voterBehind // only the quorum's leader knows
	faultKinds
)

// machine is everything that has one node id.
type machine struct {
	id                 int32
	pod                *plan.Pod   // its status lags behind the process
	claim              *plan.Claim // nil if there is none
	lost               bool        // the claim's volume is broken
	full               bool        // until the volume grows
	cordoned           bool
	started            time.Time // zero if no process runs
	joined             bool
	registered, fenced bool
	until              [faultKinds]time.Time
}

type modelSet struct {
	plan.Set
	creates string // the revision that the StatefulSet controller has seen
	earlier []string
}

type world struct {
	*rand.Rand
	now    time.Time
	serial int
	calm   bool
	trace  []string

	spec     plan.Spec
	record   plan.Record
	statusID string
	secret   *plan.Secret
	mislaid  *plan.Secret // the real Secret, while it is deleted or replaced
	sets     []*modelSet
	check    *plan.CheckJob
	move     *plan.MoveJob
	machines []*machine

	id            string
	voters        int32 // the nodes below this id vote
	dedicated     bool
	formed        bool
	leader, level int32
	partitions    []*plan.Partition
	old           *plan.Cluster   // what a broker that is cut off reports
	checked       map[string]bool // the revisions that have passed a check
	unbalanced    bool            // a new broker is owed a rebalance
	heals         bool
	growsOnMount  bool // a file system grows only for a new pod
	lacksMount    bool // a Secret that the pods mount is gone
}

func (w *world) one(in int) bool { return w.IntN(in) == 0 }

// unlucky is never true once the faults have stopped.
func (w *world) unlucky(in int) bool { return !w.calm && w.one(in) }

func (w *world) unique(prefix string) string {
	w.serial++
	return fmt.Sprint(prefix, w.serial)
}

func (w *world) log(format string, args ...any) {
	w.trace = append(w.trace, w.now.Format("04:05 ")+fmt.Sprintf(format, args...))
}

func (w *world) has(m *machine, f fault) bool { return !w.calm && w.now.Before(m.until[f]) }
func (w *world) isBroker(id int32) bool       { return !w.dedicated || id >= w.voters }
func (m *machine) runs() bool                 { return !m.started.IsZero() }
func (m *machine) serves() bool               { return m.joined && m.registered }
func (m *machine) kill()                      { m.started, m.joined = time.Time{}, false }

func (m *machine) starved() bool {
	return m.full || m.pod != nil && strings.HasPrefix(m.pod.Revision, starves)
}

func staticPart(revision string) string {
	static, _, _ := strings.Cut(revision, "+")
	return static
}

func (w *world) canStart(revision string) bool {
	return !w.lacksMount && !strings.HasPrefix(revision, refused)
}

func (w *world) inTouch(m *machine) bool {
	return m.serves() && !m.fenced && w.leader >= 0 && (w.isBroker(m.id) || !w.has(m, lagging))
}

func (w *world) votes(m *machine) bool {
	return m.id < w.voters && m.runs() && !strings.HasPrefix(m.pod.Revision, hangs)
}

func (w *world) where(match func(*machine) bool) (ids []int32) {
	for _, m := range w.machines {
		if match(m) {
			ids = append(ids, m.id)
		}
	}
	return ids
}

func (w *world) set(pool string) *modelSet {
	for _, s := range w.sets {
		if s.Pool == pool {
			return s
		}
	}
	return nil
}

func (w *world) setOf(id int32) *modelSet {
	for _, s := range w.sets {
		if id >= s.FirstID && id < s.FirstID+s.Replicas {
			return s
		}
	}
	return nil
}

func (w *world) pool(name string) *plan.Pool {
	for i := range w.spec.Pools {
		if w.spec.Pools[i].Name == name {
			return &w.spec.Pools[i]
		}
	}
	return nil
}

// wants is false for a node whose id has been given to another pool.
func (w *world) wants(m *machine) bool {
	s := w.setOf(m.id)
	return slices.ContainsFunc(w.spec.Pools, func(p plan.Pool) bool {
		return m.id >= p.FirstID && m.id < p.FirstID+p.Replicas &&
			(m.claim == nil || m.claim.Pool == p.Name) && (s == nil || s.Pool == p.Name)
	})
}

func (w *world) partitionsOf(id int32) (list []*plan.Partition) {
	for _, p := range w.partitions {
		if slices.Contains(p.Replicas, id) {
			list = append(list, p)
		}
	}
	return list
}

func (w *world) needed(m *machine) bool { return m.registered || len(w.partitionsOf(m.id)) > 0 }

func without(ids []int32, id int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(other int32) bool { return other == id })
}

func (w *world) health(m *machine) plan.Health {
	switch {
	case !m.runs():
		return plan.Unknown
	case !m.joined:
		return plan.Joining
	case !w.inTouch(m):
		return plan.Behind
	}
	for _, p := range w.partitionsOf(m.id) {
		if p.Leader >= 0 && !slices.Contains(p.ISR, m.id) && !w.has(m, unaware) {
			return plan.Behind
		}
	}
	return plan.InSync
}

// tick lets one second pass. Each part of the system takes its next step only with some chance.
func (w *world) tick() {
	w.now = w.now.Add(time.Second)
	for _, s := range w.sets {
		if w.one(2) {
			s.creates, s.Stale = s.Revision, false
		}
	}
	for _, m := range w.machines {
		w.runStatefulSet(m)
		w.runKubelet(m)
		w.runStorage(m)
	}
	w.runQuorum()
	if w.leader >= 0 {
		w.runMembership()
		for _, p := range w.partitions {
			w.replicate(p)
		}
	}
	w.heal()
	w.runCheckJob()
	w.runMoveJob()
}

func (w *world) runStatefulSet(m *machine) {
	switch s := w.setOf(m.id); {
	case s == nil && m.pod != nil:
		m.pod.Deleting = true
	case s != nil && m.pod == nil && (m.claim == nil || !m.claim.Deleting) && w.canStart(s.creates):
		if m.claim == nil {
			m.claim = &plan.Claim{Pool: s.Pool, Node: m.id, UID: w.unique("claim"), ClusterID: w.id, RequestedBytes: 1}
		}
		m.pod = &plan.Pod{Pool: s.Pool, Node: m.id, UID: w.unique("pod"), Revision: s.creates, CreatedAt: w.now}
		if !m.claim.GrownAt.IsZero() {
			m.growFileSystem()
		}
	}
}

func (w *world) runKubelet(m *machine) {
	p := m.pod
	switch {
	case p == nil:
		return
	case p.Deleting && !w.has(m, slowStop) && w.one(2):
		m.kill()
		m.pod = nil
		return
	case m.lost || w.has(m, down) || strings.HasPrefix(p.Revision, crashes):
		m.kill()
		p.Problem = "CrashLoopBackOff"
	case !m.runs() && !p.Deleting && w.one(2):
		m.started, p.Problem = w.now, ""
	}
	if w.one(3) && !w.has(m, mute) { // The status is late.
		return
	}
	p.RunningSince = m.started
	if w.health(m) != plan.InSync {
		p.ReadySince = time.Time{}
	} else if p.ReadySince.IsZero() {
		p.ReadySince = w.now
	}
}

func (w *world) runStorage(m *machine) {
	switch {
	case m.claim == nil || w.one(2):
	case m.claim.Deleting && m.pod == nil:
		m.claim, m.lost, m.full = nil, false, false
		for _, p := range w.partitionsOf(m.id) {
			p.ISR = without(p.ISR, m.id)
		}
	case m.claim.CapacityBytes == m.claim.RequestedBytes:
	case m.claim.CapacityBytes == 0 || !w.growsOnMount:
		m.growFileSystem()
	case m.claim.GrownAt.IsZero():
		m.claim.GrownAt = w.now
	}
}

func (m *machine) growFileSystem() {
	m.claim.CapacityBytes, m.claim.GrownAt, m.full = m.claim.RequestedBytes, time.Time{}, false
}

func (w *world) runQuorum() {
	voting := w.where(w.votes)
	w.formed = w.formed || len(voting) == int(w.voters)
	if !w.formed || 2*len(voting) <= int(w.voters) {
		w.leader = -1
	} else if !slices.Contains(voting, w.leader) {
		w.leader = voting[w.IntN(len(voting))]
	}
}

// Only a start registers a node, and a dead node is fenced after a delay.
func (w *world) runMembership() {
	for _, m := range w.machines {
		switch {
		case m.joined || !m.runs() && !m.registered || w.one(2):
		case m.runs() && !w.has(m, slowStart) && !strings.HasPrefix(m.pod.Revision, hangs):
			m.joined, m.registered, m.fenced = true, true, false
		default:
			m.fenced = true
		}
	}
}

// A follower with a full volume stays in the ISR while the leader takes no records either.
func (w *world) isIdle(p *plan.Partition, m *machine) bool {
	return m.full && p.Leader >= 0 && w.machines[p.Leader].full && slices.Contains(p.ISR, m.id)
}

// The last member of an ISR stays in it, because it has the only complete log.
func (w *world) replicate(p *plan.Partition) {
	for _, id := range p.Replicas {
		m := w.machines[id]
		out := m.fenced || id != p.Leader && (w.has(m, lagging) || w.has(m, unaware) || m.starved() && !w.isIdle(p, m))
		switch in := slices.Contains(p.ISR, id); {
		case in && out && len(p.ISR) > 1:
			p.ISR = without(p.ISR, id)
		case !in && !out && m.serves() && p.Leader >= 0 && w.machines[p.Leader].serves() && !w.one(4):
			p.ISR = append(slices.Clone(p.ISR), id)
		}
	}
	p.Leader = -1
	if i := slices.IndexFunc(p.ISR, func(id int32) bool { return !w.machines[id].fenced }); i >= 0 {
		p.Leader = p.ISR[i]
	}
}

// Healing may give a replica to any broker that is not cordoned, also to one that is about to leave.
func (w *world) heal() {
	if w.heals && w.leader >= 0 && len(w.partitions) > 0 && w.unlucky(10) {
		p := w.partitions[w.IntN(len(w.partitions))]
		w.moveReplica(p, p.Replicas[0], nil)
	}
}

func (w *world) finish(j *plan.Job, ok bool) {
	j.State, j.FinishedAt = plan.JobSucceeded, w.now
	if !ok {
		j.State, j.Problem = plan.JobFailed, "refused"
	}
}

func (w *world) runCheckJob() {
	switch j := w.check; {
	case j == nil || w.one(3):
	case j.Deleting:
		w.check = nil
	case j.State == plan.JobRunning:
		w.finish(&j.Job, !strings.HasPrefix(j.Revision, rejected) && !w.unlucky(30))
		w.checked[j.Revision] = w.checked[j.Revision] || j.State == plan.JobSucceeded
	}
}

func (w *world) runMoveJob() {
	switch j := w.move; {
	case j == nil || w.one(2):
	case j.Deleting:
		w.move = nil
	case j.State != plan.JobRunning || j.Problem != "":
	case w.leader < 0 || w.unlucky(20):
		w.finish(&j.Job, false)
	case j.Kind == plan.StartDecommission:
		w.decommission(j)
	case w.one(3):
		w.unbalanced = w.unbalanced && !slices.Equal(j.Nodes, w.where(func(m *machine) bool { return w.wants(m) && w.isBroker(m.id) }))
		w.finish(&j.Job, true)
	case len(w.partitions) > 0:
		p := w.partitions[w.IntN(len(w.partitions))]
		w.moveReplica(p, p.Replicas[0], nil)
	}
}

func (w *world) decommission(j *plan.MoveJob) {
	for _, id := range j.Nodes {
		w.machines[id].cordoned = w.machines[id].cordoned || w.heals && w.machines[id].serves()
	}
	for _, id := range j.Nodes {
		if left := w.partitionsOf(id); len(left) > 0 {
			if !w.moveReplica(left[0], id, j.Nodes) {
				w.finish(&j.Job, false)
			}
			return
		}
	}
	for _, id := range j.Nodes {
		// fluxmq unregisters a node that is in no ISR, even if a new partition names it.
		if len(w.partitions) > 0 && len(w.partitions[0].Replicas) < 3 && w.unlucky(3) {
			w.partitions[0].Replicas = append(slices.Clone(w.partitions[0].Replicas), id)
		}
		w.machines[id].registered, w.machines[id].cordoned = false, false
		if w.unlucky(2) { // It will register again, perhaps just before its pod is removed.
			w.machines[id].kill()
		}
	}
	w.finish(&j.Job, true)
}

func (w *world) moveReplica(p *plan.Partition, from int32, avoid []int32) bool {
	targets := w.where(func(m *machine) bool {
		return m.serves() && !m.cordoned && w.isBroker(m.id) && !slices.Contains(p.Replicas, m.id) && !slices.Contains(avoid, m.id)
	})
	if len(targets) == 0 || p.Leader < 0 || !w.machines[p.Leader].serves() {
		return false
	}
	to := targets[w.IntN(len(targets))]
	p.Replicas, p.ISR = append(without(p.Replicas, from), to), append(without(p.ISR, from), to)
	w.replicate(p)
	return true
}
