"""`fluxmq tier claim`, and clusters that are restored from a backup (docs/operate/recovery.md)."""

import shutil
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.operations.backup_test import back_up, put_back
from tests.cluster.tier.commands import (OWNER, await_finding, await_uploads, findings, inherit, out, refuses, result,
                                         status)
from tests.cluster.tier.faulty_store import FaultyStore
from tests.cluster.tier.scripted_server import Reply, Request
from tests.cluster.tier.tiered_cluster import RECORDS_IN_A_BATCH, S3, TieredCluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import schema

Start = Callable[..., TieredCluster]
TIER_TAG = 28090


def writes(bucket: FaultyStore) -> int:
    return bucket.count("PUT") + bucket.count("DELETE")


def test_a_copy_of_all_nodes_changes_nothing_until_it_claims(fluxmq: str, tiered: TieredCluster, bucket: FaultyStore,
                                                            tmp_path: Path) -> None:
    original = tiered
    original.create_tiered("t")
    original.create_tiered("doomed")
    original.fill("doomed", 1.5)
    copied_end = original.fill("t", 1.5)
    await_uploads(original, "doomed", above=0)
    (first_end,) = await_uploads(original, "t", above=0)
    back_up(original, tmp_path)

    with TieredCluster(bucket, properties={"remote.log.delete.delay.ms": 0}, fluxmq=fluxmq) as copy:
        put_back(copy, tmp_path)
        before = writes(bucket)
        copy.start()
        inherit(copy, "t", original.written["t", 0], copied_end)
        copy.batch_numbers = iter(range(1000, 2000))
        own_end = copy.fill("t", 1)
        out(copy, "topic", "delete", "doomed", "--yes")
        await_finding(copy, "upload", "fluxmq tier claim")
        await_finding(copy, "emptying", "fluxmq tier claim")
        assert "recovered" in findings(copy, "owner")[0] and "fluxmq tier claim" in copy.cli("status").stdout
        assert writes(bucket) == before

        original.start()
        original.fill("t", 2)
        (end,) = await_uploads(original, "t", above=own_end)
        assert status(original, "--verify")["well"]
        plan = out(copy, "tier", "claim", "--dry-run")
        assert "Another cluster owns the prefix" in plan and f"to {own_end - 1}" in plan and "1 retired folder" in plan
        assert status(original)["well"]

        (adopted,) = result(copy, "tier", "claim", "--yes")["adopted"]
        assert (adopted["tiered_end_offset"], adopted["bucket_end_offset"]) == (first_end, end)
        inherit(copy, "t", original.written["t", 0], end)
        assert [entry["end_offset"] for entry in result(copy, "salvage", "list", "t")["entries"]] == [own_end]
        original.fill("t", 1.5)
        await_finding(original, "upload", "fluxmq tier claim")
        copy.fill("t", 1.5)
        await_uploads(copy, "t", above=end)
        copy.check_readable("t")


def restore_metadata(c: TieredCluster, backup: str) -> str:
    node = c.nodes[1]
    command = [str(node.binary), "metadata", "restore", backup, node.log_dirs[0], "--node-id", "1", "--yes"]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def call(c: TieredCluster, action: bytes) -> bytes:
    """Sends a PeerTierCall whose other fields are zeros, and returns the encoded result."""
    any_node, empty = b"\xff" * 4, b"\1"
    fields = [bytes([len(action) + 1]), action, any_node, bytes(20), empty, bytes(33), empty, bytes(3), empty, b"\0"]
    request = {schema.TAGS: {TIER_TAG: b"".join(fields)}}
    return c.ask(lambda conn: schema.call(conn, "DescribeCluster", 2, request))[schema.TAGS][TIER_TAG]


