"""What the exit code of `link promote` promises (Y20, Y21), and how a promotion is cancelled."""

import contextlib
import json
import signal
import subprocess

import pytest

from tests.cluster.links.commands_test import commit, open_transaction, says
from tests.cluster.operations.tool import Tool
from tests.support.harness.cluster_links import Link, end_offsets, offset, produce, two_clusters
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn

# Only the rounds that a command causes take place.
RARE_ROUNDS = {"link.sync.interval.ms": 600000}


def fill(cluster, topic, partitions=1):
    cluster.create(topic, partitions, replication_factor=1)
    for p in range(partitions):
        produce(cluster, topic, [b"x"] * 10, p)


def delete_records(cluster, topic, before, partition=0):
    Tool(cluster.nodes[1].binary, cluster.bootstrap).out(
        "topic", "delete-records", topic, "--partition", str(partition), "--before-offset", str(before), "--yes")


def starts(cluster, topic):
    return [offset(cluster, topic, p, wire.EARLIEST) for _, p in sorted(cluster.partitions([topic]))]


def restart(cluster):
    for node in cluster.running():
        cluster.kill(node)
    cluster.start()


def missing(link, *words):
    """The dry run and the real run must both refuse, and for the same reasons."""
    runs = [link.run("promote", *words, how, "--json") for how in ("--dry-run", "--yes")]
    assert [done.returncode for done in runs] == [1, 1], runs
    dry, real = ({(row["kind"], row["name"]) for row in json.loads(done.stdout)["missing"]} for done in runs)
    assert dry == real
    return real


@contextlib.contextmanager
def waiting(link, *words):
    with subprocess.Popen(link.command("promote", *words, "--yes"), stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True) as command:
        try:
            assert any("has begun" in line for line in command.stdout)
            yield command
        finally:
            command.kill()


def ends_with(command, code, text):
    printed = command.stdout.read()
    assert command.wait() == code and text in printed, printed


def test_exit_code_0_means_every_record(fluxmq):
    with two_clusters(fluxmq, target_properties=RARE_ROUNDS) as (a, b):
        for topic in ("orders", "lost", "taken"):
            fill(a, topic)
        b.create("taken", 1, 1)
        link = Link(b, a).create()
        link.wait_caught_up(["orders", "lost"])
        assert missing(link) == {("not_mirrored", "taken")}
        produce(a, "lost", [b"y"])
        link.wait_caught_up(["lost"])
        says(link.run("failover", "lost", "--yes"), 0, "still reachable", "lost: The source has taken records")
        assert missing(link, "orders", "lost") == {("failed_over", "lost")}
        assert link.topics()["orders"]["state"] == "mirroring"

        result = link.json("promote", "--yes", "--allow-missing")
        assert result["promoted"] and not result["complete"] and len(result["missing"]) == 2
        assert link.json("promote", "orders", "--yes")["complete"]
        a.kill(1)
        assert missing(link, "orders") == {("unchecked", "orders")}
        a.start()
        produce(a, "orders", [b"forgotten"])
        link.wait(lambda _: "beyond the cut" in link.run("promote", "orders", "--dry-run").stdout, "it reconnects")
        assert missing(link, "orders") == {("beyond_cut", "orders")}


def test_new_topics_are_taken_in(fluxmq):
    with two_clusters(fluxmq, target_properties=RARE_ROUNDS) as (a, b):
        fill(a, "orders")
        producer = open_transaction(a, "orders")
        link = Link(b, a).create("--groups", ".*")
        link.wait_caught_up(["orders"])
        fill(a, "before")
        says(link.run("promote", "--dry-run"), 0, "--topic before")
        with waiting(link) as command:
            fill(a, "during", 2)
            assert a.ask(lambda conn: txn.end(conn, producer, commit=True))[0] == 0
            ends_with(command, 0, "3 topics are promoted")
        assert [produce(b, topic, [b"y"]) for topic in ("before", "during")] == [10, 10]
        fill(a, "after")
        assert missing(link) == {("not_mirrored", "after")}


def test_a_hidden_topic_without_a_mirror_counts(fluxmq):
    guarded = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
               "allow.everyone.if.no.acl.found": "true"}
    with two_clusters(fluxmq, target_properties=guarded) as (a, b):
        fill(a, "orders")
        fill(a, "secret")
        b.create("secret", 1, 1)
        link = Link(b, a).create()
        Tool(fluxmq, b.bootstrap).out("acl", "create", "--allow-principal", "other", "--operation", "Read",
                                      "--topic", "secret", "--yes")
        assert missing(link) == {("not_mirrored", "old")}
        assert "secret" not in link.run("promote", "--dry-run", "--json").stdout


