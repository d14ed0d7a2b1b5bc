"""`fluxmq topic restore` and `--purge` (docs/operate/undo.md)."""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.cluster.disks.moves_test import CORDON, configure, creation_error
from tests.cluster.faults.small_disk_test import STORAGE_ERROR, take_all_space, volume
from tests.cluster.links.commands_test import login
from tests.cluster.links.go_back_test import begin, end, values
from tests.cluster.operations.tool import Tool, numbered
from tests.support.harness.broker import free_ports
from tests.support.harness.cluster import UNSYNCED, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import txn
from tests.support.harness.wire.acls import SecuredBroker, security_properties

KEY = "log.deleted.retention.ms"
QUICK_RETENTION = {"log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 0}
SMALL_SEGMENTS = {"segment.bytes": str(1 << 20)}


@pytest.fixture
def site(fluxmq):
    """Node 1 is the only voter, so any of the others can stop. Yields the cluster and its tool."""
    with Cluster(1, QUICK_RETENTION, fluxmq=fluxmq) as c:
        for i in (2, 3):
            c.add(i)
        c.start()
        yield c, Tool(fluxmq, c.nodes[1].bootstrap)


@pytest.fixture
def single(fluxmq):
    with Cluster(1, QUICK_RETENTION, fluxmq=fluxmq) as c:
        c.start()
        yield c, Tool(fluxmq, c.bootstrap)


def large(first, last):
    return b"".join(b"%d %s\n" % (n, b"x" * 100_000) for n in range(first, last + 1))


def held(t, topic):
    return sorted((r["partition"], r["offset"], r["value"], r["timestamp"]) for r in t.records(topic))


def kept(t):
    return [(r["topic"], r["kind"], r["offsets"]) for r in t.json("topic", "restore")]


def await_kept(t, *wanted):
    patiently(lambda: kept(t) == list(wanted), pause=0.1, what=f"the brokers keep {wanted}")


def segments(node, pattern):
    return sorted(Path(node.log_dirs[0]).glob(f"{pattern}/*.log"))


def entry_count(node):
    return len([d for d in Path(node.log_dirs[0]).iterdir() if d.name.endswith(("-stray", "-salvage"))])


def delete_topic(c, topic):
    """As any client would."""
    with c.nodes[1].connect() as conn:
        wire.delete_topics(conn, [topic])


def stop(c, node):
    assert c.stop(node) == 0
    patiently(lambda: node not in {b.node_id for b in c.metadata([], by=1).brokers}, what="the node is fenced")


def await_well(t):
    patiently(lambda: t.run("status").returncode == 0, pause=0.1, what="all is well")


def topic_names(c):
    return {topic.name for topic in c.metadata(by=1).topics}


def await_reports(t):
    patiently(lambda: all(r["deleted_offsets"] is not None for r in t.json("topic", "restore") if r["kind"] == "topic"),
              pause=0.1, what="the leaders report what the deleted topics had")


def lose_entries(c, node):
    """The node returns without what it has kept, as it would with a new disk."""
    stop(c, node)
    for pattern in ("*-stray", "*-salvage"):
        for directory in Path(c.nodes[node].log_dirs[0]).glob(pattern):
            shutil.rmtree(directory)
    c.start([node])
    c.wait_members()


def test_a_deleted_topic_comes_back_whole(site):
    c, t = site
    c.create("orders", 3, configs={**SMALL_SEGMENTS, "max.message.bytes": "900000"})
    t.out("produce", "orders", "-p", "0", given=large(1, 30))
    t.out("produce", "orders", "-p", "1", given=numbered(1, 10))
    t.out("topic", "delete-records", "orders", "-p", "1", "--before-offset", "4", "--purge", "--yes")
    t.out("group", "reset", "billing", "--topic", "orders", "--to-offset", "7", "--yes")
    t.out("group", "reset", "workers", "--type", "share", "--topic", "orders", "--to-offset", "8", "--yes")
    c.wait_in_sync()
    before = held(t, "orders")
    inodes = {i: [s.stat().st_ino for s in segments(c.nodes[i], "orders-0")] for i in c.nodes}

    delete_topic(c, "orders")
    await_kept(t, ("orders", "topic", 36))
    status = t.run("status")
    assert status.returncode == 0 and b"orders" not in status.stdout and not t.json("salvage", "list")["entries"]
    c.kill(2)
    c.start([2])
    assert t.run("topic", "restore", "orders").returncode == 1, "it asks first"
    plan = t.json("topic", "restore", "orders", "--yes")
    assert [(p["start_offset"], p["end_offset"], p["lacking"]) for p in plan["partitions"]] == [
        (0, 30, None), (4, 10, None), (0, 0, None)]
    assert held(t, "orders") == before
    assert "900000" in t.out("config", "describe", "--topic", "orders", "max.message.bytes").decode()
    c.wait_in_sync()
    assert {i: [s.stat().st_ino for s in segments(c.nodes[i], "orders-0")] for i in c.nodes} == inodes, "a copy"
    for group, first in ((["--group", "billing"], 7), (["--share-group", "workers"], 8)):
        got = t.out("consume", "orders", *group, "--max-messages", str(40 - 2 * first), "--json").splitlines()
        assert sorted((r["partition"], r["offset"]) for r in map(json.loads, got)) == [
            r[:2] for r in before if r[1] >= first]
    t.out("produce", "orders", "-p", "1", given=b"next\n")
    assert held(t, "orders")[-1][:3] == (1, 10, "next")
    await_well(t)
    assert not kept(t) and not any("unclean" in e["kind"] for e in t.json("events")["events"])
    t.refuses(1, "has been restored already, as orders", "topic", "restore", "orders", "--as", "twin", "--yes")


def test_a_restore_overwrites_nothing(single):
    c, t = single
    for value in (b"first\n", b"second\n", b""):
        c.create("t", replication_factor=1)
        t.out("produce", "t", given=value)
        delete_topic(c, "t")
    c.create("t", replication_factor=1)
    t.refuses(1, "choose one with --topic-id", "topic", "restore", "t", "--as", "old", "--yes")
    first = min(t.json("topic", "restore"), key=lambda r: r["deleted_time_ms"])["topic_id"]
    t.refuses(1, "choose a new name with --as", "topic", "restore", "t", "--topic-id", first, "--yes")
    t.refuses(1, "INVALID_TOPIC", "topic", "restore", "t", "--topic-id", first, "--as", "a/b", "--yes")
    t.refuses(1, "keep nothing deleted of topic other", "topic", "restore", "other", "--yes")
    t.out("topic", "restore", "t", "--topic-id", first, "--as", "one", "--yes")
    t.out("topic", "restore", "t", "--as", "two", "--yes")
    assert [[r[2] for r in held(t, topic)] for topic in ("one", "two", "t")] == [["first"], ["second"], []]


def test_a_broker_that_is_down_holds_up_no_restore(site):
    c, t = site
    c.create("t")
    t.out("produce", "t", given=numbered(1, 5))
    stop(c, 3)
    t.out("produce", "t", given=numbered(6, 9))
    inode = segments(c.nodes[3], "t-0")[0].stat().st_ino
    t.out("config", "set", "--topic", "t", "min.insync.replicas=1")
    before = held(t, "t")
    delete_topic(c, "t")
    t.out("topic", "restore", "t", "--yes")
    assert held(t, "t") == before
    c.start([3])
    c.wait_in_sync()
    assert segments(c.nodes[3], "t-0")[0].stat().st_ino == inode
    await_well(t)


def test_the_only_complete_replica_is_awaited(site):
    c, t = site
    c.create("t", replicas=[[2, 3]], configs={"min.insync.replicas": "1"})
    stop(c, 3)
    t.out("produce", "t", given=b"only on 2\n")
    stop(c, 2)
    c.start([3])
    delete_topic(c, "t")
    done = Tool(t.binary, c.nodes[1].bootstrap)
    done.options[3] = "2s"
    done = done.run("topic", "restore", "t", "--yes")
    assert b"a broker that is down or has a stalled disk may have more" in done.stdout and done.returncode == 1
    c.start([2])
    patiently(lambda: [r[2] for r in held(t, "t")] == ["only on 2"], what="the record")


def test_deleted_records_stay_deleted_if_the_awaited_broker_crashes(site):
    """The plan cannot know the start offset, so only the entry on node 2 has it."""
    c, t = site
    c.create("t", replicas=[[2, 3]], configs={"min.insync.replicas": "1"})
    stop(c, 3)
    t.out("produce", "t", given=b"deleted\nkept\n")
    t.out("topic", "delete-records", "t", "--before-offset", "1", "--yes")
    stop(c, 2)
    c.start([3])
    delete_topic(c, "t")
    hasty = Tool(t.binary, c.nodes[1].bootstrap)
    hasty.options[3] = "2s"
    assert b"may have more" in hasty.run("topic", "restore", "t", "--yes").stdout
    stop(c, 3)
    c.launch([2])
    patiently(lambda: "t-0 was restored from" in c.nodes[2].log_since_start(), pause=0.002, what="the restore")
    c.kill(2)
    c.start([2, 3])
    patiently(lambda: held(t, "t"), what="the records")
    assert [r[2] for r in held(t, "t")] == ["kept"]


def test_a_replica_that_lost_power_does_not_count_as_complete(site):
    c, t = site
    c.create("t", replicas=[[2, 3]], configs={"min.insync.replicas": "2"} | UNSYNCED)
    t.out("produce", "t", given=b"acknowledged\n")
    c.kill(3)
    stop(c, 2)
    patiently(lambda: len(c.metadata([], by=1).brokers) == 1, what="both nodes are fenced")
    segments(c.nodes[3], "t-0")[0].write_bytes(b"")
    for name in ("storage-life", "published-offsets", "recovery-point-offset-checkpoint"):
        Path(c.nodes[3].log_dirs[0], name).unlink(missing_ok=True)
    delete_topic(c, "t")
    c.start([3])
    patiently(lambda: entry_count(c.nodes[3]) == 1, what="node 3 keeps its replica")
    stop(c, 3)
    c.start([3])
    (partition,) = t.json("topic", "restore", "t", "--dry-run")["partitions"]
    assert "a broker that is down or has a stalled disk may have more" in str(partition["lacking"])
    c.start([2])
    await_kept(t, ("t", "topic", 1))
    assert t.json("topic", "restore", "t", "--yes")["partitions"][0]["lacking"] is None


def test_deleted_records_come_back_after_their_leader_is_lost(site):
    c, t = site
    c.create("t", replicas=[[2, 3, 1]], configs=SMALL_SEGMENTS)
    t.out("produce", "t", given=large(0, 39))
    before = held(t, "t")
    with c.nodes[2].connect() as conn:
        for offset in (3, 25):
            wire.delete_records(conn, [("t", [(0, offset)])])
    t.refuses(1, "choose a new name with --as", "topic", "restore", "t", "--yes")
    stop(c, 2)
    await_kept(t, ("t", "records", 25))
    t.out("topic", "restore", "t", "--as", "back", "--yes")
    back = held(t, "back")
    assert back == before[:len(back)] and len(back) >= 25, "the last batch comes back whole"
    for topic in ("t", "back"):
        t.out("produce", topic, given=topic.encode() + b"\n")
    assert held(t, "t")[:-1] == before[25:] and held(t, "back")[:-1] == back, "the two share no file that grows"


def test_deleted_transactions_keep_their_results(single):
    c, t = single
    c.create("t", replication_factor=1)
    committed, aborted = begin(c, "a", "t", b"committed"), begin(c, "b", "t", b"aborted")
    t.out("produce", "t", given=b"stays\n")
    end(c, aborted, False)
    end(c, committed, True)
    patiently(lambda: len(t.records("t")) == 2, what="both markers")
    t.out("topic", "delete-records", "t", "--before-offset", "2", "--yes")
    t.out("topic", "restore", "t", "--as", "back", "--yes")
    assert values(c, "back") == [b"committed"]


def test_an_aborted_transaction_does_not_join_the_next(single):
    c, t = single
    c.create("t", replication_factor=1)
    producer = begin(c, "a", "t", b"aborted")
    delete_topic(c, "t")
    end(c, producer, False)
    await_kept(t, ("t", "topic", 1))
    with ThreadPoolExecutor() as pool, c.nodes[1].connect() as conn:
        restore = pool.submit(t.out, "topic", "restore", "t", "--yes")
        patiently(lambda: txn.add_partitions(conn, producer, [("t", 0)]) == {("t", 0): 0}, pause=0.005)
        patiently(lambda: txn.produce(conn, producer, ("t", 0), 1, b"committed") == 0, pause=0.005)
        end(c, producer, True)
        restore.result()
    assert values(c, "t") == [b"committed"]


def test_a_short_retention_takes_nothing_at_once(single):
    c, t = single
    c.create("t", replication_factor=1, configs={"retention.ms": "10000"})
    t.out("produce", "t", given=numbered(1, 5))
    delete_topic(c, "t")

    def extended():
        plan = json.loads(t.run("topic", "restore", "t", "--dry-run", "--json").stdout)
        return plan["dropped_configs"] == [{"key": "retention.ms", "value": "10000"}]
    patiently(extended, pause=0.2, what="the topic is gone for a tenth of its retention")
    assert b"is added to retention.ms" in t.out("topic", "restore", "t", "--yes")
    described = t.out("config", "describe", "--topic", "t", "retention.ms")
    assert int(re.search(rb"retention.ms\s+(\d+)", described)[1]) > 11000


@pytest.mark.parametrize("change", [("--topic", "t", "retention.ms=1"), ("--cluster", "log.retention.bytes=1")])
def test_a_shortened_retention_is_undone(single, change):
    c, t = single
    c.create("t", replication_factor=1, configs=SMALL_SEGMENTS)
    t.out("produce", "t", given=large(0, 29))
    before = held(t, "t")
    assert b"can undo this for 1d" in t.out("config", "set", *change, "--yes")
    patiently(lambda: len(segments(c.nodes[1], "t-0")) == 1, what="the retention")
    c.kill(1)
    c.start()
    t.out("topic", "restore", "t", "--as", "back", "--yes")
    assert held(t, "back") + held(t, "t") == before and held(t, "back")


def test_a_retention_that_purges(single):
    c, t = single
    c.create("t", replication_factor=1)
    t.out("produce", "t", given=numbered(1, 5))
    t.out("topic", "alter", "t", "--config", "retention.ms=1", "--purge", "--yes")
    patiently(lambda: not t.records("t") and entry_count(c.nodes[1]) == 0, what="the retention and the purge")
    assert not kept(t)


def test_routine_deletions_keep_nothing(single):
    c, t = single
    c.create("app-by-user-repartition", replication_factor=1)
    c.create("short", replication_factor=1, configs={"retention.ms": "1"})
    for topic in ("app-by-user-repartition", "short"):
        t.out("produce", topic, given=numbered(1, 5))
    assert b"cannot be undone" in t.out("topic", "delete-records", "app-by-user-repartition", "--to-end", "--yes")
    patiently(lambda: not t.records("short"), what="the retention")
    assert not kept(t) and entry_count(c.nodes[1]) == 0


def test_a_purged_record_never_returns(site):
    c, t = site
    for topic in ("trimmed", "deleted", "later"):
        c.create(topic, replicas=[[1, 2, 3]])
        for value in (b"secret\n", b"second\n", b"third\n"):
            t.out("produce", topic, given=value)
    t.out("topic", "delete-records", "trimmed", "--before-offset", "1", "--yes")
    delete_topic(c, "later")
    patiently(lambda: entry_count(c.nodes[3]) == 2, what="the entries of node 3")
    stop(c, 3)
    t.out("topic", "purge", "trimmed", "--yes")
    t.out("topic", "purge", "later", "--yes")
    assert b"when they or their disks are back: 3" in t.run("topic", "delete", "deleted", "--purge", "--yes").stderr
    assert not kept(t) and entry_count(c.nodes[1]) == 0
    t.out("topic", "delete-records", "trimmed", "--before-offset", "2", "--yes")
    c.start([3])
    c.wait_in_sync()
    assert kept(t) == [("trimmed", "records", 1)]
    t.out("topic", "restore", "trimmed", "--as", "back", "--yes")
    assert [r[1:3] for r in held(t, "back")] == [(1, "second")]
    patiently(lambda: entry_count(c.nodes[3]) == 0, what="node 3 erases its copies")
    assert not any(b"secret" in s.read_bytes() for node in c.nodes.values() for s in segments(node, "back-0"))


def test_a_purge_does_not_wait_for_the_delete_delay(single):
    c, t = single
    c.create("t", replication_factor=1, configs={"file.delete.delay.ms": "86400000"})
    t.out("produce", "t", given=b"secret\n")
    t.out("topic", "delete", "t", "--purge", "--yes")
    patiently(lambda: not list(Path(c.nodes[1].log_dirs[0]).glob("t-0*")), pause=0.1, what="the files are gone")


def test_a_purge_takes_every_id_that_a_restored_topic_has_had(single):
    """The command goes by the order of the ids, which is random."""
    c, t = single
    c.create("t", replication_factor=1)
    t.out("produce", "t", given=b"secret\n")
    for _ in range(4):
        delete_topic(c, "t")
        await_kept(t, ("t", "topic", 1))
        t.out("topic", "restore", "t", "--yes")
    delete_topic(c, "t")
    await_kept(t, ("t", "topic", 1))
    t.out("topic", "purge", "t", "--yes")
    assert not kept(t) and entry_count(c.nodes[1]) == 0


def test_a_leader_that_has_missed_the_purge_serves_no_purged_record(site):
    c, t = site
    c.create("t", replicas=[[2, 3], [1, 3]], configs={"min.insync.replicas": "2"})
    for partition in "01":
        t.out("produce", "t", "-p", partition, given=b"secret\nsecond\n")
    stop(c, 3)
    t.out("topic", "delete-records", "t", "--before-offset", "1", "--purge", "--yes")
    stop(c, 2)
    hasty = Tool(t.binary, c.nodes[1].bootstrap)
    hasty.options[3] = "2s"
    hasty.refuses(1, "no leader of t-0 has confirmed the purge", "topic", "purge", "t", "--yes")
    c.start([3])
    patiently(lambda: c.leader("t", by=1) == 3, what="node 3 leads")
    c.start([2])
    c.wait_in_sync()
    assert [r[:3] for r in held(t, "t")] == [(0, 1, "second"), (1, 1, "second")]


def test_new_records_at_purged_offsets_stay(site):
    c, t = site
    c.create("t", replicas=[[2, 3]], configs={"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    t.out("produce", "t", given=b"secret\n")
    stop(c, 3)
    t.out("produce", "t", given=numbered(1, 5))
    t.out("topic", "delete-records", "t", "--to-end", "--purge", "--yes")
    stop(c, 2)
    c.start([3])
    t.out("produce", "t", given=b"new\n")
    t.out("topic", "purge", "t", "--yes")
    c.start([2])
    c.wait_in_sync()
    assert [r[1:3] for r in held(t, "t")] == [(1, "new")]
    stop(c, 3)
    assert [r[1:3] for r in held(t, "t")] == [(1, "new")]
    delete_topic(c, "t")
    await_kept(t, ("t", "topic", 1))
    t.out("topic", "restore", "t", "--yes")
    assert [r[1:3] for r in held(t, "t")] == [(1, "new")]


def test_a_node_without_a_controller_listener_restores_and_forgets(fluxmq):
    with Cluster(1, QUICK_RETENTION, fluxmq=fluxmq) as c:
        c.nodes[1].properties.update({"listeners": f"PLAINTEXT://{c.bootstrap}", "controller.listener.names": None,
                                      "controller.quorum.voters": None})
        c.start()
        t = Tool(fluxmq, c.bootstrap)
        c.create("t", replication_factor=1)
        t.out("produce", "t", given=numbered(1, 3))
        records = held(t, "t")
        delete_topic(c, "t")
        t.out("topic", "restore", "t", "--yes")
        assert held(t, "t") == records

        t.out("config", "set", "--cluster", f"{KEY}=1500")
        log = c.nodes[1].log_mark_here()
        delete_topic(c, "t")
        patiently(lambda: "have expired" in log(), what="the topic expires")
        assert not kept(t)


def test_expiry_and_the_key(single):
    c, t = single
    assert "86400000" in t.out("config", "describe", "--cluster", KEY).decode()
    t.out("config", "set", "--cluster", f"{KEY}=1500")
    for topic in ("gone", "trimmed", "never"):
        c.create(topic, replication_factor=1)
        t.out("produce", topic, given=numbered(1, 3))
    log = c.nodes[1].log_mark_here()
    delete_topic(c, "gone")
    t.out("topic", "delete-records", "trimmed", "--to-end", "--yes")
    patiently(lambda: "have expired" in log() and f"older than {KEY}" in log(), what="both expire")
    assert not kept(t) and entry_count(c.nodes[1]) == 0

    t.out("config", "delete", "--cluster", KEY)  # as on a cluster that was upgraded
    assert b"keep no copy" in t.out("topic", "delete", "never", "--yes")
    assert entry_count(c.nodes[1]) == 0
    t.refuses(1, f"set {KEY}", "topic", "restore", "never", "--yes")


def test_only_topics_with_records_push_out_a_topic_with_records(single):
    """Each round's configs exceed the 16 MiB of metadata that the cluster keeps."""
    c, t = single
    bulky = {f"{side}.replication.throttled.replicas": ",".join(["0:1"] * 7500) for side in ("leader", "follower")}
    batch = wire.encode_batch([(None, b"x", ())])

    def delete_round(prefix, has_records):
        names = [f"{prefix}-{n}" for n in range(300)]
        with c.nodes[1].connect() as conn:
            for first in range(0, len(names), 10):
                wire.create_topics(conn, [wire.Topic(name, configs=bulky) for name in names[first:first + 10]])
            c.wait_serving(names)
            for name in names if has_records else []:
                wire.produce(conn, name, 0, batch)
            wire.delete_topics(conn, names)
        await_reports(t)
        assert len(kept(t)) < len(names)

    def erased():
        return [e["message"] for e in t.json("events", "--kind", "deleted_topic_erased")["events"]]

    c.create("orders", replication_factor=1)
    t.out("produce", "orders", given=numbered(1, 5))
    delete_topic(c, "orders")
    delete_round("empty", False)
    assert ("orders", "topic", 5) in kept(t) and not erased()
    delete_round("full", True)
    assert all(name.startswith("full") for name, _, _ in kept(t))
    patiently(lambda: len(erased()) == 301 - len(kept(t)), what="an event for each erased topic")
    assert any("topic orders " in text for text in erased())
    assert all("its records are erased" in text for text in erased())


def test_a_restore_says_what_is_missing(site):
    c, t = site
    c.create("empty", replicas=[[2]])
    for topic in ("half", "trimmed", "both"):
        c.create(topic, replicas=[[1], [2]])
        t.out("produce", topic, "-p", "0", given=numbered(1, 5))
        t.out("produce", topic, "-p", "1", given=numbered(1, 7))
    t.out("topic", "delete-records", "trimmed", "--to-end", "--yes")
    t.out("topic", "delete-records", "both", "-p", "0", "--to-end", "--yes")
    for node, value in ((1, b"older\n"), (2, b"newer\n")):
        c.create("lost", replicas=[[node]])
        t.out("produce", "lost", given=value)
        delete_topic(c, "lost")
    for topic in ("half", "empty", "both"):
        delete_topic(c, topic)
    await_reports(t)
    lose_entries(c, 2)

    plan = t.json("topic", "restore", "half", "--dry-run")
    assert (plan["complete"], plan["deleted_offsets"], plan["missing_offsets"]) == (False, 12, 7)
    assert [p["missing_offsets"] for p in plan["partitions"]] == [0, 7]
    assert not plan["may_revive"] and not plan["may_differ"]
    assert b"Restored 5 offsets as topic half, but 7 of the deleted offsets are missing." in t.out(
        "topic", "restore", "half", "--yes")

    c.wait_serving(["trimmed"])
    plan = t.json("topic", "restore", "trimmed", "--as", "back", "--yes")
    assert not plan["complete"] and [p["lacking"] is None for p in plan["partitions"]] == [True, False]

    plan = t.json("topic", "restore", "both", "--yes")
    assert (plan["kind"], plan["offsets"], plan["missing_offsets"]) == ("records", 5, 7)

    t.refuses(1, "choose one with --topic-id", "topic", "restore", "lost", "--yes")
    (newer,) = (r["topic_id"] for r in t.json("topic", "restore") if r["topic"] == "lost" and not r["offsets"])
    t.refuses(1, "had 1 offset, but no copy", "topic", "restore", "lost", "--topic-id", newer, "--yes")
    assert "lost" not in topic_names(c)
    assert t.json("topic", "restore", "empty", "--yes")["complete"]


@pytest.mark.parametrize("replicas", [[2], [2, 3]], ids=["lost manifest", "stale replica"])
def test_a_restore_says_if_the_start_offset_is_lost(site, replicas):
    c, t = site
    c.create("t", replicas=[replicas], configs={"min.insync.replicas": "1"})
    t.out("produce", "t", given=numbered(1, 5))
    stop(c, 3)
    t.out("topic", "delete-records", "t", "--before-offset", "3", "--yes")
    stop(c, 2)
    delete_topic(c, "t")
    log = Path(c.nodes[2].log_dirs[0], "t-0")
    if replicas == [2]:  # The disk has refused the manifest, and the node has crashed before its next try.
        log.rename(log.with_name(f"t-0.{'0' * 32}-stray"))
    else:
        shutil.rmtree(log)
    c.start([2, 3])
    patiently(lambda: ("t", "topic", 5) in kept(t), pause=0.1, what="the entry has the deleted records")
    plan = t.json("topic", "restore", "t", "--dry-run")
    assert (plan["may_revive"], plan["may_differ"]) == (True, replicas != [2])
    result = t.out("topic", "restore", "t", "--yes").partition(b"Restored 5 offsets")[2]
    assert b"records that were deleted before the topic may come back" in result


def test_a_topic_whose_leader_never_reports_does_not_count_as_empty(site):
    c, t = site
    c.create("t", replicas=[[2]])
    t.out("produce", "t", given=numbered(1, 5))
    stop(c, 2)
    delete_topic(c, "t")
    log = Path(c.nodes[2].log_dirs[0], "t-0")
    aside = log.rename(log.parent.parent / "aside")
    c.start([2])
    c.wait_members()
    t.refuses(1, "may have had records, but no copy", "topic", "restore", "t", "--yes")
    stop(c, 2)
    aside.rename(log)
    c.start([2])
    await_reports(t)
    assert t.json("topic", "restore", "t", "--yes")["complete"] and len(held(t, "t")) == 5


def test_a_decommission_names_the_last_copies(site):
    c, t = site
    layouts = {"last": [[3], [1]], "copied": [[3, 2]], "empty": [[3]], "trimmed": [[3]], "trimmed-twice": [[3, 2]]}
    for topic, replicas in layouts.items():
        c.create(topic, replicas=replicas)
        if topic != "empty":
            t.out("produce", topic, "-p", "0", given=numbered(1, 5))
    for topic in ("trimmed", "trimmed-twice"):
        t.out("topic", "delete-records", topic, "--before-offset", "3", "--yes")
    for topic in ("last", "copied", "empty"):
        delete_topic(c, topic)
    await_reports(t)

    def dropped(*nodes):
        plan = t.json("node", "decommission", *nodes, "--dry-run")
        return [(r["topic"], r["kind"], r["offsets"]) for r in plan["kept_deletions"]], plan["kept_deletions_unknown"]

    patiently(lambda: dropped("3") == ([("last", "topic", 5), ("trimmed", "records", 3)], []), what="the last copies")
    assert dropped("2") == ([], [])
    t.out("topic", "delete", "trimmed", "--purge", "--yes")
    stop(c, 3)
    assert dropped("3") == ([("last", "topic", 5)], [3])
    said = t.out("node", "decommission", "3", "--yes").decode()
    assert len(re.findall(r"^last ", said, re.M)) == 1 and "Node 3 did not say which deleted records" in said
    t.refuses(1, "had 5 offsets, but no copy", "topic", "restore", "last", "--yes")


def test_a_cordoned_broker_gives_its_last_copy_back(site):
    c, t = site
    c.create("t", replicas=[[2]])
    t.out("produce", "t", given=numbered(1, 5))
    delete_topic(c, "t")
    assert configure(c.nodes[2], CORDON, "*", "2") == 0
    assignment = [{"PartitionIndex": 0, "BrokerIds": [2]}]
    patiently(lambda: creation_error(c.nodes[2], Assignments=assignment), what="the cordon")
    t.out("topic", "restore", "t", "--yes")
    assert len(held(t, "t")) == 5


def test_a_decommission_counts_the_deletions_that_the_user_may_not_describe(fluxmq):
    with Cluster(1, {**security_properties(["guest"]), "allow.everyone.if.no.acl.found": "true"}, fluxmq=fluxmq) as c:
        c.add(2)
        ports = dict(zip(c.nodes, free_ports(2), strict=True))
        for i, node in c.nodes.items():
            clients = f"PLAINTEXT://{node.bootstrap},USERS://{node.host}:{ports[i]}"
            node.properties.update({"listeners": f"{clients},CONTROLLER://{node.host}:{node.controller_port}",
                                    "advertised.listeners": clients})
        c.start()
        admin = Tool(fluxmq, c.nodes[1].bootstrap)
        guest = Tool(fluxmq, f"{c.nodes[1].host}:{ports[1]}", *login("guest"))
        admin.out("acl", "create", "--allow-principal", "other", "--operation", "All", "--topic", "classified", "--yes")
        c.create("classified", replicas=[[2]])
        admin.out("produce", "classified", given=b"secret\n")
        delete_topic(c, "classified")
        await_kept(admin, ("classified", "topic", 1))
        said = guest.out("node", "decommission", "2", "--dry-run")
        assert b"1 entry of topics that you may not describe" in said and b"classified" not in said
        plan = guest.json("node", "decommission", "2", "--dry-run")
        assert (plan["kept_deletions"], plan["kept_deletions_unknown"]) == ([], [2])


@pytest.mark.parametrize(("before", "target"), [([1, 2], [3, 4]), ([1, 2, 3], [4, 2]), ([2], [2, 4])])
def test_a_topic_that_is_deleted_during_a_move_gets_the_factor_of_its_target(site, before, target):
    """Node 4 is down, so the move cannot end."""
    c, t = site
    c.add(4)
    c.start([4])
    c.wait_members()
    stop(c, 4)
    c.create("t", replicas=[before], configs={"min.insync.replicas": "1"})
    t.out("produce", "t", given=numbered(1, 9))
    with c.nodes[1].connect() as conn:
        wire.alter_reassignments(conn, {("t", 0): target})
    patiently(lambda: set(c.partitions(["t"], by=1)["t", 0].isr) == {*before, *target} - {4}, what="the ISR")
    t.out("topic", "delete-records", "t", "--before-offset", "2", "--yes")
    records = held(t, "t")
    patiently(lambda: kept(t), what="the deleted records")
    assert len(t.json("topic", "restore", "t", "--as", "back", "--dry-run")["partitions"][0]["replicas"]) == len(target)
    delete_topic(c, "t")
    t.out("topic", "restore", "t", "--yes")
    replicas = c.partitions(["t"], by=1)["t", 0].replicas
    assert len(replicas) == len(target) and held(t, "t") == records
    assert len(before) != len(target) or list(replicas) == before


def test_a_partial_copy_does_not_displace_the_only_complete_replica(site):
    c, t = site
    c.create("t", replicas=[[2]])
    t.out("produce", "t", given=numbered(1, 9))
    stop(c, 2)
    with c.nodes[1].connect() as conn:
        wire.alter_reassignments(conn, {("t", 0): [3]})
    patiently(lambda: Path(c.nodes[3].log_dirs[0], "t-0").exists(), what="the new replica")
    delete_topic(c, "t")
    assert t.run("topic", "restore", "t", "--yes").returncode == 1 and "t" not in topic_names(c)
    c.start([2])
    await_kept(t, ("t", "topic", 9))
    assert t.json("topic", "restore", "t", "--yes")["partitions"][0]["replicas"] == [2]


@pytest.mark.root
def test_kept_topics_give_way(fluxmq):
    with volume("tmpfs") as small, Cluster(1, fluxmq=fluxmq) as c:
        c.add(2).log_dirs = [f"{small}/data"]
        c.start()
        t = Tool(fluxmq, c.nodes[1].bootstrap)
        c.create("old", replicas=[[2]])
        t.out("produce", "old", given=(b"x" * 500_000 + b"\n") * 100)
        delete_topic(c, "old")
        c.create("filler", replicas=[[2]])
        batch = wire.encode_batch([(None, b"x" * 500_000, ())])
        with c.nodes[2].connect() as conn:
            errors = {wire.produce(conn, "filler", 0, batch, check=False).error for _ in range(120)}
        assert STORAGE_ERROR not in errors, "the records fit only without the deleted topic"
        assert c.nodes[2].metric("fluxmq_salvage_evicted_total") == 0
        done = t.run("topic", "restore", "old", "--yes")
        assert b"a full disk may have needed its space" in done.stdout and done.returncode == 1
        assert "old" not in topic_names(c)


@pytest.mark.root
@pytest.mark.parametrize("purges", [True, False])
def test_a_deletion_frees_a_disk_without_a_free_byte(fluxmq, purges):
    """No manifest can be written. Most partitions are empty."""
    with volume("tmpfs") as small, Cluster(1, fluxmq=fluxmq) as c:
        node = c.add(2)
        node.properties["metadata.log.dir"], node.log_dirs = node.log_dirs[0], [f"{small}/data"]
        c.start()
        t = Tool(fluxmq, c.nodes[1].bootstrap)
        c.create("old", replicas=[[2]] * 500, configs={"file.delete.delay.ms": "86400000"})
        t.out("produce", "old", given=large(1, 300))
        take_all_space(small)
        t.out("topic", "delete", "old", "--yes", *["--purge"] * purges)
        if purges:
            patiently(lambda: not list(Path(small).glob("data/old-*")), pause=0.1, what="the files are gone")
        c.create("new", replicas=[[2]])
        t.out("produce", "new", given=large(1, 10))


def test_a_topic_that_the_metadata_has_lost(single, tmp_path):
    c, t = single
    t.out("metadata", "backup", str(tmp_path / "backup"))
    c.create("young", 2, 1)
    t.out("produce", "young", "-p", "1", given=numbered(1, 5))
    before = held(t, "young")
    assert c.stop(1) == 0
    shutil.rmtree(Path(c.nodes[1].log_dirs[0], "fluxmq-raft"))
    offline = Tool(t.binary, "")
    offline.options = []
    offline.out("metadata", "restore", str(tmp_path / "backup"), c.nodes[1].log_dirs[0], "--node-id", "1", "--yes")
    c.start()
    await_kept(t, ("young", "strays", 5))
    t.out("topic", "restore", "young", "--partitions", "3", "--yes")
    assert held(t, "young") == before and len(c.partitions(["young"])) == 3
    assert not t.json("salvage", "list")["entries"]


def test_rights(fluxmq):
    with SecuredBroker(["guest"], {"allow.everyone.if.no.acl.found": "true"}, fluxmq=fluxmq) as node:
        admin = Tool(fluxmq, node.start().bootstrap)
        guest = Tool(fluxmq, f"{node.host}:{node.users_port}", *login("guest"))

        def allow(principal, operation, *resource):
            admin.out("acl", "create", "--allow-principal", principal, "--operation", operation, *resource, "--yes")

        admin.out("topic", "create", "old")
        admin.out("produce", "old", given=b"secret\n")
        admin.out("topic", "delete", "old", "--yes")
        allow("other", "All", "--cluster")
        allow("other", "All", "--topic", "new")
        restore = ("topic", "restore", "old", "--as", "new", "--yes")
        guest.refuses(1, "needs Read on the old name, from an ACL", *restore)
        allow("other", "All", "--topic", "old")
        assert not kept(guest)
        allow("guest", "Read", "--topic", "old")
        guest.refuses(1, "needs Create on the new name", *restore)
        guest.refuses(1, "needs Delete", "topic", "purge", "old", "--yes")
        allow("guest", "All", "--topic", "new")
        guest.out(*restore)
        assert [r[2] for r in held(guest, "new")] == ["secret"]


@pytest.mark.slow
def test_ten_thousand_deletions_stay_bounded(single, tmp_path):
    c, t = single
    sizes = []
    with c.nodes[1].connect() as conn:
        for turn in range(20):
            names = [f"t{turn}-{n}" for n in range(500)]
            t.out("topic", "create", *names)
            wire.delete_topics(conn, names)
            if turn in (9, 19):
                patiently(lambda: entry_count(c.nodes[1]) == 2000, what="the oldest go")
                t.out("metadata", "backup", str(tmp_path / f"{turn}"))
                sizes.append((tmp_path / f"{turn}").stat().st_size)
    assert len(kept(t)) == 2000 and sizes[1] < sizes[0] * 1.05


@pytest.mark.slow
def test_an_event_names_the_records_that_exceed_the_limit_of_a_node(single):
    c, t = single
    batch = wire.encode_batch([(None, b"x", ())])
    for topic, count in (("oldest", 1), ("wide", 10_000)):
        c.create(topic, count, 1)
        c.wait_serving([topic])
        with c.nodes[1].connect() as conn:
            for partition in range(count):
                wire.produce(conn, topic, partition, batch)
        t.out("topic", "delete-records", topic, "--to-end", "--yes")
    patiently(lambda: any("oldest-0" in e["message"] and "too many entries" in e["message"]
                          for e in t.json("events", "--kind", "salvage_changed")["events"]), what="the event")
    assert kept(t) == [("wide", "records", 10_000)]
