"""A repair does not wait for the health that it restores (O9), and dynamic keys need no restart (O11)."""

import os
import subprocess

import pytest

from tests.cluster.operator.cluster import pool
from tests.cluster.operator.marks import SCENARIO, also_killed
from tests.support.harness.checks import check
from tests.support.harness.wire import schema

pytestmark = SCENARIO

BROKER_RESOURCE = 4
ONE = [pool(replicas=1, voters=1)]
MESSAGE, HOURS, RETENTION = "message.max.bytes", "log.retention.hours", "log.retention.ms"
QUICK = {"replica.lag.time.max.ms": "6000", "log.retention.check.interval.ms": "2000"}


def configs(cluster, node="0"):
    """With node="", only the cluster's dynamic values."""
    response = cluster.clients().ask(lambda conn: schema.call(conn, "DescribeConfigs", 1, {
        "IncludeSynonyms": False,
        "Resources": [{"ResourceType": BROKER_RESOURCE, "ResourceName": node, "ConfigurationKeys": None}]}))
    return {config["Name"]: config["Value"] for config in response["Results"][0]["Configs"]}


def change(cluster, config):
    cluster.patch(config=config)
    return configs(cluster.wait_settled())


@also_killed
def test_dynamic_keys(rig):
    cluster = rig.cluster(pools=ONE, config={MESSAGE: "2000000"}, allowDataLoss=[HOURS]).wait_settled()
    found = change(cluster, {MESSAGE: None, HOURS: "1"})
    check(found[MESSAGE] == "1048588", "a removed key has its default, although it is in the node's file")
    check(found[RETENTION] == "3600000", "a retention in hours is in effect")

    rig.plane.call("DELETE", rig.path("fluxmqclusters", "main"), {"propagationPolicy": "Orphan"})
    rig.wait(lambda: not rig.get("fluxmqclusters", "main"), "the resource and its status are gone")
    rig.cluster(pools=ONE, allowDataLoss=[HOURS]).wait_settled()
    check(RETENTION not in configs(cluster, ""), "a key that was removed meanwhile has no dynamic value")

    cluster.command("config", "set", "--cluster", f"{RETENTION}=-1")
    check(change(cluster, {HOURS: "200"})[RETENTION] == "-1", "a value that was set by hand stays")
    check(any(RETENTION in text for text in cluster.status()["warnings"]), "a warning says so")
    check(not cluster.disrupted(), "none of this has restarted the node")

    rig.kubectl("rollout", "restart", "statefulset/main-a").check_returncode()
    rig.wait(cluster.disrupted, "`kubectl rollout restart` restarts the node")
    check(MESSAGE not in configs(cluster.wait_settled(), ""), "with the new file, the dynamic value is gone")
    check(cluster.disrupted() == [0], "the node has restarted once")


@pytest.mark.old_release
def test_dynamic_value_that_the_brokers_refuse(rig, old_fluxmq):
    rig.add_image("fluxmq:old", old_fluxmq)
    cluster = rig.cluster(pools=ONE, image="fluxmq:old").wait_settled()
    found = change(cluster, {MESSAGE: "2000000"})
    check(found[MESSAGE] == "2000000" and not cluster.disrupted(), "the last release needs no restart either")
    found = change(cluster, {"log.cleaner.threads": "4", "cluster.healing": "on"})  # The number can only be doubled.
    check(found["log.cleaner.threads"] == "4" and cluster.disrupted() == [0], "a refused value comes with a restart")


def test_two_lagging_nodes(rig):
    """Their next pods can fetch again. The leader must wait, because it has the only in-sync replica."""
    cluster = rig.cluster(config=QUICK).wait_settled()
    cluster.create_topic("orders", [[0, 1, 2]])
    load = cluster.start_load("other", replication_factor=1)
    for node in (1, 2):
        cluster.block_replication(node)
    rig.wait(lambda: not cluster.produce("orders", 1, 10) and cluster.ready() == {0}, "two nodes have left the ISR")
    cluster.patch(restartedAt="now")
    cluster.wait_settled()
    check(cluster.disrupted() == [2, 1, 0], "the lagging nodes have restarted first", cluster.disrupted())
    cluster.check_load(load)


@pytest.fixture
def mounts(rig):
    """The file systems of nodes 0 and 1 take the size of their claim only when a pod starts. Node 2 has more space."""
    paths = set()

    def mount(pod):
        path, size = pod.volumes["data"], rig.get("persistentvolumeclaims", f"data-{pod.name}")["status"]["capacity"]
        options = "remount" if os.path.ismount(path) else "gid=65532,mode=2775"
        size = "1G" if pod.name.endswith("2") else size["storage"].rstrip("i")
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"{options},size={size}", "volume", path], check=True)
        paths.add(path)

    rig.kubelet.before_start = mount
    yield
    for path in paths:
        subprocess.run(["umount", "--lazy", path], check=True)


def fill(rig, cluster):
    rig.wait(lambda: not cluster.produce("orders", 30, 500_000) and not cluster.ready() & {0, 1}, "two volumes fill")
    cluster.wait_condition("Blocked", words="shorten a retention")
    cluster.wait_condition("Available", "False", words="the disk is nearly full")


def test_full_volumes(rig, mounts):
    cluster = rig.cluster(pools=[pool(storage={"size": "128Mi"})], config={**QUICK, "log.segment.bytes": "4194304"})
    cluster.wait_settled().create_topic("orders", [[0, 1, 2], [1, 2, 0], [2, 0, 1]])
    load = cluster.start_load()
    fill(rig, cluster)
    cluster.patch_pool(storage={"size": "220Mi"})
    cluster.wait_settled()
    check(sorted(cluster.disrupted()) == [0, 1], "each full node has restarted once", cluster.disrupted())
    cluster.check_load(load)

    fill(rig, cluster)
    cluster.patch(config={"log.retention.bytes": "5000000"}, allowDataLoss=["log.retention.bytes"])
    cluster.wait_settled()
    rig.wait(lambda: cluster.produce("orders", 6, 500_000), "a shorter retention lets the writes resume")
    check(len(cluster.disrupted()) == 2, "that has needed no restart")
