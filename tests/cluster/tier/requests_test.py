"""Counts the requests of a large upload and of small ones. docs/reference/bucket.md has the figures."""

import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.tier.tiered_cluster import BATCHES_IN_A_MIB, LATEST_TIERED, TieredCluster, filled_batch
from tests.support.harness.cluster import BY_TIMESTAMPS
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

GIB = 1 << 30


@pytest.mark.slow
@pytest.mark.alone  # A task stores a manifest after TIER_TASK_SLICE_NS, so a slower upload takes more requests.
def test_requests_for_one_gib(tiered: TieredCluster, record_property: Callable[[str, str], None]) -> None:
    def take_counts() -> Counter[str]:
        counts = Counter(call.operation for call in tiered.store.calls)
        tiered.store.calls.clear()
        return counts

    def has_stored_all_heads() -> bool:
        return len(tiered.store.keys("/heads/")) == len(tiered.store.keys(r"\.manifest$"))

    tiered.create_tiered("t", configs={"segment.bytes": GIB, "local.retention.bytes": -2})
    batch = filled_batch(b"x")
    with tiered.nodes[1].connect() as conn:
        for _ in range(1024 * BATCHES_IN_A_MIB):
            wire.produce(conn, "t", 0, batch)
    tiered.patience = 600
    local_start = max(int(Path(path).stem) for path in tiered.nodes[1].segments())
    patiently(lambda: tiered.offset("t", LATEST_TIERED) == local_start - 1 and has_stored_all_heads(), 600)
    upload = take_counts()
    tiered.ask(lambda conn: wire.set_topic_configs(conn, "t", {"local.retention.bytes": "1"}))
    tiered.wait_offloaded("t", above=local_start)
    patiently(has_stored_all_heads)
    take_counts()

    offset = 0
    with tiered.nodes[1].connect() as conn:
        while offset < local_start:
            (answer,) = wire.fetch(conn, [("t", [(0, offset)])], max_wait_ms=500, min_bytes=1, partition_bytes=1 << 20)
            assert not answer.error
            offset = wire.split_batches(answer.records)[-1].last_offset + 1 if answer.records else offset
    read = take_counts()
    record_property("note", f"upload: {dict(upload)}; read: {dict(read)}")
    assert upload.total() <= 150 and read.total() <= 450


def test_requests_for_quiet_uploads(start_tiered, bucket, record_property) -> None:
    """A day is 6 s here, with its 24 hourly uploads. A slower machine has more days, and so more sweeps."""
    uploads, day_s = 24, 6
    c = start_tiered(properties={"remote.log.delete.delay.ms": day_s * 1000})
    c.create_tiered("t", configs={"local.retention.ms": 1})

    def upload() -> None:
        heads = bucket.count("PUT", "/heads/")
        c.fill("t", mib=0)
        patiently(lambda: bucket.count("PUT", "/heads/") > heads, pause=0.01, what="an upload")
        time.sleep(day_s / uploads / 2)

    while not bucket.count("DELETE"):
        upload()
    bucket.calls.clear()
    began, old_keys = time.monotonic(), len(bucket.keys())
    for _ in range(uploads):
        upload()
    calls, seconds = list(bucket.calls), time.monotonic() - began
    counts = Counter(call.operation for call in calls)
    record_property("note", f"{len(calls) / uploads:.1f} requests for each upload: {dict(counts)} in {seconds:.1f} s")

    sweeps, idle_checks = 2 + int(4 * seconds / day_s), 1 + int(seconds / 2)
    assert counts["PUT"] == 3 * uploads
    assert counts["GET"] <= 3 * uploads + 4 * sweeps + idle_checks
    assert counts["LIST"] <= uploads + 3 * sweeps
    assert counts["DELETE"] <= 2 * uploads + old_keys


def test_an_expiry_shares_the_manifest_of_a_near_upload(tiered: TieredCluster) -> None:
    """The next upload is due in ten minutes, which is within a hundredth of retention.ms."""
    day_ms, expiry_s = 86_400_000, time.time() + 8
    tiered.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": day_ms, "local.retention.ms": 600_000})
    old_end = tiered.fill("t", mib=15 / BATCHES_IN_A_MIB, timestamp_ms=int(expiry_s * 1000) - day_ms)
    tiered.fill("t", mib=0)
    patiently(lambda: tiered.store.keys("/heads/"), what="the first upload")
    tiered.store.calls.clear()
    time.sleep(max(expiry_s - time.time(), 0) + 1)
    assert not tiered.store.count("PUT", "manifest") and tiered.offset("t", wire.EARLIEST) == 0
    tiered.fill("t", mib=1)
    patiently(lambda: tiered.offset("t", wire.EARLIEST) == old_end, what="retention")
    assert tiered.store.count("PUT", "manifest") == 1
