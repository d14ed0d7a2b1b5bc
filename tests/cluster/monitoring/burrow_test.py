"""The real Burrow shows a group's lag from offsets.export.topic, also after the death of a node."""

import subprocess
import tempfile

import pytest

from tests.cluster.monitoring import servers
from tests.cluster.monitoring.offsets import EXPORT, commit, wait_for
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently


def produce(cluster, count):
    subprocess.run(["kcat", "-q", "-P", "-b", cluster.bootstrap, "-t", "orders", "-X", "acks=all"],
                   input=b"record\n" * count, check=True, timeout=PATIENCE)


def lag_becomes(ask, group, lag):
    def has_lag():
        """Burrow shows the expected lag"""
        answer = ask(f"consumer/{group}/lag")
        return answer is not None and answer["status"]["partition_count"] == 1 and answer["status"]["totallag"] == lag
    return patiently(has_lag, PATIENCE, pause=0.2)


def coordinator_of(cluster, group):
    return cluster.ask(lambda conn: group_wire.find_coordinator(conn, group))


def deaths(cluster, ask):
    """Kills the group's coordinator, and then the export topic's leader. Each time, the lag changes."""
    end, committed = 100, 40
    victims = {"the group's coordinator": lambda: coordinator_of(cluster, "billing"),
               "the export topic's leader": lambda: cluster.leader(EXPORT)}
    for role, find in victims.items():
        victim = find()
        cluster.kill(victim)
        end, committed = end + 50, committed + 20
        produce(cluster, 50)
        commit(cluster, "billing", {("orders", 0): committed})
        check(lag_becomes(ask, "billing", end - committed), f"the lag is {end - committed} after the death of {role}")
        cluster.start([victim])
        cluster.wait_in_sync()


def stalled(cluster, ask):
    def is_stalled():
        """Burrow calls the group stalled"""
        commit(cluster, "stuck", {("orders", 0): 10})
        answer = ask("consumer/stuck/lag")
        return answer is not None and [p["status"] for p in answer["status"]["partitions"]] == ["STALL"]
    check(patiently(is_stalled, PATIENCE, pause=0.5), "repeated commits of one offset show as STALL")


@pytest.mark.slow
@pytest.mark.usefixtures("monitoring_programs")
@pytest.mark.packages("libzookeeper-java")
def test_lag(fluxmq):
    with (Cluster(fluxmq=fluxmq, properties={"offsets.export.topic": EXPORT}) as cluster,
          tempfile.TemporaryDirectory() as directory, servers.zookeeper(directory) as zookeeper):
        cluster.start()
        cluster.create("orders")
        produce(cluster, 100)
        commit(cluster, "billing", {("orders", 0): 39})
        wait_for(cluster, EXPORT, {("billing", "orders", 0): 39})
        with servers.burrow(directory, zookeeper, cluster.bootstrap) as ask:
            patiently(lambda: (ask("topic/orders") or {}).get("offsets") == [100], PATIENCE, pause=0.2)
            commit(cluster, "billing", {("orders", 0): 40})
            check(lag_becomes(ask, "billing", 60), "Burrow shows a lag of 60")
            deaths(cluster, ask)
            stalled(cluster, ask)
