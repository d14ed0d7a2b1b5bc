"""Situations in which share groups have gone wrong in Apache Kafka. Each scenario names the report of its kind."""

import random

from tests.cluster.share import scenario
from tests.cluster.share.dead_letters_test import COPY, OPT_IN, finish, letters_in, reject, route
from tests.cluster.share.logs_test import write_keys
from tests.cluster.share.members_test import describe, empty, error_of, partitions_of
from tests.cluster.share.scenario import FOREVER_MS, RECORD_LIMIT
from tests.support.harness import keyed
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.share import ACCEPT, REJECT, RELEASE

OPTIONS = {"only": scenario.OPTIONS["only"]}
FEW_LOCKS = {"share.partition.max.record.locks": 100}
scenarios = scenario.Scenarios()


def restart(q):
    q.broker.kill()
    q.broker.start()
    q.conn = q.connect()


def reset(q, offset):
    response = schema.call(q.conn, "AlterShareGroupOffsets", 0, {"GroupId": q.name, "Topics": [
        {"TopicName": q.name, "Partitions": [{"PartitionIndex": 0, "StartOffset": offset}]}]})
    assert (response["ErrorCode"], response["Responses"][0]["Partitions"][0]["ErrorCode"]) == (0, 0)


def await_compaction(q, offsets):
    def stored():
        batches = wire.split_batches(wire.fetch(q.conn, [(q.name, [(0, 0)])])[0].records)
        return [record[0] for batch in batches for record in wire.decode_records(batch)]
    patiently(lambda: stored() == offsets, pause=0.1, what="compaction")


@scenarios.add()
def a_restart_inside_a_batch_repeats_only_what_was_held(q):
    """KAFKA-18494, KAFKA-19954"""
    q.produce(40)
    member = q.member()
    assert member.take(MaxRecords=20, **RECORD_LIMIT).acquired == [(0, 19, 1)]
    assert member.settle((0, 2, ACCEPT), (7, 12, ACCEPT)) == 0
    restart(q)
    member = q.member()
    assert [r.offset for r in member.drain(31, MaxRecords=3, **RECORD_LIMIT)] == [*range(3, 7), *range(13, 40)]
    assert member.gets_nothing()


@scenarios.add(group=FEW_LOCKS)
def a_full_partition_delivers_only_its_released_records(q):
    """KAFKA-19555, KAFKA-19808"""
    q.produce(*[10] * 20)
    member = q.member()
    assert member.take().acquired == [(0, 99, 1)]
    assert member.settle((35, 99, RELEASE)) == 0
    assert member.take(MaxBytes=1).acquired == [(35, 39, 2)]
    assert member.take(MaxRecords=10).acquired == [(40, 49, 2)]
    assert q.member().take().acquired == [(50, 99, 2)]
    assert member.settle((45, 49, RELEASE)) == 0
    assert member.take().acquired == [(45, 49, 3)]
    assert member.gets_nothing()


@scenarios.add(group=FEW_LOCKS | {"share.retry.backoff.ms": 60000})
def whatever_frees_locks_ends_a_long_poll(q):
    """KAFKA-19227"""
    route(q)
    q.produce(*[100] * 4)
    member = q.member()
    member.take()
    for first, kind in ((0, ACCEPT), (100, REJECT)):
        response = member.fetch(acknowledge={q.place: [(first, first + 99, kind)]}, MaxWaitMs=FOREVER_MS)
        assert response.acquired == [(first + 100, first + 199, 1)]
    # A fetch that its own locks block ends early. So the records that fill the partition wait for a retry instead.
    assert member.settle((200, 299, RELEASE)) == 0
    assert member.gets_nothing()
    member.send_fetch(MaxWaitMs=FOREVER_MS)
    share.set_group_configs(q.conn, q.name, {"share.partition.max.record.locks": 200})
    assert member.receive().acquired == [(300, 399, 1)]


@scenarios.add()
def a_release_does_not_bring_back_deleted_records(q):
    """KAFKA-19476"""
    q.produce(10)
    member = q.member()
    member.take()
    member.send_fetch(acknowledge={q.place: [(0, 2, RELEASE)]}, MaxRecords=0)
    wire.delete_records(q.conn, [(q.name, [(0, 6)])])
    assert member.receive().partitions[q.place].acknowledge_error == 0
    assert member.settle((3, 9, [RELEASE] * 4 + [ACCEPT] * 3)) == 0
    assert member.take().acquired == [(6, 6, 2)]
    assert q.progress() == (6, 1)


