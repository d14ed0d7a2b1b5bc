"""What a leader stores in the bucket and deletes from it: uploads, retention, orphans and deleted topics."""

import itertools
import threading
import time

import pytest

from tests.cluster.tier.scripted_server import error
from tests.cluster.tier.tiered_cluster import EARLIEST_LOCAL, LATEST_TIERED, MIB
from tests.support.harness.cluster import BY_TIMESTAMPS
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

DATA, MANIFESTS, HEADS = r"\.data$", r"\.manifest$", "/heads/"
DELAY = "remote.log.delete.delay.ms"
NO_DELAY = {DELAY: 0}


def failing(cluster, problem):
    return sum(cluster.nodes[i].metric(f'fluxmq_tier_failing_partitions{{problem="{problem}"}}')
               for i in cluster.running())


def set_configs(cluster, topic, configs):
    cluster.ask(lambda conn: wire.set_topic_configs(conn, topic, configs))


def has_each_record_once(cluster, bucket):
    """How many objects hold the records depends on the rounds, so this compares bytes. A footer has few of them."""
    with bucket.lock:
        stored = sum(len(bucket.objects[key].body) for key in bucket.keys(DATA))
    return 0 < stored - sum(cluster.nodes[i].metric("fluxmq_tier_size_bytes") for i in cluster.running()) < 10_000


def wait_until_swept(bucket):
    patiently(lambda: len(bucket.keys(MANIFESTS)) == len(bucket.keys(HEADS)) == 1, what="one manifest and its head")


def has_checked(bucket):
    """A check reads the manifest, and then lists its objects."""
    calls = itertools.dropwhile(lambda call: not call.matches("GET", MANIFESTS), list(bucket.calls))
    return any(call.matches("LIST", r"/0/\d") for call in calls)


def test_an_idle_node_only_watches_the_owner(tiered, bucket):
    tiered.create_tiered("t")
    tiered.fill("t")
    tiered.wait_offloaded("t")
    patiently(lambda: tiered.nodes[1].metric("fluxmq_tier_backlog_bytes") == 0
              and len(bucket.keys(HEADS)) == len(bucket.keys(MANIFESTS)), what="the last head")
    assert tiered.nodes[1].metric("fluxmq_tier_size_bytes") > MIB
    patiently(lambda: has_checked(bucket), what="the check that follows the first upload")
    before, owner = len(bucket.calls), bucket.objects.pop("fluxmq/owner")
    patiently(lambda: failing(tiered, "not-owner"), what="the missing owner's discovery")
    assert tiered.cli("status").returncode == 1
    bucket.objects["fluxmq/owner"] = owner
    patiently(lambda: not failing(tiered, "not-owner"), what="the end of the failure")
    heads = bucket.keys(HEADS)[0].rpartition("/")[0] + "/"  # Without the owner object, the leader may be behind (TS9).
    assert {(call.operation, call.key) for call in bucket.calls[before:]} == {("GET", "fluxmq/owner"), ("LIST", heads)}


def test_the_manifest_follows_deleted_records_at_once(start_tiered, bucket):
    cluster = start_tiered()
    cluster.create_tiered("t")
    cluster.fill("t", 1.25)
    patiently(lambda: bucket.keys(HEADS), what="an upload")
    cluster.stop(1)
    cluster.nodes[1].properties["remote.log.manager.task.interval.ms"] = 3_600_000
    reads = bucket.count("GET", MANIFESTS)
    cluster.start()
    patiently(lambda: bucket.count("GET", MANIFESTS) > reads, what="the new leader's only round")
    cluster.on_leader("t", 0, lambda conn: wire.delete_records(conn, [("t", [(0, 8)])]))
    patiently(lambda: len(bucket.keys(HEADS)) == 2, what="another manifest")


def test_nothing_local_is_deleted_before_the_commit(start_tiered, bucket):
    """TS1, TS3. The objects are stored again and again, but never a manifest. A sweep then collects the repeats."""
    cluster = start_tiered(properties=NO_DELAY)
    bucket.deny("PUT", MANIFESTS)
    cluster.create_tiered("t")
    cluster.fill("t", mib=2.5)
    patiently(lambda: len(bucket.keys(DATA)) >= 4 and failing(cluster, "store") == 1, what="failed rounds")
    assert cluster.first_segment(1, "t") == 0 and cluster.offset("t", LATEST_TIERED) == -1
    assert cluster.nodes[1].metric("fluxmq_tier_backlog_bytes") > MIB
    assert "uploads and retention have stopped" in cluster.nodes[1].log_tail()
    bucket.heal()
    cluster.wait_offloaded("t")
    patiently(lambda: has_each_record_once(cluster, bucket) and not failing(cluster, "store"),
              what="the orphans' deletion")
    wait_until_swept(bucket)
    cluster.check_readable("t")


