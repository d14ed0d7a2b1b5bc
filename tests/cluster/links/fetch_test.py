"""The leaders of mirrors copy the source's batches, follow its leaders and its start, and stop when it loses records.

    ./dev test links/fetch           # the source is fluxmq
    ./dev test links/fetch --long    # the source is also Apache Kafka
"""

import random
import shutil
import time
from pathlib import Path

import pytest

from tests.cluster.transactions.asking import ask
from tests.support.harness import keyed
from tests.support.harness.cluster_links import PATIENCE, Link, batches, offset, produce, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn

TOPICS = ["codecs", "txns", "compacted", "late", "deleted", "moved", "recreated", "truncated", "skipped"]
SOURCE = {**keyed.EAGER_BROKER, "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
          "transaction.state.log.num.partitions": 1, "offsets.topic.replication.factor": 1, "min.insync.replicas": 1}
# Most batches are larger than a Fetch asks for, and one is larger than the whole buffer.
TARGET = {"link.fetch.max.bytes": 1024, "link.buffer.bytes": 1 << 20, "link.connections": 2}
TEN = [b"%d" % i for i in range(10)]


def delete_before(source, topic, before):
    with source.nodes[1].connect() as conn:
        assert wire.delete_records(conn, [(topic, [(0, before)])])[topic, 0] == (0, before)


def connect_to_coordinator(source):
    with source.nodes[1].connect() as conn:
        node = patiently(lambda: max(txn.find_coordinator(conn, "t")[1], 0), PATIENCE, what="a coordinator")
    return source.nodes[node].connect()


def write_transactions(source, leader):
    """One transaction commits, one aborts, and the last stays open. Returns its producer."""
    place = ("txns", 0)
    with connect_to_coordinator(source) as conn:
        _, producer = ask(txn.init, conn, "t", 10 * 60 * 1000)
        for sequence, (value, commit) in enumerate([(b"committed", True), (b"aborted", False), (b"open", None)]):
            assert ask(txn.add_partitions, conn, producer, [place]) == {place: 0}
            assert ask(txn.produce, leader, producer, place, sequence, value) == 0
            if commit is not None:
                assert ask(txn.end, conn, producer, commit)[0] == 0
    return producer


def fill(source):
    rng = random.Random(1)
    configs = {"compacted": {**keyed.EAGER_TOPIC, "delete.retention.ms": "3600000"},
               "codecs": {"max.message.bytes": "3000000"}}
    for topic in TOPICS:
        source.create(topic, replicas=[[1]] * (3 if topic == "codecs" else 1), configs=configs.get(topic))
    for topic in TOPICS[3:]:
        for _ in range(3):
            produce(source, topic, TEN)
    delete_before(source, "late", 14)
    produce(source, "codecs", [rng.randbytes(1200000)], partition=1)
    with source.nodes[1].connect() as conn:
        for codec in (wire.NONE, wire.GZIP, wire.SNAPPY, wire.LZ4, wire.ZSTD):
            for partition in range(3):
                records = [(b"key", rng.randbytes(300), ()) for _ in range(5)]
                wire.produce(conn, "codecs", partition, wire.encode_batch(records, compression=codec))
        producer = write_transactions(source, conn)
        compacted = keyed.KeyedTopic("compacted")

        def has_gaps():
            """a compacted log"""
            compacted.write_random(conn, rng, 20, 10)
            return sum(b.count for b in batches(source, "compacted")) < compacted.written - 40
        patiently(has_gaps, PATIENCE, 0.1)
        wire.set_topic_configs(conn, "compacted", {"min.compaction.lag.ms": 3600000, "max.compaction.lag.ms": 3600000})
    return compacted, producer


def partition_of(link, topic):
    return link.topics()[topic]["partitions"][0]


def wait_start(cluster, topic, start):
    patiently(lambda: offset(cluster, topic, which=wire.EARLIEST) == start, PATIENCE, 0.1, f"{topic} starts at {start}")


def assert_equal(link, *topics):
    link.wait_caught_up(topics)
    assert [line for topic in topics for line in link.differences(topic)] == []


