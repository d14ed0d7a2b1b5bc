"""Copies of replicas go by the account of a disk's space, and only clients' writes evict a last copy."""

import contextlib
import subprocess
from pathlib import Path

import pytest

from tests.cluster.disks.demotion_test import events
from tests.cluster.disks.moves_test import (RATE, STORAGE_ERROR, alter, arrives, command, configure, create_in, fill,
                                            place, two_dirs)
from tests.cluster.faults.small_disk_test import take_all_space, volume
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire.schema import call

pytestmark = pytest.mark.namespaces("mount")
MIB = 1 << 20


@contextlib.contextmanager
def small_and_large(fluxmq, tmp_path, count):
    """The first directory of node 1 has 30 MiB above its reserve."""
    with (volume("tmpfs", 32) as small,
          two_dirs(count, dirs=[small + "/a", str(tmp_path / "b")], fluxmq=fluxmq) as c):
        yield c, c.nodes[1], small


def small_disk(node):
    return command(node, "node disks 1")["directories"][0]


def keep_deleted(c, mib):
    create_in(c, 0, "old")
    fill(c, mib, "old")
    command(c.nodes[1], "topic delete old --yes")
    patiently(lambda: small_disk(c.nodes[1])["last_copy_bytes"] >= mib * MIB, what="the kept topic in the account")


def evictions(c):
    return [text for text in events(c, "salvage_changed") if "evicted" in text]


def status(node):
    return subprocess.run([node.binary, "status", "-b", node.bootstrap], capture_output=True, text=True,
                          check=False).stdout


def fail_second_directory(c):
    lock = Path(c.nodes[1].log_dirs[1], ".lock")
    c.stop(1)
    lock.unlink()
    lock.mkdir()
    c.start([1])


def test_a_refused_move_says_what_to_purge(fluxmq, tmp_path):
    with small_and_large(fluxmq, tmp_path, 1) as (c, node, _):
        keep_deleted(c, 24)
        create_in(c, 1, "t")
        fill(c, 8)
        disk = small_disk(node)
        assert disk["free_bytes"] + disk["disposable_bytes"] < 8 * MIB
        move = f"node move-replicas 1 --topic t --to {node.log_dirs[0]} --yes"
        said = command(node, move, 1)
        assert "the most of: old" in said and "fluxmq topic purge" in said
        assert alter(node, 0) == STORAGE_ERROR
        command(node, "topic purge old --yes")
        patiently(lambda: small_disk(node)["free_bytes"] > 24 * MIB, what="the purged space")
        assert command(node, move)["done"]


def test_only_a_client_evicts_a_deleted_topic(fluxmq, tmp_path):
    with small_and_large(fluxmq, tmp_path, 1) as (c, node, small):
        create_in(c, 0, "t")
        keep_deleted(c, 16)
        take_all_space(small)
        patiently(lambda: small_disk(node)["free_bytes"] == 0, what="a tick on the filled disk")
        assert list(Path(node.log_dirs[0]).glob("old-0*/*.log"))
        assert node.metric("fluxmq_log_directories_below_reserve") == 0
        fill(c, 1)
        patiently(lambda: evictions(c), what="the event")
        assert "deleted records of old-0, from offset 0 to 63" in evictions(c)[0]


def test_a_refused_change_of_the_metadata_evicts_a_deleted_topic(fluxmq):
    with volume("tmpfs") as small, Cluster(1, fluxmq=fluxmq) as c:
        node = c.nodes[1]
        node.log_dirs = [small + "/data"]
        c.start()
        keep_deleted(c, 40)
        take_all_space(small)
        patiently(lambda: events(c, "disk_full"), what="a full metadata log")
        assert not evictions(c)
        patiently(lambda: configure(node, RATE, 1000) == 0, pause=0.2, what="a change of the metadata")
        patiently(lambda: evictions(c), what="the event")


def test_a_reassignment_waits_for_the_space_of_a_deleted_topic(fluxmq, tmp_path):
    with small_and_large(fluxmq, tmp_path, 3) as (c, node, _):
        keep_deleted(c, 24)
        c.create("t", replicas=[[2]])
        fill(c, 12)
        alter(node, 0)
        request = {"TimeoutMs": 30000,
                   "Topics": [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": [1]}]}]}
        with node.connect() as conn:
            assert call(conn, "AlterPartitionReassignments", 0, request)["ErrorCode"] == 0
        patiently(lambda: "its copy waits for disk space" in status(node), pause=0.2, what="the finding")
        assert small_disk(node)["last_copy_bytes"] >= 24 * MIB and not evictions(c)
        assert node.metric("fluxmq_log_directories_below_reserve") == 0
        command(node, "topic purge old --yes")
        patiently(lambda: list(c.partitions()["t", 0].replicas) == [1], what="the end of the reassignment")


def test_a_new_replica_avoids_a_disk_that_needs_relief(fluxmq):
    with volume("tmpfs", 32) as a, volume("tmpfs", 32) as b, two_dirs(1, dirs=[a + "/a", b + "/b"], fluxmq=fluxmq) as c:
        node = c.nodes[1]
        keep_deleted(c, 26)
        c.create("t", 2, 1)
        arrives(node, 1)
        arrives(node, 1, partition=1)


def test_a_refill_leaves_ample_space_unless_a_partition_is_below_its_min_isr(fluxmq, tmp_path):
    with small_and_large(fluxmq, tmp_path, 3) as (c, node, _):
        create_in(c, 0, "live")
        fill(c, 16, "live")
        create_in(c, 1, "t", (2, 3, 1))
        fill(c, 8)
        fail_second_directory(c)
        patiently(lambda: any("t-0" in line and "no other one has the space" in line
                              for line in status(node).splitlines()), pause=0.2, what="the finding")
        assert place(node) == (None, None)
        c.stop(3)
        arrives(node, 0)
        patiently(lambda: sorted(c.partitions()["t", 0].isr) == [1, 2], what="the refill")


def test_a_small_replica_is_refilled_although_the_space_is_not_ample(fluxmq, tmp_path):
    with small_and_large(fluxmq, tmp_path, 3) as (c, node, _):
        create_in(c, 0, "live")
        fill(c, 22, "live")
        create_in(c, 1, "t", (2, 3, 1))
        fail_second_directory(c)
        arrives(node, 0)
        c.wait_in_sync()
