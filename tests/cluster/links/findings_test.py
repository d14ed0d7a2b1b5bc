"""Unknown is not zero (Y19): what a link reports, and that it outlasts the source, the coordinator and a restart."""

import subprocess
import time

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import PATIENCE, QUICK_ROUNDS, Link, end_offsets, produce, two_clusters
from tests.support.harness.wait import eventually
from tests.support.harness.wire import acls

TEN = [b"record"] * 10


def run(cluster, words):
    return subprocess.run([cluster.nodes[1].binary, *words.split(), "--bootstrap", cluster.bootstrap],
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE, check=False)


def must(cluster, words):
    done = run(cluster, words)
    assert done.returncode == 0, done
    return done.stdout


def status_says(cluster, code, *texts):
    def says():
        done = run(cluster, "status")
        return done.returncode == code and all(text in done.stdout for text in texts)
    assert eventually(says, PATIENCE, 0.2), run(cluster, "status").stdout


def counts(description, kind):
    return {finding["name"]: finding["count"] for finding in description[kind] if not finding["harmless"]}


def fill(cluster, *topics, partitions=1):
    for topic in topics:
        cluster.create(topic, partitions, replication_factor=1)
        for p in range(partitions):
            produce(cluster, topic, TEN, p)


def lose_source_and_restart(link):
    link.source.kill(1)
    link.wait(lambda d: d["state"] == "unreachable", "the link notices the loss")
    link.target.create("barrier", replication_factor=1)  # the Raft log has the round's command before this one
    for node in link.target.running():
        link.target.kill(node)
    link.target.start()
    return link.wait(lambda d: d["state"] == "unreachable" and
                     all(p["end_offset"] is not None for t in d["topics"] for p in t["partitions"]), "it is back")


def test_losses_outlast_the_source_and_a_restart(fluxmq):
    with two_clusters(fluxmq, target_nodes=3) as (source, target):
        fill(source, "behind", "idle", "skips", "taken", "trimmed", "_schemas", partitions=2)
        must(source, "topic delete-records trimmed --partition 0 --before-offset 10 --yes")
        target.create("taken")
        link = Link(target, source).create()
        link.wait(lambda d: d["lag"] == 0 and [t["has_caught_up"] for t in d["topics"]] == [True] * 4, "all is copied")
        paused_ms = time.time() * 1000
        link.json("pause", "behind", "skips")
        link.wait(lambda d: all(p["lag_ms"] for t in d["topics"] if t["name"] in ("behind", "skips")
                                for p in t["partitions"]), "all leaders have paused")
        written_ms = time.time() * 1000
        for p in range(2):
            produce(source, "behind", TEN, p)
            produce(source, "skips", TEN, p)
            must(source, f"topic delete-records skips --partition {p} --before-offset 20 --yes")
        link.json("resume", "skips")
        link.wait(lambda d: d["topics"][0]["lag"] == 20, "the rounds see the backlog of a paused mirror")
        link.wait_caught_up(["skips"])
        link.wait(lambda d: d["last_round_time_ms"] > written_ms + 1000, "a later round has found `idle` complete")

        found = lose_source_and_restart(link)
        assert counts(found, "not_mirrored") == {"taken": None}
        assert counts(found, "skipped") == {"skips": 20}
        found = link.wait(lambda d: d["lag_at_least"] == 20, "the backlog is still known")
        assert [(t["lag"], t["lag_is_exact"]) for t in found["topics"]] == [(None, False)] * 4
        plan = {t["name"]: t for t in link.json("failover", "--dry-run")["topics"]}
        assert plan["behind"]["complete_time_ms"] <= written_ms and plan["idle"]["complete_time_ms"] >= paused_ms
        printed = must(target, "link failover old --yes")
        assert all(text in printed for text in ("taken", ">=20", "20 offsets before they were copied")), printed
        status_says(target, 1, "taken: it is not mirrored", "skips: it has skipped", "at least 20 offsets beyond")
        coordinator = target.nodes[link.describe()["coordinator"]]
        assert coordinator.metric('fluxmq_link_findings{link="old",kind="skipped"}') == 1

        assert link.run("acknowledge").returncode == 1
        assert link.json("acknowledge", "skips", "--yes")["applied"]
        assert [counts(link.describe(), kind) for kind in ("skipped", "not_mirrored")] == [{}, {"taken": None}]
        link.json("acknowledge", "--yes")
        status_says(target, 0, "not checked since")


