"""Fetch of records that only the bucket has."""

import subprocess
from collections.abc import Callable

import pytest

from tests.cluster.tier.reading import (
    DATA,
    NONE,
    NOT_LEADER_OR_FOLLOWER,
    PATIENT,
    fetch,
    fetch_request,
    offload,
    partitions_of,
)
from tests.cluster.tier.tiered_cluster import OFFSET_OUT_OF_RANGE, TIERED_TOPIC, TieredCluster, filled_batch
from tests.support.harness import toolchains
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, txn
from tests.support.harness.wire import kafka as wire

Start = Callable[..., TieredCluster]


def test_tiered_records_come_like_local_ones(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT)
    c.create_tiered("t", partitions=2)
    end = c.fill("t", mib=3)
    c.fill("t", mib=2, partition=1)
    local_start = offload(c)
    offload(c, partition=1)
    node = c.nodes[1]
    with node.connect() as conn:
        # The request waits for the bucket although it asks not to wait.
        first = fetch(conn, 6, MinBytes=0)
        assert (first["ErrorCode"], first["LogStartOffset"], first["HighWatermark"]) == (NONE, 0, end)
        assert first["Batches"][0].base_offset == 4
        assert len(first["Records"]) <= 1 << 20
        assert fetch(conn, 6, version=4)["Records"] == first["Records"]
        assert fetch(conn, end)["LogStartOffset"] == 0
        assert fetch(conn, end + 1)["ErrorCode"] == OFFSET_OUT_OF_RANGE
        # It does not wait for min.bytes, because more records follow.
        assert fetch(conn, local_start - 1, MinBytes=50 << 20, MaxWaitMs=60000)["Batches"]

        c.check_readable("t")
        c.check_readable("t", partition=1)
        both = {("t", 0): 0, ("t", 1): 0}
        served = partitions_of(schema.call(conn, "Fetch", 12, fetch_request(both)))
        assert all(p["Batches"] for p in served.values())
        served = partitions_of(schema.call(conn, "Fetch", 12, fetch_request(both, MaxBytes=1)))  # KIP-74
        assert [len(p["Batches"]) for p in served.values()] == [1, 0]

        downloads = c.store.count("GET", DATA)
        c.check_readable("t")
        assert c.store.count("GET", DATA) == downloads
        assert node.metric("fluxmq_tier_cache_hits_total") > 0
        assert node.metric("fluxmq_tier_cache_misses_total") > 0

        produced = schema.call(conn, "Produce", 9, {"Acks": -1, "TimeoutMs": 30000, "TopicData": [
            {"Name": "t", "PartitionData": [{"Index": 0, "Records": filled_batch(b"one more")}]}]})
        assert produced["Responses"][0]["PartitionResponses"][0]["LogStartOffset"] == 0
        assert node.metric('kafka_log_log_logstartoffset{topic="t",partition="0"}') == 0
        patiently(lambda: groups.commit(conn, "g", {("t", 0): 2}) == {("t", 0): NONE})
        assert node.metric('fluxmq_consumergroup_lag_sum{consumergroup="g"}') == end + 2
        requests = c.store.count("GET", DATA)
        assert node.metric('fluxmq_consumergroup_lag_seconds{consumergroup="g"}') > 0
        assert c.store.count("GET", DATA) == requests
        with pytest.raises(KeyError):
            node.metric('fluxmq_consumergroup_deleted_records{consumergroup="g"}')


