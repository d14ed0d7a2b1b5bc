"""If a log loses its end, a group that has read the lost records gets the new ones at those offsets."""

import contextlib
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from jepsen.runner.log_losses import REPORT
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups, schema, txn
from tests.support.harness.wire import kafka as wire


def write(node, name, count):
    values = [f"{name}-{n}" for n in range(count)]
    with node.connect() as conn:
        wire.produce(conn, "t", 0, wire.encode_batch([(None, value.encode(), ()) for value in values]))
    return values


def run(node, *words):
    return subprocess.check_output([node.binary, *words, "-b", node.bootstrap], text=True, timeout=120)


def consume(node):
    return run(node, "consume", "t", "--group", "billing", "--from-beginning", "--until-end").split()


def rewound_groups(node):
    return [event["name"] for event in json.loads(run(node, "events", "--kind", "group_rewound", "--json"))["events"]]


def commit(node, group, offset, epoch):
    """Returns the offset that is stored."""
    with node.connect() as conn:
        answer = schema.call(conn, "OffsetCommit", 9, {"GroupId": group, "GenerationIdOrMemberEpoch": -1, "Topics": [
            {"Name": "t", "Partitions": [{"CommittedOffset": offset, "CommittedLeaderEpoch": epoch}]}]})
        assert answer["Topics"][0]["Partitions"][0]["ErrorCode"] == 0
        return groups.fetch(conn, group)[1]["t", 0][1]


def commit_anywhere(cluster, group, offset, epoch):
    """Returns None unless a node is the group's coordinator."""
    for node in cluster.nodes.values():
        with contextlib.suppress(AssertionError):
            return commit(node, group, offset, epoch)
    return None


def lose_power(cluster, size):
    node = cluster.nodes[1]
    cluster.kill(1)
    Path(node.log_dirs[0], "storage-life").unlink()
    Path(node.log_dirs[0], "recovery-point-offset-checkpoint").unlink(missing_ok=True)
    os.truncate(node.segments()[0], size)
    cluster.start()


def restore(cluster, backup):
    """Returns the leader epoch afterwards."""
    node = cluster.nodes[1]
    assert cluster.stop(1) == 0
    shutil.rmtree(Path(node.log_dirs[0], "fluxmq-raft"))
    subprocess.run([node.binary, "metadata", "restore", backup, node.log_dirs[0], "--yes"], check=True)
    cluster.start()
    return patiently(lambda: cluster.leader("t") == 1 and cluster.partitions()["t", 0].leader_epoch, what="a leader")


