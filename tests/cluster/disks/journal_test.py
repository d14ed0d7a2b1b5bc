"""The journal makes the small records of many partitions durable with one write, and the tools know it."""

import contextlib
import itertools
import os
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.disks.blackout_clients import Pipeline, Queue
from tests.cluster.disks.power_cut_test import lost
from tests.runner.options import Option
from tests.support.harness.block_device import BLOCK_BYTES, CLOUD
from tests.support.harness.cluster import UNSYNCED_NODE, Cluster
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import kafka as wire

OPTIONS = {"cuts": Option(2, "the number of power cuts"),
           "opt_out": Option(False, "let the nodes opt out of synced writes; the blackouts must find losses and fail")}

RECORDS = 300  # They fill more than one step of preallocation.
PARTITIONS = 12
WRITES = "fluxmq_log_journal_writes_total"
FRAME_HEADER = struct.Struct(">4sIIQQ")  # up to the sequence
FLUSH_MS = 2
SLOW_FLUSH_MS = 15  # Before a cut, so that frames are long, and most of the time one waits for its flush.
KEPT_SHARES = (0.5, 0.1, 0.5, 0.9)  # of the blocks that no flush has covered


def write(conn, partition, acknowledged, value):
    answer = wire.produce(conn, "t", partition, wire.encode_batch([(None, value, ())]))
    acknowledged[partition].append((answer.base_offset, value))


def write_through_journal(node, partitions):
    """Writes to the topic "t" until the journal takes its records."""
    acknowledged = {p: [] for p in range(partitions)}
    with node.connect() as conn:
        def uses_journal():
            """a write of the journal for each partition"""
            before = node.metric(WRITES)
            for p in acknowledged:
                write(conn, p, acknowledged, os.urandom(200))
            return node.metric(WRITES) >= before + partitions
        patiently(uses_journal)
    return acknowledged


def start_journal(cluster, partitions):
    """Creates the topic "t" on a single node."""
    cluster.start()
    cluster.create("t", partitions, 1)
    cluster.wait_serving()
    return cluster.nodes[1], write_through_journal(cluster.nodes[1], partitions)


def tool(node, *arguments):
    return subprocess.run([node.binary, *map(str, arguments)], capture_output=True, text=True, check=False)


def segments(node):
    return b"".join(path.read_bytes() for path in Path(node.log_dirs[0]).glob("t-*/*.log"))


@pytest.mark.root
def test_a_small_record_costs_one_write_and_one_flush(disk_cluster, fs):
    cluster = disk_cluster(1, metadata_dir=True, disk={"write_cache": True})
    node, acknowledged = start_journal(cluster, 1)
    disk, costs = cluster.disks[1][0], []
    with node.connect() as conn:
        for _ in range(RECORDS):
            before = disk.counters()
            write(conn, 0, acknowledged, os.urandom(200))
            after = disk.counters()
            costs.append((after.writes - before.writes, after.flushes - before.flushes))
    assert costs.count((1, 1)) > RECORDS * 2 / 3, costs

    cluster.power_cut()
    cluster.start()
    assert eventually(lambda: not lost(cluster, acknowledged), pause=0.2)
    assert not list(disk.path.rglob("*.cut")), "recovery found a torn batch"


def cut_with_journal(disk_cluster):
    """Returns a stopped cluster whose journal has the last record of each partition."""
    cluster = disk_cluster(1, disk={"write_cache": True})
    node, acknowledged = start_journal(cluster, 3)
    cluster.power_cut()
    return cluster, node, acknowledged


@pytest.mark.root
def test_the_tools_replay_the_journal(disk_cluster):
    cluster, node, acknowledged = cut_with_journal(disk_cluster)
    directory = Path(node.log_dirs[0])
    verified = tool(node, "verify", directory)
    assert verified.returncode == 0 and "records of 3 partitions" in verified.stdout, verified
    assert "partition: t-2 " in tool(node, "dump", directory / "fluxmq-journal").stdout
    assert tool(node, "repair", directory).returncode == 0
    assert (directory / "fluxmq-journal").exists(), "repair changed something without --yes"

    repaired = tool(node, "repair", "--yes", directory)
    assert repaired.returncode == 0 and "replayed for 3 partitions" in repaired.stdout, repaired
    assert not (directory / "fluxmq-journal").exists()
    stored = segments(node)
    assert all(value in stored for records in acknowledged.values() for _, value in records)
    cluster.start()
    assert eventually(lambda: not lost(cluster, acknowledged), pause=0.2)


