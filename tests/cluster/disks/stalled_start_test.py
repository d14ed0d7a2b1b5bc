"""A node starts while one of its log directories is stalled. It serves the other one, and then both."""

import json
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.operations.undo_test import await_reports
from tests.support.harness.cluster import UNSYNCED
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.root

BATCH = wire.encode_batch([(None, b"x", ())])
UNCLEAN_ELECTIONS = "kafka_controller_controllerstats_uncleanleaderelections_total"


def write(c, topic):
    return c.ask(lambda conn: wire.produce(conn, topic, 0, BATCH), [1]).base_offset


def get(node, path):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{node.metrics_port}{path}") as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as refusal:
        return refusal.code, refusal.read().decode()


def filled(disk_cluster, nodes=1, topics=("well", "sick"), configs=None, **disk):
    """Node 1 has `well` in its first log directory, which holds the metadata, and `sick` in its second."""
    c = disk_cluster(nodes, {"min.insync.replicas": 1}, log_dirs=2, disk=disk)
    c.start()
    for k, topic in enumerate(topics):
        c.create(topic, replicas=[[1]], configs=configs)
        assert write(c, topic) == 0
        assert Path(c.nodes[1].log_dirs[k % 2], f"{topic}-0").exists()
    return c, c.nodes[1], c.disks[1][1]


def await_arrival(node):
    patiently(lambda: get(node, "/in-sync")[0] == 200, pause=0.1, what="the second directory")


@pytest.mark.parametrize("is_cached", [True, False], ids=["in_recovery", "before_its_id_is_read"])
def test_the_other_directory_is_served(disk_cluster, fluxmq, is_cached):
    c, node, disk = filled(disk_cluster, topics=("well", "sick", "other", "doomed"))
    healthy, stalled = map(Path, node.log_dirs)
    c.stop(1)
    if not is_cached:
        disk.evict("*")
    with disk.stalled():
        c.start()
        assert write(c, "well") == 1
        assert c.leader("sick") == -1
        c.ask(lambda conn: wire.delete_topics(conn, ["doomed"]))
        c.create("doomed", replicas=[[1]])
        assert write(c, "doomed") == 0
        assert f"wait for the disk of {stalled}," in node.log_since_start()
        assert get(node, "/ready") == (200, f"ready\nwarning: node 1 waits for the disk of {stalled}\n")
        assert get(node, "/in-sync")[0] == 503
        status = subprocess.run([fluxmq, "status", "-b", node.bootstrap], capture_output=True, text=True, check=False)
        assert status.returncode == 1 and f"{stalled}: its disk has stalled" in status.stdout, status.stdout
        assert "stalled" in subprocess.run([fluxmq, "node", "disks", "1", "-b", node.bootstrap], capture_output=True,
                                           text=True, check=False).stdout.split()
    await_arrival(node)
    assert (write(c, "sick"), write(c, "doomed")) == (1, 1)
    assert not (healthy / "sick-0").exists() and not (stalled / "doomed-0").exists()
    assert node.metric(UNCLEAN_ELECTIONS) == 0
    assert c.stop(1) == 0 and (stalled / ".kafka_cleanshutdown").exists()


def test_a_stop_does_not_wait_for_the_directory(disk_cluster):
    c, node, disk = filled(disk_cluster)
    c.stop(1)
    with disk.stalled():
        c.start()
        node.process.terminate()
        # The kernel keeps the process until the disk responds, although its main thread has ended.
        patiently(lambda: ") Z " in Path(f"/proc/{node.pid}/stat").read_text(), what="the end of the main thread")
        assert Path(node.log_dirs[0], ".kafka_cleanshutdown").exists()
    assert c.stop(1) == 0
    c.start()
    assert (write(c, "well"), write(c, "sick")) == (1, 1)
    assert node.metric(UNCLEAN_ELECTIONS) == 0


@pytest.mark.slow
def test_a_lost_page_cache_is_found_at_the_arrival(disk_cluster):
    c, node, disk = filled(disk_cluster, configs=UNSYNCED, write_cache=True)
    c.power_cut()
    with disk.stalled():
        c.start()
        assert c.leader("sick") == -1
    await_arrival(node)
    c.wait_serving()
    assert node.metric(UNCLEAN_ELECTIONS) == 2


@pytest.mark.slow
def test_an_outdated_copy_is_not_served_meanwhile(disk_cluster):
    """DM3 leaves two copies of a single replica to the operator, which the first directory alone cannot know."""
    c, node, disk = filled(disk_cluster)
    healthy, stalled = map(Path, node.log_dirs)
    c.stop(1)
    shutil.copytree(stalled / "sick-0", Path(node.dir, "copy"))
    c.start()
    assert write(c, "sick") == 1
    time.sleep(3)  # Once a second, the node reports the directories of its replicas. No response shows them.
    c.stop(1)
    shutil.copytree(Path(node.dir, "copy"), healthy / "sick-0")
    with disk.stalled():
        c.start()
        assert write(c, "well") == 1
        assert c.leader("sick") == -1
    await_arrival(node)
    assert c.leader("sick") == -1 and "sick-0 exists both in" in node.log_since_start()


@pytest.mark.slow
def test_a_slow_directory_loses_nothing(disk_cluster):
    c, node, disk = filled(disk_cluster)
    c.kill(1)
    disk.evict("*")
    disk.set(latency_ms=400)
    c.start()
    await_arrival(node)
    assert (write(c, "well"), write(c, "sick")) == (1, 1)
    assert node.metric(UNCLEAN_ELECTIONS) == 0


@pytest.mark.slow
def test_a_replica_is_neither_made_again_nor_lost(disk_cluster):
    """While its directory is late, node 1's replica becomes the only one that may lead."""
    c = disk_cluster(3, {"min.insync.replicas": 2}, log_dirs=2)
    c.start()
    node = c.nodes[1]
    for topic in "well", "sick":
        c.create(topic, replicas=[[1, 2]])
        assert write(c, topic) == 0
    c.kill(1)
    with c.disks[1][1].stalled():
        c.start([1])
        c.wait_in_sync(["well"])
        assert c.partitions(["sick"])["sick", 0].isr == [2]
        c.stop(2)
        patiently(lambda: c.leader("sick") == -1, what="a partition without a leader")
    patiently(lambda: c.leader("sick") == 1, what="the election of the late replica")
    assert not Path(node.log_dirs[0], "sick-0").exists()
    c.start([2])
    c.wait_in_sync()
    assert c.ask(lambda conn: wire.produce(conn, "sick", 0, BATCH)).base_offset == 1
    assert node.metric(UNCLEAN_ELECTIONS) == 0


def test_a_restore_does_not_call_the_records_of_a_late_directory_lost(disk_cluster, fluxmq):
    c, node, disk = filled(disk_cluster)
    t = Tool(fluxmq, node.bootstrap)
    c.ask(lambda conn: wire.delete_topics(conn, ["sick"]))
    await_reports(t)
    c.stop(1)
    with disk.stalled():
        c.start()
        done = t.run("topic", "restore", "sick", "--dry-run", "--json")
        assert b"have not listed all that they keep: 1" in done.stderr
        (partition,) = json.loads(done.stdout)["partitions"]
        assert "has a stalled disk" in partition["lacking"] and partition["missing_offsets"] is None
    await_arrival(node)
    assert t.json("topic", "restore", "sick", "--yes")["complete"]
    assert write(c, "sick") == 1