def test_orphans_of_an_idle_partition_are_collected(start_tiered, bucket):
    """TS7 spares the next generation, so the leader commits a manifest only to reach it."""
    cluster = start_tiered(properties=NO_DELAY)
    bucket.deny("PUT", MANIFESTS)
    cluster.create_tiered("t")
    cluster.fill("t", mib=1.5)
    patiently(lambda: bucket.keys(DATA), what="an object")
    set_configs(cluster, "t", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
    attempts = bucket.count("GET", "owner")
    patiently(lambda: bucket.count("GET", "owner") > attempts + 2, what="the end of the running round")
    bucket.heal()
    patiently(lambda: not bucket.keys(DATA), what="the orphans' deletion")
    cluster.check_readable("t")


def test_retention_frees_the_bucket_after_the_delay(start_tiered, bucket):
    cluster = start_tiered(properties={DELAY: 3_600_000})
    cluster.create_tiered("t", configs=BY_TIMESTAMPS | {"local.retention.ms": 1})
    ends = []
    for age_days in (3, 2, 0):
        ends.append(cluster.fill("t", mib=0.25, timestamp_ms=int(1000 * (time.time() - age_days * 86400 - 1))))
        patiently(lambda: cluster.offset("t", EARLIEST_LOCAL) == ends[-1], what="the upload of the active segment")
    objects = bucket.keys(DATA)
    set_configs(cluster, "t", {"retention.ms": 60 * 3_600_000})
    patiently(lambda: cluster.offset("t", wire.EARLIEST) == ends[0], what="retention by time")
    set_configs(cluster, "t", {"retention.bytes": MIB // 4})
    patiently(lambda: cluster.offset("t", wire.EARLIEST) == ends[1], what="retention by size")
    patiently(lambda: len(bucket.keys(HEADS)) == len(bucket.keys(MANIFESTS)), what="the last head")
    assert bucket.keys(DATA) == objects and bucket.count("DELETE") == 0
    bucket.age(3601)
    cluster.stop(1)  # A new leader sweeps at once.
    cluster.start()
    wait_until_swept(bucket)
    assert 0 < len(bucket.keys(DATA)) <= len(objects) - 2
    cluster.check_readable("t", start=ends[1])


def test_a_sweep_deletes_nothing_after_a_failed_read(start_tiered, bucket):
    cluster = start_tiered(properties={DELAY: 3_600_000})
    cluster.create_tiered("t")
    for count in (1, 2):
        cluster.fill("t", mib=1.25)
        patiently(lambda count=count: len(bucket.keys(HEADS)) >= count, what="an upload")
    cluster.stop(1)
    bucket.age(3601)
    bucket.inject(lambda _: error(404, "NoSuchKey"), "GET", MANIFESTS)
    listings = bucket.count("LIST", HEADS)
    cluster.start()
    patiently(lambda: bucket.count("LIST", HEADS) > listings + 6 and failing(cluster, "store"), what="failed sweeps")
    assert bucket.count("DELETE") == 0
    bucket.heal()
    patiently(lambda: bucket.count("DELETE"), what="a sweep")
    cluster.check_readable("t")


def test_only_the_folder_of_a_deleted_topic_is_emptied(start_tiered, bucket):
    """TS8"""
    cluster = start_tiered(properties=NO_DELAY)
    cluster.create_tiered("gone", partitions=2)
    for partition in (0, 1):
        cluster.fill("gone", 1.25, partition)
        cluster.wait_offloaded("gone", partition)
    folder = bucket.keys(DATA)[0].split("/")[1]
    unknown = bucket.keys(DATA)[0].replace(folder, "0" * 31 + "1")
    bucket.objects[unknown] = bucket.objects[bucket.keys(DATA)[0]]
    cluster.create_tiered("kept")
    cluster.fill("kept", 1.25)
    cluster.wait_offloaded("kept")
    bucket.deny("DELETE", folder)
    cluster.ask(lambda conn: wire.delete_topics(conn, ["gone"]))
    patiently(lambda: cluster.nodes[1].metric("fluxmq_tier_emptying_failing"), what="the failure's metric")
    bucket.heal()
    patiently(lambda: not bucket.keys(folder) and not cluster.nodes[1].metric("fluxmq_tier_emptying_failing"),
              what="an empty folder")
    assert unknown in bucket.objects
    cluster.check_readable("kept")


def test_a_second_cluster_on_the_prefix_changes_nothing(start_tiered, bucket):
    """TS9"""
    owner, other = start_tiered(), start_tiered(properties=NO_DELAY)
    owner.create_tiered("t")
    owner.fill("t", 1.25)
    patiently(lambda: bucket.keys(HEADS), what="an upload")
    before = dict(bucket.objects)
    other.create_tiered("t")
    other.fill("t", 1.25)
    patiently(lambda: failing(other, "not-owner"), what="the refusal")
    assert "another cluster owns the prefix" in other.nodes[1].log_tail()
    assert bucket.objects == before and other.first_segment(1, "t") == 0


def test_a_foreign_head_stops_the_partition(tiered, bucket):
    """TS9. A copy of the disks has the same owner token, so only its heads give it away."""
    tiered.create_tiered("t")
    tiered.fill("t", 1.25)
    (head,) = patiently(lambda: bucket.keys(HEADS), what="an upload")
    foreign = head[:-16] + "0" * 16
    bucket.objects[foreign], objects = bucket.objects[head], bucket.keys(DATA)
    tiered.fill("t", 1.25)
    patiently(lambda: failing(tiered, "foreign-head"), what="the refusal")
    assert bucket.keys(DATA) == objects


def test_a_replaced_leader_leaves_only_garbage(start_tiered, bucket):
    """TS1. The first leader's manifest is stored only after the second leader has committed that generation."""
    cluster = start_tiered(3, NO_DELAY)
    cluster.create_tiered("t")
    first, is_replaced = cluster.leader("t"), threading.Event()

    def hold_once(request):
        bucket.heal()
        is_replaced.wait(120)
        return bucket.answer(request)

    bucket.inject(hold_once, "PUT", MANIFESTS)
    cluster.fill("t", 1.25)
    patiently(lambda: bucket.fault is None, what="the first manifest")
    cluster.pause(first)
    patiently(lambda: bucket.keys(HEADS), what="the second leader's upload")
    is_replaced.set()
    cluster.resume(first)
    cluster.fill("t", 1)
    patiently(lambda: has_each_record_once(cluster, bucket) and len(bucket.keys(MANIFESTS)) == 1
              and cluster.offset("t", LATEST_TIERED) > 64, what="the garbage's deletion")
    cluster.check_readable("t")
    assert not failing(cluster, "foreign-head")


@pytest.mark.slow
def test_a_manifest_with_pages(start_tiered, bucket):
    """Reads, retention and sweeps reach the objects that have moved into a page."""
    cluster = start_tiered(properties={DELAY: 3_600_000, "remote.log.manager.task.interval.ms": 2})
    cluster.create_tiered("t", configs={"local.retention.ms": 1})
    ends = []
    while len(ends) < 1100:
        ends.append(cluster.fill("t", mib=0))
        patiently(lambda: cluster.offset("t", LATEST_TIERED) == ends[-1] - 1, pause=0.002, what="an upload")
    assert len(bucket.keys(r"\.page$")) == 1 and len(bucket.keys(DATA)) == len(ends)
    patiently(lambda: cluster.offset("t", EARLIEST_LOCAL) == ends[-1], what="local retention")
    cluster.check_readable("t")
    for kept, pages in ((500, 1), (50, 0)):
        start, heads = ends[-kept - 1], len(bucket.keys(HEADS))
        cluster.on_leader("t", 0, lambda conn, start=start: wire.delete_records(conn, [("t", [(0, start)])]))
        patiently(lambda heads=heads: len(bucket.keys(HEADS)) > heads, what="a manifest without the deleted objects")
        cluster.stop(1)
        bucket.age(3601)
        cluster.start()
        patiently(lambda kept=kept: len(bucket.keys(DATA)) == kept and len(bucket.keys(MANIFESTS)) == 1, 300,
                  what="the sweep")
        patiently(lambda pages=pages: len(bucket.keys(r"\.page$")) == pages, what="the page's deletion")
        assert cluster.nodes[1].metric("fluxmq_tier_size_bytes") // (64 << 10) in range(kept, kept + 5)
        cluster.check_readable("t", start=start)
