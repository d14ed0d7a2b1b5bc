"""Makes a cluster's metadata large by committing offsets."""

import threading
from concurrent.futures import ThreadPoolExecutor

from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups as group_wire
from tests.support.harness.wire import kafka as wire

MB = 1_000_000
PARTITIONS = 100
SNAPSHOT_BYTES_PER_OFFSET = 10  # without its metadata


class Commits:
    """Commits all partitions of a group. Each group is committed through its coordinator."""

    def __init__(self, cluster, topics, metadata_bytes):
        self.cluster, self.local = cluster, threading.local()
        self.asked = None  # the nodes that are asked for coordinators; None: all
        offsets = {(topic, p): 1 for topic in topics for p in range(PARTITIONS)}
        # Only the group id differs between the requests, and encoding the rest is slow.
        self.tail = group_wire.commit_body("", offsets, metadata="m" * metadata_bytes)[1:]
        self.stored_bytes = len(offsets) * (metadata_bytes + SNAPSHOT_BYTES_PER_OFFSET)

    def attempt(self, group):
        connections = self.local.__dict__.setdefault("connections", {})
        node = self.cluster.ask(lambda conn: group_wire.find_coordinator(conn, group), ids=self.asked)
        try:
            if node not in connections:
                connections[node] = self.cluster.nodes[node].connect()
            body = wire.Writer(True).string(group).bytes() + self.tail
            return not any(group_wire.read_commit(connections[node].call(group_wire.OFFSET_COMMIT, 9, body)).values())
        except (OSError, wire.WireError):
            connections.pop(node, None)
            return False

    def one(self, number):
        patiently(lambda: self.attempt(f"g{number}"), self.cluster.patience)

    def many(self, numbers):
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(self.one, numbers))
