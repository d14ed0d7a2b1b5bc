"""A plan counts what a change would delete, and the deletion agrees with that count."""

import json
import time
from pathlib import Path

from tests.cluster.links.commands_test import login
from tests.cluster.operations.tool import Tool
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, LATEST_TIERED, MIB
from tests.support.harness.cluster import BY_TIMESTAMPS
from tests.support.harness.proxy import METADATA, Policy, Proxy
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema
from tests.support.harness.wire.acls import SecuredBroker

DESCRIBE_CLUSTER, INVALID_REQUEST = 60, 42
PLAN, RISKY_KEYS = 28110, 28111
PLAN_TAG, OTHER_TAG = b"\xce\xdb\x01", b"\xcd\xdb\x01"  # 28110 and 28109 as varints
LONG_AGO_MS = int(time.time() - 300 * 86400) * 1000
FOR_EVER = {"retention.ms": "-1", "segment.bytes": str(MIB)}
RESUME = ("config", "delete", "--cluster", "log.cleanup.paused")


class OlderRelease(Policy):
    """Hides the broker's answers to plans."""

    async def on_answer(self, api, version, frame, connection):
        return frame.replace(PLAN_TAG, OTHER_TAG) if api == DESCRIBE_CLUSTER else frame


class LateFence(Policy):
    """Repeats the first Metadata response, until `plans_left` more plans have been answered."""

    def __init__(self):
        self.first, self.plans_left = None, 0

    async def on_answer(self, api, version, frame, connection):
        self.plans_left -= api == DESCRIBE_CLUSTER and PLAN_TAG in frame
        if api != METADATA:
            return frame
        self.first = self.first or bytes(frame)
        return bytes(frame[:4]) + self.first[4:] if self.plans_left > 0 else frame


def tool(c, node=1):
    return Tool(c.nodes[node].binary, c.nodes[node].bootstrap)


def loss(t, *words):
    return t.json(*words, "--dry-run")["loss"]


def text(t, *words):
    return t.out(*words, "--dry-run").decode()


def segment_bytes(c, topic, below):
    paths = [Path(path) for node in c.nodes.values() for path in node.segments()]
    return sum(p.stat().st_size for p in paths if p.parent.name.startswith(f"{topic}-") and int(p.stem) < below)


def await_start(c, topic, offset, partition=0):
    patiently(lambda: c.offset(topic, wire.EARLIEST, partition) >= offset, what=f"the start offset {offset}")
    assert c.offset(topic, wire.EARLIEST, partition) == offset


def test_a_key_without_effect_is_named(tiered):
    t = tool(tiered)
    tiered.create("t", replication_factor=1)
    for target, setting in ((["--cluster"], "num.replica.fetchers=4"), (["--broker", "1"], "num.io.threads=9"),
                            (["--topic", "t"], "preallocate=true")):
        done = t.run("config", "set", *target, setting, "--json")
        assert done.returncode == 0 and setting.split("=")[0].encode() in done.stderr and b"no effect" in done.stderr
        assert "no effect" in json.loads(done.stdout)["changes"][0]["no_effect"]
    assert b"no effect" in t.run("topic", "alter", "t", "-c", "preallocate=false").stderr
    assert t.run("config", "delete", "--cluster", "num.replica.fetchers").stderr == b""
    result = t.json("config", "set", "--topic", "t", "max.message.bytes=5000", "retention.ms=99999999999")
    assert result["loss"] is None and [(k["no_effect"], k["can_delete_records"]) for k in result["changes"]] == [
        (None, False)] * 2


