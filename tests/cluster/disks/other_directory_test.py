"""While one log directory stalls, the other one gets new topics, leaderships, retention and checkpoints."""

import os
from pathlib import Path

import pytest

from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root

BATCH = wire.encode_batch([(None, os.urandom(300_000), ())])
FREQUENT = {"log.retention.check.interval.ms": 100, "log.flush.offset.checkpoint.interval.ms": 100,
            "log.segment.delete.delay.ms": 0, "min.insync.replicas": 1}
PARTITIONS = 16  # Those of one directory are more than a class of jobs has threads.


def write(c, topic, partition=0):
    return c.ask(lambda conn: wire.produce(conn, topic, partition, BATCH), [1])


@pytest.mark.parametrize("keep_ms", [0, 3_600_000])
def test_the_healthy_directory_goes_on(disk_cluster, keep_ms):
    c = disk_cluster(3, {**FREQUENT, "log.deleted.retention.ms": keep_ms}, log_dirs=2, metadata_dir=True)
    c.start()
    node = c.nodes[1]
    stalled, healthy = map(Path, node.log_dirs)
    c.create("doomed", replicas=[[1]] * PARTITIONS, configs={"flush.messages": "1"})
    c.create("moved", replicas=[[2, 1]] * 2)
    (moved,) = patiently(lambda: [p for p in range(2) if (healthy / f"moved-{p}").exists()], what="the replica")

    with c.disks[1][0].stalled(), node.connect() as producer:
        producer.send(wire.PRODUCE, 9, wire.produce_body([("doomed", [(p, BATCH) for p in range(PARTITIONS)])]))
        patiently(lambda: node.metric("fluxmq_log_disk_stall_seconds") > 1.5, pause=0.2, what="a known stall")
        c.ask(lambda conn: wire.delete_topics(conn, ["doomed"]), [1])

        c.create("new", replicas=[[1]] * 4, configs={"segment.bytes": str(1 << 20), "retention.bytes": "1"})
        for n in range(16):
            write(c, "new", n % 4)
        assert len(list(healthy.glob("new-?"))) == 4
        c.create("doomed", replicas=[[1]] * PARTITIONS)

        c.kill(2)
        write(c, "moved", moved)
        patiently(lambda: not (healthy / "new-0" / f"{0:020}.log").exists(), what="retention")
        patiently(lambda: "new 0 " in (healthy / "log-start-offset-checkpoint").read_text(), what="a checkpoint")
        patiently(lambda: not list(healthy.glob("doomed-*-delete")), what="the removal of the deleted partitions")

    for partition in range(PARTITIONS):
        assert write(c, "doomed", partition).base_offset == 0
    assert len([*stalled.glob("*-stray"), *healthy.glob("*-stray")]) == (PARTITIONS if keep_ms else 0)


@pytest.mark.parametrize("is_cached", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_a_start_names_the_directory_that_it_waits_for(disk_cluster, is_cached):
    """It cannot go on without the directory that holds the metadata."""
    c = disk_cluster(1, log_dirs=2)
    c.start()
    c.stop(1)
    node, disk = c.nodes[1], c.disks[1][0]
    if not is_cached:
        disk.evict("*")
    with disk.stalled():
        c.launch([1])
        patiently(lambda: f"the start has to wait for the disk of {node.log_dirs[0]}" in node.log_since_start(),
                  pause=0.2, what="the warning")
    c.create("t", replicas=[[1]])
    write(c, "t")
