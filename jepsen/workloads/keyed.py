"""Writes and deletes keys of a compacted topic, and reads the result from every replica."""

from typing import Any

from jepsen.clients import settings
from jepsen.clients.agents import ClientError
from jepsen.workloads.load import PARTITIONS, PREFIX, Actor, Load
from tests.support.harness.keyed import ANY_REPLICA, last_values
from tests.support.harness.wire import kafka as wire

TOPIC = f"{PREFIX}compacted"
# With these, tombstones are removed while a fault keeps a replica away.
NODE_SETTINGS = {"log.cleaner.backoff.ms": "200"}
TOPIC_SETTINGS = {"cleanup.policy": "compact", "segment.ms": "500", "max.compaction.lag.ms": "1000",
                  "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "500"}
DELETE = 0.3


class KeyedWriter(Actor):
    """Each key has one writer, so its writes have an order. The writer moves on to new keys all the time, so a wrong
    value of an old key is not overwritten."""

    share = 1.0
    write_count = 0

    def open(self) -> None:
        self.call("open_producer", settings.producer(self.context, self.library))

    def step(self) -> None:
        self.write_count += 1
        index = self.write_count // 8 + self.rng.randrange(30)
        key, value = f"{self.number}-{index}", None if self.rng.random() < DELETE else next(self.load.values)
        try:
            self.call("send", TOPIC, index % PARTITIONS, key, None if value is None else str(value))
        except ClientError:
            self.recorder.observe("keyed-write", type="info", key=key, value=value)
            raise
        self.recorder.observe("keyed-write", type="ok", key=key, value=value)


def read_values(connection: Any, partition: int, end: int) -> dict[str, int | str] | None:
    """Returns the last value of each key on this replica, or None if the replica has not reached `end`."""
    records: list[tuple[int, bytes, bytes | None]] = []
    offset = 0
    while offset < end:
        (part,) = wire.fetch(connection, [(TOPIC, [(partition, offset)])], replica=ANY_REPLICA)
        batches = wire.split_batches(part.records)
        if part.error or not batches or batches[-1].last_offset < offset:
            return None
        records += [(at, key, value) for batch in batches for at, _, key, value, _ in wire.decode_records(batch)]
        offset = batches[-1].last_offset + 1
    return {key.decode("latin-1"): int(value) if value.isdigit() else value.decode("latin-1")
            for key, value in last_values(records).items()}


class KeyedReader(Actor):
    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        load.create_topic(TOPIC, PARTITIONS, TOPIC_SETTINGS)

    def run(self) -> None:
        """It reads only at the end."""

    def read_replica(self, node: int, partition: int, end: int) -> Any:
        """A read can get a value and then miss its tombstone, which the cleaner has removed meanwhile. The next read
        then lacks the value too, so two reads must agree."""
        first, second = (self.load.ask(node, lambda c: read_values(c, partition, end)) for _ in range(2))
        return first if first == second else None

    def read_replicas(self) -> list[tuple[str, dict[str, Any]]] | None:
        """The nth result holds the nth replica of each partition."""
        ends = self.load.high_watermarks([(TOPIC, p) for p in range(PARTITIONS)])
        if ends is None:
            return None
        placed, results = self.context.cluster.partitions([TOPIC]), []
        for nodes in zip(*(placed[TOPIC, p].replicas for p in range(PARTITIONS)), strict=False):
            parts = [self.read_replica(node, p, ends[p]) for p, node in enumerate(nodes)]
            if None in parts:
                return None
            results.append((", ".join(f"node {node} for partition {p}" for p, node in enumerate(nodes)),
                            {key: value for part in parts for key, value in part.items()}))
        return results

    def final_check(self) -> None:
        results = self.load.await_result(self.read_replicas)
        if not results:
            self.recorder.observe("incomplete", value=f"A replica of {TOPIC} could not be read to its end.")
        for replica, values in results or ():
            self.recorder.observe("keyed-read", replica=replica, values=values)
