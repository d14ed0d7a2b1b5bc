"""The kernel makes no thread wait for dirty pages, and the meta thread does not wait for its disk."""

import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root


def stacks(node, name=""):
    """Returns the kernel stacks of the node's threads that have this in their names."""
    found = []
    for task in Path(f"/proc/{node.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if name in (task / "comm").read_text():
                found.append((task / "stack").read_text())
    return found


@pytest.mark.parametrize(("fs", "partitions"), [("ext4", 2), ("xfs", 24)], indirect=["fs"])
def test_a_producer_is_slowed_below_the_dirty_limit(disk_cluster, fs, partitions):
    cluster = disk_cluster(1, metadata_dir=True, disk={"dirty_mb": 12})
    cluster.start()
    cluster.create("t", partitions, 1)
    node, batch = cluster.nodes[1], wire.encode_batch([(None, os.urandom(100000), ())])

    def produce(batches, pause_s=0):
        with node.connect() as conn:
            for i in range(batches):
                wire.produce(conn, "t", i % partitions, batch)
                time.sleep(pause_s)

    produce(100, 0.02)  # Once a second, the node adapts to the number of busy partitions.
    cluster.disks[1][0].set(mb_per_s=5)
    paused = []
    with ThreadPoolExecutor() as pool:
        producer = pool.submit(produce, 250)
        while not paused or not producer.done():
            paused.append(any("balance_dirty_pages" in stack for stack in stacks(node)))
            time.sleep(0.05)
        producer.result()
    print(f"paused in {sum(paused)} of {len(paused)} samples")
    assert sum(paused) < len(paused) / 5


def test_the_meta_thread_does_not_wait_for_an_append(disk_cluster, fs):
    """With a short queue that other writes fill, even the submission of a write would wait."""
    cluster = disk_cluster(1, metadata_dir=True)
    cluster.start()
    cluster.create("before", 1, 1)
    node, disk = cluster.nodes[1], cluster.metadata_disks[1]
    Path("/sys/block", disk.device.name, "queue/nr_requests").write_text("4")
    (disk.path / "other").write_bytes(bytes(8 << 20))
    with ThreadPoolExecutor() as pool:
        with disk.stalled():
            pool.submit(disk.sync)
            patiently(lambda: disk.counters().waiting, what="a request")
            creation = pool.submit(cluster.create, "during", 1, 1)
            patiently(lambda: any("pwritev" in stack or "io_submit" in stack for stack in stacks(node)),
                      what="an append that waits")
            patiently(lambda: any("epoll" in stack for stack in stacks(node, "meta")), 30, what="an idle meta thread")
            assert not creation.done()
        creation.result()


def test_the_meta_thread_does_not_wait_for_a_vote(disk_cluster):
    """The election cannot end without the stalled voter, which must neither hang nor vote before its disk returns."""
    def term(i):
        return cluster.nodes[i].metric("kafka_server_raft_metrics_current_epoch")

    cluster = disk_cluster(3, metadata_dir=True)
    cluster.start()
    leader = cluster.raft_leader()
    sick = leader % 3 + 1
    before = term(leader)
    with cluster.metadata_disks[sick].stalled():
        cluster.kill(leader)
        patiently(lambda: term(sick) > before, pause=0.1, what="a new term on the stalled voter")
        patiently(lambda: any("epoll" in stack for stack in stacks(cluster.nodes[sick], "meta")), 30,
                  what="an idle meta thread")
    cluster.create("after", 1, 1)
