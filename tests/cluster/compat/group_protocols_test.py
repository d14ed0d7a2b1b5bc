"""What the members of a consumer group and its operators see, above all while the group changes its protocol."""

import contextlib
import struct

import pytest

from tests.cluster.share import scenario
from tests.support.harness import broker as brokers
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema
from tests.support.harness.wire import kafka as wire

OPTIONS = scenario.OPTIONS
pytestmark = pytest.mark.light
INCONSISTENT, INVALID_GROUP_ID, UNKNOWN_MEMBER_ID, REBALANCING, UNSUPPORTED_VERSION = 23, 24, 25, 27, 35
NOT_FOUND, UNKNOWN_TOPIC_ID, STALE_MEMBER_EPOCH = 69, 100, 113
ALL = [0, 1, 2, 3]
SESSION_MS = 600000


@contextlib.contextmanager
def running(options, policy):
    properties = {"group.consumer.migration.policy": policy, "group.initial.rebalance.delay.ms": 0,
                  "group.consumer.assignment.interval.ms": 0, "group.consumer.session.timeout.ms": SESSION_MS,
                  "group.consumer.max.session.timeout.ms": SESSION_MS}
    with brokers.Broker(**brokers.broker_choice(options), properties=properties) as node:
        with node.start(timeout=300).connect() as conn:
            wire.create_topics(conn, [wire.Topic("t", len(ALL))])
            patiently(lambda: groups.consumer_describe(conn, "g").error == NOT_FOUND, what="a coordinator")
            yield node, conn


@pytest.fixture
def conn(options):
    with running(options, "bidirectional") as (_, conn):
        yield conn


def listed(partitions):
    return struct.pack(f">ih1si{len(partitions)}i", 1, 1, b"t", len(partitions), *partitions)


def assignment(partitions, user_data=b""):
    return bytes(2) + listed(partitions) + struct.pack(">i", len(user_data)) + user_data


def join_fields(instance, owned=(), topic=b"t", names=("range",)):
    subscription = struct.pack(">hih1si", 1, 1, 1, topic, -1) + listed(owned)
    return {"instance": instance, "session_ms": SESSION_MS, "protocols": [(name, subscription) for name in names]}


def join(conn, instance, member_id="", group="g", **fields):
    return groups.join(conn, group, member_id=member_id, **join_fields(instance, **fields))


def partitions(conn, joined):
    error, data = groups.sync(conn, "g", joined)
    return error or groups.read_assignment(data).get("t", [])


def beat(conn, joined):
    return groups.heartbeat(conn, "g", joined.generation, joined.member_id)


def lone_classic(conn, group="g", user_data=b""):
    joined = join(conn, "other", group=group)
    assert groups.sync(conn, group, joined, {joined.member_id: assignment(ALL, user_data)})[0] == 0
    return joined


def mixed(conn):
    """Returns the classic member of a stable group. The instance `last` has the consumer protocol, and is away."""
    other = lone_classic(conn)
    last = groups.consumer_join(conn, "g", "m", ["t"], instance="last")
    other = join(conn, "other", other.member_id)
    assert len(partitions(conn, other)) == 2
    assert groups.consumer_heartbeat(conn, "g", "m", last.epoch).assignment
    assert groups.consumer_heartbeat(conn, "g", "m", -2, instance="last").error == 0
    return other


def test_a_member_owns_a_partition_until_it_releases_it(conn):
    def shown():
        return {name: len(m.assignment.get("t", [])) for name, m in groups.consumer_describe(conn, "g").members.items()}

    busy = groups.consumer_join(conn, "g", "busy", ["t"])
    groups.consumer_join(conn, "g", "late", ["t"])
    told = groups.consumer_heartbeat(conn, "g", "busy", busy.epoch, owned=busy.assignment)
    assert shown() == {"busy": 4, "late": 0}
    groups.consumer_heartbeat(conn, "g", "busy", told.epoch, owned=told.assignment)
    assert shown() == {"busy": 2, "late": 0}


def test_a_downgrade_keeps_the_owner_of_unreleased_partitions(conn):
    busy = lone_classic(conn)
    groups.consumer_join(conn, "g", "m", ["t"])
    assert len(partitions(conn, join(conn, "other", busy.member_id, owned=ALL))) == 2
    groups.consumer_heartbeat(conn, "g", "m", -1)
    shown = groups.describe(conn, "g").members[busy.member_id].assignment
    assert groups.consumer_join(conn, "g", "m", ["t"]).assignment == {}
    assert groups.read_assignment(shown) == {"t": ALL}


@pytest.mark.parametrize("policy, upgrades, downgrades", [
    ("disabled", False, False), ("Upgrade", True, False), ("downgrade", False, True), ("BIDIRECTIONAL", True, True)])
