"""ShareGroupHeartbeat and ShareGroupDescribe, and what happens if one id is used for two kinds of group."""

import os

import pytest

from tests.cluster.share import scenario
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, groups, schema, share, txn
from tests.support.harness.wire import kafka as wire

OPTIONS = scenario.OPTIONS
INCONSISTENT_PROTOCOL, INVALID_GROUP_ID, UNSUPPORTED_VERSION, NON_EMPTY, NOT_FOUND, FULL = 23, 24, 35, 68, 69, 81
SHORT_SESSIONS = {"group.share.min.session.timeout.ms": 1, "group.share.min.heartbeat.interval.ms": 1}
scenarios = scenario.Scenarios()


def describe(conn, group):
    return schema.call(conn, "ShareGroupDescribe", 1, {"GroupIds": [group]})["Groups"][0]


def error_of(*heartbeat):
    return share.heartbeat(*heartbeat)["ErrorCode"]


def partitions_of(member):
    return sorted(p for t in member["Assignment"]["TopicPartitions"] for p in t["Partitions"])


def empty(q):
    for member in describe(q.conn, q.name)["Members"]:
        assert share.heartbeat(q.conn, q.name, member["MemberId"], -1)["MemberEpoch"] == -1


@scenarios.add(partitions=2)
def a_group_is_described_and_listed(q):
    (member,) = (group := describe(q.conn, q.name))["Members"]
    assert (group["GroupState"], group["AssignorName"]) == ("Stable", "simple")
    assert (member["SubscribedTopicNames"], member["RackId"], partitions_of(member)) == ([q.name], None, [0, 1])
    assert len(partitions_of(share.heartbeat(q.conn, q.name, "second", 0, [q.name]))) == 1
    assert error_of(q.conn, q.name, "third", 0, [q.name]) == FULL
    for state in ("Stable", "Empty"):
        listed = schema.call(q.conn, "ListGroups", 5, {"TypesFilter": ["Share"]})["Groups"]
        assert {"GroupId": q.name, "ProtocolType": "share", "GroupState": state, "GroupType": "share"} in listed
        empty(q)
    assert [describe(q.conn, name)["ErrorCode"] for name in ("unknown", "")] == [NOT_FOUND, INVALID_GROUP_ID]


@scenarios.add()
def wrong_heartbeats_change_nothing(q):
    before, topics = describe(q.conn, q.name), [q.name]
    for wrong in [("", "m", 0, topics), (q.name, "", 0, topics), (q.name, "m", -2), (q.name, "m", 0),
                  (q.name, "m", 0, [])]:
        assert error_of(q.conn, *wrong) == scenario.INVALID_REQUEST, wrong
    assert error_of(q.conn, q.name, "m", 1) == error_of(q.conn, q.name, "m", -1) == share.UNKNOWN_MEMBER_ID
    assert error_of(q.conn, q.name, before["Members"][0]["MemberId"], 99) == share.FENCED_MEMBER_EPOCH
    assert error_of(q.conn, "unknown", "m", 1) == NOT_FOUND
    assert describe(q.conn, q.name) == before


@scenarios.add()
def other_kinds_cannot_use_a_share_group_even_if_it_is_empty(q):
    place = q.name, 0

    def initialize():
        txn.find_coordinator(q.conn, q.name)
        error, producer = txn.init(q.conn, q.name)
        return not error and producer
    producer = patiently(initialize, what="a producer id")
    assert txn.add_offsets(q.conn, producer, q.name) == 0
    for _ in range(2):
        assert groups.join_once(q.conn, q.name).error == INCONSISTENT_PROTOCOL
        assert groups.sync(q.conn, q.name, groups.Joined(0, 1, "range", "m", "m", {}))[0] == share.UNKNOWN_MEMBER_ID
        assert groups.heartbeat(q.conn, q.name, 1, "m") == groups.leave(q.conn, q.name, "m") == share.UNKNOWN_MEMBER_ID
        assert groups.consumer_join(q.conn, q.name, "m", [q.name]).error == NOT_FOUND
        assert groups.consumer_describe(q.conn, q.name).error == NOT_FOUND
        assert groups.describe(q.conn, q.name).state == "Dead"
        assert groups.commit(q.conn, q.name, {place: 1}) == {place: NOT_FOUND}
        assert txn.commit_offsets(q.conn, producer, q.name, {place: 1}) == {place: NOT_FOUND}
        assert groups.fetch(q.conn, q.name, [place]) == (0, {place: (0, -1)})
        assert schema.call(q.conn, "OffsetDelete", 0, {"GroupId": q.name})["ErrorCode"] == NOT_FOUND
        empty(q)


