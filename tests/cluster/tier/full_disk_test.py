"""SP9: a disk that fills evicts the uploaded segments of tiered topics, and writing goes on."""

import contextlib
import os
import shutil
import time
from pathlib import Path

import pytest

from tests.cluster.faults.small_disk_test import volume
from tests.cluster.tier.tiered_cluster import LATEST_TIERED, MIB, TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.namespaces("mount")

KEEPS_ALL = {"segment.bytes": 1 << 30, "local.retention.bytes": -2}
EVICTED, FULL = "fluxmq_tier_evicted_bytes_total", "fluxmq_log_directories_below_reserve"


@pytest.fixture
def start_small(fluxmq, bucket):
    """Starts one node for each size in MiB, on a volume of that size."""
    with contextlib.ExitStack() as stack:
        def start(*sizes, properties=None):
            volumes = [stack.enter_context(volume("tmpfs", mib)) for mib in sizes]
            c = stack.enter_context(TieredCluster(bucket, len(sizes), properties, fluxmq=fluxmq,
                                                  place=lambda i: {"log_dirs": [f"{volumes[i - 1]}/data"]}))
            c.volumes = dict(enumerate(volumes, 1))
            c.start()
            return c
        yield start


def leave_free(c, node, mib):
    """Another program takes the rest of the volume. The reserve is a little above 24 MiB."""
    with open(f"{c.volumes[node]}/foreign", "ab") as f:
        os.posix_fallocate(f.fileno(), f.tell(), max(shutil.disk_usage(c.volumes[node]).free - mib * MIB, 1))


def test_leader_and_follower_take_more_than_their_disks_hold(start_small):
    """The interval is long, so only the full disk brings the rounds forward."""
    c = start_small(128, 128, properties={"remote.log.manager.task.interval.ms": 3_600_000})
    c.create_tiered("t", configs=KEEPS_ALL | {"min.insync.replicas": 2})
    for node in c.nodes:
        leave_free(c, node, 44)
    c.fill("t", mib=40)
    assert sum(node.metric(EVICTED) for node in c.nodes.values()) > 0  # A follower also takes its leader's start.
    assert c.offset("t", wire.EARLIEST) == 0
    c.check_readable("t")


def test_a_follower_whose_disk_alone_is_full_returns(start_small):
    """All records are in the leader's active segment."""
    c = start_small(1024, 128, properties={"replica.lag.time.max.ms": 2000})
    c.create_tiered("t", configs=KEEPS_ALL | {"min.insync.replicas": 1}, replicas=[[1, 2]])
    leave_free(c, 2, 32)
    c.fill("t", mib=12)
    c.wait_in_sync(["t"])
    assert c.nodes[2].metric(EVICTED) > 0 and c.nodes[1].metric(EVICTED) == 0
    c.check_readable("t")


def test_only_uploaded_segments_go_and_the_advice_spares_the_bucket(start_small, bucket):
    c = start_small(128)
    c.create_tiered("t", configs=KEEPS_ALL | {"segment.bytes": MIB})
    c.fill("t", mib=2.5)
    uploaded = max(int(os.path.basename(path)[:20]) for path in c.nodes[1].segments())
    patiently(lambda: c.offset("t", LATEST_TIERED) == uploaded - 1, what="the uploads")
    bucket.deny()
    end = c.fill("t", mib=2)
    leave_free(c, 1, 21)
    patiently(lambda: c.nodes[1].metric(FULL) and c.first_segment(1, "t") == uploaded, what="a full disk")
    advice = " ".join(c.cli("status").stdout.split())
    assert "lower only local.retention.ms" in advice and "the history in the bucket" in advice
    assert "shorten a retention" not in advice and c.first_segment(1, "t") == uploaded
    bucket.heal()
    c.wait_offloaded("t", above=uploaded)
    patiently(lambda: c.offset("t", LATEST_TIERED) == end - 1, what="the upload of the active segment")
    c.check_readable("t")


def test_uploaded_segments_go_before_a_salvage_entry(start_small):
    c = start_small(128)
    c.create("old", replication_factor=1)
    c.fill("old", mib=8)
    c.stop(1)
    data = Path(c.volumes[1], "data")
    shutil.copytree(data / "old-0", data / "unknown-0")
    (data / "unknown-0/partition.metadata").write_text(f"version: 0\ntopic_id: {'Q' * 22}")
    c.start()
    (stray,) = patiently(lambda: list(data.glob("unknown-0.*-stray")), what="the entry")
    c.create_tiered("t", configs=KEEPS_ALL | {"local.retention.ms": 3_600_000, "segment.bytes": MIB})
    c.fill("t", mib=10)
    leave_free(c, 1, 31)
    c.wait_offloaded("t")  # So evictions are allowed now.
    leave_free(c, 1, 21)
    patiently(lambda: shutil.disk_usage(c.volumes[1]).free > 26 * MIB, what="further evictions")
    assert stray.exists()

    def write_to_a_filled_disk():
        leave_free(c, 1, 21)
        c.fill("old", mib=1)
        return not stray.exists()
    patiently(write_to_a_filled_disk, what="the entry's eviction by a client")


@pytest.mark.parametrize("doubt", ["owner", "manifest", "data", "paused"])
def test_nothing_is_evicted_if_the_bucket_is_in_doubt(start_small, bucket, doubt):
    """The node starts on a full disk, and has yet to find out which objects are missing."""
    c = start_small(128)
    c.create_tiered("t", configs=KEEPS_ALL | {"segment.bytes": MIB})
    c.fill("t", mib=2.25)
    patiently(lambda: c.offset("t", LATEST_TIERED) > 64
              and len(bucket.keys("/heads/")) == len(bucket.keys("manifest$")), what="the uploads")
    if doubt == "paused":
        assert c.cli("config", "set", "--cluster", "log.cleanup.paused=true", "--yes").returncode == 0
    c.stop(1)
    hidden = {key: bucket.objects.pop(key) for key in bucket.keys(f"{doubt}$")}
    leave_free(c, 1, 22)
    c.start()
    time.sleep(3)  # The node tries to evict once a second.
    assert c.nodes[1].metric(FULL) and c.first_segment(1, "t") == 0

    bucket.objects.update(hidden)
    assert c.cli("config", "set", "--cluster", "log.cleanup.paused=false", "--yes").returncode == 0
    c.wait_offloaded("t")
