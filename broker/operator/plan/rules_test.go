package plan

import (
	"testing"
	"time"
)

func TestIdentity(t *testing.T) {
	checkRules(t, []rule{
		{"a settled cluster needs nothing", given(), "Settled", ""},
		{"a new cluster gets an id", given(reapplied, noClaims, noSecret), "CreateSecret", ""},
		{"kept claims need their Secret", given(reapplied, noSecret), "blocked SecretMissing", "Restore it"},
		{"named volumes get new credentials", given(reapplied, noSecret, existing("id")), "CreateSecret", "new credentials"},
		{"a mistyped id gets none", given(reapplied, noSecret, existing("x")), "blocked WrongCluster", `"id"`},
		{"running nodes get none", given(noSecret, existing("id")), "blocked SecretMissing", "stopped"},
		{"missing claims get none", given(reapplied, noClaims, noSecret, existing("id")), "blocked ClaimsMissing", ""},
		{"another id in the spec", given(existing("x")), "blocked WrongCluster", "existingClusterId"},
		{"a Secret that fits the brokers is to stay", given(existing("x")), "blocked WrongCluster", "Correct or remove"},
		{"a Secret from a mistyped id is to go", given(reapplied, noClaims, existing("x")), "blocked WrongCluster", "delete it"},
		{"a StatefulSet from before the Secret's restore", given(func(in *Input) { in.Sets[0].ClusterID = "x" }),
			"blocked WrongCluster", "apply it again"},
		{"the status remembers the id", given(reapplied, noClaims, noSecret, func(in *Input) { in.ClusterID = "id" }),
			"blocked SecretMissing", ""},
		{"a StatefulSet needs its Secret", given(noClaims, noSecret, func(in *Input) { in.ClusterID = "" }),
			"blocked SecretMissing", ""},
		{"another id in the status", given(func(in *Input) { in.ClusterID = "x" }), "blocked WrongCluster", ""},
		{"another cluster's claim", given(func(in *Input) { in.Claims[2].ClusterID = "x" }),
			"blocked WrongCluster", "node 2"},
		{"a restored claim without a mark", given(func(in *Input) { in.Claims[2].ClusterID = "" }), "Settled", ""},
		{"another cluster's brokers", given(rolling, func(in *Input) { in.Cluster.ID = "x" }),
			"blocked WrongCluster", ""},
		{"forming ends when all are in sync", given(unformed, justReady(0)), "MarkFormed", ""},
		{"forming waits for each node", given(unformed, noPod(3)), "waiting NodeNotReady", "node 3"},
		{"empty volumes wait", given(health(Joining, 0, 1, 2, 3), unreachable),
			"blocked NodeNotReady", "never form a new cluster"},
		{"a pause holds a repair", given(paused, rolling, crashed(1)), "Paused", ""},
		{"a refusal holds a roll", given(rolling, func(in *Input) { in.Spec.Refusal = "No 100%." }),
			"blocked Refused", "No 100%."},
	})
}

