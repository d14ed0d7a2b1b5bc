"""Links with clients that move, with unusual topics and groups, on full disks, and through crashes and restores.

    ./dev test links/hard_cases --long
"""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.cluster.faults.small_disk_test import volume
from tests.cluster.links.commands_test import SOURCE_RIGHTS, says, write_source_config
from tests.cluster.links.fetch_test import assert_equal, delete_before, wait_start
from tests.cluster.links.go_back_test import begin, commit, committed, values, write
from tests.cluster.operations.tool import Tool
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import PATIENCE, QUICK_ROUNDS, Link, batches, offset, produce, two_clusters
from tests.support.harness.separate_roles import SeparateRoles
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, schema
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import Acl, SecuredBroker


def end_of_epoch(cluster, topic, epoch):
    request = {"ReplicaId": -1, "Topics": [{"Topic": topic, "Partitions": [{"Partition": 0, "LeaderEpoch": epoch}]}]}
    response = cluster.ask(lambda conn: schema.call(conn, "OffsetForLeaderEpoch", 4, request))
    return response["Topics"][0]["Partitions"][0]["EndOffset"]


def test_a_consumer_keeps_its_position_with_the_epoch_of_the_source(fluxmq):
    with two_clusters(fluxmq) as (source, target):
        source.create("t", replication_factor=1)
        for _ in range(2):
            source.stop(1)
            source.start()
        produce(source, "t", [b"old"] * 5)
        epoch = batches(source, "t")[-1].leader_epoch
        assert epoch > 2  # A failover raises the mirror's epoch twice.
        link = Link(target, source)
        says(link.run("create", "--source", source.bootstrap, "--topics", "t,u", "--no-wait"), 0, "with |")
        assert "with |" not in link.run("alter", "--topics", "t{1,2}").stderr
        link.wait_caught_up(["t"])
        link.json("failover", "--yes")
        produce(target, "t", [b"new"])
        assert end_of_epoch(target, "t", epoch) == 5


@pytest.mark.slow
def test_unusual_topics_and_groups(fluxmq):
    topics = ["empty", "short", "large", "times", "trimmed"]
    with two_clusters(fluxmq, source_properties={"min.insync.replicas": 2}) as (source, target):  # above the replicas
        for topic in topics:
            source.create(topic, replication_factor=1, configs={"max.message.bytes": "4000000", "retention.ms": "-1"})
        for topic in ("empty", "short", "trimmed"):
            produce(source, topic, [b"x"] * 50)
        commit(source, "at-end", "empty", 50)
        commit(source, "ahead", "short", 99)
        delete_before(source, "empty", 50)
        produce(source, "large", [bytes(1300000)])
        for timestamp_ms in (-1, 5):
            write(source, "times", [(None, b"x", [])], timestamp_ms=timestamp_ms)
        with source.nodes[1].connect() as conn:  # The records now break their topics' limits.
            wire.set_topic_configs(conn, "large", {"max.message.bytes": 1000, "segment.bytes": 1 << 20})
            wire.set_topic_configs(conn, "times", {"message.timestamp.before.max.ms": 1000})
        link = Link(target, source).create("--groups", ".*")
        assert_equal(link, *topics)

        delete_before(source, "trimmed", 13)
        target.kill(1)
        target.start()
        wait_start(target, "trimmed", 13)  # without a further record
        link.json("promote", "--yes")
        assert [committed(target, "at-end", "empty"), committed(target, "ahead", "short")] == [50, 50]
        assert produce(target, "empty", [b"new"]) == 50


@pytest.mark.slow
@pytest.mark.namespaces("mount")
def test_a_full_disk(fluxmq):
    batch = wire.encode_batch([(None, bytes(500000), ())])
    with (volume("tmpfs") as path, Cluster(1, fluxmq=fluxmq) as source,
          Cluster(1, QUICK_ROUNDS, fluxmq=fluxmq, log_dirs=[path + "/data"]) as target):
        def overfill():
            with source.nodes[1].connect(timeout=PATIENCE) as conn:
                for _ in range(240):
                    wire.produce(conn, "t", 0, batch)
            link.wait(lambda d: "STORAGE_ERROR" in (d["topics"][0]["problem"] or ""), "the disk is full")

        source.start()
        target.start()
        for topic in ("t", "txn"):
            source.create(topic, replication_factor=1, configs={"segment.bytes": "4000000"})
        commit(source, "g", "t", 0)
        link = Link(target, source).create("--groups", ".*")
        link.wait(lambda d: [t["has_caught_up"] for t in d["topics"]] == [True] * 2, "the first copies are over")
        overfill()
        delete_before(source, "t", 120)
        link.wait_caught_up(["t"])
        assert link.topics()["t"]["partitions"][0]["skipped_offsets"] == 0

        # The abort marker needs space, which the retention of a promoted topic can free.
        begin(source, "open", "txn", b"open")
        link.wait_caught_up(["txn"])
        overfill()
        says(link.run("failover", "--yes", "--timeout", "12s"), 1, "txn-0: The leader cannot write")
        link.wait_state("t", "promoted")
        target.ask(lambda conn: wire.set_topic_configs(conn, "t", {"retention.bytes": 1}))
        link.wait_state("txn", "promoted")