def test_restored_metadata_is_behind_the_bucket(tiered: TieredCluster, bucket: FaultyStore, tmp_path: Path) -> None:
    c, node, backup = tiered, tiered.nodes[1], str(tmp_path / "backup")
    c.create_tiered("t")
    c.fill("t", 1.5)
    await_uploads(c, "t", above=0)
    out(c, "metadata", "backup", backup)
    c.fill("t", 2)
    (end,) = await_uploads(c, "t")
    c.kill(1)
    shutil.rmtree(node.log_dirs[0])
    shown = restore_metadata(c, backup)
    assert "The bucket of tiered storage is not changed" in shown and "  fluxmq tier claim\n" in shown

    before = writes(bucket)
    node.properties[f"{S3}prefix"] = "wrong"
    c.start()
    assert "check the bucket and the prefix" in findings(c, "owner")[0]
    refuses(c, "lacks a readable manifest of 1 partition", "tier", "claim", "--yes")
    for action, why in ((b"fence", b"lacks the manifest"), (b"adopt", b"this claim's token"),
                        (b"commit", b"this claim's token"), (b"restore", b"name"), (b"other", b"not know the action")):
        assert why in call(c, action), "a caller that skips the plan is refused too"
    c.stop(1)
    del node.properties[f"{S3}prefix"]
    c.start()
    await_finding(c, "owner", "recovered")
    assert writes(bucket) == before

    for key in bucket.keys(r"\.manifest$")[:-1]:
        del bucket.objects[key]  # The backup is older than the delete delay.
    assert result(c, "tier", "claim", "--yes")["adopted_count"] == 1
    out(c, "partition", "elect", "t", "--unclean", "--yes")  # The only replica is empty.
    inherit(c, "t", c.written["t", 0], end)
    assert result(c, "tier", "claim", "--yes")["adopted_count"] == 0
    assert status(c, "--verify")["well"]


def test_claims_of_the_healthy_owner(tiered: TieredCluster, bucket: FaultyStore) -> None:
    c = tiered
    c.create_tiered("t", configs={"local.retention.ms": 1})
    c.fill("t", 0.1)
    await_uploads(c, "t", above=0)
    epoch = c.partitions(["t"])["t", 0].leader_epoch
    writer = threading.Thread(target=c.fill, args=("t", 4))
    writer.start()
    tokens = {bucket.objects[OWNER].body}
    while writer.is_alive() or len(tokens) < 3:
        claim = result(c, "tier", "claim", "--yes")
        assert (claim["previous_owner"], claim["adopted"], claim["adopted_count"]) == ("this", [], 0)
        assert bucket.objects[OWNER].body not in tokens
        tokens.add(bucket.objects[OWNER].body)
    writer.join()

    # The store fails after it has taken the new token.
    def answer_and_fail(request: Request) -> Reply:
        bucket.deny()
        return bucket.answer(request)
    bucket.inject(answer_and_fail, "PUT", "owner$")
    refuses(c, "the claim is not finished", "tier", "claim", "--yes")
    bucket.heal()
    assert "a claim was interrupted" in findings(c, "owner")[0]
    out(c, "tier", "claim", "--yes")

    bucket.damage(OWNER)
    assert findings(c, "store")
    assert "damaged" in out(c, "tier", "claim", "--yes")

    await_uploads(c, "t", above=c.fill("t", 0.1) - 1)
    c.check_readable("t")
    assert c.partitions(["t"])["t", 0].leader_epoch == epoch


def test_a_late_write_of_an_interrupted_claim_stops_no_upload(start_tiered: Start, bucket: FaultyStore) -> None:
    c = start_tiered()
    c.create_tiered("t")
    c.fill("t", 1.5)
    await_uploads(c, "t", above=0)
    (key,) = bucket.keys("owner$")
    call(c, b"fence")
    late = bucket.objects[key]
    out(c, "tier", "claim", "--yes")
    bucket.objects[key] = late
    c.create_tiered("later")
    c.fill("later", 1.5)
    await_uploads(c, "later", above=0)


def test_a_claim_ends_the_findings_that_ask_for_it(start_tiered: Start, bucket: FaultyStore) -> None:
    c = start_tiered(properties={"remote.log.delete.delay.ms": 0})
    for topic in ("t", "doomed"):
        c.create_tiered(topic)
        c.fill(topic, 1.5)
        await_uploads(c, topic, above=0)
    doomed = status(c, "doomed")["partitions"][0]["folder"]
    call(c, b"fence")  # This claim is interrupted after its first step.
    c.stop(1)
    c.nodes[1].properties["remote.log.manager.task.interval.ms"] = 3_600_000
    c.start()
    out(c, "topic", "delete", "doomed", "--yes")
    await_finding(c, "upload", "fluxmq tier claim")
    await_finding(c, "emptying", "fluxmq tier claim")
    assert bucket.keys(doomed)

    out(c, "tier", "claim", "--yes")
    assert status(c)["findings"] == []
    assert "fluxmq tier claim" not in out(c, "status")
    patiently(lambda: not bucket.keys(doomed), c.patience, what="the emptying, without a wait for the interval")