def test_a_source_that_is_still_written_to(fluxmq):
    with two_clusters(fluxmq) as (source, target):
        topics = ["deleted", "grown", "recreated", "written"]
        fill(source, *topics)
        link = Link(target, source).create()
        link.wait_caught_up(topics)
        link.json("failover", "--yes")
        must(source, "topic delete deleted recreated --yes")
        link.wait(lambda d: len(d["not_watched"]) == 2, "the link sees the deletions")
        status_says(target, 0, "all is well")

        fill(source, "recreated")
        must(source, "topic alter grown --partitions 2 --yes")
        produce(source, "grown", TEN[:2], 1)
        produce(source, "written", TEN[:3])
        wanted = {"grown": 2, "recreated": 10, "written": 3}
        link.wait(lambda d: counts(d, "beyond_cut") == wanted, "all three are found")
        link.json("acknowledge", "--yes")
        link.wait(lambda d: counts(d, "beyond_cut") == wanted, "what is still true is reported again")
        link.json("pause")
        status_says(target, 1, "it is paused", "not checked since", "in a recreated topic")
        link.json("resume")
        assert counts(lose_source_and_restart(link), "beyond_cut") == wanted


def test_two_opposite_links_are_well(fluxmq):
    with two_clusters(fluxmq) as (a, b):
        fill(a, "orders", "_schemas")
        forth = Link(b, a).create()
        forth.wait_caught_up(["orders"])
        back = Link(a, b, "new").create()
        for promoted, reversed_ in ((forth, back), (back, forth)):
            promoted.json("failover", "--yes")
            produce(promoted.target, "orders", TEN)
            reversed_.json("reverse", "--yes")
            reversed_.wait_caught_up(["orders"])
            for site in (a, b):
                status_says(site, 0, "all is well")


def test_local_changes_count_without_the_source(fluxmq):
    with two_clusters(fluxmq) as (source, target):
        fill(source, "dropped", "excluded", "orders")
        target.create("excluded", replication_factor=1)
        link = Link(target, source).create()
        link.wait_caught_up(["dropped", "orders"])
        link.json("pause")
        must(target, "topic delete dropped --yes")
        link.wait(lambda d: set(counts(d, "not_mirrored")) == {"dropped", "excluded"}, "both are named", 30)
        source.kill(1)
        link.json("resume")
        link.json("alter", "--exclude-topics", "excluded")
        link.wait(lambda d: d["state"] == "unreachable", "a round has the new pattern")
        assert set(counts(link.json("failover", "--dry-run"), "not_mirrored")) == {"dropped"}


def test_a_new_coordinator_knows_what_a_reversed_topic_lacks(fluxmq):
    with two_clusters(fluxmq, source_nodes=3) as (a, b):
        a.create("orders")
        produce(a, "orders", TEN)
        produce(a, "orders", TEN)
        forth = Link(b, a).create()
        forth.wait_caught_up(["orders"])
        forth.json("failover", "--yes")
        must(a, "topic delete-records orders --partition 0 --before-offset 10 --yes")
        back = Link(a, b, "new").create()
        back.json("reverse", "--yes")
        back.wait(lambda d: counts(d, "starts_later") == {"orders": 10}, "the old records are named")
        b.kill(1)
        first = back.wait(lambda d: d["state"] == "unreachable", "the link notices the loss")["coordinator"]
        a.stop(first)
        back.wait(lambda d: d["state"] == "unreachable" and d["coordinator"] != first, "another node has had a round")
        assert counts(back.json("failover", "--dry-run"), "starts_later") == {"orders": 10}


