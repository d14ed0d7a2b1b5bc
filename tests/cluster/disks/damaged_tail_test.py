"""After a kill, damage in acknowledged records that were not synced is repaired or salvaged (S18)."""

import json
from pathlib import Path

import pytest

from tests.cluster.disks.repair_test import PATCHES, TRUNCATIONS, damage
from tests.cluster.operations.tool import Tool
from tests.cluster.operations.undo_test import await_well, held
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

VALUES = [b"%04d" % n * 250 for n in range(12)]
AT_VALUE, AT_LENGTH = 500, 10


def write_and_kill(c, keeps_page_cache=True):
    """Each record is a batch. Returns the records."""
    c.start()
    c.create("t", replicas=[list(c.nodes)], configs=UNSYNCED)
    c.wait_in_sync()
    with c.nodes[1].connect() as conn:
        for value in VALUES:
            wire.produce(conn, "t", 0, wire.encode_batch([(None, value, ())]))
    t = Tool(c.nodes[1].binary, c.bootstrap)
    records = held(t, "t")
    for i in c.nodes:
        c.pause(i)
    for i, node in c.nodes.items():
        c.kill(i)
        Path(node.log_dirs[0], "recovery-point-offset-checkpoint").unlink(missing_ok=True)
        if not keeps_page_cache:
            Path(node.log_dirs[0], "storage-life").unlink(missing_ok=True)
    return t, records


def assert_salvaged(c, t, records, end, lost=()):
    c.wait_in_sync()
    c.wait_serving()
    patiently(lambda: held(t, "t") == records[:end], pause=0.1, what=f"the log ends at {end}")
    patiently(lambda: b"salvage export" in t.run("status").stdout, pause=0.1, what="status names the entry")
    assert t.run("status").returncode == 1
    exported = t.run("salvage", "export", "t").stdout
    assert [n for n, value in enumerate(VALUES) if n >= end and value not in exported] == list(lost)
    t.out("produce", "t", given=b"next\n")


@pytest.mark.parametrize("keeps_page_cache", [True, False], ids=["kill", "as-power-failure"])
def test_copies_with_different_damage_patch_each_other(fluxmq, keeps_page_cache):
    with Cluster(3, fluxmq=fluxmq) as c:
        t, records = write_and_kill(c, keeps_page_cache)
        for i, at in {1: AT_VALUE, 2: AT_LENGTH, 3: 7}.items():
            damage(c.nodes[i], 0, 3 * i, at)
        c.start()
        await_well(t)
        assert held(t, "t") == records and not t.json("salvage", "list")["entries"]
        assert [(node.metric(PATCHES), node.metric(TRUNCATIONS)) for node in c.nodes.values()] == [(1, 0)] * 3


def test_copies_with_the_same_damage_are_salvaged(fluxmq):
    with Cluster(3, fluxmq=fluxmq) as c:
        t, records = write_and_kill(c)
        for node in c.nodes.values():
            damage(node, 0, 5, AT_VALUE)
        c.start()
        assert_salvaged(c, t, records, 5, lost=[5])


def test_without_repairs_the_tails_are_salvaged(fluxmq):
    with Cluster(3, {"replica.repair.enable": "false"}, fluxmq=fluxmq) as c:
        t, records = write_and_kill(c)
        for i, node in c.nodes.items():
            damage(node, 0, 3 * i, AT_VALUE)
        c.start()
        assert_salvaged(c, t, records, 9)


def test_a_replica_that_stays_down_holds_up_no_salvage(fluxmq):
    with Cluster(3, {"unclean.recovery.wait.ms": 1000}, fluxmq=fluxmq) as c:
        def entries():
            return json.loads(t.run("salvage", "list", "--json").stdout or "{}").get("entries", [])

        t, _ = write_and_kill(c)
        for i in (1, 2):
            damage(c.nodes[i], 0, 5, AT_VALUE)
        c.start([1, 2])
        patiently(lambda: c.nodes[1].metric(TRUNCATIONS) == c.nodes[2].metric(TRUNCATIONS) == 1, pause=0.1,
                  what="both replicas give up")
        patiently(lambda: [e["start_offset"] for e in entries()] == [5, 5],
                  pause=0.1, what="both entries")


def gave_up_before_node_3_returned(node):
    before, gave_up, _ = node.log_since_start().partition("cannot be patched")
    return bool(gave_up) and "node 3 was unfenced" not in before.rpartition("cannot be repaired yet")[2]


def test_a_replica_that_returns_between_two_searches_is_asked(fluxmq):
    """The wait ends during the pause of two seconds that follows the first search."""
    with Cluster(3, {"unclean.recovery.wait.ms": 1900}, fluxmq=fluxmq) as c:
        t, records = write_and_kill(c)
        for i, batch in {1: 5, 2: 5, 3: 8}.items():
            damage(c.nodes[i], 0, batch, AT_VALUE)
        first = [c.nodes[1], c.nodes[2]]
        c.launch([1, 2])
        patiently(lambda: any("cannot be repaired yet" in node.log_since_start() for node in first),
                  what="a search finds no patch")
        c.start([3])
        patiently(lambda: all(node.metric(PATCHES) + node.metric(TRUNCATIONS) for node in first), pause=0.1,
                  what="both repairs end")
        # On a busy machine, node 3 may start after the wait is over.
        if any(gave_up_before_node_3_returned(node) for node in first):
            patiently(lambda: t.json("salvage", "list")["entries"], pause=0.1, what="the tail is salvaged")
            return
        assert [node.metric(TRUNCATIONS) for node in first] == [0, 0]
        await_well(t)
        assert held(t, "t") == records and not t.json("salvage", "list")["entries"]


def test_a_single_replica_comes_back_by_itself(fluxmq):
    with Cluster(1, fluxmq=fluxmq) as c:
        t, records = write_and_kill(c)
        damage(c.nodes[1], 0, 4, AT_LENGTH)
        c.start()
        assert_salvaged(c, t, records, 4, lost=[4])


def test_a_node_without_a_controller_listener_comes_back_too(fluxmq):
    with Broker(fluxmq) as node:
        node.properties |= {"listeners": "PLAINTEXT://" + node.bootstrap, "controller.quorum.voters": None,
                            "controller.listener.names": None}
        node.start()
        t = Tool(fluxmq, node.bootstrap)
        t.out("topic", "create", "t", "--partitions", "1")
        with node.connect() as conn:
            for value in VALUES:
                wire.produce(conn, "t", 0, wire.encode_batch([(None, value, ())]))
        records = held(t, "t")
        node.kill()
        Path(node.log_dirs[0], "recovery-point-offset-checkpoint").unlink(missing_ok=True)
        damage(node, 0, 4, AT_LENGTH)
        node.start()
        patiently(lambda: b"salvage export" in t.run("status").stdout, pause=0.1, what="the tail is salvaged")
        patiently(lambda: held(t, "t") == records[:4], pause=0.1, what="the log ends at the damage")
        assert node.stop() == 0