def test_retention_on_the_disks(start_tiered):
    c = start_tiered(3)
    t = tool(c)
    c.create("t", replicas=[[1], [2], [3]], configs=FOR_EVER | BY_TIMESTAMPS)
    for partition in (0, 1, 2):
        c.fill("t", 1.2, partition, LONG_AGO_MS)
        c.fill("t", 1, partition)
    shorten = ("topic", "alter", "t", "-c", "retention.ms=3600000")
    plan = loss(t, *shorten)
    start = plan["records"] // 3
    assert start > 0 and plan["is_complete"] and not plan["is_upper_bound"]
    assert (plan["disk_records"], plan["disk_bytes"], plan["bucket_records"]) == (
        3 * start, segment_bytes(c, "t", start), 0)
    assert "bucket" not in text(t, *shorten)
    assert "No record would go now." in text(t, "config", "set", "--topic", "t", "retention.bytes=99999999")
    assert loss(t, "config", "set", "--cluster", "log.retention.ms=1")["records"] == 0  # The topic has its own.
    c.create("copied", replicas=[[1, 2]], configs=FOR_EVER)
    copied = c.fill("copied", 0)
    for target, partitions in ((["--cluster"], 3), (["--broker", "2"], 1)):
        by_size = loss(t, "config", "set", *target, "log.retention.bytes=0")
        assert by_size["is_complete"] and by_size["records"] == copied + partitions * c.offset("t", wire.LATEST)

    compact = ("config", "set", "--topic", "t", "cleanup.policy=compact")
    assert "upper bound" in text(t, *compact)
    assert (loss(t, *compact)["records"], loss(t, *compact)["is_upper_bound"]) == (3 * c.offset("t", wire.LATEST), True)

    c.stop(3)
    patiently(lambda: c.leader("t", 2) == -1, what="a partition without a leader")
    partial = loss(t, *shorten)
    assert (partial["records"], partial["is_complete"]) == (2 * start, False)
    assert "1 partition was not counted" in text(t, *shorten)
    t.out("config", "set", "--cluster", "log.cleanup.paused=true")
    t.out(*RESUME)  # The partition keeps its records for ever, so its leader is not needed.
    t.out("config", "set", "--cluster", "log.cleanup.paused=true")
    t.out(*shorten, "--yes")
    for partition in (0, 1):
        t.out("topic", "delete-records", "t", "--partition", str(partition), "--before-offset", str(start), "--yes")
    unsure = Tool(t.binary, c.nodes[1].bootstrap)
    unsure.options[-1] = "3s"  # The command waits this long for the leader.
    refused = unsure.run(*RESUME, "--json")
    assert (refused.returncode, json.loads(refused.stdout)["loss"]["records"]) == (1, 0), refused
    c.start([3])
    patiently(lambda: loss(t, *RESUME)["records"] == start, what="the count of the third leader")
    t.out(*RESUME, "--yes")
    await_start(c, "t", start, 2)


def test_resuming_waits_for_the_fence_of_a_stopped_broker(start_tiered):
    c, late = start_tiered(3), LateFence()
    c.wait_members()
    with Proxy(c.nodes[1].bootstrap, late) as address:
        t = Tool(c.nodes[1].binary, address)
        t.out("config", "set", "--cluster", "log.cleanup.paused=true")
        assert loss(t, *RESUME)["is_complete"]
        c.stop(3)
        c.raft_leader()
        late.plans_left = 10**9  # The broker stays listed, as if only this client could not reach it.
        impatient = Tool(t.binary, address)
        impatient.options[-1] = "3s"
        assert "broker 3 did not count" in text(impatient, *RESUME)
        late.plans_left = 8
        assert b"No record would go now." in t.out(*RESUME)


