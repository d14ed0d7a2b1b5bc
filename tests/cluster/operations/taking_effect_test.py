"""A command that changes the cluster returns when every live broker acts on the change."""

import subprocess
import time

import pytest

from tests.cluster.operations.tool import Tool
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link, offset, produce, two_clusters

LONG_SESSION = {"broker.session.timeout.ms": 120_000}


def returns_only_with(node, command, code=0):
    """The paused node has no vote, so the quorum stores the change at once."""
    node.pause()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as process:
        try:
            with pytest.raises(subprocess.TimeoutExpired):
                process.wait(1)
        finally:
            node.resume()
        assert process.wait() == code, process.stderr.read()


@pytest.fixture
def site(fluxmq):
    with Cluster(1, LONG_SESSION, fluxmq=fluxmq) as c:
        c.add(2)
        c.start()
        c.create("t", replicas=[[1]])
        yield c, Tool(fluxmq, c.nodes[1].bootstrap)


def test_commands_wait_for_a_broker(site):
    c, t = site
    for words in ("topic alter t --partitions 2", "config set --topic t retention.ms=99999999999",
                  "quota set --user u producer_byte_rate=1000000", "topic create new --replication-factor 1"):
        returns_only_with(c.nodes[2], t.command(*words.split()))
    returns_only_with(c.nodes[2], t.command("topic", "create", "partial", "t", "--replication-factor", "1"), code=1)


def test_a_silent_broker_is_named(site):
    c, t = site
    c.nodes[2].pause()
    done = t.run("quota", "set", "--user", "u", "producer_byte_rate=1000000")
    c.nodes[2].resume()
    assert done.returncode == 0 and b"these brokers may not act on it yet: 2\n" in done.stderr, done


def test_a_paused_mirror_copies_nothing(fluxmq):
    with two_clusters(fluxmq, target_properties=LONG_SESSION) as (source, target):
        target.add(2)
        target.start([2])
        source.create("t", replicas=[[1], [1]])
        link = Link(target, source).create()
        link.wait_caught_up(["t"])
        partition = next(p for p in (0, 1) if target.leader("t", p) == 2)
        returns_only_with(target.nodes[2], Tool(fluxmq, target.nodes[1].bootstrap).command("link", "pause", "old"))
        produce(source, "t", [b"late"], partition=partition)
        time.sleep(1)
        assert offset(target, "t", partition=partition) == 0
        link.json("resume")
        link.wait_caught_up(["t"])
        assert offset(target, "t", partition=partition) == 1
