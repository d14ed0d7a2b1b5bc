"""Commits offsets, and reads them from the export topic."""

from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire

EXPORT = "__consumer_offsets"


def at_coordinator(cluster, action):
    """Tries action(connection) at each node until it returns true."""
    def succeeded():
        """the group's coordinator accepts the request"""
        for node in cluster.running():
            with cluster.nodes[node].connect() as conn:
                if action(conn):
                    return True
        return False
    patiently(succeeded, PATIENCE, pause=0.05)


def commit(cluster, group, offsets):
    at_coordinator(cluster, lambda conn: not any(group_wire.commit(conn, group, offsets).values()))


def decode(key, value):
    """Returns (group, topic, partition) and (offset, commit time), which is None for a tombstone."""
    k = wire.Reader(key)
    versions, place, committed = [k.i16()], (k.string(), k.string(), k.i32()), None
    k.end()
    if value is not None:
        v = wire.Reader(value)
        versions.append(v.i16())
        offset, _epoch, _metadata, commit_ms = v.i64(), v.i32(), v.string(), v.i64()
        v.end()
        committed = offset, commit_ms
    if versions not in ([1], [1, 3]):
        raise ValueError(f"a record has the versions {versions}")
    return place, committed


def read(conn, topic):
    """Returns the topic's records, or nothing if this node cannot serve them."""
    (partition,) = wire.fetch(conn, [(topic, [(0, 0)])])
    return [decode(key, value) for batch in wire.split_batches(partition.records or b"")
            for _, _, key, value, _ in wire.decode_records(batch)]


def wait_for(cluster, topic, expected):
    """Waits until the last records give {(group, topic, partition): offset}. Returns all records."""
    def matches():
        """the export topic has the committed offsets"""
        for node in cluster.running():
            records = cluster.ask(lambda conn: read(conn, topic), ids=[node])
            if {place: value[0] for place, value in dict(records).items() if value} == expected:
                return records
        return None
    return patiently(matches, PATIENCE, pause=0.05)
