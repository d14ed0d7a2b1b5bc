"""A share group follows its topics to another site and back, and skips no job (Y22)."""

import json

import pytest

from tests.cluster.links.go_back_test import run
from tests.cluster.share.dead_letters_test import OPT_IN, TOPIC_NAME, letters_in
from tests.support.harness.cluster_links import PATIENCE, Link, group_offsets, produce, share_starts, two_clusters
from tests.support.harness.wait import check_soon
from tests.support.harness.wire import acls, schema, share
from tests.support.harness.wire import kafka as wire

JOBS = ("jobs", 0)
AUTHORIZER = {"authorizer.class.name": acls.AUTHORIZER, "super.users": "User:ANONYMOUS"}
OPEN_AUTHORIZER = {"authorizer.class.name": acls.AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}


def put(site, prefix, count):
    produce(site, "jobs", [b"%s%d" % (prefix, n) for n in range(count)])


def work(site, count, kind=share.ACCEPT):
    with share.Consumer(site, "workers", "jobs") as consumer:
        records = consumer.take(count)
        assert consumer.acknowledge(records, kind) == {0}
    return [record.value.decode() for record in records]


def configure(site, configs):
    site.ask(lambda conn: share.set_group_configs(conn, "workers", configs))


def wait_start(site, offset):
    check_soon(lambda: share_starts(site, "workers").get(JOBS) == offset, f"the start offset is {offset}", PATIENCE)


def begin(site):
    """The group has finished two of ten jobs. Its next start would be the log's end."""
    site.create("jobs", replication_factor=1)
    put(site, b"a", 10)
    configure(site, {"share.auto.offset.reset": "earliest"})
    assert work(site, 2) == ["a0", "a1"]
    configure(site, {"share.auto.offset.reset": "latest"})


def named(document):
    return {row["name"]: row["reason"] for row in document["share_groups_not_copied"]}


def test_a_queue_fails_over_and_comes_back(fluxmq, tmp_path):
    with two_clusters(fluxmq, 1, 1, share.ONE_NODE, share.ONE_NODE | AUTHORIZER) as (a, b):
        begin(a)
        a.ask(lambda conn: wire.create_topics(conn, [wire.Topic("dlq.jobs", 1, OPT_IN)]))
        configure(a, {TOPIC_NAME: "dlq.jobs"})
        link = Link(b, a).create("--groups", ".*")
        wait_start(b, 2)
        described = link.wait(lambda d: "dead letters wait" in named(d).get("workers", ""), "the route is named")
        assert [(g["name"], g["type"], g["state"]) for g in described["groups"]] == [("workers", "share", "copied")]
        plan = link.json("failover", "--yes")
        assert plan["share_group_count"] == 1 and "workers" in named(plan)

        # The old site goes on with jobs that the new site never gets.
        put(a, b"lost", 5)
        assert work(a, 13)[-1] == "lost4"
        put(b, b"b", 8)
        assert work(b, 1, share.REJECT) == ["a2"]
        check_soon(lambda: "a cluster link has copied" in b.nodes[1].log_since_start(), "the letter waits", PATIENCE)
        assert not b.ask(lambda conn: letters_in(conn, "dlq.jobs"))
        configure(b, {TOPIC_NAME: "dlq.jobs"})
        check_soon(lambda: b.ask(lambda conn: letters_in(conn, "dlq.jobs")), "the letter is written", PATIENCE)

        # This link copies no offsets, so only the reversal can move the groups back.
        back = Link(a, b, "back").create()
        back.json("reverse", "--truncate", "--save", str(tmp_path / "lost"), "--quiet-time", "1s", "--yes")
        back.wait_caught_up(["jobs"])
        events = json.loads(run(a, "events", "--kind", "group_rewound", "--json"))["events"]
        assert {event["name"] for event in events} == {"workers"}
        assert share_starts(a, "workers")[JOBS] <= 2
        # A consumer that had read the truncated records commits late, with their leader epoch.
        late = {"Name": "jobs", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 15, "CommittedLeaderEpoch": 0}]}
        a.ask(lambda conn: schema.call(conn, "OffsetCommit", 9, {"GroupId": "late", "Topics": [late]}))
        assert group_offsets(a, "late") == {JOBS: 10}

        back.json("alter", "--groups", "workers")
        wait_start(a, 3)
        run(b, "group", "delete", "workers", "--yes")
        back.wait(lambda d: d["groups_only_here"], "a group that has had members here stays")


