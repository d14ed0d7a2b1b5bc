"""A full directory is demoted like a stalled one, but it is not called slow."""

import contextlib
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.disks.demotion_test import events, gauge, layout, write
from tests.cluster.faults.small_disk_test import MIB, NOT_LEADER_OR_FOLLOWER, take_all_space, volume
from tests.cluster.operations.outage_views_test import ask, status_says
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.namespaces("mount")

BELOW_RESERVE = "fluxmq_log_directories_below_reserve"


@pytest.fixture
def small(fluxmq, request):
    """No follower leaves an ISR for its lag, so only a demotion lets the writes go on."""
    properties = {"replica.lag.time.max.ms": 3600_000, "log.dir.demotion.ms": 4000, **getattr(request, "param", {})}
    with contextlib.ExitStack() as stack:
        volumes = [stack.enter_context(volume("tmpfs")) for _ in range(3)]
        c = stack.enter_context(Cluster(3, properties, fluxmq=fluxmq, workers=1,
                                        place=lambda i: {"log_dirs": [f"{volumes[i - 1]}/data"]}))
        c.fillers = {i: Path(path, "filler") for i, path in enumerate(volumes, 1)}
        c.start()
        yield c


def fill(c, node, leave_mib=21):
    """Another program takes the space. The reserve is a little above 24 MiB."""
    with c.fillers[node].open("ab") as f:
        excess = shutil.disk_usage(f.name).free - leave_mib * MIB
        if excess > 0:
            os.posix_fallocate(f.fileno(), f.tell(), excess)


def is_demoted(c, node):
    return gauge(c.nodes[node], "demoted", c.nodes[node].log_dirs[0]) == 1


def fetch_error(c, node):
    with c.nodes[node].connect() as conn:
        return wire.fetch(conn, [("t", [(0, 1)])])[0].error


def start_of(c, node):
    with c.nodes[node].connect() as conn:
        return wire.list_offsets(conn, [("t", [(0, wire.EARLIEST)])], replica_id=-2)["t", 0][2]


def test_a_full_directory_gives_way_and_returns(small):
    c, path = small, small.nodes[1].log_dirs[0]
    c.create("t", replicas=[[1, 2, 3], [2, 1, 3]], configs={"min.insync.replicas": "2"})
    c.create("pair", replicas=[[1, 2]], configs={"min.insync.replicas": "1"})
    write(c, "t")
    write(c, "pair")
    fill(c, 1)
    patiently(lambda: layout(c, "t", 0) == layout(c, "t", 1) == (2, [2, 3]), what="the demotion")
    assert layout(c, "pair") == (2, [1, 2])  # The second replica has all records.
    for topic, partition in (("t", 0), ("t", 1), ("pair", 0)):
        write(c, topic, partition)
    patiently(lambda: layout(c, "pair") == (2, [2]), what="the ISR that has allowed the write, also on other nodes")
    patiently(lambda: fetch_error(c, 1) == NOT_LEADER_OR_FOLLOWER, what="consumers that are sent back to the leader")
    assert fetch_error(c, 3) == 0
    patiently(lambda: c.nodes[1].metric("kafka_server_replicafetchermanager_failedpartitionscount") > 0,
              what="a follower that cannot append")
    assert "cannot follow" not in status_says(c.nodes[2], 1, f"node 1 has a full disk under {path}")
    assert any(f"full disk under {path}" in text for text in events(c, "disk_demoted"))
    patiently(lambda: is_demoted(c, 1) and gauge(c.nodes[1], "slow", path) == 0, what="a demoted disk that is not slow")

    with c.nodes[2].connect() as conn:
        assert [error for error, _ in wire.delete_records(conn, [("t", [(0, 1)])]).values()] == [0]
    patiently(lambda: start_of(c, 1) == 1, what="the deletion on the full replica")
    c.fillers[1].unlink()
    c.wait_in_sync()
    patiently(lambda: events(c, "disk_reinstated"), what="the reinstatement")


def start_without_a_quorum(node):
    node.start(wait=False)
    patiently(lambda: "waiting for a majority" in node.log_since_start(), what="the start")


