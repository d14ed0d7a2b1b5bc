"""A node's default log and its journal say what happened, once, and in a bounded number of lines."""

import re
import resource
import socket
import subprocess
import time
from pathlib import Path

import pytest

from tests.cluster.operations.tool import PATIENCE, Tool
from tests.cluster.operations.topic_policy_test import alter, create, grow
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link, produce, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, quotas, sasl
from tests.support.harness.wire import kafka as wire

GROUP, BROKER_LOGGER, REQUEST_TIMED_OUT = 32, 8, 7
BATCH = wire.encode_batch([(None, b"value", [])])


def lines(node, pattern):
    return re.findall(rf"(?m)^\S+ \w+ +events: {pattern}.*", node.log_since_start())


def logs(node, pattern):
    patiently(lambda: lines(node, pattern), PATIENCE, 0.05, pattern)


def timeline(node, kind, *words):
    return [e for e in Tool(node.binary, node.bootstrap).json("events", *words)["events"] if e["kind"] == kind]


def test_each_change_has_one_line_with_its_principal(fluxmq):
    properties = {"auto.create.topics.enable": "true"}
    with acls.SecuredBroker(["ann", "bob"], properties, fluxmq=fluxmq).start() as node, node.connect() as admin:
        acls.create_acls(admin, [acls.Acl("ann", "All", "Cluster"), acls.Acl("ann", "All", "Topic", "*"),
                                 acls.Acl("ann", "All", "Group", "*")])
        with node.log_in("bob") as bob:
            assert create(bob, "denied") != 0
        with node.log_in("ann") as ann:
            assert create(ann, "validated", validate=True) == 0
            assert create(ann, "refused", ReplicationFactor=9) != 0
            assert create(ann, "t") == 0 and grow(ann, "t", 2) == 0
            wire.metadata(ann, ["automatic"], auto_create=True)
            wire.produce(ann, "t", 0, BATCH)
            for _ in range(2):
                wire.delete_records(ann, [("t", [(0, 1)])])
                assert alter(ann, {"retention.ms": "77"}, "t") == 0
            assert alter(ann, {"log.retention.ms": "88"}) == 0
            assert alter(ann, {"consumer.session.timeout.ms": "50000"}, "g\nforged", GROUP) == 0
            assert alter(ann, {"root": "INFO"}, "1", BROKER_LOGGER) == 0
            quotas.alter(ann, [({"user": "bob"}, {"producer_byte_rate": 1000})])
            sasl.alter_users(ann, [sasl.credential("eve", "SCRAM-SHA-512", "secret")])
            acls.delete_acls(ann, [acls.Acl("ann", "All", "Group", "*")])
            wire.delete_topics(ann, ["t", "missing"])
        expected = ["topic_created.* t ", "partitions_added.* 1 to 2", "topic_created.* automatic ",
                    "records_deleted.* 0 below offset 1", "config_changed.* retention.ms=77",
                    "config_changed.* cluster .*=88", r"config_changed.* g\\x0aforged .*=50000",
                    "config_changed.* log level", "quota_changed.* user=bob .*=1000", "user_changed.*512 .* eve ",
                    "acl_deleted.* Group", "topic_deleted.* t "]
        for pattern, line in zip(expected, lines(node, r"\w+[^\n]* by User:(?:ann|bob): "), strict=True):
            assert re.search(pattern, line), line


def test_a_restart_neither_loses_nor_repeats_events(broker):
    saved = Path(broker.log_dirs[0], "fluxmq-raft.events")
    with broker.connect() as conn:
        assert create(conn, "t") == 0
        wire.produce(conn, "t", 0, BATCH)
        wire.delete_records(conn, [("t", [(0, 1)])])
    (created,) = timeline(broker, "topic_created")
    patiently(lambda: saved.exists() and b"records_deleted" in saved.read_bytes())
    for end, how in ((broker.kill, "an unclean"), (broker.stop, "a clean")):
        end()
        broker.start()
        assert lines(broker, f"node_started.* after {how} stop") and not lines(broker, "(topic_created|history_gap)")
        assert timeline(broker, "topic_created") == [created] and len(timeline(broker, "records_deleted")) == 1
    broker.stop()
    saved.write_bytes(b"damage" + saved.read_bytes())
    broker.start()
    assert lines(broker, "history_gap") and not lines(broker, "topic_created")
    assert timeline(broker, "topic_created") == [created]  # from the metadata log, with its own time
    broker.stop()
    saved.unlink()
    saved.mkdir()
    broker.start()
    logs(broker, "cannot save the timeline")
    assert broker.stop() == 0 and not Path(f"{saved}.tmp").exists()


def test_a_lack_of_descriptors_is_logged(broker):
    limits = resource.prlimit(broker.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, (8, limits[1]))
    with socket.create_connection((broker.host, broker.port)):
        logs(broker, "descriptors_exhausted")


def test_a_recovery_a_stray_and_a_full_disk_are_logged(broker):
    data = Path(broker.log_dirs[0])
    with broker.connect() as conn:
        assert create(conn, "t") == 0
        wire.produce(conn, "t", 0, BATCH)
    broker.stop()
    (data / "t-0").rename(data / "stray-0")
    subprocess.run([broker.binary, "repair", "--sole-voter", "--yes", data], check=True, timeout=PATIENCE)
    broker.properties["log.dir.reserve.bytes"] = 1 << 60
    broker.start()
    for kind in ("metadata_recovered", "salvage_changed", "disk_full"):
        logs(broker, kind)