func TestCheck(t *testing.T) {
	passed := Job{State: JobSucceeded}
	failed := checkJob("a", "new", Job{State: JobFailed, FinishedAt: justNow, Problem: "bad key"})
	checkRules(t, []rule{
		{"a new pool is checked", given(reapplied, noClaims, unformed), "StartCheck a", ""},
		{"a checked pool starts", given(reapplied, noClaims, unformed, checkJob("a", "old", passed)),
			"CreateSet a 4", ""},
		{"an edit is checked", given(edited), "StartCheck a", ""},
		{"the check runs", given(edited, checkJob("a", "new", Job{})), "waiting Checking", "pool a"},
		{"the check has passed", given(edited, checkJob("a", "new", passed)), "UpdateSet a", ""},
		{"the check of another revision", given(edited, checkJob("a", "other", passed)), "DeleteCheckJob check", ""},
		{"the check of another pool", given(edited, checkJob("b", "new", passed)), "DeleteCheckJob check", ""},
		{"a bad config", given(edited, failed), "blocked CheckFailed", "bad key"},
		{"a missing image", given(edited, checkJob("a", "new", Job{Problem: "ErrImagePull"})),
			"blocked CheckFailed", "ErrImagePull"},
		{"a failed check is repeated", given(edited, checkJob("a", "new", Job{State: JobFailed, FinishedAt: longAgo})),
			"DeleteCheckJob check", ""},
		{"a revert ends the check", given(failed), "DeleteCheckJob check", ""},
		{"a revert needs no check", given(edited, updated(1)), "UpdateSet a", ""},
		{"a crashed pod proves nothing", given(edited, updated(1), crashed(1)), "StartCheck a", ""},
		{"a failed check holds a shrink", given(edited, failed, replicas(3)), "blocked CheckFailed", ""},
		{"a member returns despite a failed check", given(edited, failed, scaled(0, 3)), "ScaleSet a 4", ""},
	})
}

func TestRoll(t *testing.T) {
	restarting := func(since time.Time) edit { return recorded(Step{StepRestart, "a", 1, "pod1", since}) }
	checkRules(t, []rule{
		{"a voter goes first", given(rolling), "EvictPod a pod2 in Restart", ""},
		{"an observer goes next", given(rolling, updated(1, 2)), "EvictPod a pod3 in Restart", ""},
		{"the leader goes last", given(rolling, updated(1, 2, 3)), "EvictPod a pod0 in Restart", ""},
		{"a pod that is behind goes before all", given(rolling, health(Behind, 3), isr(1, 2)),
			"EvictPod a pod3 in Restart", ""},
		{"a recorded step continues", given(rolling, restarting(justNow)), "EvictPod a pod1 in Restart", ""},
		{"a recorded step is checked again", given(rolling, restarting(justNow), noPod(3)),
			"waiting NodeNotReady", "node 3"},
		{"a reverted step is dropped", given(restarting(justNow)), "Settled", ""},
		{"the step lasts while its pod stops", given(rolling, restarting(justNow), terminating(1)),
			"waiting Rolling in Restart", ""},
		{"no pod is forced", given(rolling, restarting(longAgo), terminating(1)),
			"blocked PodTerminating in Restart", "node 1"},
		{"the StatefulSet has not seen the template", given(rolling, staleSet, crashed(1)), "waiting Updating", ""},
		{"a drain runs", given(rolling, terminating(3)), "waiting NodeNotReady", "node 3 is terminating"},
		{"another pod has just become ready", given(rolling, justReady(3)), "waiting NodeNotReady", "less than 30s"},
		{"another node lags", given(rolling, updated(3), health(Behind, 3), isr(1, 2)),
			"blocked NodeNotInSync", "node 3 is outside the ISR of partition orders-0"},
		{"another node catches up", given(rolling, updated(3), health(Behind, 3), justStarted(3)),
			"waiting NodeNotInSync", "node 3"},
		{"another node is silent", given(rolling, updated(0), health(Unknown, 0)),
			"blocked NodeNotReady", "node 0 does not respond"},
		{"the brokers are silent", given(rolling, unreachable), "blocked ClusterUnknown", "timeout"},
		{"the quorum has no leader", given(rolling, noQuorum), "blocked NoQuorum", ""},
		{"the leader reports a small ISR", given(rolling, isr(1, 2)), "blocked PartitionAtRisk", "orders-0"},
		{"the ISR is not the leader's", given(rolling, relayedISR), "waiting PartitionUnknown", "orders-0"},
		{"the min ISR is unknown", given(rolling, minISR(0)), "waiting PartitionUnknown", "orders-0"},
		{"the ISR has a node without a pod", given(rolling, placed(1, 2, 9)), "blocked PartitionAtRisk", ""},
		{"a partition is offline", given(rolling, offline), "blocked PartitionOffline", "orders-0"},
		{"an only replica does not block", given(rolling, placed(2)), "EvictPod a pod2 in Restart", ""},
		{"a min ISR of all replicas does not block", given(rolling, minISR(3)), "EvictPod a pod2 in Restart", ""},
		{"but it needs all other replicas", given(rolling, minISR(3), isr(1, 2)), "blocked PartitionAtRisk", ""},
		{"a voter lags", given(rolling, lag(1, time.Minute)), "blocked QuorumAtRisk", "node 1"},
		{"a voter's lag is unknown", given(rolling, lag(1, -1)), "blocked QuorumAtRisk", "node 1"},
		{"a relayed lag is no evidence", given(rolling, relayedQuorum), "blocked QuorumAtRisk", ""},
		{"a dedicated controller cannot be asked", given(rolling, unregistered(0), relayedQuorum, lag(1, -1)),
			"EvictPod a pod2 in Restart", ""},
		{"a voter is missing from the quorum",
			given(rolling, updated(2), voters(2), func(in *Input) { in.Spec.Pools[0].Voters = 3 }),
			"blocked QuorumAtRisk", "node 2"},
		{"a single voter does not block", given(rolling, voters(1), updated(1, 2, 3)),
			"EvictPod a pod0 in Restart", ""},
		{"a deleted claim keeps its pod", given(rolling, claimDeleted(2)), "blocked ClaimDeleted", "node 2"},
	})
}

