"""Topics and nodes can opt out of synced writes, and `fluxmq status` notes them."""

import pytest

from tests.cluster.operations.config_risks_test import nodes_at_risk
from tests.cluster.operations.outage_views_test import ask, run, status_says
from tests.support.harness.cluster import UNSYNCED, UNSYNCED_NODE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.light


def test_status_notes_the_topics(fluxmq):
    with Cluster(1, fluxmq=fluxmq, workers=1) as c:
        c.start()
        node = c.nodes[1]
        c.create("plain", 1, 1)
        c.create("synced", 1, 1, {"flush.messages": 1})
        assert "on disk" not in status_says(node, 0, "all is well")
        c.create("fast", 1, 1, UNSYNCED)
        status_says(node, 0, "note: 1 topic acknowledges records before they are on disk: fast\n", "all is well")
        assert run(node, "config set --cluster log.flush.interval.messages=1000").returncode == 0
        status_says(node, 0, "note: 2 topics acknowledge records before they are on disk: fast, plain\n")
        note = ask(node, "status --limit 1")["unsynced_topics"]
        assert (note["count"], note["topics"]) == (2, ["fast"])
        assert nodes_at_risk(node) == []


def write(c):
    """With a min ISR of 2, it needs the follower."""
    batch = wire.encode_batch([(None, b"x", ())])
    c.ask(lambda conn: wire.produce(conn, "t", 0, batch))


def test_a_node_that_opts_out_syncs_for_a_leader_that_does_not(fluxmq):
    """Node 1 leads first, so the partition is not marked as durable when node 2 begins to wait for node 1's disk."""
    with Cluster(3, fluxmq=fluxmq, workers=1, properties={"auto.leader.rebalance.enable": "false"}) as c:
        c.nodes[1].properties |= UNSYNCED_NODE
        c.start()
        status_says(c.nodes[2], 0, "node 1 has its own log.flush.interval.messages above 1", "all is well")
        assert nodes_at_risk(c.nodes[2]) == [1]
        c.create("t", replicas=[[1, 2]], configs={"min.insync.replicas": 2})
        write(c)
        assert c.stop(1) == 0
        patiently(lambda: c.leader("t") == 2, what="the next leader")
        c.nodes[1].start()
        c.wait_in_sync()
        write(c)
        assert c.leader("t") == 2
