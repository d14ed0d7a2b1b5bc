"""A restart writes only the records that are in doubt, and shows no consumer an early end."""

import contextlib
import mmap
import os
import signal
from pathlib import Path

import pytest

from tests.cluster.faults.disk_test import build_faultio
from tests.support.harness.cluster import UNSYNCED
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root

BATCH_BYTES = 250000
NOT_LEADER_OR_FOLLOWER = 6


def fill(cluster, batches):
    batch = wire.encode_batch([(None, os.urandom(BATCH_BYTES), ())])
    with cluster.nodes[cluster.leader("t")].connect() as conn:
        for _ in range(batches):
            wire.produce(conn, "t", 0, batch)


def filled_node(disk_cluster, batches=160, configs=None, **disk):
    """No checkpoint is written, so recovery must check all records."""
    cluster = disk_cluster(1, {"log.flush.offset.checkpoint.interval.ms": 3600000}, metadata_dir=True, disk=disk)
    cluster.start()
    cluster.create("t", 1, 1, configs or UNSYNCED)
    fill(cluster, batches)
    return cluster, cluster.disks[1][0]


def fetch(node, offset=0, **options):
    with node.connect() as conn:
        return wire.fetch(conn, [("t", [(0, offset)])], partition_bytes=1, **options)[0]


def rewritten_share(cluster, disk, batches=160):
    disk.sync()
    disk.reset_counters()
    cluster.start()
    patiently(lambda: fetch(cluster.nodes[1]).high_watermark == batches, what="all records")
    disk.sync()
    print(disk.counters())
    return disk.counters().written_bytes / (batches * BATCH_BYTES)


def test_records_on_the_disk_are_not_written_again(disk_cluster, fs):
    cluster, disk = filled_node(disk_cluster, write_cache=True)
    cluster.kill(1)
    assert rewritten_share(cluster, disk) < 0.1
    for reboot in (False, True):
        cluster.power_cut(reboot=reboot)
        assert rewritten_share(cluster, disk) < 0.1


def snapshot_offsets(folder):
    """A snapshot is empty until the node has written it, and the node then removes the previous one."""
    for path in folder.glob("*.snapshot"):
        with contextlib.suppress(FileNotFoundError):
            if path.stat().st_size > 0:
                yield int(path.stem)


@pytest.mark.parametrize("syncs", [{}, UNSYNCED], ids=["synced", "unsynced"])
def test_a_restart_does_not_read_the_whole_segment(disk_cluster, syncs):
    """The producer's only batch is the first of the segment, so only a snapshot can tell of it.

    Recovery starts no later than the time index ends. fill() repeats one batch, so the node sets the timestamps.
    """
    def produce_first():
        batch = wire.encode_batch([(None, b"first", ())], producer_id=7, epoch=0, sequence=0)
        return cluster.ask(lambda conn: wire.produce(conn, "t", 0, batch)).base_offset

    def is_stored():
        """a snapshot and a checkpoint near the end"""
        fill(cluster, 1)
        offsets = snapshot_offsets(data / "t-0")
        checkpoint = data / "recovery-point-offset-checkpoint"
        recovery_point = int(checkpoint.read_text().split()[-1]) if checkpoint.exists() else 0
        return min(max(offsets, default=0), recovery_point) > fetch(cluster.nodes[1]).high_watermark - 120

    configs = syncs | {"flush.ms": "1000", "message.timestamp.type": "LogAppendTime"}
    cluster, disk = filled_node(disk_cluster, 0, configs)
    data = disk.path / "data"
    assert produce_first() == 0
    fill(cluster, 400)
    patiently(is_stored, pause=0.05)
    cluster.kill(1)
    disk.evict()
    disk.reset_counters()
    cluster.start()
    assert produce_first() == 0
    print(disk.counters())
    assert disk.counters().read_bytes < 160 * BATCH_BYTES


def kill_in_a_write_back(disk_cluster, failing_bytes=0):
    """The disk would need over a minute for the backlog."""
    cluster, disk = filled_node(disk_cluster, 0)
    disk.set(mb_per_s=0.5, small_bytes=128 << 10)
    fill(cluster, 160)
    os.kill(cluster.nodes[1].pid, signal.SIGKILL)
    disk.set(mb_per_s=0, failing_bytes=failing_bytes)
    cluster.kill(1)
    disk.set(failing_bytes=0)
    return cluster, disk


def test_an_interrupted_write_back_is_compared(disk_cluster, fs):
    assert rewritten_share(*kill_in_a_write_back(disk_cluster)) < 0.1


def is_on_the_disk(path):
    cached = path.read_bytes()
    with open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file, mmap.mmap(-1, 64 << 20) as direct:
        return direct[:file.readinto(direct)] == cached


def lose_pages(disk_cluster):
    """The kernel reports the failure only to the dying process. Returns the cluster and the segment."""
    cluster, disk = kill_in_a_write_back(disk_cluster, failing_bytes=256 << 10)
    (segment,) = disk.path.glob("data/t-0/*.log")
    with contextlib.suppress(OSError):  # The file system also reports it to the first syncfs, whoever calls that.
        disk.sync()
    with contextlib.suppress(OSError):  # ext4 can report it to a direct read too.
        assert not is_on_the_disk(segment)
    return cluster, segment


