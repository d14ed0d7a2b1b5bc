"""A recovery serves the records that a surviving disk holds, and gives none of their ids to something else."""

import json
import os
import shutil
import time
from pathlib import Path

import pytest

from tests.cluster.operations.disaster_test import (FAST, PATIENCE, add_brokers, admin, data, expect_records, run,
                                                    strays, wait_for_exit, wait_for_log, write)
from tests.support.harness.broker import CLUSTER_ID
from tests.support.harness.checks import check
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.registry import Registry
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

pytestmark = pytest.mark.light

PATIENT = {**FAST, "unclean.recovery.wait.ms": 600000}
TOPICS = {"strict": {}, "lenient": {"unclean.leader.election.enable": "true"}}


def restore_on_an_empty_disk(node, backup):
    shutil.rmtree(data(node))
    code, text = run(node.binary, "metadata", "restore", backup, data(node), "--node-id", 1, "--yes")
    check(code == 0, "the restore succeeds", text)


def expect_no_leaders(c):
    time.sleep(2.5)  # long enough for the reports and an election that does not wait
    check(all(c.leader(topic) == -1 for topic in TOPICS), "no incomplete replica leads", c.partitions())


def test_restore_on_an_empty_replica(fluxmq, old=None):
    with Cluster(nodes=1, fluxmq=old or fluxmq, properties=PATIENT) as c:
        backup = Path(c.nodes[1].dir, "backup")
        add_brokers(c, 2)
        c.start()
        for topic, configs in TOPICS.items():
            c.create(topic, replicas=[[1, 2]], configs=configs)
            write(c, topic, b"a")
        code, text = run(c.nodes[1].binary, "metadata", "backup", backup, "--bootstrap", c.bootstrap)
        check(code == 0, "the backup succeeds", text)
        for i, node in c.nodes.items():
            c.kill(i)
            node.binary = fluxmq
        restore_on_an_empty_disk(c.nodes[1], backup)
        c.start([1])
        expect_no_leaders(c)
        check("election.enable=true" in admin(c.nodes[1], "topic describe lenient"), "the topic keeps its config")
        c.start([2])
        for topic in TOPICS:
            expect_records(c, topic, [b"a"], f"'{topic}' serves the broker's records")


@pytest.mark.slow
@pytest.mark.old_release
def test_backup_of_the_old_release(fluxmq, old_fluxmq):
    if run(old_fluxmq, "metadata", "backup", "--help")[0] != 0:
        pytest.skip("that release takes no backups")
    test_restore_on_an_empty_replica(fluxmq, old_fluxmq)


def test_late_broker_from_another_recovery(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties={**PATIENT, "min.insync.replicas": 1}) as c:
        node, backup = c.nodes[1], Path(c.nodes[1].dir, "backup")
        add_brokers(c, 2)
        c.start()
        c.create("t", replicas=[[1, 2]])
        admin(node, f"metadata backup {backup}")
        c.kill(1)
        c.kill(2)
        for _ in range(2):  # this puts the epochs ahead of the clock
            check(run(fluxmq, "repair", "--sole-voter", "--yes", data(node))[0] == 0, "the repair succeeds")
        c.start()
        c.wait_in_sync()
        write(c, "t", b"given up")
        c.kill(1)
        c.kill(2)
        restore_on_an_empty_disk(node, backup)
        c.start([1])
        elect = f"partition elect t --partition 0 --unclean --yes --bootstrap {node.bootstrap}"
        patiently(lambda: run(fluxmq, *elect.split())[0] == 0, PATIENCE, pause=0.2)
        write(c, "t", b"new")
        c.start([2])
        c.wait_in_sync()
        c.stop(2)
        served, kept = (b"".join(log.read_bytes() for log in data(c.nodes[2]).glob(pattern))
                        for pattern in ("t-0/*.log", "t-0.*-salvage/*.log"))
        check(b"new" in served and b"given up" not in served, "the late broker follows the new leader")
        check(b"given up" in kept, "it keeps its own records for salvage")


def test_power_failure_during_a_restart(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=PATIENT) as c:
        add_brokers(c, 2, 3, 4)
        c.start()
        for topic, configs in TOPICS.items():
            c.create(topic, replicas=[[2, 3, 4]], configs=configs | UNSYNCED)
            write(c, topic, b"early")
            write(c, topic, b"late")
        c.wait_in_sync()
        c.stop(4)
        for i in (2, 3):
            c.kill(i)
            (data(c.nodes[i]) / "storage-life").unlink(missing_ok=True)
            for segment in data(c.nodes[i]).glob("*-0/*.log"):
                os.truncate(segment, len(wire.encode_batch([(None, b"early", ())])))
        c.start([2, 3])
        c.kill(1)  # the next controller must wait too
        c.start([1])
        expect_no_leaders(c)
        c.start([4])
        for topic in TOPICS:
            expect_records(c, topic, [b"early", b"late"], f"'{topic}' serves the records of the stopped replica")


def take_ids(c, name):
    """Returns a set of new schema ids in two contexts, and of a new producer id."""
    ids = {("producer", c.ask(wire.init_producer_id)[0])}
    with Registry(c.nodes[1]) as registry:
        registry.wait_ready()
        for context in (".", ".other"):
            for n in range(10):
                schema = json.dumps({"type": "fixed", "name": name, "size": n + 1})
                ids.add((context, registry.register(f":{context}:{name}{n}", schema)))
    return ids


def damage_metadata(node, text):
    for file in (data(node) / "fluxmq-raft").iterdir():
        file.write_bytes(file.read_bytes().replace(text, text.upper()))


def repair(node):
    code, text = run(node.binary, "repair", "--yes", data(node))
    check(code == 0 and "the metadata log was repaired" in text, "the repair succeeds", text)


