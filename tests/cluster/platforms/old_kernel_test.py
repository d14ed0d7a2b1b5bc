"""Nodes work on Linux 4.18, and take each fallback of docs/internals/platforms.md.

tests/support/preload/old_kernel.c gives them that kernel's answers. The kernel below it stays the machine's.
"""

import os
import re
import subprocess
import tempfile

import pytest

from tests.cluster.platforms.preloaded import Preloaded
from tests.cluster.platforms.written import Written, evict
from tests.cluster.tier.faulty_store import FaultyStore
from tests.cluster.tier.reading import offload
from tests.cluster.tier.tiered_cluster import TieredCluster
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

FILE_SYSTEM = subprocess.check_output(["stat", "-f", "-c", "%T", tempfile.gettempdir()], text=True).strip()
needs_a_disk = pytest.mark.skipif(FILE_SYSTEM not in ("ext2/ext3", "xfs"), reason="it needs ext4 or XFS")


@pytest.fixture
def kernel(tmp_path):
    return Preloaded("old_kernel", tmp_path)


@needs_a_disk
def test_a_cluster_keeps_its_records_through_kills(fluxmq, kernel):
    with Cluster(fluxmq=fluxmq, environment=kernel.environment, properties={"io.uring.enable": "true"}) as c:
        c.start()
        assert re.search("runs without io_uring.*Function not implemented", c.nodes[1].log_since_start())
        c.create("t", replicas=[[1, 2, 3]], configs={"segment.bytes": 2 << 20} | UNSYNCED)
        c.create("flushed", replicas=[[1, 2, 3]], configs={"flush.messages": 1, "min.insync.replicas": 2})
        log, flushed = Written("t"), Written("flushed")
        log.write(c.nodes[1], batches=250, value_bytes=20_000)
        flushed.write(c.nodes[1], batches=5)

        def has_loaded_a_segment():
            """Read-ahead can be faster than a busy worker, and then the node has nothing to load."""
            evict(c.nodes[1])
            log.await_on(*c.nodes.values())
            return "cachestat refused" in kernel.notes()

        patiently(has_loaded_a_segment, what="a cold read that is refused cachestat()")

        c.kill(3)
        c.start([3])
        assert re.search(r"may be missing: .* that needs .*Linux 5\.\d or later", c.nodes[3].log_since_start())
        c.wait_in_sync()

        # The replicas of `flushed` have synced all that they acknowledged, so they need not wait for their leader.
        log.write(c.nodes[1], batches=5)
        flushed.write(c.nodes[1], batches=5)
        for i in c.nodes:
            c.pause(i)
        for i in c.nodes:
            c.kill(i)
        c.start([2, 3])
        patiently(lambda: c.leader("flushed") in (2, 3), what="a new leader of the topic with flush.messages=1")
        flushed.await_on(c.nodes[2], c.nodes[3])
        c.start([1])
        c.wait_in_sync()
        log.await_on(*c.nodes.values())
        subprocess.run([fluxmq, "status", "--bootstrap-server", c.bootstrap], env=os.environ | kernel.environment,
                       timeout=60, check=True)


def test_a_stop_syncs_each_log(fluxmq, kernel):
    """On a later kernel, one syncfs() would cover these logs. That of Linux 4.18 reports no failed write."""
    logs = [Written("t", partition) for partition in range(40)]
    with Broker(fluxmq=fluxmq, environment=kernel.environment) as node:
        with node.start().connect() as conn:
            wire.create_topics(conn, [wire.Topic("t", len(logs))])
        for log in logs:
            log.write(node)
        assert node.stop() == 0
        assert "syncfs" not in kernel.notes()
        assert kernel.notes() >= {f"t-{log.partition} synced" for log in logs}
        node.start()
        assert "may be missing" not in node.log_since_start()
        for log in logs:
            log.await_on(node)


def test_descriptors_are_counted(fluxmq, kernel):
    with Broker(fluxmq=fluxmq, environment=kernel.environment) as node:
        node.start()
        # The scrape has its own connection.
        patiently(lambda: node.metric("process_open_fds") - 1 == len(os.listdir(f"/proc/{node.pid}/fd")),
                  pause=0.1, what="the number of open descriptors")
    assert "descriptors listed" in kernel.notes()


def test_tiered_records_are_read(fluxmq, kernel):
    with FaultyStore() as bucket, TieredCluster(bucket, fluxmq=fluxmq, environment=kernel.environment) as c:
        c.start()
        c.create_tiered("t")
        c.fill("t", mib=3)
        offload(c)
        c.check_readable("t")
    assert "MADV_POPULATE_WRITE refused" in kernel.notes()
