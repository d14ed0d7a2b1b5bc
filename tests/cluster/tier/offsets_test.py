"""ListOffsets, OffsetForLeaderEpoch and DeleteRecords on a tiered partition."""

import time
from collections.abc import Callable

from tests.cluster.tier.reading import (
    DATA,
    EARLIEST_PENDING_UPLOAD,
    MAX_TIMESTAMP,
    NONE,
    NOT_LEADER_OR_FOLLOWER,
    OFFSET_NOT_AVAILABLE,
    PATIENT,
    REQUEST_TIMED_OUT,
    epoch_end,
    fetch,
    fetch_request,
    list_offset,
    offload,
    partitions_of,
)
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, LATEST_TIERED, OFFSET_OUT_OF_RANGE, TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

Start = Callable[..., TieredCluster]
NOT_FOUND = (NONE, -1, -1, -1)


def delete_records(conn: wire.Connection, offset: int) -> tuple[int, int]:
    error, low_watermark = wire.delete_records(conn, [("t", [(0, offset)])])["t", 0]
    return error, low_watermark


def test_special_timestamps_and_searches(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT | {"offsets.export.topic": "export"})  # That admits version 0.
    c.create_tiered("t")
    then = int(time.time() * 1000) - 10000
    with c.nodes[1].connect() as conn:
        peak = c.fill("t", mib=0.25, timestamp_ms=then)
        assert list_offset(conn, LATEST_TIERED) == NOT_FOUND
        assert list_offset(conn, EARLIEST_PENDING_UPLOAD) == (NONE, -1, 0, 0)
        after_peak = c.fill("t", mib=0.1, timestamp_ms=then + 900)
        second = c.fill("t", mib=1.2, timestamp_ms=then + 100)
        end = c.fill("t", mib=2, timestamp_ms=then + 200)
        local_start = offload(c)
        assert second < local_start < end

        assert list_offset(conn, wire.EARLIEST) == (NONE, -1, 0, 0)
        assert list_offset(conn, EARLIEST_LOCAL) == (NONE, -1, local_start, 0)
        assert list_offset(conn, LATEST_TIERED) == (NONE, -1, local_start - 1, 0)
        assert list_offset(conn, EARLIEST_PENDING_UPLOAD) == (NONE, -1, local_start, 0)
        assert list_offset(conn, wire.LATEST) == (NONE, -1, end, 0)
        assert list_offset(conn, 0) == (NONE, then, 0, 0)
        assert list_offset(conn, then + 150) == (NONE, then + 900, peak, 0)
        assert list_offset(conn, MAX_TIMESTAMP) == (NONE, then + 900, peak, 0)
        assert list_offset(conn, then + 901) == NOT_FOUND

        assert delete_records(conn, after_peak + 1) == (NONE, after_peak + 1)
        assert list_offset(conn, 0) == (NONE, then + 100, after_peak + 1, 0)
        assert list_offset(conn, then + 150) == (NONE, then + 200, second, 0)
        assert list_offset(conn, MAX_TIMESTAMP) == (NONE, then + 200, second, 0)
        for version in (1, 4):
            assert wire.list_offsets(conn, [("t", [(0, wire.EARLIEST)])], version)["t", 0][2] == after_peak + 1
        v0 = wire.Writer(False).i32(-1).count(1).string("t").count(1).i32(0).i64(wire.EARLIEST).i32(1).bytes()
        r = conn.call(wire.LIST_OFFSETS, 0, v0)
        assert (r.count(), r.string(), r.count(), r.i32(), r.i16(), r.count(), r.i64()) == (
            1, "t", 1, 0, NONE, 1, after_peak + 1)

        c.fill("t", mib=0.1, timestamp_ms=then + 300)
        assert list_offset(conn, then + 250) == list_offset(conn, MAX_TIMESTAMP) == (NONE, then + 300, end, 0)