@scenarios.add()
def a_share_member_cannot_take_over_another_group(q):
    assert groups.commit(q.conn, "offsets", {(q.name, 0): 1}) == {(q.name, 0): 0}
    assert groups.consumer_join(q.conn, "consumers", "m", [q.name]).error == 0
    for name in ("offsets", "consumers"):
        response = share.heartbeat(q.conn, name, "m", 0, [q.name])
        assert (response["ErrorCode"], response["ErrorMessage"]) == (NOT_FOUND, f"Group {name} is not a share group.")
        assert describe(q.conn, name)["ErrorCode"] == NOT_FOUND
    assert groups.delete(q.conn, "offsets") == error_of(q.conn, "offsets", "m", 0, [q.name]) == 0


@scenarios.add()
def only_a_deletion_ends_the_progress(q):
    q.produce(3)
    q.member().drain(3)
    assert groups.delete(q.conn, q.name) == NON_EMPTY
    empty(q)
    q.produce(1)
    with share.Consumer(q.broker, q.name, q.name) as consumer:
        assert consumer.take(1)[0].offset == 3
    assert groups.delete(q.conn, q.name) == 0
    assert describe(q.conn, q.name)["ErrorCode"] == NOT_FOUND
    assert q.progress()[0] == -1
    assert groups.commit(q.conn, q.name, {(q.name, 0): 1}) == {(q.name, 0): 0}


@scenarios.add()
def a_silent_member_is_removed(q):
    share.set_group_configs(q.conn, "hasty", {"share.session.timeout.ms": 50, "share.heartbeat.interval.ms": 10})
    patiently(lambda: share.heartbeat(q.conn, "hasty", "m", 0, [q.name])["HeartbeatIntervalMs"] == 10, what="10 ms")
    patiently(lambda: describe(q.conn, "hasty")["GroupState"] == "Empty", what="the session's end")


@scenarios.add(like_kafka=False, partitions=2, group={"share.record.lock.duration.ms": 1000})
def an_idle_member_is_lent_the_partition_of_a_stuck_one_until_it_has_no_backlog(q):
    def assignment():
        assert idle.heartbeat()
        return idle.assignment
    with share.Consumer(q.broker, q.name, q.name) as idle:
        (own,) = idle.assignment
        assert q.member().gets_nothing()  # It has fetched once, and now hangs.
        assert share.heartbeat(q.conn, q.name, idle.member_id, idle.member_epoch)["HeartbeatIntervalMs"] == 250
        q.produce(1, partition=1 - own)
        patiently(lambda: assignment() == [0, 1], what="a loan")
        patiently(lambda: idle.acknowledge(idle.take(1)) == {0}, what="an acceptance")
        patiently(lambda: assignment() == [own], what="the end of the loan")


@scenarios.add(like_kafka=False)
def a_subscription_is_limited_and_metrics_name_the_kind(q):
    assert error_of(q.conn, "greedy", "m", 0, ["t" * 30000] * 110) == FULL
    assert describe(q.conn, "greedy")["ErrorCode"] == NOT_FOUND
    assert q.broker.metric(f'kafka_consumergroup_members{{consumergroup="{q.name}"}}') == 1
    assert q.broker.metric(f'fluxmq_consumergroup_generation{{consumergroup="{q.name}",type="share"}}') == 2


def test_members(options):
    scenarios.run(options, {"group.share.max.size": 2, "offsets.retention.check.interval.ms": 20, **SHORT_SESSIONS})


def test_topics_are_hidden_without_the_right_to_describe_them(fluxmq):
    with acls.SecuredBroker(["alice"], fluxmq=fluxmq) as node, node.start().connect() as admin:
        wire.create_topics(admin, [wire.Topic("jobs")])
        right = acls.Acl("alice", "Describe", "Topic", "jobs")
        acls.create_acls(admin, [right, acls.Acl("alice", "Read", "Group", "g")])
        alice = node.log_in("alice")
        assert error_of(alice, "g", "m", 0, ["jobs", "secret"]) == acls.TOPIC_DENIED
        assert error_of(alice, "g", "m", 0, ["jobs"]) == describe(alice, "g")["ErrorCode"] == 0
        acls.delete_acls(admin, [right])
        assert (describe(alice, "g")["ErrorCode"], describe(alice, "g")["Members"]) == (acls.TOPIC_DENIED, [])
        patiently(lambda: partitions_of(share.heartbeat(admin, "g", "other", 0, ["jobs"])), what="the next epoch")
        assert partitions_of(share.heartbeat(alice, "g", "m", 2)) == []
        acls.create_acls(admin, [right])
        assert partitions_of(share.heartbeat(alice, "g", "m", 3)) == [0]


