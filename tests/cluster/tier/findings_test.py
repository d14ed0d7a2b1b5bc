"""TS15 and TS16: what the checks of the bucket find, and when a finding ends (docs/operate/troubleshooting.md)."""

import json
import time

import pytest

from tests.cluster.tier.commands import OWNER, await_finding, await_uploads, findings, out, status
from tests.cluster.tier.faulty_store import DAY, FaultyStore
from tests.cluster.tier.tiered_cluster import LATEST_TIERED, S3
from tests.support.harness.wait import patiently

DATA, MANIFESTS = r"\.data$", r"\.manifest$"
DELAY, INTERVAL = "remote.log.delete.delay.ms", "remote.log.manager.task.interval.ms"


def upload_objects(c, count, topic="t", partition=0):
    """Returns the end offset of each object."""
    ends = []
    for _ in range(count):
        ends.append(c.fill(topic, 0, partition))
        patiently(lambda: c.offset(topic, LATEST_TIERED, partition) == ends[-1] - 1, what="an upload")
    return ends


def create(c, **options):
    c.create_tiered("t", 1, {"local.retention.ms": 1, "retention.ms": 365 * DAY * 1000}, **options)


def runs(c, kind):
    return [(f["offset"], f["end_offset"]) for f in status(c)["findings"] if f["kind"] == kind]


def line_of_status(c, kind):
    done = c.cli("status", "--json")
    lines = [p["text"] for p in json.loads(done.stdout)["node_problems"] if p["kind"] == kind]
    assert done.returncode == 1 or not lines
    return "".join(lines)


def gauge(c, kind):
    return sum(c.nodes[i].metric(f'fluxmq_tier_findings{{kind="{kind}"}}') for i in c.running())


def await_well(c):
    patiently(lambda: status(c)["well"] and c.cli("status").returncode == 0, c.patience, 0.2, "a well cluster")


def restart(c):
    for i in c.running():
        c.stop(i)
    c.start()


def test_missing_objects_outlast_the_leader_and_end_with_their_cause(start_tiered, bucket):
    c = start_tiered(3, {DELAY: 1000})
    create(c)
    ends = upload_objects(c, 4)
    await_well(c)
    assert abs(status(c)["partitions"][0]["checked_time_ms"] / 1000 - time.time()) < 600
    keys = bucket.keys(DATA)
    lost = {key: bucket.objects.pop(key) for key in (keys[0], keys[2])}
    patiently(lambda: gauge(c, "missing") == 1, what="the metric, without a command or a consumer")
    await_finding(c, "missing", f"from 0 to {ends[0] - 1}, and some more up to {ends[2] - 1}, are missing")
    remedy = f"fluxmq topic delete-records t --partition 0 --before-offset {ends[0]}"
    assert remedy in line_of_status(c, "tier_missing")

    leader = c.leader("t")
    assert "are missing from the bucket" in c.nodes[leader].log_since_start()
    c.stop(leader)
    patiently(lambda: runs(c, "missing") == [(0, ends[0])], what="the new leader's finding")
    c.start([leader])
    out(c, *remedy.split()[1:], "--yes")
    patiently(lambda: runs(c, "missing") == [(ends[1], ends[2])], what="the second run")
    bucket.objects[keys[2]] = lost[keys[2]]
    patiently(lambda: gauge(c, "missing") == 0, what="the end of the finding, without a command")
    await_well(c)
    assert gauge(c, "other_store") == 0


def test_what_a_verification_has_found_stays_in_the_status(start_tiered, bucket):
    """The delete delay is a day, so no regular check comes in this test."""
    c = start_tiered(2)
    create(c, replicas=[[2]])
    ends = upload_objects(c, 3)
    await_well(c)
    keys = bucket.keys(DATA)
    whole = {key: bucket.objects[key] for key in keys}
    del bucket.objects[keys[1]]
    assert len(findings(c, "damage", "--verify")) == 1
    assert c.cli("status").returncode == 1
    assert runs(c, "missing") == [(ends[0], ends[1])]

    bucket.objects |= whole
    for key in (keys[0], keys[2]):
        bucket.damage(key, 100)
    assert len(findings(c, "damage", "--verify")) == 2
    assert c.cli("status").returncode == 1
    assert runs(c, "damaged") == [(0, ends[0])] and "are damaged" in line_of_status(c, "tier_damaged")
    c.kill(2)
    c.start([2])
    assert c.cli("status").returncode == 1
    patiently(lambda: runs(c, "damaged") == [(0, ends[0])], what="the finding after a restart")
    bucket.objects[keys[0]] = whole[keys[0]]
    patiently(lambda: runs(c, "damaged") == [(ends[1], ends[2])], what="the second object")
    bucket.objects |= whole
    await_well(c)