def test_a_group_that_has_not_started_and_a_trial_on_the_mirror(fluxmq):
    with two_clusters(fluxmq, 1, 1, share.ONE_NODE, share.ONE_NODE) as (a, b):
        a.create("jobs", replication_factor=1)
        put(a, b"a", 10)
        a.ask(lambda conn: wire.create_topics(conn, [wire.Topic("dlq.jobs", 1, OPT_IN)]))
        configure(a, {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": 7, TOPIC_NAME: "dlq.jobs"})
        configure(b, {"share.delivery.count.limit": 3})
        link = Link(b, a).create("--topics", "jobs", "--groups", ".*")
        link.wait(lambda d: "does not exist here" in named(d).get("workers", ""), "the missing topic is named")
        link.wait_caught_up(["jobs"])
        assert "3" in run(b, "config", "describe", "--group", "workers").partition("count.limit")[2].split()[0]
        assert work(b, 2) == ["a0", "a1"]

        run(a, "group", "reset", "tried", "--type", "share", "--topic", "jobs", "--to-earliest", "--yes")
        check_soon(lambda: share_starts(b, "tried").get(JOBS) == 0, "the group is copied", PATIENCE)
        with share.Consumer(b, "tried", "jobs") as consumer:
            assert consumer.acknowledge(consumer.take(5)) == {0}
        link.wait(lambda d: [(g["name"], g["count"]) for g in d["groups_ahead"]] == [("tried", 5)], "the trial")


def test_more_groups_that_have_not_started_than_a_link_takes(fluxmq):
    with two_clusters(fluxmq, 1, 1, share.ONE_NODE, share.ONE_NODE) as (a, b):
        a.create("jobs", replication_factor=1)
        resources = [{"ResourceType": share.GROUP_RESOURCE, "ResourceName": f"g{n}",
                      "Configs": [{"Name": "share.auto.offset.reset", "Value": "earliest"}]} for n in range(1003)]
        a.ask(lambda conn: schema.call(conn, "IncrementalAlterConfigs", 1, {"Resources": resources}))
        link = Link(b, a).create("--groups", ".*")
        link.wait(lambda d: any("those of 2 more groups" in why for why in named(d).values()), "the limit is named")


@pytest.mark.slow
def test_a_denial_is_named_and_a_deletion_follows(fluxmq):
    with two_clusters(fluxmq, 1, 3, share.ONE_NODE | OPEN_AUTHORIZER) as (a, b):
        begin(a)
        a.ask(lambda conn: acls.create_acls(conn, [
            acls.Acl("ANONYMOUS", "All", "Group", "workers"),
            acls.Acl("ANONYMOUS", "DescribeConfigs", "Group", "workers", permission="Deny")]))
        link = Link(b, a).create("--groups", ".*")
        wait_start(b, 2)
        link.wait(lambda d: "DescribeConfigs" in named(d).get("workers", "") and d["state"] == "running", "the denial")
        run(a, "group", "delete", "workers", "--yes")
        link.wait(lambda d: not named(d) and not d["groups"], "the finding ends")
        assert "workers" not in run(b, "group", "list")


@pytest.mark.slow
@pytest.mark.kafka
def test_a_queue_moves_from_kafka(fluxmq, kafka):
    with two_clusters(fluxmq, 1, 1, share.ONE_NODE, share.ONE_NODE, kafka=kafka) as (a, b):
        begin(a)
        configure(a, {"share.delivery.count.limit": 7})
        work(a, 2)
        start = share_starts(a, "workers")[JOBS]  # Kafka may report the offset from before the last acknowledgement.
        assert 2 <= start <= 4
        link = Link(b, a).create("--groups", ".*")
        wait_start(b, start)
        plan = link.json("promote", "--yes")
        assert plan["share_group_count"] == 1 and not named(plan)
        assert "7" in run(b, "config", "describe", "--group", "workers").partition("count.limit")[2].split()[0]
        assert work(b, 10 - start) == [f"a{n}" for n in range(start, 10)]


@pytest.mark.slow
@pytest.mark.old_release(19)
def test_below_level_20_the_plans_name_the_group(fluxmq, old_fluxmq):
    with two_clusters(old_fluxmq, 1, 1, share.ONE_NODE, share.ONE_NODE) as (a, b):
        begin(a)
        b.stop(1)
        b.nodes[1].binary = fluxmq
        b.start()
        link = Link(b, a).create("--groups", ".*")
        link.wait(lambda d: "level 20" in named(d).get("workers", ""), "the group is named")
        assert "workers" in link.run("promote", "--dry-run").stdout
        run(b, "feature", "upgrade", "--yes")
        wait_start(b, 2)
        link.wait(lambda d: not named(d), "the finding ends")