func TestRepair(t *testing.T) {
	checkRules(t, []rule{
		{"a bad update stops at its first pod", given(rolling, updated(2), crashed(2)),
			"blocked PodFailing", "node 2 cannot run: exit code 2."},
		{"pods that do not run need no cluster", given(rolling, crashed(0, 1, 2, 3), unreachable),
			"DeletePod a pod3", ""},
		{"a pod that responds does run", given(rolling, crashed(2), health(Behind, 2)),
			"EvictPod a pod2 in Restart", ""},
		{"a current pod is left to the kubelet", given(crashed(2)), "blocked PodFailing", "node 2"},
		{"a deleted claim keeps a crashed pod", given(rolling, crashed(2), claimDeleted(2)),
			"blocked ClaimDeleted", ""},
		{"a recovering pod is left alone", given(rolling, health(Joining, 2), justStarted(2)),
			"waiting NodeNotReady", "recovering"},
		{"so is one that waits for the DNS", given(rolling, health(Joining, 2), longNameWait),
			"waiting NodeNotReady", "recovering"},
		{"two pods never join", given(rolling, health(Joining, 2, 3)), "DeletePod a pod3 in Restart", ""},
		{"a pod that has not joined may vote", given(rolling, health(Joining, 1, 2)), "blocked QuorumAtRisk", ""},
		{"no pod joins", given(rolling, health(Joining, 0, 1, 2, 3), unreachable), "DeletePod a pod3 in Restart", ""},
		{"no voter joins", given(rolling, updated(3), health(Joining, 0, 1, 2, 3), unreachable),
			"DeletePod a pod2 in Restart", ""},
		{"a silent node may have a quorum",
			given(rolling, updated(3), health(Joining, 0, 1, 2), health(Unknown, 3), unreachable),
			"blocked QuorumAtRisk", ""},
	})
}