def test_a_restart_is_not_well_before_its_check(tiered, bucket):
    c = tiered
    create(c)
    (end,) = upload_objects(c, 1)
    del bucket.objects[bucket.keys(DATA)[0]]
    bucket.hang("LIST", r"/0/0+$")
    restart(c)
    assert "has not yet checked" in line_of_status(c, "tier_unchecked") and gauge(c, "unchecked") == 1
    assert runs(c, "unchecked") == [(0, end)]
    bucket.heal()
    await_finding(c, "missing")
    assert not findings(c, "unchecked")


@pytest.mark.parametrize("obstacle", ["paused", "not-owner"])
def test_checks_go_on_where_deletions_stop(start_tiered, bucket, obstacle):
    c = start_tiered(properties={DELAY: 0})
    create(c)
    ends = upload_objects(c, 2)
    patiently(lambda: len(bucket.keys(MANIFESTS)) == len(bucket.keys("/heads/")) == 1, what="a sweep")
    if obstacle == "paused":
        out(c, "config", "set", "--cluster", "log.cleanup.paused=true", "--yes")
    else:
        del bucket.objects[OWNER]
    first, second = bucket.keys(DATA)
    del bucket.objects[second]
    patiently(lambda: runs(c, "missing") == [tuple(ends)], what="the missing object")
    garbage = first[:-21] + "0" * 16 + ".data"
    bucket.objects[garbage] = bucket.objects[first]
    manifests = {key: bucket.objects.pop(key) for key in bucket.keys(MANIFESTS)}
    patiently(lambda: runs(c, "missing") == [(0, ends[1])], what="the missing manifest")
    bucket.objects |= manifests
    patiently(lambda: runs(c, "missing") == [tuple(ends)], what="the manifest's return")
    assert garbage in bucket.objects


def test_a_failed_check_ends_during_a_pause(start_tiered, bucket):
    c = start_tiered(properties={DELAY: 0})
    create(c)
    upload_objects(c, 1)
    out(c, "config", "set", "--cluster", "log.cleanup.paused=true", "--yes")
    bucket.deny("LIST", "/heads/")
    await_finding(c, "upload", "AccessDenied")
    bucket.heal()
    await_well(c)


def test_the_command_repeats_a_check_with_a_finding(tiered, bucket):
    """The node itself would repeat it only after an hour."""
    c = tiered
    create(c)
    upload_objects(c, 1)
    lost = {key: bucket.objects.pop(key) for key in bucket.keys(DATA)}
    c.nodes[1].properties[INTERVAL] = 3_600_000
    restart(c)
    await_finding(c, "missing")
    bucket.objects |= lost
    await_well(c)


@pytest.mark.slow
def test_the_remedy_gets_past_a_missing_page(start_tiered, bucket):
    c = start_tiered(properties={INTERVAL: 2})
    create(c)
    ends = upload_objects(c, 1030)
    (page,) = bucket.keys(r"\.page$")
    del bucket.objects[page]
    restart(c)
    patiently(lambda: runs(c, "missing") == [(0, ends[1023])], c.patience, 0.2, "the page's offsets")
    out(c, "topic", "delete-records", "t", "--partition", "0", "--before-offset", str(ends[1023]), "--yes")
    upload_objects(c, 1)
    await_well(c)
    assert status(c)["partitions"][0]["tiered_size_bytes"] == sum(len(batch.data) for batch in c.read("t", ends[1023]))


def test_a_read_only_restore_is_checked(start_tiered, bucket):
    production, spare = start_tiered(), start_tiered(properties={DELAY: 0})
    create(production)
    ends = upload_objects(production, 2)
    await_uploads(production, "t")
    production.stop(1)
    out(spare, "tier", "restore", "t", "--yes")
    await_well(spare)
    assert status(spare)["partitions"][0]["checked_time_ms"]
    writes = bucket.count("PUT") + bucket.count("DELETE")
    for keys, run in ((bucket.keys(DATA)[1:], tuple(ends)), (bucket.keys(MANIFESTS), (0, ends[1]))):
        lost = {key: bucket.objects.pop(key) for key in keys}
        patiently(lambda run=run: runs(spare, "missing") == [run], what="the finding")
        assert "delete this read-only topic" in line_of_status(spare, "tier_missing")
        bucket.objects |= lost
        await_well(spare)
    bucket.expire(30)
    await_finding(spare, "expiring")
    assert bucket.count("PUT") + bucket.count("DELETE") == writes


