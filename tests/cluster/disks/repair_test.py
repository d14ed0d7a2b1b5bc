"""A running cluster repairs its damaged replicas (docs/internals/repair.md)."""

import struct
from pathlib import Path

import pytest

from tests.cluster.operations.tool import Tool
from tests.cluster.operations.undo_test import await_well, held, segments, stop
from tests.cluster.share.store_test import secure
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import schema

PIECE_TAG, CLUSTER_AUTHORIZATION_FAILED = 28130, 31
PATCHES = "fluxmq_replica_repair_patches_total"
TRUNCATIONS = "fluxmq_replica_repair_truncations_total"
ROUNDS = "fluxmq_replica_scrub_partitions_total"
SETTINGS = {"replica.scrub.interval.ms": 1000, "replica.scrub.bytes.per.second": 100_000_000}


@pytest.fixture
def site(fluxmq):
    """Node 1 is the only voter, and has no replica."""
    with Cluster(1, SETTINGS, fluxmq=fluxmq) as c:
        for i in (2, 3, 4):
            c.add(i)
        c.start()
        yield c, Tool(fluxmq, c.nodes[1].bootstrap)


def write(t, count):
    for n in range(count):
        t.out("produce", "t", given=b"%d %s\n" % (n, b"x" * 200_000))


def fill(c, t, replicas=(2, 3, 4), min_isr=2):
    """Three segments, of which the first two have five batches. Returns the records."""
    c.create("t", replicas=[list(replicas)],
             configs={"segment.bytes": str(1 << 20), "min.insync.replicas": str(min_isr)})
    write(t, 12)
    c.wait_in_sync()
    return held(t, "t")


def damage(node, segment, batch, at, size=1, partition="t-0"):
    """Inverts bytes, counted from the beginning of a batch."""
    path = segments(node, partition)[segment]
    data, position = path.read_bytes(), 0
    for _ in range(batch):
        position += 12 + int.from_bytes(data[position + 8:position + 12])
    with path.open("r+b") as f:
        f.seek(position + at)
        f.write(bytes(b ^ 0x7F for b in data[position + at:position + at + size]))


def content(node):
    return b"".join(s.read_bytes().rstrip(b"\0") for s in segments(node, "t-0"))


def await_repair(c, t, node, metric, count=1):
    patiently(lambda: c.nodes[node].metric(metric) == count, pause=0.1, what=f"{metric} of node {node}")
    c.wait_in_sync()
    await_well(t)


@pytest.mark.parametrize("node", [2, 3], ids=["leader", "follower"])
def test_a_replica_is_patched_while_its_node_runs(site, node):
    c, t = site
    before, whole = fill(c, t), content(c.nodes[4])
    # A value, a length, a leader epoch, a base offset, and a block that has parts of two batches.
    for count, place in {1: (0, 2, 5000), 2: (2, 1, 9), 3: (0, 1, 15), 4: (1, 2, 7), 6: (1, 1, -2000, 4096)}.items():
        damage(c.nodes[node], *place)
        await_repair(c, t, node, PATCHES, count)
        assert content(c.nodes[node]) == whole
    assert c.nodes[node].metric(TRUNCATIONS) == 0 and not t.json("salvage", "list")["entries"]
    t.out("produce", "t", given=b"next\n")
    t.out("partition", "move", "t", "-p", "0", "--replicas", f"{node},1", "--yes")
    assert held(t, "t")[:-1] == before


@pytest.mark.parametrize("reader", ["follower", "consumer"])
def test_a_stuck_reader_starts_a_repair(site, reader):
    """Each node ends a round of scrubbing, and begins no other."""
    c, t = site
    before = fill(c, t)
    patiently(lambda: c.nodes[3].metric(ROUNDS) > 0, what="a round")
    t.out("config", "set", "--cluster", "replica.scrub.interval.ms=86400000")
    damage(c.nodes[2], 0, 0, 5000)
    if reader == "follower":
        t.out("partition", "move", "t", "-p", "0", "--replicas", "2,3,1", "--yes")
    else:
        request = {"Topics": [{"Topic": "t", "Partitions": [{"PartitionMaxBytes": 1000}]}]}
        with c.nodes[2].connect() as conn:
            patiently(lambda: schema.call(conn, "Fetch", 12, request) and c.nodes[2].metric(PATCHES), pause=0.1)
    await_repair(c, t, 2, PATCHES)
    assert held(t, "t") == before


