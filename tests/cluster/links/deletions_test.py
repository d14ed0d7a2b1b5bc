"""Deleted topics and revoked ACLs stay so (Y16, Y17), exclusions, and topics in the active site (Y18)."""

import json
import subprocess

import pytest

from tests.support.harness.cluster_links import PATIENCE, Link, end_offsets, group_offsets, produce, two_clusters
from tests.support.harness.wait import patiently
from tests.support.harness.wire import acls, groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.acls import Acl

GUARDED = {"authorizer.class.name": acls.AUTHORIZER, "super.users": "User:ANONYMOUS",
           "auto.create.topics.enable": "true", "offsets.topic.num.partitions": 1}
EVERYTHING = ("--groups", ".*", "--acls")


def sites(fluxmq, **options):
    return two_clusters(fluxmq, source_properties=GUARDED, target_properties=GUARDED, **options)


def add_topics(cluster, *names):
    for name in names:
        cluster.create(name, replication_factor=1)
        produce(cluster, name, [b"old"])


def delete_topic(cluster, name):
    cluster.ask(lambda conn: wire.delete_topics(conn, [name]))


def grant(cluster, *rights):
    cluster.ask(lambda conn: acls.create_acls(conn, rights))


def revoke(cluster, *rights):
    cluster.ask(lambda conn: acls.delete_acls(conn, rights))


def held(cluster, *rights):
    return [right for right in rights if cluster.ask(lambda conn, right=right: [acls.count_acls(conn, right)])[0]]


def commit(cluster, group, topic):
    def attempt(conn):
        return not groups.find_coordinators(conn, [group])[group][0] and not any(
            groups.commit(conn, group, {(topic, 0): 1}).values())
    patiently(lambda: cluster.ask(attempt), PATIENCE, 0.1)


def settle(*links):
    """Waits until each link has run a whole round, and returns the last description."""
    for link in links:
        seen = set()
        found = link.wait(lambda d, seen=seen: seen.add(d["last_round_time_ms"]) or len(seen - {None}) > 2, "rounds")
    return found


def names(description, kind):
    return [note["name"] for note in description[kind]]


def auto_creates(cluster, name):
    cluster.ask(lambda conn: wire.metadata(conn, [name], auto_create=True))
    return any(cluster.partitions([name], by=node) for node in cluster.running())


def test_a_deleted_topic_returns_only_on_request(fluxmq):
    with sites(fluxmq) as (a, b):
        add_topics(a, "reset", "dropped", "kept")
        link = Link(b, a).create()
        link.wait_caught_up(["reset", "dropped", "kept"])
        link.json("failover", "reset", "dropped", "--yes")
        delete_topic(b, "reset")
        delete_topic(b, "kept")
        settle(link)
        assert set(link.topics()) == {"dropped", "kept"}, "only a mirror that was not promoted is copied anew"

        link.json("failover", "--yes")
        link.json("delete", "--yes")
        delete_topic(b, "dropped")
        b.stop(1)
        b.start([1])
        link = Link(b, a, "again").create()
        assert names(settle(link), "deleted_here") == ["dropped", "reset"]
        assert not link.json("recopy", "--dry-run")["applied"]
        assert not settle(link)["topics"]

        assert link.json("recopy", "reset", "--yes")["released_topics"] == 1
        link.wait_caught_up(["reset"])
        assert names(settle(link), "deleted_here") == ["dropped"]
        link.json("recopy", "--yes")
        link.wait_caught_up(["dropped"])


def test_a_failover_leaves_out_a_topic_that_the_source_has_deleted(fluxmq):
    with sites(fluxmq) as (a, b):
        add_topics(a, "gone", "kept")
        link = Link(b, a).create()
        link.wait_caught_up(["gone", "kept"])
        delete_topic(a, "gone")
        link.wait_state("gone", "stopped")
        a.kill(1)
        done = link.run("failover", "--yes")
        assert done.returncode == 0 and "gone" in done.stdout, done
        assert {name: t["state"] for name, t in link.topics().items()} == {"gone": "stopped", "kept": "promoted"}
        assert auto_creates(b, "daily")
        link.json("failover", "gone", "--yes")
        assert produce(b, "gone", [b"new"]) == 1


