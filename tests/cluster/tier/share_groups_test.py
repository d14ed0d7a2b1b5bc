"""A share group gets the records that are only in the bucket, and loses none while the store is slow or down."""

import time

import pytest

from tests.cluster.links.go_back_test import begin, end
from tests.cluster.share import offsets
from tests.cluster.share.dead_letters_test import COPY, FAILURES, OPT_IN, TOPIC_NAME, letters_in
from tests.cluster.share.scenario import FOREVER_MS, PROPERTIES
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, RECORDS_IN_A_BATCH
from tests.support.harness.cluster_links import produce
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

STORAGE_ERROR = 56
HOUR_MS = 3600000
DATA = r"\.data$"


@pytest.fixture
def c(start_tiered):
    return start_tiered(properties=share.KAFKA_DEFAULTS | PROPERTIES)


def join(c, group, configs=None):
    c.ask(lambda conn: share.set_group_configs(conn, group, {"share.auto.offset.reset": "earliest"} | (configs or {})))
    return share.Consumer(c, group, "t")


def offload(c, offset):
    """Writes on until local retention has passed the offset, and returns the end offset."""
    end_offset = c.fill("t", mib=1.5)
    c.wait_offloaded("t", above=offset)
    return end_offset


def drain(consumer, count):
    records = consumer.take(count)
    assert consumer.acknowledge(records) == {0}
    return records


def await_error(consumer):
    """Fetches until partition 0 reports the store's failure. It must not deliver a record before."""
    def has_failed():
        response = consumer.sessions[1].fetch([(consumer.topic_id, 0)], MaxWaitMs=100)
        assert not response.acquired
        return response.partitions[consumer.topic_id, 0].error == STORAGE_ERROR
    patiently(has_failed, pause=0, what="KAFKA_STORAGE_ERROR")


def lost(c):
    return c.nodes[1].metric('fluxmq_sharegroup_lost_records_total{group="g"}')


def age_seconds(c):
    try:
        return c.nodes[1].metric('fluxmq_sharegroup_oldest_unfinished_seconds{group="g",topic="t",partition="0"}')
    except KeyError:  # It is not known yet.
        return 0


def test_a_failing_store_uses_up_no_delivery(c, bucket):
    c.create_tiered("t")
    end_offset = offload(c, 0)
    bucket.deny("GET", DATA)
    with join(c, "g", {"share.delivery.count.limit": 2}) as consumer:
        for _ in range(3):
            await_error(consumer)
        assert offsets.describe(c, "g")["t", 0] == (0, end_offset)
        bucket.heal()
        assert [(r.offset, r.count) for r in drain(consumer, end_offset)] == [(at, 1) for at in range(end_offset)]


def test_a_slow_store_holds_up_only_its_partition(c, bucket):
    c.create_tiered("t", partitions=2)
    c.fill("t", mib=0.25, timestamp_ms=int(time.time() * 1000) - HOUR_MS)
    end_offset = offload(c, 0)
    bucket.hang("GET", DATA)
    with join(c, "g") as consumer:
        patiently(lambda: not consumer.poll() and bucket.held, what="a download that hangs")
        produce(c, "t", [b"local"], 1)
        assert [r.value for r in drain(consumer, 1)] == [b"local"]

        # The end of the download wakes a waiting fetch.
        consumer.sessions[1].send_fetch(MaxWaitMs=FOREVER_MS, MaxRecords=1, ShareAcquireMode=1)
        time.sleep(0.2)
        bucket.heal()
        first = consumer.sessions[1].receive().records
        patiently(lambda: age_seconds(c) >= HOUR_MS / 1000, what="the age of the tiered record")
        assert consumer.acknowledge(first) == {0}
        records = first + drain(consumer, end_offset - 1)
    assert [(r.partition, r.offset, r.count) for r in records] == [(0, offset, 1) for offset in range(end_offset)]
    assert records[RECORDS_IN_A_BATCH].value == b"batch 1"
    assert (offsets.describe(c, "g")["t", 0], lost(c)) == ((end_offset, 0), 0)


def test_a_reset_leads_into_the_bucket_and_only_a_deletion_loses_records(c):
    c.create_tiered("t")
    end_offset = offload(c, 6)
    assert offsets.reset(c, "g", "t", {0: 2}) == [0]
    assert offsets.describe(c, "g")["t", 0] == (2, end_offset - 2)
    with join(c, "g") as consumer:
        assert [r.offset for r in drain(consumer, 1)] == [2]
        c.ask(lambda conn: wire.delete_records(conn, [("t", [(0, 6)])]))
        assert [r.offset for r in drain(consumer, 1)] == [6]
    assert lost(c) == 3