def test_a_failure_that_only_the_killed_process_saw_is_repaired(disk_cluster, fs):
    cluster, segment = lose_pages(disk_cluster)
    cluster.start()
    patiently(lambda: fetch(cluster.nodes[1]).high_watermark == 160, what="all records")
    assert is_on_the_disk(segment)


@pytest.mark.parametrize("fs", ["xfs"], indirect=True)
def test_a_failure_that_another_program_took_is_repaired(disk_cluster, fs, tmp_path):
    """After the restart, the second log directory writes its checkpoints while its syncfs is held."""
    def checkpointed_ns():
        return checkpoint.exists() and checkpoint.stat().st_mtime_ns

    cluster = disk_cluster(3, {"log.flush.offset.checkpoint.interval.ms": 100}, log_dirs=2, metadata_dir=True)
    cluster.start()
    cluster.create("first", replicas=[[1]])
    patiently((cluster.disks[1][0].path / "data/first-0").exists)
    cluster.create("t", replicas=[[1]], configs=UNSYNCED)
    fill(cluster, 1)
    disk, node = cluster.disks[1][1], cluster.nodes[1]
    (segment,) = disk.path.glob("data/t-0/*.log")
    checkpoint = disk.path / "data/recovery-point-offset-checkpoint"
    cluster.pause(1)
    disk.set(failing_bytes=64 << 10)
    with segment.open("rb") as file, pytest.raises(OSError, match="Input/output error"):
        os.fsync(file.fileno())
    disk.set(failing_bytes=0)
    for i in cluster.nodes:
        cluster.kill(i)
    assert not is_on_the_disk(segment)

    node.properties["log.flush.interval.ms"] = "1"
    rule = tmp_path / "fault"
    node.environment = {**node.environment, "FAULTIO": str(rule), "LD_PRELOAD": build_faultio(tmp_path)}
    cluster.launch([1])
    patiently(lambda: "partitions open" in node.log_since_start(), pause=0.1, what="the end of the recovery")
    rule.write_text(f"hang 0 {disk.path}/data/.lock\n")
    cluster.launch([2, 3])
    for _ in range(4):  # The recovered log is synced meanwhile.
        before = checkpointed_ns()
        patiently(lambda before=before: checkpointed_ns() != before, pause=0.1, what="a checkpoint")
    rule.unlink()
    patiently(lambda: "Input/output error" in node.log_since_start(), pause=0.1, what="the failure of the directory")
    cluster.kill(1)
    cluster.start([1])
    cluster.stop(1)
    assert is_on_the_disk(segment)


@pytest.mark.slow
@pytest.mark.old_release(19)
def test_releases_take_turns_on_one_directory(disk_cluster, fs, fluxmq, old_fluxmq):
    """The older release does not keep the marks of syncs, so what it leaves must not pass for confirmed."""
    cluster = disk_cluster(1, {"log.flush.offset.checkpoint.interval.ms": 3600000}, metadata_dir=True,
                           fluxmq=old_fluxmq)
    cluster.start()
    cluster.create("t", 1, 1)
    node, disk, batches = cluster.nodes[1], cluster.disks[1][0], 0
    for binary, rewrites in (fluxmq, True), (old_fluxmq, True), (fluxmq, True), (fluxmq, False):
        fill(cluster, 40)
        batches += 40
        cluster.kill(1)
        node.binary = str(Path(binary).resolve())
        disk.sync()
        disk.reset_counters()
        cluster.start()
        patiently(lambda end=batches: fetch(node).high_watermark == end, what="all records")
        disk.sync()
        assert (disk.counters().written_bytes >= 40 * BATCH_BYTES) == rewrites
        assert "may be missing" not in node.log_since_start()


def test_a_sole_replica_shows_no_early_end(disk_cluster):
    cluster, disk = filled_node(disk_cluster, 10, {"flush.messages": "1"})
    cluster.kill(1)
    disk.set(latency_ms=10, flush_ms=40)
    cluster.start()
    got = patiently(lambda: (got := fetch(cluster.nodes[1])).error == 0 and got, what="a response")
    assert got.high_watermark == 10


def test_a_leader_without_its_follower_shows_no_early_end(cluster):
    """The last batch is not committed, but after the restart the leader cannot know that."""
    cluster.create("t", -1, -1, {"min.insync.replicas": "2"}, replicas=[[1, 2]])
    fill(cluster, 3)
    cluster.stop(2)
    with cluster.nodes[1].connect() as conn:
        wire.produce(conn, "t", 0, wire.encode_batch([(None, b"last", ())]), acks=1)
    assert fetch(cluster.nodes[1], 3).error == 0
    cluster.stop(1)
    cluster.start([1])
    patiently(lambda: fetch(cluster.nodes[1]).records, what="the records below the high watermark")
    for options in ({"version": 4}, {"isolation": 1}, {"max_wait_ms": 50, "min_bytes": 1}, {"session_epoch": 0}):
        assert fetch(cluster.nodes[1], 3, **options).error == NOT_LEADER_OR_FOLLOWER
    cluster.start([2])
    patiently(lambda: fetch(cluster.nodes[1], 4).high_watermark == 4, what="the true end")
