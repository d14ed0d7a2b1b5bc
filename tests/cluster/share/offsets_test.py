"""Describing, resetting and deleting the start offsets of a share group."""

import pytest

from tests.cluster.links.commands_test import login
from tests.cluster.operations.tool import Tool
from tests.cluster.share.offsets import add_partitions, await_offsets, delete, describe, offsets_of, produce, reset
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, groups, schema, share
from tests.support.harness.wire import kafka as wire

UNKNOWN_PARTITION, NO_LEADER, NO_COORDINATOR, INVALID_GROUP, INVALID_REQUEST, POLICY_VIOLATION = 3, 5, 15, 24, 42, 44
NON_EMPTY, NOT_FOUND = 68, 69
JOBS = "jobs", 0


@pytest.fixture
def one(fluxmq):
    """One node, whose topic has ten records."""
    with Cluster(nodes=1, fluxmq=fluxmq, properties=share.ONE_NODE | {"audit.log": "stderr"}) as cluster:
        cluster.start()
        cluster.create("jobs", replication_factor=1)
        produce(cluster, "jobs", 10)
        yield cluster


@pytest.mark.light
def test_kafkas_tools_see_no_start_offset_before_the_first_record(one):
    place = "empty", 0
    one.create("empty", replication_factor=1)
    with share.Consumer(one, "g", "empty") as consumer:
        patiently(lambda: not consumer.poll() and describe(one, "g") == {place: (0, 0)}, what="the group's start")
    assert describe(one, "g", tags={}) == {place: (-1, -1)}
    assert reset(one, "set", "empty", {0: 0}) == [0]
    assert describe(one, "set", tags={}) == {place: (0, 0)}
    produce(one, "empty", 2)
    assert describe(one, "g", tags={}) == {place: (0, 2)}


@pytest.mark.light
def test_offsets_follow_acknowledgements_and_resets(one):
    assert reset(one, "g", "jobs", {0: 2}) == [0]
    assert describe(one, "g") == {JOBS: (2, 8)}
    with share.Consumer(one, "g", "jobs") as consumer:
        records = consumer.take(6)
        assert offsets_of(records) == [2, 3, 4, 5, 6, 7]
        assert consumer.acknowledge([r for r in records if r.offset != 4]) == {0}
        assert reset(one, "g", "jobs", {0: 0}) == delete(one, "g", "jobs") == NON_EMPTY
        assert describe(one, "g") == {JOBS: (4, 3)}

    one.kill(1)  # Afterwards only the store knows the state.
    one.start()
    await_offsets(one, "g", {JOBS: (4, 3)})

    for start in (1, 0):  # The second reset finds the share partition loaded.
        assert reset(one, "g", "jobs", {0: start}) == [0]
        assert describe(one, "g") == {JOBS: (start, 10 - start)}
        with share.Consumer(one, "g", "jobs") as consumer:
            records = consumer.take(10 - start)
            assert {r.count for r in records} == {1} and consumer.acknowledge(records) == {0}

    add_partitions(one, "jobs", 2)
    produce(one, "jobs", 3, partition=1)
    with share.Consumer(one, "g", "jobs") as consumer:
        assert offsets_of(consumer.take(3)) == [0, 1, 2], "although the group starts at `latest`"


@pytest.mark.light
def test_refusals_and_deletions(one, fluxmq):
    node = one.nodes[1]
    assert describe(one, "g") == {}
    assert delete(one, "g", "jobs") == NOT_FOUND
    assert reset(one, "", "jobs", {0: 0}) == INVALID_GROUP
    assert reset(one, "g", "none", {0: 0}) == [UNKNOWN_PARTITION]
    assert reset(one, "g", "jobs", {0: -1, -1: 0}) == [INVALID_REQUEST, UNKNOWN_PARTITION]
    assert reset(one, "g", "jobs", dict.fromkeys(range(10001), 0)) == POLICY_VIOLATION
    assert describe(one, "g", {"jobs": [0], "none": [0]}) == {JOBS: (-1, -1), ("none", 0): (-1, -1)}
    assert delete(one, "g", "jobs") == [UNKNOWN_PARTITION]

    assert reset(one, "g", "jobs", {1: 0, 0: 7}) == [UNKNOWN_PARTITION, 0]
    assert describe(one, "g", {"jobs": [0, -1]}) == {JOBS: (7, 3), ("jobs", -1): (-1, -1)}
    assert delete(one, "g", "none", "jobs") == [UNKNOWN_PARTITION, 0]
    assert describe(one, "g") == {}
    for line in ("reset the start offset of jobs-0 to 7", "delete the start offsets of jobs"):
        patiently(lambda text=line: text in node.log_since_start(), what=line)
    tool = Tool(fluxmq, one.bootstrap)
    patiently(lambda: b"1 topic were deleted from share group g" in tool.out("events"), what="the deletion's event")
    assert tool.out("events").count(b"was reset in share group") == 1

    for remove in (lambda conn: groups.delete(conn, "g"), lambda conn: wire.delete_topics(conn, ["jobs"])):
        assert reset(one, "g", "jobs", {0: 99}) == [0]
        assert describe(one, "g") == {JOBS: (10, 0)}
        one.ask(remove)
        assert describe(one, "g") == {}
    assert tool.out("events", "--kind", "share_group_deleted").count(b"share group g was deleted") == 1


