"""Restores that only read: rehearsals, `--at`, and incomplete folders (docs/operate/recovery.md)."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

import pytest

from tests.cluster.tier.commands import await_finding, await_uploads, findings, inherit, out, refuses, result, status
from tests.cluster.tier.faulty_store import FaultyStore
from tests.cluster.tier.scripted_server import Reply, Request, error
from tests.cluster.tier.tiered_cluster import TieredCluster, filled_batch
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

Start = Callable[..., TieredCluster]
POLICY_VIOLATION = 44


def upload(c: TieredCluster, topic: str = "t") -> int:
    """Writes a segment and a bit, and returns the new tiered end."""
    before = status(c, topic)["partitions"][0]["tiered_end_offset"]
    c.fill(topic, 1)
    return await_uploads(c, topic, above=before)[0]


def delete_records(c: TieredCluster, topic: str, offset: int) -> int:
    return c.on_leader(topic, 0, lambda conn: wire.delete_records(conn, [(topic, [(0, offset)])]))[topic, 0][0]


def trim(c: TieredCluster, offset: int) -> None:
    assert delete_records(c, "t", offset) == 0
    patiently(lambda: result(c, "tier", "list")["folders"][0]["partitions"][0]["start_offset"] == offset,
              c.patience, 0.1, "the manifest of the deletion")


def check_read_only(c: TieredCluster, topic: str) -> None:
    answer = c.on_leader(topic, 0, lambda conn: wire.produce(conn, topic, 0, filled_batch(b"x"), check=False))
    assert answer.error == POLICY_VIOLATION and delete_records(c, topic, 4) == POLICY_VIOLATION


def lacking(topic: Any) -> list[tuple[int, int | None]]:
    return [(row["start_offset"], row["end_offset"]) for row in topic["lacking"]]


def test_a_rehearsal_changes_nothing(start_tiered: Start, bucket: FaultyStore) -> None:
    production = start_tiered()
    production.create_tiered("t")
    end = upload(production)
    with FaultyStore() as view:  # the same objects, through keys that may only read
        view.objects = bucket.objects
        view.inject(lambda request: view.answer(request) if request.method == "GET" else error(403, "AccessDenied"))
        spare = start_tiered(store=view, properties={"remote.log.delete.delay.ms": 0})
        plan = out(spare, "tier", "restore", "t", "--yes")
        assert "may delete objects that it needs" in plan and "Restored t, read-only" in plan
        inherit(spare, "t", production.written["t", 0], end)
        check_read_only(spare, "t")
        out(spare, "topic", "alter", "t", "--config", "retention.ms=1", "--yes")
        spare.stop(1)
        spare.start()
        assert status(spare, "--verify")["well"] and "claim" not in out(spare, "tier", "status") + out(spare, "status")
        spare.check_readable("t")
        assert "read-only restore" in out(spare, "topic", "delete", "t", "--yes")
        assert not status(spare)["retired"]
        spare.stop(1)
        assert view.count("GET") > 0 and view.count("PUT") + view.count("DELETE") == 0
    upload(production)
    production.check_readable("t")


@pytest.mark.parametrize("mistake", ["claim", "folder", "time"])
def test_a_rehearsal_is_warned_of_mistakes(start_tiered: Start, mistake: str) -> None:
    production, spare = start_tiered(), start_tiered()
    production.create_tiered("t")
    upload(production)
    if mistake == "claim":
        (advice,) = findings(spare, "owner")
        assert "a rehearsal of a restore needs no change" in advice and "fluxmq tier claim" not in advice
    elif mistake == "folder":
        plan = ("--folder", status(production)["partitions"][0]["folder"], "--dry-run")
        assert "records of topic t. They come back under the name u." in out(spare, "tier", "restore", "u", *plan)
        assert "under the name" not in out(spare, "tier", "restore", "t", *plan)
    else:
        tomorrow = str(int(time.time() + 86400) * 1000)
        refuses(spare, "is in the future", "tier", "restore", "t", "--at", tomorrow, "--yes", code=2)


def test_a_rehearsal_creates_no_owner(start_tiered: Start, bucket: FaultyStore) -> None:
    old = start_tiered()
    old.create_tiered("t")
    end = upload(old)
    old.remove()
    del bucket.objects["fluxmq/owner"]
    keys = bucket.keys()
    spare = start_tiered()
    out(spare, "tier", "restore", "t", "--yes")
    inherit(spare, "t", old.written["t", 0], end)
    assert status(spare)["well"] and bucket.keys() == keys


def test_a_claim_after_the_restore(start_tiered: Start) -> None:
    old, new = start_tiered(), start_tiered()
    old.create_tiered("t")
    first_end = upload(old)
    assert result(new, "tier", "restore", "t", "--yes")[0]["tenure"] == "borrows-until-claim"
    assert result(new, "tier", "restore", "t", "--as", "twin", "--yes")[0]["tenure"] == "borrows"
    end = upload(old)
    old.remove()
    plan = out(new, "tier", "claim", "--yes")
    assert "restored topic t takes over its folder" in plan and "twin" not in plan
    inherit(new, "t", old.written["t", 0], end)
    upload(new)
    new.check_readable("t")
    inherit(new, "twin", old.written["t", 0], first_end)
    check_read_only(new, "twin")


def test_a_claim_names_a_broker_that_does_not_confirm_it(start_tiered: Start) -> None:
    old, new = start_tiered(), start_tiered(3, {"broker.session.timeout.ms": 60000})
    old.create_tiered("t")
    upload(old)
    old.remove()
    out(new, "tier", "restore", "t", "--yes")
    silent = max({1, 2, 3} - {new.raft_leader()})
    new.pause(silent)
    done = new.cli("tier", "claim", "--yes", "--timeout", "10s")
    assert done.returncode == 0 and "now owns the prefix" in done.stdout, (done.stdout, done.stderr)
    assert [i for i in (1, 2, 3) if f"node {i} has not confirmed" in done.stderr] == [silent], done.stderr


def test_deleted_records_come_back_and_stay(tiered: TieredCluster, bucket: FaultyStore) -> None:
    c = tiered
    c.create_tiered("t")
    first_end = upload(c)
    before_ms = int(time.time() * 1000)
    trim(c, first_end)
    second_end = upload(c)
    log_end = c.offset("t", wire.LATEST)
    trim(c, log_end)
    end = upload(c)
    written = c.written["t", 0]
    refuses(c, "--at and --as", "tier", "restore", "t", "--as", "u", "--yes")
    refuses(c, "--at", "tier", "restore", "t", "--as", "u", "--at", "soon", code=2)
    refuses(c, "up to that time", "tier", "restore", "t", "--as", "u", "--at", "1d", "--yes")
    (then,) = result(c, "tier", "restore", "t", "--as", "then", "--at", str(before_ms), "--yes")
    (everything,) = result(c, "tier", "restore", "t", "--as", "all", "--at", "earliest", "--yes")
    assert not lacking(then) and lacking(everything) == [(second_end, log_end)]
    uploaded = {base: crc for base, crc in written.items() if not second_end <= base < log_end}

    heads = len(bucket.keys("/heads/"))
    out(c, "config", "set", "--cluster", "remote.log.delete.delay.ms=0", "--yes")
    c.stop(1)  # The restart empties the cache, and begins a sweep.
    c.start()
    patiently(lambda: len(bucket.keys("/heads/")) == 1 < heads, c.patience, 0.1, "the sweep")
    refuses(c, "The oldest manifest of partition 0 is from", "tier", "restore", "t", "--as", "u", "--at",
            str(before_ms), "--yes")
    out(c, "topic", "delete", "t", "--yes")
    assert status(c, "--verify")["well"]
    assert [(f["state"], f["emptied_time_ms"]) for f in status(c)["retired"]] == [("retired", None)]
    assert result(c, "tier", "list")["folders"][0]["borrower_count"] == 2
    inherit(c, "then", written, first_end)
    inherit(c, "all", uploaded, end)
    assert c.offset("all", 0) == 0
    check_read_only(c, "all")
    out(c, "topic", "delete", "then", "all", "--yes")
    patiently(lambda: bucket.keys() == ["fluxmq/owner"], c.patience, 0.1, "the end of the folder")


def test_a_sweep_during_a_restore_empties_no_partition(tiered: TieredCluster, bucket: FaultyStore) -> None:
    """The sweep deletes the only manifest of partition 0 that the restore knows, so the restore must choose again."""
    c = tiered
    c.create_tiered("t", partitions=2)
    c.fill("t", 1.5, partition=1)
    upload(c)
    old_manifests = set(bucket.keys(r"/0/.*\.manifest$"))
    is_reading, is_swept = Event(), Event()

    def hold_the_first(request: Request) -> Reply:
        if not is_reading.is_set():
            is_reading.set()
            is_swept.wait(c.patience)
        return bucket.answer(request)

    bucket.inject(hold_the_first, "LIST", "/0/heads/")
    with ThreadPoolExecutor() as pool:
        plan = pool.submit(result, c, "tier", "restore", "t", "--as", "u", "--at", "earliest", "--dry-run")
        assert is_reading.wait(c.patience)
        out(c, "config", "set", "--cluster", "remote.log.delete.delay.ms=0", "--yes")
        end = upload(c)
        patiently(lambda: old_manifests.isdisjoint(bucket.keys()), c.patience, 0.1, "the sweep")
        is_swept.set()
        (topic,) = plan.result()
    assert not lacking(topic) and topic["partitions"][0]["end_offset"] == end


@pytest.mark.parametrize("kind", ["manifest", "data"])
def test_an_incomplete_upload_is_named_and_left_out(start_tiered: Start, bucket: FaultyStore, kind: str) -> None:
    old = start_tiered()
    old.create_tiered("t")
    whole_end = upload(old)
    end = upload(old)
    old.remove()
    del bucket.objects[bucket.keys(rf"\.{kind}$")[-1]]
    keys = bucket.keys()
    c = start_tiered()
    (drill,) = result(c, "tier", "restore", "t", "--as", "drill", "--yes")
    assert lacking(drill) == [(whole_end, end if kind == "data" else None)] and bucket.keys() == keys
    inherit(c, "drill", old.written["t", 0], whole_end)

    out(c, "tier", "claim", "--yes")
    plan = out(c, "tier", "restore", "t", "--yes")
    assert f"Partition 0 lacks the offsets from {whole_end} " in plan and "newest whole manifests" in plan
    inherit(c, "t", old.written["t", 0], whole_end)
    upload(c)
    c.check_readable("t")
    assert not findings(c, "upload")


def test_missing_older_objects_are_named(start_tiered: Start, bucket: FaultyStore) -> None:
    old = start_tiered()
    old.create_tiered("t")
    ends = [upload(old) for _ in range(4)]
    old.remove()
    objects = bucket.keys(r"\.data$")
    assert len(objects) == 4
    del bucket.objects[objects[0]], bucket.objects[objects[2]]
    spare = start_tiered()
    (topic,) = result(spare, "tier", "restore", "t", "--yes")
    assert lacking(topic) == [(0, ends[0]), (ends[1], ends[2])]
    assert [(p["start_offset"], p["end_offset"]) for p in topic["partitions"]] == [(ends[0], ends[3])]
    spare.written["t", 0] = {base: crc for base, crc in old.written["t", 0].items() if base < ends[3]}
    spare.check_readable("t", start=ends[2])
    await_finding(spare, "missing", f"from {ends[1]} to {ends[2] - 1} are missing from the bucket")