@pytest.mark.slow
def test_leaders_change_while_mirrors_are_sealing(fluxmq):
    """The controller is dedicated, no broker has a vote, and every append is synced."""
    properties = {**QUICK_ROUNDS, "default.replication.factor": 2, "min.insync.replicas": 2,
                  "log.flush.interval.messages": 1}
    with Cluster(1, fluxmq=fluxmq) as source, SeparateRoles(1, 3, properties=properties, fluxmq=fluxmq) as target:
        source.start()
        target.launch()
        target.wait_members()
        for topic in ("planned", "forced"):
            source.create(topic, replication_factor=1)
            produce(source, topic, [b"one", b"two"])
        commit(source, "g", "planned", 1)
        link = Link(target, source).create("--groups", ".*")
        link.wait_caught_up(["planned", "forced"])

        # The paused source holds the promotion between the seal and its confirmation.
        leader = target.leader("planned")
        with subprocess.Popen(link.command("promote", "planned", "--yes"), stdout=subprocess.DEVNULL) as command:
            patiently(lambda: any("sealed 1 mirrors" in n.log_since_start() for n in target.nodes.values()), PATIENCE)
            source.pause(1)
            target.kill(leader)
            target.start([leader])
            source.resume(1)
        assert command.returncode == 0
        assert not link.differences("planned") and committed(target, "g", "planned") == 1
        target.wait_in_sync()

        # The next leader lacks the last record of the leader that was sealing.
        leader = target.leader("forced")
        (follower,) = set(target.partitions(["forced"])["forced", 0].replicas) - {leader}
        target.stop(follower)
        produce(source, "forced", [b"unreplicated"])
        link.wait(lambda d: d["topics"][0]["partitions"][0]["end_offset"] == 3, "the leader has the record")
        assert link.run("failover", "forced", "--yes", "--timeout", "3s").returncode == 1
        link.wait_state("forced", "sealing")
        target.kill(leader)
        target.start([follower])
        patiently(lambda: target.leader("forced") == follower, PATIENCE)
        target.start([leader])
        assert link.wait_state("forced", "promoted")["partitions"][0]["cut"] == 2
        target.wait_in_sync()
        assert produce(target, "forced", [b"new"]) == 2
        target.stop(follower)
        target.start([follower])
        patiently(lambda: target.leader("forced") == leader and offset(target, "forced") == 3, PATIENCE)
        assert values(target, "forced") == [b"one", b"two", b"new"]


@pytest.mark.slow
def test_a_restore_that_has_forgotten_a_failover(fluxmq, tmp_path):
    topics, backup = ["mirror", "promoted", "resumed-by-mistake"], str(tmp_path / "backup.fmq")
    with two_clusters(fluxmq) as (source, target):
        for topic in topics:
            source.create(topic, replication_factor=1)
            produce(source, topic, [b"old"])
        link = Link(target, source).create()
        link.wait_caught_up(topics)
        Tool(fluxmq, target.bootstrap).out("metadata", "backup", backup)
        link.json("failover", *topics[1:], "--yes")
        for topic in topics[1:]:
            produce(target, topic, [b"local"])
        for topic in topics:
            produce(source, topic, [b"foreign"])
        target.kill(1)
        directory = target.nodes[1].log_dirs[0]
        shutil.rmtree(Path(directory, "fluxmq-raft"))
        subprocess.run([fluxmq, "metadata", "restore", backup, directory, "--yes"], check=True, capture_output=True)
        target.start()

        assert {t["state"] for t in link.topics().values()} == {"stopped"}
        link.json("resume", "mirror", "resumed-by-mistake")
        link.json("failover", "promoted", "--yes")
        assert not link.topics()["promoted"]["reason"]
        assert_equal(link, "mirror")
        assert "differs" in link.wait_state("resumed-by-mistake", "stopped")["reason"]
        assert [values(target, topic) for topic in topics[1:]] == [[b"old", b"local"]] * 2


@pytest.mark.slow
def test_reverse_over_sasl_is_killed_while_it_saves(fluxmq, tmp_path):
    properties, saved, count = {**QUICK_ROUNDS, "link.config.dir": tmp_path}, tmp_path / "lost.json", 200000
    with (SecuredBroker(["link"], properties, fluxmq=fluxmq) as old,
          SecuredBroker(["link"], properties, fluxmq=fluxmq) as new):
        for name, node in (("old", old), ("new", new)):
            write_source_config(tmp_path / name, node.start(), acls.PASSWORD)
            with node.connect() as conn:
                acls.create_acls(conn, [*SOURCE_RIGHTS, Acl("link", "Alter", "Cluster")])
        a, b = Tool(fluxmq, old.bootstrap), Tool(fluxmq, new.bootstrap)
        a.out("topic", "create", "t", "-p", "1")
        a.out("produce", "t", given=b"shared\n")
        b.out("link", "create", "old", "--source-config", "old", "--topics", "t")
        b.out("link", "promote", "old", "--yes")
        b.out("produce", "t", given=b"new\n")
        a.out("produce", "t", given=b"surplus\n" * count)

        user = Tool(fluxmq, f"{old.host}:{old.users_port}", "--command-config", str(tmp_path / "old"))
        user.out("link", "create", "new", "--source-config", "new", "--topics", "t")
        reverse = ["link", "reverse", "new", "--truncate", "--save", str(saved), "--yes"]
        with subprocess.Popen(user.command(*reverse), stdout=subprocess.DEVNULL) as command:
            patiently(lambda: saved.exists() and saved.stat().st_size > 0, PATIENCE, 0.002)
            command.kill()
        assert user.json("link", "describe", "new")["topics"][0]["state"] == "reversing"
        user.out(*reverse)
        assert [json.loads(line)["offset"] for line in saved.read_text().splitlines()] == list(range(1, count + 1))
        patiently(lambda: a.out("consume", "t", "--until-end") == b"shared\nnew\n", PATIENCE, 0.1)