def test_only_a_class_that_needs_a_restore_is_archived(tiered, bucket):
    c = tiered
    create(c)
    ends = upload_objects(c, 4)
    bucket.classes = dict(zip(bucket.keys(DATA), ["STANDARD_IA", "GLACIER", "DEEP_ARCHIVE", "GLACIER_IR"], strict=True))
    restart(c)
    await_finding(c, "archived")
    assert runs(c, "archived") == [(ends[0], ends[2])] and "restore the objects" in line_of_status(c, "tier_archived")
    assert ["the object is archived" in text for text in findings(c, "damage", "--verify")] == [True, True]
    bucket.classes.clear()
    await_well(c)


def test_an_expiry_before_the_retention(tiered, bucket):
    """The delete delay is a day, so no regular sweep comes in this test."""
    c = tiered
    bucket.expire(30)
    create(c)
    (end,) = upload_objects(c, 1)
    await_finding(c, "expiring", "about 30d 0h after their upload")
    assert runs(c, "expiring") == [(0, end)] and gauge(c, "expiring") == 1
    restart(c)
    await_finding(c, "expiring")
    assert "Remove that rule" in line_of_status(c, "tier_expiring")
    out(c, "config", "set", "--topic", "t", f"retention.ms={30 * DAY * 1000}", "--yes")
    await_well(c)
    out(c, "config", "set", "--topic", "t", "retention.ms=-1", "--yes")
    await_finding(c, "expiring")
    for days in (None, 2):
        bucket.expire(days)
        patiently(lambda days=days: gauge(c, "expiring") == bool(days), what="the new rule, without a command")
    assert bucket.count("GET", DATA) == 0


def test_one_byte_of_an_old_object_shows_what_no_listing_does(tiered, bucket):
    c = tiered
    create(c)
    ends = upload_objects(c, 2)
    bucket.age(DAY * 0.6)
    bucket.expire(30, DATA)
    restart(c)
    await_finding(c, "expiring")
    bucket.expire(None)
    bucket.unlisted_archive.add(bucket.keys(DATA)[0])
    patiently(lambda: runs(c, "archived") == [(0, ends[0])] and not runs(c, "expiring"), what="the archive tier")
    bucket.deny("GET", DATA)
    await_finding(c, "unchecked", "AccessDenied")
    assert runs(c, "archived")


def test_a_broker_that_keeps_the_old_store(start_tiered, bucket):
    c = start_tiered(3)
    create(c, replicas=[[3]])
    upload_objects(c, 1)
    await_uploads(c, "t")
    with FaultyStore() as new:
        for i in c.running():
            c.stop(i)
        new.objects = dict(bucket.objects)
        for i in (1, 2):
            c.nodes[i].properties[f"{S3}endpoint"] = new.url
        c.start()
        await_well(c)
        upload_objects(c, 1)
        patiently(lambda: gauge(c, "other_store") == 2, what="the findings of nodes 1 and 2")
        assert "different stores" in line_of_status(c, "tier_other_store")
        restart(c)
        await_finding(c, "other_store", "t-0 on node 1")

        c.stop(3)
        new.objects |= bucket.objects
        c.nodes[3].properties[f"{S3}endpoint"] = new.url
        c.start([3])
        await_well(c)
        c.check_readable("t")


def test_two_endpoints_of_one_store(start_tiered, bucket):
    """TS16: a manifest that a sweep deletes during the comparison does not look like another store either."""
    with FaultyStore() as gateway:
        gateway.objects, gateway.modified, gateway.lock = bucket.objects, bucket.modified, bucket.lock
        c = start_tiered(properties={DELAY: 0})
        c.add(2).properties[f"{S3}endpoint"] = gateway.url
        c.start([2])
        create(c, replicas=[[1]])

        gateway.hang("GET", MANIFESTS)
        upload_objects(c, 1)
        patiently(lambda: gateway.held, what="node 2's request for the manifest")
        wanted = gateway.calls[-1].key
        upload_objects(c, 1)
        patiently(lambda: wanted not in bucket.objects, what="the sweep")
        gateway.inject(lambda request: gateway.answer(request) if wanted in request.target
                       else gateway.hold(request, None), "GET", MANIFESTS)
        patiently(lambda: gateway.calls[-1].key != wanted, what="the next comparison")
        assert gauge(c, "other_store") == 0
        gateway.heal()
        await_well(c)
