"""Deleting a FluxmqCluster keeps its records, and applying it again finds them (O4, O5, O6)."""

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.support.harness.checks import check
from tests.support.harness.wire import kafka as wire

pytestmark = SCENARIO
CREDENTIALS = "main-credentials"


def identity(cluster):
    """What a second forming would change."""
    clients = cluster.clients()
    return (clients.ask(wire.metadata).cluster_id, clients.voters(), cluster.claim_uids(), clients.password,
            cluster.rig.secret("main-tls")["ca.crt"])


def reapply_without_secret(rig):
    """Ends with the Secret restored, as from a backup."""
    saved = rig.get("secrets", CREDENTIALS)
    rig.delete("secrets", CREDENTIALS)
    cluster = rig.cluster()
    cluster.wait_condition("Blocked", words="Secret")
    rig.check_stays(lambda: not cluster.pods() and not rig.get("secrets", CREDENTIALS),
                    "with claims but without the Secret, the operator starts no pod and makes no new Secret")
    check(cluster.conditions()["Available"]["status"] == "False", "the cluster is not called available")
    saved["metadata"] = {key: saved["metadata"].get(key) for key in ("name", "labels", "annotations")}
    rig.plane.call("POST", rig.path("secrets"), saved)


@also_killed
def test_same_resource(rig):
    cluster = rig.cluster().wait_settled()
    load, before = cluster.start_load(), identity(cluster)
    cluster.delete()
    rig.cluster().wait_settled()
    check(identity(cluster) == before, "the reapplied cluster has its id, voters, claims, password and authority")
    cluster.clients().wait_for_writes(load.topic)

    cluster.delete()
    reapply_without_secret(rig)
    cluster.wait_settled()
    check(identity(cluster) == before, "with the Secret restored, the same cluster returns")
    cluster.check_load(load)


@also_killed
def test_smaller_resource(rig):
    cluster = rig.cluster(pools=[pool(replicas=4)]).wait_settled()
    loads, clients = [cluster.start_load(), cluster.start_load("single", replication_factor=1)], cluster.clients()
    assert [3] in [list(p.replicas) for p in clients.partitions().values()], "node 3 must hold an only replica"
    claims = cluster.claim_uids()
    cluster.delete()
    rig.cluster(pools=[pool(replicas=3)]).wait_settled()
    holders = {i for p in clients.partitions().values() for i in p.replicas}
    check(holders == clients.nodes.keys() == {0, 1, 2}, "node 3 was brought back, emptied and removed", holders)
    check(cluster.claim_uids() == claims, "all four claims are kept")
    for load in loads:
        cluster.check_load(load)


def test_other_roles(rig):
    cluster = rig.cluster(pools=[pool(replicas=1, voters=1)]).wait_settled()
    pods = cluster.uids()
    assert rig.kubectl("delete", "fluxmqcluster", "main", "--cascade=orphan").returncode == 0
    rig.cluster(pools=[pool(replicas=1, voters=1, roles=["controller"]), pool("b", firstId=10, replicas=1, voters=0)])
    cluster.wait_condition("Blocked", words="spec.pools.roles")
    rig.check_stays(lambda: cluster.uids() == pods, "no pod is stopped or added")
