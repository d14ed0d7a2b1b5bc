"""remote.log.cache.bytes bounds the memory of all readers together, and none of them starves."""

import socket
import time
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from tests.cluster.tier.reading import DATA, PATIENT, fetch, fetch_request, offload, partitions_of
from tests.cluster.tier.tiered_cluster import MIB, TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

Start = Callable[..., TieredCluster]
CACHE_BYTES = "fluxmq_tier_cache_bytes"
BATCH_OFFSETS, BLOCK_OFFSETS = 4, 60
LEASE_IDLE_S = 1  # TIER_LEASE_IDLE_NS


@pytest.mark.parametrize("early", [0, 20], ids=["together", "second-wave"])
def test_a_hundred_readers_share_a_small_cache(start_tiered: Start, early: int) -> None:
    """In the second wave, the manifests of most readers arrive when ranges have filled the cache (TC2)."""
    readers, limit = 100, 2 * MIB
    c = start_tiered(properties={"remote.log.cache.bytes": limit, "remote.fetch.max.wait.ms": 100})
    c.create_tiered("t", readers, {"local.retention.ms": 100})
    ends = [c.fill("t", mib=3 / 16, partition=i) for i in range(readers)]
    patiently(lambda: all(c.offset("t", -4, i) == ends[i] for i in range(readers)), pause=0.2)
    objects, node, offsets = len(c.store.keys(DATA)), c.nodes[1], [0] * readers
    asked_at: dict[int, float] = {}  # when the request with the reader's last batch was sent
    paused = []
    with ExitStack() as stack:
        conns = [stack.enter_context(node.connect()) for _ in range(readers)]

        def one_batch_for_each(count: int = readers) -> bool:
            began = time.monotonic()
            behind = [i for i in range(count) if offsets[i] < ends[i]]
            for i in behind:
                schema.send(conns[i], "Fetch", 12, fetch_request({("t", i): offsets[i]}, {"PartitionMaxBytes": 1}))
            assert node.metric(CACHE_BYTES) <= limit
            for i in behind:
                for batch in partitions_of(schema.receive(conns[i]))["t", i]["Batches"]:
                    assert (batch.base_offset, batch.crc) == (offsets[i], c.written["t", i][offsets[i]])
                    offsets[i] += BATCH_OFFSETS
                    if time.monotonic() - asked_at.get(i, time.monotonic()) >= LEASE_IDLE_S:
                        paused.append(i)
                    asked_at[i] = began
            return not behind

        patiently(lambda: one_batch_for_each(early) or any(offsets), timeout=120)
        patiently(one_batch_for_each, timeout=120)
    assert node.metric(CACHE_BYTES) > 0
    # A footer and a range of each, and a few repetitions. On a busy machine, a reader may also lose its range's lease.
    assert c.store.count("GET", DATA) <= 3 * objects + len(paused)


def test_a_client_that_does_not_read_loses_its_connection(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT | {"remote.log.cache.bytes": 2 * MIB})
    c.create_tiered("t")
    c.fill("t", mib=3.5)
    offload(c)
    node = c.nodes[1]
    with node.connect() as stuck, node.connect() as conn:
        stuck.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        for _ in range(50):  # more than the sockets' buffers take
            schema.send(stuck, "Fetch", 12, fetch_request({("t", 0): 0}))

        def is_closed() -> bool:
            """Each of the two ranges fits only if the stuck client's has left the cache."""
            for block in (1, 2):
                assert fetch(conn, block * BLOCK_OFFSETS)["Batches"]
                assert node.metric(CACHE_BYTES) <= 2 * MIB
            return "the client does not read a response" in node.log_since_start()

        patiently(is_closed)


def test_a_batch_larger_than_the_cache_is_readable(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT | {"remote.log.cache.bytes": MIB})
    c.create_tiered("t", configs={"max.message.bytes": 3 * MIB, "segment.bytes": 2 * MIB})
    batch = wire.encode_batch([(None, bytes(3 * MIB // 2), ())])
    with c.nodes[1].connect() as conn:
        for _ in range(3):
            wire.produce(conn, "t", 0, batch)
        assert offload(c) == 2
        for offset in (0, 1):
            (served,) = fetch(conn, offset)["Batches"]
            assert (served.base_offset, served.data[16:]) == (offset, batch[16:])
    patiently(lambda: c.nodes[1].metric(CACHE_BYTES) <= MIB)
