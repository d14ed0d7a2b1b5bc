"""A directory on a stalled or slow disk is demoted, but only as far as that helps."""

import os
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.cluster.faults.disk_test import build_faultio
from tests.cluster.operations.outage_views_test import ask, status_says
from tests.support.harness.block_device import CLOUD
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root

BATCH = wire.encode_batch([(None, b"x", ())])


def write(c, topic, partition=0):
    c.ask(lambda conn: wire.produce(conn, topic, partition, BATCH))


def layout(c, topic, partition=0):
    p = c.partitions([topic])[topic, partition]
    return p.leader, sorted(p.isr)


def events(c, kind):
    return [event["message"] for event in ask(c.nodes[c.running()[0]], f"events --kind {kind}")["events"]]


def gauge(node, name, path):
    return node.metric(f'fluxmq_disk_{name}{{path="{path}"}}')


def test_one_of_two_directories_stalls(disk_cluster):
    c = disk_cluster(3, {"log.dir.demotion.ms": 3600_000}, log_dirs=2)
    c.start()
    node = c.nodes[3]
    c.create("t", replicas=[[3, 1, 2]] * 2, configs={"flush.messages": "1"})
    c.wait_in_sync()
    write(c, "t", 0)
    write(c, "t", 1)
    ill = 0 if Path(node.log_dirs[1], "t-0").exists() else 1
    path = node.log_dirs[1]

    with c.disks[3][1].stalled():
        patiently(lambda: layout(c, "t", ill)[1] == [1, 2], pause=0.2, what="an ISR without the stalled replica")
        write(c, "t", ill)
        write(c, "t", 1 - ill)
        patiently(lambda: layout(c, "t", 1 - ill)[1] == [1, 2, 3], what="the healthy replica in its ISR")
        status_says(c.nodes[1], 1, f"node 3 has a stalled disk under {path}")
        assert any(path in text for text in events(c, "disk_demoted"))
        assert [gauge(node, "demoted", each) for each in node.log_dirs] == [0, 1]
        assert gauge(node, "slow", path) == 1

    status_says(c.nodes[1], 1, f"node 3 has a recovering disk under {path}")
    c.kill(2)
    patiently(lambda: layout(c, "t", ill)[1] == [1, 3], what="the return of the replica that the min ISR needs")
    write(c, "t", ill)


def test_a_purge_on_a_stalled_directory_holds_up_no_other(disk_cluster, tmp_path):
    """ext4 can rename without its disk if the folder is in memory, so the call itself is held."""
    rule, hits = tmp_path / "rule", tmp_path / "hits"
    environment = {"FAULTIO": str(rule), "FAULTIO_HITS": str(hits), "LD_PRELOAD": build_faultio(tmp_path)}
    c = disk_cluster(1, log_dirs=2, environment=environment)
    hits.touch()
    c.start()
    node = c.nodes[1]
    c.create("old", 2, 1)
    write(c, "old", 0)
    write(c, "old", 1)
    ask(node, "topic delete old --yes")

    def kept(index):
        return list(Path(node.log_dirs[index]).glob("old-*/fluxmq-salvage"))

    patiently(lambda: kept(0) and kept(1), what="a kept partition in each directory")
    rule.write_text(f"hang-rename 0 {node.log_dirs[1]}/old-")
    with ThreadPoolExecutor() as pool:
        purge = pool.submit(ask, node, "topic purge old --yes")
        try:
            patiently(lambda: hits.stat().st_size, what="the held call")
            c.create("t", 1, 1)
            write(c, "t")
            patiently(lambda: not kept(0), what="the purge of the healthy directory")
            assert kept(1)
        finally:
            rule.unlink()
        purge.result()
    patiently(lambda: not kept(1), what="the purge after the stall")


def test_a_stray_on_a_stalled_directory_holds_up_no_other(disk_cluster, tmp_path):
    """Node 2 has missed an unclean election, and a reassignment removes it before the leader has compared its log."""
    rule, hits = tmp_path / "rule", tmp_path / "hits"
    environment = {"FAULTIO": str(rule), "FAULTIO_HITS": str(hits), "LD_PRELOAD": build_faultio(tmp_path)}
    properties = {"min.insync.replicas": 1, "broker.session.timeout.ms": 600_000}
    c = disk_cluster(1, properties, log_dirs=2, environment=environment)
    hits.touch()
    node = c.add(2)
    c.add(3)
    c.start()
    c.create("old", replicas=[[2, 3]])
    c.stop(3)
    write(c, "old")
    c.stop(2)
    c.start([3])
    ask(c.nodes[1], "partition elect --all --unclean --yes")
    patiently(lambda: layout(c, "old") == (3, [3]), what="the unclean election")
    c.pause(3)
    c.launch([2])
    node.wait_ready(c.patience)
    (folder,) = (Path(path, "old-0") for path in node.log_dirs if Path(path, "old-0").exists())

    rule.write_text(f"hang-rename 0 {folder}")
    try:
        with c.nodes[1].connect() as conn:
            wire.alter_reassignments(conn, {("old", 0): [3]})
        patiently(lambda: hits.stat().st_size, what="the held call")
        c.create("t", replicas=[[2]])
        write(c, "t")
        assert folder.exists()
    finally:
        rule.unlink()
    patiently(lambda: list(folder.parent.glob("old-0*-stray/*.log")), what="the stray after the stall")


