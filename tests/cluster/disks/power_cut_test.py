"""All nodes lose their power at once under load, and their disks drop all or half of the writes that no flush covered.

With default settings, every node must start again, and every acknowledged record must be at its offset.
"""

import contextlib
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.runner.options import Option
from tests.support.harness.block_device import CLOUD
from tests.support.harness.cluster import UNSYNCED
from tests.support.harness.wait import eventually, patiently
from tests.support.harness.wire import kafka as wire

OPTIONS = {"cuts": Option(2, "the number of power cuts"),
           "nodes": Option(3, "the number of nodes, each of which has a replica"),
           "no_flush": Option(False, "opt out of synced writes; the test must find losses and fail")}
pytestmark = pytest.mark.root

VALUE_BYTES = (200, 5000, 70000)  # by partition; the last one rolls a segment between two cuts
RECORDS_MIN = 16  # of each partition, between two cuts


def write(cluster, partition, acknowledged, stop):
    """Tries each node in turn, and enters the values into `acknowledged` as (offset, value)."""
    for node in itertools.cycle(cluster.nodes.values()):
        with contextlib.suppress(OSError, wire.WireError, wire.KafkaError), node.connect() as conn:
            while not stop.is_set():
                value = os.urandom(VALUE_BYTES[partition])
                answer = wire.produce(conn, "t", partition, wire.encode_batch([(None, value, ())]))
                acknowledged.append((answer.base_offset, value))
        if stop.wait(0.02):
            return


def read(conn, partition):
    records = []
    while True:
        (got,) = wire.fetch(conn, [("t", [(partition, len(records))])])
        if got.error:
            raise wire.KafkaError(got.error)
        if not got.records:
            return records
        records += [(r[0], r[3]) for batch in wire.split_batches(got.records) for r in wire.decode_records(batch)]


def cut_under_load(cluster, acknowledged, **how):
    stop, wanted = threading.Event(), {p: len(records) + RECORDS_MIN for p, records in acknowledged.items()}
    with ThreadPoolExecutor(len(acknowledged)) as pool:
        writers = [pool.submit(write, cluster, p, records, stop) for p, records in acknowledged.items()]
        try:
            patiently(lambda: all(len(acknowledged[p]) >= wanted[p] for p in wanted), what="writes to each partition")
            cluster.power_cut(**how)
        finally:
            stop.set()
    for writer in writers:
        writer.result()


def lost(cluster, acknowledged):
    return sorted((p, offset) for p, records in acknowledged.items()
                  for offset, _ in set(records) - set(cluster.ask(lambda conn, p=p: read(conn, p))))


def run(disk_cluster, options):
    cluster = disk_cluster(options.nodes, disk=CLOUD | {"flush_ms": 2, "write_cache": True})
    cluster.start()
    configs = {"segment.bytes": str(1 << 20)} | (UNSYNCED if options.no_flush else {})
    cluster.create("t", len(VALUE_BYTES), options.nodes, configs)
    acknowledged = {partition: [] for partition in range(len(VALUE_BYTES))}
    for cut in range(options.cuts):
        cut_under_load(cluster, acknowledged, kept_share=cut % 2 / 2, reboot=cut % 3 != 1)
        cluster.start()
        cluster.wait_in_sync()
        assert eventually(lambda: not lost(cluster, acknowledged), pause=0.2), lost(cluster, acknowledged)


def test_flushed_records_survive(disk_cluster, fs, options):
    run(disk_cluster, options)


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"nodes": 1, "cuts": 12}, {"cuts": 12}], ids=["one", "three"], indirect=True)
def test_many_cuts(disk_cluster, fs, options):
    run(disk_cluster, options)
