package plan

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// pauseMin keeps a failing Job from running in a tight loop if Input.ReadyFor is 0.
	pauseMin = 3 * time.Second
	// startFactor pauses are the time that a pod has to recover its logs and catch up.
	startFactor = 10
)

// view is an Input in a fixed order, with indexes.
type view struct {
	Input
	record  Record // what the status must hold next
	nodes   []node // the nodes of all StatefulSets, by id
	pods    map[node]*Pod
	claims  map[node]*Claim
	brokers map[int32]*Broker
	voters  map[int32]*Voter
	hosted  map[int32][]*Partition // the partitions that name a node
	// partitions is sorted, so that a message names the same partition each time.
	partitions []Partition
}

// node is a place in a pool. The claims of a removed pool can have the ids that another pool wants.
type node struct {
	pool string
	id   int32
}

func (p *Pod) node() node   { return node{p.Pool, p.Node} }
func (c *Claim) node() node { return node{c.Pool, c.Node} }
func (s *Set) end() int32   { return s.FirstID + s.Replicas }

// A response proves that the process runs, even if the pod's status is late.
func (p *Pod) running() bool { return !p.RunningSince.IsZero() || p.Health != Unknown }
func (p *Pod) joined() bool  { return p != nil && (p.Health == Behind || p.Health == InSync) }
func (p *Pod) inSync() bool  { return p != nil && !p.Deleting && p.Health == InSync }
func (p *Pod) ailing() bool  { return p.Health == Behind || p.Full }

// confirmed says that a node is in touch with the quorum, and counts in each ISR that lists it.
func (p *Pod) confirmed() bool    { return p.inSync() || p != nil && !p.Deleting && p.OnlyLags }
func (p *Pod) takesRecords() bool { return p.confirmed() && !p.Full }

func (p *Partition) name() string { return p.Topic + "-" + strconv.Itoa(int(p.Index)) }

func compareNodes(a, b node) int {
	return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.pool, b.pool))
}

func sorted[T any](s []T, compare func(a, b T) int) []T {
	return slices.SortedFunc(slices.Values(s), compare)
}

func index[K comparable, T any](s []T, key func(*T) K) map[K]*T {
	m := make(map[K]*T, len(s))
	for i := range s {
		m[key(&s[i])] = &s[i]
	}
	return m
}

func find[T any](s []T, match func(T) bool) *T {
	if i := slices.IndexFunc(s, match); i >= 0 {
		return &s[i]
	}
	return nil
}

func newView(in Input) *view {
	v := &view{Input: in, record: in.Record}
	v.Spec.Pools = sorted(in.Spec.Pools, func(a, b Pool) int { return cmp.Compare(a.FirstID, b.FirstID) })
	v.Sets = sorted(in.Sets, func(a, b Set) int {
		return compareNodes(node{a.Pool, a.FirstID}, node{b.Pool, b.FirstID})
	})
	v.Pods = sorted(in.Pods, func(a, b Pod) int { return compareNodes(a.node(), b.node()) })
	v.Claims = sorted(in.Claims, func(a, b Claim) int { return compareNodes(a.node(), b.node()) })
	v.pods = index(v.Pods, (*Pod).node)
	v.claims = index(v.Claims, (*Claim).node)
	for _, s := range v.Sets {
		for id := s.FirstID; id < s.end(); id++ {
			v.nodes = append(v.nodes, node{s.Pool, id})
		}
	}
	if in.Cluster != nil {
		v.indexCluster(in.Cluster)
	}
	return v
}

func (v *view) indexCluster(c *Cluster) {
	v.brokers = index(c.Brokers, func(b *Broker) int32 { return b.ID })
	v.voters = index(c.Quorum.Voters, func(m *Voter) int32 { return m.ID })
	v.partitions = sorted(c.Partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	v.hosted = map[int32][]*Partition{}
	for i := range v.partitions {
		for _, id := range v.partitions[i].Replicas {
			v.hosted[id] = append(v.hosted[id], &v.partitions[i])
		}
	}
}

func (v *view) set(pool string) *Set {
	return find(v.Sets, func(s Set) bool { return s.Pool == pool })
}

// pool returns nil for a removed pool. If a pool was removed and added again with other ids, it
// counts as removed until its old StatefulSet is gone.
func (v *view) pool(name string) *Pool {
	s := v.set(name)
	return find(v.Spec.Pools, func(p Pool) bool { return p.Name == name && (s == nil || s.FirstID == p.FirstID) })
}

func (v *view) podOf(id int32) *Pod {
	return find(v.Pods, func(p Pod) bool { return p.Node == id })
}

func (v *view) wanted(n node) bool {
	p := v.pool(n.pool)
	return p != nil && n.id >= p.FirstID && n.id < p.FirstID+p.Replicas
}

func (v *view) wantedNodes() (nodes []node) {
	for _, p := range v.Spec.Pools {
		for i := range p.Replicas {
			if n := (node{p.Name, p.FirstID + i}); v.wanted(n) {
				nodes = append(nodes, n)
			}
		}
	}
	return nodes
}

func (v *view) wantedBrokers() (ids []int32) {
	for _, n := range v.wantedNodes() {
		if v.pool(n.pool).Broker {
			ids = append(ids, n.id)
		}
	}
	return ids
}

// allVoters includes the Spec's, because the quorum omits a voter while it takes its vote back.
func (v *view) allVoters() (ids []int32) {
	for _, p := range v.Spec.Pools {
		for i := range p.Voters {
			ids = append(ids, p.FirstID+i)
		}
	}
	for id := range v.voters {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// member says whether the cluster may depend on a node. If the cluster is unknown, it may (O1).
func (v *view) member(id int32) bool {
	return v.Cluster == nil || v.brokers[id] != nil || v.voters[id] != nil || len(v.hosted[id]) > 0
}

// If a node says that it is in sync, it has registered again and the metadata is late.
func (v *view) decommissioned(n node) bool {
	return !v.wanted(n) && !v.member(n.id) && (v.pods[n] == nil || v.pods[n].Health != InSync)
}

// nodesBeside leaves out the decommissioned nodes, because they are never in sync.
func (v *view) nodesBeside(id int32) []node {
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n node) bool { return n.id == id || v.decommissioned(n) })
}

func (v *view) inSet(id int32) bool {
	return slices.ContainsFunc(v.nodes, func(n node) bool { return n.id == id })
}

// lasted is false for a time that is unknown.
func (v *view) lasted(since time.Time, d time.Duration) bool {
	return !since.IsZero() && v.Now.Sub(since) >= d
}

func (v *view) overdue(since time.Time) bool { return v.lasted(since, startFactor*v.pause()) }
func (v *view) pause() time.Duration         { return max(v.ReadyFor, pauseMin) }

func (v *view) startIsOverdue(p *Pod) bool {
	return v.overdue(p.RunningSince) && v.lasted(p.RunningSince, 2*v.NameWait)
}

// nameNodes returns "node 3" or "nodes 3, 4".
func nameNodes(ids []int32) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = strconv.Itoa(int(id))
	}
	if len(ids) == 1 {
		return "node " + words[0]
	}
	return "nodes " + strings.Join(words, ", ")
}

// detail formats another program's text as the end of a clause.
func detail(text string) string {
	text = strings.TrimRight(strings.Join(strings.Fields(text), " "), ".")
	if text == "" {
		return ""
	}
	return ": " + text
}
