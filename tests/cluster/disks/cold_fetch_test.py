"""Records that must come from a disk delay no other partition, and `status` names a follower that cannot catch up."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.operations.outage_views_test import status_says
from tests.support.harness.block_device import FAST, SCALED, STALL_S_MAX
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

pytestmark = pytest.mark.root

SMALL = wire.encode_batch([(None, b"x", ())])
LARGE = wire.encode_batch([(None, os.urandom(250_000), ())])
# Rolled segments are not mapped, so they can be evicted.
SEGMENTS = {"segment.bytes": str(1 << 20), "min.insync.replicas": "1"}


def write(c, topic, batch, partition=0, count=1):
    c.ask(lambda conn: [wire.produce(conn, topic, partition, batch) for _ in range(count)], [1])


def add_follower(c, topic, partitions):
    response = c.ask(lambda conn: schema.call(conn, "AlterPartitionReassignments", 0, {"TimeoutMs": 30000, "Topics": [
        {"Name": topic, "Partitions": [{"PartitionIndex": p, "Replicas": [1, 2]} for p in range(partitions)]}]}))
    assert not any(p["ErrorCode"] for p in [response, *response["Responses"][0]["Partitions"]])


def is_copied(c, topic):
    return all(len(p.isr) == 2 for p in c.partitions([topic]).values())


def start_with_cold_topic(disk_cluster, nodes):
    """Node 1 has `old` in its first directory, whose reads hang, and `quiet` in its second."""
    c = disk_cluster(nodes, log_dirs=2, metadata_dir=True, workers=1)  # one Fetch has both topics
    c.start()
    c.create("old", replicas=[[1]], configs=SEGMENTS)
    write(c, "old", LARGE, count=16)
    c.create("quiet", replicas=[list(c.nodes)], configs={"min.insync.replicas": str(nodes)})
    disk = c.disks[1][0]
    disk.evict()
    disk.set(read_ms=STALL_S_MAX * 1000)
    return c, disk


def test_a_follower_replicates_while_a_cold_read_hangs(disk_cluster):
    c, disk = start_with_cold_topic(disk_cluster, 2)
    add_follower(c, "old", 1)
    patiently(lambda: disk.counters().waiting > 0, what="a cold read")
    for _ in range(5):
        write(c, "quiet", SMALL)
    assert not is_copied(c, "old")
    disk.set(read_ms=0)
    patiently(lambda: is_copied(c, "old"), what="the copy")


def test_a_consumer_gets_warm_records_while_a_cold_read_hangs(disk_cluster):
    c, disk = start_with_cold_topic(disk_cluster, 1)
    with c.nodes[1].connect() as conn:
        def fetch(offset):
            found = wire.fetch(conn, [("old", [(0, 0)]), ("quiet", [(0, offset)])], max_wait_ms=60000, min_bytes=1)
            assert not any(p.error for p in found)
            return [p.topic for p in found if p.records]

        for offset in range(5):
            write(c, "quiet", SMALL)
            assert fetch(offset) == ["quiet"]
        disk.set(read_ms=0)
        assert fetch(5) == ["old"]


@pytest.mark.slow
@pytest.mark.alone  # The producer must reach its rate.
def test_status_names_a_follower_that_cannot_catch_up(disk_cluster, fs):
    """The leader writes 60 % of its disk's bandwidth, so it cannot also read more than that."""
    c = disk_cluster(2, metadata_dir=True)
    c.start()
    c.create("busy", replicas=[[1]] * 2, configs=SEGMENTS | {"segment.bytes": str(32 << 20)})
    for partition in range(2):
        write(c, "busy", LARGE, partition, 800)
    disk, is_over = c.disks[1][0], threading.Event()
    disk.evict()
    disk.set(**SCALED)

    def produce():
        began, interval_s = time.monotonic(), len(LARGE) / (0.6 * SCALED["mb_per_s"] * 1e6)
        for n in range(int(120 / interval_s)):
            if is_over.wait(began + n * interval_s - time.monotonic()):
                return
            write(c, "busy", LARGE, n % 2)

    with ThreadPoolExecutor(1) as pool:
        producer = pool.submit(produce)
        try:
            add_follower(c, "busy", 2)
            print(status_says(c.nodes[2], 0, "node 1 reports that node 2 is losing ground",
                              f"disk under {c.nodes[1].log_dirs[0]} is too busy to read faster than it writes",
                              "busy.*node 2 is losing ground"))
        finally:
            is_over.set()
        producer.result()
    disk.set(**FAST)
    patiently(lambda: is_copied(c, "busy"), what="the copy")
    patiently(lambda: "losing ground" not in status_says(c.nodes[2], 0), what="the end of the report")