@pytest.mark.light
def test_what_a_principal_may_not_see_or_change(fluxmq):
    def alter(conn, group, names):
        topics = [{"TopicName": name, "Partitions": [{"PartitionIndex": 0}]} for name in names]
        response = schema.call(conn, "AlterShareGroupOffsets", 0, {"GroupId": group, "Topics": topics})
        return [t["Partitions"][0]["ErrorCode"] for t in response["Responses"]]

    def listed(conn):
        response = schema.call(conn, "DescribeShareGroupOffsets", 0, {"Groups": [{"GroupId": "mine", "Topics": None}]})
        return {t["TopicName"] for t in response["Groups"][0]["Topics"]}

    with (acls.SecuredBroker(["guest"], share.ONE_NODE, fluxmq=fluxmq) as node, node.start().connect() as admin,
          node.log_in("guest") as guest):
        wire.create_topics(admin, [wire.Topic(name) for name in ("mine", "secret", "unread")])
        acls.create_acls(admin, [acls.Acl("guest", "All", kind, "mine") for kind in ("Topic", "Group")])
        assert alter(admin, "secret", ["mine"]) == alter(admin, "mine", ["secret"]) == [0]
        assert alter(guest, "mine", ["unread", "none", "mine"]) == [acls.TOPIC_DENIED, acls.TOPIC_DENIED, 0]
        schema.call(guest, "DeleteShareGroupOffsets", 0, {"GroupId": "mine", "Topics": [{"TopicName": "secret"}]})
        assert (listed(guest), listed(admin)) == ({"mine"}, {"mine", "secret"})
        tool = Tool(fluxmq, f"{node.host}:{node.users_port}", *login("guest"))
        patiently(lambda: b"share group mine" in tool.out("events"), what="the event of the reset")
        assert b"secret" not in tool.out("events")


@pytest.mark.slow
def test_many_partitions(one):
    one.create("wide", 500, 1)
    assert set(reset(one, "g", "wide", dict.fromkeys(range(500), 0)) + reset(one, "g", "jobs", {0: 0})) == {0}
    expected = {JOBS: (0, 10)} | {("wide", p): (0, 0) for p in range(500)}
    await_offsets(one, "g", expected)
    group = {"GroupId": "g", "Topics": None}
    with one.nodes[1].connect() as conn, pytest.raises((OSError, wire.WireError)):
        schema.call(conn, "DescribeShareGroupOffsets", 1, {"Groups": [group] * 200})
    with one.nodes[1].connect() as conn:  # The node stops while lookups run.
        schema.send(conn, "DescribeShareGroupOffsets", 1, {"Groups": [group] * 150})
        assert describe(one, "g") == expected
        assert one.stop(1) == 0


@pytest.mark.slow
def test_a_missing_leader_or_store_gives_an_error(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=share.ONE_NODE | {"share.coordinator.state.topic.num.partitions": 1}) as c:
        c.start()
        c.create("jobs", -1, -1, replicas=[[1], [2], [3]])
        assert reset(c, "g", "jobs", {0: 0, 1: 0, 2: 0}) == [0, 0, 0]
        patiently(lambda: ("__share_group_state", 0) in c.partitions(), what="the state topic")
        healthy = {("jobs", p): (0, 0) for p in range(3)}
        await_offsets(c, "g", healthy)
        store = c.leader("__share_group_state")
        c.kill(store)
        assert reset(c, "g", "jobs", {0: 0, 1: 0, 2: 0}) == [0, 0, 0]  # No leader can load the new state epochs.
        assert describe(c, "g") == {("jobs", p): NO_LEADER if p + 1 == store else NO_COORDINATOR for p in range(3)}
        c.start([store])
        await_offsets(c, "g", healthy)