@pytest.mark.root
@pytest.mark.parametrize("damage", ["removed", "overwritten"])
def test_a_damaged_journal_is_reported(disk_cluster, damage):
    cluster, node, acknowledged = cut_with_journal(disk_cluster)
    journal = Path(node.log_dirs[0]) / "fluxmq-journal"
    if damage == "removed":
        journal.unlink()
    else:
        journal.write_bytes(journal.read_bytes().replace(acknowledged[1][-1][1], bytes(200)))
    for command in ("verify", "repair"):
        result = tool(node, command, journal.parent)
        assert result.returncode == 1 and "acknowledged records may be missing" in result.stdout, result
    cluster.start()
    assert "cannot be replayed whole" in node.log_since_start()


@pytest.mark.root
def test_a_partition_that_is_moved_after_a_crash_keeps_its_newest_records(disk_cluster):
    cluster, node, acknowledged = cut_with_journal(disk_cluster)
    old = Path(node.log_dirs[0])
    new = old.with_name("second")
    new.mkdir()
    node.log_dirs.append(str(new))
    (old / "t-1").rename(new / "t-1")
    for command in (["verify"], ["repair"], ["repair", "--yes"]):
        result = tool(node, *command, old)
        assert result.returncode == 1 and "newest records of t-1" in result.stdout + result.stderr, result
    cluster.start()
    assert "t-1 is offline: it was moved here after a crash" in node.log_since_start()
    cluster.stop(1)
    cluster.start()
    assert eventually(lambda: not lost(cluster, acknowledged), pause=0.2)


@pytest.mark.light
def test_a_purge_erases_the_journals_copy(fluxmq):
    with Cluster(1, fluxmq=fluxmq, workers=1) as cluster:
        node, acknowledged = start_journal(cluster, 1)
        journal, secret = Path(node.log_dirs[0]) / "fluxmq-journal", acknowledged[0][-1][1]
        assert secret in journal.read_bytes()
        assert tool(node, "topic", "delete", "t", "--purge", "--yes", "-b", node.bootstrap).returncode == 0
        patiently(lambda: not journal.exists(), what="the journal's removal")


@pytest.mark.light
def test_only_a_later_purge_erases_a_damaged_journal(fluxmq):
    def purge(topic):
        cluster.create(topic, 1, 1)
        assert tool(node, "topic", "delete", topic, "--purge", "--yes", "-b", node.bootstrap).returncode == 0

    with Cluster(1, fluxmq=fluxmq, workers=1) as cluster:
        node, _ = start_journal(cluster, 1)
        journal = Path(node.log_dirs[0]) / "fluxmq-journal"
        damaged = journal.with_suffix(".damaged")
        purge("earlier")
        patiently(lambda: not journal.exists(), what="the journal's removal")
        write_through_journal(node, 1)
        cluster.kill(1)
        os.truncate(journal, 1 << 20)
        cluster.start()
        cluster.wait_serving()
        write_through_journal(node, 1)
        assert not eventually(lambda: not damaged.exists(), timeout=2)
        purge("later")
        patiently(lambda: not damaged.exists(), what="the damaged journal's removal")


class Writer:
    """Most of its batches make a frame of several blocks, which can tear. Some are too large for the journal."""

    def __init__(self, partition, acknowledged):
        self.partition, self.acknowledged, self.steps = partition, acknowledged, 0

    def work(self, conn, stop):
        while not stop.is_set():
            size = 70000 if self.steps % 50 == 49 else 600 * self.partition + 100
            write(conn, self.partition, self.acknowledged, os.urandom(size))
            self.steps += 1