def delete_without_a_quorum(cluster, topic):
    """Returns the node that took the request, which has timed out and is committed later."""
    leader = cluster.raft_leader()
    node, others = cluster.nodes[leader], [i for i in cluster.nodes if i != leader]
    with node.connect() as conn:
        for i in others:
            cluster.pause(i)
        assert wire.delete_topics(conn, [topic], timeout_ms=300) == {topic: REQUEST_TIMED_OUT}
    logs(node, "quorum_lost")
    assert not lines(node, "topic_deleted")
    for i in others:
        cluster.resume(i)
    logs(node, "quorum_regained")
    return node


# The leader must still lead when the request arrives, also on a busy machine.
SLOW_ELECTIONS = {"controller.quorum.election.timeout.ms": 3000}


def test_a_change_after_its_timeout_is_named_by_every_node(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=SLOW_ELECTIONS) as cluster:
        cluster.start()
        cluster.create("t")
        delete_without_a_quorum(cluster, "t")
        for node in cluster.nodes.values():
            logs(node, "topic_deleted.* by User:ANONYMOUS: topic t ")


def test_moves_maintenance_and_unclean_elections(fluxmq, cluster):
    node = cluster.nodes[1]
    tool = Tool(fluxmq, node.bootstrap)
    cluster.create("t", replicas=[[1]])
    cluster.create("u", replicas=[[3, 2]], configs={"min.insync.replicas": "1"})
    cluster.kill(2)
    logs(node, "node_fenced.*: node 2 was fenced: ")
    logs(node, "peer_lost.* node 2")
    with node.connect() as conn:
        for target, line in (([2], r"move_started.*\[1\] to \[2\]"), (None, "move_cancelled"), ([3], "move_finished")):
            wire.alter_reassignments(conn, {("t", 0): target})
            logs(node, line)
        cluster.kill(3)
        cluster.launch([2])
        logs(node, "partition_offline.* u-0")
        assert b"may have been lost" not in tool.run("status").stdout
        assert alter(conn, {"unclean.leader.election.enable": "true"}, "u") == 0
        logs(node, r"unclean_election.* u-0 \(node 2\)")
        assert tool.run("status").stdout.count(b"records may have been lost in 1 election of the last 24 hours") == 1
        assert alter(conn, {"maintenance.nodes": "3:force"}) == 0
        logs(node, "maintenance_changed.* node 3 entered")
        wire.remove_raft_voter(conn, 3, wire.describe_quorum(conn).voters[3][0])
        logs(node, "voter_changed.* node 3 left")


@pytest.mark.slow
def test_a_link_names_its_steps(fluxmq):
    with two_clusters(fluxmq) as (a, b), a.nodes[1].connect() as source:
        assert create(source, "t") == 0
        produce(a, "t", [b"one"])
        link = Link(b, a).create()
        link.wait_caught_up(["t"])
        wire.delete_records(source, [("t", [(0, 1)])])
        for line in ("link_changed.* by User:.* created", "topic_created.* by Link:old", "mirror_trimmed by Link:old"):
            logs(b.nodes[1], line)
        link.json("promote", "--yes")
        logs(b.nodes[1], "mirror_changed.* to promoted")


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_below_the_level_only_the_asked_node_knows_the_principal(fluxmq, old_fluxmq):
    with Cluster(fluxmq=old_fluxmq, properties=SLOW_ELECTIONS) as cluster:
        def restart_with(binary):
            for i, node in cluster.nodes.items():
                cluster.stop(i)
                node.binary = str(Path(binary).resolve())
                cluster.start([i])

        cluster.start()
        cluster.create("t")
        restart_with(fluxmq)
        asked = delete_without_a_quorum(cluster, "t")
        for node in cluster.nodes.values():
            logs(node, "topic_deleted")
            assert ("by User:" in lines(node, "topic_deleted")[0]) == (node is asked)
        assert not timeline(asked, "topic_created")
        behind = next(i for i in cluster.nodes if i != cluster.raft_leader())
        cluster.pause(behind)
        cluster.create("missed", replication_factor=1)
        time.sleep(6)  # so that the entry is old when the node applies it
        cluster.resume(behind)
        logs(cluster.nodes[behind], "topic_created at ")
        logs(cluster.nodes[behind], "node_stalled")
        restart_with(old_fluxmq)


@pytest.mark.parametrize(("topics", "partitions"), [
    (400, 1), pytest.param(1, 10000, marks=pytest.mark.slow), pytest.param(10000, 1, marks=pytest.mark.slow)])
def test_a_failover_and_its_end_log_at_most_200_lines(cluster, topics, partitions):
    """Node 3 leads every partition. A third of them go offline without it, and the others lose their min ISR."""
    cluster.patience = 5 * PATIENCE
    layouts = [[3, 1], [3, 2], [3]]
    wanted = [wire.Topic(f"t{t}", replicas=[layouts[t % 3]] * partitions) for t in range(topics)]
    with cluster.nodes[1].connect(timeout=cluster.patience) as conn:
        wire.create_topics(conn, wanted, timeout_ms=300000)
        cluster.wait_serving()
        for end in (cluster.kill, cluster.stop):
            cluster.wait_in_sync()
            wire.elect_preferred_leaders(conn, timeout_ms=300000)
            marks = {i: node.log_mark_here() for i, node in cluster.nodes.items()}
            end(3)
            patiently(lambda since=marks[1]: "node 3 was fenced" in since(), PATIENCE)
            cluster.start([3])
            cluster.wait_in_sync()
            counts = {i: since().count("\n") for i, since in marks.items()}
            print(end.__name__, counts)
            assert max(counts.values()) <= 200
    for kind in ("min_isr_lost", "min_isr_regained"):
        assert timeline(cluster.nodes[1], kind, "--topic", wanted[-1].name)
        assert not timeline(cluster.nodes[1], kind, "--topic", "other")