@pytest.mark.parametrize("has_heads", [True, False])
def test_two_clusters_upload_one_generation(start_tiered: Start, bucket: FaultyStore, has_heads: bool) -> None:
    """The second cluster does not see the first one's last uploads, and goes on from an earlier generation.

    The first one's history ends higher, so it stays, whether or not the bucket has its heads.
    """
    first = start_tiered()
    first.create_tiered("t", configs={"segment.ms": 1, "local.retention.bytes": -2})
    shared_end = first.fill("t", 0.05)
    await_uploads(first, "t", above=shared_end - 1)
    shared, shared_keys = bucket.keys("/heads/"), bucket.keys()
    for _ in range(2):
        await_uploads(first, "t", above=first.fill("t", 0.05) - 1)
    first.stop(1)
    hidden = {key: bucket.objects.pop(key) for key in bucket.keys() if key not in shared_keys}
    late_heads = [key for key in hidden if "/heads/" in key]
    late = min(late_heads)

    second = start_tiered()
    second.batch_numbers = iter(range(1000, 2000))
    out(second, "tier", "claim", "--yes")
    out(second, "tier", "restore", "t", "--yes")
    inherit(second, "t", first.written["t", 0], shared_end)
    patiently(lambda: bucket.keys("/heads/") != shared, second.patience, what="a manifest with the new configs")
    other_end = second.fill("t", 0.05)
    await_uploads(second, "t", above=other_end - 1)
    other = bucket.keys("/heads/")[0]
    assert other != late and other[:-16] == late[:-16]
    second.kill(1)

    bucket.objects.update({key: found for key, found in hidden.items() if has_heads or key not in late_heads})
    first.start()
    assert ("Two clusters have uploaded" in out(first, "tier", "claim", "--dry-run")) == has_heads
    claim = result(first, "tier", "claim", "--yes")
    assert [row["outcome"] for row in claim["adopted"]] == ([] if has_heads else ["keeps-own"])
    assert bucket.keys(late[:-16]) == [late if has_heads else other]
    entries = result(first, "salvage", "list", "t")["entries"]
    assert [(entry["start_offset"], entry["end_offset"]) for entry in entries] == [(shared_end, other_end)]
    generations = [key[:-16] for key in bucket.keys("/heads/")]
    assert len(late_heads) == 2 and len(set(generations)) == len(generations)
    written = first.written["t", 0]
    inherit(first, "t", written, max(written) + RECORDS_IN_A_BATCH)
    await_uploads(first, "t", above=first.fill("t", 0.05) - 1)


def test_a_gap_is_reported(tiered: TieredCluster, bucket: FaultyStore, tmp_path: Path) -> None:
    """The metadata and the bucket both go back in time, but the log has already deleted what they lack."""
    c, backup = tiered, str(tmp_path / "backup")
    c.create_tiered("t")
    c.fill("t", 1.5)
    (end,) = await_uploads(c, "t", above=0)
    out(c, "metadata", "backup", backup)
    objects = dict(bucket.objects)
    c.fill("t", 1)
    local_start = c.wait_offloaded("t", above=end)
    c.stop(1)
    bucket.objects = objects
    restore_metadata(c, backup)
    c.start()
    out(c, "tier", "claim", "--yes")
    c.fill("t", 1)
    await_finding(c, "gap", f"t-0: the offsets from {end} to {local_start - 1} were lost")
    assert [finding["kind"] for finding in status(c, "--verify")["findings"]] == ["gap"]
    assert "lost before their upload" in out(c, "status")
    out(c, "topic", "delete-records", "t", "--before-offset", str(local_start), "--yes")
    assert status(c)["well"] and "lost before their upload" not in out(c, "status")


def test_the_last_upload_has_no_head(start_tiered: Start, bucket: FaultyStore, tmp_path: Path) -> None:
    """The replicas delete a manifest's records once it is committed, so the bucket has their only copy."""
    c, backup = start_tiered(), str(tmp_path / "backup")
    c.create_tiered("t")
    c.fill("t", 1.5)
    (first_end,) = await_uploads(c, "t", above=0)
    out(c, "metadata", "backup", backup)
    bucket.deny("PUT", "/heads/")
    c.create_tiered("later")
    c.fill("later", 1.5)
    log_end = c.fill("t", 1)
    c.wait_offloaded("t", above=first_end)
    later_end = c.wait_offloaded("later")
    c.stop(1)
    bucket.heal()
    assert len(bucket.keys("/heads/")) == 1

    restore_metadata(c, backup)
    c.start()
    assert result(c, "tier", "claim", "--yes")["adopted_count"] == 1
    inherit(c, "t", c.written["t", 0], log_end)
    out(c, "tier", "restore", "later", "--as", "again", "--yes")
    inherit(c, "again", c.written["later", 0], later_end)
    await_uploads(c, "t", above=first_end)
    await_uploads(c, "again", above=0)
