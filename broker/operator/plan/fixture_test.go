package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	now     = time.Unix(1_000_000, 0)
	justNow = now.Add(-time.Second)
	longAgo = now.Add(-time.Hour)
)

type edit = func(*Input)

// given edits a settled cluster. Pool a has the nodes 0 to 3, of which 0 to 2 vote and 0 leads the
// quorum. Node 1 leads the only partition, orders-0, whose replicas are 1, 2 and 3.
func given(edits ...edit) Input {
	in := Input{Now: now, ReadyFor: 30 * time.Second, ClusterID: "id", Secret: &Secret{ClusterID: "id", Formed: true},
		Spec: Spec{RebalanceOnScaleUp: true},
		Cluster: &Cluster{ID: "id", FeatureLevel: 13, MaxFeatureLevel: 16,
			Quorum:     Quorum{FromLeader: true, Voters: []Voter{{ID: 0}, {ID: 1}, {ID: 2}}},
			Partitions: []Partition{{Topic: "orders", FromLeader: true, MinISR: 2}}}}
	all(wantPool("a", 0, 4), runPool("a", 0, 4), voters(3), placed(1, 2, 3), all(edits...))(&in)
	return in
}

func all(edits ...edit) edit {
	return func(in *Input) {
		for _, e := range edits {
			e(in)
		}
	}
}

func wantPool(name string, first, count int32) edit {
	return func(in *Input) {
		in.Spec.Pools = append(in.Spec.Pools,
			Pool{Name: name, FirstID: first, Replicas: count, Broker: true, Revision: "old", StorageBytes: 10})
	}
}

func runPool(name string, first, count int32) edit {
	return func(in *Input) {
		in.Sets = append(in.Sets, Set{Pool: name, FirstID: first, Replicas: count, Revision: "old"})
		for id := first; id < first+count; id++ {
			in.Pods = append(in.Pods, Pod{Pool: name, Node: id, UID: fmt.Sprint("pod", id), Revision: "old",
				RunningSince: longAgo, ReadySince: longAgo, Health: InSync})
			in.Claims = append(in.Claims, Claim{Pool: name, Node: id, UID: fmt.Sprint("claim", id), ClusterID: "id",
				RequestedBytes: 10, CapacityBytes: 10})
			in.Cluster.Brokers = append(in.Cluster.Brokers, Broker{ID: id})
		}
	}
}

func voters(n int32) edit {
	return func(in *Input) { in.Spec.Pools[0].Voters, in.Cluster.Quorum.Voters = n, in.Cluster.Quorum.Voters[:n] }
}

func pods(ids []int32, change func(*Pod)) edit {
	return func(in *Input) {
		for _, id := range ids {
			change(find(in.Pods, func(p Pod) bool { return p.Node == id }))
		}
	}
}

func health(h Health, ids ...int32) edit { return pods(ids, func(p *Pod) { p.Health = h }) }
func updated(ids ...int32) edit          { return pods(ids, func(p *Pod) { p.Revision = "new" }) }
func terminating(ids ...int32) edit      { return pods(ids, func(p *Pod) { p.Deleting = true }) }
func justStarted(ids ...int32) edit      { return pods(ids, func(p *Pod) { p.RunningSince = justNow }) }
func justReady(ids ...int32) edit        { return pods(ids, func(p *Pod) { p.ReadySince = justNow }) }
func unready(ids ...int32) edit          { return pods(ids, func(p *Pod) { p.ReadySince = time.Time{} }) }

func crashed(ids ...int32) edit {
	return all(unready(ids...), health(Unknown, ids...),
		pods(ids, func(p *Pod) { p.RunningSince, p.Problem = time.Time{}, "exit\ncode 2." }))
}

func noPod(id int32) edit {
	return func(in *Input) { in.Pods = slices.DeleteFunc(in.Pods, func(p Pod) bool { return p.Node == id }) }
}

func fenced(id int32) edit {
	return func(in *Input) { find(in.Cluster.Brokers, func(b Broker) bool { return b.ID == id }).Fenced = true }
}

func unregistered(id int32) edit {
	return func(in *Input) {
		in.Cluster.Brokers = slices.DeleteFunc(in.Cluster.Brokers, func(b Broker) bool { return b.ID == id })
	}
}

func decommissioned(id int32) edit {
	return all(unregistered(id), health(Behind, id), unready(id), placed(0, 1, 2))
}

func placed(ids ...int32) edit {
	return func(in *Input) { p := &in.Cluster.Partitions[0]; p.Leader, p.Replicas, p.ISR = ids[0], ids, ids }
}

