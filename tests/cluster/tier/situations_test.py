"""Situations in which tiering meets another feature, an unusual topic or an unusual size."""

import json
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from tests.cluster.tier.reading import (
    DATA,
    MAX_TIMESTAMP,
    NONE,
    PATIENT,
    epoch_end,
    fetch,
    fetch_request,
    list_offset,
    offload,
    partitions_of,
)
from tests.cluster.tier.tiered_cluster import (
    EARLIEST_LOCAL,
    LATEST_TIERED,
    MIB,
    OFFSET_OUT_OF_RANGE,
    SHORT_INTERVALS,
    TIERED_TOPIC,
    TieredCluster,
    filled_batch,
)
from tests.support.harness.cluster import BY_TIMESTAMPS
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema, txn

Start = Callable[..., TieredCluster]
BY_TIME = {"local.retention.bytes": -2, "local.retention.ms": 1}
COPY_QUOTA = "remote.log.manager.copy.max.bytes.per.second"
COPY_WINDOW = "remote.log.manager.copy.quota.window.num"
FETCH_QUOTA = "remote.log.manager.fetch.max.bytes.per.second"
BACKLOG, SIZE = "fluxmq_tier_backlog_bytes", "fluxmq_tier_size_bytes"
FAILING = 'fluxmq_tier_failing_partitions{problem="store"}'
BROKER_RESOURCE = 4
HOUR_MS = 3_600_000


def now_ms() -> int:
    return int(time.time() * 1000)


def configure(c: TieredCluster, configs: dict[str, Any], topic: str = "t") -> None:
    c.ask(lambda conn: wire.set_topic_configs(conn, topic, configs))


