"""Share groups skip no record after a loss of metadata or of a log's tail, and come with a rolling upgrade."""

import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.share.offsets import add_partitions, await_offsets, delete, describe, offsets_of, produce, reset
from tests.cluster.share.state_topic import accept, move_store, queue_cluster, state_directory
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import share, txn

UNSUPPORTED_VERSION, INVALID_UPDATE_VERSION = 35, 95
JOBS = "jobs", 0
STATE_TOPIC = "__share_group_state"
SMALL = {**share.KAFKA_DEFAULTS, "share.coordinator.state.topic.num.partitions": 1}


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
    cluster.start([1])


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


@pytest.mark.light
def test_a_group_whose_state_or_topic_is_lost_gets_the_records_since_the_backup(one, fluxmq, tmp_path):
    one.create("old", replication_factor=1)
    produce(one, "old", 5, timestamp_ms=int(time.time() * 1000) - 3600_000)
    back_up(one, fluxmq, tmp_path / "backup")
    produce(one, "old", 3)
    restore(one, fluxmq, tmp_path / "backup")
    one.create("again", replication_factor=1)
    produce(one, "again", 2)
    for topic, offsets in (("old", [5, 6, 7]), ("again", [0, 1])):
        with share.Consumer(one, "g", topic) as consumer:
            assert accept(consumer, len(offsets)) == offsets


@pytest.mark.slow
def test_a_lost_partition_that_is_added_again_starts_at_zero(one, fluxmq, tmp_path):
    work(one, "g", 20, start=0)
    back_up(one, fluxmq, tmp_path / "backup")
    for _ in range(2):
        add_partitions(one, "jobs", 2)
        produce(one, "jobs", 3, partition=1)
        assert work(one, "g", 3) == [0, 1, 2]
        restore(one, fluxmq, tmp_path / "backup")


def adopt(cluster):
    node = cluster.nodes[1]
    assert cluster.stop(1) == 0
    shutil.rmtree(Path(node.log_dirs[0], "fluxmq-raft"))
    Path(node.log_dirs[0], "meta.properties").unlink()
    node.properties["adopt.log.dirs"] = "true"
    cluster.start()


def state_records(cluster):
    (fetched,) = cluster.ask(lambda conn: wire.fetch(conn, [(STATE_TOPIC, [(0, 0)])]))
    return fetched.high_watermark


def await_import(node):
    patiently(lambda: "start offsets from the strays" in node.log_since_start(), what="the import")


@pytest.mark.parametrize("way", [pytest.param("restore", marks=pytest.mark.light),
                                 pytest.param("adoption", marks=pytest.mark.slow)])
def test_groups_resume_if_the_metadata_lacks_the_state_topic(one, fluxmq, tmp_path, way):
    back_up(one, fluxmq, tmp_path / "backup")
    work(one, "g", 2, start=0)
    with share.Consumer(one, "g", "jobs") as consumer:
        assert consumer.acknowledge([r for r in consumer.take(3) if r.offset != 3]) == {0}

    for offset in (3, 5):  # The second time, the disk has the strays of two state topics.
        if way == "restore":
            restore(one, fluxmq, tmp_path / "backup")
        else:
            adopt(one)
        await_offsets(one, "g", {JOBS: (offset, 20 - offset)})
        assert work(one, "g", 2) == [offset, offset + 1]

    await_import(one.nodes[1])
    assert delete(one, "g", "jobs") == [0]
    roll(one, fluxmq)
    await_import(one.nodes[1])
    assert describe(one, "g") == {}


@pytest.mark.slow
def test_many_start_offsets_and_a_topic_that_the_backup_lacks(one, fluxmq, tmp_path):
    one.create("wide", 101, 1)
    back_up(one, fluxmq, tmp_path / "backup")
    one.create("young", 1, 1)
    assert reset(one, "g", "young", {0: 0}) == [0]
    for k in range(10):
        assert set(reset(one, f"g{k}", "wide", dict.fromkeys(range(101), 0))) == {0}
    patiently(lambda: (STATE_TOPIC, 0) in one.partitions() and state_records(one) >= 2 * 1011,
              what="a load and a first state of each share partition")
    restore(one, fluxmq, tmp_path / "backup")
    await_import(one.nodes[1])
    assert "imported 1010 of 1011" in one.nodes[1].log_since_start()
    assert "share group g cannot resume at offset 0" in one.nodes[1].log_since_start()
    assert len(describe(one, "g9")) == 101


@pytest.mark.slow
def test_a_consumer_that_comes_before_the_strays_goes_back(fluxmq, tmp_path):
    with queue_cluster(fluxmq, 1, {"share.coordinator.state.topic.replication.factor": 1}) as cluster:
        for node in (2, 3):
            cluster.add(node)
        cluster.start()
        cluster.create("jobs", replicas=[[1]])
        produce(cluster, "jobs", 20, timestamp_ms=int(time.time() * 1000) - 3600_000)
        back_up(cluster, fluxmq, tmp_path / "backup")
        for group in ("g", "overruled"):
            work(cluster, group, 3, start=0)
        move_store(cluster, [2, 3])
        patiently(lambda: not state_directory(cluster.nodes[1]).exists(), what="the deletion of the old replica")
        for node in (2, 3):
            cluster.kill(node)
        restore(cluster, fluxmq, tmp_path / "backup")

        work(cluster, "overruled", 1, start=10)
        with share.Consumer(cluster, "g", "jobs") as consumer:
            patiently(lambda: not consumer.poll() and describe(cluster, "g") == {JOBS: (20, 0)}, what="its start")
            cluster.start([2])
            assert accept(consumer, 2) == [3, 4]
            cluster.start([3])
            await_import(cluster.nodes[3])
            assert accept(consumer, 2) == [5, 6]
        assert work(cluster, "overruled", 1) == [11]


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


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_a_backup_from_before_the_upgrade(fluxmq, old_fluxmq, tmp_path):
    with Cluster(nodes=1, fluxmq=old_fluxmq) as cluster:
        cluster.start()
        cluster.create("jobs", replication_factor=1)
        produce(cluster, "jobs", 10)
        roll(cluster, fluxmq)
        back_up(cluster, fluxmq, tmp_path / "backup")
        Tool(fluxmq, cluster.bootstrap).out("feature", "upgrade", "--yes")
        patiently(lambda: share_version(cluster) == 2, what="share.version 2")
        work(cluster, "g", 2, start=0)
        restore(cluster, fluxmq, tmp_path / "backup")
        roll(cluster, fluxmq)
        Tool(fluxmq, cluster.bootstrap).out("feature", "upgrade", "--yes")
        await_offsets(cluster, "g", {JOBS: (2, 8)})