def test_read_committed_passes_aborted_records_in_the_bucket(c):
    c.create_tiered("t")
    aborted, committed = begin(c, "a", "t", b"aborted"), begin(c, "c", "t", b"committed")
    c.fill("t", mib=1.25)
    end(c, aborted, False)
    end(c, committed, True)
    end_offset = offload(c, c.fill("t", mib=0.1))
    with join(c, "g", {"share.isolation.level": "read_committed"}) as consumer:
        records = drain(consumer, end_offset - 3)
    assert [(r.offset, r.value) for r in records[:2]] == [(1, b"committed"), (2, b"batch 0")]
    assert offsets.describe(c, "g")["t", 0] == (end_offset, 0)
    with join(c, "uncommitted") as consumer:
        assert drain(consumer, 1)[0].value == b"aborted"


def test_by_duration_waits_for_the_search_of_the_bucket(c, bucket):
    c.create_tiered("t")
    wanted = c.fill("t", mib=0.25, timestamp_ms=int(time.time() * 1000) - 3 * HOUR_MS)
    offload(c, wanted)
    bucket.deny("GET", DATA)
    with join(c, "g", {"share.auto.offset.reset": "by_duration:PT1H"}) as consumer:
        await_error(consumer)
        bucket.heal()
        assert drain(consumer, 1)[0].offset == wanted


def test_a_dead_letter_waits_for_its_tiered_record(c, bucket):
    c.create_tiered("t")
    c.create("dlq.t", replication_factor=1, configs=OPT_IN)
    produce(c, "t", [b"poison"])
    with join(c, "g", {TOPIC_NAME: "dlq.t", **COPY}) as consumer:
        held = consumer.take(1)
        bucket.deny("GET", DATA)
        end_offset = offload(c, 0)
        assert consumer.acknowledge(held, share.REJECT) == {0}
        patiently(lambda: c.nodes[1].metric(FAILURES) >= 2, what="two failed attempts")
        assert offsets.describe(c, "g")["t", 0] == (0, end_offset)
        bucket.heal()
        (letter,) = patiently(lambda: c.ask(lambda conn: letters_in(conn, "dlq.t")), what="the dead letter")
    assert (letter["value"], letter["offset"]) == (b"poison", "0")


def test_a_state_of_an_old_leader_epoch_is_checked_against_the_manifest(c, bucket):
    def restart():
        assert c.stop(1) == 0
        c.start()

    c.create_tiered("t")
    produce(c, "t", [b"finished", b"next"])
    with join(c, "g") as consumer:
        drain(consumer, 1)
    restart()
    offload(c, 2)
    bucket.deny("GET", r"\.manifest$")
    restart()
    with join(c, "g") as consumer:
        await_error(consumer)
        assert "share group g cannot check its state" in c.nodes[1].log_since_start()
        bucket.heal()
        assert [(r.offset, r.count) for r in drain(consumer, 1)] == [(1, 1)]
    assert lost(c) == 0


def test_a_node_stops_while_its_groups_wait_for_the_store(c, bucket):
    c.create_tiered("t")
    offload(c, 0)
    bucket.hang("GET", DATA)
    with join(c, "g") as consumer, join(c, "searching", {"share.auto.offset.reset": "by_duration:PT1H"}) as searching:
        patiently(lambda: not consumer.poll() and not searching.poll() and bucket.held, what="a download that hangs")
        consumer.sessions[1].send_fetch(MaxWaitMs=FOREVER_MS)
        assert c.stop(1) == 0


@pytest.mark.slow
def test_no_record_is_skipped_while_leaders_fail_and_logs_are_trimmed(start_tiered):
    c = start_tiered(3, {"share.coordinator.state.topic.num.partitions": 1, "remote.log.cache.bytes": 1 << 20,
                         "group.share.assignment.interval.ms": 0})
    c.create_tiered("t", configs={"local.retention.ms": 100})
    seen, confirmed = set(), set()

    def work(consumer, goal):
        records = consumer.poll(MaxRecords=20)
        assert confirmed.isdisjoint(r.offset for r in records)
        seen.update(r.offset for r in records)
        if records and consumer.acknowledge(records) == {0}:
            confirmed.update(r.offset for r in records)
        return len(seen) >= goal

    with join(c, "g") as consumer:
        for turn in range(4):
            for _ in range(20):  # The group is at the end, where local retention follows it closely.
                work(consumer, c.fill("t", mib=0.1))
            end_offset = c.fill("t", mib=2)
            leader = c.leader("t")
            c.kill(leader)
            c.fill("t", mib=0.1)
            patiently(lambda at=end_offset: c.offset("t", EARLIEST_LOCAL) >= at, what="local retention")
            c.start([leader])
            c.wait_in_sync()
            goal = end_offset - 50 * (turn % 2)
            patiently(lambda goal=goal: work(consumer, goal), pause=0, what="the records")
        end_offset = c.offset("t", wire.LATEST)
        patiently(lambda: work(consumer, end_offset), pause=0, what="the last records")
    assert seen == set(range(end_offset))