def test_a_node_that_waits_for_the_quorum_shows_its_full_disk(small):
    c, node = small, small.nodes[1]
    for i in c.nodes:
        c.stop(i)
    take_all_space(c.fillers[1].parent)
    start_without_a_quorum(node)
    patiently(lambda: node.metric(BELOW_RESERVE) == 1, what="the full disk")
    (c.fillers[1].parent / "foreign").unlink()
    c.start([2, 3])
    patiently(lambda: node.metric(BELOW_RESERVE) == 0, what="the free space")


def test_a_node_that_waits_for_the_quorum_follows_its_free_space(small):
    """The node's own small files still fit, so no failed write shows that the disk is below its reserve."""
    c, node = small, small.nodes[1]
    for i in c.nodes:
        c.stop(i)
    fill(c, 1)
    start_without_a_quorum(node)
    patiently(lambda: node.metric(BELOW_RESERVE) == 1, what="the full disk")
    c.fillers[1].unlink()
    patiently(lambda: node.metric(BELOW_RESERVE) == 0, what="the free space")
    fill(c, 1)
    patiently(lambda: node.metric(BELOW_RESERVE) == 1, what="the disk that has filled during the wait")


@pytest.mark.parametrize("small", [{"broker.session.timeout.ms": 3600_000}], ids=["unfenced"], indirect=True)
def test_a_handover_sends_a_waiting_deletion_to_the_new_leader(small):
    """The paused follower keeps the request waiting until the full leader has handed over."""
    c = small
    heir = c.raft_leader()
    full, paused = (i for i in c.nodes if i != heir)
    c.create("t", replicas=[[full, heir, paused]], configs={"min.insync.replicas": "2"})
    write(c, "t")
    write(c, "t")
    c.pause(paused)
    with ThreadPoolExecutor() as pool, c.nodes[full].connect(timeout=90) as conn:
        body = wire.delete_records_body([("t", [(0, 1)])], timeout_ms=60_000)
        request = pool.submit(conn.call, wire.DELETE_RECORDS, 2, body)
        patiently(lambda: start_of(c, full) == 1, what="the deletion on the leader")
        fill(c, full)
        assert wire.read_delete_records(request.result())["t", 0][0] == NOT_LEADER_OR_FOLLOWER
    c.resume(paused)
    assert ask(c.nodes[heir], "topic delete-records t --to-end --yes")["applied"]
    patiently(lambda: [start_of(c, i) for i in c.nodes] == [2, 2, 2], what="the deletion on each replica")


@pytest.mark.slow
def test_nothing_moves_if_all_copies_are_full(small):
    c = small
    c.create("t", replicas=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    c.wait_in_sync()
    for node in c.nodes:
        fill(c, node)
    patiently(lambda: all(is_demoted(c, node) for node in c.nodes), what="three full disks")
    time.sleep(5)  # for a late change
    for filler in c.fillers.values():
        filler.unlink()
    patiently(lambda: not any(is_demoted(c, node) for node in c.nodes), what="three reinstatements")
    assert [layout(c, "t", p) for p in range(3)] == [(i, [1, 2, 3]) for i in c.nodes]


@pytest.mark.slow
@pytest.mark.parametrize("leads_quorum", [True, False], ids=["leader", "follower"])
def test_a_voter_that_has_lost_its_reserve_gives_way(small, leads_quorum):
    """The other program also takes what the quorum releases, so the voter cannot store its own demotion."""
    c = small
    full = c.raft_leader() if leads_quorum else c.raft_leader() % 3 + 1
    others = [i for i in c.nodes if i != full]
    c.create("t", replicas=[[full, *others]], configs={"min.insync.replicas": "2"})
    write(c, "t")

    def has_moved():
        """another leader of the partition in the metadata of the full node"""
        fill(c, full, leave_mib=1)
        return c.partitions(["t"], by=full)["t", 0].leader in others

    patiently(has_moved, pause=0.05)
    write(c, "t")
    assert c.raft_leader() != full
