package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// available is true if every partition accepts writes with acks=all.
func (v *view) available() Condition {
	no := func(reason, format string, args ...any) Condition {
		return Condition{false, reason, fmt.Sprintf(format, args...)}
	}
	switch voters := v.allVoters(); {
	case v.Secret != nil && !v.Secret.Formed || v.identity().action.Kind == CreateSecret:
		return no("Forming", "The cluster has not formed yet.")
	case v.Cluster == nil:
		return no("ClusterUnknown", "The brokers cannot be asked%s.", detail(v.ClusterError))
	case v.Secret != nil && v.Secret.ClusterID != v.Cluster.ID:
		return no("WrongCluster", "The brokers belong to another cluster than the Secret.")
	case v.Cluster.Quorum.Leader < 0:
		return no("NoQuorum", "The metadata quorum has no leader.")
	case v.countJoined(voters) < majority(voters):
		return no("NoQuorum", "Only %d of the %d voters respond.", v.countJoined(voters), len(voters))
	}
	full := map[int32]bool{}
	for _, p := range v.Pods {
		full[p.Node] = p.Full
	}
	for _, p := range v.partitions {
		if p.Leader < 0 {
			return no("PartitionOffline", "Partition %s has no leader.", p.name())
		}
		if full[p.Leader] {
			return no("VolumeFull", "The leader of partition %s has a full volume.", p.name())
		}
		if have, need := v.countJoined(p.ISR), min(max(int(p.MinISR), 1), len(p.Replicas)); have < need {
			return no("UnderMinISR", "Partition %s needs %d in-sync replica(s), and has %d.", p.name(), need, have)
		}
	}
	return Condition{true, "Serving", "The quorum has a leader, and every partition has a leader and its min ISR."}
}

func (v *view) countJoined(ids []int32) (count int) {
	for _, id := range ids {
		if v.podOf(id).joined() {
			count++
		}
	}
	return count
}

// settled describes a cluster for which no rule has a step.
func (v *view) settled() decision {
	nodes := v.wantedNodes()
	if p := v.fullPod(); p != nil && v.awaitVolumes(nodes).state == done {
		return decide(blocked, "VolumeFull", "The volume of node %d is full.", p.Node)
	}
	if d := v.checkNodes(nodes, 0); d.state != done {
		d = d.delays("The cluster")
		if d.state == blocked && v.Secret.Formed && v.quorumIsDown() {
			d.message += " If most voters have lost their volumes, restore them: empty volumes never form a new cluster."
		}
		return d
	}
	if p := find(v.Pods, func(p Pod) bool { return !v.wanted(p.node()) }); p != nil {
		return decide(waiting, "Shrinking", "Node %d is stopping.", p.Node)
	}
	if d := v.awaitVolumes(nodes); d.state != done {
		return d
	}
	for _, s := range v.Sets {
		if s.Obstacle.exists() {
			return decide(blocked, s.Obstacle.Reason, "No pod of pool %s can restart, because %s.", s.Pool, s.Obstacle.Clause)
		}
	}
	if c := v.available(); !c.Status {
		return decide(idle, c.Reason, "%s", c.Message)
	}
	return decide(idle, "Settled", "All nodes are up to date and in sync.")
}

func (v *view) awaitVolumes(nodes []node) (d decision) {
	for _, n := range nodes {
		switch c, want := v.claims[n], v.pool(n.pool).StorageBytes; {
		case c == nil || c.Deleting || c.CapacityBytes >= want:
		case v.overdue(c.Resize.Since):
			return decide(blocked, "VolumeCannotGrow", "The storage driver has not grown the volume of node %d%s. "+
				"Read the events of its claim.", n.id, detail(c.Resize.Error))
		default:
			d = worse(d, decide(waiting, "GrowingVolumes", "The volume of node %d has %d of %d bytes.", n.id, c.CapacityBytes, want))
		}
	}
	return d
}

func (v *view) fullPod() *Pod { return find(v.Pods, func(p Pod) bool { return p.Full }) }

// finding returns a space and a sentence with a cause that `fluxmq status` names, or nothing.
func (v *view) finding() string {
	p := cmp.Or(v.fullPod(), find(v.Pods, func(p Pod) bool { return p.Finding != "" }))
	if p == nil {
		return ""
	}
	return fmt.Sprintf(" Node %d%s.", p.Node, detail(p.Finding))
}

// warnings has at most one sentence of each kind, so the status stays small.
func (v *view) warnings() (list []string) {
	warn := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	if n := len(v.allVoters()); n < 3 {
		warn("The quorum has %d voter(s), so it has no leader while a voter restarts.", n)
	}
	if p := find(v.partitions, func(p Partition) bool { return len(p.Replicas) <= int(p.MinISR) }); p != nil {
		warn("Partition %s cannot spare a replica, so it refuses writes with acks=all while one restarts.", p.name())
	}
	if text := v.finding(); text != "" {
		warn("%s", strings.TrimSpace(text))
	}
	replacing := v.claimToReplace()
	if r := v.Spec.Replace; r != nil && replacing == nil {
		warn("spec.replace has no effect, because node %d has no claim with that UID. "+
			"If the volume has been replaced, remove the field.", r.Node)
	}
	if c := find(v.Claims, func(c Claim) bool { return c.Deleting && v.pods[c.node()] != nil }); c != nil && c != replacing {
		warn("The claim of node %d has been deleted, so the node loses its records when its pod ends.", c.Node)
	}
	if v.Cluster != nil && v.Spec.FeatureLevel > 0 && v.Spec.FeatureLevel < v.Cluster.FeatureLevel {
		warn("spec.featureLevel has no effect, because the cluster is already at level %d.", v.Cluster.FeatureLevel)
	}
	foreign := slices.DeleteFunc(slices.Sorted(maps.Keys(v.brokers)), func(id int32) bool {
		return v.inSet(id) || slices.ContainsFunc(v.Claims, func(c Claim) bool { return c.Node == id })
	})
	if len(foreign) > 0 {
		warn("Node %d is registered, but belongs to no pool. If it is gone, run `fluxmq node decommission`.", foreign[0])
	}
	return list
}
