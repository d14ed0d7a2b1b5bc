"""Which records a ShareFetch acquires, and what acknowledgements and expired locks do to them.

    ./dev test share/delivery --kafka-broker JARS    # the scenarios that hold for Apache Kafka too
"""

import select
import time

from tests.cluster.share import scenario
from tests.cluster.share.scenario import FOREVER_MS, RECORD_LIMIT, batch_of
from tests.support.harness.wait import patiently
from tests.support.harness.wire import share
from tests.support.harness.wire.share import ACCEPT, GAP, INVALID_RECORD_STATE, REJECT, RELEASE, RENEW

OPTIONS = scenario.OPTIONS
scenarios = scenario.Scenarios()


def offsets(records):
    return [r.offset for r in records]


def batches_sent(response):
    return [batch.base_offset for p in response.partitions.values() for batch in p.batches]


@scenarios.add()
def only_a_released_record_comes_again(q):
    for version, first in ((1, 0), (2, 4)):
        q.produce(4)
        member = q.member(version=version)
        assert member.take().acquired == [(first, first + 3, 1)]
        assert member.settle((first, first + 3, [ACCEPT, RELEASE, REJECT, GAP])) == 0
        assert [(r.offset, r.count) for r in member.drain(1)] == [(first + 1, 2)]
        assert member.gets_nothing()
    patiently(lambda: q.is_finished_at(8), what="no lag")


@scenarios.add()
def a_fetch_carries_acknowledgements(q):
    q.produce(5, 5)
    member = q.member()
    assert member.take(MaxRecords=5).acquired == [(0, 4, 1)]
    found = member.fetch(acknowledge={q.place: [(0, 4, ACCEPT)]}, MaxWaitMs=FOREVER_MS).partitions[q.place]
    assert (found.acknowledge_error, found.acquired) == (0, [(5, 9, 1)])
    member.close()
    assert q.member().take().acquired == [(5, 9, 2)]


@scenarios.add()
def lag_leaves_out_finished_records(q):
    q.produce(10, 10)
    member = q.member()
    member.take(MaxRecords=10)
    assert member.settle((0, 1, ACCEPT), (5, 7, ACCEPT)) == 0
    patiently(lambda: q.progress()[1] == 15, what="a lag of 15")


@scenarios.add()
def a_group_can_start_at_the_end(q):
    q.produce(5)
    with share.Consumer(q.broker, "late", q.name) as consumer:
        records = patiently(lambda: q.produce(1) or consumer.poll(MaxWaitMs=100), what="a new record")
    assert min(offsets(records)) >= 5


@scenarios.add()
def max_records_is_rounded_up_to_a_batch(q):
    q.produce(10, 10, 10)
    response = q.member().take(MaxRecords=11)
    assert (response.acquired, batches_sent(response)) == ([(0, 19, 1)], [0, 10])


@scenarios.add()
def a_record_limit_is_exact_and_sends_whole_batches(q):
    q.produce(10, 10, 10)
    for count, first, batches in ((1, 0, [0]), (11, 1, [0, 10]), (8, 12, [10])):
        member, records, sent = q.member(), [], set()
        while len(records) < count:
            response = member.take(MaxRecords=count - len(records), **RECORD_LIMIT)
            records += response.records
            sent.update(batches_sent(response))
        assert (offsets(records), sorted(sent)) == (list(range(first, first + count)), batches)


@scenarios.add()
def batch_size_divides_the_ranges(q):
    q.produce(4, 4, 4, 4, 4)
    assert q.member().take(BatchSize=6).acquired == [(0, 7, 1), (8, 15, 1), (16, 19, 1)]


@scenarios.add()
def max_bytes_allows_at_least_one_batch(q):
    q.produce(10, 10, 10, 10)
    member = q.member()
    assert member.take(MaxBytes=1).acquired == [(0, 9, 1)]
    assert member.take(MaxBytes=3 * len(batch_of(10)) - 1).acquired == [(10, 29, 1)]


@scenarios.add(like_kafka=False)  # Apache Kafka can miss the release.
def a_long_poll_ends_with_an_append_or_a_release(q):
    first, second = q.member(), q.member()
    first.send_fetch(MaxWaitMs=FOREVER_MS)
    q.produce(3)
    assert first.receive().acquired == [(0, 2, 1)]
    second.send_fetch(MaxWaitMs=FOREVER_MS)
    assert first.settle((0, 2, RELEASE)) == 0
    assert second.receive().acquired == [(0, 2, 2)]


@scenarios.add()
def min_bytes_waits_for_more_or_for_max_wait(q):
    q.produce(1)
    member = q.member()
    assert member.take(MinBytes=1000, MaxWaitMs=50).acquired == [(0, 0, 1)]
    q.produce(1)
    member.send_fetch(MinBytes=1000, MaxWaitMs=FOREVER_MS)
    assert not select.select([member.conn.sock], [], [], 0.1)[0]
    q.produce(1, size=1000)
    assert member.receive().acquired == [(1, 2, 1)]


@scenarios.add(group={"share.record.lock.duration.ms": 1000, "share.delivery.count.limit": 2})
def an_expired_lock_uses_up_a_delivery(q):
    q.produce(1)
    first, second = q.member(), q.member()
    assert first.take().raw["AcquisitionLockTimeoutMs"] == 1000
    assert second.take(MaxWaitMs=FOREVER_MS).acquired == [(0, 0, 2)]
    patiently(lambda: q.is_finished_at(1), pause=0.2, what="the record is archived")
    assert first.gets_nothing()