def test_cancel(fluxmq):
    with two_clusters(fluxmq) as (a, b):
        fill(a, "orders")
        fill(a, "payments")
        open_transaction(a, "orders")
        link = Link(b, a).create()
        link.wait_caught_up(["orders", "payments"])
        says(link.run("promote", "--cancel"), 0, "No promotion is under way")
        with waiting(link) as command:
            command.send_signal(signal.SIGINT)
            ends_with(command, 1, "the promotion goes on in the cluster, unless you run")
        says(link.run("pause"), 1, "--cancel")
        assert link.json("promote", "--cancel", "--dry-run")["cancelled"] == ["orders", "payments"]
        assert link.topics()["orders"]["state"] == "draining"
        with waiting(link) as command:
            a.kill(1)
            assert link.json("promote", "payments", "--cancel")["cancelled"] == ["orders", "payments"]
            ends_with(command, 1, "was cancelled")
        assert not link.json("promote", "--cancel", "--yes")["applied"]
        says(link.run("promote", "--dry-run"), 1, "could not be checked")
        a.start()
        produce(a, "payments", [b"later"])
        link.wait_caught_up(["payments"])
        link.json("failover", "--yes")
        says(link.run("promote", "--cancel"), 1, "too late", "payments")


def test_deleted_records_stay_deleted(fluxmq):
    properties = {**RARE_ROUNDS, "default.replication.factor": 3}
    with two_clusters(fluxmq, target_nodes=3, target_properties=properties) as (a, b):
        fill(a, "orders", 3)
        fill(a, "paused")
        commit(a, "billing", {("orders", 0): 8})
        link = Link(b, a).create("--groups", ".*")
        link.wait_caught_up(["orders", "paused"])
        for p, before in enumerate((4, 6, 10)):
            delete_records(a, "orders", before, p)
        link.json("promote", "orders", "--yes")
        restart(b)
        assert starts(b, "orders") == [4, 6, 10]

        link.json("pause", "paused")
        delete_records(a, "paused", 7)
        text = "7 records before offset 7"
        link.wait(lambda _: text in link.run("failover", "--dry-run").stdout, "the plan names the deletion")
        a.kill(1)
        says(link.run("promote", "orders", "--dry-run"), 1, text)
        restart(b)
        says(link.run("failover", "--yes"), 0, text)


@pytest.mark.slow
def test_deleted_records_stay_deleted_through_a_failback(fluxmq):
    with two_clusters(fluxmq, source_properties=RARE_ROUNDS, target_properties=RARE_ROUNDS) as (a, b):
        fill(a, "orders", 3)
        link = Link(b, a).create("--groups", ".*")
        link.wait_caught_up(["orders"])
        delete_records(a, "orders", 2)
        link.wait(lambda _: link.json("failover", "--dry-run") and starts(b, "orders")[0] == 2, "the deletion arrives")
        link.json("failover", "--yes")
        delete_records(b, "orders", 4, 1)
        delete_records(a, "orders", 3)
        back = Link(a, b, "new").create("--groups", ".*")
        back.json("reverse", "--yes")
        delete_records(b, "orders", 6, 2)
        result = back.json("promote", "--yes")
        assert not result["complete"] and [row["count"] for row in result["starts_later"]] == [1]
        assert starts(a, "orders") == [3, 4, 6] and end_offsets(a, "orders") == [10] * 3


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_kafka_as_the_source(fluxmq, kafka):
    with two_clusters(fluxmq, target_properties={"link.sync.interval.ms": 5000}, kafka=kafka) as (a, b):
        fill(a, "orders", 2)
        link = Link(b, a).create("--groups", ".*")
        link.wait_caught_up(["orders"])
        Tool(fluxmq, a.bootstrap).out("topic", "delete-records", "orders", "--partition", "1", "--before-offset", "6",
                                      "--yes")
        fill(a, "late")
        assert link.json("promote", "--yes")["complete"]
        assert starts(b, "orders") == [0, 6] and produce(b, "late", [b"y"]) == 10
        produce(a, "late", [b"forgotten"])
        assert missing(link) == {("beyond_cut", "late")}
