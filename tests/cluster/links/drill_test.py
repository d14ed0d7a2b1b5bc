"""A drill that is ended in part, in the wrong order or with both links in place (Y7, Y16, Y19)."""

from tests.cluster.links.deletions_test import add_topics, delete_topic, names, settle, sites
from tests.cluster.links.go_back_test import commit
from tests.support.harness.cluster_links import PATIENCE, Link, group_offsets, produce
from tests.support.harness.wait import eventually


def test_a_deleted_topic_that_the_source_still_writes_is_missing(fluxmq):
    with sites(fluxmq) as (a, b):
        add_topics(a, "in", "out", "idle")
        commit(a, "app", "in", 1)
        link = Link(b, a).create("--groups", ".*")
        assert eventually(lambda: group_offsets(b, "app") == {("in", 0): 1}, PATIENCE, 0.1)
        link.wait_caught_up(["in", "out", "idle"])
        link.json("failover", "out", "idle", "--yes")
        delete_topic(b, "out")
        delete_topic(b, "idle")
        assert not settle(link)["not_mirrored"]

        b.stop(1)
        produce(a, "in", [b"new"])
        produce(a, "out", [b"new"])
        commit(a, "app", "in", 2)
        b.start([1])
        assert [(note["name"], note["count"]) for note in settle(link)["not_mirrored"]] == [("out", 1)]
        assert link.run("promote", "--yes").returncode == 1

        add_topics(b, "out")  # A forgotten test producer would do that.
        found = settle(link)
        assert names(found, "not_mirrored") == names(found, "offsets_waits") == ["out"]
        assert group_offsets(b, "app") == {("in", 0): 1}

        delete_topic(b, "out")
        link.json("recopy", "out", "--yes")
        assert eventually(lambda: group_offsets(b, "app") == {("in", 0): 2}, PATIENCE, 0.1)
        assert link.json("promote", "--yes")["complete"]


def test_the_active_site_is_not_told_to_delete_its_topic(fluxmq):
    with sites(fluxmq) as (a, b):
        add_topics(a, "live", "other")
        forth = Link(b, a).create()
        forth.wait_caught_up(["live", "other"])
        forth.json("failover", "--yes")
        back = Link(a, b, "new").create()
        back.json("reverse", "--yes")
        back.json("failover", "--yes")
        forth.json("reverse", "other", "--yes")
        delete_topic(a, "live")
        back.json("recopy", "--yes")
        back.wait_caught_up(["live"])
        assert not settle(forth)["topics_only_here"]


def test_commands_in_the_wrong_order_claim_nothing(fluxmq):
    with sites(fluxmq) as (a, b):
        add_topics(a, "tested", "other")
        link = Link(b, a).create()
        link.wait_caught_up(["tested", "other"])
        assert "standby" in Link(a, b, "new").run("create", "--source", b.bootstrap, "--topics", ".*").stdout
        link.json("failover", "tested", "--yes")
        assert "1 topic is unrelated" in link.run("reverse", "--yes").stdout
        assert "1 topic is still promoted" in link.run("recopy", "--yes").stderr
        assert [link.run("recopy", name, "--yes").returncode for name in ("tested", "misspelt", "other")] == [1, 1, 0]

        link.json("pause")
        delete_topic(b, "tested")
        assert "paused" in link.run("recopy", "tested", "--yes").stderr
        link.json("resume")
        link.wait_caught_up(["tested"])