def test_epochs_that_only_the_manifest_has(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT)
    c.create_tiered("t")
    ends = {}
    for mib in (0.2, 0.2, 2.5):
        end = c.fill("t", mib=mib)
        ends[c.partitions(["t"])["t", 0].leader_epoch] = end
        c.stop(1)
        c.start()
    first, second, third = ends
    local_start = offload(c)
    assert local_start > ends[second]
    with c.nodes[1].connect() as conn:
        c.store.deny("GET")
        assert epoch_end(conn, first) == (NOT_LEADER_OR_FOLLOWER, -1, -1)
        assert epoch_end(conn, third) == (NONE, third, ends[third])
        c.store.heal()
        patiently(lambda: epoch_end(conn, first) == (NONE, first, ends[first]))
        assert epoch_end(conn, second - 1) == (NONE, first, ends[first])
        assert epoch_end(conn, second) == (NONE, second, ends[second])
        assert epoch_end(conn, 1000) == (NONE, -1, -1)

        assert fetch(conn, ends[first], {"LastFetchedEpoch": first})["Batches"][0].leader_epoch == second
        for offset in (ends[first] + 4, local_start, local_start + 1):
            diverged = fetch(conn, offset, {"LastFetchedEpoch": first})
            assert (diverged["DivergingEpoch"], diverged["Batches"]) == ({"Epoch": first, "EndOffset": ends[first]}, [])

        start = ends[first] + 2
        assert delete_records(conn, start) == (NONE, start)
        assert list_offset(conn, wire.EARLIEST) == (NONE, -1, start, second)
        assert epoch_end(conn, first) == (NONE, first, start)


def test_without_the_store_only_searches_fail(start_tiered: Start) -> None:
    c = start_tiered(properties={"remote.fetch.max.wait.ms": 50})
    c.create_tiered("t")
    end = c.fill("t", mib=2.5)
    local_start = offload(c)
    with c.nodes[1].connect() as conn:
        c.store.hang()
        assert list_offset(conn, wire.EARLIEST) == (NONE, -1, 0, -1)
        assert list_offset(conn, LATEST_TIERED) == (NONE, -1, local_start - 1, 0)
        assert list_offset(conn, 0, timeout_ms=100)[0] == REQUEST_TIMED_OUT
        c.store.deny("GET", DATA)
        assert list_offset(conn, 0)[0] == OFFSET_NOT_AVAILABLE

        c.store.hang()
        assert delete_records(conn, end + 1) == (OFFSET_OUT_OF_RANGE, -1)
        assert delete_records(conn, 10) == (NONE, 10)
        assert delete_records(conn, 5) == (NONE, 10)
        assert fetch(conn, 9)["ErrorCode"] == OFFSET_OUT_OF_RANGE
        assert delete_records(conn, local_start + 5) == (NONE, local_start + 5)
        assert fetch(conn, local_start + 4)["ErrorCode"] == OFFSET_OUT_OF_RANGE
        assert fetch(conn, local_start + 5)["Batches"]
        assert list_offset(conn, EARLIEST_PENDING_UPLOAD) == (NONE, -1, local_start + 5, 0)
        assert delete_records(conn, -1) == (NONE, end)
    c.kill(1)
    c.start()
    assert c.offset("t", wire.EARLIEST) == end


def test_idle_partitions_learn_of_a_new_start(tiered: TieredCluster) -> None:
    c = tiered
    c.create_tiered("t")
    end = c.fill("t", mib=2.5)
    offload(c)
    with c.nodes[1].connect() as session, c.nodes[1].connect() as memo, c.nodes[1].connect() as admin:
        opened = schema.call(session, "Fetch", 12, fetch_request({("t", 0): end}, SessionEpoch=0))
        epochs = iter(range(1, 100000))

        def changes() -> dict[tuple[str, int], int]:
            request = fetch_request({}, SessionId=opened["SessionId"], SessionEpoch=next(epochs))
            changed = partitions_of(schema.call(session, "Fetch", 12, request))
            return {place: p["LogStartOffset"] for place, p in changed.items()}

        for _ in range(5):
            assert changes() == {}
            assert fetch(memo, end)["LogStartOffset"] == 0
        assert delete_records(admin, 8) == (NONE, 8)
        assert patiently(changes) == {("t", 0): 8}
        patiently(lambda: fetch(memo, end)["LogStartOffset"] == 8)