func isr(ids ...int32) edit        { return func(in *Input) { in.Cluster.Partitions[0].ISR = ids } }
func minISR(n int32) edit          { return func(in *Input) { in.Cluster.Partitions[0].MinISR = n } }
func replicas(n int32) edit        { return func(in *Input) { in.Spec.Pools[0].Replicas = n } }
func scaled(set int, n int32) edit { return func(in *Input) { in.Sets[set].Replicas = n } }
func level(n int32) edit           { return func(in *Input) { in.Spec.FeatureLevel = n } }
func claimDeleted(id int32) edit   { return func(in *Input) { in.Claims[id].Deleting = true } }
func recorded(s Step) edit         { return func(in *Input) { in.Record.Step = s } }

func lag(id int32, d time.Duration) edit {
	return func(in *Input) { in.Cluster.Quorum.Voters[id].Lag = d }
}

func replacing(id int32, uid string) edit {
	return func(in *Input) { in.Spec.Replace = &Replace{Node: id, ClaimUID: uid} }
}

func checkJob(pool, revision string, j Job) edit {
	return func(in *Input) { j.UID = "check"; in.CheckJob = &CheckJob{j, pool, revision} }
}

func moveJob(kind ActionKind, j Job, ids ...int32) edit {
	return func(in *Input) { j.UID = "move"; in.MoveJob = &MoveJob{Job: j, Kind: kind, Nodes: ids} }
}

func edited(in *Input)        { in.Spec.Pools[0].Revision = "new" }
func rolling(in *Input)       { edited(in); in.Sets[0].Revision = "new" }
func staleSet(in *Input)      { in.Sets[0].Stale = true }
func offline(in *Input)       { in.Cluster.Partitions[0].Leader = -1 }
func relayedISR(in *Input)    { in.Cluster.Partitions[0].FromLeader = false }
func relayedQuorum(in *Input) { in.Cluster.Quorum.FromLeader = false }
func noQuorum(in *Input)      { in.Cluster.Quorum.Leader = -1 }
func unreachable(in *Input)   { in.Cluster, in.ClusterError = nil, "timeout" }
func noSecret(in *Input)      { in.Secret = nil }
func noClaims(in *Input)      { in.Claims = nil }
func unformed(in *Input)      { in.Secret.Formed = false }
func reapplied(in *Input)     { in.Sets, in.Pods, in.Cluster, in.ClusterID = nil, nil, nil, "" }
func paused(in *Input)        { in.Spec.Paused = true }
func longNameWait(in *Input)  { in.NameWait = time.Hour }
func larger(in *Input)        { in.Spec.Pools[0].StorageBytes = 20 }
func unbalanced(in *Input)    { in.Record.RebalancePending = true }
func noRebalance(in *Input)   { in.Spec.RebalanceOnScaleUp = false }

// rule is a row of a table. The message of Progressing must contain words.
type rule struct {
	name        string
	in          Input
	want, words string
}

// summary has the action and its arguments, or else the state and its reason, and then the record.
func summary(p Plan) string {
	a := p.Action
	parts := []any{a.Kind, a.Pool, a.UID, a.Nodes, a.Level}
	switch {
	case a.Kind == CreateSet || a.Kind == ScaleSet:
		parts = append(parts, fmt.Sprint(a.Replicas))
	case a.Kind != None:
	case p.Blocked.Status:
		parts = []any{"blocked", p.Blocked.Reason}
	case p.Progressing.Status:
		parts = []any{"waiting", p.Progressing.Reason}
	default:
		parts = []any{p.Progressing.Reason}
	}
	if p.Record.Step.Kind != "" {
		parts = append(parts, "in", p.Record.Step.Kind)
	}
	if p.Record.RebalancePending {
		parts = append(parts, "unbalanced")
	}
	parts = slices.DeleteFunc(parts, func(part any) bool { return reflect.ValueOf(part).IsZero() })
	return strings.TrimSpace(fmt.Sprintln(parts...))
}

// checkRules compares the first plan that leaves the record as it is.
func checkRules(t *testing.T, rules []rule) {
	for _, r := range rules {
		t.Run(r.name, func(t *testing.T) {
			p := Next(r.in)
			for writes := 0; p.Record != r.in.Record; writes++ {
				if p.Action.Kind != None || writes == 2 {
					t.Fatalf("the record changes with an action, or keeps changing: %+v", p)
				}
				r.in.Record = p.Record
				p = Next(r.in)
			}
			if got := summary(p); got != r.want || !strings.Contains(p.Progressing.Message, r.words) {
				t.Errorf("got %q (%s), want %q (%s)", got, p.Progressing.Message, r.want, r.words)
			}
		})
	}
}

func existing(id string) func(*Input) { return func(in *Input) { in.Spec.ExistingClusterID = id } }
