"""A group may repeat records, and never skips any (Y7, Y14, Y15).

The group "app" turns each record of the topic "in" into one of the topic "out". Site A is the first source.
"""

import contextlib
import os
import shutil
import subprocess

import pytest

from tests.cluster.links.go_back_test import run
from tests.cluster.links.rounds_test import commit, noted
from tests.support.harness.checks import check
from tests.support.harness.cluster_links import PATIENCE, Link, group_offsets, produce, two_clusters
from tests.support.harness.wait import check_soon
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire

INPUT = ("in", 1)


def at(site, group="app"):
    return group_offsets(site, group).get(INPUT)


def process(site, start, end, output="out"):
    produce(site, output, [b"result"] * (end - start))
    commit(site, "app", {INPUT: end})


def counts(document, kind):
    return {row["name"]: row["count"] for row in document[kind]}


def planned(link, kind):
    """The groups that the plan of a failover names."""
    return counts(link.json("failover", "--dry-run"), kind)


def restart(site):
    for node in list(site.nodes):
        site.stop(node)
    site.start()


@contextlib.contextmanager
def application(fluxmq, target_nodes=1):
    """Both sites have 100 input records, of which 20 are processed."""
    with two_clusters(fluxmq, target_nodes=target_nodes) as (a, b):
        a.create("in", partitions=2, replication_factor=1)
        a.create("out", replication_factor=1)
        produce(a, "in", [b"input"] * 100, partition=1)
        process(a, 0, 20)
        link = Link(b, a).create("--groups", ".*")
        check_soon(lambda: at(b) == 20, "the offset is copied", PATIENCE)
        yield a, b, link


def wait_held(link, records):
    return link.wait(lambda d: counts(d, "groups_held").get("app") == records, f"{records} records are held back")


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_paused_output_and_a_staged_move(fluxmq, nodes):
    with application(fluxmq, nodes) as (a, b, link):
        link.json("pause", "out")
        commit(a, "reader", {INPUT: 50})
        check_soon(lambda: at(b, "reader") == 50, "a paused mirror that lacks nothing holds nothing up", PATIENCE)

        process(a, 20, 100)
        commit(a, "reader", {INPUT: 5})
        commit(a, "new", {INPUT: 70})
        check_soon(lambda: at(b, "reader") == 5, "a rewind is copied at once", PATIENCE)
        check_soon(lambda: at(b, "new") is not None, "a new group gets an offset", PATIENCE)
        check((at(b), at(b, "new")) == (20, 0), "no offset runs ahead of the paused output")
        check(noted("offsets_waits", "out", "paused")(wait_held(link, 80)), "the link says what it waits for")

        link.json("promote", "in", "--yes")
        check(at(b) == 100, "a promotion takes the last offsets")
        a.stop(1)
        restart(b)
        check(planned(link, "groups_without_output") == {"app": 80, "new": 70}, "a failover names the groups")
        a.start()
        link.json("resume", "out")
        link.wait(lambda d: not d["groups_without_output"], "the finding ends when the output has arrived")


def test_output_that_is_failed_over_or_in_its_first_copy(fluxmq):
    with application(fluxmq) as (a, b, link):
        link.json("failover", "out", "--yes")
        process(a, 20, 30)
        wait_held(link, 10)
        check(at(b) == 20, "output beyond a cut holds the offset back")
        link.json("alter", "--topics", "in|late", "--throttle", "1000")
        check_soon(lambda: at(b) == 30, "a topic that the pattern leaves out holds nothing up", PATIENCE)

        link.json("pause")
        a.create("late", replication_factor=1)
        for _ in range(40):
            produce(a, "late", [bytes(500000)])
        process(a, 30, 60, "late")
        link.json("resume")
        wait_held(link, 30)
        check(at(b) == 30, "a first copy holds the offset back")


@pytest.mark.slow
def test_output_that_is_copied_anew(fluxmq):
    with application(fluxmq) as (a, b, link):
        for _ in range(40):
            produce(a, "out", [bytes(500000)])
        link.wait_caught_up(["out"])
        link.json("alter", "--throttle", "1000")
        b.ask(lambda conn: wire.delete_topics(conn, ["out"]))
        link.wait(lambda d: counts(d, "groups_without_output") == {"app": 20}, "the group is named")
        link.json("alter", "--throttle", "0")
        link.wait(lambda d: not d["groups_without_output"], "the finding ends with the first copy")


@pytest.mark.parametrize("state", ["stopped", "paused"])
def test_a_restored_source_gives_no_offsets(fluxmq, tmp_path, state):
    with application(fluxmq) as (a, b, link):
        folder = a.nodes[1].log_dirs[0]
        a.stop(1)
        subprocess.run(["cp", "-a", "--sparse=always", folder, tmp_path / "backup"], check=True)
        a.start()
        produce(a, "in", [b"unread"] * 50, partition=1)
        link.wait_caught_up(["in"])
        if state == "paused":
            link.json("pause", "in")
        a.stop(1)
        shutil.rmtree(folder)
        subprocess.run(["mv", tmp_path / "backup", folder], check=True)
        a.start()
        produce(a, "in", [b"other"] * 50, partition=1)
        commit(a, "app", {INPUT: 150})
        link.wait_state("in", state)
        wait_held(link, 130)
        link.json("failover", "--yes")
        check(at(b) == 20, "the group reads the records that only the mirror has", at(b))