func TestGrow(t *testing.T) {
	job := func(j Job) edit {
		return all(unbalanced, recorded(Step{Kind: StepRebalance, StartedAt: justNow}), moveJob(StartRebalance, j, 0, 1, 2, 3))
	}
	failed := Job{State: JobFailed, FinishedAt: justNow, Problem: "no space"}
	checkRules(t, []rule{
		{"a pool grows", given(replicas(6)), "ScaleSet a 6 unbalanced", ""},
		{"without a rebalance", given(replicas(6), noRebalance), "ScaleSet a 6", ""},
		{"while a roll is blocked", given(replicas(6), rolling, offline), "ScaleSet a 6 unbalanced", ""},
		{"a pool is added", given(wantPool("b", 10, 2), checkJob("b", "old", Job{State: JobSucceeded})),
			"CreateSet b 2 unbalanced", ""},
		{"a renamed pool gets no empty volumes", given(reapplied, func(in *Input) { in.Spec.Pools[0].Name = "b" }),
			"blocked NodeIDInUse", "node 0"},
		{"another pool's claim has the id",
			given(replicas(5), func(in *Input) { in.Claims = append(in.Claims, Claim{Pool: "b", Node: 4}) }),
			"blocked NodeIDInUse", "node 4"},
		{"the rebalance waits for the new node", given(unbalanced, noPod(3)),
			"waiting NodeNotReady unbalanced", "node 3"},
		{"the rebalance waits for a roll", given(unbalanced, rolling, relayedISR),
			"waiting PartitionUnknown unbalanced", ""},
		{"the rebalance waits for a shrink", given(unbalanced, replicas(3), offline),
			"blocked PartitionOffline unbalanced", ""},
		{"it does not hide lost volumes", given(unbalanced, health(Joining, 0, 1, 2, 3), unreachable),
			"blocked NodeNotReady unbalanced", "never form a new cluster"},
		{"the rebalance starts", given(unbalanced), "StartRebalance [0 1 2 3] in Rebalance unbalanced", ""},
		{"it holds a roll", given(job(Job{}), rolling), "waiting Rebalancing in Rebalance unbalanced", ""},
		{"it ends", given(job(Job{State: JobSucceeded})), "DeleteMoveJob move", ""},
		{"it has missed a broker", given(job(Job{State: JobSucceeded}), wantPool("b", 10, 1), runPool("b", 10, 1)),
			"DeleteMoveJob move in Rebalance unbalanced", ""},
		{"it is turned off", given(job(Job{}), noRebalance), "DeleteMoveJob move in Rebalance", ""},
		{"it fails", given(job(failed)), "blocked MoveFailed unbalanced", "no space"},
		{"a retry always has a pause", given(job(failed), func(in *Input) { in.ReadyFor = 0 }),
			"blocked MoveFailed unbalanced", ""},
		{"a failure does not hold a roll", given(job(failed), rolling), "EvictPod a pod2 in Restart unbalanced", ""},
		{"it runs again", given(job(Job{State: JobFailed, FinishedAt: longAgo})), "DeleteMoveJob move unbalanced", ""},
		{"it cannot start", given(job(Job{Problem: "Unschedulable"})),
			"blocked MoveFailed in Rebalance unbalanced", "Unschedulable"},
		{"it never starts",
			given(job(Job{Problem: "Unschedulable"}), recorded(Step{Kind: StepRebalance, StartedAt: longAgo})),
			"DeleteMoveJob move unbalanced", ""},
		{"it gives way to a replacement", given(job(Job{}), crashed(2), replacing(2, "claim2")),
			"DeleteMoveJob move in Rebalance unbalanced", ""},
	})
}

