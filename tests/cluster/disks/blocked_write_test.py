"""The kernel blocks an append, and the node serves everything that does not need that disk.

The last page of the segment is evicted before the disk stalls, so the write must read it first. Each node has one
worker, and every check is made while the disk is still stalled.
"""

import ctypes
import os
from pathlib import Path

import pytest

from tests.cluster.faults.disk_test import build_faultio
from tests.support.harness.block_device import libc
from tests.support.harness.cluster import LEADER_ACKS, UNSYNCED
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn

pytestmark = pytest.mark.root

NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT = 6, 7
FIRST_VALUE = b"f" * 20000  # It is sent with sendfile, and leaves room in the first preallocation.


def batch(value):
    return wire.encode_batch([(None, value, ())])


def send_produce(conn, topic, value, timeout_ms=120000):
    conn.send(wire.PRODUCE, 9, wire.produce_body([(topic, [(0, batch(value))])], 1, timeout_ms))


def produce_error(conn):
    return wire.read_produce(conn.receive()[-1], 9)[0].error


def values(conn, topic, **options):
    (got,) = wire.fetch(conn, [(topic, [(0, 0)])], **options)
    return [r[3] for b in wire.split_batches(got.records or b"") for r in wire.decode_records(b)]


def disk_of(cluster, node, topic):
    return patiently(lambda: next((d for d in cluster.disks[node] if (d.path / f"data/{topic}-0").exists()), None))


def wait_for_blocked_append(node):
    def is_blocked():
        """a thread that the disk blocks in an append"""
        for task in Path(f"/proc/{node.pid}/task").iterdir():
            try:
                name, state = (task / "stat").read_text().split()[1:3]
            except OSError:  # The thread has ended.
                continue
            if name in ("(fluxmq-blocked)", "(fluxmq-write)") and state == "D":
                return True
        return False
    patiently(is_blocked)


def start(disk_cluster, replicas, **properties):
    """The topics `sick` and `well` lie in different log directories of each node."""
    cluster = disk_cluster(len(replicas), {"min.insync.replicas": 1} | properties, log_dirs=2, metadata_dir=True,
                           workers=1)
    cluster.start()
    for topic in "sick", "well":
        cluster.create(topic, replicas=[replicas])
        for value in FIRST_VALUE, b"s" * 5000:
            cluster.ask(lambda conn, topic=topic, value=value: wire.produce(conn, topic, 0, batch(value)))
    assert all(disk_of(cluster, node, "sick") != disk_of(cluster, node, "well") for node in replicas)
    return cluster