@pytest.mark.parametrize("at", [5000, 7, 9, 15, 16, 18], ids=["value", "offset", "length", "epoch", "magic", "crc"])
def test_all_copies_are_damaged_in_different_places(site, at):
    c, t = site
    before, whole = fill(c, t), content(c.nodes[4])
    for node in (2, 3, 4):
        stop(c, node)
    for node in (2, 3, 4):
        damage(c.nodes[node], 0, node - 2, at)
        damage(c.nodes[node], 1, node, 5000)
    c.start([2, 3, 4])
    patiently(lambda: all(content(c.nodes[n]) == whole for n in (2, 3, 4)), pause=0.2, what="three whole copies")
    await_well(t)
    assert held(t, "t") == before and not t.json("salvage", "list")["entries"]


def test_a_missing_segment_is_fetched_again(site):
    c, t = site
    fill(c, t)
    stop(c, 3)
    first, second, _ = segments(c.nodes[3], "t-0")
    inode = first.stat().st_ino
    second.unlink()
    c.start([3])
    await_repair(c, t, 3, TRUNCATIONS)
    assert content(c.nodes[3]) == content(c.nodes[2])
    (entry,) = t.json("salvage", "list", "--cause", "damaged")["entries"]
    assert len(t.out("salvage", "export", entry["id"]).splitlines()) == 7
    assert inode in [s.stat().st_ino for s in Path(c.nodes[3].log_dirs[0]).glob("t-0.*/*.log")]


def test_a_damaged_replica_that_left_last_does_not_keep_the_partition_offline(site):
    c, t = site
    fill(c, t, replicas=(2, 3), min_isr=1)
    stop(c, 3)
    write(t, 3)
    before = held(t, "t")
    stop(c, 2)
    damage(c.nodes[2], 2, 3, 9)
    Path(c.nodes[2].log_dirs[0], "fluxmq-clean-state").unlink()
    c.start([3])
    c.start([2])
    patiently(lambda: c.nodes[2].metric(TRUNCATIONS) == 1, pause=0.1, what="the truncation")
    c.wait_in_sync()
    assert held(t, "t") == before[:13]
    patiently(lambda: t.json("salvage", "list", "--cause", "stray")["entries"], what="an entry that needs attention")
    assert t.run("status").returncode == 1
    assert b'"offset":14' in t.run("salvage", "export", "t").stdout.replace(b" ", b"")


def test_copies_with_the_same_damage_are_left_alone(site):
    c, t = site
    fill(c, t, replicas=(2, 3))
    for node in (2, 3):
        stop(c, node)
        damage(c.nodes[node], 0, 1, 5000)
    damaged = content(c.nodes[2])
    c.start([2, 3])
    for node in (2, 3):
        patiently(lambda n=node: "cannot be repaired yet" in c.nodes[n].log_since_start(), what="the warning")
    assert content(c.nodes[2]) == content(c.nodes[3]) == damaged
    status = t.run("status")
    assert status.returncode == 1 and b"If that fails, stop the node" in status.stdout


def test_the_key_holds_a_repair_back(site):
    c, t = site
    t.out("config", "set", "--cluster", "replica.repair.enable=false", "--yes")
    fill(c, t)
    damage(c.nodes[3], 0, 1, 5000)
    patiently(lambda: t.run("status").returncode == 1, what="the replica is offline")
    write(t, 12)
    assert c.nodes[3].metric(PATCHES) == 0
    t.out("config", "delete", "--cluster", "replica.repair.enable", "--yes")
    await_repair(c, t, 3, PATCHES)


