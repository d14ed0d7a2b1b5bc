"""A roll waits for a lagging node and for a drain. A bad change stops at the first pod, and a revert repairs it."""

import signal
from http import HTTPStatus

from tests.cluster.containers.pod import CRASHING_IMAGE, MISSING_IMAGE
from tests.cluster.operator.cluster import default_spec, pool
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.cluster.operator.names import node_id
from tests.support.harness.checks import check
from tests.support.harness.wire import schema

pytestmark = SCENARIO

TOPIC_RESOURCE = 2
RETENTION = "log.retention.hours"


def topic_config(cluster, key):
    """Returns the set of the values that the brokers have for the load's topic."""
    values = set()
    for node in cluster.clients().nodes.values():
        with node.connect() as conn:
            response = schema.call(conn, "DescribeConfigs", 1, {"IncludeSynonyms": False, "Resources": [
                {"ResourceType": TOPIC_RESOURCE, "ResourceName": "load", "ConfigurationKeys": [key]}]})
        values.add(response["Results"][0]["Configs"][0]["Value"])
    return values


def begin_with_lagging_node(rig, cluster):
    """The first node of the roll starts, but cannot fetch. Returns its id."""
    rig.kubelet.before_start = lambda pod: cluster.block_replication(node_id(pod.model))
    cluster.patch(config={"message.max.bytes": "2000000", "min.insync.replicas": "1"}, restartedAt="now")
    (first,) = rig.wait(cluster.disrupted, "the roll begins")
    rig.wait(lambda: f"node {first} is outside the ISR of partition load-" in rig.kubectl("get", "fmq").stdout,
             "`kubectl get` names the node and the partition that the roll waits for")
    rig.kubelet.before_start = lambda pod: None
    rig.check_stays(lambda: cluster.disrupted() == [first], "no other node stops")
    check(cluster.evict((first + 1) % 3) == HTTPStatus.TOO_MANY_REQUESTS, "a drain must wait too")
    return first


def race_with_drain(rig, cluster, first):
    """A drain takes the third node after the operator has checked the second, and before its eviction arrives."""
    drained = []

    def drain(write):
        if write.subresource == "eviction" and not drained:
            (third,) = (i for i in range(3) if i != first and cluster.pod(i).name != write.name)
            rig.kubelet.kept_down.add(cluster.pod(third).name)
            rig.wait(lambda: cluster.evict(third) == HTTPStatus.CREATED, f"a drain evicts node {third}")
            drained.append(third)

    rig.operator.before_write = drain
    cluster.block_replication(first, blocked=False)
    (third,) = rig.wait(lambda: drained, "the roll goes on when the node has caught up")
    rig.check_stays(lambda: cluster.disrupted() == [first], "no other node stops while the drained one is away")
    cluster.bring_up(third)
    return third


@also_killed
def test_lagging_node_and_drain(rig):
    cluster = rig.cluster().wait_settled()
    load, recorded = cluster.start_load(), []

    def note_step(write):
        if write.subresource == "eviction" and write.has_succeeded:
            recorded.append(cluster.status().get("step", {}).get("uid"))

    rig.operator.after_write = note_step
    uids = cluster.uids()
    third = race_with_drain(rig, cluster, begin_with_lagging_node(rig, cluster))
    cluster.wait_settled()
    check(sorted([*cluster.disrupted(), third]) == [0, 1, 2], "each node has restarted once", cluster.disrupted())
    check(recorded == [uids[i] for i in cluster.disrupted()], "each eviction was in the status first", recorded)
    check(topic_config(cluster, "max.message.bytes") == {"2000000"}, "each node has the new config")
    check(topic_config(cluster, "min.insync.replicas") == {"1"}, "the cluster has the new min ISR")
    check(len(rig.list("configmaps", cluster.selector)) == 1, "the old ConfigMap is gone")
    if not rig.operator.kills_after_writes:  # An event is lost if the operator dies before it is sent.
        rig.wait(lambda: {"EvictPod", "Settled"} <= {event["reason"] for event in rig.list("events")},
                 "events report the roll")
    cluster.check_load(load)


def try_and_revert(cluster, change, words, stops):
    uids, before = cluster.uids(), len(cluster.disrupted())
    cluster.patch(**change)
    cluster.rig.say(cluster.wait_condition("Blocked", words=words)["message"])
    cluster.rig.check_stays(lambda: len(cluster.disrupted()) == before + stops, f"{stops} node(s) have stopped", 8)
    cluster.wait_condition("Available")
    cluster.patch(**{field: default_spec().get(field) for field in change})
    cluster.wait_settled()
    check(len(cluster.uids().items() - uids.items()) == stops, "the revert has left the other pods alone")


@also_killed
def test_bad_changes(rig):
    cluster = rig.cluster().wait_settled()
    load = cluster.start_load()
    try_and_revert(cluster, {"image": MISSING_IMAGE}, "cannot be pulled", stops=0)
    try_and_revert(cluster, {"config": {"num.partitions": "many"}}, "num.partitions", stops=0)
    try_and_revert(cluster, {"config": {RETENTION: "1"}}, "spec.allowDataLoss", stops=0)
    try_and_revert(cluster, {"image": CRASHING_IMAGE}, "PodFailing", stops=1)
    try_and_revert(cluster, {"pools": [pool(resources={"requests": {"memory": "1Ti"}})]}, "Unschedulable", stops=1)
    cluster.check_load(load)


def test_consent_beside_a_hung_cluster(rig):
    """The baseline of allowDataLoss outlives the resource. Meanwhile the only node of another cluster hangs."""
    pools = [pool(replicas=1, voters=1)]
    hung = rig.cluster("hung", pools=pools)
    cluster = rig.cluster(pools=pools, config={RETENTION: "8760", "min.insync.replicas": "1", "log.retension.ms": "1"})
    warnings = cluster.wait_settled().status()["warnings"]
    check(warnings[-1].endswith("ignore them: log.retension.ms."), "a warning names only the misspelt key", warnings)
    cluster.check_load(cluster.start_load(replication_factor=1))
    frozen = hung.wait_settled().pod(0)
    rig.kubelet.allows_crashes = True  # Its liveness probe fails.
    rig.kubelet.kept_down.add(frozen.name)
    frozen.container.send(signal.SIGSTOP)
    hung.wait_condition("Available", "False")

    cluster.delete()
    rig.cluster(pools=pools).wait_condition("Blocked", words=RETENTION)
    check(not cluster.pods(), "no node starts with the shorter default")
    cluster.patch(allowDataLoss=[RETENTION])
    cluster.wait_settled()
    check(topic_config(cluster, "retention.ms") == {"604800000"}, "with the consent, the default is in effect")
    rig.wait(lambda: any("min.insync.replicas is now 2" in event["message"] for event in rig.list("events")),
             "the min ISR is the default again")
    cluster.patch(allowDataLoss=None)
    cluster.wait_settled()
