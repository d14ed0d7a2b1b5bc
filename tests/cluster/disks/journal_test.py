"""With flush.messages=1, most small records cost the device one write and one flush, and survive a power cut."""

import os

import pytest

from tests.cluster.disks.power_cut_test import lost
from tests.support.harness.wait import eventually
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root

RECORDS = 300  # They fill more than one step of preallocation.


def test_small_syncs_leave_the_journal_alone(disk_cluster, fs):
    cluster = disk_cluster(1, metadata_dir=True, disk={"write_cache": True})
    cluster.start()
    cluster.create("t", 1, 1, {"flush.messages": "1"})
    cluster.wait_serving()
    disk, acknowledged, costs = cluster.disks[1][0], [], []
    with cluster.nodes[1].connect() as conn:
        for _ in range(RECORDS):
            value, before = os.urandom(200), disk.counters()
            answer = wire.produce(conn, "t", 0, wire.encode_batch([(None, value, ())]))
            after = disk.counters()
            acknowledged.append((answer.base_offset, value))
            costs.append((after.writes - before.writes, after.flushes - before.flushes))
    assert costs.count((1, 1)) > RECORDS * 2 / 3, costs

    cluster.power_cut()
    cluster.start()
    assert eventually(lambda: not lost(cluster, {0: acknowledged}), pause=0.2)
    assert not list(disk.path.rglob("*.cut")), "recovery took the zeros for a torn batch"