@scenarios.add(like_kafka=False, partitions=2, group={"share.record.lock.duration.ms": 1000})
def an_expiry_shrinks_the_whole_response(q):
    q.produce(100)
    first, second = q.member(), q.member()
    assert first.take().acquired == [(0, 99, 1)]
    assert second.take(MaxWaitMs=FOREVER_MS).acquired == [(0, 0, 2)]
    q.produce(100, partition=1)
    assert len(second.take().records) == 1


@scenarios.add(like_kafka=False, group={"share.record.lock.duration.ms": 4000})
def a_slow_acceptance_shrinks_the_next_delivery_without_an_expiry(q):
    q.produce(2)
    member = q.member()
    member.take()
    q.produce(100)
    time.sleep(1)  # A slow machine can only make the next delivery smaller.
    assert len(member.take(acknowledge={q.place: [(0, 1, ACCEPT)]}).records) <= 2


@scenarios.add(like_kafka=False, group={"share.record.lock.duration.ms": 1000})
def a_late_acceptance_earns_no_bulk_size(q):
    q.produce(100)
    member = q.member()
    member.take()
    assert member.take(MaxWaitMs=FOREVER_MS).acquired == [(0, 0, 2)]
    time.sleep(0.3)
    assert member.settle((99, 99, ACCEPT)) == INVALID_RECORD_STATE
    assert len(member.take().records) == 1


@scenarios.add(group={"share.record.lock.duration.ms": 1000})
def a_renewal_restarts_the_lock(q):
    q.produce(1)
    member = q.member()
    member.take()
    time.sleep(0.3)
    renewed_at = time.monotonic()
    while member.settle((0, 0, RENEW), IsRenewAck=True):  # On a busy machine, the lock may have expired.
        member.take()
    q.member().take()
    assert time.monotonic() - renewed_at > 0.95  # A slow machine can only make this longer.


@scenarios.add(group={"share.renew.acknowledge.enable": "false"})
def a_group_can_forbid_renewal(q):
    q.produce(1)
    member = q.member()
    member.take()
    assert member.settle((0, 0, RENEW), IsRenewAck=True) == INVALID_RECORD_STATE


@scenarios.add()
def late_deliveries_shrink_and_end_at_the_limit(q):
    q.produce(100)
    member, sizes = q.member(), []
    for _ in range(5):
        records = member.take().records
        sizes.append(len(records))
        assert member.settle((0, records[-1].offset, RELEASE)) == 0
    assert sizes == [100, 100, 100, 50, 1]
    assert member.take().acquired == [(1, 1, 5)]


@scenarios.add(like_kafka=False)
def only_batches_with_acquired_records_are_sent(q):
    q.produce(10, 10, 10, 10)
    member = q.member()
    member.take()
    assert member.settle((3, 3, RELEASE), (25, 26, RELEASE)) == 0
    response = member.take()
    assert (response.acquired, batches_sent(response)) == ([(3, 3, 2), (25, 26, 2)], [0, 20])


@scenarios.add(like_kafka=False, partitions=5)
def partitions_take_turns(q):
    member, seen = q.member(), set()
    for partition in (0, 1, 4):
        q.produce(1, partition=partition)
    patiently(lambda: seen.update(r.partition for r in member.take().records) or len(seen) == 3)
    for partition in seen:
        q.produce(1, 1, 1, partition=partition)
    for _ in range(3):
        assert sorted(r.partition for _ in seen for r in member.take(MaxRecords=1).records) == [0, 1, 4]


@scenarios.add(like_kafka=False)
def a_held_record_does_not_stop_its_partition(q):
    q.produce(1, *[500] * 6)
    assert q.member().take(MaxRecords=1).acquired == [(0, 0, 1)]
    assert offsets(q.member().drain(3000)) == list(range(1, 3001))


@scenarios.add(like_kafka=False, group={"share.partition.max.record.locks": 120})
def a_member_that_never_acknowledges_holds_only_its_share(q):
    members = [q.member() for _ in range(6)]
    assert all(member.fetch().error == 0 for member in members)
    q.produce(*[10] * 30)
    for member in members[1:]:
        assert len(member.take().records) == 20
        assert member.gets_nothing()
    assert offsets(members[0].drain(200)) == list(range(100, 300))


@scenarios.add(like_kafka=False, group={"share.partition.max.record.locks": 100})
def a_fetch_does_not_wait_for_the_acknowledgements_behind_it(q):
    q.produce(100, 1)
    member = q.member()
    assert member.take().acquired == [(0, 99, 1)]
    assert member.fetch(MaxWaitMs=FOREVER_MS).acquired == []


@scenarios.add(like_kafka=False)
def one_append_serves_all_waiting_members(q):
    members = [q.member() for _ in range(8)]
    for member in members:
        member.send_fetch(MaxWaitMs=FOREVER_MS, MaxRecords=1, **RECORD_LIMIT)
    q.produce(8)
    assert sorted(r.offset for member in members for r in member.receive().records) == list(range(8))


@scenarios.add(like_kafka=False, group={"share.retry.backoff.ms": 100})
def the_backoff_doubles(q):
    q.produce(1)
    member = q.member()
    member.take()
    for count, seconds in ((2, 0.1), (3, 0.2)):
        released_at = time.monotonic()
        assert member.settle((0, 0, RELEASE)) == 0
        assert member.take(MaxWaitMs=FOREVER_MS).acquired == [(0, 0, count)]
        assert time.monotonic() - released_at > 0.9 * seconds  # A slow machine can only make this longer.


def test_delivery(options):
    scenarios.run(options)
