"""Clients that come and go, for `soak --steady`.

Each function is one visit of a client. It uses names that no earlier visit has used, and what it leaves behind is
deleted or expires. So whatever a node keeps of a visit is a leak.
"""

import os
from typing import Any

from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import txn as txn_wire
from tests.support.harness.wire import kafka as wire

KEYED, KEYED_PARTITIONS, KEYS = "keyed", 3, 100
KEYED_CONFIGS = {"cleanup.policy": "compact", "segment.ms": "5000", "min.cleanable.dirty.ratio": "0.01",
                 "delete.retention.ms": "5000", "file.delete.delay.ms": "1000"}
# These let the nodes forget a visit within seconds, and not after days.
PROPERTIES = {"producer.id.expiration.ms": 30000, "transactional.id.expiration.ms": 30000,
              "transaction.remove.expired.transaction.cleanup.interval.ms": 10000,
              "group.initial.rebalance.delay.ms": 0, "log.cleaner.backoff.ms": 5000}


def require(error: int, what: str) -> None:
    if error:
        raise wire.KafkaError(error, what)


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


def visit_transaction(cluster: Any, n: int, topic: str) -> None:
    """A new transactional producer writes one record, and commits or aborts."""
    name, place = f"transaction-{n}", (topic, 0)
    error, coordinator = cluster.ask(lambda conn: txn_wire.find_coordinator(conn, name))
    require(error, "FindCoordinator")
    with cluster.nodes[coordinator].connect(name, timeout=5) as conn:
        error, producer = txn_wire.init(conn, name, timeout_ms=5000)
        require(error, "InitProducerId")
        txn_wire.add_partitions(conn, producer, [place])
        with cluster.nodes[cluster.leader(*place)].connect(name, timeout=5) as leader:
            require(txn_wire.produce(leader, producer, place, 0, b"v"), "Produce")
        require(txn_wire.end(conn, producer, n % 2 == 0)[0], "EndTxn")


def visit_reader(cluster: Any, n: int, topic: str, partitions: int) -> None:
    """A new consumer looks up a timestamp and fetches the oldest records. It hangs up without reading them."""
    partition = n % partitions
    with cluster.nodes[cluster.leader(topic, partition)].connect(f"reader-{n}", timeout=5) as conn:
        error, _, offset = wire.list_offsets(conn, [(topic, [(partition, 1)])])[topic, partition]
        require(error, "ListOffsets")
        conn.send(wire.FETCH, 12, wire.fetch_body([(topic, [(partition, offset)])], version=12))
