"""Share groups in `fluxmq consume`, `fluxmq group`, `fluxmq status` and `fluxmq link`."""

import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.cluster.console.fixture import transact
from tests.cluster.operations.tool import PATIENCE, Tool, ToolForKafka, numbered
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link
from tests.support.harness.wait import patiently
from tests.support.harness.wire import share

PROPERTIES = {**share.ONE_NODE, "group.share.assignment.interval.ms": 0, "offsets.topic.num.partitions": 1}
STATE_TOPIC = "__share_group_state"
LARGE = [b"%04d" % n + b"x" * 3000 + b"\n" for n in range(100)]  # more than a pipe holds


@pytest.fixture(name="broker")
def started_broker(fluxmq):
    with Broker(fluxmq=fluxmq, properties=PROPERTIES) as broker:
        yield broker.start()


@pytest.fixture(name="t")
def tool(fluxmq, broker):
    return Tool(fluxmq, broker.bootstrap)


def fill(t, records, *settings):
    t.out("topic", "create", "jobs", "-p", "1")
    t.out("config", "set", "--group", "g", "share.auto.offset.reset=earliest", *settings)
    t.out("produce", "jobs", given=records)


def take(t, count, group="g"):
    return t.out("consume", "jobs", "--share-group", group, "-n", str(count))


def progress(t):
    """The first partition of the group, or nothing before its first fetch."""
    done = t.run("group", "describe", "g", "--json")
    return next(iter(json.loads(done.stdout)[0]["offsets"]), {}) if done.returncode == 0 else {}


