"""A running move follows the resource, and the operator and healing do not undo each other's moves (O12)."""

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO
from tests.support.harness.checks import check

pytestmark = SCENARIO
SLOW, FAST = 20_000, 500_000_000


def one_loaded_node(rig, **spec):
    cluster = rig.cluster(pools=[pool(replicas=1, voters=1)], moveBytesPerSecond=SLOW, **spec).wait_settled()
    cluster.create_topic("orders", [[0]] * 4)
    rig.wait(lambda: cluster.produce("orders", 400, 100_000), "the topic has records")
    return cluster


def placements(cluster):
    return [list(p.replicas) for p in cluster.clients().partitions(["orders"]).values()]


def wait_move(cluster):
    cluster.rig.wait(lambda: any(len(replicas) > 1 for replicas in placements(cluster)), "a replica is moving")


def test_new_size_and_rate(rig):
    cluster = one_loaded_node(rig)
    cluster.patch_pool(storage={"size": "2Gi"})
    cluster.wait_settled()
    rig.kubelet.storage.grows_volumes = False
    cluster.patch_pool(replicas=2)
    wait_move(cluster)
    check(cluster.claims()[1]["status"]["capacity"]["storage"] == "2Gi", "the new claim has the present size")
    cluster.patch(moveBytesPerSecond=FAST)
    check([1] in placements(cluster.wait_settled()), "with the new rate, the move has ended")


def test_healing(rig):
    def is_cordoned():
        return "cordoned" in cluster.command("node", "disks", "1")

    cluster = one_loaded_node(rig)
    cluster.patch(config={"cluster.healing": "on", "cluster.healing.interval.ms": "1000"})
    cluster.wait_settled().patch_pool(replicas=2)
    since = len(rig.operator.writes)
    rig.wait(lambda: [1] in placements(cluster), "healing gives the new broker replicas")
    cluster.wait_settled()
    check(not any(w.resource == "jobs" for w in rig.operator.writes[since:]), "no Job has run")

    cluster.patch_pool(replicas=1)
    rig.wait(is_cordoned, "the shrink keeps healing away from the node")
    wait_move(cluster)
    cluster.patch_pool(replicas=2)
    cluster.wait_settled()
    check(not is_cordoned(), "after the revert, the node may get replicas again")

    cluster.patch(pools=[pool(replicas=1, voters=1)], moveBytesPerSecond=FAST)
    check(placements(cluster.wait_settled()) == [[0]] * 4, "a shrink ends although healing is on")
