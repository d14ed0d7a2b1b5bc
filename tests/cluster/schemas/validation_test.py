"""Validation by the broker, with real nodes, the real formats and real producers.

tests/unit/broker/produce_schema_test.c has the rules one by one.
"""

import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.harness import stock_tools, toolchains
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema as api
from tests.support.harness.wire import txn
from tests.support.harness.wire.primitives import varint

HERE = Path(__file__).parent
MESSAGE_TOO_LARGE, NOT_ENOUGH_REPLICAS, INVALID_CONFIG, INVALID_RECORD = 10, 19, 40, 87
IS_ON, MODE = "confluent.value.schema.validation", "value.schema.validation.mode"
BY_ID, FULL = {IS_ON: "true"}, {MODE: "full"}
BY_RECORD_NAME = {"confluent.value.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy"}
REFUSED = "fluxmq_schema_refused_records_total"

ORDER = {"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "paid", "type": "boolean"}]}
# For each format: a schema with the record name shop.Order, a valid payload, and one whose field `paid` is not.
FORMATS = {
    "AVRO": (ORDER, b"\1", b"\7"),
    "PROTOBUF": ('syntax = "proto3"; package shop; message Order { string paid = 1; } message Other {}',
                 b"\0\x0a\3yes", b"\0\x0a\3\xff\xff\xff"),
    "JSON": ({"title": "shop.Order", "type": "object", "properties": {"paid": {"type": "boolean"}}},
             b'{"paid": true}', b'{"paid": 7}'),
}


def framed(schema_id, payload=b"\1"):
    return b"\0" + schema_id.to_bytes(4) + payload


def batch_of(*values, headers=(), **options):
    return wire.encode_batch([(None, value, headers) for value in values], **options)


def send(conn, topic, batch, acks=-1, timeout_ms=30000):
    api.send(conn, "Produce", 9, {"Acks": acks, "TimeoutMs": timeout_ms, "TopicData": [
        {"Name": topic, "PartitionData": [{"Index": 0, "Records": batch}]}]})


def receive(conn):
    return api.decode("Produce", 9, conn.receive()[3])["Responses"][0]["PartitionResponses"][0]


def produce(conn, topic, batch, **options):
    send(conn, topic, batch, **options)
    return receive(conn)


def refusals(response):
    """The message for each refused record, by its index."""
    assert response["ErrorCode"] == INVALID_RECORD, response
    return {error["BatchIndex"]: error["BatchIndexErrorMessage"] for error in response["RecordErrors"]}


def stored_values(conn, topic):
    (partition,) = wire.fetch(conn, [(topic, [(0, 0)])])
    return [record[3] for batch in wire.split_batches(partition.records) for record in wire.decode_records(batch)]


def create(conn, topic, configs):
    wire.create_topics(conn, [wire.Topic(topic, configs=configs)])
    patiently(lambda: not wire.fetch(conn, [(topic, [(0, 0)])])[0].error, what="a leader of the new topic")


@pytest.fixture
def node(fluxmq):
    with Broker(fluxmq=fluxmq, registry=True, workers=3) as broker:
        yield broker.start()


@pytest.fixture
def registry(node):
    with Registry(node) as client:
        yield client.wait_ready()


@pytest.fixture
def conn(node, registry):
    with node.connect(timeout=120) as connection:
        yield connection


@pytest.fixture
def nodes(fluxmq):
    """A paused node stays the leader of its partitions for the length of a test."""
    with Cluster(3, {"broker.session.timeout.ms": 120000}, fluxmq=fluxmq, registry=True) as cluster:
        cluster.start()
        yield cluster


def test_by_id_on_every_worker(node, registry, conn):
    create(conn, "orders", BY_ID)
    own, other = registry.register("orders-value", ORDER), registry.register("refunds-value", '"long"')
    guid = b"\1" + uuid.UUID(registry.get("/subjects/orders-value/versions/1")["guid"]).bytes
    good, accepted, refused = [framed(own), None, guid + b"\1"] * 20, [], 0
    with ExitStack() as stack:
        conns = [stack.enter_context(node.connect()) for _ in range(5)]
        for codec, c in enumerate(conns):
            assert produce(c, "orders", batch_of(*good, compression=codec))["ErrorCode"] == 0
            assert produce(c, "orders", batch_of(b"bare", headers=[(b"__value_schema_id", guid)]))["ErrorCode"] == 0
            accepted += [*good, b"bare"]
            response = produce(c, "orders", batch_of(*good, b"text", framed(other), framed(999), compression=codec))
            found = refusals(response)
            assert list(found) == [60, 61, 62] and "orders-value" in found[61] and "id 999" in found[62]
            assert found[60] in response["ErrorMessage"]
            assert wire.produce(c, "orders", 0, batch_of(b"text"), version=3, check=False).error == INVALID_RECORD
            refused += 64
        registry.delete("/subjects/orders-value")
        for c in conns:
            assert "deleted" in refusals(produce(c, "orders", batch_of(framed(own))))[0]
            refused += 1
    assert stored_values(conn, "orders") == accepted
    assert node.metric(REFUSED) == refused
    assert node.log_since_start().count("schema validation refused") == 1


def test_the_keys_are_listed_only_where_they_are_set(registry, conn):
    def described(topic, keys=None):
        resource = {"ResourceType": wire.TOPIC_RESOURCE, "ResourceName": topic, "ConfigurationKeys": keys}
        (result,) = api.call(conn, "DescribeConfigs", 4, {"Resources": [resource]})["Results"]
        return {c["Name"]: c["Value"] for c in result["Configs"]}

    create(conn, "orders", {})
    plain = described("orders")
    assert len(plain) == 37 and described("orders", [IS_ON]) == {IS_ON: "false"}
    (created,) = api.call(conn, "CreateTopics", 7, {"timeoutMs": 30000, "Topics": [
        {"Name": "full", "NumPartitions": 1, "ReplicationFactor": 1, "Configs": [{"Name": MODE, "Value": "full"}]}
    ]})["Topics"]
    assert {c["Name"]: c["Value"] for c in created["Configs"]} == plain | FULL == described("full")
    with pytest.raises(wire.KafkaError, match="Delete one of the two keys"):
        wire.set_topic_configs(conn, "full", {IS_ON: "false"})

    assert produce(conn, "orders", batch_of(b"text"))["ErrorCode"] == 0
    wire.set_topic_configs(conn, "orders", BY_ID | {"confluent.schema.validation.context.name": ".staging"})
    schema_id = registry.register("orders-value", ORDER)
    assert ".staging" in refusals(produce(conn, "orders", batch_of(framed(schema_id))))[0]
    schema_id = registry.register(":.staging:orders-value", ORDER)
    assert produce(conn, "orders", batch_of(framed(schema_id)))["ErrorCode"] == 0


@pytest.mark.parametrize("schema_type", FORMATS)
def test_full_mode_names_the_field(registry, conn, schema_type):
    text, good, bad = FORMATS[schema_type]
    schema_id = registry.register("shop.Order", text, schema_type)
    values = [framed(schema_id, good), framed(schema_id, bad), None]
    create(conn, "by-id", BY_ID | BY_RECORD_NAME)
    create(conn, "full", FULL | BY_RECORD_NAME)
    assert produce(conn, "by-id", batch_of(*values))["ErrorCode"] == 0
    for codec in wire.NONE, wire.ZSTD:
        found = refusals(produce(conn, "full", batch_of(*values, compression=codec)))
        assert list(found) == [1] and "paid" in found[1], found
        assert produce(conn, "full", batch_of(*[values[0]] * 100, compression=codec))["ErrorCode"] == 0
    indexes, rest = (good[:1], good[1:]) if schema_type == "PROTOBUF" else (b"", good)
    header = (b"__value_schema_id", framed(schema_id, indexes))
    assert produce(conn, "full", batch_of(rest, headers=[header]))["ErrorCode"] == 0
    if schema_type == "PROTOBUF":
        assert "subject shop.Other" in refusals(produce(conn, "by-id", batch_of(framed(schema_id, b"\2\2"))))[0]


def test_an_expensive_batch_is_given_up_and_holds_up_no_other(node, registry, conn):
    """A batch of a few KB decompresses to 60 MB, in which each byte is a value 14 records deep."""
    deep = "boolean"
    for level in range(14):
        deep = {"type": "record", "name": f"Level{level}", "fields": [{"name": "inner", "type": deep}]}
    count = 60_000
    value = framed(registry.register("costly-value", {"type": "array", "items": deep}),
                   varint(count) + bytes(count + 1))
    costly, cheap = batch_of(*[value] * 1000, compression=wire.ZSTD), framed(registry.register("orders-value", ORDER))
    create(conn, "costly", FULL)
    create(conn, "orders", FULL)
    with node.connect(timeout=120) as other, ThreadPoolExecutor() as pool:
        result, served = pool.submit(produce, other, "costly", costly), 0
        while not result.done():
            assert produce(conn, "orders", batch_of(cheap))["ErrorCode"] == 0
            served += 1
            time.sleep(0.01)
    assert result.result()["ErrorCode"] == MESSAGE_TOO_LARGE and "CPU time" in result.result()["ErrorMessage"]
    assert served > 1 and stored_values(conn, "costly") == []


def test_a_stored_batch_can_be_repeated_after_its_schema_is_gone(registry, conn):
    """P5"""
    create(conn, "orders", FULL | {"message.timestamp.type": "LogAppendTime"})
    value = framed(registry.register("orders-value", ORDER))
    producer_id, epoch = wire.init_producer_id(conn)
    first, second = (batch_of(value, producer_id=producer_id, epoch=epoch, sequence=n) for n in (0, 1))
    assert refusals(produce(conn, "orders", batch_of(b"text", producer_id=producer_id, epoch=epoch, sequence=0)))
    original = produce(conn, "orders", first)
    registry.delete("/subjects/orders-value")
    registry.delete("/subjects/orders-value?permanent=true")
    assert original["ErrorCode"] == 0 and produce(conn, "orders", first) == original
    assert refusals(produce(conn, "orders", second))
    assert stored_values(conn, "orders") == [value]


def test_transactions_are_validated_and_their_markers_are_not(registry, conn):
    create(conn, "orders", BY_ID | {"confluent.key.schema.validation": "true"})
    value, place = framed(registry.register("orders-value", ORDER)), ("orders", 0)
    producer = patiently(lambda: (found := txn.init(conn, "payments"))[0] == 0 and found[1], what="a producer id")
    assert txn.produce(conn, producer, place, 0, b"text", version=12) == INVALID_RECORD
    assert txn.produce(conn, producer, place, 0, value, version=12) == 0
    assert txn.end(conn, producer, True, version=5)[0] == 0
    patiently(lambda: txn.read_committed(conn, place) == ([value], True), what="the committed record")


def test_a_schema_can_be_used_at_once_on_another_node(nodes):
    """The partition's leader is paused during the registration, so it gets the schema and the records together."""
    quorum_leader = nodes.raft_leader()
    leader = next(i for i in nodes.nodes if i != quorum_leader)
    nodes.create("orders", replicas=[[leader]], configs=BY_ID)
    sent = []
    with Registry(nodes.nodes[quorum_leader]).wait_ready() as registry, nodes.nodes[leader].connect() as conn:
        registry.put("/config", {"compatibility": "NONE"})
        for size in range(1, 21):
            nodes.pause(leader)
            schema_id = registry.register("orders-value", {"type": "fixed", "name": "Hash", "size": size})
            sent += [framed(schema_id), None]
            for value in sent[-2:]:
                send(conn, "orders", batch_of(value))
            nodes.resume(leader)
            assert [receive(conn)["ErrorCode"] for _ in range(2)] == [0, 0]
        assert stored_values(conn, "orders") == sent


def test_unknown_ids_do_not_flood_the_quorum(nodes):
    def raft_entries():
        """Another node's view of the quorum may be half a second old, so this asks the leader."""
        return nodes.ask(wire.describe_quorum, ids=[nodes.raft_leader()]).high_watermark

    nodes.create("orders", replicas=[[1]], configs=BY_ID)
    began, before = time.monotonic(), raft_entries()
    with ExitStack() as stack:
        conns = [stack.enter_context(nodes.nodes[1].connect()) for _ in range(2)]
        for number in range(40):  # Each batch comes after the last refusal, so no earlier barrier can serve it.
            assert refusals(produce(conns[number % 2], "orders", batch_of(framed(number + 1))))
    patiently(lambda: raft_entries() - before >= 40, what="DescribeQuorum shows a barrier for each batch")
    assert raft_entries() - before <= 20 * (time.monotonic() - began) + 10


def test_without_a_quorum_only_known_schemas_pass(nodes):
    with Registry(nodes.nodes[2]).wait_ready() as registry:
        value = framed(registry.register("orders-value", ORDER))
    nodes.stop(1)
    nodes.nodes[1].registry_port = None  # Validation needs no listener.
    nodes.start([1])
    nodes.create("orders", replicas=[[1]], configs=FULL)
    with nodes.nodes[1].connect() as conn:
        patiently(lambda: not wire.fetch(conn, [("orders", [(0, 0)])])[0].error, what="a leader of the new topic")
        nodes.pause(2)
        nodes.pause(3)
        assert produce(conn, "orders", batch_of(value))["ErrorCode"] == 0
        assert refusals(produce(conn, "orders", batch_of(b"text")))
        assert produce(conn, "orders", batch_of(framed(999)), timeout_ms=1000)["ErrorCode"] == NOT_ENOUGH_REPLICAS
        nodes.resume(2)
        nodes.resume(3)
        patiently(lambda: produce(conn, "orders", batch_of(framed(999)))["ErrorCode"] == INVALID_RECORD,
                  what="a refusal, now that the quorum is back")


def check_a_real_producer(command, node, registry, conn, error_name):
    """Returns the errors of a good and a bad record that share a batch."""

    def run(batching, *values):
        words = [*command, node.bootstrap, "orders", batching, *(value.hex() for value in values)]
        return subprocess.run(words, stdout=subprocess.PIPE, text=True, timeout=300, check=True).stdout.splitlines()

    create(conn, "orders", FULL)
    schema_id = registry.register("orders-value", ORDER)
    good, bad = framed(schema_id), framed(schema_id, b"\7")
    first, second, third = run("together", good, bad, good)
    assert second.startswith(error_name) and first == third
    results = run("apart", good, bad, good, framed(999), good, good)
    assert [line for line in results if not line.startswith(error_name)] == [f"stored {n}" for n in range(4)], results
    assert stored_values(conn, "orders") == [good] * 4
    return first, second


def test_librdkafka_goes_on_and_the_debug_log_has_the_reason(fluxmq, node, registry, conn):
    subprocess.run([fluxmq, "node", "log-level", "1", "debug", "-b", node.bootstrap], check=True, timeout=60)
    command = [f"{toolchains.python_packages(toolchains.Cache())}/bin/python", str(HERE / "validation_producer.py")]
    check_a_real_producer(command, node, registry, conn, "INVALID_RECORD")
    assert "The field paid" in node.log_since_start()


@pytest.mark.kafka
def test_java_gets_the_reason_and_goes_on(kafka, node, registry, conn):
    command = stock_tools.java_program(kafka, str(HERE / "ValidationProducer.java"))
    of_good, of_bad = check_a_real_producer(command, node, registry, conn, "InvalidRecordException")
    assert "paid" in of_bad and "paid" not in of_good


@pytest.mark.slow
@pytest.mark.old_release(10)
def test_an_upgrade_turns_no_validation_on(fluxmq, old_fluxmq):
    """No release has stored these keys, and they are refused until every node would enforce them."""
    with Broker(fluxmq=old_fluxmq) as node:
        for binary, reason in (old_fluxmq, "Unknown topic config"), (fluxmq, "needs fluxmq.version 12"):
            node.binary = str(Path(binary).resolve())
            with node.start().connect() as conn:
                topic = wire.Topic("orders", configs=BY_ID)
                error, message, _ = wire.create_topics(conn, [topic], check=False)["orders"]
                assert error == INVALID_CONFIG and reason in message
            node.stop()
        with node.start().connect() as conn:
            assert txn.set_feature(conn, "fluxmq.version", 12) == 0
            create(conn, "orders", BY_ID)
            assert refusals(produce(conn, "orders", batch_of(b"text")))
