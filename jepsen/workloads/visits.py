"""Clients that come and go, for `soak`.

Each function is one visit of a client. It uses names that no earlier visit has used, and what it leaves behind is
deleted or expires. So whatever a node keeps of a visit is a leak.
"""

import functools
import os
from collections.abc import Callable
from typing import Any

from jepsen.runner.nodes import NO_ANSWER
from jepsen.workloads.load import Actor, Bystander, Load
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn as txn_wire

BULK, BULK_PARTITIONS, BULK_BYTES = "bulk", 6, 32768
BULK_CONFIGS = {"segment.bytes": "1048576", "min.insync.replicas": "2", "file.delete.delay.ms": "1000"}
KEPT_TOPICS = 5
REMEMBERED_TOPICS, TOPICS_AT_ONCE = 4096, 16  # DELETED_TOPICS_MAX of raft-meta/image/deleted_topics.h
KEYED, KEYED_PARTITIONS, KEYS = "keyed", 3, 100
KEYED_CONFIGS = {"cleanup.policy": "compact", "segment.ms": "5000", "min.cleanable.dirty.ratio": "0.01",
                 "delete.retention.ms": "5000", "file.delete.delay.ms": "1000"}
# These let the nodes forget a visit within seconds, and not after days.
PROPERTIES = {"producer.id.expiration.ms": 30000, "transactional.id.expiration.ms": 30000,
              "transaction.remove.expired.transaction.cleanup.interval.ms": 10000,
              "group.initial.rebalance.delay.ms": 0, "log.cleaner.backoff.ms": 5000}


class Visitor(Actor):
    """Makes one visit after another. A visit may fail, because a node is away or a leader has moved."""

    def __init__(self, visit: Callable[[Any, int], None], pause_s: float, repeats: bool = False) -> None:
        """With `repeats`, a visit that has failed is made again under its number."""
        super().__init__()
        self.visit, self.pause_s, self.repeats = visit, pause_s, repeats
        self.ok = self.failed = 0

    def run(self) -> None:
        while not self.context.stop.wait(self.pause_s):
            try:
                self.visit(self.context.cluster, self.ok if self.repeats else self.ok + self.failed)
                self.ok += 1
            except (*NO_ANSWER, KeyError):  # a node may not know a topic yet
                self.failed += 1
        self.recorder.observe("visits", value=self.visit.__name__, ok=self.ok, failed=self.failed)


class SharedTopics(Bystander):
    """Creates the topics that outlast the visits."""

    def __init__(self, bulk_retention_mib: float) -> None:
        super().__init__()
        self.bulk_configs = BULK_CONFIGS | {"retention.bytes": str(int(bulk_retention_mib * 2**20))}

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        load.context.cluster.create(BULK, BULK_PARTITIONS, configs=self.bulk_configs)
        load.context.cluster.create(KEYED, KEYED_PARTITIONS, configs=KEYED_CONFIGS)


class PastTopics(Bystander):
    """Creates and deletes as many topics as a node remembers, in its metadata and in its journal of events.

    Both have a limit, but visit_topic() would need longer than the run to reach it, which looks like a leak."""

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        with load.context.cluster.nodes[1].connect() as conn:
            for first in range(0, REMEMBERED_TOPICS, TOPICS_AT_ONCE):
                names = [f"past-{first + n}" for n in range(TOPICS_AT_ONCE)]
                wire.create_topics(conn, [wire.Topic(name, 1, {"file.delete.delay.ms": "0"}, 1) for name in names])
                for name, error in wire.delete_topics(conn, names).items():
                    require(error, f"DeleteTopics {name}")


@functools.cache
def bulk_batch() -> bytes:
    return bytes(wire.encode_batch([(b"k", os.urandom(BULK_BYTES), [])]))


def visit_bulk(cluster: Any, n: int) -> None:
    """A client writes a large record to a topic whose old segments are deleted, and reads it."""
    partition = n % BULK_PARTITIONS
    with cluster.nodes[cluster.leader(BULK, partition)].connect(timeout=5) as conn:
        offset = wire.produce(conn, BULK, partition, bulk_batch()).base_offset
        wire.fetch(conn, [(BULK, [(partition, offset)])])