func TestShrink(t *testing.T) {
	running := all(recorded(Step{Kind: StepShrink}), moveJob(StartDecommission, Job{}, 3))
	gone := all(replicas(3), scaled(0, 3), noPod(3))
	removed := runPool("b", 10, 2)
	emptied := all(removed, decommissioned(10), decommissioned(11))
	stopped := all(removed, scaled(1, 0), noPod(10), noPod(11), unregistered(11))
	checkRules(t, []rule{
		{"the node is emptied first", given(replicas(3), rolling), "StartDecommission [3] in Shrink", ""},
		{"it may be dead", given(replicas(3), crashed(3)), "StartDecommission [3] in Shrink", ""},
		{"the others may not", given(replicas(3), crashed(2)), "blocked PodFailing", "node 2"},
		{"too few brokers", given(replicas(3), placed(0, 1, 2, 3)), "blocked TooFewBrokers", "orders-0"},
		{"a move has extra replicas", given(replicas(3), placed(0, 1, 2, 3), isr(0, 1, 3)),
			"StartDecommission [3] in Shrink", ""},
		{"a voter stays", given(replicas(2), placed(0, 1)), "blocked VoterRemoved", "node 2"},
		{"the Job runs", given(replicas(3), running, decommissioned(3)), "waiting Shrinking in Shrink", "node 3"},
		{"an empty node leaves", given(replicas(3), decommissioned(3)), "ScaleSet a 3 in Shrink", ""},
		{"a registered node stays", given(replicas(3), placed(0, 1, 2)), "StartDecommission [3] in Shrink", ""},
		{"a node that a partition names stays", given(replicas(3), decommissioned(3), placed(1, 3)),
			"StartDecommission [3] in Shrink", ""},
		{"a node that says it is in sync stays", given(replicas(3), decommissioned(3), health(InSync, 3)),
			"waiting Shrinking", ""},
		{"it also counts for O2", given(replicas(3), decommissioned(3), health(InSync, 3), rolling, updated(3)),
			"waiting Shrinking", ""},
		{"old metadata is no evidence", given(replicas(3), decommissioned(3), health(Behind, 0, 1, 2)),
			"blocked ClusterUnknown", ""},
		{"it has registered again", given(gone, placed(0, 1, 2), fenced(3)), "StartDecommission [3] in Shrink", ""},
		{"it is not fenced yet", given(gone, placed(0, 1, 2)), "waiting Shrinking", "node 3"},
		{"it has got a replica", given(gone, placed(3), offline), "ScaleSet a 4", "orders-0"},
		{"its claim is kept", given(decommissioned(3), gone), "Settled", ""},
		{"a revert cancels the Job", given(running), "DeleteMoveJob move in Shrink unbalanced", ""},
		{"the Job is ending", given(running, moveJob(StartDecommission, Job{Deleting: true}, 3), rolling),
			"waiting Shrinking in Shrink", "ending"},
		{"an unknown registration restarts nothing", given(health(Behind, 3), unreachable), "blocked NodeNotInSync", ""},
		{"a late revert restarts the node", given(decommissioned(3)), "DeletePod a pod3 in Restart unbalanced", ""},
		{"a new node has time to register", given(decommissioned(3), justStarted(3)), "waiting NodeNotInSync", ""},
		{"a controller is never listed as a broker", given(unregistered(2), health(Behind, 2)),
			"blocked NodeNotInSync", ""},
		{"a smaller resource over kept claims",
			given(reapplied, replicas(3), checkJob("a", "old", Job{State: JobSucceeded})),
			"CreateSet a 4", ""},
		{"a removed pool is emptied", given(removed), "StartDecommission [10 11] in Shrink", "nodes 10, 11"},
		{"so is a pool whose ids have changed", given(removed, wantPool("b", 20, 2)),
			"StartDecommission [10 11] in Shrink", ""},
		{"its nodes leave one by one", given(emptied), "ScaleSet b 1 in Shrink", ""},
		{"the next waits", given(emptied, scaled(1, 1), rolling), "waiting Shrinking", "node 11"},
		{"a decommissioned node does not hold a roll", given(removed, decommissioned(10), placed(11), offline, rolling),
			"EvictPod a pod2 in Restart", ""},
		{"the StatefulSet stays for a member", given(stopped, fenced(10)), "StartDecommission [10] in Shrink", ""},
		{"the StatefulSet stays for a pod", given(emptied, scaled(1, 0)), "waiting Shrinking", "Node 10"},
		{"the StatefulSet goes last", given(stopped, unregistered(10)), "DeleteSet b", ""},
	})
}

