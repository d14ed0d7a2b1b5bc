"""offsets.export.topic holds the committed offsets, also after its leader dies and after a restart."""

import contextlib
import glob
import time

import pytest

from tests.cluster.disks.repair_test import PATCHES, damage
from tests.cluster.monitoring.offsets import EXPORT, at_coordinator, commit, wait_for
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import schema as schema_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently

UNKNOWN_TOPIC, UNSUPPORTED_VERSION = 3, 35
INVALID_TOPIC, INVALID_REQUEST, TOPIC_ALREADY_EXISTS, GROUP_ID_NOT_FOUND = 17, 42, 36, 69


def check_read_only(conn, topic):
    (described,) = schema_wire.call(conn, "Metadata", 12, {"Topics": [{"Name": topic}]})["Topics"]
    check(described["IsInternal"], f"{topic} is an internal topic")
    answer = wire.produce(conn, topic, 0, wire.encode_batch([(b"k", b"v", [])]), check=False)
    check(answer.error == INVALID_TOPIC, "a client cannot write to it", answer)
    request = {"Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": 0}]}], "TimeoutMs": 30000}

    def is_refused():
        """DeleteRecords is refused, once the replica exists"""
        (deleted,) = schema_wire.call(conn, "DeleteRecords", 2, request)["Topics"]
        return deleted["Partitions"][0]["ErrorCode"] == INVALID_TOPIC
    check(patiently(is_refused, PATIENCE), "a client cannot delete its records")


def list_offsets_v0(conn, topic, timestamp):
    """Returns the error and the offsets of partition 0."""
    request = wire.Writer(False).i32(-1).count(1).string(topic).count(1).i32(0).i64(timestamp).i32(1)
    r = conn.call(wire.LIST_OFFSETS, 0, request.bytes())
    r.count(), r.string(), r.count(), r.i32()
    answer = r.i16(), r.array(r.i64)
    r.end()
    return answer


@pytest.mark.light
def test_failover(fluxmq):
    with Cluster(fluxmq=fluxmq, properties={"offsets.export.topic": EXPORT}) as cluster:
        cluster.start()
        cluster.create("orders", partitions=2)
        commit(cluster, "kept", {("orders", 0): 5, ("orders", 1): 6})
        commit(cluster, "deleted", {("orders", 0): 7})
        expected = {("kept", "orders", 0): 5, ("kept", "orders", 1): 6}
        records = wait_for(cluster, EXPORT, {**expected, ("deleted", "orders", 0): 7})
        check(all(abs(value[1] / 1000 - time.time()) < 600 for _, value in records), "commit times are wall times")
        patiently(lambda: all(cluster.partitions([EXPORT], by=node) for node in cluster.running()), PATIENCE)
        cluster.wait_in_sync()
        check(len(cluster.partitions([EXPORT])[EXPORT, 0].replicas) == 3, "the topic has three replicas")

        leader = cluster.leader(EXPORT)
        cluster.kill(leader)
        commit(cluster, "kept", {("orders", 0): 8})
        at_coordinator(cluster, lambda conn: group_wire.delete(conn, "deleted") in (0, GROUP_ID_NOT_FOUND))
        expected["kept", "orders", 0] = 8
        first, records = records, wait_for(cluster, EXPORT, expected)
        written = {place for place, _ in records[len(first):]}
        check(written == {("kept", "orders", 0), ("deleted", "orders", 0)},
              "a new leader writes the new commit and the tombstone, and nothing else", records)


@pytest.mark.light
def test_restart(fluxmq):
    """Kafka's own directories of this name are passed over at a start, but this one must be opened."""
    with Cluster(nodes=1, fluxmq=fluxmq, properties={"offsets.export.topic": EXPORT}) as cluster:
        cluster.start()
        cluster.create("orders", partitions=2, replication_factor=1)
        commit(cluster, "kept", {("orders", 0): 5, ("orders", 1): 6})
        before = wait_for(cluster, EXPORT, {("kept", "orders", 0): 5, ("kept", "orders", 1): 6})
        check(cluster.stop(1) == 0, "a node that exports stops cleanly")
        cluster.start()
        commit(cluster, "kept", {("orders", 0): 9})
        after = wait_for(cluster, EXPORT, {("kept", "orders", 0): 9, ("kept", "orders", 1): 6})
        check(after[:len(before)] == before and {place for place, _ in after[len(before):]} == {("kept", "orders", 0)},
              "after a restart, the records are still there and only the new commit is added", after)
        strays = glob.glob(cluster.nodes[1].log_dirs[0] + "/*-stray")
        check(not strays, "the node does not take the topic's directory for one of Kafka's", strays)


@pytest.mark.light
def test_a_new_leader_finds_damage(fluxmq):
    """Nothing else reads the damaged batch, because there is no scrubbing and no consumer."""
    properties = {"offsets.export.topic": EXPORT, "replica.scrub.bytes.per.second": 0}
    with Cluster(fluxmq=fluxmq, properties=properties) as cluster:
        cluster.start()
        cluster.create("orders")
        for offset in (5, 6):
            commit(cluster, "kept", {("orders", 0): offset})
            wait_for(cluster, EXPORT, {("kept", "orders", 0): offset})
        cluster.wait_in_sync()
        leader = cluster.leader(EXPORT)
        heir = cluster.nodes[next(i for i in cluster.partitions([EXPORT])[EXPORT, 0].replicas if i != leader)]
        damage(heir, 0, 0, 70, partition=f"{EXPORT}-0")
        cluster.stop(leader)
        cluster.start([leader])
        patiently(lambda: heir.metric(PATCHES) == 1, pause=0.1, what="the repair")
        commit(cluster, "kept", {("orders", 0): 7})
        records = wait_for(cluster, EXPORT, {("kept", "orders", 0): 7})
        assert [value[0] for _, value in records] == [5, 6, 7]


@pytest.mark.light
def test_names(fluxmq):
    """A topic that a client has created stays the client's, and the export's own topic is read-only."""
    with Broker(fluxmq=fluxmq) as broker:
        broker.start()
        with broker.connect() as conn:
            wire.create_topics(conn, [wire.Topic("offsets")])
            with contextlib.suppress(OSError, wire.WireError):
                list_offsets_v0(conn, "offsets", wire.LATEST)
        broker.stop()
        check("upgrade the client" in broker.log_since_start(), "without the export, ListOffsets v0 is refused")
        broker.properties["offsets.export.topic"] = "offsets"
        broker.start()
        patiently(lambda: "a client has created a topic of that name" in broker.log_since_start(), PATIENCE, 0.05)
        with broker.connect() as conn:
            answer = wire.produce(conn, "offsets", 0, wire.encode_batch([(b"k", b"v", [])]))
            check(answer.base_offset == 0, "a client's topic of the same name is left alone", answer)
            answers = [list_offsets_v0(conn, *asked) for asked in (("offsets", wire.LATEST), ("offsets", wire.EARLIEST),
                                                                   ("offsets", 1000), ("missing", wire.LATEST))]
            check(answers == [(0, [1]), (0, [0]), (UNSUPPORTED_VERSION, []), (UNKNOWN_TOPIC, [])],
                  "with the export, ListOffsets v0 gives the ends of a log", answers)
            wire.delete_topics(conn, ["offsets"])
            error = wire.create_topics(conn, [wire.Topic("offsets")], check=False)["offsets"][0]
            check(error in (INVALID_REQUEST, TOPIC_ALREADY_EXISTS), "a client cannot create the topic again", error)
            patiently(lambda: not wire.metadata(conn, ["offsets"]).topics[0].error, PATIENCE, 0.05)
            check_read_only(conn, "offsets")
