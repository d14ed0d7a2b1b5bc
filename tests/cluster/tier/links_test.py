"""Cluster links whose source, mirror or both are tiered. All clusters share one store, under their own prefixes."""

import json

import pytest

from tests.cluster.links.go_back_test import begin, end, refusal
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, LATEST_TIERED, S3
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import QUICK_ROUNDS, Link, produce
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

# With this local retention, an idle partition soon has no local record.
EAGER = {"remote.storage.enable": "true", "local.retention.ms": "100", "file.delete.delay.ms": "0"}


@pytest.fixture
def site(start_tiered):
    return lambda name, nodes=1: start_tiered(nodes, {**QUICK_ROUNDS, f"{S3}prefix": name,
                                                      "default.replication.factor": nodes})


def alter(cluster, topic, configs):
    done = cluster.cli("topic", "alter", topic, "--yes", *(f"--config={key}={value}" for key, value in configs.items()))
    assert done.returncode == 0, done.stderr


def await_empty_disk(cluster, topic="t"):
    end_offset = cluster.offset(topic, wire.LATEST)
    patiently(lambda: cluster.offset(topic, EARLIEST_LOCAL) == end_offset, what=f"an empty local log of {topic}")


def await_start(cluster, offset):
    patiently(lambda: cluster.offset("t", wire.EARLIEST) == offset, what=f"the start offset {offset}")


def await_problem(link, text):
    link.wait(lambda d: any(text in (t["problem"] or "") for t in d["topics"]), f"the problem '{text}'")
    assert link.topics()["t"]["state"] == "mirroring"


def delete_records(cluster, offset):
    cluster.on_leader("t", 0, lambda conn: wire.delete_records(conn, [("t", [(0, offset)])]))
    await_start(cluster, offset)


def values(cluster, offset=0, topic="t"):
    """What a read_committed consumer gets."""
    done = cluster.cli("consume", topic, "--partition", "0", "--offset", str(offset), "--until-end")
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


def tiered_mirror(a, b, *first_values):
    """Gives A the topic t with a batch for each value, and B a mirror of it whose records are all in the bucket."""
    a.create("t", replication_factor=1)
    for value in first_values:
        produce(a, "t", [value])
    link = Link(b, a).create("--topics", "t")
    link.wait_caught_up(["t"])
    alter(b, "t", EAGER)
    await_empty_disk(b)
    return link


def test_a_cluster_without_a_store_mirrors_a_tiered_source_from_its_start(fluxmq, site, bucket):
    a = site("a")
    a.create_tiered("t")
    end_offset = a.fill("t", mib=2.5)
    assert a.wait_offloaded("t") > 8
    delete_records(a, 8)
    with Cluster(1, QUICK_ROUNDS, fluxmq=fluxmq) as b:
        b.start()
        bucket.deny("GET", r"\.data$")
        link = Link(b, a).create("--topics", "t")
        await_problem(link, "refuses to serve the partition")
        described = link.describe()
        assert described["lag"] != 0 and not described["skipped"]
        assert described["topics"][0]["partitions"][0]["end_offset"] == 0
        assert link.run("promote", "--yes", "--timeout", "2s").returncode != 0

        bucket.heal()
        link.wait_caught_up(["t"])
        with b.nodes[1].connect() as conn:
            (copied,) = wire.fetch(conn, [("t", [(0, 8)])])
        assert wire.split_batches(copied.records)[0].crc == a.written["t", 0][8]
        (partition,) = link.topics()["t"]["partitions"]
        assert (partition["start_offset"], partition["end_offset"]) == (8, end_offset)
        link.json("promote", "--yes")


def test_a_tiered_mirror_follows_the_start_of_its_source(site):
    a, b = site("a"), site("b")
    link = tiered_mirror(a, b, b"0", b"1", b"2", b"3")
    assert link.topics()["t"]["partitions"][0]["start_offset"] == b.offset("t", wire.EARLIEST) == 0
    delete_records(a, 2)
    await_start(b, 2)
    assert values(b, 2) == ["2", "3"]

    # The source deletes records that the mirror lacks.
    link.json("pause")
    produce(a, "t", [b"4", b"5"])
    produce(a, "t", [b"6"])
    delete_records(a, 6)
    link.json("resume")
    link.wait_caught_up(["t"])
    await_empty_disk(b)
    assert (b.offset("t", wire.EARLIEST), values(b, 6)) == (6, ["6"])
    assert [finding["count"] for finding in link.wait(lambda d: d["skipped"], "the skip")["skipped"]] == [2]
    assert b.cli("tier", "status").returncode == 0

    link.json("acknowledge", "--yes")
    produce(a, "t", [b"7"])
    link.wait_caught_up(["t"])
    await_empty_disk(b)
    delete_records(a, 7)
    link.json("promote", "--yes")
    assert b.offset("t", wire.EARLIEST) == 7
    assert (produce(b, "t", [b"8"]), values(b, 7)) == (8, ["7", "8"])