def load_first_batch(disk):
    with next((disk.path / "data/sick-0").glob("*.log")).open("rb", buffering=0) as segment:
        os.posix_fadvise(segment.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        segment.read(len(FIRST_VALUE) + 200)


def test_other_clients_are_served(disk_cluster, fs):
    cluster = start(disk_cluster, [1])
    node, disk = cluster.nodes[1], disk_of(cluster, 1, "sick")
    disk.evict()
    load_first_batch(disk)
    with node.connect() as blocked, node.connect() as queued, node.connect() as other, node.connect() as hasty:
        with disk.stalled():
            send_produce(blocked, "sick", b"blocked")
            wait_for_blocked_append(node)
            send_produce(queued, "sick", b"queued")
            send_produce(hasty, "sick", b"timed out", timeout_ms=1)
            send_produce(hasty, "sick", b"behind it")
            assert wire.produce(other, "well", 0, batch(b"third")).base_offset == 2
            assert wire.list_offsets(other, [("sick", [(0, wire.LATEST)])])["sick", 0][2] == 2
            assert values(other, "sick", partition_bytes=1) == [FIRST_VALUE]
            patiently(lambda: node.metric("fluxmq_log_disk_stall_seconds") > 0, what="the stall in the metrics")
            assert produce_error(hasty) == REQUEST_TIMED_OUT
        assert (produce_error(blocked), produce_error(queued)) == (0, 0)
        assert values(other, "sick")[2:] == [b"blocked", b"queued"]


def test_a_marker_does_not_hold_the_quorum(disk_cluster):
    cluster = start(disk_cluster, [1])
    node, disk = cluster.nodes[1], disk_of(cluster, 1, "sick")
    with node.connect() as conn:
        producer = patiently(lambda: next((p for error, p in [txn.init(conn, "id")] if not error), None))
        places = [("sick", 0), ("well", 0)]
        assert not any(txn.add_partitions(conn, producer, places).values())
        assert not any(txn.produce(conn, producer, place, 0, b"committed") for place in places)
        disk.evict()
        with disk.stalled():
            assert txn.end(conn, producer, True)[0] == 0
            wait_for_blocked_append(node)
            patiently(lambda: b"committed" in txn.read_committed(conn, places[1])[0], what="the other marker")
            assert txn.init(conn, "another id")[0] == 0
        patiently(lambda: b"committed" in txn.read_committed(conn, places[0])[0], what="the late marker")


def test_a_follower_goes_on_with_its_other_directory(disk_cluster):
    cluster = start(disk_cluster, [1, 2], **{"min.insync.replicas": 2, "num.replica.fetchers": 1}, **LEADER_ACKS)
    disk = disk_of(cluster, 2, "sick")
    disk.evict()
    with cluster.nodes[1].connect() as conn:
        with disk.stalled():
            wire.produce(conn, "sick", 0, batch(b"blocked"), acks=1)
            wait_for_blocked_append(cluster.nodes[2])
            for _ in range(3):
                wire.produce(conn, "well", 0, batch(b"replicated" * 100))
        patiently(lambda: values(conn, "sick")[2:] == [b"blocked"], what="the late batch on both replicas")


def test_a_follower_does_not_keep_fetching_what_it_cannot_append(disk_cluster):
    """The follower keeps at most 32 MiB beside a blocked append. It fetches a larger batch again, but only later."""
    cluster = start(disk_cluster, [1, 2], **{"min.insync.replicas": 2, "num.replica.fetchers": 1,
                                             "message.max.bytes": 64 << 20}, **LEADER_ACKS)
    cluster.create("large", replicas=[[1, 2]])
    cluster.ask(lambda conn: wire.produce(conn, "large", 0, batch(b"first")))
    leader, disk = cluster.nodes[1], disk_of(cluster, 2, "sick")
    assert disk_of(cluster, 2, "large") == disk
    large = batch(b"x" * (33 << 20))

    def sent_count():
        return leader.metric("kafka_server_brokertopicmetrics_replicationbytesout_total") // len(large)

    disk.evict()
    with leader.connect() as conn:
        with disk.stalled():
            wire.produce(conn, "sick", 0, batch(b"blocked"), acks=1)
            wait_for_blocked_append(cluster.nodes[2])
            wire.produce(conn, "large", 0, large, acks=1)
            patiently(sent_count, what="the follower's first attempt")
            for _ in range(10):  # Each write needs another Fetch of the follower.
                wire.produce(conn, "well", 0, batch(b"replicated"))
            assert sent_count() == 1
        patiently(lambda: wire.list_offsets(conn, [("large", [(0, wire.LATEST)])])["large", 0][2] == 2,
                  what="the large batch on both replicas")


def test_a_new_leader_ends_the_wait_and_the_late_batch_is_truncated(disk_cluster):
    cluster = start(disk_cluster, [1, 2])
    disk = disk_of(cluster, 1, "sick")
    disk.evict()
    with cluster.nodes[1].connect() as blocked, cluster.nodes[1].connect() as queued, disk.stalled():
        send_produce(blocked, "sick", b"late")
        wait_for_blocked_append(cluster.nodes[1])
        send_produce(queued, "sick", b"never")
        assert {produce_error(blocked), produce_error(queued)} == {NOT_LEADER_OR_FOLLOWER}
        assert cluster.ask(lambda conn: wire.produce(conn, "sick", 0, batch(b"new"), acks=1)).base_offset == 2

    def are_equal():
        """equal segments on both replicas"""
        return len({next((disk_of(cluster, i, "sick").path / "data/sick-0").glob("*.log")).read_bytes().rstrip(b"\0")
                    for i in (1, 2)}) == 1
    patiently(are_equal)


def wait_for_stall(node):
    patiently(lambda: node.metric("fluxmq_log_disk_stall_seconds") > 0.5, pause=0.1, what="the stall")


def test_no_step_is_allocated_on_a_stalled_disk(disk_cluster, tmp_path):
    """fallocate would wait for the journal of ext4, and lock the segment meanwhile.

    Only the node's syncs are held. If the device stalled, the kernel could block any append, because it writes back
    and evicts pages whenever other programs need memory.
    """
    def unwritten_bytes():
        status = segment.stat()
        return status.st_blocks * 512 - status.st_size

    rule = tmp_path / "rule"
    cluster = disk_cluster(1, metadata_dir=True,
                           environment={"FAULTIO": str(rule), "LD_PRELOAD": build_faultio(tmp_path)})
    cluster.start()
    cluster.create("t", 1, 1, UNSYNCED)
    cluster.create("synced", 1, 1, UNSYNCED | {"flush.ms": "1"})
    node, disk, large = cluster.nodes[1], cluster.disks[1][0], batch(b"v" * 40000)
    with node.connect() as conn:
        wire.produce(conn, "t", 0, large)
        (segment,) = disk.path.glob("data/t-0/*.log")
        rule.write_text(f"hang-sync 0 {disk.path}/")
        wire.produce(conn, "synced", 0, batch(b"its sync finds the stall"))
        wait_for_stall(node)
        for _ in range(50):
            wire.produce(conn, "t", 0, large)
            assert unwritten_bytes() < 64 << 10
        rule.unlink()
        patiently(lambda: wire.produce(conn, "t", 0, large) and unwritten_bytes() > 64 << 10, what="a preallocation")


def page_out(node, name):
    """Drops the clean pages of a file that the node has mapped."""
    pidfd_open, process_madvise, madv_pageout = 434, 440, 21
    maps = Path(f"/proc/{node.pid}/maps").read_text().splitlines()
    ranges = [[int(address, 16) for address in line.split()[0].split("-")] for line in maps if line.endswith(name)]
    assert ranges
    with open(libc.syscall(pidfd_open, node.pid, 0), "rb", buffering=0) as process:
        for start, end in ranges:
            pages = (ctypes.c_size_t * 2)(start, end - start)
            assert libc.syscall(process_madvise, process.fileno(), pages, 1, madv_pageout, 0) > 0


def test_a_sync_that_waits_for_its_mark_is_a_stall(disk_cluster):
    """A single node makes no routine probes, so only the sync can show the stall."""
    cluster = disk_cluster(1, metadata_dir=True)
    cluster.start()
    cluster.create("t", 1, 1, UNSYNCED)
    node, disk = cluster.nodes[1], cluster.disks[1][0]
    with node.connect() as conn:
        wire.produce(conn, "t", 0, batch(b"unsynced"))
        disk.sync()
        page_out(node, "published-offsets")
        with disk.stalled():
            wire.set_topic_configs(conn, "t", {"flush.ms": 1})
            wait_for_stall(node)
