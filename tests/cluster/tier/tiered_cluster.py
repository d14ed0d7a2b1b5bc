"""A cluster with tiered storage and short intervals. The fixtures of conftest.py start one.

    c.create_tiered("t")          # segments of 1 MiB, of which the disks keep only the active one
    c.fill("t", mib=3)
    c.wait_offloaded("t")         # until the local start offset has moved
    c.check_readable("t")         # every batch that fill() wrote comes back unchanged
"""

import functools
import itertools
import random
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

from tests.support.harness.cluster import Cluster
from tests.support.harness.object_store import ACCESS_KEY_ID, BUCKET, SECRET
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

S3 = "remote.log.storage.s3."
MIB = 1 << 20
BATCHES_IN_A_MIB = 16
RECORDS_IN_A_BATCH = 4
CRC_END = 21  # A batch's CRC covers the bytes from here on.
BLOCK, BLOCKS = wire.Filler(random.Random(1).randbytes(509)), 129
LARGE_VALUE = BLOCK.data * BLOCKS
EARLIEST_LOCAL, LATEST_TIERED = -4, -5
OFFSET_OUT_OF_RANGE = 1
STATIC_KEYS = {f"{S3}access.key.id": ACCESS_KEY_ID, f"{S3}secret.access.key": SECRET}
SHORT_INTERVALS = {"remote.log.manager.task.interval.ms": 100, "log.retention.check.interval.ms": 100}
TIERED_TOPIC = {"remote.storage.enable": "true", "segment.bytes": str(MIB), "local.retention.bytes": "1",
                "file.delete.delay.ms": "0"}


def store_properties(url: str) -> dict[str, Any]:
    """The keys that name the bucket of a test's store, without credentials."""
    return {"remote.log.storage.system.enable": "true", f"{S3}endpoint": url, f"{S3}bucket": BUCKET,
            f"{S3}path.style": "true"}


def crc_of(batch: bytes) -> int:
    """The CRC of a batch of filled_batch(). Python needs this shortcut to write megabytes in a second."""
    assert batch.endswith(LARGE_VALUE + b"\0"), "the batch's last record has changed"
    crc = wire.crc32c(batch[CRC_END:-len(LARGE_VALUE) - 1])
    for _ in range(BLOCKS):
        crc = BLOCK.extend(crc)
    return wire.crc32c(b"\0", crc)


def filled_batch(name: bytes, timestamp_ms: int | None = None, **options: Any) -> bytes:
    """Three records with that name as their value, and one of 64 KiB. The options are those of encode_batch()."""
    records = [(None, name, ())] * (RECORDS_IN_A_BATCH - 1) + [(None, LARGE_VALUE, ())]
    batch = wire.encode_batch(records, timestamp_ms, crc=0, **options)
    return batch[:CRC_END - 4] + crc_of(batch).to_bytes(4) + batch[CRC_END:]


