"""Consumers read old records from a slow disk, while a topic is created and written to.

    cold_readers.py --fluxmq build/release/fluxmq [--readers 24] [--workers 1]

The consumers ask for far more reads than the disk can serve during the test. Writes need no read, so they must finish
while most of those reads are still waiting.
"""

import argparse
import contextlib
import os
import sys

from tests.support.harness import broker as brokers
from tests.support.harness import checks
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently
from tests.support.harness.disk_model import give_disk

BATCH = wire.encode_batch([(None, os.urandom(100000), ())])
PARTITIONS_EACH = 5
READ_MS = 1000
WRITES = 100


def write(conn, topic, partition):
    def accepted():
        """a leader that accepts records"""
        return not wire.produce(conn, topic, partition, BATCH, check=False).error
    patiently(accepted, PATIENCE)


def ask_for_cold_reads(conn, reader):
    """Every third consumer searches by timestamp, and the others fetch."""
    partitions = range(reader * PARTITIONS_EACH, (reader + 1) * PARTITIONS_EACH)
    if reader % 3:
        conn.send(wire.FETCH, 12, wire.fetch_body([("old", [(p, 0) for p in partitions])]))
        return
    body = wire.Writer(False).i32(-1).count(1).string("old").count(len(partitions))
    for p in partitions:
        body.i32(p).i64(0)
    conn.send(wire.LIST_OFFSETS, 1, body.bytes())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=brokers.help_formatter)
    parser.add_argument("--fluxmq", required=True, help="the binary")
    parser.add_argument("--readers", type=int, default=24, help="how many consumers read at once")
    parser.add_argument("--workers", type=int, default=1, help="of the node")
    options = parser.parse_args()
    partitions = options.readers * PARTITIONS_EACH
    with Broker(fluxmq=options.fluxmq, workers=options.workers) as node, contextlib.ExitStack() as readers:
        disk = give_disk(node)
        node.start()
        with node.connect(timeout=100) as conn:
            wire.create_topics(conn, [wire.Topic("old", partitions, {"flush.messages": "1"})])
            for p in range(partitions):
                write(conn, "old", p)
        check(node.stop() == 0, "the node stops, so that it maps none of the old records")
        node.start()
        with node.connect(timeout=100) as conn:
            disk.set(read_ms=READ_MS)
            disk.evict()
            disk.reset_counters()
            for reader in range(options.readers):
                ask_for_cold_reads(readers.enter_context(node.connect()), reader)

            def reading():
                """a cold read"""
                return disk.counters().cold_reads > 0
            patiently(reading, PATIENCE)
            wire.create_topics(conn, [wire.Topic("new", 1, {"segment.bytes": str(1 << 20)})], timeout_ms=90000)
            for _ in range(WRITES):
                write(conn, "new", 0)
            reads = disk.counters().cold_reads
            check(reads < partitions, f"{WRITES} writes to a new topic finish after {reads} cold reads, "
                                      f"before the consumers have had one for each of their {partitions} partitions")
        disk.set(read_ms=0)
        check(node.stop() == 0, "the node stops while cold reads are waiting")
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