@contextlib.contextmanager
def worker(t, *words):
    with subprocess.Popen(t.command("consume", "--share-group", "g", *words), stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def lifecycle(t):
    fill(t, numbered(0, 9))
    assert take(t, 3) == numbered(0, 2)
    assert take(t, 2) == numbered(3, 4)
    t.out("group", "reset", "plain", "--topic", "jobs", "--to-latest", "--yes")
    assert [g["group"] for g in t.json("group", "list", "--type", "share")] == ["g"]
    group, plain = t.json("group", "describe")
    assert (group["type"], group["member_count"], group["lag"]) == ("share", 0, 5)
    assert group["settings"] == [{"key": "share.auto.offset.reset", "value": "earliest"}]
    assert group.keys() >= plain.keys()
    assert group["offsets"][0].keys() >= plain["offsets"][0].keys()

    t.out("group", "reset", "g", "--to-offset", "4", "--yes")
    t.out("group", "reset", "g", "--to-earliest", "--dry-run")
    t.out("group", "reset", "g", "--shift-by", "-2", "--yes")
    assert t.json("topic", "delete-records", "jobs", "--to-end", "--dry-run")["groups"] == [{"group": "g", "unread": 8}]
    assert take(t, 8) == numbered(2, 9)
    assert t.out("consume", "jobs", "--share-group", "g", "--timeout-ms", "100") == b""
    t.out("group", "reset", "new", "--type", "share", "--topic", "jobs", "--to-offset", "8", "--yes")
    assert take(t, 2, "new") == numbered(8, 9)

    t.refuses(1, "join it with --share-group", "consume", "jobs", "--group", "g")
    t.refuses(1, "cannot join share group plain", "consume", "jobs", "--share-group", "plain")
    t.refuses(2, "sets where the group starts", "consume", "jobs", "--share-group", "g", "--from-beginning")
    t.refuses(1, "cannot change its type", "group", "reset", "plain", "--type", "share", "--to-latest", "--yes")
    t.refuses(1, "no history", "group", "rewind", "g", "--to", "1")
    t.refuses(2, "only for whole topics", "group", "delete", "g", "--topic", "jobs:0", "--yes")

    t.out("group", "delete", "g", "--topic", "jobs", "--yes")
    assert t.json("group", "describe", "g")[0]["offsets"] == []
    t.out("group", "delete", "g", "new", "--yes")
    assert [g["group"] for g in t.json("group", "list")] == ["plain"]


def test_lifecycle(t):
    lifecycle(t)
    t.refuses(1, "is internal", "topic", "delete-records", STATE_TOPIC, "--to-end", "--yes")


@pytest.mark.slow
@pytest.mark.kafka
def test_lifecycle_against_kafka(fluxmq, kafka):
    with Broker(kafka=kafka, properties=PROPERTIES) as broker:
        lifecycle(ToolForKafka(fluxmq, broker.start(timeout=2 * PATIENCE).bootstrap))


@pytest.mark.slow
def test_markers_and_aborted_records_are_finished(fluxmq):
    with Cluster(1, PROPERTIES, fluxmq=fluxmq) as c:
        c.start()
        c.create("ledger", replication_factor=1)
        t = Tool(fluxmq, c.bootstrap)
        for n in range(5):
            transact(c, f"writer-{n}", b"%d" % n, n % 2 == 0)
        t.out("config", "set", "--group", "g", "share.isolation.level=read_committed")
        with worker(t, "ledger") as reader:
            assert b"is new, so it starts with new records" in reader.stderr.readline()
            reader.terminate()
            reader.wait(PATIENCE)
        t.out("group", "reset", "g", "--type", "share", "--topic", "ledger", "--to-earliest", "--yes")
        with worker(t, "ledger") as reader:
            assert reader.stdout.read(6) == b"0\n2\n4\n"
            patiently(lambda: progress(t)["offset"] == 10, pause=0.3)
            reader.terminate()
            assert reader.communicate(timeout=PATIENCE)[0] == b""


@pytest.mark.slow
def test_plans_name_what_may_surprise(t, broker):
    def says(text, command):
        done = t.run(*command.split())
        assert text in (done.stdout + done.stderr).decode()

    fill(t, numbered(0, 4))
    t.out("topic", "create", "dlq.closed")
    for topic, fault in {"jobs": "does not begin with", "dlq./": "is not a legal", "dlq.none": "does not exist",
                         "dlq.closed": "lacks errors"}.items():
        says(f"{topic} {fault}", f"config set --group g errors.deadletterqueue.topic.name={topic}")
    with share.Consumer(broker, "g", "jobs") as member:
        assert member.acknowledge(member.take(1), share.REJECT) == {0}
    says("moves its existing start offsets", "config set --group g share.auto.offset.reset=latest")
    says("to 60000 inclusive", "config set --group g share.record.lock.duration.ms=70000")
    says("share.retry.backoff.max.ms", "config get --group g --all")
    says("g has 5 unfinished records in jobs", "topic delete jobs")
    says("g writes its dead letters to dlq.closed", "topic delete dlq.closed")
    says("drops 1 waiting dead letter", "group reset g --to-latest")
    says("The configs of group g stay", "group delete g")
    t.out("group", "reset", "a \n b", "--type", "share", "--topic", "jobs", "--to-latest", "--yes")
    patiently(lambda: rb"a \x0a b" in t.out("events"), pause=0.3)


def test_holder_is_named_and_its_record_is_not_printed(t, broker):
    fill(t, numbered(0, 4), "share.record.lock.duration.ms=60000")
    with share.Consumer(broker, "g", "jobs") as other:
        other.acknowledge(other.take(2)[:1], share.RELEASE)
        assert sorted(take(t, 4).split()) == [b"0", b"2", b"3", b"4"]
        p = progress(t)
        assert (p["offset"], p["lag"], p["acquired"], p["oldest_holder"]["offset"]) == (1, 1, 1, 1)
        assert p["oldest_holder"]["member_id"] == other.member_id
        assert t.out("group", "describe", "g").decode().count(other.member_id) == 2
        t.refuses(1, "stop them first", "group", "delete", "g", "--topic", "jobs", "--yes")


@pytest.mark.light
def test_only_written_records_are_accepted(t):
    fill(t, b"".join(LARGE))
    with Path("/dev/full").open("wb") as full:
        done = subprocess.run(t.command("consume", "jobs", "--share-group", "g"), stdout=full, stderr=subprocess.PIPE,
                              timeout=PATIENCE, check=False)
    assert (done.returncode, b"cannot write the output" in done.stderr, progress(t)["lag"]) == (1, True, len(LARGE))
    with worker(t, "jobs") as blocked:
        written = [blocked.stdout.readline()]
        patiently(lambda: progress(t)["offset"], pause=0.3)
        blocked.send_signal(signal.SIGINT)
        assert blocked.wait(PATIENCE) == 0
        written += blocked.stdout.readlines()
    assert progress(t)["lag"] == len(LARGE) - len(written) > 0
    assert written + take(t, len(LARGE) - len(written)).splitlines(keepends=True) == LARGE


@pytest.mark.slow
def test_locks_are_renewed_while_the_output_is_blocked(t):
    fill(t, b"".join(LARGE), "share.record.lock.duration.ms=8000")
    with worker(t, "jobs", "-n", "100") as blocked:
        patiently(lambda: (progress(t).get("oldest_holder") or {}).get("held_ms", 0) > 9000, pause=1)
        assert blocked.communicate(timeout=PATIENCE)[0] == b"".join(LARGE)
        assert (blocked.returncode, progress(t)["lag"]) == (0, 0)


@pytest.mark.light
def test_failed_acceptance_is_reported(t):
    fill(t, b"".join(LARGE), "share.record.lock.duration.ms=1000", "share.renew.acknowledge.enable=false")
    with worker(t, "jobs", "-n", "100") as blocked:
        blocked.stdout.peek()
        patiently(lambda: progress(t)["acquired"] == 0, pause=0.3)
        _, errors = blocked.communicate(timeout=PATIENCE)
        assert blocked.returncode == 1
    assert b"their locks have expired" in errors
    assert b"the acceptance of %d printed records was not confirmed" % progress(t)["lag"] in errors


@pytest.mark.slow
def test_consumer_follows_leaders_and_new_topics(fluxmq):
    with Cluster(3, {"share.coordinator.state.topic.num.partitions": 3}, fluxmq=fluxmq) as c:
        c.start()
        t = Tool(fluxmq, c.bootstrap)
        t.out("config", "set", "--group", "g", "share.auto.offset.reset=earliest")
        with worker(t, "--pattern", "jobs-.*") as reader:
            for node in c.nodes:
                c.create(f"jobs-{node}", partitions=3)
                c.wait_in_sync()
                c.kill(node)
                missing = {b"%d-%d\n" % (node, n) for n in range(60)}
                for topic in range(1, node + 1):
                    t.out("produce", f"jobs-{topic}", "-K", ":",
                          given=b"".join(v.strip() + b":" + v for v in sorted(missing)[topic - 1::node]))
                while missing:
                    line = reader.stdout.readline()
                    assert line, reader.stderr.read()
                    missing.discard(line)
                c.start([node])
            os.set_blocking(reader.stdout.fileno(), False)  # a record that comes twice must be read too
            patiently(lambda: not reader.stdout.read() and t.json("group", "describe", "g")[0]["lag"] == 0, pause=0.5)


def status(t):
    return json.loads(t.run("status", "--json").stdout)


@pytest.mark.slow
def test_status_of_the_state_topic(fluxmq):
    with Cluster(3, {"share.coordinator.state.topic.num.partitions": 1}, fluxmq=fluxmq) as c:
        c.start()
        t = Tool(fluxmq, c.bootstrap)
        assert status(t)["share_group_state"] is None
        fill(t, numbered(0, 9))
        take(t, 1)
        healthy = {"replicas": 3, "unavailable_partitions": 0, "why": None, "note": None}
        assert status(t)["share_group_state"] == healthy
        t.out("topic", "alter", STATE_TOPIC, "--replication-factor", "2", "--yes")
        advice = t.out("status").decode().split("brokers for 3; run `fluxmq ")[1].split("`")[0].split()
        store = c.leader(STATE_TOPIC)
        c.kill(store)
        patiently(lambda: b"can neither receive nor acknowledge" in t.run("status").stdout, pause=0.5)
        c.start([store])
        c.wait_in_sync()
        t.out(*advice, "--yes")
        patiently(lambda: status(t)["share_group_state"] == healthy, pause=0.5)
        assert take(t, 1) == b"1\n"


@pytest.mark.slow
def test_status_of_stuck_dead_letters(t, broker):
    fill(t, b"bad\n", "errors.deadletterqueue.topic.name=dlq.jobs")
    with share.Consumer(broker, "g", "jobs") as member:
        assert member.acknowledge(member.take(1), share.REJECT) == {0}
    (problem,) = patiently(lambda: [p for p in status(t)["node_problems"] if p["kind"] == "dead_letters"], pause=1)
    assert "does not exist" in problem["text"]
    assert (t.run("status").returncode, progress(t)["dead_letters_pending"]) == (1, 1)
    t.out("topic", "create", "dlq.jobs", "-c", "errors.deadletterqueue.group.enable=true")
    patiently(lambda: status(t)["well"] and progress(t)["lag"] == 0, pause=1)


@pytest.mark.slow
def test_move_over_a_link(fluxmq):
    """These are the steps of docs/deploy/migrate-from-kafka.md."""
    with Cluster(1, PROPERTIES, fluxmq=fluxmq) as old, Cluster(1, PROPERTIES, fluxmq=fluxmq) as new:
        old.start()
        new.start()
        there, here = Tool(fluxmq, old.bootstrap), Tool(fluxmq, new.bootstrap)
        fill(there, numbered(0, 9))
        take(there, 4)
        checked = here.run("link", "check", "--source", old.bootstrap, "--topics", "jobs", "--groups", "x", "--json")
        assert b"--groups does not match these share groups" in checked.stdout
        link = Link(new, old).create("--topics", "jobs", "--groups", ".*")
        patiently(lambda: here.run("consume", "jobs", "-e").stdout == numbered(0, 9), pause=0.5)
        link.json("promote", "--yes")
        assert progress(here)["offset"] == progress(there)["offset"]
        assert take(here, 6) == numbered(4, 9)