def test_power_failure_of_a_single_node(fluxmq):
    with Cluster(1, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", replication_factor=1, configs=UNSYNCED)
        node = c.nodes[1]
        write(node, "synced", 100)
        assert c.stop(1) == 0
        size = os.path.getsize(node.segments()[0])
        c.start()
        write(node, "unsynced", 50)
        assert len(consume(node)) == 150
        assert commit(node, "behind", 70, -1) == 70 and commit(node, "ahead", 1000, -1) == 1000
        epoch = c.partitions()["t", 0].leader_epoch

        c.kill(1)
        c.start()
        with node.connect() as conn:  # The page cache has survived, so nothing was lost.
            assert groups.fetch(conn, "ahead")[1]["t", 0] == (0, 1000)
        lose_power(c, size)
        new = write(node, "new", 80)
        assert commit(node, "late", 150, epoch) == 100
        assert consume(node) == new
        assert sorted(rewound_groups(node)) == ["ahead", "billing"]
        assert [found[:3] for found in REPORT.findall(node.log_since_start().encode())] == [(b"t", b"0", b"100")]


@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_running_member_without_epochs_is_sent_back(fluxmq, in_transaction):
    def join(member_id=""):
        with node.connect() as conn:
            joined = groups.join(conn, "g", member_id=member_id)
            groups.sync(conn, "g", joined, {joined.member_id: b""})
        return joined

    def commit_as(member, offset):
        """Returns the offset that is stored, and the result of the next heartbeat."""
        with node.connect() as conn:
            if in_transaction:  # of an old producer, which names no member
                _, producer = txn.init(conn, "old")
                assert txn.add_offsets(conn, producer, "g") == 0
                assert txn.commit_offsets(conn, producer, "g", {("t", 0): offset}) == {("t", 0): 0}
                txn.end(conn, producer, True)
            else:
                groups.commit(conn, "g", {("t", 0): offset}, member.generation, member.member_id)
            stored = groups.fetch(conn, "g")[1]["t", 0][1]
            return stored, wire.error_name(groups.heartbeat(conn, "g", member.generation, member.member_id))

    with Cluster(1, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", replication_factor=1, configs=UNSYNCED)
        node = c.nodes[1]
        write(node, "synced", 100)
        assert c.stop(1) == 0
        size = os.path.getsize(node.segments()[0])
        c.start()
        write(node, "unsynced", 50)
        member = join()
        assert commit_as(member, 90) == (90, "NONE")
        lose_power(c, size)
        write(node, "new", 80)
        assert commit_as(member, 180) == (100, "REBALANCE_IN_PROGRESS")
        assert commit_as(join(member.member_id), 180) == (180, "NONE")


def test_a_consumer_protocol_member_without_epochs_is_sent_back(fluxmq):
    def beat(last, owned):
        with node.connect() as conn:
            return groups.consumer_heartbeat(conn, "g", "m", last.epoch, owned=owned)

    def commit_as(member, offset):
        with node.connect() as conn:
            assert groups.commit(conn, "g", {("t", 0): offset}, member.epoch, "m") == {("t", 0): 0}
            return groups.fetch(conn, "g")[1]["t", 0][1]

    with Cluster(1, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", replication_factor=1, configs=UNSYNCED)
        node = c.nodes[1]
        write(node, "synced", 100)
        assert c.stop(1) == 0
        size = os.path.getsize(node.segments()[0])
        c.start()
        write(node, "unsynced", 50)
        with node.connect() as conn:
            member = groups.consumer_join(conn, "g", "m", ["t"])
        assert commit_as(member, 90) == 90
        lose_power(c, size)
        write(node, "new", 80)
        assert commit_as(member, 150) == 100
        revoking = beat(member, None)
        assert revoking.assignment == {} and commit_as(revoking, 150) == 100
        again = beat(beat(revoking, {}), None)
        assert again.assignment == member.assignment and commit_as(again, 180) == 180


def test_restores_of_a_backup_from_before_the_loss(fluxmq, tmp_path):
    with Cluster(1, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", replication_factor=1, configs=UNSYNCED)
        node = c.nodes[1]
        write(node, "synced", 100)
        assert c.stop(1) == 0
        size = os.path.getsize(node.segments()[0])
        c.start()
        write(node, "unsynced", 50)
        assert commit(node, "billing", 150, -1) == 150
        run(node, "metadata", "backup", tmp_path / "older")
        lose_power(c, size)
        new = write(node, "new", 80)

        epochs = [restore(c, tmp_path / "older")]
        assert set(rewound_groups(node)) == {"billing"}
        assert consume(node) == new
        with node.connect() as conn:  # A member of a group that the backup lacks is told to join again.
            beat = {"GroupId": "young", "MemberId": "m", "MemberEpoch": 3}
            answer = schema.call(conn, "ConsumerGroupHeartbeat", 1, beat)
            assert wire.error_name(answer["ErrorCode"]) == "UNKNOWN_MEMBER_ID"
        run(node, "metadata", "backup", tmp_path / "newer")
        epochs += [restore(c, tmp_path / "newer"), restore(c, tmp_path / "older")]
        assert epochs == sorted(set(epochs))


def test_unclean_election(fluxmq):
    with Cluster(1, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.add(2)
        c.add(3)
        c.start()
        c.create("t", replicas=[[2, 3]], configs={"min.insync.replicas": 1, "unclean.leader.election.enable": "true"})
        c.wait_in_sync()
        c.wait_serving()
        write(c.nodes[2], "both", 100)
        assert c.stop(3) == 0
        write(c.nodes[2], "alone", 50)
        assert len(consume(c.nodes[1])) == 150
        c.kill(2)
        c.start([3])

        def accepted():
            """a Produce after the election"""
            try:
                return write(c.nodes[3], "new", 80)
            except wire.KafkaError as error:
                assert wire.error_name(error.code) == "NOT_LEADER_OR_FOLLOWER"
                return None

        new = patiently(accepted)
        assert consume(c.nodes[1]) == new
        assert rewound_groups(c.nodes[1]) == ["billing"]


def test_a_group_stays_if_every_log_is_whole(fluxmq):
    """The leader epoch rises after the last record, and no checkpoint has the high watermark."""
    with Cluster(3, {"group.initial.rebalance.delay.ms": 0}, fluxmq=fluxmq) as c:
        c.start()
        c.create("t", replicas=[[1, 2, 3]], configs=UNSYNCED)
        c.wait_in_sync()
        write(c.nodes[1], "quiet", 100)
        assert c.stop(1) == 0
        c.start([1])
        epochs = {"named": 0, "unnamed": -1}
        for _ in range(2):
            c.wait_in_sync()
            for group, epoch in epochs.items():
                assert patiently(lambda g=group, e=epoch: commit_anywhere(c, g, 100, e), what="a commit") == 100
            for i in c.nodes:
                c.pause(i)
            for i, node in c.nodes.items():
                c.kill(i)
                for name in "storage-life", "replication-offset-checkpoint":
                    Path(node.log_dirs[0], name).unlink(missing_ok=True)
            c.start()
            patiently(lambda: any(REPORT.search(n.log_since_start().encode()) for n in c.nodes.values()),
                      pause=0.1, what="the new leader's report")
            c.wait_in_sync()
            assert not rewound_groups(c.nodes[1])
            for group in epochs:
                assert not run(c.nodes[1], "consume", "t", "--group", group, "--from-beginning", "--until-end")