def check_first_copy(link, compacted):
    source, target = link.source, link.target
    assert_equal(link, "codecs", "txns", "late")
    link.wait_caught_up(TOPICS)
    with target.nodes[target.leader("txns")].connect() as conn:
        assert txn.read_committed(conn, ("txns", 0)) == ([b"committed"], False)
    with target.nodes[target.leader("compacted")].connect() as conn:
        records = keyed.read_log(conn, "compacted")
    assert not compacted.differences(records) and len(records) < compacted.written
    assert offset(target, "compacted") == offset(source, "compacted")
    wait_start(target, "late", 14)  # inside a batch
    link.wait(lambda d: all((t["lag"], t["lag_ms"]) == (0, 0) for t in d["topics"]), "no mirror lags")
    node, labels = target.nodes[target.leader("moved")], '{link="old",topic="moved"}'
    assert node.metric("fluxmq_link_records_total" + labels) == 30
    assert node.metric("fluxmq_link_bytes_total" + labels) == sum(len(b.data) for b in batches(source, "moved"))
    assert node.metric("fluxmq_link_lag_records" + labels) == 0


def check_deletions(link, producer):
    source, target = link.source, link.target
    link.wait(lambda d: all(t["has_caught_up"] for t in d["topics"]), "the first copies are over")
    delete_before(source, "deleted", 25)
    link.json("pause", "skipped")
    for _ in range(2):
        produce(source, "skipped", TEN)
    delete_before(source, "skipped", 43)
    link.json("resume", "skipped")
    wait_start(target, "skipped", 43)
    # The open transaction holds the group offsets back (Y7), and with them the deletion.
    time.sleep(2)  # longer than the leader takes to follow a start that is due
    assert offset(target, "deleted", which=wire.EARLIEST) == 0
    with connect_to_coordinator(source) as conn:
        assert ask(txn.end, conn, producer, True)[0] == 0
    wait_start(target, "deleted", 25)
    assert_equal(link, "deleted", "skipped", "txns")
    assert partition_of(link, "skipped")["skipped_offsets"] == 10


def check_leader_changes(link):
    source, target = link.source, link.target
    if 2 in source.nodes:
        source.ask(lambda conn: wire.alter_reassignments(conn, {("moved", 0): [2]}))
        patiently(lambda: source.leader("moved") == 2, PATIENCE, what="another leader at the source")
    produce(source, "moved", TEN)
    assert_equal(link, "moved")
    assert partition_of(link, "moved")["source_epoch"] == batches(source, "moved")[-1].leader_epoch
    leader = target.leader("moved")
    target.kill(leader)
    produce(source, "moved", TEN)
    patiently(lambda: offset(target, "moved") == 50, PATIENCE, 0.1, "the next leader fetches")
    target.start([leader])
    assert_equal(link, "moved")


def check_losses(link):
    source, target = link.source, link.target
    before = {topic: batches(target, topic) for topic in ("recreated", "truncated")}
    source.stop(1)
    link.wait(lambda d: all(p["problem"] and p["lag_ms"] for t in d["topics"] if t["name"] == "codecs"
                            for p in t["partitions"]), "an unreachable source shows")
    shutil.rmtree(Path(source.nodes[1].log_dirs[0], "truncated-0"))
    source.start([1])
    for _ in range(4):
        produce(source, "truncated", [b"other"] * 10)
    assert source.ask(lambda conn: wire.delete_topics(conn, ["recreated"])) == {"recreated": 0}
    patiently(lambda: not source.partitions(["recreated"]), PATIENCE, what="the topic is gone")
    source.create("recreated", replicas=[[1]])
    produce(source, "recreated", TEN * 5)
    assert "lost records" in link.wait_state("truncated", "stopped")["reason"]
    assert "created" in link.wait_state("recreated", "stopped")["reason"]
    assert {topic: batches(target, topic) for topic in before} == before
    produce(source, "moved", TEN)
    produce(source, "codecs", TEN)
    assert_equal(link, "moved", "codecs")
    assert {name for name, t in link.topics().items() if t["state"] != "mirroring"} == set(before)


def run(fluxmq, kafka=None):
    with two_clusters(fluxmq, 1 if kafka else 2, 3, SOURCE, TARGET, kafka) as (source, target):
        compacted, producer = fill(source)
        link = Link(target, source).create("--groups", ".*")
        check_first_copy(link, compacted)
        check_deletions(link, producer)
        check_leader_changes(link)
        check_losses(link)
        for i in target.running():
            assert target.stop(i) == 0


def test_from_fluxmq(fluxmq):
    run(fluxmq)


@pytest.mark.slow
@pytest.mark.kafka
def test_from_kafka(fluxmq, kafka):
    run(fluxmq, kafka)