def test_a_silent_source_is_not_well_after_a_restart(fluxmq):
    with two_clusters(fluxmq) as (source, target):
        fill(source, "orders")
        Link(target, source).create().wait_caught_up(["orders"])
        target.stop(1)
        source.pause(1)
        target.start()
        assert end_offsets(target, "orders") == [10]
        done = run(target, "status")
        source.resume(1)
        assert done.returncode == 1, done.stdout
        status_says(target, 0, "all is well")


def test_an_acl_that_locks_the_link_out_is_no_deletion(fluxmq):
    rules = {"authorizer.class.name": acls.AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    with two_clusters(fluxmq, source_properties=rules) as (source, target):
        fill(source, "deleted", "orders")
        link = Link(target, source).create()
        link.wait_caught_up(["deleted", "orders"])
        link.json("failover", "--yes")
        must(source, "topic delete deleted --yes")
        must(source, "acl create --allow-principal User:shop --operation Write --topic orders")
        link.wait(lambda d: len(d["not_watched"]) == 2, "the source lists neither topic")
        assert run(target, "status").returncode == 1
        assert set(counts(link.describe(), "hidden_at_source")) == {"orders"}
        link.json("alter", "--exclude-topics", "orders")
        link.wait(lambda d: d["state"] == "running", "a round has the new pattern")
        status_says(target, 0, "all is well")


@pytest.mark.parametrize("is_export", [True, False])
def test_a_source_topic_with_the_name_of_the_offset_export(fluxmq, is_export):
    """The source's own export describes the source. Any other topic with that name has records that are missing."""
    export = {"offsets.export.topic": "commits"}
    with two_clusters(fluxmq, source_properties=export if is_export else {}, target_properties=export) as (a, b):
        fill(a, "orders", *([] if is_export else ["commits"]))
        assert eventually(lambda: a.partitions(["commits"]), PATIENCE, 0.1)
        link = Link(b, a).create()
        link.wait(lambda d: d["state"] == "running", "a round has ended")
        status_says(b, *((0, "all is well") if is_export else (1, "commits: it is not mirrored")))


@pytest.mark.slow
@pytest.mark.old_release(13)
def test_findings_through_an_upgrade(fluxmq, old_fluxmq):
    with Cluster(1, fluxmq=old_fluxmq) as source, Cluster(3, QUICK_ROUNDS, fluxmq=old_fluxmq) as target:
        source.start()
        target.start()
        fill(source, "orders", "_schemas", partitions=3)
        link = Link(target, source).create()
        for node in target.nodes.values():
            node.binary = fluxmq  # for the commands, and for the node's next start
        for node in target.nodes:
            link.wait(lambda d: d["state"] == "running" and d["lag"] == 0, "the mirror is in step")
            assert [finding["harmless"] for finding in link.describe()["not_mirrored"]] == [True]
            status_says(target, 0, "lag: 0 records")
            target.stop(node)
            target.start([node])
        status_says(target, 0, "lag: 0 records")
        target.create("taken")
        fill(source, "taken")
        status_says(target, 1, "taken: it is not mirrored")
        source.kill(1)
        status_says(target, 1, "taken: it is not mirrored", "the source is unreachable")
        refused = link.run("acknowledge", "--yes")
        assert refused.returncode == 1 and "level 15" in refused.stderr, refused
        must(target, "feature upgrade --yes")
        assert eventually(lambda: link.run("acknowledge", "--yes") and not counts(link.describe(), "not_mirrored"),
                          PATIENCE, 0.2)


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_a_quota_of_kafka_hides_no_backlog(fluxmq, kafka):
    with two_clusters(fluxmq, kafka=kafka) as (source, target):
        fill(source, "orders")
        subprocess.run([fluxmq, "quota", "set", "--client-defaults", "consumer_byte_rate=20000",
                        "--bootstrap", source.bootstrap], check=True, timeout=PATIENCE)
        link = Link(target, source).create()
        link.wait_caught_up(["orders"])
        for _ in range(10):
            produce(source, "orders", [bytes(10000)] * 30)
        written_ms = time.time() * 1000
        link.wait(lambda d: d["lag"] == 310 - end_offsets(target, "orders")[0] > 0, "the lag is the backlog")
        assert (link.json("failover", "--dry-run")["topics"][0]["complete_time_ms"] or 0) < written_ms
