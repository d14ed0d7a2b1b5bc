"""A used-up disk quota, which statfs does not show, is a full disk (docs/operate/disks.md).

tests/support/preload/quota.c models the quota in each node's process.
"""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from tests.cluster.faults import small_disk_test as small_disk
from tests.cluster.faults.small_disk_test import MIB, PARTITIONS, PATIENCE_S, STORAGE_ERROR
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire

SOURCE = Path(__file__).parents[2] / "support/preload/quota.c"
QUOTA_MIB = 96
FULL = "fluxmq_log_directories_below_reserve"


class Scenario(small_disk.Scenario):
    def set_quota(self, size):
        for volume in self.volumes:
            with open(f"{volume}.limit", "ab") as f:
                f.truncate(size)

    def used_bytes(self):
        return sum(path.stat().st_blocks * 512 for path in self.volumes[0].rglob("*") if path.is_file())

    def is_reported(self, topic="probe"):
        """the metric of each leader and `fluxmq status` report a full disk"""
        if not all(node > 0 and self.cluster.nodes[node].metric(FULL) == 1 for node in self.by_leader(topic)):
            return False
        status = subprocess.run([self.cluster.nodes[1].binary, "status", "--bootstrap", self.cluster.bootstrap],
                                capture_output=True, text=True, check=False)
        return status.returncode == 1 and "writes are refused" in status.stdout

    def fill(self, topic, batch=small_disk.BATCH):
        patiently(lambda: set(self.write_round(topic, batch)) == {STORAGE_ERROR} and self.is_reported(topic),
                  PATIENCE_S, pause=0)


@contextlib.contextmanager
def under_quota(fluxmq, directory, at, nodes=1):
    library = directory / "quota.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, SOURCE, "-ldl"], check=True)
    volumes = [directory / str(i) for i in range(nodes)]

    def place(i):
        volume = volumes[i - 1]
        volume.mkdir()
        return {"log_dirs": [os.path.join(volume, "data")],
                "environment": {"LD_PRELOAD": str(library), "QUOTA_AT": at, "QUOTA_DIR": str(volume),
                                "QUOTA_LIMIT": f"{volume}.limit"}}

    with Cluster(nodes, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq, place=place) as cluster:
        scenario = Scenario(at, cluster, volumes)
        scenario.set_quota(QUOTA_MIB * MIB)
        cluster.start()
        try:
            scenario.create("probe")
            scenario.resumes("the start")
            yield scenario
            assert all(node.ended() is None for node in cluster.nodes.values())
        finally:
            for node in cluster.nodes.values():
                print(node.log_tail())


@pytest.mark.parametrize(("at", "nodes"), [("allocate", 1), pytest.param("write", 1, marks=pytest.mark.slow),
                                           pytest.param("sync", 1, marks=pytest.mark.slow),
                                           pytest.param("allocate", 3, marks=pytest.mark.slow)])
def test_records_use_up_the_quota(at, nodes, fluxmq, tmp_path):
    with under_quota(fluxmq, tmp_path, at, nodes) as s:
        s.cluster.create("first", PARTITIONS, nodes, {"flush.messages": "1"} if at == "sync" else UNSYNCED)
        s.fill("first")
        s.groups_work("under the quota", 600)
        ends = s.ends("first")
        s.restart(s.cluster.kill, "after kill -9", ends)
        s.fill("first")
        s.restart(s.cluster.stop, "after a clean stop", ends)
        s.fill("first")
        s.set_quota((QUOTA_MIB + 32) * MIB)
        s.resumes("a higher quota")
        s.fill("first")
        assert s.cluster.ask(lambda conn: wire.delete_topics(conn, ["first"])) == {"first": 0}
        s.resumes("the deletion of a topic")


@pytest.mark.parametrize("at", ["allocate", "sync"])
@pytest.mark.parametrize("place", ["plain", pytest.param("linked", marks=pytest.mark.slow)])
def test_the_metadata_log_meets_the_quota_first(at, place, fluxmq, tmp_path):
    with under_quota(fluxmq, tmp_path, at) as s:
        if place == "linked":
            raft = s.volumes[0] / "data/fluxmq-raft"
            s.cluster.stop(1)
            raft.symlink_to(raft.rename(s.volumes[0] / "elsewhere"))
            s.cluster.start()
            s.resumes("a start with a linked metadata log")
        s.set_quota(patiently(s.used_bytes, PATIENCE_S) - 2 * MIB)
        s.groups_work("under a lowered quota", 100)
        patiently(s.is_reported, PATIENCE_S)
        s.set_quota(QUOTA_MIB * MIB)
        s.resumes("a higher quota")


@pytest.mark.slow
def test_a_node_outlasts_a_quota_that_leaves_nothing(fluxmq, tmp_path):
    offsets = {("probe", p): 1 for p in range(PARTITIONS)}
    with under_quota(fluxmq, tmp_path, "allocate") as s:
        with s.coordinator("readers") as conn:
            s.set_quota(0)
            patiently(lambda: any(groups.commit(conn, "readers", offsets, metadata=os.urandom(2000).hex()).values()),
                      PATIENCE_S, pause=0)
        patiently(lambda: s.cluster.nodes[1].metric(FULL) == 1, PATIENCE_S)
        s.set_quota(QUOTA_MIB * MIB)
        s.resumes("a higher quota")
        s.groups_work("afterwards", 100)


@pytest.mark.slow
def test_compaction_frees_a_quota(fluxmq, tmp_path):
    with under_quota(fluxmq, tmp_path, "allocate") as s:
        s.cluster.create("table", PARTITIONS, 1, {"cleanup.policy": "compact"})
        for i in range(50):  # 120 MB
            s.update("table", b"key", b"%08d" % i * 25000)
        assert "quota is used up" in s.cluster.nodes[1].log_since_start()
