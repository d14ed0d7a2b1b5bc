"""`fluxmq events`: its merge, its notes, its rights and --follow (docs/reference/events.md)."""

import contextlib
import glob
import itertools
import json
import re
import signal
import subprocess
import tarfile
import time
from pathlib import Path

import pytest

from tests.cluster.console.fixture import Client, upgrade
from tests.cluster.links.commands_test import login
from tests.cluster.operations.tool import PATIENCE, Tool
from tests.docs.product import ROOT
from tests.support.harness.broker import Broker
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import schema
from tests.support.harness.wire.acls import Acl, SecuredBroker, create_acls
from tests.support.harness.wire.kafka import Topic, create_topics


def report_when(t, holds, *words):
    def report():
        done = t.run("events", "--json", *words)
        return done.returncode == 0 and holds(found := json.loads(done.stdout)) and found
    return patiently(report, pause=0.1, what="the expected timeline")


def states(report):
    return [n["state"] for n in report["nodes"]]


def names(events, kind="topic_created"):
    return [e["name"] for e in events if e["kind"] == kind]


def with_default_timeout(fluxmq, bootstrap):
    t = Tool(fluxmq, bootstrap)
    t.options = ["--bootstrap", bootstrap]
    return t


@contextlib.contextmanager
def following(t, **streams):
    with subprocess.Popen(t.command("events", "--follow", "--json"), **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def test_the_manual_has_every_kind():
    header = (ROOT / "broker/events/event.h").read_text()
    kinds = re.findall(r"EVENT_(\w+),", header[header.index("enum event_kind {"):header.index("EVENT_KIND_COUNT")])
    page = (ROOT / "docs/reference/events.md").read_text()
    assert kinds and [kind for kind in kinds if f"`{kind.lower()}`" not in page] == []


def test_merge_and_outage(fluxmq):
    with Cluster(fluxmq=fluxmq) as c:
        c.start()
        t = Tool(fluxmq, c.nodes[1].bootstrap)
        t.out("topic", "create", "orders", "other")
        t.out("topic", "delete", "orders", "--yes")
        report = report_when(t, lambda r: [e["seen_by"] for e in r["events"]] == [[1, 2, 3]] * 2, "--topic", "orders")
        assert [(e["kind"], e["principal"]) for e in report["events"]] == [
            ("topic_created", "User:ANONYMOUS"), ("topic_deleted", "User:ANONYMOUS")]
        assert not report["complete"] and "reach back only" in report["notes"][0]
        created_ms = report["events"][0]["time_ms"]
        assert t.out("events", "--topic", "none", "--since", str(created_ms)) == b"No event matches.\n"
        assert b"incomplete" in t.out("events", "--topic", "orders", "--until", str(created_ms - 1))
        assert [e["seen_by"] for e in t.json("events", "--node", "2", "--kind", "node_started")["events"]] == [[2]]

        c.kill(3)
        c.pause(2)
        t = with_default_timeout(fluxmq, f"{c.nodes[2].bootstrap},{c.nodes[1].bootstrap}")
        report = report_when(t, lambda r: "stale" in r and names(r["events"], "quorum_lost"),
                             "--since", str(created_ms))
        assert states(report) == ["ok", "unreachable", "unreachable"] and not report["complete"]
        assert names(report["events"], "topic_deleted") == ["orders"]
        assert report["stale"] and report["view_age_ms"] > 0 and "is stale" in report["notes"][0]
        assert re.findall(r"only node (\d)", str(report["notes"])) == ["2", "3"]

        c.kill(2)
        files = ["--dir", c.nodes[1].log_dirs[0]]
        report_when(t, lambda r: names(r["events"], "topic_deleted"), *files)
        c.kill(1)
        t.refuses(3, "--dir", "events")
        with Path(files[1], "fluxmq-raft.events").open("ab") as file:
            file.write(b"torn")
        report = t.json("events", *files, *files)
        assert names(report["events"], "topic_deleted") == ["orders"] and "damaged" in report["notes"][0]
        t.refuses(1, "metadata.log.dir", "events", "--dir", c.nodes[1].dir)
        t.refuses(2, "did you mean topic_deleted", "events", "--kind", "topic_created,topic_delted")
        t.refuses(2, "later than --until", "events", "--since", "1m", "--until", "1h")
        t.refuses(2, "exclude each other", "events", "--follow", "--until", "1h")
        t.refuses(2, "--topic", "events", "--topic", "x" * 250)


def test_follow(fluxmq, tmp_path):
    out, err = tmp_path / "out", tmp_path / "err"

    def printed():
        return [json.loads(line) for line in out.read_text().split("\n")[:-1]]

    with Cluster(1, fluxmq=fluxmq) as c, out.open("w") as stdout, err.open("w") as stderr:
        c.start()
        t = Tool(fluxmq, c.nodes[1].bootstrap)

        def create(topic):
            c.create(topic, replication_factor=1)
            patiently(lambda: topic in names(printed()), pause=0.1, what=f"--follow prints {topic}")

        with following(t, stdout=stdout, stderr=stderr) as process:
            create("first")
            c.add(2)
            c.start([2])
            create("second")
            c.kill(1)
            c.kill(2)
            patiently(lambda: all(f"only node {i}" in err.read_text() for i in (1, 2)), what="the notes of the outage")
            Path(c.nodes[2].log_dirs[0], "fluxmq-raft.events").unlink(missing_ok=True)
            c.start()
            create("third")
            expected = {e["id"] for e in t.json("events")["events"]}
            patiently(lambda: expected <= {e["id"] for e in printed()}, pause=0.1, what="--follow misses nothing")
            process.send_signal(signal.SIGINT)
            assert process.wait(PATIENCE) == 0
        assert names(printed()) == ["first", "second", "third"]
        assert len({e["id"] for e in printed()}) == len(printed()) and "node 2 is read again" in err.read_text()
        assert "node 2 was full or got lost" in err.read_text()

        with following(t, stdout=subprocess.PIPE) as process:
            assert json.loads(process.stdout.readline())
            process.stdout.close()
            assert process.wait(PATIENCE) == 0
        with open("/dev/full", "w") as full, following(t, stdout=full) as process:
            assert process.wait(PATIENCE) == 1


def test_pages_and_a_dedicated_controller(fluxmq):
    with Cluster(1, fluxmq=fluxmq) as c:
        controller, listener = c.nodes[1], f"CONTROLLER://{c.nodes[1].host}:{c.nodes[1].controller_port}"
        controller.properties.update({"process.roles": "controller", "listeners": listener,
                                      "advertised.listeners": listener})
        broker = c.add(2)
        c.launch()
        broker.wait_ready()
        t, topics = Tool(fluxmq, broker.bootstrap), [f"t{i}" for i in range(300)]
        with broker.connect() as conn:
            for topic in topics:
                create_topics(conn, [Topic(topic)])
        report = report_when(t, lambda r: topics[-1] in names(r["events"]))
        assert names(report["events"]) == topics and states(report) == ["no_listener", "ok"]
        report = report_when(t, lambda r: topics[-1] in names(r["events"]), "--dir", controller.log_dirs[0])
        assert names(report["events"]) == topics and report["events"][0]["seen_by"] == [1]


def test_malformed_calls_and_any_two_tags(fluxmq):
    events, invalid_request = 28027, b"\0\x2a"
    share, not_authorized = 28070, b"\0\x1f"
    tags = map(int, re.findall(r"=\s+(28\d+),", (ROOT / "protocol/wire/own_tags.h").read_text()))
    with Broker(fluxmq=fluxmq) as node, node.start().connect() as conn:
        for call in (b"", b"\xff" * 16 + b"\1\0", bytes(16) + b"\x81\x08" + b"x" * 1024 + b"\0"):
            response = schema.call(conn, "DescribeCluster", 2, {schema.TAGS: {events: call}})
            assert response[schema.TAGS][events].startswith(invalid_request)
        for pair in itertools.combinations(tags, 2):
            request = {schema.TAGS: dict.fromkeys(pair, b"")}
            if share not in pair:
                assert schema.call(conn, "DescribeCluster", 2, request)["ClusterId"]
                continue
            with node.connect() as refused:  # only a broker may send this tag, so the node closes the connection
                assert schema.call(refused, "DescribeCluster", 2, request)[schema.TAGS][share][:2] == not_authorized


def test_rights(fluxmq, tmp_path):
    with SecuredBroker(["guest"], fluxmq=fluxmq) as node:
        admin = Tool(fluxmq, node.start().bootstrap)
        guest = Tool(fluxmq, f"{node.host}:{node.users_port}", *login("guest"))

        def allow(operation, *resource, principal="guest"):
            admin.out("acl", "create", "--allow-principal", principal, "--operation", operation, *resource, "--yes")

        def seen(*words):
            text = guest.out("events", "--json", *words).decode()
            return {word for word in ("mine", "classified", "=7654321", "=8765432", "ANONYMOUS", "stranger")
                    if word in text}

        many = [f"many{i}" for i in range(11)]
        admin.out("topic", "create", "mine", "classified", "--config", "retention.ms=7654321")
        admin.out("topic", "delete", "classified", "--yes")
        with node.connect() as conn:
            create_topics(conn, [Topic(f"classified{i}") for i in range(100)] + [Topic(name) for name in many])
        node.kill()
        node.start()  # So many partitions change that only ten topics get events of their own.
        admin.out("config", "set", "--cluster", "log.retention.ms=8765432", "--yes")
        allow("Read", "--group", "g", principal="stranger")
        guest.refuses(1, "needs Describe on the cluster or on a topic", "events")

        allow("Describe", "--topic", "mine", *(f"--topic={name}" for name in many))
        assert seen() == {"mine"} and "may not describe" in guest.run("events").stderr.decode()
        assert all(e["topics"] or e["kind"] == "history_gap" for e in guest.json("events")["events"])
        summarized = next(name for name in many if b"(includes many" in guest.out("events", "--topic", name))
        assert seen("--topic", summarized) == set()
        for topic in ("classified", "classified39", "never"):
            guest.refuses(1, "needs Describe on the topic", "events", "--topic", topic)
        console = Client(node).log_in("guest")
        assert console.get("events")["events"] == guest.json("events")["events"]
        assert [console.settle("events", **body)[0] for body in ({"topic": "classified"}, {"ageMs": -1})] == [403, 400]
        assert Client(node).settle("events")[0] == 401
        allow("DescribeConfigs", "--topic", "mine")
        assert seen() == {"mine", "=7654321"}
        allow("Describe", "--cluster")
        assert seen() == {"mine", "=7654321", "ANONYMOUS", "stranger"}
        allow("DescribeConfigs", "--cluster")
        assert seen() == {"mine", "=7654321", "ANONYMOUS", "stranger", "=8765432"}

        with node.connect() as conn:
            create_acls(conn, [Acl("stranger", "Read", "Group", "red\x1b[31m\nforged")])
        assert re.search(rb"red[ -~]+forged", admin.out("events"))
        admin.out("debug-bundle", "--output", str(tmp_path / "bundle"))
        with tarfile.open(tmp_path / "bundle") as bundle:
            report = json.load(bundle.extractfile("fluxmq-debug/events.json"))
        assert names(report["events"], "topic_deleted") == ["classified"] and "stranger" not in str(report)


@pytest.mark.slow
@pytest.mark.packages("libfaketime")
def test_a_slow_clock_hides_nothing(fluxmq):
    environment = {"LD_PRELOAD": glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0], "FAKETIME": "-3h",
                   "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    with Broker(fluxmq=fluxmq, environment=environment) as node:
        t = Tool(fluxmq, node.start().bootstrap)
        t.out("topic", "create", "orders")
        report = report_when(t, lambda r: names(r["events"]), "--topic", "orders")
        assert report["events"][0]["time_ms"] < 1000 * (time.time() - 7200) and "behind" in report["notes"][-1]


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_older_nodes(fluxmq, old_fluxmq):
    has_events = b"\n  events " in subprocess.check_output([old_fluxmq, "--help"])
    with Cluster(fluxmq=old_fluxmq) as c:
        c.start()
        t = Tool(fluxmq, c.nodes[2].bootstrap)
        if not has_events:
            t.refuses(1, "older release", "events")
        upgrade(c, 1, fluxmq)
        c.create("orders")
        report = report_when(t, lambda r: names(r["events"]) == ["orders"])
        assert states(report) == ["ok"] + 2 * ["ok" if has_events else "too_old"]