def test_the_policy_decides_which_members_may_join(options, policy, upgrades, downgrades):
    with running(options, policy) as (_, conn):
        lone_classic(conn, "old")
        refusal = (NOT_FOUND, "Cannot upgrade classic group old to consumer group because online upgrade is disabled.")
        assert groups.consumer_join(conn, "old", "m", ["t"])[:2] == ((0, None) if upgrades else refusal)
        groups.consumer_join(conn, "g", "m", ["t"], instance="last")
        errors = {join(conn, instance).error for instance in (None, "other", "last")}
        assert errors == {0 if upgrades or downgrades else INCONSISTENT}
        assert groups.list_groups(conn)["g"][1] == ("classic" if downgrades else "consumer")
        groups.consumer_join(conn, "empty", "m", ["t"])
        groups.consumer_heartbeat(conn, "empty", "m", -1)
        lone_classic(conn, "empty")


def test_a_running_member_outlasts_a_stricter_policy(options):
    with running(options, "bidirectional") as (node, conn):
        other = mixed(conn)
        node.stop()
        node.properties["group.consumer.migration.policy"] = "disabled"
        with node.start(timeout=300).connect() as again:
            patiently(lambda: beat(again, other) == 0, what="a coordinator")
            assert join(again, "other", other.member_id).error == 0
            assert join(again, "last").error == INCONSISTENT


def test_a_static_member_changes_its_protocol_without_a_rebalance(conn):
    other = mixed(conn)
    rest = sorted(set(ALL) - set(partitions(conn, other)))
    for _ in range(2):
        last = join(conn, "last")
        assert (partitions(conn, last), beat(conn, other)) == (rest, 0)
        assert groups.list_groups(conn)["g"] == ("Stable", "classic")
        # Without a leader, no Java client would notice a new partition.
        assert (last.leader, set(last.members)) == (last.member_id, {last.member_id, other.member_id})
        upgraded = groups.consumer_join(conn, "g", "m", ["t"], instance="last")
        assert (list(upgraded.assignment.values()), beat(conn, other)) == ([tuple(rest)], 0)
        assert groups.list_groups(conn)["g"] == ("Stable", "consumer")


@pytest.mark.parametrize("change", [{"topic": b"u"}, {"names": ("sticky", "range")}], ids=["topic", "assignor"])
def test_a_downgrade_with_other_settings_rebalances(conn, change):
    other = mixed(conn)
    assert partitions(conn, join(conn, "last", **change)) == beat(conn, other) == REBALANCING


def test_an_upgrade_completes_the_assignment(conn):
    joined = join(conn, "last")
    groups.sync(conn, "g", joined, {joined.member_id: assignment([0, 1])})
    assert list(groups.consumer_join(conn, "g", "m", ["t"], instance="last").assignment.values()) == [tuple(ALL)]


def test_responses_have_the_fields_of_kafka(conn):
    assert groups.consumer_heartbeat(conn, "g", "m", 1)[:3] == (NOT_FOUND, "Consumer group g not found.", None)
    assert groups.consumer_describe(conn, "").error == INVALID_GROUP_ID
    lone_classic(conn, "custom", b"tasks")
    assert "an unsupported custom assignor" in groups.consumer_join(conn, "custom", "m", ["t"]).message
    assert [groups.consumer_join(conn, regex, "m", None, regex=regex).epoch for regex in ("none", "t")] == [1, 2]
    other = mixed(conn)
    assert groups.consumer_heartbeat(conn, "g", "x", 1).message == "Member x is not a member of group g."
    refused = join(conn, "other", other.member_id, names=("unknown",))
    assert (refused.error, refused.member_id) == (INCONSISTENT, "")
    (described,) = schema.call(conn, "ConsumerGroupDescribe", 1, {"GroupIds": ["g"]})["Groups"]
    assert [m["SubscribedTopicRegex"] for m in described["Members"]] == ["", ""]


def test_offsets_need_the_member_epoch(conn):
    def commit(version, member_id, epoch):
        return schema.call(conn, "OffsetCommit", version, {
            "GroupId": "g", "MemberId": member_id, "GenerationIdOrMemberEpoch": epoch, "Topics": [
                {"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 7}]}]}
        )["Topics"][0]["Partitions"][0]["ErrorCode"]

    new, old = groups.consumer_join(conn, "g", "m", ["t"]), join(conn, None)
    assert [commit(8, "m", new.epoch), commit(9, "m", new.epoch)] == [UNSUPPORTED_VERSION, 0]
    assert commit(8, old.member_id, old.generation) == 0
    assert groups.fetch(conn, "g", member_id="x", epoch=new.epoch) == (UNKNOWN_MEMBER_ID, {})
    assert groups.fetch(conn, "g", member_id="m", epoch=new.epoch + 1) == (STALE_MEMBER_EPOCH, {})
    (known,), first, second = new.assignment, b"a" * 16, b"b" * 16
    (found,) = schema.call(conn, "OffsetFetch", 10, {"Groups": [{"GroupId": "g", "Topics": [
        {"TopicId": topic, "PartitionIndexes": [0]} for topic in (first, known, second)]}]})["Groups"]
    assert [(t["TopicId"], t["Partitions"][0]["ErrorCode"]) for t in found["Topics"]] == [
        (known, 0), (first, UNKNOWN_TOPIC_ID), (second, UNKNOWN_TOPIC_ID)]