def configure_cluster(c: TieredCluster, key: str, value: int) -> None:
    response = c.ask(lambda conn: schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": BROKER_RESOURCE, "ResourceName": "", "Configs": [{"Name": key, "Value": str(value)}]}]}))
    assert response["Responses"][0]["ErrorCode"] == NONE


def move(c: TieredCluster, replicas: list[int]) -> None:
    c.ask(lambda conn: wire.alter_reassignments(conn, {("t", 0): replicas}))
    for i in c.running():
        patiently(lambda i=i: list(c.partitions(["t"], by=i)["t", 0].replicas) == replicas, what="the reassignment")


def wait_for_start(c: TieredCluster, offset: int, topic: str = "t") -> None:
    patiently(lambda: c.offset(topic, wire.EARLIEST) >= offset, what=f"a start offset of {offset} in {topic}")


def with_observer(start_tiered: Start, properties: dict[str, Any] | None = None) -> TieredCluster:
    """Node 1 is the only voter."""
    c = start_tiered(properties=properties)
    c.add(2)
    c.start([2])
    return c


# ---- retention ----

def test_a_timestamp_in_the_future_keeps_no_segment_on_the_disk(tiered: TieredCluster) -> None:
    c = tiered
    c.create_tiered("t", configs=BY_TIME | {"message.timestamp.after.max.ms": 1000 * HOUR_MS})
    c.fill("t", mib=0.1, timestamp_ms=now_ms() + 900 * HOUR_MS)
    end = c.fill("t", mib=1.5)
    c.wait_offloaded("t", above=end - 1)
    c.check_readable("t")


def test_a_new_leader_counts_no_byte_twice(start_tiered: Start) -> None:
    """The records are both local and in the bucket, and fill more than half of retention.bytes."""
    c = with_observer(start_tiered)
    c.create_tiered("t", configs={"local.retention.bytes": -2, "retention.bytes": 3 * MIB}, replicas=[[1]])
    end = c.fill("t", mib=2.5)
    patiently(lambda: c.offset("t", LATEST_TIERED) > end // 2, what="the upload")
    move(c, [2])
    patiently(lambda: c.nodes[2].metric(SIZE) > 0, what="the new leader's keeper")
    c.fill("t", mib=0.5)
    patiently(lambda: c.offset("t", LATEST_TIERED) > end, what="the new leader's upload")
    c.check_readable("t")
    c.fill("t", mib=2)
    wait_for_start(c, 1)
    assert len(c.read("t", c.offset("t", wire.EARLIEST))) >= 47  # 3 MiB


@pytest.mark.parametrize("has_objects", [False, True])
@pytest.mark.parametrize("limit", [{"retention.ms": HOUR_MS}, {"retention.bytes": 1}], ids=["ms", "bytes"])
def test_retention_frees_the_disk_without_the_store(tiered: TieredCluster, limit: dict[str, int],
                                                    has_objects: bool) -> None:
    c, then = tiered, now_ms() - 2 * HOUR_MS
    c.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": -1})
    if has_objects:
        c.fill("t", mib=1.2, timestamp_ms=then)
        offload(c)
    c.store.deny()
    old_end = c.fill("t", mib=2, timestamp_ms=then)
    c.fill("t", mib=0.1)
    patiently(lambda: c.nodes[1].metric(FAILING) == 1, what="the failure")
    configure(c, limit)
    start = offload(c)
    assert c.offset("t", wire.EARLIEST) == start <= old_end
    c.fill("t", mib=0.1)
    c.check_readable("t", start=start)
    configure(c, {"retention.bytes": -1})
    c.store.heal()
    c.fill("t", mib=1)
    c.wait_offloaded("t", above=start)
    c.check_readable("t", start=start)
    assert c.nodes[1].metric("fluxmq_tier_gap_partitions") == 0


def test_disabled_copying_keeps_the_records_and_their_retention(tiered: TieredCluster) -> None:
    c = tiered
    c.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": -1})
    old_end = c.fill("t", mib=1.2, timestamp_ms=now_ms() - 2 * HOUR_MS)
    local_start = offload(c)
    configure(c, {"remote.log.copy.disable": "true", "local.retention.bytes": -2})
    c.fill("t", mib=2)
    c.check_readable("t")
    configure(c, {"retention.ms": HOUR_MS})
    wait_for_start(c, local_start)
    assert c.offset("t", wire.EARLIEST) == local_start < old_end
    assert len(c.store.keys(DATA)) == 1
    configure(c, {"remote.log.copy.disable": "false", "local.retention.bytes": 1})
    assert offload(c) > old_end
    c.check_readable("t", start=local_start)


def test_retention_passes_a_transaction_that_holds_up_the_uploads(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT)
    c.create_tiered("t")
    with c.nodes[1].connect() as conn:
        _, producer = patiently(lambda: (result := txn.init(conn, "long"))[0] == NONE and result)
        assert txn.add_partitions(conn, producer, [("t", 0)]) == {("t", 0): NONE}

        def write(sequence: int) -> None:
            batch = filled_batch(b"aborted", producer_id=producer.id, epoch=producer.epoch, sequence=sequence,
                                 attributes=txn.TRANSACTIONAL)
            assert txn.produce_batch(conn, producer, ("t", 0), batch) == NONE

        write(0)
        end = c.fill("t", mib=1.2)
        patiently(lambda: c.nodes[1].metric("fluxmq_tier_backlog_bytes") > 500_000, what="the backlog")
        configure(c, {"retention.bytes": 1})
        start = offload(c)
        assert not c.store.keys(DATA)
        configure(c, {"retention.bytes": -1})
        write(4)
        assert txn.end(conn, producer, commit=False)[0] == NONE
        c.fill("t", mib=1)
        c.wait_offloaded("t", above=end)
        c.check_readable("t", start=start)
        assert [t["ProducerId"] for t in fetch(conn, end, IsolationLevel=1)["AbortedTransactions"]] == [producer.id]


def test_a_backfill_leaves_the_disk_and_stays_in_the_bucket(start_tiered: Start) -> None:
    c = start_tiered(3)
    c.create_tiered("t", configs={"retention.ms": HOUR_MS, "local.retention.ms": 1}, replicas=[[1]])
    end = c.fill("t", mib=1.2, timestamp_ms=now_ms() - 2 * HOUR_MS)
    c.wait_offloaded("t", above=end - 1)
    time.sleep(9)
    c.ask(lambda conn: [wire.alter_reassignments(conn, {("t", 0): [2]})])
    patiently(lambda: list(c.partitions(["t"])["t", 0].replicas) == [2], what="the move")
    c.check_readable("t")
    time.sleep(1.5)  # The new replica's next tick dates the records. It has had them for less than 8 s.
    plan = c.cli("config", "set", "--topic", "t", "retention.ms=8000", "--dry-run", "--json")
    assert json.loads(plan.stdout)["loss"]["records"] == end
    configure(c, {"retention.ms": 8000})
    wait_for_start(c, end)


def test_records_without_timestamps_age_from_their_upload(tiered: TieredCluster) -> None:
    c = tiered
    c.create_tiered("t", configs=BY_TIME | {"retention.ms": HOUR_MS})
    end = c.fill("t", mib=1.2, timestamp_ms=-1)
    c.wait_offloaded("t", above=end - 1)
    c.check_readable("t")
    assert c.offset("t", 0) == -1
    configure(c, {"retention.ms": 1})
    wait_for_start(c, end)


# ---- unusual logs ----

def test_uploads_go_on_after_all_records_were_deleted(start_tiered: Start) -> None:
    c = with_observer(start_tiered, {"remote.log.delete.delay.ms": 0})
    c.create_tiered("t", replicas=[[1]])
    end = c.fill("t", mib=1.2)
    offload(c)
    assert c.ask(lambda conn: wire.delete_records(conn, [("t", [(0, -1)])])) == {("t", 0): (NONE, end)}
    move(c, [2])
    patiently(lambda: not c.store.keys(DATA), what="the sweep")
    assert [c.offset("t", t) for t in (wire.EARLIEST, EARLIEST_LOCAL, wire.LATEST, 0)] == [end, end, end, -1]
    c.fill("t", mib=1.2)
    c.wait_offloaded("t", above=end)
    c.check_readable("t", start=end)
    assert c.nodes[2].metric("fluxmq_tier_gap_partitions") == 0


@pytest.mark.slow
def test_a_consumer_is_never_out_of_range_while_its_partition_moves(start_tiered: Start) -> None:
    c, done = with_observer(start_tiered), threading.Event()
    c.create_tiered("t", replicas=[[1]])
    c.fill("t", mib=1.2)
    offload(c)

    def consume(node: int) -> None:
        with c.nodes[node].connect() as conn:
            while not done.wait(0.002):
                assert fetch(conn, 5)["ErrorCode"] != OFFSET_OUT_OF_RANGE
                error, _, start, _ = list_offset(conn, wire.EARLIEST)
                assert error != NONE or start == 0

    with ThreadPoolExecutor() as pool:
        consumers = [pool.submit(consume, node) for node in (1, 2)]
        try:
            for node in (2, 1) * 4:
                move(c, [node])
                c.fill("t", mib=0.5)
        finally:
            done.set()
    for consumer in consumers:
        consumer.result()
    c.check_readable("t")


def test_a_partition_without_local_records_moves_and_restarts(start_tiered: Start) -> None:
    """Several leader epochs have no record, and the only local segment is empty."""
    c, then = with_observer(start_tiered, PATIENT), now_ms() - 10000
    c.create_tiered("t", configs=BY_TIME, replicas=[[1]])
    second = c.fill("t", mib=0.1, timestamp_ms=then)
    end = c.fill("t", mib=0.1, timestamp_ms=then + 5)
    c.wait_offloaded("t", above=end - 1)

    def check(node: int) -> None:
        c.check_readable("t")
        assert [c.offset("t", t) for t in (wire.EARLIEST, EARLIEST_LOCAL, wire.LATEST)] == [0, end, end]
        with c.nodes[node].connect() as conn:
            assert list_offset(conn, then + 1) == list_offset(conn, MAX_TIMESTAMP) == (NONE, then + 5, second, 0)
            assert epoch_end(conn, 0) == (NONE, 0, end)
            for offset in (second, end):
                served = fetch(conn, offset, {"LastFetchedEpoch": 0})
                assert (served["ErrorCode"], bool(served["Batches"])) == (NONE, offset < end)
                assert served.get("DivergingEpoch", {}).get("Epoch", -1) == -1

    check(1)
    move(c, [2])
    check(2)
    c.kill(2)
    c.start([2])
    check(2)
    move(c, [1])
    check(1)
    c.wait_offloaded("t", above=c.fill("t", mib=0.1) - 1)
    c.check_readable("t")


def test_a_producer_goes_on_after_its_records_have_left_the_disks(start_tiered: Start) -> None:
    c = with_observer(start_tiered)
    c.create_tiered("t", configs=BY_TIME, replicas=[[1]])
    producer, epoch = c.ask(wire.init_producer_id)

    def produce(sequence: int) -> int:
        batch = wire.encode_batch([(None, b"v", ())], None, producer, epoch, sequence)
        return c.on_leader("t", 0, lambda conn: wire.produce(conn, "t", 0, batch)).base_offset

    assert [produce(0), produce(1)] == [0, 1]
    c.wait_offloaded("t", above=1)
    assert produce(1) == 1
    move(c, [2])
    assert [produce(1), produce(2)] == [1, 2]


def test_a_topic_that_was_compacted_is_read_past_its_holes(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT | {"log.cleaner.backoff.ms": 50})
    c.create("t", replication_factor=1, configs={
        "cleanup.policy": "compact", "segment.bytes": str(MIB), "min.cleanable.dirty.ratio": "0.01",
        "file.delete.delay.ms": "0"})
    with c.nodes[1].connect() as conn:
        for number in range(40):
            key = b"kept %d" % number if number % 15 == 3 else b"replaced"
            wire.produce(conn, "t", 0, wire.encode_batch([(key, bytes(65536), ())]))

    def records() -> list[int]:
        return [record[0] for batch in c.read("t") for record in wire.decode_records(batch)]

    kept = [3, 18, 29, *range(30, 40)]
    patiently(lambda: records() == kept, what="the compaction")
    configure(c, {"cleanup.policy": "delete"})
    configure(c, TIERED_TOPIC)
    assert offload(c) == 30
    assert records() == kept
    with c.nodes[1].connect() as conn:
        for offset in range(30):
            assert fetch(conn, offset)["Batches"][-1].last_offset >= offset
    assert c.nodes[1].metric("fluxmq_tier_gap_partitions") == 0


def test_tiering_begins_inside_a_batch(tiered: TieredCluster) -> None:
    c = tiered
    c.create("t", replication_factor=1, configs={"segment.bytes": str(MIB)})
    c.fill("t", mib=2.2)
    assert c.ask(lambda conn: wire.delete_records(conn, [("t", [(0, 6)])])) == {("t", 0): (NONE, 6)}
    configure(c, TIERED_TOPIC)
    offload(c)
    assert c.offset("t", wire.EARLIEST) == c.offset("t", 0) == 6
    assert c.read("t", 6)[0].base_offset == 4
    c.check_readable("t", start=8)


def test_a_topic_is_created_again_and_gets_more_partitions(tiered: TieredCluster) -> None:
    """The cache still has the old topic's records, and the old leader's upload ends after the deletion."""
    c = tiered
    c.create_tiered("t")
    c.fill("t", mib=1.2)
    offload(c)
    c.check_readable("t")
    folder = c.store.keys(DATA)[0].split("/")[-3]
    c.store.hang("PUT", f"{folder}.*{DATA}")
    c.fill("t", mib=1)
    patiently(lambda: c.store.held > 0, what="the upload")
    assert c.ask(lambda conn: wire.delete_topics(conn, ["t"])) == {"t": NONE}
    c.written.clear()
    c.create_tiered("t")
    response = c.ask(lambda conn: schema.call(conn, "CreatePartitions", 3, {
        "TimeoutMs": 30000, "Topics": [{"Name": "t", "Count": 2, "Assignments": None}]}))
    assert response["Results"][0]["ErrorCode"] == NONE
    for partition in (0, 1):
        c.fill("t", mib=1.2, partition=partition)
        offload(c, partition=partition)
        c.check_readable("t", partition)
    c.store.heal()
    patiently(lambda: c.store.count("PUT", f"{folder}.*manifest") == 2, what="the end of the old topic's round")
    configure_cluster(c, "remote.log.delete.delay.ms", 0)
    patiently(lambda: not c.store.keys(folder), what="the emptying")
    c.check_readable("t")


# ---- quotas and metrics ----

def test_the_copy_quota_delays_neither_retention_nor_a_stop(start_tiered: Start) -> None:
    c = start_tiered(properties={COPY_QUOTA: 1, COPY_WINDOW: 3600})
    c.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": -1})
    c.fill("t", mib=1.2, timestamp_ms=now_ms() - 2 * HOUR_MS)
    local_start = offload(c)
    c.fill("t", mib=1)
    configure(c, {"retention.ms": HOUR_MS})
    wait_for_start(c, local_start)
    assert c.nodes[1].metric(BACKLOG) > 0
    assert c.stop(1) == 0


@pytest.mark.slow
def test_the_copy_quota_outlasts_its_window(start_tiered: Start) -> None:
    """The first upload takes the quota of a quarter of an hour."""
    c = start_tiered(properties={COPY_QUOTA: 1000, COPY_WINDOW: 1})
    c.create_tiered("t", partitions=2)
    c.fill("t", mib=1.2)
    offload(c)
    for partition in (0, 1):
        c.fill("t", mib=1, partition=partition)
    assert not eventually(lambda: c.store.count("PUT", DATA) > 1, timeout=1.3)
    configure_cluster(c, COPY_QUOTA, 4 * MIB)
    for partition in (0, 1):
        offload(c, partition=partition)
        c.check_readable("t", partition)


@pytest.mark.slow
def test_partitions_share_the_copy_quota(start_tiered: Start) -> None:
    """The first partition has a backlog of several objects, and the others do not wait for all of them."""
    c = start_tiered(properties={COPY_QUOTA: 8 * MIB, COPY_WINDOW: 1, "remote.log.manager.copier.thread.pool.size": 1})
    c.create("t", 3, replication_factor=1, configs={"segment.bytes": str(MIB)})
    for partition, mib in enumerate((50, 1.2, 1.2)):
        c.fill("t", mib, partition)
    configure(c, TIERED_TOPIC)
    for partition in range(3):
        offload(c, partition=partition)
    order = [int(call.key.split("/")[-2]) for call in c.store.calls if call.matches("PUT", DATA)]
    assert (sorted(order), order[-1]) == ([0, 0, 0, 0, 1, 2], 0)


def test_the_fetch_quota_holds_only_tiered_records(start_tiered: Start) -> None:
    c = start_tiered(properties={"remote.fetch.max.wait.ms": 50})
    c.create_tiered("t", partitions=2)
    for partition in (0, 1):
        c.fill("t", mib=1.2, partition=partition)
        local_start = offload(c, partition=partition)
    configure_cluster(c, FETCH_QUOTA, 1)
    c.check_readable("t", 1)  # That uses up the quota.
    with c.nodes[1].connect() as conn:
        for _ in range(3):
            served = partitions_of(schema.call(conn, "Fetch", 12, fetch_request({("t", 0): 0, ("t", 1): local_start})))
            assert [(p["ErrorCode"], bool(p["Batches"])) for p in served.values()] == [(NONE, False), (NONE, True)]
            assert fetch(conn, 0)["Batches"] == []
    configure_cluster(c, FETCH_QUOTA, 1 << 40)
    c.check_readable("t")


def test_the_metrics_move_with_the_leadership(start_tiered: Start) -> None:
    def gauges(node: int) -> list[bool]:
        return [c.nodes[node].metric(name) > 0 for name in (SIZE, BACKLOG, FAILING)]

    c = with_observer(start_tiered)
    c.create_tiered("t", replicas=[[1]])
    c.fill("t", mib=1.2)
    offload(c)
    c.store.deny("PUT")
    c.fill("t", mib=1)
    patiently(lambda: gauges(1) == [True] * 3, what="the first leader's failure")
    move(c, [2])
    patiently(lambda: (gauges(1), gauges(2)) == ([False] * 3, [True] * 3), what="the second leader's failure")
    c.store.heal()
    patiently(lambda: gauges(2) == [True, False, False], what="the upload")
    c.ask(lambda conn: wire.delete_topics(conn, ["t"]))
    patiently(lambda: gauges(2) == [False] * 3, what="the deletion")


# ---- sizes and timers ----

def test_only_one_large_batch_exceeds_the_limits_of_a_fetch(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT)
    c.create_tiered("t", partitions=3)
    ends = [c.fill("t", mib=0.2, partition=partition) for partition in range(3)]
    configure(c, BY_TIME)  # only now, so that each partition has its batches in one object
    for partition, end in enumerate(ends):
        c.wait_offloaded("t", partition, above=end - 1)
        c.check_readable("t", partition)
    offsets = {("t", partition): 0 for partition in range(3)}
    with c.nodes[1].connect() as conn:
        def counts(partition_bytes: int, response_bytes: int) -> list[int]:
            request = fetch_request(offsets, {"PartitionMaxBytes": partition_bytes}, MaxBytes=response_bytes)
            return [len(p["Batches"]) for p in partitions_of(schema.call(conn, "Fetch", 12, request)).values()]

        assert counts(1000, MIB) == [1, 0, 0]
        assert counts(70_000, MIB) == [1, 1, 1]
        assert counts(MIB, 270_000) == [3, 1, 0]


@pytest.mark.slow
def test_a_busy_partition_starves_no_tiered_one(start_tiered: Start) -> None:
    """No request waits for the slow store, and the cache cannot hold a block of each partition."""
    c = start_tiered(properties={"remote.log.cache.bytes": 2 * MIB})
    c.create("local", replication_factor=1)
    c.fill("local", mib=0.1)
    c.create_tiered("t", partitions=6)
    ends = {("t", partition): c.fill("t", mib=2.2, partition=partition) for partition in range(6)}
    for _, partition in ends:
        offload(c, partition=partition)
    c.store.delay(0.1, "GET")
    offsets = dict.fromkeys(ends, 0)
    with c.nodes[1].connect() as conn:
        def read_on() -> bool:
            """the end of all partitions"""
            request = fetch_request({("local", 0): 0} | offsets, {"PartitionMaxBytes": 200_000})
            served = partitions_of(schema.call(conn, "Fetch", 12, request))
            assert served.pop(("local", 0))["Batches"]
            for place, p in served.items():
                assert p["ErrorCode"] == NONE
                for batch in p["Batches"]:
                    assert batch.crc == c.written[place][offsets[place]]
                    offsets[place] = batch.last_offset + 1
            return offsets == ends

        patiently(read_on)
    assert c.store.count("GET", DATA) <= 3 * len(ends) * 4  # It needs two footers and two blocks of each partition.


@pytest.mark.slow
def test_an_upload_that_gets_no_response_is_repeated(tiered: TieredCluster) -> None:
    c = tiered
    c.create_tiered("t", partitions=2)
    c.store.hang("PUT", f"/0+/.*{DATA}")
    c.fill("t", mib=1.2)
    patiently(lambda: c.store.held > 0, what="the upload")
    c.fill("t", mib=1.2, partition=1)
    offload(c, partition=1)
    c.store.fault = None  # The first request still hangs.
    patiently(lambda: c.offset("t", EARLIEST_LOCAL) > 0, 300, 0.5, "the second attempt")
    assert c.store.held > 0
    c.check_readable("t")


@pytest.mark.slow
def test_two_thousand_partitions_with_the_default_timers(start_tiered: Start) -> None:
    """Their leader has four workers, and is no voter."""
    count = 2000
    c = start_tiered(properties=dict.fromkeys(SHORT_INTERVALS), workers=4)
    c.add(2)
    c.start([2])
    c.create_tiered("t", count, BY_TIME, replicas=[[2]] * count)
    with c.nodes[2].connect(timeout=120) as conn:
        for partition in range(count):
            wire.produce(conn, "t", partition, wire.encode_batch([(None, b"%d" % partition, ())]))

        def offsets(timestamp: int) -> set[tuple[int, int]]:
            found = wire.list_offsets(conn, [("t", [(p, timestamp) for p in range(count)])], 9)
            return {(error, offset) for error, _, offset in found.values()}

        patiently(lambda: offsets(LATEST_TIERED) == {(NONE, 0)}, 300, 1, "the uploads")
        patiently(lambda: offsets(EARLIEST_LOCAL) == {(NONE, 1)}, 300, 1, "the local deletions")
        unread = {("t", partition): 0 for partition in range(count)}

        def read_on() -> bool:
            """the records of all partitions"""
            for place, p in partitions_of(schema.call(conn, "Fetch", 12, fetch_request(unread, MaxWaitMs=500))).items():
                assert p["ErrorCode"] == NONE
                if p["Batches"]:
                    assert wire.decode_records(p["Batches"][0])[0][3] == b"%d" % place[1]
                    del unread[place]
            return not unread

        patiently(read_on, 300)
        assert offsets(0) == {(NONE, 0)}
    status = c.cli("tier", "status")
    assert status.returncode == 0, status
    assert c.stop(2) == 0
    c.start([2])
    assert wire.decode_records(c.read("t", partition=count - 1)[0])[0][3] == b"%d" % (count - 1)