def keep_working(cluster, client, stop):
    """Tries each node in turn."""
    for node in itertools.cycle(cluster.nodes.values()):
        with contextlib.suppress(OSError, wire.WireError, wire.KafkaError), node.connect() as conn:
            client.work(conn, stop)
        if stop.wait(0.02):
            return


def set_flush_time(cluster, flush_ms):
    for disk in cluster.all_disks():
        disk.set(flush_ms=flush_ms)


def cut_under_load(cluster, clients, frames, **how):
    """The power fails when each journal has had so many writes, and each client has made steps since."""
    stop = threading.Event()
    with ThreadPoolExecutor(len(clients)) as pool:
        workers = [pool.submit(keep_working, cluster, client, stop) for client in clients]
        try:
            patiently(lambda: all(node.metric(WRITES) >= frames for node in cluster.nodes.values()), pause=0.1,
                      what="all journals")
            set_flush_time(cluster, SLOW_FLUSH_MS)
            wanted = {client: client.steps + 3 for client in clients}
            patiently(lambda: all(client.steps >= steps for client, steps in wanted.items()), what="all clients")
            cluster.power_cut(**how)
        finally:
            stop.set()
    set_flush_time(cluster, FLUSH_MS)
    for worker in workers:
        worker.result()


def has_torn_frame(node):
    """It does not see a torn frame whose first block is lost."""
    data = (Path(node.log_dirs[0]) / "fluxmq-journal").read_bytes()
    headers = [(FRAME_HEADER.unpack_from(data, at), at) for at in range(0, len(data), BLOCK_BYTES)
               if data.startswith(b"FMJ1", at)]
    (_, crc, size, _, _), at = max(headers, key=lambda found: found[0][-1])
    return wire.crc32c(data[at + 8:at + size]) != crc


def run_cuts(disk_cluster, options):
    """Returns the number of journals whose newest frame a cut has torn."""
    cluster = disk_cluster(3, UNSYNCED_NODE if options.opt_out else {},
                           disk=CLOUD | {"flush_ms": FLUSH_MS, "write_cache": True})
    cluster.start()
    cluster.create("t", PARTITIONS, 3, {"segment.bytes": str(1 << 20)})
    acknowledged = {p: [] for p in range(PARTITIONS)}
    pipeline, queue, torn = Pipeline(cluster), Queue(cluster), 0
    clients = [pipeline, queue, *(Writer(p, acknowledged) for p in acknowledged)]
    for cut in range(options.cuts):
        frames = 600 if cut % 10 == 9 else 20  # With that many, the file grows.
        cut_under_load(cluster, clients, 0 if options.opt_out else frames,
                       kept_share=KEPT_SHARES[cut % len(KEPT_SHARES)], reboot=cut % 3 != 1)
        torn += 0 if options.opt_out else sum(map(has_torn_frame, cluster.nodes.values()))
        cluster.start()
        cluster.wait_in_sync()
        losses = pipeline.losses() + queue.losses()
        assert not losses, f"after cut {cut}: {'; '.join(losses)}"
        for node in cluster.nodes.values():
            assert node.metric("fluxmq_last_known_elections_total") == 0
            assert "replaying the journal" in node.log_since_start()
            assert "cannot be replayed" not in node.log_since_start()
    assert eventually(lambda: not lost(cluster, acknowledged), pause=0.2), lost(cluster, acknowledged)
    print(f"{options.cuts} cuts dropped {sum(disk.counters().dropped_blocks for disk in cluster.all_disks())} blocks "
          f"and tore {torn} frames, and kept {sum(map(len, acknowledged.values()))} records, {pipeline.steps} "
          f"transactions and {len(queue.accepted)} accepted jobs")
    return torn


@pytest.mark.root
def test_a_blackout_loses_nothing_and_needs_no_last_known_election(disk_cluster, fs, options):
    run_cuts(disk_cluster, options)


@pytest.mark.root
@pytest.mark.slow
@pytest.mark.parametrize("options", [{"cuts": 50}], ids=["fifty"], indirect=True)
def test_many_blackouts(disk_cluster, fs, options):
    assert run_cuts(disk_cluster, options) > 0, "no cut has torn a frame"