def test_a_mirror_without_local_records_is_compared_through_the_bucket(site, bucket):
    a, b = site("a"), site("b")
    link = tiered_mirror(a, b, b"0", b"1")
    link.json("pause")
    bucket.deny("GET", r"^b/.*\.data$")
    produce(a, "t", [b"2"])
    link.json("resume")
    await_problem(link, "this cluster's tiered storage")
    assert b.offset("t", wire.LATEST) == 2
    bucket.heal()
    link.wait_caught_up(["t"])
    assert not link.wait(lambda d: d["lag"] == 0, "no lag")["not_compared"]

    # The source loses its last record, and takes another one at that offset in the same leader epoch.
    await_empty_disk(b)
    link.json("pause")
    assert a.stop(1) == 0
    (segment,) = (path for path in a.nodes[1].segments() if "/t-0/" in str(path))
    with open(segment, "r+b") as file:
        stored = file.read(4096)
        last = len(wire.encode_batch([(None, b"0", ())])) * 2
        other = wire.encode_batch([(None, b"x", ())])
        file.seek(last)
        file.write(stored[last:last + 16] + other[16:])
    a.start()
    link.json("resume")
    assert "record at offset 2 differs" in link.wait_state("t", "stopped")["reason"]
    assert values(b) == ["0", "1", "2"]


def test_going_back_with_cuts_in_the_buckets(site, bucket, tmp_path):
    a, b = site("a"), site("b")
    topics = ["t", "uploaded", "local", "copied"]
    for topic in topics:
        a.create(topic, replication_factor=1, configs=EAGER)
        produce(a, topic, [b"old"])
        await_empty_disk(a, topic)
    alter(a, "local", {"local.retention.ms": "3600000"})
    torn = begin(a, "torn", "local", b"torn")
    link = Link(b, a).create()
    link.wait_caught_up(topics)
    link.json("failover", "--yes")
    end(a, torn, True)
    produce(a, "uploaded", [b"surplus"])
    patiently(lambda: a.offset("uploaded", LATEST_TIERED) == 1, what="the upload of the surplus")
    for topic in topics:
        alter(b, topic, EAGER)
        produce(b, topic, [b"new"])
        await_empty_disk(b, topic)

    back = Link(a, b, "new").create("--topics", "t|uploaded|local")
    bucket.deny("GET", r"^b/.*\.data$")
    briefly = ["--timeout", "3s", "--yes"]
    assert "tiered storage" in refusal(link, "copy-back", "copied", "--to", a.bootstrap, *briefly)
    assert "tiered storage" in refusal(back, "reverse", "t", *briefly)
    assert not back.topics()
    bucket.heal()

    link.json("copy-back", "copied", "--to", a.bootstrap, "--yes")
    assert values(a, topic="copied") == ["old", "new"]

    saved = tmp_path / "lost.json"
    truncate = ["--truncate", "--save", str(saved), "--quiet-time", "100ms", "--yes"]
    assert "tiered storage holds records above the cut" in refusal(back, "reverse", "uploaded", *truncate)
    assert produce(a, "uploaded", [b"still writable"]) == 2
    back.json("reverse", "t", "local", *truncate)
    assert [(r["topic"], r["value"]) for r in map(json.loads, saved.read_text().splitlines())] == [("local", "torn")]
    back.wait_caught_up(["t", "local"])
    assert values(a) == values(a, topic="local") == ["old", "new"]


def test_a_tiered_mirror_of_a_topic_that_becomes_compacted_is_not_promoted(site):
    a, b = site("a"), site("b")
    link = tiered_mirror(a, b, b"0")
    alter(a, "t", {"cleanup.policy": "compact"})
    link.wait(lambda d: "could not" in json.dumps(d["topic_warnings"]), "the refusal of the config")
    assert "configs have not been copied" in refusal(link, "promote", "--yes", "--timeout", "5s")
    link.wait_state("t", "mirroring")


def test_a_node_stops_while_its_comparison_waits_for_the_store(site, bucket):
    a, b = site("a"), site("b")
    link = tiered_mirror(a, b, b"0")
    link.json("pause")
    bucket.hang("GET", r"^b/.*\.data$")
    link.json("resume")
    patiently(lambda: bucket.held, what="a download that hangs")
    assert b.stop(1) == 0


@pytest.mark.slow
def test_a_source_whose_store_hangs_is_not_well(site, bucket):
    a, b = site("a"), site("b")
    a.create_tiered("t")
    end_offset = a.fill("t", mib=2.5)
    a.wait_offloaded("t")
    bucket.hang("GET", r"\.data$")
    link = Link(b, a).create("--topics", "t")
    await_problem(link, "does not send them")
    assert link.describe()["lag_at_least"] == end_offset
    bucket.heal()
    link.wait_caught_up(["t"])
    b.written = a.written
    b.check_readable("t")


@pytest.mark.slow
def test_the_leaders_of_a_tiered_mirror_change(site):
    a, b = site("a"), site("b", 3)
    link = tiered_mirror(a, b, b"first")
    b.written = a.written
    for skips in (False, True, False, True):
        link.json("pause")
        start = a.fill("t", mib=0.5)
        a.fill("t", mib=0.5)
        delete_records(a, start if skips else a.offset("t", wire.EARLIEST) + 1)
        link.json("resume")
        await_start(b, a.offset("t", wire.EARLIEST))
        leader = b.leader("t")
        b.kill(leader)
        patiently(lambda old=leader: b.leader("t") not in (old, -1), what="another leader")
        link.wait_caught_up(["t"])
        await_empty_disk(b)
        b.start([leader])
        b.wait_in_sync(["t"])
        b.check_readable("t", start=a.offset("t", wire.EARLIEST))
    assert b.cli("tier", "status").returncode == 0
    link.json("acknowledge", "--yes")
    link.json("promote", "--yes")
    b.fill("t", mib=0.1)
    b.check_readable("t", start=a.offset("t", wire.EARLIEST))
