"""A cluster with one queue, and the means to read and to move its __share_group_state."""

import contextlib
from pathlib import Path

from tests.cluster.share.offsets import offsets_of, produce
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share

STATE, TOPIC, GROUP = "__share_group_state", "jobs", "workers"
STATE_PARTITIONS = "share.coordinator.state.topic.num.partitions"
# On a busy machine, neither a write nor a lock may time out.
PATIENT = {STATE_PARTITIONS: 1, "share.coordinator.write.timeout.ms": 60000,
           "group.share.record.lock.duration.ms": 60000}


def queue_cluster(fluxmq, nodes=3, properties=None):
    return Cluster(nodes, share.KAFKA_DEFAULTS | PATIENT | (properties or {}), fluxmq=fluxmq)


def create_queue(cluster, leader=1, partitions=1, records=100):
    """The queue has one replica, so that a fault of another node affects only its store."""
    cluster.ask(lambda conn: share.set_group_configs(conn, GROUP, {"share.auto.offset.reset": "earliest"}))
    cluster.create(TOPIC, replicas=[[leader]] * partitions)
    for partition in range(partitions):
        produce(cluster, TOPIC, records, partition)


def member(cluster):
    return share.Consumer(cluster, GROUP, TOPIC)


def accept(consumer, count):
    """Returns the offsets of the next records, whose acceptance is confirmed."""
    records = consumer.take(count)
    assert consumer.acknowledge(records) == {0}
    return offsets_of(records)


def accept_as_new_member(cluster, count):
    with member(cluster) as consumer:
        return accept(consumer, count)


def move_store(cluster, replicas, partition=0):
    """Returns when the state partition has these replicas, and the first one leads."""
    cluster.ask(lambda conn: wire.alter_reassignments(conn, {(STATE, partition): replicas}))

    def has_moved():
        with contextlib.suppress(wire.KafkaError), cluster.nodes[replicas[0]].connect() as conn:
            wire.elect_preferred_leaders(conn)
        views = [cluster.partitions([STATE], by=node).get((STATE, partition)) for node in cluster.running()]
        return all(p and (p.leader, list(p.replicas), len(p.isr)) == (replicas[0], replicas, len(replicas))
                   for p in views)
    patiently(has_moved, pause=0.05)


def stored_values(cluster, partition=0):
    """Returns {the queue's partition: its newest value} from the first segment of a state partition."""
    with cluster.nodes[cluster.leader(STATE, partition)].connect() as conn:
        (fetched,) = wire.fetch(conn, [(STATE, [(partition, 0)])])
    return {int.from_bytes(key[18:22], "big"): value for batch in wire.split_batches(fetched.records or b"")
            for _, _, key, value, _ in wire.decode_records(batch)}


def state_directory(node):
    return Path(node.log_dirs[0], STATE + "-0")
