"""The journal makes the small records of many partitions durable with one write, and the tools know it."""

import contextlib
import itertools
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.disks.power_cut_test import lost
from tests.runner.options import Option
from tests.support.harness.block_device import CLOUD
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import kafka as wire

OPTIONS = {"cuts": Option(2, "the number of power cuts")}

RECORDS = 300  # They fill more than one step of preallocation.
PARTITIONS = 12
WRITES = "fluxmq_log_journal_writes_total"


def write(conn, partition, acknowledged, value):
    answer = wire.produce(conn, "t", partition, wire.encode_batch([(None, value, ())]))
    acknowledged[partition].append((answer.base_offset, value))


def start_journal(cluster, partitions):
    """Creates the topic "t" on a single node, and writes to it until the journal takes its records."""
    cluster.start()
    cluster.create("t", partitions, 1)
    cluster.wait_serving()
    node, acknowledged = cluster.nodes[1], {p: [] for p in range(partitions)}
    with node.connect() as conn:
        def uses_journal():
            """a write of the journal for each partition"""
            before = node.metric(WRITES)
            for p in acknowledged:
                write(conn, p, acknowledged, os.urandom(200))
            return node.metric(WRITES) >= before + partitions
        patiently(uses_journal)
    return node, acknowledged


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


@pytest.mark.light
def test_a_purge_erases_the_journals_copy(fluxmq):
    with Cluster(1, fluxmq=fluxmq, workers=1) as cluster:
        node, acknowledged = start_journal(cluster, 1)
        journal, secret = Path(node.log_dirs[0]) / "fluxmq-journal", acknowledged[0][-1][1]
        assert secret in journal.read_bytes()
        assert tool(node, "topic", "delete", "t", "--purge", "--yes", "-b", node.bootstrap).returncode == 0
        patiently(lambda: not journal.exists(), what="the journal's removal")


def keep_writing(cluster, partition, acknowledged, stop):
    """Tries each node in turn. Some batches are too large for the journal."""
    for node in itertools.cycle(cluster.nodes.values()):
        with contextlib.suppress(OSError, wire.WireError, wire.KafkaError), node.connect() as conn:
            for count in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
                write(conn, partition, acknowledged, os.urandom(70000 if count % 50 == 0 else 100 * (partition + 1)))
        if stop.wait(0.02):
            return


def cut_while_the_journals_are_written(cluster, acknowledged, **how):
    stop = threading.Event()
    with ThreadPoolExecutor(len(acknowledged)) as pool:
        writers = [pool.submit(keep_writing, cluster, p, acknowledged, stop) for p in acknowledged]
        try:
            patiently(lambda: all(node.metric(WRITES) > 20 for node in cluster.nodes.values()), what="all journals")
            cluster.power_cut(**how)
        finally:
            stop.set()
    for writer in writers:
        writer.result()


def run_cuts(disk_cluster, options):
    cluster = disk_cluster(3, disk=CLOUD | {"flush_ms": 2, "write_cache": True})
    cluster.start()
    cluster.create("t", PARTITIONS, 3, {"segment.bytes": str(1 << 20)})
    acknowledged = {p: [] for p in range(PARTITIONS)}
    for cut in range(options.cuts):
        cut_while_the_journals_are_written(cluster, acknowledged, kept_share=cut % 2 / 2, reboot=cut % 3 != 1)
        cluster.start()
        cluster.wait_in_sync()
        for node in cluster.nodes.values():
            assert node.metric("fluxmq_last_known_elections_total") == 0
            assert "cannot be replayed" not in node.log_since_start()
    assert eventually(lambda: not lost(cluster, acknowledged), pause=0.2), lost(cluster, acknowledged)


@pytest.mark.root
def test_a_blackout_loses_nothing_and_needs_no_last_known_election(disk_cluster, fs, options):
    run_cuts(disk_cluster, options)


@pytest.mark.root
@pytest.mark.slow
@pytest.mark.parametrize("options", [{"cuts": 50}], ids=["fifty"], indirect=True)
def test_many_blackouts(disk_cluster, fs, options):
    run_cuts(disk_cluster, options)
