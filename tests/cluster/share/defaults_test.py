"""A share group without configs skips no job, drops none and runs no aborted one (SH12 and SH13)."""

import itertools
import json

import pytest

from tests.cluster.operations.controller_keys_test import start
from tests.cluster.operations.tool import Tool
from tests.cluster.share import offsets
from tests.cluster.share.dead_letters_test import OPT_IN, TOPIC_NAME, letters_in
from tests.cluster.share.offsets import offsets_of, produce
from tests.cluster.share.recovery_test import roll
from tests.cluster.transactions import asking
from tests.support.harness.cluster import Cluster
from tests.support.harness.separate_roles import SeparateRoles
from tests.support.harness.wait import patiently
from tests.support.harness.wire import share, txn

SMALL = {"share.coordinator.state.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
QUICK = {"share.retry.backoff.max.ms": 10}


@pytest.fixture
def one(fluxmq):
    with Cluster(nodes=1, fluxmq=fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs", replication_factor=1)
        yield cluster


def configure(cluster, configs):
    cluster.ask(lambda conn: share.set_group_configs(conn, "g", configs))


def work_until(consumer, fails, is_over):
    """Releases the jobs that fail and accepts the others, until is_over(accepted offsets, last poll)."""
    done = set()

    def step():
        records = consumer.poll()
        consumer.acknowledge([r for r in records if fails(r)], share.RELEASE)
        if consumer.acknowledge(good := [r for r in records if not fails(r)]) == {0}:
            done.update(r.offset for r in good)
        return is_over(done, records)
    patiently(step, pause=0, what="the end of the work")


def test_waiting_jobs_are_delivered_and_aborted_ones_are_not(one, fluxmq):
    with one.nodes[1].connect() as conn:
        producer = asking.start(conn, "shop", timeout_ms=600000)
        for sequence, (value, commits) in enumerate(((b"aborted", False), (b"committed", True))):
            assert not any(asking.ask(txn.add_partitions, conn, producer, [("jobs", 0)]).values())
            assert asking.ask(txn.produce, conn, producer, ("jobs", 0), sequence, value) == 0
            assert asking.errors_of(asking.ask(txn.end, conn, producer, commits)) == {0}
    with share.Consumer(one, "g", "jobs") as consumer:
        assert [r.value for r in consumer.take(1)] == [b"committed"]
    shown = Tool(fluxmq, one.bootstrap).out("config", "describe", "--group", "g", "--all").decode()
    assert {("share.auto.offset.reset", "earliest"), ("share.isolation.level", "read_committed"),
            ("share.delivery.count.limit", "2147483647"), ("share.retry.backoff.ms", "1000")} <= {
                tuple(line.split()[:2]) for line in shown.splitlines()}


def test_thousands_of_failing_jobs_hold_up_no_other_and_are_not_dropped(one):
    configure(one, QUICK)
    for _ in range(10):
        produce(one, "jobs", 500)
    with share.Consumer(one, "g", "jobs") as consumer:
        work_until(consumer, lambda _: True, lambda _, last: any(r.count > 4 for r in last))
        produce(one, "jobs", 100)
        work_until(consumer, lambda r: r.offset < 5000, lambda done, _: len(done) == 100)
        assert offsets.describe(one, "g") == {("jobs", 0): (0, 5000)}
        work_until(consumer, lambda _: False, lambda done, _: len(done) == 5000)


def findings(t):
    done = t.run("status", "--json")
    found = [p["text"] for p in json.loads(done.stdout)["node_problems"] if p["kind"] == "failing_records"]
    assert done.returncode == 1 or not found
    return found


def test_a_failing_job_is_named_by_each_leader_until_it_has_a_dead_letter(fluxmq):
    with Cluster(fluxmq=fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs")
        cluster.create("dlq.jobs", configs=OPT_IN)
        configure(cluster, QUICK)
        produce(cluster, "jobs", 10)
        t = Tool(fluxmq, cluster.bootstrap)
        with share.Consumer(cluster, "g", "jobs") as consumer:
            work_until(consumer, lambda r: r.offset == 7, lambda _, last: any(r.count == 40 for r in last))
        (finding,) = findings(t)
        assert "share group g has 1 failing record in jobs-0; the one at offset 7 has failed 40 times" in finding

        leader = cluster.leader("jobs")
        cluster.kill(leader)
        patiently(lambda: cluster.leader("jobs") not in (leader, -1), what="a new leader")
        cluster.start([leader])
        patiently(lambda: any("offset 7 has failed 40 times" in f for f in findings(t)), what="the new leader's report")

        configure(cluster, {TOPIC_NAME: "dlq.jobs"})
        with share.Consumer(cluster, "g", "jobs") as consumer:
            work_until(consumer, lambda _: True, lambda *_: offsets.describe(cluster, "g") == {("jobs", 0): (10, 0)})
        assert {letter["offset"] for letter in cluster.ask(lambda conn: letters_in(conn, "dlq.jobs"),
                                                           [cluster.leader("dlq.jobs")])} == {"7"}
        patiently(lambda: not findings(t), what="the end of the report")


def test_notes_do_not_hide_a_failing_job(fluxmq):
    """A node reports at most 16 problems, and this broker's file differs from the controller's in 18 keys."""
    with SeparateRoles(1, 1, properties=SMALL, fluxmq=fluxmq) as cluster:
        for node, kind, key in itertools.product(cluster.nodes, ("consumer", "share", "streams"),
                                                 ("session.timeout", "heartbeat.interval", "assignment.interval")):
            cluster.nodes[node].properties |= {f"group.{kind}.min.{key}.ms": node,
                                               f"group.{kind}.max.{key}.ms": 100000 + node}
        start(cluster, list(cluster.nodes))
        t = Tool(fluxmq, cluster.bootstrap)
        patiently(lambda: t.run("status", "--limit", "20").stdout.count(b"but controller 1 has") == 16, pause=0.2,
                  what="a report that is full of notes")
        cluster.create("jobs", replication_factor=1)
        configure(cluster, QUICK)
        produce(cluster, "jobs", 1)
        with share.Consumer(cluster, "g", "jobs") as consumer:
            work_until(consumer, lambda _: True, lambda _, last: any(r.count == 5 for r in last))
        assert t.run("status").returncode == 1
        assert len(findings(t)) == 1


@pytest.mark.old_release(21)
def test_an_upgraded_group_keeps_its_position_and_takes_the_other_defaults(fluxmq, old_fluxmq):
    with Cluster(nodes=1, fluxmq=old_fluxmq, properties=SMALL) as cluster:
        cluster.start()
        cluster.create("jobs", replication_factor=1)
        produce(cluster, "jobs", 5)
        share.Consumer(cluster, "g", "jobs").close()
        offsets.await_offsets(cluster, "g", {("jobs", 0): (5, 0)})
        roll(cluster, fluxmq)
        with share.Consumer(cluster, "g", "jobs") as consumer:
            produce(cluster, "jobs", 1)
            work_until(consumer, lambda _: True, lambda *_: offsets.describe(cluster, "g") == {("jobs", 0): (6, 0)})
            Tool(fluxmq, cluster.bootstrap).out("feature", "upgrade", "--yes")
            configure(cluster, QUICK)
            produce(cluster, "jobs", 1)
            work_until(consumer, lambda _: True, lambda _, last: any(r.count == 10 for r in last))
        assert offsets.describe(cluster, "g") == {("jobs", 0): (6, 1)}


def test_with_latest_a_group_gets_all_of_a_new_topic_and_of_a_new_partition(one):
    configure(one, {"share.auto.offset.reset": "latest"})
    produce(one, "jobs", 5)
    with one.nodes[1].connect() as conn:
        patiently(lambda: share.heartbeat(conn, "g", "m", 0, ["jobs", "later"])["ErrorCode"] == 0, what="a member")
        offsets.await_offsets(one, "g", {("jobs", 0): (5, 0)})
        one.create("later", 2, replication_factor=1)
        assert share.heartbeat(conn, "g", "m", share.CLOSE)["ErrorCode"] == 0
    offsets.add_partitions(one, "jobs", 2)
    for topic, partition in (("later", 0), ("later", 1), ("jobs", 1)):
        produce(one, topic, 3, partition)
    with share.Consumer(one, "g", "later") as consumer:
        assert offsets_of(consumer.take(6)) == [0, 0, 1, 1, 2, 2]
    with share.Consumer(one, "g", "jobs") as consumer:
        assert [(r.partition, r.offset) for r in consumer.take(3)] == [(1, 0), (1, 1), (1, 2)]
