"""What the delivery limit drops is reported until an operator runs it again or gives it up (SH10)."""

import json
import struct

from tests.cluster.operations.tool import Tool
from tests.cluster.share import scenario
from tests.cluster.share.dead_letters_test import TOPIC_NAME, assert_retried, finish, route
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, schema, share
from tests.support.harness.wire import kafka as wire

LIMIT = {"share.delivery.count.limit": 2, "share.retry.backoff.ms": 0}
DROPS_TAG, INVALID_RECORD_STATE = 28066, 121


def dropped(t, group):
    return [p["dropped"] and tuple(p["dropped"].values()) for p in t.json("group", "describe", group)[0]["offsets"]]


def findings(t):
    done = t.run("status", "--json")
    found = [p["text"] for p in json.loads(done.stdout)["node_problems"]
             if p["kind"] == "dropped_records" and p["needs_attention"]]
    assert done.returncode == 1 or not found
    return found


def events(t, kind):
    return [e for e in t.json("events")["events"] if e["kind"] == kind]


def exhaust(member, *first_outcomes):
    """Settles the first delivery of a batch as given, and releases the second."""
    ((first, last, _),) = member.take().acquired
    assert member.settle((first, last, list(first_outcomes))) == 0
    for _ in range(first_outcomes.count(share.RELEASE)):
        ((first, last, _),) = member.take(MaxRecords=1, **scenario.RECORD_LIMIT).acquired
        assert member.settle((first, last, share.RELEASE)) == 0


def clear(conn, name, tags):
    partition = {"PartitionIndex": 0, "StartOffset": -1, schema.TAGS: tags}
    return schema.call(conn, "AlterShareGroupOffsets", 0, {
        "GroupId": name, "Topics": [{"TopicName": name, "Partitions": [partition]}], schema.TAGS: {DROPS_TAG: b""}}
    )["ErrorCode"]


def seen(count):
    return {DROPS_TAG: struct.pack(">qqqb", count, 0, 0, 0)}


def test_drops_are_reported_until_they_are_cleared(fluxmq):
    with acls.SecuredBroker(["bob"], scenario.PROPERTIES, fluxmq=fluxmq) as node, \
            scenario.Queue(node.start(), group=LIMIT) as q:
        t, member = Tool(fluxmq, node.bootstrap), q.member()
        q.produce(2)
        exhaust(member, share.ACCEPT, share.REJECT)
        finish(q)
        assert (dropped(t, q.name), findings(t)) == ([None], [])

        q.produce(3)
        exhaust(member, share.RELEASE, share.ACCEPT, share.RELEASE)
        finish(q)
        assert dropped(t, q.name) == [(2, 2, 4)]
        assert node.metric(f'fluxmq_sharegroup_dropped_records{{group="{q.name}"}}') == 2
        (finding,) = findings(t)
        assert f"share group {q.name} has dropped 2 records" in finding
        event = patiently(lambda: events(t, "share_records_dropped"), what="the event")[0]
        assert event["severity"] == "warning"
        assert "between offsets 2 and" in str(event)

        bob = q.enter_context(node.log_in("bob"))
        assert clear(bob, q.name, seen(2)) == acls.GROUP_DENIED
        acls.create_acls(q.conn, [acls.Acl("bob", "Read", "Group", q.name)])
        assert clear(bob, q.name, seen(2)) == acls.TOPIC_DENIED
        assert clear(q.conn, q.name, seen(1)) == INVALID_RECORD_STATE
        assert clear(q.conn, q.name, {DROPS_TAG: b"x"}) == scenario.INVALID_REQUEST
        t.out("group", "clear-dropped", q.name, "--dry-run")
        assert dropped(t, q.name) == [(2, 2, 4)]
        assert t.json("group", "clear-dropped", q.name, "--yes")["applied"]
        assert (dropped(t, q.name), findings(t), q.progress()) == ([None], [], (5, 0))
        patiently(lambda: events(t, "share_drops_cleared"), what="the event")


def test_a_dead_letter_is_no_drop_unless_it_is_given_up(fluxmq):
    with Broker(fluxmq=fluxmq, properties=scenario.PROPERTIES) as node, scenario.Queue(node.start(), group=LIMIT) as q:
        t, member, topic = Tool(fluxmq, node.bootstrap), q.member(), route(q)
        q.produce(1)
        exhaust(member, share.RELEASE)
        finish(q)
        assert dropped(t, q.name) == [None]
        wire.delete_topics(q.conn, [topic])
        q.produce(1)
        exhaust(member, share.RELEASE)
        assert_retried(q)
        share.set_group_configs(q.conn, q.name, {TOPIC_NAME: ""})
        finish(q)
        assert dropped(t, q.name) == [(1, 1, 1)]


def test_the_report_outlasts_its_leader_and_the_printed_reset_runs_the_records_again(fluxmq):
    with Cluster(properties={"share.coordinator.state.topic.num.partitions": 1}, fluxmq=fluxmq) as cluster:
        cluster.start()
        t = Tool(fluxmq, cluster.nodes[2].bootstrap)
        cluster.create("jobs", replicas=[[1, 2, 3]])
        configs = {"share.auto.offset.reset": "earliest", **LIMIT}
        cluster.ask(lambda conn: share.set_group_configs(conn, "g", configs), [1])
        cluster.ask(lambda conn: wire.produce(conn, "jobs", 0, scenario.batch_of(2)), [1])
        with share.Consumer(cluster, "g", "jobs") as consumer:
            first, second = consumer.take(2)
            assert consumer.acknowledge([first]) == consumer.acknowledge([second], share.RELEASE) == {0}
            assert consumer.acknowledge(consumer.take(1), share.RELEASE) == {0}
        cluster.kill(1)
        cluster.start([1])
        patiently(lambda: t.json("group", "describe", "g")[0]["lag"] == 0, what="the end of the lag")
        assert dropped(t, "g") == [(1, 1, 1)]
        assert len(findings(t)) == 1
        (reset,) = [line for line in t.out("group", "describe", "g").decode().splitlines() if "group reset" in line]
        t.out(*reset.split()[1:])
        patiently(lambda: not findings(t), what="the end of the finding")
        with share.Consumer(cluster, "g", "jobs") as consumer:
            assert [r.offset for r in consumer.take(1)] == [1]