def test_the_way_back_names_a_deletion_that_the_failover_has_missed(fluxmq):
    with sites(fluxmq) as (a, b):
        add_topics(a, "missed", "kept")
        forth = Link(b, a).create()
        forth.wait_caught_up(["missed", "kept"])
        forth.json("pause")
        delete_topic(a, "missed")
        forth.json("failover", "--yes")
        back = Link(a, b, "new").create()
        settle(back)
        assert names(back.json("reverse", "--yes"), "returned_topics") == ["missed"]


def test_a_failback_brings_nothing_back(fluxmq):
    early = [Acl("early", "Read", "Topic", "pay"), Acl("early", "Write", "Topic", "pa", "Prefixed"),
             Acl("early", "Read", "Group", "*"), Acl("early", "Write", "TransactionalId", "tx")]
    late = [Acl("late", "Read", "Topic", "*"), Acl("late", "Read", "Group", "g"),
            Acl("late", "Delete", "Topic", "pay", permission="Deny")]
    admin, outage = Acl("admin", "All", "Topic", "*"), Acl("outage", "Read", "Group", "g")
    local, denial = Acl("local", "Read", "Topic", "pay"), Acl("spy", "Read", "Topic", "pay", permission="Deny")
    with sites(fluxmq) as (a, b):
        add_topics(a, "pay", "stale")
        grant(a, *early, *late, admin, outage, Acl("admin", "Alter", "Cluster"))
        forth = Link(b, a).create(*EVERYTHING)
        forth.wait_caught_up(["pay", "stale"])
        forth.json("promote", "--yes")
        assert held(b, *early, *late, admin, outage) == [*early, *late, admin, outage]
        grant(a, local)
        revoke(a, outage)
        revoke(b, *early, admin)
        delete_topic(b, "stale")

        back = Link(a, b, "new").create(*EVERYTHING)
        reversal = back.run("reverse", "--yes")
        revoke(b, *late)
        grant(b, denial)
        found = settle(forth, back)
        assert held(a, *early, *late, outage, admin, local, denial) == [admin, local, denial]
        assert names(found, "topics_only_here") == ["stale"]
        assert reversal.returncode == 0 and "deleted there" in reversal.stdout, reversal
        done = back.run("promote", "--yes")
        assert done.returncode == 0, done
        assert all(name in done.stdout for name in ("stale", "User:admin", "User:local", "User:outage")), done.stdout

        forth.json("reverse", "--yes")
        settle(forth, back)
        assert held(b, *early, *late, outage, admin, local, denial) == [local, denial]
        assert not end_offsets(b, "stale")
        assert auto_creates(a, "daily") and not auto_creates(b, "nightly")
        forth.wait_state("daily", "mirroring")

        grant(a, *early)
        revoke(a, denial)
        settle(forth, back)
        assert held(a, *early, denial) == held(b, *early, denial) == early, "a new grant counts in both sites"


def run_staged_move(a, b):
    def rights(app):
        return [Acl(app, "Read", "Group", app), Acl(app, "Write", "TransactionalId", app)]

    shared = [Acl("shared", "Read", "Topic", "app-", "Prefixed"), Acl("shared", "Read", "Group", "*")]
    here = [Acl("here", "Read", "Topic", "*"), Acl("here", "Read", "Group", "idle")]
    for app in ("moved", "waits"):
        add_topics(a, f"app-{app}")
        commit(a, app, f"app-{app}")
        grant(a, Acl(app, "Write", "Topic", f"app-{app}"), *rights(app), *shared, *here)
    link = Link(b, a).create(*EVERYTHING)
    link.wait_caught_up(["app-moved", "app-waits"])
    link.json("promote", "app-moved", "--yes")
    assert held(b, *rights("waits"), *shared, *here) == [*rights("waits"), *shared, *here]

    revoke(a, *rights("moved"), *rights("waits"), *shared)
    revoke(b, *here)
    new = Acl("spy", "Read", "Group", "waits", permission="Deny")
    grant(a, new)
    found = settle(link)
    assert held(b, *rights("moved"), *rights("waits"), *shared, *here, new) == [*rights("moved"), new]
    remainders = [Acl("shared", "Read", "Topic", "app-moved"), Acl("shared", "Read", "Group", "moved")]
    assert held(b, *remainders, *(Acl(user, "Read", "Topic", "app-waits") for user in ("shared", "here"))) == remainders
    assert len(names(found, "acls_only_here")) == 4, found


