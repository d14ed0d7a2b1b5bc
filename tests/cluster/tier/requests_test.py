"""Counts the requests with which one GiB is uploaded and read back. docs/operate/tiered-storage.md has the figures."""

from collections import Counter
from collections.abc import Callable

import pytest

from tests.cluster.tier.tiered_cluster import BATCHES_IN_A_MIB, TieredCluster, filled_batch
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

GIB = 1 << 30


@pytest.mark.slow
def test_requests_for_one_gib(tiered: TieredCluster, record_property: Callable[[str, str], None]) -> None:
    def take_counts() -> Counter[str]:
        counts = Counter(call.operation for call in tiered.store.calls)
        tiered.store.calls.clear()
        return counts

    def has_stored_all_heads() -> bool:
        return len(tiered.store.keys("/heads/")) == len(tiered.store.keys(r"\.manifest$"))

    tiered.create_tiered("t", configs={"segment.bytes": GIB})
    batch = filled_batch(b"x")
    with tiered.nodes[1].connect() as conn:
        for _ in range(1024 * BATCHES_IN_A_MIB):
            wire.produce(conn, "t", 0, batch)
    tiered.patience = 600
    local_start = tiered.wait_offloaded("t")
    patiently(has_stored_all_heads)
    upload = take_counts()

    offset = 0
    with tiered.nodes[1].connect() as conn:
        while offset < local_start:
            (answer,) = wire.fetch(conn, [("t", [(0, offset)])], max_wait_ms=500, min_bytes=1, partition_bytes=1 << 20)
            assert not answer.error
            offset = wire.split_batches(answer.records)[-1].last_offset + 1 if answer.records else offset
    read = take_counts()
    record_property("note", f"upload: {dict(upload)}; read: {dict(read)}")
    assert upload.total() <= 150 and read.total() <= 450
