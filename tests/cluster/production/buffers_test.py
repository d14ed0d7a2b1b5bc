"""A leader and a follower reuse their large receive buffers, and free them when the load has ended."""

from pathlib import Path

from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

BATCH = wire.encode_batch([(None, bytes(6 << 20), ())])
PAGES = len(BATCH) // 4096
ROUNDS = 12


def page_faults(node):
    return int(Path(f"/proc/{node.pid}/stat").read_text().rsplit(")", 1)[1].split()[7])


def test_large_buffers_are_reused_and_freed(fluxmq):
    with Cluster(2, fluxmq=fluxmq, workers=1) as cluster:
        cluster.start()
        cluster.create("t", replicas=[[1, 2]], configs={"max.message.bytes": str(8 << 20), "min.insync.replicas": "2"})
        cluster.wait_in_sync()
        nodes = list(cluster.nodes.values())
        with nodes[0].connect() as conn:
            wire.produce(conn, "t", 0, BATCH)
            before = [page_faults(node) for node in nodes]
            for _ in range(ROUNDS):
                wire.produce(conn, "t", 0, BATCH)
            faults = [page_faults(node) - count for node, count in zip(nodes, before, strict=True)]
            assert max(faults) < PAGES * ROUNDS // 4
            busy_kb = [node.rss_kb() for node in nodes]

            def freed():
                """both nodes free their buffers"""
                return all(node.rss_kb() < kb - 5000 for node, kb in zip(nodes, busy_kb, strict=True))
            patiently(freed, cluster.patience)