def visit_topic(cluster: Any, n: int) -> None:
    """A topic is created and written to, and an earlier one is deleted."""
    name = f"churn-{n}"
    cluster.create(name, 3)
    with cluster.nodes[cluster.leader(name)].connect(timeout=5) as conn:
        wire.produce(conn, name, 0, wire.encode_batch([(b"k", b"v" * 1000, [])]))
    if n >= KEPT_TOPICS:
        cluster.ask(lambda conn: wire.delete_topics(conn, [f"churn-{n - KEPT_TOPICS}"]))


def require(error: int, what: str) -> None:
    if error:
        raise wire.KafkaError(error, what)


def visit_offsets(cluster: Any, n: int) -> None:
    """A consumer replaces its offsets, with so much metadata that the voters take a snapshot every few seconds."""
    coordinator = cluster.ask(lambda conn: group_wire.find_coordinator(conn, BULK))
    with cluster.nodes[coordinator].connect(timeout=5) as conn:
        group_wire.commit(conn, BULK, {(BULK, p): n for p in range(BULK_PARTITIONS)}, metadata="m" * 4000)


def visit_group(cluster: Any, n: int) -> None:
    """A new group forms, commits and is deleted."""
    group = f"group-{n}"
    coordinator = cluster.ask(lambda conn: group_wire.find_coordinator(conn, group))
    try:
        with cluster.nodes[coordinator].connect(group, timeout=5) as conn:
            joined = group_wire.join(conn, group, session_ms=6000)
            require(joined.error, "JoinGroup")
            require(group_wire.sync(conn, group, joined, {joined.member_id: b""})[0], "SyncGroup")
            group_wire.commit(conn, group, {(KEYED, p): n for p in range(KEYED_PARTITIONS)}, joined.generation,
                              joined.member_id, metadata="m" * 2000)
            require(group_wire.leave(conn, group, joined.member_id), "LeaveGroup")
            require(group_wire.delete(conn, group), "DeleteGroups")
    finally:
        if n % 100 == 0:
            delete_abandoned_groups(cluster)


def delete_abandoned_groups(cluster: Any) -> None:
    """A restart interrupts some visits. Their offsets would be kept for a week."""
    for i in cluster.running():
        with cluster.nodes[i].connect(timeout=5) as conn:
            for group in group_wire.list_groups(conn):
                group_wire.delete(conn, group)


def visit_producer(cluster: Any, n: int) -> None:
    """A new idempotent producer writes one record to a compacted topic."""
    partition = n % KEYED_PARTITIONS
    with cluster.nodes[cluster.leader(KEYED, partition)].connect(f"producer-{n}", timeout=5) as conn:
        producer_id, epoch = wire.init_producer_id(conn)
        record = (b"%d" % (n % KEYS), os.urandom(200), ())
        wire.produce(conn, KEYED, partition, wire.encode_batch([record], None, producer_id, epoch, 0))


def visit_transaction(cluster: Any, n: int) -> None:
    """A new transactional producer writes one record, and commits or aborts."""
    name, place = f"transaction-{n}", (BULK, 0)
    error, coordinator = cluster.ask(lambda conn: txn_wire.find_coordinator(conn, name))
    require(error, "FindCoordinator")
    with cluster.nodes[coordinator].connect(name, timeout=5) as conn:
        error, producer = txn_wire.init(conn, name, timeout_ms=5000)
        require(error, "InitProducerId")
        txn_wire.add_partitions(conn, producer, [place])
        with cluster.nodes[cluster.leader(*place)].connect(name, timeout=5) as leader:
            require(txn_wire.produce(leader, producer, place, 0, b"v"), "Produce")
        require(txn_wire.end(conn, producer, n % 2 == 0)[0], "EndTxn")


def visit_reader(cluster: Any, n: int) -> None:
    """A new consumer looks up a timestamp and fetches the oldest records. It hangs up without reading them."""
    topic, partition = BULK, n % BULK_PARTITIONS
    with cluster.nodes[cluster.leader(topic, partition)].connect(f"reader-{n}", timeout=5) as conn:
        error, _, offset = wire.list_offsets(conn, [(topic, [(partition, 1)])])[topic, partition]
        require(error, "ListOffsets")
        conn.send(wire.FETCH, 12, wire.fetch_body([(topic, [(partition, offset)])], version=12))
