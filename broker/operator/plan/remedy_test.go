package plan

import (
	"strings"
	"testing"
	"time"
)

func lagging(ids ...int32) edit {
	return all(health(Behind, ids...), unready(ids...), pods(ids, func(p *Pod) { p.OnlyLags = true }))
}

func full(ids ...int32) edit {
	return pods(ids, func(p *Pod) { p.Full, p.Finding = true, "the disk is nearly full" })
}

func grown(id int32, ago time.Duration) edit {
	return all(larger, func(in *Input) { in.Claims[id].GrownAt = now.Add(-ago) })
}

func reverting(in *Input) { rolling(in); in.Sets[0].Reverted = true }
func healing(in *Input)   { in.Cluster.Heals = true }

func rebalancing(in *Input) {
	all(unbalanced, recorded(Step{Kind: StepRebalance, StartedAt: justNow}), moveJob(StartRebalance, Job{}, 0, 1, 2, 3))(in)
}

// O9
func TestRemedy(t *testing.T) {
	two := all(lagging(2, 3), isr(1))
	dead := all(placed(0, 1, 2), crashed(3), updated(3))
	checkRules(t, []rule{
		{"two nodes lag", given(rolling, two), "DeletePod a pod3 in Restart", "can spare it"},
		{"no node is in sync", given(rolling, two, lagging(0, 1)), "DeletePod a pod3 in Restart", ""},
		{"no view is confirmed", given(rolling, health(Behind, 0, 1, 2, 3), isr(1)), "blocked ClusterUnknown", ""},
		{"the budget is used if it can be", given(rolling, health(Behind, 2, 3), isr(1)), "EvictPod a pod3 in Restart", ""},
		{"the previous node gets time", given(rolling, two, updated(3), justStarted(3)), "waiting NodeNotInSync", "node 3"},
		{"but not for ever", given(rolling, two, updated(3)), "DeletePod a pod2 in Restart", ""},
		{"the quorum needs it", given(rolling, two, updated(3), lag(1, time.Minute)), "blocked QuorumAtRisk", ""},
		{"a partition needs it", given(rolling, two, updated(3), isr(1, 2)), "blocked PartitionAtRisk", "delete the pod"},
		{"the ISR is not the leader's", given(rolling, two, relayedISR), "blocked NodeNotInSync", ""},
		{"a template that crashes goes no further", given(rolling, two, updated(3), crashed(3)), "blocked PodFailing", ""},
		{"an update of healthy nodes waits", given(rolling, dead, updated(1)), "blocked PodFailing", ""},
		{"a revert does not", given(reverting, dead, updated(1)), "DeletePod a pod2 in Restart", ""},
		{"unless it may be what fails", given(reverting, dead), "blocked PodFailing", ""},
		{"a dead node that leaves proves nothing", given(reverting, dead, replicas(3)), "DeletePod a pod2 in Restart", ""},
		{"a decommissioned pod uses up the budget", given(rolling, runPool("b", 10, 2), decommissioned(10), lagging(2), isr(0, 1)),
			"DeletePod a pod2 in Restart", ""},
		{"so does its absence", given(rolling, runPool("b", 10, 2), decommissioned(10), noPod(10), lagging(2), isr(0, 1)),
			"DeletePod a pod2 in Restart", ""},
		{"a replica has no pod at all", given(rolling, placed(1, 2, 9), lagging(2), isr(1)), "EvictPod a pod2 in Restart", ""},
		{"a revert cancels a move", given(reverting, rebalancing), "DeleteMoveJob move in Rebalance unbalanced", ""},
		{"no write needs a full node", given(grown(2, time.Minute), two, full(2, 3), isr(1, 2)),
			"DeletePod a pod2 in Restart", "file system grows"},
		{"but reads may", given(grown(1, time.Minute), two, full(1, 2, 3)), "blocked PartitionAtRisk", "nearly full"},
		{"a full node is no spare", given(rolling, updated(0, 1, 3), lagging(0, 2), full(3)), "blocked PartitionAtRisk", ""},
		{"a driver gets time to grow a mounted volume", given(grown(2, time.Minute)), "waiting GrowingVolumes", ""},
		{"then the pod restarts", given(grown(2, time.Hour)), "EvictPod a pod2 in Restart", ""},
		{"only once", given(grown(2, time.Hour), pods([]int32{2}, func(p *Pod) { p.CreatedAt = justNow })),
			"waiting GrowingVolumes", ""},
	})
}

func TestFullVolumeIsNamed(t *testing.T) {
	p := Next(given(full(1)))
	for _, c := range []Condition{p.Available, p.Blocked} {
		if c.Reason != "VolumeFull" || !strings.HasSuffix(c.Message, "Node 1: the disk is nearly full.") {
			t.Errorf("got %+v", c)
		}
	}
}

// O10
func TestNoPodStopsThatCouldNotReturn(t *testing.T) {
	o := Obstacle{"PodRefused", "the quota is used up"}
	present, wanted := func(in *Input) { in.Sets[0].Obstacle = o }, func(in *Input) { in.Spec.Pools[0].Obstacle = o }
	checkRules(t, []rule{
		{"the template stays", given(edited, wanted), "blocked PodRefused", "quota"},
		{"unless it is no better", given(edited, wanted, present), "StartCheck a", ""},
		{"no roll", given(rolling, present), "blocked PodRefused", "node 2"},
		{"no remedy", given(rolling, present, lagging(2, 3), isr(1)), "blocked PodRefused", ""},
		{"a missing pod is explained", given(present, noPod(1)), "blocked PodRefused", "node 1 has no pod"},
		{"the cluster is not settled", given(present), "blocked PodRefused", "pool a"},
	})
}

// O11
func TestWhichPodsAreOutdated(t *testing.T) {
	adapted := all(rolling, pods([]int32{0, 1, 2, 3}, func(p *Pod) { p.Adapted = true }))
	checkRules(t, []rule{
		{"dynamic keys restart nothing", given(adapted), "Settled", ""},
		{"a crashed pod gets the new file", given(adapted, crashed(1)), "DeletePod a pod1", ""},
		{"kubectl rollout restart", given(pods([]int32{1}, func(p *Pod) { p.RestartAsked = true })),
			"EvictPod a pod1 in Restart", ""},
	})
}

// O12
func TestMoves(t *testing.T) {
	drained := func(in *Input) { in.Secret.Drained = []int32{3} }
	checkRules(t, []rule{
		{"healing fills new brokers", given(healing, replicas(6)), "ScaleSet a 6", ""},
		{"it takes a rebalance over", given(healing, rebalancing), "DeleteMoveJob move in Rebalance", ""},
		{"a node that stays is uncordoned", given(drained), "Uncordon", "Node 3"},
		{"one that leaves is not", given(drained, replicas(3)), "StartDecommission [3] in Shrink", ""},
		{"a new rate", given(rebalancing, func(in *Input) { in.MoveJob.OldRate = true }),
			"DeleteMoveJob move in Rebalance unbalanced", "new rate"},
		{"a small new volume gets nothing", given(unbalanced, larger), "waiting GrowingVolumes unbalanced", "node 0"},
	})
}
