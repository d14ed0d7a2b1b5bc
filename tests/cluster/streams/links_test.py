"""Streams groups at both ends of a cluster link."""

import json

import pytest

from tests.cluster.operations.tool import Tool, ToolForKafka
from tests.cluster.streams.commands_test import CHANGELOG, PLAN, PROPERTIES, REPARTITION, commit, create_sources
from tests.support.harness.cluster import Cluster
from tests.support.harness.cluster_links import Link, group_offsets, produce, two_clusters
from tests.support.harness.scripted_broker import ScriptedBroker
from tests.support.harness.wait import patiently
from tests.support.harness.wire.streams import Member, settle

TOPICS = ["orders", "refunds", REPARTITION, CHANGELOG]


def warnings(here: Tool, source: Cluster, *words: str) -> list[str]:
    """The texts of the findings of `fluxmq link check` about the streams group."""
    done = here.run("link", "check", "--source", source.bootstrap, "--groups", ".*", *words, "--json")
    found = [f for f in json.loads(done.stdout)["findings"] if f["check"] == "streams_group"]
    assert all((f["severity"], f["names"]) == ("warning", ["app"]) for f in found)
    return [f["text"] for f in found]


def wait_for_offset(cluster: Cluster, offset: int) -> None:
    patiently(lambda: group_offsets(cluster, "app").get(("orders", 0)) == offset, 120, 0.1, f"the offset {offset}")


def move(there: Tool, source: Cluster, target: Cluster) -> Link:
    """The application moves to the target, with the offset 6."""
    here = Tool(there.binary, target.bootstrap)
    create_sources(there)
    with Member(source, "app", PLAN) as member:
        settle([member])
        commit(member, {("orders", 0): 4})
        assert warnings(here, source) == warnings(here, source, "--topics", "unrelated") == []
        (warning,) = warnings(here, source, "--exclude-topics", CHANGELOG)
        assert "without their state" in warning
        there.out("config", "set", "--group", "app", "streams.num.standby.replicas=1")
        (warning,) = patiently(lambda: warnings(here, source), what="a warning of the configs")
        assert "configs of their own" in warning

        link = Link(target, source).create("--groups", ".*")
        wait_for_offset(target, 4)
        settle([member])
        commit(member, {("orders", 0): 6})
    link.wait_caught_up(TOPICS)
    link.json("promote", "--yes")
    with Member(target, "app", PLAN) as member:
        settle([member])
        (group,) = here.json("group", "describe", "app")
        assert (group["type"], group["lag"], len(member.active)) == ("streams", 4, 6)
    return link


def copy_back(link: Link) -> None:
    """The group keeps its offsets in the old cluster for as long as it has members there."""
    def run() -> tuple[str, str]:
        done = link.run("copy-back", "--to", link.source.bootstrap, "--yes", "--json")
        (group,) = json.loads(done.stdout)["groups"]
        return group["state"], done.stderr

    produce(link.target, "orders", [b"new"])
    with Member(link.target, "app", PLAN) as member:
        settle([member])
        commit(member, {("orders", 0): 11})
        with Member(link.source, "app", PLAN) as forgotten:
            settle([forgotten])
            assert run()[0] == "active_there" and group_offsets(link.source, "app") == {("orders", 0): 6}
        state, warned = run()
    assert state == "translated" and "group app still has members here" in warned
    assert group_offsets(link.source, "app") == {("orders", 0): 11}


def test_move_and_reverse(fluxmq: str) -> None:
    with two_clusters(fluxmq, 1, 1, PROPERTIES, PROPERTIES) as (source, target):
        there = Tool(fluxmq, source.bootstrap)
        move(there, source, target)
        back = Link(source, target, "new").create("--groups", ".*")
        back.json("reverse", "--yes")
        with Member(target, "app", PLAN) as member:
            settle([member])
            commit(member, {("orders", 0): 9})
            wait_for_offset(source, 9)
        assert there.json("group", "describe", "app")[0]["type"] == "streams"


@pytest.mark.slow
def test_move_and_copy_back(fluxmq: str) -> None:
    with two_clusters(fluxmq, 1, 1, PROPERTIES, PROPERTIES) as (source, target):
        copy_back(move(Tool(fluxmq, source.bootstrap), source, target))


@pytest.mark.slow
@pytest.mark.kafka
def test_move_from_kafka_and_copy_back(fluxmq: str, kafka: str) -> None:
    with two_clusters(fluxmq, 1, 1, PROPERTIES, PROPERTIES, kafka=kafka) as (source, target):
        copy_back(move(ToolForKafka(fluxmq, source.bootstrap), source, target))


def test_check_of_a_cluster_without_streams_groups(fluxmq: str) -> None:
    with Cluster(1, PROPERTIES, fluxmq=fluxmq) as source, ScriptedBroker() as target:
        source.start()
        with Member(source, "app", PLAN) as member:
            member.until()
            (warning,) = warnings(Tool(fluxmq, target.bootstrap), source)
            assert "streams.version is 0 in this cluster" in warning
