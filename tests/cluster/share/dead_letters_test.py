"""A failed record is finished only after its dead letter is written, and only to a topic that accepts dead letters."""

import random
import struct

import pytest

from tests.cluster.share import scenario
from tests.cluster.share.store_test import secure
from tests.support.harness.broker import Broker
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import Cluster
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, schema, share
from tests.support.harness.wire import kafka as wire

OPTIONS = {"only": scenario.OPTIONS["only"]}
TOPIC_NAME = "errors.deadletterqueue.topic.name"
OPT_IN = {"errors.deadletterqueue.group.enable": "true"}
COPY = {"errors.deadletterqueue.copy.record.enable": "true"}
FAILURES = "fluxmq_share_dead_letter_failures_total"
BROKER_RESOURCE, NODE_TAG = 4, 28031
scenarios = scenario.Scenarios()


def letters_in(conn, topic, partition=0):
    """Returns each record as a dict of its key, its value, and its headers without their common prefix."""
    (found,) = wire.fetch(conn, [(topic, [(partition, 0)])])
    return [{"key": key, "value": value, **{k.decode().removeprefix("__dlq.errors."): v.decode() for k, v in headers}}
            for batch in wire.split_batches(found.records or b"")
            for _, _, key, value, headers in wire.decode_records(batch)]


def route(q, configs=OPT_IN, prefix="dlq.", partitions=1):
    """Gives the group a dead-letter topic, and returns its name. If `configs` is None, the topic is not created."""
    name = prefix + q.name
    if configs is not None:
        wire.create_topics(q.conn, [wire.Topic(name, partitions, configs)])
    share.set_group_configs(q.conn, q.name, {TOPIC_NAME: name})
    return name


def reject(q, records=((b"k", b"v", ()),), **options):
    """Produces one batch, and rejects its records."""
    wire.produce(q.conn, q.name, 0, wire.encode_batch(records, **options))
    member = q.member()
    ((first, last, _),) = member.take().acquired
    assert member.settle((first, last, share.REJECT)) == 0


def finish(q):
    patiently(lambda: q.progress()[1] == 0, what="the end of the lag")


def assert_retried(q):
    before = q.broker.metric(FAILURES)
    patiently(lambda: q.broker.metric(FAILURES) >= before + 2, pause=0.05, what="two failed attempts")
    assert q.progress()[1] == q.broker.metric("fluxmq_share_dead_letters_waiting") == 1


def configure_cluster(conn, key, value):
    assert schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": BROKER_RESOURCE, "ResourceName": "", "Configs": [{"Name": key, "Value": value}]}]}
    )["Responses"][0]["ErrorCode"] == 0


@scenarios.add(partitions=4, group={"share.delivery.count.limit": 2})
def headers_say_which_record_failed_and_why(q):
    topic = route(q, partitions=2)
    q.produce(3, partition=3)
    member = q.member()
    member.place = q.places[3]
    member.take()
    assert member.settle((0, 2, [share.ACCEPT, share.REJECT, share.RELEASE])) == 0
    member.take()
    assert member.settle((2, 2, share.RELEASE)) == 0
    patiently(lambda: len(letters_in(q.conn, topic, 1)) >= 2, what="two dead letters")
    common = {"key": None, "value": None, "topic": q.name, "partition": "3", "group": q.name}
    assert letters_in(q.conn, topic, 1) == [
        {**common, "offset": "1", "delivery.count": "1", "message": "Offset rejected by client."},
        {**common, "offset": "2", "delivery.count": "2", "message": "Offset delivery count exceeded the threshold."}]


@scenarios.add(group=COPY)
def copies_keep_their_schema_ids_and_are_split_to_fit(q):
    topic = route(q, {**OPT_IN, "max.message.bytes": "2000"})
    records = [(b"%d" % n, b"v" * n, [(b"__value_schema_id", b"id"), (b"type", b"x")]) for n in range(50)]
    reject(q, records, compression=wire.GZIP)
    finish(q)
    assert [(r["key"], r["value"], r["__value_schema_id"], r["type"]) for r in letters_in(q.conn, topic)] == [
        (key, value, "id", "x") for key, value, _ in records]


@scenarios.add(group=COPY)
def a_copy_keeps_the_headers_in_order_but_none_that_poses_as_the_brokers(q):
    topic = route(q)
    own = [(b"type", b"a"), (b"null", None), (b"", b""), (b"type", b"\xff")]
    reject(q, [(None, b"v", [*own[:2], (b"__dlq.errors.topic", b"forged"), *own[2:]])])
    finish(q)
    (found,) = wire.fetch(q.conn, [(topic, [(0, 0)])])
    ((*_, headers),) = wire.decode_records(*wire.split_batches(found.records))
    assert (headers[0], list(headers[6:])) == ((b"__dlq.errors.topic", q.name.encode()), own)