@pytest.mark.parametrize("ill", [pytest.param(1, marks=pytest.mark.slow), 2], ids=["leader", "follower"])
def test_a_recovered_replica_takes_over(disk_cluster, ill):
    """With two replicas and a min ISR of 1, writes pass the stalled replica, and it returns when it has caught up."""
    c = disk_cluster(3, {"log.dir.demotion.ms": 3600_000, "replica.lag.time.max.ms": 3600_000})
    c.start()
    c.create("t", replicas=[[1, 2]], configs={"flush.messages": "1", "min.insync.replicas": "1"})
    write(c, "t")
    with c.disks[ill][0].stalled():
        write(c, "t")
        patiently(lambda: layout(c, "t") == (3 - ill, [3 - ill]), what="an ISR without the stalled replica")
    c.wait_in_sync()
    c.kill(3 - ill)
    patiently(lambda: layout(c, "t")[0] == ill, what="the demoted replica as the leader")
    write(c, "t")
    assert events(c, "disk_reinstated") == []


@pytest.mark.slow
@pytest.mark.parametrize("metadata_dir", [True, False], ids=["data", "everything"])
def test_a_shared_stall_changes_nothing(disk_cluster, fs, metadata_dir):
    c = disk_cluster(3, metadata_dir=metadata_dir)
    c.start()
    c.create("t", replicas=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    write(c, "t")
    with ExitStack() as stack:
        for i in c.nodes:
            stack.enter_context(c.disks[i][0].stalled())
        patiently(lambda: all(gauge(node, "latency_seconds", node.log_dirs[0]) > 8 for node in c.nodes.values()),
                  pause=0.5, what="a long stall on every node")
        assert all(gauge(node, "slow", node.log_dirs[0]) == 1 for node in c.nodes.values())
    status_says(c.nodes[1], 0)
    time.sleep(3)  # for a late verdict
    assert events(c, "disk_demoted") + events(c, "node_fenced") == []
    assert [layout(c, "t", p) for p in range(3)] == [(i, [1, 2, 3]) for i in c.nodes]


@pytest.mark.slow
def test_a_disk_that_relapses_waits_longer(disk_cluster, fs):
    c = disk_cluster(3, {"log.dir.demotion.ms": 4000})
    c.start()
    c.create("t", replicas=[[1, 2, 3]], configs={"flush.messages": "1"})
    for wait_s in (4, 8, 16):
        with c.disks[3][0].stalled():
            write(c, "t")
            assert layout(c, "t") == (1, [1, 2])
        resumed = time.monotonic()
        c.wait_in_sync()
        assert time.monotonic() - resumed > wait_s - 1
    assert len(events(c, "disk_reinstated")) == 3


@pytest.mark.slow
def test_the_quorum_leaves_a_slow_disk(disk_cluster, fs):
    c = disk_cluster(3, metadata_dir=True)
    c.start()
    slow = c.raft_leader()
    c.metadata_disks[slow].set(latency_ms=100)
    c.create("t", replicas=[[slow, slow % 3 + 1]])
    patiently(lambda: c.raft_leader() != slow, pause=0.5, what="another leader of the quorum")
    status_says(c.nodes[1], 1, f"node {slow} has a slow disk under {c.nodes[slow].properties['metadata.log.dir']}")
    assert layout(c, "t") == (slow, sorted([slow, slow % 3 + 1]))
    claims = {claim for node in c.nodes.values()
              for claim in re.findall(r"node (\d) leads the quorum in term (\d+)", node.log_since_start())}
    assert len(claims) == len({term for _, term in claims}), claims


@pytest.mark.slow
def test_a_saturated_disk_beside_idle_ones_is_not_demoted(disk_cluster, fs):
    c = disk_cluster(3, disk={"mb_per_s": 10, "latency_ms": 1})
    c.start()
    c.create("t", replicas=[[1]] * 4)
    node, large, latencies = c.nodes[1], wire.encode_batch([(None, bytes(900_000), ())]), []
    with node.connect() as conn:
        for n in range(600):
            wire.produce(conn, "t", n % 4, large)
            time.sleep(0.06)
            latencies.append(gauge(node, "latency_seconds", node.log_dirs[0]))
    assert max(latencies) > 0.1, "the load did not slow the disk"
    assert events(c, "disk_demoted") == []


def waited_for_cpu_s(node):
    stats = [path.read_text().split() for path in Path(f"/proc/{node.pid}/task").glob("*/schedstat")]
    return sum(int(stat[1]) for stat in stats) / 1e9


@pytest.mark.slow
@pytest.mark.heavy
def test_a_node_that_is_short_of_cpu_is_not_demoted(disk_cluster, fs):
    """It shares one core with eight busy processes that have a higher priority."""
    on_one_core = ["taskset", "--cpu-list", str(min(os.sched_getaffinity(0)))]
    c = disk_cluster(3, disk=CLOUD)
    c.nodes[3].wrapper = [*on_one_core, "nice", "-n", "5", *c.nodes[3].wrapper]
    c.start()
    c.create("t", replicas=[[1, 2, 3], [2, 3, 1], [3, 1, 2]], configs={"flush.messages": "1"})
    with ExitStack() as stack:
        hogs = [stack.enter_context(subprocess.Popen([*on_one_core, "timeout", "45", "sha256sum", "/dev/zero"]))
                for _ in range(8)]
        while hogs[0].poll() is None:
            for partition in range(3):
                write(c, "t", partition)
    assert waited_for_cpu_s(c.nodes[3]) > 20, "the node was not short of CPU"
    assert events(c, "disk_demoted") == []