@pytest.mark.parametrize("loss", ["entry", "first_entry", "everything"])
def test_ids_after_the_only_voter_is_damaged(fluxmq, loss):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST, registry=True) as c:
        node = c.nodes[1]
        c.start()
        c.create("t", replicas=[[1]])
        c.create("bad-sector", replicas=[[1], [1]])
        lost = take_ids(c, "lost")
        write(c, "t", b"a")
        c.kill(1)
        (data(node) / "fluxmq-raft.ids").unlink(missing_ok=True)  # older releases have none
        if loss == "everything":
            shutil.rmtree(data(node) / "bad-sector-0")  # a gap must not stop the adoption
            shutil.rmtree(data(node) / "fluxmq-raft")
            (data(node) / "meta.properties").unlink()
            node.properties["adopt.log.dirs"] = "true"
        else:
            damage_metadata(node, b"bad-sector" if loss == "entry" else b"min.insync.replicas")
            repair(node)
        c.start()
        if loss != "first_entry":
            expect_records(c, "t", [b"a"], "the records are served")
            check(c.partitions(["t"])["t", 0].leader_epoch > 1000000, "the leader epoch has jumped")
        again = take_ids(c, "new") & lost
        check(not again, "no id is used twice", again)


def test_adoption_on_a_node_that_was_formatted_as_standalone(fluxmq):
    """Such a node has a folder with the name of Kafka's metadata log."""
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST) as c:
        node = c.nodes[1]
        node.properties |= {"controller.quorum.voters": "",
                            "controller.quorum.bootstrap.servers": f"{node.host}:{node.controller_port}"}
        node.write_config()
        code, text = run(fluxmq, "format", "-c", node.config, "-t", CLUSTER_ID, "--standalone")
        assert code == 0, text
        c.start()
        c.create("t", replicas=[[1]])
        write(c, "t", b"a")
        c.kill(1)
        damage_metadata(node, b"min.insync.replicas")
        repair(node)
        node.properties["adopt.log.dirs"] = "true"
        c.start()
        expect_records(c, "t", [b"a"], "the records are served")
        check(c.partitions(["t"])["t", 0].leader_epoch > 1000000, "the leader epoch has jumped")


@pytest.mark.parametrize("text", [b"bad-sector", b"min.insync.replicas"], ids=["entry", "first_entry"])
def test_repair_beside_a_running_broker(fluxmq, text):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST) as c:
        add_brokers(c, 2)
        c.start()
        c.create("bad-sector", replicas=[[1]])
        c.create("t", replicas=[[2]])
        c.create("spread", replicas=[[2], [1]])
        patiently((data(c.nodes[1]) / "spread-1" / "partition.metadata").exists, PATIENCE)
        write(c, "t", b"a")
        c.kill(1)
        damage_metadata(c.nodes[1], text)
        repair(c.nodes[1])
        c.nodes[1].properties["adopt.log.dirs"] = "true"
        c.launch([1])
        wait_for_log(c.nodes[2], "restarts to load the recovered metadata")
        c.wait_members()
        if text == b"bad-sector":  # otherwise the voter has forgotten the other broker
            wait_for_log(c.nodes[1], "topic spread gets 2 partitions, all on this node alone")
        c.create("after", replicas=[[1, 2]])
        check(strays(c.nodes[2], "t"), "the broker keeps the topic that the repair has discarded")
        c.kill(1)
        c.start([1])
        check({("after", 0), ("spread", 1)} <= set(c.partitions(by=1)), "the voter has adopted its part of a topic")


def test_interrupted_repair(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST) as c:
        node = c.nodes[1]
        c.start()
        c.stop(1)
        (data(node) / "fluxmq-raft.repairing").touch()
        c.launch()
        check(wait_for_exit(node) == 2 and "was interrupted" in node.log_tail(), "the node does not start")
        owner = os.geteuid() or 12345
        for path in (Path(node.dir), *Path(node.dir).rglob("*")):
            os.chown(path, owner, -1)
        repair(node)
        check(all(p.stat().st_uid == owner for p in data(node).rglob("*")), "the files keep their owner")
        c.start()


def test_ids_after_repeated_restores(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST, registry=True) as c:
        node = c.nodes[1]
        first, second = Path(node.dir, "first"), Path(node.dir, "second")
        add_brokers(c, 2)
        c.start()
        admin(node, f"metadata backup {first}")
        used = take_ids(c, "original")
        patiently((data(c.nodes[2]) / "fluxmq-raft.ids").exists, PATIENCE)
        for n, backup in enumerate((first, second, second, first)):
            c.kill(1)
            c.kill(2)
            restore_on_an_empty_disk(node, backup)
            c.start()
            if not second.exists():
                admin(node, f"metadata backup {second}")
            ids = take_ids(c, f"restore{n}_")
            check(not ids & used, f"restore {n + 1} uses no id twice", ids & used)
            used |= ids


def test_plan_questions_the_directory(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=FAST) as c:
        node, backup = c.nodes[1], Path(c.nodes[1].dir, "backup")
        node.log_dirs.append(f"{node.dir}/second")
        c.start()
        admin(node, f"metadata backup {backup}")
        c.stop(1)
        text = run(fluxmq, "metadata", "restore", backup, data(node), "--yes")[1]
        check("is now the only voter" in text and "Warning" not in text, "the right directory has no warning", text)
        for directory, expected in ((node.dir, "its parent by mistake"), (node.log_dirs[1], "in another directory"),
                                    (data(node), "an earlier recovery in this directory")):
            text = run(fluxmq, "metadata", "restore", backup, directory, "--node-id", 1)[1]
            check(expected in text, f"the plan says '{expected}'", text)
