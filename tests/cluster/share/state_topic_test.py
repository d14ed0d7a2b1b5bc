"""The brokers create __share_group_state, keep it small, and protect it from clients."""

import re

import pytest

from tests.cluster.monitoring.export_test import INVALID_TOPIC, check_read_only
from tests.cluster.share import state_topic as queue
from tests.cluster.share.state_topic import GROUP, STATE, TOPIC
from tests.runner.options import Option
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, share, txn
from tests.support.harness.wire import kafka as wire

OPTIONS = {"rounds": Option(500, "writes for each share partition before the store is loaded"),
           "segment_bytes": Option(1 << 20, "of the state topic in that test")}
INVALID_CONFIG, TOPIC_RESOURCE, BROKER_RESOURCE = 40, 2, 4
SET, DELETE, APPEND = range(3)


def alter(conn, key, value, operation=SET, resource=(TOPIC_RESOURCE, STATE)):
    return schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": [
        {"ResourceType": resource[0], "ResourceName": resource[1],
         "Configs": [{"Name": key, "ConfigOperation": operation, "Value": value}]}]})["Responses"][0]["ErrorCode"]


def check_configs(conn):
    resource = {"ResourceType": TOPIC_RESOURCE, "ResourceName": STATE}
    assert alter(conn, "cleanup.policy", "delete") == INVALID_CONFIG
    assert alter(conn, "cleanup.policy", "delete", APPEND) == INVALID_CONFIG
    assert alter(conn, "min.compaction.lag.ms", None, DELETE) == INVALID_CONFIG
    emptied = schema.call(conn, "AlterConfigs", 2, {"Resources": [resource]})
    assert emptied["Responses"][0]["ErrorCode"] == INVALID_CONFIG
    assert alter(conn, "flush.messages", "1") == 0
    expected = {"cleanup.policy": "compact", "min.compaction.lag.ms": "0", "segment.bytes": "8388608",
                "min.insync.replicas": "2", "unclean.leader.election.enable": "false"}
    described = schema.call(conn, "DescribeConfigs", 4, {"Resources": [resource | {"ConfigurationKeys": [*expected]}]})
    assert {c["Name"]: c["Value"] for c in described["Results"][0]["Configs"]} == expected


def check_refusals(conn):
    check_read_only(conn, STATE)
    for named in ({"Name": STATE}, {"Name": None, "TopicId": wire.metadata(conn, [STATE]).topics[0].topic_id}):
        deleted = schema.call(conn, "DeleteTopics", 6, {"Topics": [named], "TimeoutMs": 30000})
        assert deleted["Responses"][0]["ErrorCode"] == INVALID_TOPIC
    widened = schema.call(conn, "CreatePartitions", 3, {"Topics": [{"Name": STATE, "Count": 9, "Assignments": None}]})
    assert widened["Results"][0]["ErrorCode"] == INVALID_TOPIC
    marked = schema.call(conn, "WriteTxnMarkers", 1, {"Markers": [
        {"ProducerId": 7, "Topics": [{"Name": STATE, "PartitionIndexes": [0]}]}]})
    assert marked["Markers"][0]["Topics"][0]["Partitions"][0]["ErrorCode"] == INVALID_TOPIC
    _, producer = txn.init(conn, "writer")
    assert txn.add_partitions(conn, producer, [(STATE, 0)]) == {(STATE, 0): INVALID_TOPIC}


@pytest.mark.light
def test_creation_protection_and_tombstones(fluxmq):
    harmful = {"log.cleaner.min.compaction.lag.ms": 86400000, "unclean.leader.election.enable": "true",
               "compression.type": "gzip"}
    with queue.queue_cluster(fluxmq, 1, harmful) as cluster:
        cluster.start()
        queue.create_queue(cluster)
        with cluster.nodes[1].connect() as conn:
            assert [t.name for t in wire.metadata(conn).topics] == [TOPIC]
            assert alter(conn, "topic.policy.name.pattern", "jobs", resource=(BROKER_RESOURCE, "")) == 0
            assert alter(conn, "message.max.bytes", "10", resource=(BROKER_RESOURCE, "")) == 0
            assert queue.accept_as_new_member(cluster, 2) == [0, 1]
            check_refusals(conn)
            check_configs(conn)
            assert queue.accept_as_new_member(cluster, 2) == [2, 3]
            assert queue.stored_values(cluster)[0]
            assert groups.delete(conn, GROUP) == 0
        patiently(lambda: queue.stored_values(cluster) == {0: None}, pause=0.1, what="a tombstone")
        assert cluster.stop(1) == 0


@pytest.mark.light
def test_kafkas_directory_is_set_aside(fluxmq):
    """After an adoption, a directory of Kafka's topic may have the name that the store needs."""
    with queue.queue_cluster(fluxmq, 1) as cluster:
        cluster.start()
        queue.create_queue(cluster)
        assert cluster.stop(1) == 0
        directory, batch = queue.state_directory(cluster.nodes[1]), wire.encode_batch([(b"\0\0key", b"\0\0value", ())])
        directory.mkdir()
        (directory / "partition.metadata").write_text("version: 0\ntopic_id: q1Sh-9_ISia_zwGINzRvyQ")
        (directory / f"{0:020}.log").write_bytes(batch)
        cluster.start()
        assert queue.accept_as_new_member(cluster, 2) == [0, 1]
        assert cluster.stop(1) == 0
        cluster.start()
        assert queue.accept_as_new_member(cluster, 2) == [2, 3]
        assert batch in [path.read_bytes() for path in directory.parent.glob("*-stray/*.log")]


def accept_one_by_one(consumer, partitions, rounds):
    """Each acknowledgement is one write, with the smallest record and so the most records in a segment."""
    for first in range(0, rounds, 100):
        consumer.heartbeat()
        session = consumer.sessions[1]
        places = [(consumer.topic_id, p) for p in range(partitions)]
        for before, place in zip([places[-1], *places], places, strict=False):
            fetched = session.fetch([place], forget=[before] if session.epoch else (), MaxWaitMs=20000,
                                    MaxRecords=100, ShareAcquireMode=1)
            assert fetched.acquired == [(first, first + 99, 1)]
        for offset in range(first, first + 100):
            response = session.acknowledge({place: [(offset, offset, share.ACCEPT)] for place in places})
            assert {p.error for p in response.partitions.values()} == {0}


@pytest.mark.slow
def test_a_load_is_bounded(options, record_property):
    partitions, bound = 200, 2 * options.segment_bytes
    with queue.queue_cluster(options.fluxmq, 1,
                             {"share.coordinator.state.topic.segment.bytes": options.segment_bytes}) as cluster:
        node = cluster.nodes[1]
        cluster.start()
        queue.create_queue(cluster, partitions=partitions, records=options.rounds + 1)
        with queue.member(cluster) as consumer:
            accept_one_by_one(consumer, partitions, options.rounds)
        patiently(lambda: cluster.ask(wire.describe_log_dirs)[0][2][STATE, 0][0] < bound, pause=0.5, what="compaction")
        cluster.kill(1)
        cluster.start()
        assert queue.accept_as_new_member(cluster, partitions) == [options.rounds] * partitions
        loaded = re.search(r"loaded (\d+) share partitions from (\d+) bytes in \d+ ms", node.log_since_start())
        assert int(loaded[1]) == partitions and int(loaded[2]) < bound
        record_property("note", f"after {partitions * options.rounds} writes, the store {loaded[0]}")