def test_revocations_reach_what_has_not_moved(fluxmq):
    with sites(fluxmq) as (a, b):
        run_staged_move(a, b)


@pytest.mark.slow
@pytest.mark.kafka
@pytest.mark.heavy
def test_revocations_at_kafka_reach_what_has_not_moved(fluxmq, kafka):
    with sites(fluxmq, kafka=kafka) as (a, b):
        run_staged_move(a, b)


def test_a_revocation_outlasts_a_new_copy_of_all_topics(fluxmq):
    right = Acl("contractor", "Read", "Topic", "salaries")
    with sites(fluxmq) as (a, b):
        add_topics(a, "salaries")
        grant(a, right)
        forth, back = Link(b, a).create(*EVERYTHING), Link(a, b, "new")
        forth.wait_caught_up(["salaries"])
        forth.json("failover", "--yes")
        settle(back.create(*EVERYTHING))
        back.json("reverse", "--yes")
        back.json("pause")
        a.stop(1)  # A round that is under way could still carry the revocation over.
        revoke(b, right)
        a.start()
        back.json("failover", "--yes")
        delete_topic(b, "salaries")
        forth.json("recopy", "--yes")
        forth.wait_caught_up(["salaries"])
        assert "contractor" in str(names(settle(forth), "acls_not_copied"))
        assert held(a, right) and not held(b, right)


def test_two_links_know_the_active_site(fluxmq):
    right = Acl("app", "Read", "Group", "g")
    with sites(fluxmq, target_nodes=3) as (a, b):
        add_topics(a, "monday")
        grant(a, right)
        forth, back = Link(b, a).create(*EVERYTHING), Link(a, b, "new").create(*EVERYTHING)
        settle(forth, back)
        assert held(b, right)
        forth.json("pause")
        revoke(a, right)
        settle(back)
        forth.json("resume")
        settle(forth)
        assert not held(a, right) and not held(b, right)
        assert auto_creates(a, "tuesday") and not auto_creates(b, "wednesday")
        assert (back.describe()["active"], forth.describe()["active"]) == (True, False)

        forth.wait_caught_up(["monday", "tuesday"])
        forth.json("failover", "--yes")
        add_topics(a, "stray", "wanted")
        assert names(settle(back, forth), "not_mirrored") == ["stray", "wanted"]
        assert auto_creates(b, "stray") and not auto_creates(a, "thursday")
        forth.json("recopy", "--yes")
        forth.wait_caught_up(["wanted"])


def test_exclusions(fluxmq):
    rights = [Acl("app", "Read", kind, name) for name in ("orders", "debug-log") for kind in ("Topic", "Group")]
    options = [*EVERYTHING, "--exclude-topics", "debug.*", "--exclude-groups", "debug.*"]
    with sites(fluxmq) as (a, b):
        add_topics(a, "orders", "debug-log")
        commit(a, "orders", "orders")
        commit(a, "debug-log", "orders")
        grant(a, *rights)
        checked = subprocess.run([fluxmq, "link", "check", "--source", a.bootstrap, "--bootstrap", b.bootstrap,
                                  "--json", *options], capture_output=True, check=True)
        assert names(json.loads(checked.stdout), "topics") == ["orders"]

        link = Link(b, a).create(*options)
        patiently(lambda: group_offsets(b, "orders"), PATIENCE, 0.1)
        found = settle(link)
        assert names(found, "topics") == names(found, "groups") == ["orders"] and not found["not_mirrored"]
        assert held(b, *rights) == rights[:2] and not group_offsets(b, "debug-log")
        assert auto_creates(b, "debug-here") and not auto_creates(b, "other")
        assert "excluded topics" in link.run("alter", "--exclude-topics", "(").stderr
        changed = link.json("alter", "--exclude-topics", "")
        assert (changed["exclude_topic_pattern"], changed["exclude_group_pattern"]) == (None, "debug.*")

        link.wait_caught_up(["orders", "debug-log"])
        link.json("failover", "--yes")
        back = Link(a, b, "new").create(*options)
        back.json("reverse", "--yes")
        assert set(back.topics()) == {"orders"}
        back.json("alter", "--no-acls")
        assert names(settle(back), "acls_only_here") == ["Any ACL"], "the way back says that it ignores ACLs"
