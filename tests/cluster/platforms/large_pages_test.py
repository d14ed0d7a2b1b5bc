"""Nodes work with pages of 64 KiB, and their data does not depend on the page size.

tests/support/preload/large_pages.c plays those pages. A node has a fallback for most calls that fail, so the test also
asserts that no call was misaligned.
"""

from tests.cluster.platforms.preloaded import Preloaded
from tests.cluster.platforms.written import Written, evict
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import patiently

CALLS = {"mmap within a file", "munmap", "madvise", "MADV_DONTNEED", "msync", "mincore"}


def truncate_node_1(c):
    """Node 1 serves records that node 2 lacks, and drops them after an unclean election."""
    c.create("cut", replicas=[[1, 2]], configs={"min.insync.replicas": 1, "unclean.leader.election.enable": "true"})
    log = Written("cut")
    log.write(c.nodes[1], batches=7, value_bytes=10_000)
    assert c.stop(2) == 0
    log.write(c.nodes[1], batches=3, value_bytes=10_000)
    log.await_on(c.nodes[1])
    c.pause(1)
    c.start([2])
    patiently(lambda: c.leader("cut", by=2) == 2, what="an unclean election")
    c.resume(1)
    c.wait_in_sync()
    del log.values[7:]
    log.await_on(c.nodes[1], c.nodes[2])
    return log


def test_pages_of_64_kib(fluxmq, tmp_path):
    pages = Preloaded("large_pages", tmp_path)
    with Cluster(fluxmq=fluxmq, environment=pages.environment) as c:
        c.nodes[3].environment = {}
        c.start()
        # A node maps a segment only if megabytes arrive between two syncs, which is certain only for `unsynced`.
        c.create("unsynced", replicas=[[1, 2, 3]], configs={"segment.bytes": 8 << 20} | UNSYNCED)
        c.create("synced", replicas=[[1, 2, 3]], configs={"segment.bytes": 8 << 20})
        logs = [Written("unsynced"), Written("synced")]
        for log in logs:
            log.write(c.nodes[1], batches=200, value_bytes=1_000)
            log.write(c.nodes[1], batches=500, value_bytes=20_000)
            evict(c.nodes[1])
            log.await_on(*c.nodes.values())
        cut = truncate_node_1(c)

        for i in c.nodes:
            c.kill(i)
        c.nodes[1].environment, c.nodes[3].environment = {}, pages.environment
        c.start()
        c.wait_in_sync()
        for log in logs:
            log.write(c.nodes[c.leader(log.topic)], batches=100, value_bytes=1_000)
            log.await_on(*c.nodes.values())
        cut.await_on(c.nodes[1], c.nodes[2])
        assert [c.stop(i) for i in c.nodes] == [0, 0, 0]
    assert not {event for event in pages.notes() if event.startswith("misaligned")}
    assert pages.notes() >= CALLS