def test_resuming_asks_only_if_records_would_go(tiered):
    c, t = tiered, tool(tiered)
    t.out("config", "set", "--cluster", "log.cleanup.paused=false")
    c.create("t", replication_factor=1)
    c.create("keys", replication_factor=1, configs={"cleanup.policy": "compact", "segment.bytes": str(MIB)})
    c.fill("t", 0)
    t.out("produce", "keys", "-K", ":", given=b"k:1\nk:2\n")
    t.out("config", "set", "--cluster", "log.cleanup.paused=true")
    assert b"No record would go now." in t.out(*RESUME)

    t.out("config", "set", "--cluster", "log.cleanup.paused=true")
    c.create("ledger", replication_factor=1, configs=BY_TIMESTAMPS)
    end = c.fill("ledger", 0.2, timestamp_ms=LONG_AGO_MS)
    for resume in (RESUME, ("config", "set", "log.cleanup.paused=false"),
                   ("config", "set", "--broker", "1", "log.cleanup.paused=false")):
        t.refuses(1, "add --yes", *resume)
        assert [(row["topic"], row["records"]) for row in loss(t, *resume)["topics"]] == [("ledger", end)]
    c.check_readable("ledger")
    t.out("config", "set", "--topic", "ledger", "retention.ms=-1")

    t.out("produce", "keys", "-K", ":", given=(b"k:" + b"x" * 400000 + b"\n") * 4)
    t.refuses(1, "add --yes", *RESUME)
    assert [(row["topic"], row["cause"]) for row in loss(t, *RESUME)["topics"]] == [("keys", "compaction")]


def test_more_topics_than_fit_a_page(tiered):
    c, t = tiered, tool(tiered)
    names = [f"t{n:03}" for n in range(260)]
    t.out("topic", "create", *names)
    with c.nodes[1].connect() as conn:
        for name in names:
            patiently(lambda name=name: wire.produce(conn, name, 0, wire.encode_batch([(None, b"x", ())])))
    plan = loss(t, "config", "set", "log.retention.bytes=0")
    assert plan["is_complete"] and [(r["topic"], r["records"]) for r in plan["topics"]] == [(n, 1) for n in names]
    assert [x["loss"]["records"] for x in t.json("topic", "delete", *names[::-1], "--dry-run")] == [1] * len(names)


def test_records_in_the_bucket(tiered):
    c, t = tiered, tool(tiered)
    c.create_tiered("t", configs=BY_TIMESTAMPS | {"retention.ms": -1})
    c.fill("t", 2.2, timestamp_ms=LONG_AGO_MS)
    c.wait_offloaded("t")  # So an object has only old records.
    end = c.fill("t", 2)
    patiently(lambda: c.offset("t", EARLIEST_LOCAL) == c.offset("t", LATEST_TIERED) + 1 > end - 60, what="the uploads")
    local = c.offset("t", EARLIEST_LOCAL)
    size = t.json("topic", "describe", "t")[0]["tiered_size_bytes"]

    def counts(plan):
        return plan["records"], plan["disk_records"], plan["bucket_records"], plan["bucket_bytes"]

    assert counts(t.json("topic", "delete", "t", "--dry-run")[0]["loss"]) == (end, end - local, local, size)
    assert counts(loss(t, "topic", "delete-records", "t", "--to-end")) == (end, end - local, local, size)
    assert counts(loss(t, "config", "set", "--topic", "t", "remote.storage.enable=false",
                       "remote.log.delete.on.disable=true")) == (local, 0, local, size)
    assert loss(t, "config", "set", "--topic", "t", "local.retention.ms=1") is None
    shorten = ("config", "set", "--topic", "t", "retention.ms=3600000")
    for words in (shorten, ("topic", "delete-records", "t", "--before-time", "1h")):
        assert "From the bucket" in text(t, *words) and "frees no disk space" in text(t, *words)

    t.out("tier", "restore", "t", "--as", "rehearsal", "--at", "earliest", "--yes")
    assert loss(t, "config", "set", "--topic", "rehearsal", "retention.ms=1")["topics"] == []
    assert counts(t.json("topic", "delete", "rehearsal", "--yes")[0]["loss"]) == (local, 0, 0, 0)

    c.store.deny("GET", "manifest")
    assert not loss(t, *shorten)["is_complete"] and "cannot read the bucket" in text(t, *shorten)
    c.store.heal()
    plan = loss(t, *shorten)
    assert plan["is_complete"] and plan["records"] == plan["bucket_records"] > 0
    t.out(*shorten, "--yes")
    await_start(c, "t", plan["records"])
    patiently(lambda: t.json("topic", "describe", "t")[0]["tiered_size_bytes"] == size - plan["bucket_bytes"])

    t.out("topic", "delete", "t", "--yes")
    assert loss(t, "config", "set", "remote.log.delete.delay.ms=3600000")["topics"] == []
    assert counts(loss(t, "config", "set", "remote.log.delete.delay.ms=0")) == (
        local - plan["records"], 0, local - plan["records"], size - plan["bucket_bytes"])
    t.out("config", "set", "log.cleanup.paused=true", "remote.log.delete.delay.ms=0", "--yes")
    t.refuses(1, "add --yes", *RESUME)


