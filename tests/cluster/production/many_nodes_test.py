"""A cluster of 24 nodes goes on while one of them hangs.

The test stops a broker without a vote, a voter and the quorum's leader with SIGSTOP, one after the
other. Each time every partition must accept writes again, and only the stopped node may be fenced.
The producer follows the cluster's metadata, so its pause is the cluster's and not a client timeout.
"""

import os
import re
import tempfile
import time

import pytest

from tests.support.harness.checks import check, say
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.load.noted import NotedLoad, Tools, check_logs

NODES = 24


def fenced(cluster):
    return sorted(int(node) for b in cluster.nodes.values()
                  for node in re.findall(r"node (\d+) will be fenced", b.log_since_start()))


def hang(cluster, tools, role, victim):
    topic, partitions = f"while-{role}-hangs", len(cluster.nodes)
    cluster.create(topic, partitions)
    load = NotedLoad(tools, "raw", cluster, topic, partitions, interval_ms=200)
    try:
        load.wait_ready()
        before = fenced(cluster)
        cluster.pause(victim)
        paused = time.monotonic()

        def moved():
            """no node names the stopped one in an ISR"""
            return all(victim not in p.isr for i in cluster.running()
                       for p in cluster.partitions([topic], by=i).values())

        patiently(moved, cluster.patience, pause=0.2)
        time.sleep(0.5)
        load.end()  # waits for every record that was due, while the node is still stopped
    finally:
        load.kill()
    say(f"{role}: the longest pause of a partition was {load.gap(since=paused)[0]:.1f} s")
    check(len({partition for at, partition, *_ in load.acks if at > paused + 1}) == partitions and not load.errors,
          f"{role}: every partition accepts writes again", load.errors[:3])
    check(fenced(cluster) == sorted([*before, victim]), f"{role}: only the stopped node is fenced", fenced(cluster))
    cluster.resume(victim)
    cluster.wait_members()
    cluster.wait_in_sync()
    wrong = check_logs(cluster, load)
    check(not wrong, f"{role}: every acknowledged record is on every replica", wrong[:3])


@pytest.mark.slow
def test_one_node_hangs(fluxmq):
    with Cluster(3, fluxmq=fluxmq) as cluster, tempfile.TemporaryDirectory() as work:
        tools = Tools(work, os.path.dirname(fluxmq), clients=("raw",))
        for i in range(4, NODES + 1):
            cluster.add(i)
        cluster.start()
        hang(cluster, tools, "broker", NODES)
        hang(cluster, tools, "voter", next(i for i in (1, 2, 3) if i != cluster.raft_leader()))
        hang(cluster, tools, "leader", cluster.raft_leader())
