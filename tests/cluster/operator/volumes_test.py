"""Volumes grow, a lost one is replaced only on request, and empty ones form no second cluster (O5, O6, O8)."""

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire

pytestmark = SCENARIO


def capacities(cluster):
    return {i: claim["status"].get("capacity", {}).get("storage") for i, claim in cluster.claims().items()}


def claim_deletions(rig):
    return [write.name for write in rig.operator.writes
            if (write.method, write.resource) == ("DELETE", "persistentvolumeclaims")]


def ask_to_replace(cluster, node):
    cluster.patch(replace={"node": node, "claimUID": cluster.claim_uids()[node]})


def check_replaced(cluster, node, claims, voters):
    """claims and voters are from before the loss."""
    changed = {i for i, uid in cluster.claim_uids().items() if uid != claims[i]}
    check(changed == {node}, f"only node {node} has a new claim", changed)
    cluster.rig.wait(lambda: cluster.clients().voters().get(node) not in (None, voters[node]),
                     f"node {node} votes with its new volume")
    check(cluster.clients().voters().keys() == voters.keys(), "the quorum has the same nodes")
    cluster.rig.check_stays(lambda: len(claim_deletions(cluster.rig)) == 1, "spec.replace has acted once")


@also_killed
def test_growth(rig):
    cluster = rig.cluster().wait_settled()
    load = cluster.start_load()
    rig.kubelet.storage.grows_volumes = False
    cluster.patch_pool(storage={"size": "2Gi"})
    cluster.wait_condition("Progressing", words="GrowingVolumes")
    rig.kubelet.storage.grows_volumes = True
    cluster.wait_settled()
    check(capacities(cluster) == dict.fromkeys(range(3), "2Gi"), "each volume has grown", capacities(cluster))

    ask_to_replace(cluster, 1)
    cluster.patch_pool(storage={"size": "3Gi"}, replicas=4)
    rig.wait(lambda: capacities(cluster) == dict.fromkeys(range(4), "3Gi"),
             "the volumes, including a new node's, grow while a step is blocked")
    cluster.wait_condition("Blocked", words="node 1 is not fenced")
    cluster.patch(replace=None)
    cluster.wait_settled()
    check(not cluster.disrupted() and not claim_deletions(rig), "no pod has stopped, and the healthy volume is kept")
    cluster.check_load(load)


def test_class_that_cannot_grow(rig):
    cluster = rig.cluster(pools=[pool(replicas=1, voters=1, storage={"size": "1Gi", "storageClass": "fixed"})])
    cluster.wait_settled()
    cluster.patch_pool(storage={"size": "2Gi", "storageClass": "fixed"})
    cluster.wait_condition("Blocked", words="resize")
    cluster.patch(restartedAt="now")
    rig.wait(lambda: cluster.disrupted() == [0], "the refused growth does not hold up a restart")
    check(capacities(cluster) == {0: "1Gi"}, "the volume has its old size")


@also_killed
def test_one_lost(rig):
    cluster = rig.cluster().wait_settled()
    load, clients = cluster.start_load(), cluster.clients()
    clients.ask(lambda conn: wire.create_topics(conn, [wire.Topic("single", replicas=[[1]])]))
    claims, voters = cluster.claim_uids(), clients.voters()
    cluster.lose_volumes(1)
    cluster.wait_condition("Available", "False", "single-0")
    ask_to_replace(cluster, 1)
    cluster.wait_condition("Blocked", words="only replica of partition single-0")
    check(not claim_deletions(rig), "a claim with an only replica is kept")
    clients.ask(lambda conn: wire.delete_topics(conn, ["single"]))
    cluster.wait_settled()
    check_replaced(cluster, 1, claims, voters)
    cluster.check_load(load)


def test_lost_by_dedicated_controller(rig):
    cluster = rig.cluster(pools=[pool(roles=["controller"]),
                                 pool("b", firstId=10, replicas=1, voters=0, roles=["broker"])]).wait_settled()
    load, claims, voters = cluster.start_load(replication_factor=1), cluster.claim_uids(), cluster.clients().voters()
    cluster.lose_volumes(2)
    ask_to_replace(cluster, 2)
    cluster.wait_settled()
    check_replaced(cluster, 2, claims, voters)
    cluster.check_load(load)


@also_killed
def test_all_lost(rig):
    cluster = rig.cluster().wait_settled()
    load, cluster_id = cluster.start_load(), cluster.status()["clusterId"]
    volumes = cluster.lose_volumes(0, 1, 2)
    ask_to_replace(cluster, 0)
    cluster.wait_condition("Blocked", words="replacement of the volume of node 0")
    check(not claim_deletions(rig), "without a quorum, no claim is deleted")
    cluster.patch(replace=None)
    cluster.wait_condition("Available", "False")
    cluster.restore_volumes(volumes)
    cluster.wait_settled()
    cluster.check_load(load)

    cluster.wipe_volumes(0, 1, 2)  # These are still the pods that formed the cluster.
    cluster.wait_condition("Blocked", words="never form a new cluster")

    def all_wait():
        """all nodes run on empty volumes, and none serves"""
        return all(cluster.pod(i).get("/ready")[0] == 503 for i in range(3))

    rig.wait(all_wait)
    rig.check_stays(all_wait, "the empty volumes form no second cluster")
    check(cluster.conditions()["Available"]["status"] == "False", "the cluster is not called available")
    check(cluster.status()["clusterId"] == cluster_id, "it keeps its id")