def test_a_broker_that_cannot_count(tiered):
    tiered.create("t", replication_factor=1)
    tiered.fill("t", 0)
    with Proxy(tiered.nodes[1].bootstrap, OlderRelease()) as address:
        t = Tool(tiered.nodes[1].binary, address)
        t.out("config", "set", "--topic", "t", "retention.ms=99999999999", "max.message.bytes=5000")
        t.refuses(1, "add --yes", "config", "set", "--topic", "t", "retention.ms=99999999998")
        assert b"no effect" in t.run("config", "set", "num.replica.fetchers=4").stderr
        t.out("config", "set", "log.cleanup.paused=true")
        t.refuses(1, "add --yes", *RESUME)
        assert "older release" in text(t, *RESUME)
        t.out(*RESUME, "--yes")
        assert not t.json("topic", "delete-records", "t", "--to-end", "--yes")["loss"]["is_complete"]
        assert t.json("topic", "delete", "t", "--yes")[0]["deleted"]


def test_a_store_that_hangs_blocks_no_change(tiered):
    tiered.create_tiered("t")
    tiered.fill("t", 1.2)
    tiered.wait_offloaded("t")
    tiered.store.hang("GET")
    done = tiered.cli("config", "set", "--topic", "t", "retention.ms=3600000", "--yes", "--json", "--timeout", "3s")
    result = json.loads(done.stdout)
    assert (done.returncode, result["applied"], result["loss"]["is_complete"]) == (0, True, False), done


def test_the_operator_gets_the_table_and_bad_calls_are_refused(broker):
    def call(tag, value):
        with broker.connect() as conn:
            return schema.call(conn, "DescribeCluster", 2, {schema.TAGS: {tag: value}})[schema.TAGS][tag]

    assert call(RISKY_KEYS, b"") == (Path(__file__).parents[3] / "broker/operator/kafka/risky_keys.json").read_bytes()
    for value in (b"", b"\5logs", b"\xff" * 100):
        assert int.from_bytes(call(PLAN, value)[:2]) == INVALID_REQUEST


def test_a_plan_needs_the_rights_of_its_change(fluxmq):
    with SecuredBroker(["guest"], {}, fluxmq=fluxmq) as node:
        admin = Tool(fluxmq, node.start().bootstrap)
        guest = Tool(fluxmq, f"{node.host}:{node.users_port}", *login("guest"))

        def allow(operation, *resource):
            admin.out("acl", "create", "--allow-principal", "guest", "--operation", operation, *resource, "--yes")

        admin.out("topic", "create", "open", "secret")
        admin.out("produce", "open", given=b"1\n")
        admin.out("produce", "secret", given=b"1\n2\n")
        allow("Describe", "--topic", "open")
        allow("AlterConfigs", "--cluster")
        plan = loss(guest, "config", "set", "log.retention.bytes=0")
        assert [(row["topic"], row["records"]) for row in plan["topics"]] == [(None, 2), ("open", 1)]
        denied = loss(guest, "topic", "delete-records", "open", "--to-end")
        assert denied["topics"] == [] and "TOPIC_AUTHORIZATION_FAILED" in denied["unknown"][0]
        allow("Delete", "--topic", "open")
        assert loss(guest, "topic", "delete-records", "open", "--to-end")["records"] == 1