@pytest.mark.parametrize("order", [("in", "out"), pytest.param(("out", "in"), marks=pytest.mark.slow)])
def test_a_truncating_reversal_rewinds_the_groups(fluxmq, tmp_path, order):
    with application(fluxmq) as (a, b, link):
        link.json("failover", "--yes")
        process(a, 20, 100)
        commit(a, "only-in-a", {INPUT: 40})
        process(b, 20, 60)
        restart(b)

        back = Link(a, b, "new").create("--groups", ".*")
        back.json("pause")
        results = {topic: back.json("reverse", topic, "--truncate", "--save", str(tmp_path / "lost.json"), "--yes")
                   for topic in order}
        named = counts(results["out"], "groups_not_rewound")
        check(named == ({"app": 100, "only-in-a": 40} if order[0] == "out" else {}),
              "the plan names the groups whose input stays writable", named)
        check(at(a) == 20, "the group has the offset that B had at its failover", at(a))
        check(at(a, "only-in-a") == 0, "a group that B never had goes back to the start")
        back.json("resume")
        check_soon(lambda: at(a) == 60, "B's present offset follows its output", PATIENCE)
        check(at(a, "only-in-a") == 0, "the link does not remove an offset that its source never had")


@pytest.mark.slow
@pytest.mark.old_release(13)
@pytest.mark.parametrize("raises_level", [True, False])
def test_a_reversal_from_a_site_with_the_old_release(fluxmq, old_fluxmq, tmp_path, raises_level):
    with application(old_fluxmq) as (a, b, link):
        link.json("failover", "--yes")
        process(a, 20, 100)
        a.nodes[1].binary = os.path.abspath(fluxmq)
        restart(a)
        if raises_level:
            run(a, "feature", "upgrade", "--yes")
        back = Link(a, b, "new").create("--groups", ".*")
        back.json("pause")
        back.json("reverse", "--truncate", "--save", str(tmp_path / "lost.json"), "--yes")
        found = at(a), planned(back, "groups_ahead")
        check(found == ((0, {}) if raises_level else (100, {"app": 100})), "the group is rewound, or named", found)
        back.json("resume")
        check_soon(lambda: at(a) == 20, "a round copies B's offset", PATIENCE)
        commit(a, "app", {INPUT: 50})
        back.wait(lambda d: counts(d, "groups_ahead") == {"app": 30}, "a local commit is named at either level")


def test_output_in_a_topic_that_both_sites_have(fluxmq):
    with application(fluxmq) as (a, b, link):
        b.create("both", replication_factor=1)
        a.create("both", replication_factor=1)
        process(a, 20, 30, "both")
        link.wait(lambda d: counts(d, "groups_without_output") == {"app": 30}, "the group is named")
        check(at(b) == 30, "such a topic holds no offset back")


def test_offsets_that_vanish_at_the_source(fluxmq):
    with application(fluxmq) as (a, b, link):
        commit(a, "deleted", {INPUT: 1})
        commit(a, "lost", {INPUT: 2})
        link.wait(lambda d: [g["state"] for g in d["groups"]] == ["copied"] * 3, "the groups are copied")
        a.ask(lambda conn: groups.delete(conn, "deleted"))
        check_soon(lambda: at(b, "deleted") is None, "a deletion is followed", PATIENCE)

        link.json("pause")
        a.ask(lambda conn: groups.delete(conn, "lost"))
        restart(a)  # To the link, this looks like a backup without the group.
        process(a, 20, 21)
        link.json("resume")
        check_soon(lambda: at(b) == 21, "the rounds go on", PATIENCE)
        check(at(b, "lost") == 2, "an offset that has vanished across a break stays")

        a.ask(lambda conn: wire.delete_topics(conn, ["in"]))
        link.wait_state("in", "stopped")
        commit(a, "reader", {("out", 0): 3})
        check_soon(lambda: group_offsets(b, "reader") == {("out", 0): 3}, "a deleted topic holds nothing up", PATIENCE)
        check(at(b) == 21, "its offsets stay with its records")


def test_the_plans_name_a_local_commit_that_is_ahead(fluxmq):
    with application(fluxmq) as (a, b, link):
        commit(b, "app", {INPUT: 90})
        commit(b, "only-in-b", {INPUT: 90})
        process(a, 20, 30)
        link.wait(lambda d: counts(d, "groups_ahead") == {"app": 60}, "the distance follows the source")
        text = link.run("promote", "--dry-run").stdout
        check("app" in text and "60 records" in text, "the plan of a promotion names the group", text)
        a.stop(1)
        commit(b, "app", {INPUT: 100})
        restart(b)
        check(planned(link, "groups_ahead") == {"app": 70}, "it needs no source, and survives a restart")
        commit(b, "app", {INPUT: 30})
        check(planned(link, "groups_ahead") == {}, "a reset ends the finding")
