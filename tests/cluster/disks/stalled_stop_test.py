"""A stop that waits for a stalled directory names it, and stops the healthy directory first."""

from pathlib import Path

import pytest

from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root


def test_the_healthy_directory_stops_first(disk_cluster):
    cluster = disk_cluster(1, log_dirs=2, metadata_dir=True)
    cluster.start()
    cluster.create("t", 2, 1, {"flush.messages": 1})
    node = cluster.nodes[1]
    stalled, healthy = (Path(path, ".kafka_cleanshutdown") for path in node.log_dirs)
    batch = wire.encode_batch([(None, b"x", ())])
    for partition in range(2):
        cluster.ask(lambda conn, partition=partition: wire.produce(conn, "t", partition, batch))
    with cluster.disks[1][0].stalled(), node.connect() as conn:
        for partition in range(2):  # A single node does not probe an idle disk, so it needs a sync to wait for.
            conn.send(wire.PRODUCE, 9, wire.produce_body([("t", [(partition, batch)])], acks=0))
        patiently(lambda: node.metric("fluxmq_log_disk_stall_seconds") >= 1, pause=0.2, what="a noticed stall")
        node.process.terminate()
        patiently(healthy.exists, what="the clean stop of the healthy directory")
        patiently(lambda: f"wait for the disk of {node.log_dirs[0]}," in node.log_since_start(), what="the warning")
    assert node.process.wait(60) == 0 and stalled.exists()