func TestReplace(t *testing.T) {
	asked := replacing(2, "claim2")
	lost := all(crashed(2), fenced(2), isr(1, 3))
	begun := all(recorded(Step{StepReplace, "a", 2, "claim2", justNow}), claimDeleted(2))
	controller := all(unregistered(2), placed(1, 3))
	checkRules(t, []rule{
		{"nobody has asked", given(lost), "blocked PodFailing", ""},
		{"the claim goes first", given(lost, asked), "DeleteClaim a claim2 in Replace", ""},
		{"the pod goes next, also without the field", given(lost, begun), "DeletePod a pod2 in Replace", ""},
		{"both are terminating", given(lost, begun, terminating(2)), "waiting Replacing in Replace", ""},
		{"the field acts once", given(lost, replacing(2, "earlier")), "blocked PodFailing", ""},
		{"the UID is another node's", given(lost, replacing(1, "claim2")), "blocked PodFailing", ""},
		{"a healthy node is not even rolled", given(asked, rolling), "blocked NodeNotFenced", "node 2"},
		{"the node is not fenced yet", given(asked, crashed(2)), "blocked NodeNotFenced", ""},
		{"the node has just come back", given(asked, fenced(2)), "blocked NodeNotFenced", ""},
		{"it serves while it stops", given(asked, fenced(2), terminating(2)), "blocked NodeNotFenced", ""},
		{"an only replica", given(lost, asked, placed(2), offline), "blocked OnlyReplica", "orders-0"},
		{"a partition is offline", given(lost, asked, offline), "blocked PartitionOffline", "orders-0"},
		{"another replica lags", given(lost, asked, minISR(1), isr(1)), "blocked PartitionAtRisk", "orders-0"},
		{"another replica has just died", given(lost, asked, crashed(3)), "blocked PartitionAtRisk", ""},
		{"another replica is stopping", given(lost, asked, terminating(3)), "blocked PartitionAtRisk", ""},
		{"another voter lags", given(lost, asked, lag(1, time.Minute)), "blocked QuorumAtRisk", "node 1"},
		{"one of two voters", given(voters(2), crashed(1), fenced(1), placed(2, 3), replacing(1, "claim1")),
			"blocked QuorumAtRisk", "too few"},
		{"the cluster is unknown", given(lost, asked, unreachable), "blocked ClusterUnknown", ""},
		{"the pod is checked again", given(lost, begun, isr(1)), "blocked PartitionAtRisk in Replace", ""},
		{"a node that is back is evicted", given(begun), "EvictPod a pod2 in Replace", ""},
		{"it then waits for O2", given(begun, justReady(0)), "waiting NodeNotReady in Replace", ""},
		{"a decommissioned pod frees the budget first", given(begun, asked, replicas(3), decommissioned(3)),
			"ScaleSet a 3 in Shrink", ""},
		{"a dead node is removed meanwhile", given(begun, asked, replicas(3), crashed(3)),
			"StartDecommission [3] in Shrink", ""},
		{"a dead controller", given(controller, asked, crashed(2)), "DeleteClaim a claim2 in Replace", ""},
		{"a silent but ready controller", given(controller, asked, health(Unknown, 2)), "blocked NodeNotFenced", ""},
		{"a node that never joins is repaired meanwhile", given(lost, asked, rolling, updated(2), health(Joining, 3)),
			"DeletePod a pod3 in Restart", ""},
	})
}

func TestFeatureLevel(t *testing.T) {
	checkRules(t, []rule{
		{"it rises on request", given(level(15)), "RaiseFeatureLevel 15", ""},
		{"it never falls", given(level(12)), "Settled", ""},
		{"it waits for the check", given(level(15), edited, checkJob("a", "new", Job{})), "waiting Checking", ""},
		{"it waits for the roll", given(level(15), rolling, relayedISR), "waiting PartitionUnknown", ""},
		{"it waits for the last pod", given(level(15), justReady(0)), "waiting NodeNotReady", "node 0"},
		{"it is unknown", given(level(15), func(in *Input) { in.Cluster.FeatureLevel = 0 }),
			"waiting ClusterUnknown", ""},
		{"it is too high", given(level(17)), "blocked FeatureLevelUnsupported", "at most 16"},
	})
}