def test_the_scan_is_throttled_until_producers_wait_for_it(site):
    c, t = site
    t.out("config", "set", "--cluster", "replica.repair.bytes.per.second=1", "--yes")
    fill(c, t)
    damage(c.nodes[3], 1, 1, 5000)
    patiently(lambda: t.run("status").returncode == 1, what="the replica is offline")
    rounds = c.nodes[4].metric(ROUNDS)
    patiently(lambda: c.nodes[4].metric(ROUNDS) >= rounds + 4, pause=0.2, what="four more rounds of the scrubber")
    assert c.nodes[3].metric(PATCHES) == 0
    stop(c, 4)
    patiently(lambda: sorted(c.partitions(["t"])["t", 0].isr) == [2, 3], pause=0.1, what="the repair")


@pytest.mark.parametrize("at", [5000, 9], ids=["value", "length"])
def test_a_sole_replica_reports_its_damage_and_serves(site, at):
    c, t = site
    fill(c, t, replicas=(2,), min_isr=1)
    damage(c.nodes[2], 0, 2, at)
    patiently(lambda: b"is damaged near offset 2" in t.run("status").stdout, pause=0.2, what="the report")
    assert t.run("status").returncode == 1
    assert c.nodes[2].metric('fluxmq_replica_damaged{topic="t",partition="0"}') == 1
    write(t, 1)
    with c.nodes[2].connect() as conn:
        for offset in range(5, 13):
            (fetched,) = wire.fetch(conn, [("t", [(0, offset)])])
            assert next(iter(wire.split_batches(fetched.records))).base_offset == offset
        schema.call(conn, "DeleteRecords", 2,
                    {"Topics": [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": 5}]}], "TimeoutMs": 30000})
    await_well(t)


def test_steady_writes_do_not_keep_the_scrubber_in_one_partition(site):
    c, t = site
    t.out("config", "set", "--cluster", "replica.scrub.bytes.per.second=200000", "--yes")
    c.create("t", replicas=[[2, 3]])
    c.wait_serving()
    with c.nodes[2].connect() as conn:
        def write_and_count():
            wire.produce(conn, "t", 0, wire.encode_batch([(None, b"v", ())]))
            return c.nodes[3].metric(ROUNDS)

        first = write_and_count()
        patiently(lambda: write_and_count() >= first + 2, pause=0.02, what="two rounds of the scrubber")


def test_a_secured_cluster_repairs(fluxmq, tmp_path):
    authority = Authority(tmp_path)
    identity = authority.issue("/CN=node", ["127.0.0.1"])
    with Cluster(3, SETTINGS, fluxmq=fluxmq) as c:
        for node in c.nodes.values():
            secure(node, authority, identity)
        c.start()
        t = Tool(fluxmq, c.nodes[1].bootstrap)
        fill(c, t, replicas=(1, 2, 3))
        whole = content(c.nodes[3])
        damage(c.nodes[3], 0, 2, 5000)
        await_repair(c, t, 3, PATCHES)
        assert content(c.nodes[3]) == whole


def test_a_client_gets_no_piece_of_a_log(site):
    c, t = site
    fill(c, t)
    with c.nodes[2].connect() as conn:
        (topic,) = schema.call(conn, "Metadata", 12, {"Topics": [{"Name": "t"}]})["Topics"]
        question = {"Partition": 0, schema.TAGS: {PIECE_TAG: struct.pack(">16s16sqBB", b"", topic["TopicId"], 0, 0, 0)}}
        response = schema.call(conn, "OffsetForLeaderEpoch", 4,
                               {"ReplicaId": 3, "Topics": [{"Topic": "t", "Partitions": [question]}]})
    (answer,) = response["Topics"][0]["Partitions"]
    assert answer["ErrorCode"] == CLUSTER_AUTHORIZATION_FAILED and not answer.get(schema.TAGS)