def test_a_new_group_has_its_start_on_all_brokers_before_its_first_assignment(fluxmq):
    properties = {**share.KAFKA_DEFAULTS, "share.coordinator.state.topic.num.partitions": 1}
    with Cluster(fluxmq=fluxmq, properties=properties) as cluster:
        cluster.start()
        cluster.create("jobs", 3)
        cluster.wait_in_sync()
        with share.Consumer(cluster, "g", "jobs") as consumer:
            for partition, leader in consumer.leaders.items():
                with cluster.nodes[leader].connect() as conn:
                    wire.produce(conn, "jobs", partition, scenario.batch_of(1))
            assert sorted((r.partition, r.offset) for r in consumer.take(3)) == [(0, 0), (1, 0), (2, 0)]


def test_a_new_coordinator_knows_the_members(fluxmq):
    with Cluster(fluxmq=fluxmq) as cluster:
        cluster.start()
        cluster.create("jobs", 3)
        with share.Consumer(cluster, "g", "jobs") as consumer:
            epoch = consumer.member_epoch
            cluster.kill(cluster.ask(lambda conn: groups.find_coordinator(conn, "g")))
            consumer.assignment = None
            patiently(consumer.heartbeat, what="a new coordinator")
            assert (consumer.member_epoch, consumer.assignment) == (epoch, None)


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_an_upgraded_node_keeps_its_settings_and_waits_for_the_level(fluxmq, old_fluxmq):
    with Broker(fluxmq=old_fluxmq, properties={"group.share.heartbeat.interval.ms": 90000}) as node:
        with node.start().connect() as conn:
            if schema.api("ShareGroupHeartbeat").key in wire.api_versions(conn):
                pytest.skip("the older release has share groups")
        assert node.stop() == 0
        node.binary = os.path.abspath(fluxmq)
        with node.start().connect() as conn:
            assert error_of(conn, "g", "m", 0, ["jobs"]) == describe(conn, "g")["ErrorCode"] == UNSUPPORTED_VERSION
            txn.set_feature(conn, "fluxmq.version", 17)
            assert share.heartbeat(conn, "g", "m", 0, ["jobs"])["HeartbeatIntervalMs"] == 15000


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_stored_group_configs_that_are_now_invalid_block_nothing(fluxmq, old_fluxmq):
    invalid = {"errors.deadletterqueue.topic.name": "__letters", "share.heartbeat.interval.ms": 90000}
    properties = {**share.ONE_NODE, "group.share.max.heartbeat.interval.ms": 100000}
    with Broker(fluxmq=old_fluxmq, properties=properties) as node:
        with node.start().connect() as conn:
            if schema.api("ShareGroupHeartbeat").key in wire.api_versions(conn):
                pytest.skip("the older release has share groups")
            share.set_group_configs(conn, "g", invalid)
        assert node.stop() == 0
        node.binary = os.path.abspath(fluxmq)
        with node.start().connect() as conn:
            txn.set_feature(conn, "fluxmq.version", 17)
            share.set_group_configs(conn, "g", {"share.auto.offset.reset": "earliest"})
            share.set_group_configs(conn, "g", invalid)
            for change in ({"errors.deadletterqueue.topic.name": "__other"}, {"share.session.timeout.ms": 50000}):
                with pytest.raises(wire.KafkaError):
                    share.set_group_configs(conn, "g", change)
            wire.create_topics(conn, [wire.Topic("jobs")])
            wire.produce(conn, "jobs", 0, scenario.batch_of(2))
            assert share.heartbeat(conn, "g", "m", 0, ["jobs"])["HeartbeatIntervalMs"] == 15000
        with share.Consumer(node, "g", "jobs") as consumer:
            assert consumer.acknowledge(consumer.take(1), share.REJECT) == {0}
            patiently(lambda: node.metric("fluxmq_share_dead_letter_failures_total"), what="a refused dead letter")
            assert consumer.take(1)[0].offset == 1
        assert node.stop() == 0
