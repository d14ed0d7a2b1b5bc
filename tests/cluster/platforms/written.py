"""Records that a test has written to a partition, to compare the replicas with."""

import os
import random

from tests.support.harness.keyed import read_log
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire


class Written:
    def __init__(self, topic, partition=0):
        self.topic, self.partition, self.values = topic, partition, []
        self._random = random.Random(partition)

    def write(self, node, batches=1, records=1, value_bytes=100, compression=wire.NONE):
        """Sends the same new batch `batches` times, because Python is slow to compute a CRC."""
        values = [self._random.randbytes(value_bytes // 2).hex().encode() for _ in range(records)]
        batch = wire.encode_batch([(None, value, ()) for value in values], compression=compression)
        with node.connect() as conn:
            for _ in range(batches):
                assert wire.produce(conn, self.topic, self.partition, batch).base_offset == len(self.values)
                self.values += values

    def await_on(self, *nodes):
        """Waits until each node serves exactly these records."""
        for node in nodes:
            patiently(lambda node=node: self._read(node) == self.values, pause=0.1,
                      what=f"the records of {self.topic}-{self.partition} on {node.bootstrap}")

    def _read(self, node):
        try:
            with node.connect() as conn:
                return [value for _, _, value in read_log(conn, self.topic, self.partition)]
        except wire.KafkaError:
            return None


def evict(node):
    """Drops the node's segments from the page cache, except for the pages that it has mapped."""
    for path in node.segments():
        with open(path, "rb") as segment:
            os.fdatasync(segment.fileno())
            os.posix_fadvise(segment.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