@scenarios.add(group=COPY)
def a_record_that_is_too_large_does_not_block_the_others(q):
    topic = route(q, {**OPT_IN, "max.message.bytes": "2000", "compression.type": "uncompressed"})
    before = q.broker.metric("fluxmq_share_dead_letters_not_copied_total")
    reject(q, [(None, value, ()) for value in (random.Random(1).randbytes(3000), bytes(3000), b"small")])
    finish(q)
    assert [r["value"] or r["not.copied"] for r in letters_in(q.conn, topic)] == ["too large", "too large", b"small"]
    assert q.broker.metric("fluxmq_share_dead_letters_not_copied_total") == before + 2


@scenarios.add()
def a_topic_must_opt_in_and_other_records_go_on_meanwhile(q):
    topic = route(q, {})
    reject(q)
    q.produce(1)
    assert [r.offset for r in q.member().drain(1)] == [1]
    assert_retried(q)
    assert letters_in(q.conn, topic) == []
    wire.set_topic_configs(q.conn, topic, OPT_IN)
    finish(q)
    assert [r["offset"] for r in letters_in(q.conn, topic)] == ["0"]


@scenarios.add()
def a_topic_needs_the_prefix_and_a_group_can_give_up(q):
    topic = route(q, prefix="other.")
    reject(q)
    assert_retried(q)
    share.set_group_configs(q.conn, q.name, {TOPIC_NAME: ""})
    finish(q)
    assert letters_in(q.conn, topic) == []


@scenarios.add()
def a_topic_is_created_only_if_the_cluster_and_its_policy_allow_it(q):
    topic = route(q, None)
    reject(q)
    assert_retried(q)
    configure_cluster(q.conn, "topic.policy.name.pattern", "queue.*")
    configure_cluster(q.conn, "errors.deadletterqueue.auto.create.topics.enable", "true")
    assert_retried(q)
    configure_cluster(q.conn, "topic.policy.name.pattern", "")
    finish(q)
    assert len(letters_in(q.conn, topic)) == 1


@scenarios.add(group=COPY)
def a_deleted_record_still_gets_its_dead_letter(q):
    topic = route(q, {})
    reject(q)
    assert_retried(q)
    wire.delete_records(q.conn, [(q.name, [(0, 1)])])
    wire.set_topic_configs(q.conn, topic, OPT_IN)
    assert [r["not.copied"] for r in patiently(lambda: letters_in(q.conn, topic), what="a dead letter")] == ["removed"]


@scenarios.add()
def a_deleted_topic_ends_its_writes(q):
    route(q, {})
    reject(q)
    assert_retried(q)
    wire.delete_topics(q.conn, [q.name])
    patiently(lambda: q.broker.metric("fluxmq_share_dead_letters_waiting") == 0, pause=0.1, what="the write's end")


@scenarios.add()
def loops_end(q):
    wire.create_topics(q.conn, [wire.Topic(name, 1, OPT_IN) for name in ("dlq.a", "dlq.b")])
    wire.produce(q.conn, "dlq.a", 0, scenario.batch_of(1))
    consumers = []
    for source, target in ("aa", "ab", "ba"):
        group = f"{source}-to-{target}"
        share.set_group_configs(q.conn, group, {"share.auto.offset.reset": "earliest", TOPIC_NAME: f"dlq.{target}"})
        consumers.append(q.enter_context(share.Consumer(q.broker, group, f"dlq.{source}")))
    for consumer in [*consumers[:2], *[consumers[2], consumers[1]] * 5]:
        assert consumer.acknowledge(consumer.take(1), share.REJECT) == {0}
    patiently(lambda: q.broker.metric("fluxmq_share_dead_letter_loops_total") == 2, what="the end of both loops")
    assert [r.get("hops") for r in letters_in(q.conn, "dlq.a")] == [None, "2", "4", "6", "8", "10"]
    assert len(letters_in(q.conn, "dlq.b")) == 5


def test_one_node(options):
    options.kafka_broker = None  # Dead letters are newer than the Apache Kafka that the tests run.
    scenarios.run(options)


def test_the_node_and_the_members_need_no_acl_but_a_producer_does(fluxmq):
    properties = {**scenario.PROPERTIES, "allow.everyone.if.no.acl.found": "true", "super.users": "User:alice"}
    with acls.SecuredBroker(["alice"], properties, fluxmq=fluxmq) as node, scenario.Queue(node.start()) as q:
        topic, alice = route(q), q.enter_context(node.log_in("alice"))
        share.set_group_configs(alice, q.name, {TOPIC_NAME: topic})
        acls.create_acls(alice, [acls.Acl("ANONYMOUS", "Read", "Topic", topic)])
        request = {"Acks": -1, "TimeoutMs": 30000, schema.TAGS: {NODE_TAG: struct.pack(">i", 1) + bytes(24)},
                   "TopicData": [{"Name": topic, "PartitionData": [{"Index": 0, "Records": scenario.batch_of(1)}]}]}
        (response,) = schema.call(q.conn, "Produce", 12, request)["Responses"]
        assert response["PartitionResponses"][0]["ErrorCode"] == acls.TOPIC_DENIED
        reject(q)
        finish(q)
        assert len(letters_in(q.conn, topic)) == 1


