"""A consumer without a fetch session, which names many partitions in each Fetch although only one is active."""

import struct
from collections.abc import Callable

from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import WireError, Writer

TOPIC, PARTITIONS, ACTIVE = "wide", 1000, 500
VERSION, WAIT_MS, TIMEOUT_S = 16, 120_000, 180


class WideFetch:
    """The requests have librdkafka's version and limits. Instances share a topic with a record in each partition."""

    def __init__(self, cluster: Cluster, node: int, batch: bytes, *, waits: bool, rotates: bool) -> None:
        self.batch, self.waits, self.rotates, self.first = batch, waits, rotates, 0
        self.producer, self.consumer = (cluster.nodes[node].connect(timeout=TIMEOUT_S) for _ in range(2))
        if wire.metadata(self.producer, [TOPIC]).topics[0].error:
            cluster.create(TOPIC, replicas=[[node]] * PARTITIONS)
            self._fill()
        (topic,) = wire.metadata(self.producer, [TOPIC]).topics
        self.topic_id, self.epochs = topic.topic_id, {p.index: p.leader_epoch for p in topic.partitions}
        self.offset = wire.produce(self.producer, TOPIC, ACTIVE, batch).base_offset + 1
        self.entries = [self._entry(partition, 1) for partition in range(PARTITIONS)]

    def _fill(self) -> None:
        empty = set(range(PARTITIONS))

        def is_filled() -> bool:
            """a record in every partition"""
            body = wire.produce_body([(TOPIC, [(partition, self.batch) for partition in empty])])
            responses = wire.read_produce(self.producer.call(wire.PRODUCE, 9, body), 9)
            empty.difference_update(r.index for r in responses if not r.error)
            return not empty

        patiently(is_filled, TIMEOUT_S)

    def _entry(self, partition: int, offset: int) -> bytes:
        return struct.pack(">iiqiqiB", partition, self.epochs[partition], offset, -1, -1, 1 << 20, 0)

    def _request(self) -> bytes:
        self.entries[ACTIVE] = self._entry(ACTIVE, self.offset)
        self.first = (self.first + self.rotates) % PARTITIONS
        w = Writer(True).i32(WAIT_MS).i32(1).i32(50 << 20).i8(1).i32(0).i32(-1).count(1).raw(self.topic_id)
        w.count(PARTITIONS).raw(b"".join(self.entries[self.first :] + self.entries[: self.first])).tags()
        return bytes(w.count(0).string("").tags().bytes())

    def step(self, wait_until_idle: Callable[[], None]) -> None:
        """One Produce, and one Fetch that returns its record."""
        if self.waits:
            self.consumer.send(wire.FETCH, VERSION, self._request())
            wait_until_idle()
        wire.produce(self.producer, TOPIC, ACTIVE, self.batch)
        if not self.waits:
            wait_until_idle()
            self.consumer.send(wire.FETCH, VERSION, self._request())
        error, _, partitions = wire.read_fetch(self.consumer.receive()[3], VERSION)
        self.offset += 1
        found = {p.index: (p.error, p.high_watermark, len(p.records)) for p in partitions}
        if error or found != dict.fromkeys(range(PARTITIONS), (0, 1, 0)) | {ACTIVE: (0, self.offset, len(self.batch))}:
            raise WireError("a Fetch without a session did not return every partition and the one new record")