def test_a_store_that_hangs_delays_only_tiered_records(start_tiered: Start) -> None:
    c = start_tiered(properties={"remote.fetch.max.wait.ms": 100})
    c.create_tiered("t")
    c.fill("t", mib=2.5)
    local_start = offload(c)
    c.store.hang("GET", DATA)
    with c.nodes[1].connect() as conn:
        waited = fetch(conn, 0, MaxWaitMs=600000)
        assert (waited["ErrorCode"], waited["Batches"], waited["LogStartOffset"]) == (NONE, [], 0)
        patiently(lambda: c.store.held > 0)
        assert fetch(conn, local_start)["Batches"]
        held = c.store.count("GET", DATA)
        for _ in range(3):
            assert fetch(conn, 0)["Batches"] == []
        assert c.store.count("GET", DATA) == held
    c.store.heal()
    c.check_readable("t")

    c.stop(1)
    c.nodes[1].properties["remote.fetch.max.wait.ms"] = 600000
    c.start()
    c.create("local", replication_factor=1)
    c.fill("local", mib=0.1)
    c.store.hang("GET", DATA)
    with c.nodes[1].connect() as conn:
        served = partitions_of(schema.call(conn, "Fetch", 12, fetch_request({("t", 0): 0, ("local", 0): 0})))
        assert [bool(p["Batches"]) for p in served.values()] == [False, True]
        schema.send(conn, "Fetch", 12, fetch_request({("t", 0): 0}))
        patiently(lambda: c.store.held > 0)
        assert c.stop(1) == 0  # It waits neither for the request nor for the download.


def test_damaged_bytes_are_never_served_or_kept(start_tiered: Start) -> None:
    c = start_tiered(properties={"remote.fetch.max.wait.ms": 50})
    c.create_tiered("t")
    c.fill("t", mib=2.5)
    offload(c)
    node, first = c.nodes[1], c.store.keys(DATA)[0]
    c.store.damage(first, 1000)
    with node.connect() as conn:
        def fails_twice() -> bool:
            answer = fetch(conn, 0)
            assert answer["Batches"] == []
            assert answer["ErrorCode"] in (NONE, NOT_LEADER_OR_FOLLOWER)
            return answer["ErrorCode"] != NONE and node.metric("fluxmq_tier_read_failures_total") >= 2
        patiently(fails_twice)
    (line,) = [line for line in node.log_since_start().splitlines() if "cannot read from the bucket" in line]
    assert "t-0" in line
    assert first in line
    c.store.damage(first, 1000)
    c.check_readable("t")


def committed_names(conn: wire.Connection, offset: int, end: int) -> list[bytes]:
    """What a read_committed consumer gets. Like the real ones, it remembers nothing of earlier responses."""
    names = []
    while offset < end:
        answer = fetch(conn, offset, {"PartitionMaxBytes": 200000}, IsolationLevel=1)
        aborted, aborting = answer["AbortedTransactions"], set()
        for batch in answer["Batches"]:
            aborting |= {t["ProducerId"] for t in aborted if t["FirstOffset"] <= batch.last_offset}
            aborted = [t for t in aborted if t["FirstOffset"] > batch.last_offset]
            if batch.attributes & txn.CONTROL:
                aborting.discard(batch.producer_id)
            elif batch.producer_id not in aborting:
                names.append(wire.decode_records(batch)[0][3])
        offset = answer["Batches"][-1].last_offset + 1
    return names


def test_transactions_that_span_objects(start_tiered: Start) -> None:
    c = start_tiered(properties=PATIENT)
    c.create_tiered("t")
    with c.nodes[1].connect() as conn:
        def begin(name: str) -> txn.Producer:
            _, producer = patiently(lambda: (result := txn.init(conn, name))[0] == NONE and result)
            assert txn.add_partitions(conn, producer, [("t", 0)]) == {("t", 0): NONE}
            return producer

        def write(producer: txn.Producer, number: int) -> None:
            batch = filled_batch(producer.name.encode(), producer_id=producer.id, epoch=producer.epoch,
                                 sequence=4 * number, attributes=txn.TRANSACTIONAL)
            assert txn.produce_batch(conn, producer, ("t", 0), batch) == NONE

        aborted, committed = begin("aborted"), begin("committed")
        for number in range(150):  # more than the 16 MiB of one object
            write(aborted, number)
            write(committed, number)
        assert txn.end(conn, aborted, commit=False)[0] == NONE
        assert txn.end(conn, committed, commit=True)[0] == NONE
        end = 150 * 8
        c.fill("t", mib=1.5)
        assert offload(c) > end
        assert len(c.store.keys(DATA)) > 1
        assert committed_names(conn, 0, end)[:150] == [b"committed"] * 150
        assert committed_names(conn, end - 40, end)[:5] == [b"committed"] * 5
        assert fetch(conn, 0)["AbortedTransactions"] == []