def test_a_new_leader_writes_the_dead_letters_of_the_old_one_without_a_consumer(fluxmq):
    with Cluster(properties={"share.coordinator.state.topic.num.partitions": 1}, fluxmq=fluxmq) as cluster:
        cluster.start()
        cluster.create("jobs", replicas=[[1, 2, 3]])
        configs = {"share.auto.offset.reset": "earliest", TOPIC_NAME: "dlq.jobs", **COPY}
        cluster.ask(lambda conn: share.set_group_configs(conn, "g", configs), [1])
        cluster.ask(lambda conn: wire.produce(conn, "jobs", 0, scenario.batch_of(3)), [1])
        with share.Consumer(cluster, "g", "jobs") as consumer:
            assert consumer.acknowledge(consumer.take(3), share.REJECT) == {0}
        cluster.kill(1)
        cluster.create("dlq.jobs", replicas=[[3]], configs=OPT_IN)

        def written():
            """the dead letters"""
            return cluster.ask(lambda conn: letters_in(conn, "dlq.jobs"), [3])
        assert {(r["offset"], r["value"], r["message"]) for r in patiently(written)} == {
            (offset, b"\0", "Offset rejected by client.") for offset in "012"}


@pytest.mark.slow
def test_a_refusal_by_schemas_is_reported_and_outlasts_a_restart(fluxmq):
    with Broker(fluxmq=fluxmq, properties=scenario.PROPERTIES, registry=True) as node, \
            scenario.Queue(node.start(), group=COPY) as q:
        with Registry(node) as registry:
            registry.wait_ready()
            value = struct.pack(">bib", 0, registry.register(f"{q.name}-value", '"long"'), 2)
        topic = route(q, {**OPT_IN, "confluent.value.schema.validation": "true"})
        reject(q, [(None, value, ())])
        patiently(lambda: node.metric("fluxmq_share_dead_letters_stuck") == 1, pause=0.5, what="the alert")
        assert "the dead-letter topic refuses the records: INVALID_RECORD" in node.log_since_start()
        assert node.stop() == 0
        with Registry(node.start()) as registry:
            registry.wait_ready()
            registry.register(f"{topic}-value", '"long"')
        q.conn = q.connect()
        finish(q)
        assert q.member().gets_nothing()
        assert [r["value"] for r in letters_in(q.conn, topic)] == [value]


def start_secured(cluster, folder):
    authority = Authority(folder)
    identity = authority.issue("/CN=node", ["127.0.0.1"])
    for node in cluster.nodes.values():
        secure(node, authority, identity)
    cluster.start()


@pytest.mark.slow
def test_exactly_the_rejected_records_arrive_while_secured_nodes_restart(fluxmq, tmp_path):
    partitions, per_partition = 12, 500
    properties = {"share.coordinator.state.topic.num.partitions": 3, "group.share.delivery.count.limit": 10}
    with Cluster(properties=properties, fluxmq=fluxmq) as cluster:
        start_secured(cluster, tmp_path)
        cluster.create("jobs", partitions)
        configs = {"share.auto.offset.reset": "earliest", TOPIC_NAME: "dlq.jobs", **COPY}
        cluster.ask(lambda conn: share.set_group_configs(conn, "g", configs))
        cluster.create("dlq.jobs", configs={**OPT_IN, "max.message.bytes": "1000"})
        for p in range(partitions):
            batch = wire.encode_batch([(None, b"%d/%d" % (p, n), ()) for n in range(per_partition)], compression=p % 2)
            cluster.ask(lambda conn, p=p, b=batch: wire.produce(conn, "jobs", p, b), [cluster.leader("jobs", p)])
        expected = {(str(p), str(n), b"%d/%d" % (p, n)) for p in range(partitions) for n in range(0, per_partition, 2)}
        with share.Consumer(cluster, "g", "jobs") as consumer:
            def work(records):
                consumer.acknowledge([r for r in records if r.offset % 2])
                consumer.acknowledge([r for r in records if not r.offset % 2], share.REJECT)

            def written():
                """all dead letters"""
                work(consumer.poll())
                letters = cluster.ask(lambda conn: letters_in(conn, "dlq.jobs"), [cluster.leader("dlq.jobs")])
                found = {(r["partition"], r["offset"], r["value"]) for r in letters}
                assert found <= expected
                return found == expected

            for node in (1, 2, 3):
                for end in (cluster.kill, cluster.stop):
                    work(consumer.take(800))
                    assert end(node) == 0 or end == cluster.kill
                    cluster.start([node])
                    cluster.wait_in_sync()
            patiently(written, 120, pause=0.2)