@scenarios.add()
def the_lag_is_known_right_after_a_reset(q):
    """KAFKA-20034, KAFKA-19662"""
    q.produce(10)
    member = q.member()
    member.drain(10)
    empty(q)
    reset(q, 4)
    assert q.progress() == (4, 6)
    assert groups.delete(q.conn, q.name) == 0
    reset(q, 7)
    assert q.progress() == (7, 3)
    assert member.take().acquired == [(7, 9, 1)]


@scenarios.add()
def a_fenced_member_rejoins_a_full_group(q):
    """KAFKA-19233"""
    assert error_of(q.conn, q.name, "m", 0, [q.name]) == 0
    assert error_of(q.conn, q.name, "m", 99) == share.FENCED_MEMBER_EPOCH
    assert partitions_of(share.heartbeat(q.conn, q.name, "m", 0, [q.name])) == [0]


@scenarios.add()
def an_empty_group_has_a_current_assignment(q):
    """KAFKA-20442"""
    empty(q)
    group = describe(q.conn, q.name)
    assert group["GroupEpoch"] == group["AssignmentEpoch"]


@scenarios.add()
def a_former_topic_causes_no_further_assignments(q):
    """KAFKA-19468"""
    q.produce(1)
    q.member().drain(1)
    wire.create_topics(q.conn, [wire.Topic("next", 2)])
    (member,) = describe(q.conn, q.name)["Members"]
    changed = share.heartbeat(q.conn, q.name, member["MemberId"], member["MemberEpoch"], ["next"])
    assert partitions_of(changed) == [0, 1]
    for _ in range(3):
        response = share.heartbeat(q.conn, q.name, member["MemberId"], changed["MemberEpoch"])
        assert (response["MemberEpoch"], response["Assignment"]) == (changed["MemberEpoch"], None)


@scenarios.add(group=COPY)
def every_record_of_a_large_range_is_copied(q):
    """KAFKA-20723, KAFKA-20771"""
    topic = route(q, {**OPT_IN, "max.message.bytes": "3000"})
    values = [random.Random(n).randbytes(2000) for n in range(60)]
    reject(q, [(None, value, ()) for value in values], compression=wire.GZIP)
    finish(q)
    assert [r["value"] for r in letters_in(q.conn, topic)] == values


@scenarios.add(group={"share.delivery.count.limit": 3}, topic=keyed.EAGER_TOPIC)
def a_record_that_crashes_its_consumer_fails_without_its_neighbours_and_gaps(q):
    """KAFKA-17541, KAFKA-19972"""
    def is_finished():
        member = q.member()
        response = member.fetch(MaxWaitMs=50)
        if response.acquired and all(r.key != b"bad" for r in response.records):
            assert member.settle(*((first, last, ACCEPT) for first, last, _ in response.acquired)) == 0
        member.conn.close()
        return q.progress()[1] == 0
    topic = route(q)
    write_keys(q, b"a", b"bad", b"good", b"b")
    write_keys(q, b"a", b"b")
    await_compaction(q, [1, 2, 4, 5])
    patiently(is_finished, what="the end of the lag")
    assert [r["offset"] for r in letters_in(q.conn, topic)] == ["1"]


@scenarios.add()
def a_held_record_can_be_finished_after_its_deletion(q):
    """confluentinc/kafka#1252"""
    topic = route(q)
    q.produce(3)
    member = q.member()
    member.take()
    wire.delete_records(q.conn, [(q.name, [(0, 3)])])
    assert member.settle((0, 2, [ACCEPT, REJECT, RELEASE])) == 0
    finish(q)
    lost = q.broker.metric(f'fluxmq_sharegroup_lost_records_total{{group="{q.name}"}}')
    assert ([r["offset"] for r in letters_in(q.conn, topic)], lost) == (["1"], 1)


@scenarios.add(group=COPY)
def waiting_dead_letters_outlast_their_records_and_a_restart(q):
    """KAFKA-20672"""
    topic = route(q, {})
    reject(q, [(None, b"v", ())] * 2)
    wire.delete_records(q.conn, [(q.name, [(0, 2)])])
    restart(q)
    wire.set_topic_configs(q.conn, topic, OPT_IN)
    letters = patiently(lambda: letters_in(q.conn, topic), pause=0.05, what="the dead letters")
    assert [(r["offset"], r["not.copied"]) for r in letters] == [("0", "removed"), ("1", "removed")]
    finish(q)


def test_edge_cases(options):
    options.kafka_broker = None
    scenarios.run(options, {**keyed.EAGER_BROKER, "group.share.max.size": 2})
