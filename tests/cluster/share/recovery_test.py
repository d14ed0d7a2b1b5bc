"""Share groups skip no record after a loss of metadata or of a log's tail, and come with a rolling upgrade."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.share.offsets import add_partitions, await_offsets, delete, describe, offsets_of, produce, reset
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share, txn

UNSUPPORTED_VERSION, INVALID_UPDATE_VERSION = 35, 95
JOBS = "jobs", 0
STATE_TOPIC = "__share_group_state"
SMALL = {"share.coordinator.state.topic.num.partitions": 1}


def work(cluster, group, count, start=None):
    """Accepts the next records, and returns their offsets."""
    if start is not None:
        assert reset(cluster, group, "jobs", {0: start}) == [0]
    with share.Consumer(cluster, group, "jobs") as consumer:
        records = consumer.take(count)
        assert consumer.acknowledge(records) == {0}
    return offsets_of(records)


def back_up(cluster, fluxmq, path):
    Tool(fluxmq, cluster.bootstrap).out("metadata", "backup", path)


def restore(cluster, fluxmq, path):
    directory = cluster.nodes[1].log_dirs[0]
    cluster.kill(1)
    shutil.rmtree(Path(directory, "fluxmq-raft"))
    subprocess.run([fluxmq, "metadata", "restore", path, directory, "--yes"], check=True)
    cluster.start()


@pytest.fixture
def one(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs", replication_factor=1)
        produce(cluster, "jobs", 20)
        yield cluster


@pytest.mark.light
def test_a_restore_continues_from_the_state_topic(one, fluxmq, tmp_path):
    work(one, "old", 2, start=0)
    work(one, "rewound", 2, start=15)
    back_up(one, fluxmq, tmp_path / "backup")
    for group, start in (("old", None), ("rewound", 2), ("young", 2), ("overruled", 2)):
        assert work(one, group, 2, start) == [2, 3]

    for offset in (4, 5):  # The second restore also loses the epochs of the first.
        restore(one, fluxmq, tmp_path / "backup")
        await_offsets(one, "rewound", {JOBS: (offset, 20 - offset)})
        for group in ("old", "rewound", "young"):
            assert work(one, group, 1) == [offset], group
        assert work(one, "overruled", 1, start=0) == [0]


@pytest.mark.slow
def test_a_lost_partition_that_is_added_again_starts_at_zero(one, fluxmq, tmp_path):
    work(one, "g", 20, start=0)
    back_up(one, fluxmq, tmp_path / "backup")
    for _ in range(2):
        add_partitions(one, "jobs", 2)
        produce(one, "jobs", 3, partition=1)
        assert work(one, "g", 3) == [0, 1, 2]
        restore(one, fluxmq, tmp_path / "backup")


@pytest.mark.slow
@pytest.mark.parametrize("way", ["restore", "adoption"])
def test_a_state_topic_that_the_metadata_lacks_is_replaced(one, fluxmq, tmp_path, way):
    back_up(one, fluxmq, tmp_path / "backup")
    work(one, "g", 5, start=0)
    old_id = one.metadata([STATE_TOPIC]).topics[0].topic_id
    if way == "restore":
        restore(one, fluxmq, tmp_path / "backup")
    else:
        assert one.stop(1) == 0
        shutil.rmtree(Path(one.nodes[1].log_dirs[0], "fluxmq-raft"))
        Path(one.nodes[1].log_dirs[0], "meta.properties").unlink()
        one.nodes[1].properties["adopt.log.dirs"] = "true"
        one.start()
    assert work(one, "g", 2, start=3) == [3, 4]
    assert one.metadata([STATE_TOPIC]).topics[0].topic_id != old_id


@pytest.mark.slow
def test_a_forced_quorum(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs")
        produce(cluster, "jobs", 10)
        work(cluster, "g", 2, start=0)
        cluster.wait_in_sync()
        for node in cluster.nodes:
            cluster.kill(node)
        subprocess.run([fluxmq, "repair", "--sole-voter", cluster.nodes[1].log_dirs[0], "--yes"], check=True)
        for node in (2, 3):
            shutil.rmtree(cluster.nodes[node].log_dirs[0])
        cluster.start([1])
        cluster.start([2, 3])
        assert work(cluster, "g", 2) == [2, 3]


@pytest.mark.slow
def test_reused_offsets_count_as_lag_and_are_delivered(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs", -1, -1, {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}, [[1, 2]])
        produce(cluster, "jobs", 4)
        work(cluster, "stored", 4, start=0)
        assert cluster.stop(2) == 0
        produce(cluster, "jobs", 6)
        work(cluster, "stored", 6)
        assert reset(cluster, "only-a-base", "jobs", {0: 10}) == [0]
        cluster.kill(1)
        cluster.start([2])
        patiently(lambda: cluster.leader("jobs") == 2, what="an unclean election")
        produce(cluster, "jobs", 6)
        cluster.start([1])
        for group in ("stored", "only-a-base"):
            await_offsets(cluster, group, {JOBS: (4, 6)})
            assert work(cluster, group, 6) == [4, 5, 6, 7, 8, 9]


@pytest.mark.slow
def test_a_truncating_reversal_of_a_link(fluxmq, tmp_path):
    with two_clusters(fluxmq, source_properties=SMALL) as (a, b):
        a.create("jobs", replication_factor=1)
        produce(a, "jobs", 4)
        work(a, "g", 4, start=0)
        link = Link(b, a).create()
        link.wait_caught_up(["jobs"])
        assert list(link.topics()) == ["jobs"]
        link.json("failover", "--yes")
        produce(a, "jobs", 2)
        work(a, "g", 2)
        produce(b, "jobs", 3)
        back = Link(a, b, "new").create()
        back.json("reverse", "--truncate", "--save", str(tmp_path / "lost.json"), "--yes")
        back.wait_caught_up(["jobs"])
        assert work(a, "g", 3) == [4, 5, 6]


def roll(cluster, binary):
    for node in cluster.nodes:
        assert cluster.stop(node) == 0
        cluster.nodes[node].binary = binary
        cluster.start([node])
        cluster.wait_in_sync()


def share_version(cluster):
    return cluster.ask(lambda conn: wire.api_versions_full(conn)[-1]).get("share.version", (0, 0))[1]


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_a_rolling_upgrade(fluxmq, old_fluxmq):
    with Cluster(fluxmq=old_fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs")
        produce(cluster, "jobs", 10)
        roll(cluster, fluxmq)
        assert share_version(cluster) == 0
        with cluster.nodes[cluster.leader("jobs")].connect() as conn:
            place = wire.metadata(conn, ["jobs"]).topics[0].topic_id, 0
            session = share.Session(conn, "g")
            assert [describe(cluster, "g"), reset(cluster, "g", "jobs", {0: 0}), delete(cluster, "g", "jobs"),
                    share.heartbeat(conn, "g", session.member_id, 0, ["jobs"])["ErrorCode"],
                    session.fetch([place]).error, session.close().error] == [UNSUPPORTED_VERSION] * 6
            assert txn.set_feature(conn, "share.version", 2) == INVALID_UPDATE_VERSION

        roll(cluster, old_fluxmq)
        roll(cluster, fluxmq)
        Tool(fluxmq, cluster.bootstrap).out("feature", "upgrade", "--yes")
        patiently(lambda: share_version(cluster) == 2, what="share.version 2")
        assert cluster.ask(lambda conn: txn.set_feature(conn, "share.version", 0, True)) == INVALID_UPDATE_VERSION
        assert work(cluster, "g", 2, start=0) == [0, 1]
        roll(cluster, fluxmq)
        assert work(cluster, "g", 2) == [2, 3]