def test_a_follower_serves_tiered_records_and_learns_of_deletions(start_tiered: Start) -> None:
    selector = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
    c = start_tiered(3, PATIENT | selector)
    c.stop(3)
    c.nodes[3].properties["broker.rack"] = "near"
    c.start([3])
    c.create_tiered("t", replicas=[[1, 2, 3]])
    end = c.fill("t", mib=2.5)
    offload(c)
    with c.nodes[1].connect() as leader:
        patiently(lambda: fetch(leader, 0, RackId="near")["PreferredReadReplica"] == 3)  # KIP-392
    with c.nodes[3].connect() as conn:
        assert patiently(lambda: fetch(conn, 0)["Batches"])[0].base_offset == 0
        assert fetch(conn, 0, version=10)["ErrorCode"] == NOT_LEADER_OR_FOLLOWER
        assert c.on_leader("t", 0, lambda leader: wire.delete_records(leader, [("t", [(0, 8)])])) == {("t", 0): (0, 8)}
        patiently(lambda: fetch(conn, end)["LogStartOffset"] == 8)
        assert fetch(conn, 0)["ErrorCode"] == OFFSET_OUT_OF_RANGE


def test_a_follower_without_a_manifest_does_not_take_its_local_start_for_the_logs(start_tiered: Start) -> None:
    """Its leader may have uploaded the records below it, in a manifest that the follower has yet to learn of."""
    c = start_tiered(2, PATIENT)
    c.create("t", replicas=[[1, 2]])
    with c.nodes[1].connect() as leader, c.nodes[2].connect() as follower:
        for _ in range(3):
            patiently(lambda: wire.produce(leader, "t", 0, filled_batch(b"x"), check=False).error == 0)
        assert wire.delete_records(leader, [("t", [(0, 2)])]) == {("t", 0): (0, 2)}
        assert fetch(follower, 2)["LogStartOffset"] == 2
        c.store.deny()
        wire.set_topic_configs(leader, "t", {"remote.storage.enable": "true"})
        patiently(lambda: fetch(follower, 2)["LogStartOffset"] == -1)
        assert fetch(follower, 2)["Batches"] and fetch(leader, 2)["LogStartOffset"] == 2


def test_a_fetch_that_waits_while_tiering_begins_names_the_start_in_the_bucket(start_tiered: Start) -> None:
    c = start_tiered(1, PATIENT)
    c.create("t", replicas=[[1]], configs={"segment.bytes": TIERED_TOPIC["segment.bytes"]})
    end = c.fill("t", mib=2.5)
    with c.nodes[1].connect() as consumer, c.nodes[1].connect() as other:
        schema.send(consumer, "Fetch", 12, fetch_request({("t", 0): end}, MaxWaitMs=600_000))
        wire.set_topic_configs(other, "t", TIERED_TOPIC)
        assert offload(c) > 0
        wire.produce(other, "t", 0, filled_batch(b"x"))
        response = partitions_of(schema.receive(consumer))["t", 0]
    assert (response["ErrorCode"], response["LogStartOffset"]) == (NONE, 0)


def test_librdkafka_reads_on_after_failures(start_tiered: Start) -> None:
    toolchains.need("kcat")
    c = start_tiered(properties={"remote.fetch.max.wait.ms": 50})
    c.create_tiered("t")
    end = c.fill("t", mib=2.5)
    offload(c)
    c.store.deny("GET", DATA)
    command = ["kcat", "-C", "-b", c.bootstrap, "-t", "t", "-o", "0", "-e", "-q", "-f", "%o\\n",
               "-X", "auto.offset.reset=error"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as kcat:
        try:
            patiently(lambda: c.nodes[1].metric("fluxmq_tier_read_failures_total") >= 3)
            c.store.heal()
            assert kcat.communicate(timeout=60)[0].split() == [str(offset) for offset in range(end)]
        finally:
            kcat.kill()