class TieredCluster(Cluster):
    """`store` is a FaultyStore or an ObjectStore. A property whose value is None is left out.

    `written[topic, partition]` has the CRC of each batch that fill() has written, by its base offset.
    """

    def __init__(self, store: Any, nodes: int = 1, properties: dict[str, Any] | None = None, **options: Any) -> None:
        wanted = store_properties(store.url) | STATIC_KEYS | SHORT_INTERVALS | (properties or {})
        super().__init__(nodes, {key: value for key, value in wanted.items() if value is not None}, **options)
        self.store = store
        self.written: dict[tuple[str, int], dict[int, int]] = defaultdict(dict)
        self.batch_numbers = itertools.count()

    def create_tiered(self, topic: str, partitions: int = 1, configs: dict[str, Any] | None = None,
                      **options: Any) -> None:
        """By default, every node has a replica."""
        options.setdefault("replication_factor", min(len(self.nodes), 3))
        self.create(topic, partitions, configs=TIERED_TOPIC | {k: str(v) for k, v in (configs or {}).items()},
                    **options)

    def on_leader(self, topic: str, partition: int, question: Any) -> Any:
        """Returns question(connection). If that raises a KafkaError, it is repeated on the leader of that time."""
        def attempt(_: wire.Connection) -> Any:
            leader = self.leader(topic, partition)
            if leader not in self.running():
                raise wire.WireError(f"{topic}-{partition} has no running leader")
            with self.nodes[leader].connect() as conn:
                return question(conn)
        return self.ask(attempt)

    def fill(self, topic: str, mib: float = 3, partition: int = 0, timestamp_ms: int | None = None) -> int:
        """Writes batches of 64 KiB with acks=all, and returns the end offset. No two batches are the same."""
        end = 0
        for _ in range(max(round(mib * BATCHES_IN_A_MIB), 1)):
            batch = filled_batch(b"batch %d" % next(self.batch_numbers), timestamp_ms)
            base = self.on_leader(topic, partition, functools.partial(
                wire.produce, topic=topic, partition=partition, batch=batch)).base_offset
            self.written[topic, partition][base] = wire.split_batches(batch)[0].crc
            end = base + RECORDS_IN_A_BATCH
        return end

    def offset(self, topic: str, timestamp: int, partition: int = 0) -> int:
        """The leader's result of ListOffsets, such as for wire.EARLIEST, EARLIEST_LOCAL or LATEST_TIERED."""
        def question(conn: wire.Connection) -> int:
            error, _, offset = wire.list_offsets(conn, [(topic, [(partition, timestamp)])], 9)[topic, partition]
            if error:
                raise wire.KafkaError(error, "ListOffsets")
            return offset
        return self.on_leader(topic, partition, question)

    def first_segment(self, node: int, topic: str, partition: int = 0) -> int:
        """The base offset of the node's oldest segment file, or -1 if it has none."""
        paths = map(Path, self.nodes[node].segments())
        return min((int(path.stem) for path in paths if path.parent.name == f"{topic}-{partition}"), default=-1)

    def wait_offloaded(self, topic: str, partition: int = 0, above: int = 0) -> int:
        """Waits until the segments of every running replica begin above that offset, and returns the lowest start."""
        def lowest() -> int:
            replicas = set(self.partitions([topic])[topic, partition].replicas) & set(self.running())
            return min(self.first_segment(node, topic, partition) for node in replicas)
        patiently(lambda: lowest() > above, self.patience, 0.05, f"a local start of {topic}-{partition} above {above}")
        return lowest()

    def read(self, topic: str, offset: int = 0, partition: int = 0, **options: Any) -> list[wire.Batch]:
        """The batches from `offset` to the high watermark. It repeats a Fetch after any error but a wrong offset."""
        def fetch(conn: wire.Connection) -> wire.FetchPartition:
            (answer,) = wire.fetch(conn, [(topic, [(partition, offset)])], max_wait_ms=500, min_bytes=1, **options)
            assert answer.error != OFFSET_OUT_OF_RANGE, f"{topic}-{partition}: offset {offset} is out of range"
            if answer.error or (not answer.records and offset < answer.high_watermark):
                raise wire.KafkaError(answer.error, f"Fetch of {topic}-{partition} at {offset} gave no records")
            return answer

        batches: list[wire.Batch] = []
        while True:
            answer = self.on_leader(topic, partition, fetch)
            batches += wire.split_batches(answer.records)
            offset = batches[-1].last_offset + 1 if batches else offset
            if offset >= answer.high_watermark:
                return batches

    def check_readable(self, topic: str, partition: int = 0, start: int = 0) -> None:
        """Asserts that the batches of fill() from `start` on are served, at their offsets and with their bytes."""
        wanted = {base: crc for base, crc in self.written[topic, partition].items() if base >= start}
        served = {batch.base_offset: batch for batch in self.read(topic, start, partition)}
        assert wanted, "nothing was written there"
        assert {base: crc_of(served[base].data) for base in wanted if base in served} == wanted

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of the binary, such as cli("tier", "status"), against a running node."""
        node = self.nodes[self.running()[0]]
        return subprocess.run([node.binary, *arguments, "--bootstrap-server", node.bootstrap], capture_output=True,
                              text=True, stdin=subprocess.DEVNULL, timeout=300, check=False)
