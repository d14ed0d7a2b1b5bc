"""A claim drops no record, whichever history the bucket has (docs/operate/recovery.md)."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.operations.backup_test import back_up, put_back
from tests.cluster.tier.commands import await_finding, await_uploads, inherit, out, refuses, result, status
from tests.cluster.tier.faulty_store import FaultyStore
from tests.cluster.tier.reading import epoch_end
from tests.cluster.tier.scripted_server import Reply, Request
from tests.cluster.tier.tiered_cluster import BATCHES_IN_A_MIB, RECORDS_IN_A_BATCH, TieredCluster, filled_batch
from tests.support.harness.cluster import BY_TIMESTAMPS
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

Start = Callable[..., TieredCluster]
NOT_ENOUGH_REPLICAS = 19
DAY_MS = 86_400_000
KEEPS_ALL = {"local.retention.bytes": -2, "segment.ms": 1}


def restore_copy(c: TieredCluster, folder: Path) -> None:
    for node_id, node in c.nodes.items():
        c.stop(node_id)
        shutil.rmtree(node.log_dirs[0])
    put_back(c, folder)


def salvaged(c: TieredCluster, node: int) -> set[int]:
    """The CRCs of the batches in the entries that the node lists."""
    entries = [entry for entry in result(c, "salvage", "list")["entries"] if entry["node"] == node]
    files = [path for entry in entries for path in Path(c.nodes[node].log_dirs[0], entry["directory"]).glob("*.log")]
    return {batch.crc for path in files for batch in wire.split_batches(path.read_bytes())}


def write_error(c: TieredCluster, topic: str) -> int:
    def attempt(conn: wire.Connection) -> int:
        try:
            wire.produce(conn, topic, 0, filled_batch(b"too early"))
        except wire.KafkaError as error:
            return error.code
        return 0
    return c.on_leader(topic, 0, attempt)


def upload_all(c: TieredCluster, topic: str, mib: float, **options: int) -> int:
    end = c.fill(topic, mib, **options)
    await_uploads(c, topic, above=end - 1)
    return end


def test_a_copy_that_is_behind_refuses_writes_and_keeps_its_retention_back(tiered: TieredCluster, bucket: FaultyStore,
                                                                          tmp_path: Path) -> None:
    c = tiered
    c.create_tiered("t", configs=KEEPS_ALL | BY_TIMESTAMPS | {"retention.ms": DAY_MS})
    c.create_tiered("current", configs=KEEPS_ALL)
    upload_all(c, "current", 0.1)
    back_up(c, tmp_path)
    c.start()
    out(c, "config", "set", "--topic", "t", "retention.ms=-1")
    end = upload_all(c, "t", 0.2, timestamp_ms=1_000_000_000_000)
    restore_copy(c, tmp_path)
    c.start()

    await_finding(c, "upload", "refuses writes")
    assert write_error(c, "t") == NOT_ENOUGH_REPLICAS
    assert "refuses writes to 1 tiered partition" in c.cli("status").stdout
    c.fill("current", 0.1)
    bucket.deny()
    await_finding(c, "upload", "AccessDenied")
    assert write_error(c, "t") == NOT_ENOUGH_REPLICAS
    c.fill("current", 0.1)
    bucket.heal()

    assert ":\n  fluxmq config delete --cluster log.cleanup.paused\n" in out(c, "tier", "claim", "--yes")
    inherit(c, "t", c.written["t", 0], end)
    upload_all(c, "t", 0.1)
    c.check_readable("t")
    out(c, "config", "delete", "--cluster", "log.cleanup.paused", "--yes")
    patiently(lambda: c.offset("t", wire.EARLIEST) == end, c.patience, 0.05, "the old retention")


@pytest.mark.parametrize("nodes", [1, 3])
def test_writes_that_slip_in_are_salvaged_on_every_replica(start_tiered: Start, bucket: FaultyStore, tmp_path: Path,
                                                           nodes: int) -> None:
    """Both histories have the same batch sizes. With one node, they also have the same leader epochs.

    With three nodes, the epochs depend on the order in which the nodes return, and one follower misses the claim.
    """
    c = start_tiered(nodes)
    c.create_tiered("t", configs=KEEPS_ALL)
    shared_end = upload_all(c, "t", 0.1)
    back_up(c, tmp_path)
    c.start()
    end = upload_all(c, "t", 0.2)
    theirs = dict(c.written["t", 0])
    their_epochs = {batch.leader_epoch for batch in c.read("t")}
    restore_copy(c, tmp_path)
    bucket.deny()
    c.start()
    log_end = c.fill("t", 0.4)
    ours = {crc for base, crc in c.written["t", 0].items() if base >= shared_end}
    patiently(lambda: len(c.partitions(["t"])["t", 0].isr) == nodes, c.patience, what="a full ISR")
    epoch = c.read("t")[-1].leader_epoch
    assert nodes > 1 or epoch == max(their_epochs), "only the content tells the histories apart"
    out(c, "group", "reset", "reader", "--topic", "t", "--to-offset", str(log_end), "--yes")
    absent = [node for node in c.nodes if node != c.leader("t", 0)][:1]
    for node in absent:
        c.stop(node)
    bucket.heal()

    (plan,) = result(c, "tier", "claim", "--yes")["adopted"]
    assert (plan["outcome"], plan["differs_offset"], plan["dropped"]) == ("takes-bucket", shared_end,
                                                                          f"0 to {log_end - 1}")
    # If the log lacks the requested epoch, the response names the highest epoch below it (KIP-279).
    fork = (0, max(e for e in their_epochs if e <= epoch), shared_end)
    patiently(lambda: c.on_leader("t", 0, lambda conn: epoch_end(conn, epoch)) == fork, c.patience,
              what="a running consumer learns where the histories fork")
    first = result(c, "consume", "t", "--group", "reader", "--max-messages", "1")
    assert first["offset"] == shared_end, "the group has not read the bucket's records"
    if absent:
        c.start(absent)
    inherit(c, "t", theirs, end)
    for node in c.nodes:
        patiently(lambda node=node: ours <= salvaged(c, node), c.patience, 0.1, f"the salvage of node {node}")
    assert result(c, "tier", "claim", "--yes")["adopted"] == []
    c.fill("t", 0.1)
    c.check_readable("t")


def test_a_claim_names_the_offsets_that_it_cannot_check(tiered: TieredCluster, bucket: FaultyStore,
                                                        tmp_path: Path) -> None:
    """The copy has other records than the original from `shared_end` on, and the bucket has only the original's."""
    c = tiered
    c.create_tiered("t", configs={"segment.ms": 1})
    shared_end = upload_all(c, "t", 0.1)
    back_up(c, tmp_path)
    shared = dict(bucket.objects)
    c.start()
    for _ in range(4):
        upload_all(c, "t", 0.5)
    restore_copy(c, tmp_path)
    theirs, bucket.objects = bucket.objects, shared
    c.start()
    upload_all(c, "t", 1.5)
    c.wait_offloaded("t", above=shared_end)
    c.stop(1)
    bucket.objects = theirs
    c.start()

    assert "cannot be checked, because the bucket no longer has" in out(c, "tier", "claim", "--dry-run")
    claim = result(c, "tier", "claim", "--yes")
    assert claim["unchecked_count"] == claim["adopted"][0]["unchecked_count"] > shared_end


def newest_head(objects: dict[str, object]) -> str:
    """A head's key has its generation with all bits inverted, so the newest sorts first."""
    return min(key for key in objects if "/heads/" in key)


@pytest.mark.parametrize(("their_batches", "is_on_disk", "outcome"), [
    pytest.param(16, False, "takes-bucket", id="ends higher"),
    pytest.param(2, True, "takes-bucket", id="differs from the log"),
    pytest.param(2, False, "uploads-again", id="ends below the log")])
def test_another_history_with_fewer_uploads_is_not_taken_for_its_own(
        tiered: TieredCluster, bucket: FaultyStore, tmp_path: Path, their_batches: int, is_on_disk: bool,
        outcome: str) -> None:
    """The bucket's newest head has a lower generation than the image, as in a bucket that only lags."""
    c = tiered
    c.create_tiered("t", configs=KEEPS_ALL if is_on_disk else {"segment.ms": 1})
    shared_end = upload_all(c, "t", 0.1)
    back_up(c, tmp_path)
    shared = dict(bucket.objects)
    bucket.deny("PUT")
    c.start()
    their_end = c.fill("t", their_batches / BATCHES_IN_A_MIB)
    bucket.heal()
    await_uploads(c, "t", above=their_end - 1)
    restore_copy(c, tmp_path)
    theirs, bucket.objects = bucket.objects, shared
    c.start()
    for _ in range(8):
        end = upload_all(c, "t", 1 / BATCHES_IN_A_MIB)
    local_start = 0 if is_on_disk else c.wait_offloaded("t", above=end - RECORDS_IN_A_BATCH - 1)
    out(c, "group", "reset", "reader", "--topic", "t", "--to-offset", str(end), "--yes")
    c.stop(1)
    assert newest_head(bucket.objects) < newest_head(theirs)
    bucket.objects = theirs
    c.start()

    claim = result(c, "tier", "claim", "--yes", *(["--accept-loss"] if outcome == "uploads-again" else []))
    assert (claim["adopted"][0]["outcome"], claim["pauses_cleanup"]) == (outcome, outcome == "takes-bucket")
    assert claim["unchecked_count"] == min(local_start, their_end)
    if is_on_disk:
        first = result(c, "consume", "t", "--group", "reader", "--max-messages", "1")
        assert first["offset"] == shared_end, "the group has not read the bucket's records"


def test_own_uploads_that_overtake_a_plan_are_not_foreign(tiered: TieredCluster, bucket: FaultyStore) -> None:
    """Whenever a plan reads the image's manifest, the cluster uploads again, and a sweep deletes that manifest."""
    c = tiered
    c.create_tiered("t", configs=KEEPS_ALL)
    upload_all(c, "t", 0.1)
    swept: list[str] = []

    def overtake(request: Request) -> Reply:
        bucket.heal()
        replaced = max(bucket.keys(r"\.manifest$"))
        upload_all(c, "t", 0.1)
        del bucket.objects[replaced]
        swept.append(replaced)
        bucket.inject(await_next_plan, "GET", r"\.data$")  # This plan ends with the newest head's last object.
        return bucket.answer(request)

    def await_next_plan(request: Request) -> Reply:
        bucket.inject(overtake, "GET", r"\.manifest$")
        return bucket.answer(request)

    bucket.inject(overtake, "GET", r"\.manifest$")
    plan = result(c, "tier", "claim", "--dry-run")
    assert swept
    assert (plan["adopted"], plan["pauses_cleanup"]) == ([], False)


@pytest.mark.parametrize("is_swept", [False, True])
def test_a_claim_back_keeps_the_start_offset(start_tiered: Start, bucket: FaultyStore, is_swept: bool) -> None:
    production = start_tiered()
    production.create_tiered("t", configs=KEEPS_ALL)
    old_end = upload_all(production, "t", 0.1)
    old_objects, old_crcs = bucket.keys(r"\.data$"), set(production.written["t", 0].values())
    upload_all(production, "t", 0.1)
    spare = start_tiered()
    out(spare, "tier", "claim", "--yes")
    out(spare, "tier", "restore", "t", "--yes")
    out(spare, "topic", "delete-records", "t", "--before-offset", str(old_end), "--yes")
    patiently(lambda: result(spare, "tier", "list")["folders"][0]["partitions"][0]["start_offset"] == old_end,
              spare.patience, 0.1, "a manifest with the higher start offset")
    spare.stop(1)
    for key in old_objects if is_swept else []:
        del bucket.objects[key]
    production.fill("t", 0.1)
    await_finding(production, "upload", "fluxmq tier claim")
    end = production.fill("t", 0.1)  # The other cluster has added no record, so writes go on.

    shown = out(production, "tier", "claim", "--dry-run")
    assert (f"no longer has {old_end} older offsets" if is_swept else f"records below offset {old_end}") in shown
    (plan,) = result(production, "tier", "claim", "--yes")["adopted"]
    start = old_end if is_swept else 0
    assert (plan["outcome"], plan["new_start_offset"], plan["deleted_count"]) == ("keeps-own", start, start)
    await_uploads(production, "t", above=end - 1)
    assert production.offset("t", wire.EARLIEST) == start
    production.check_readable("t", start=start)
    assert salvaged(production, 1) == (old_crcs if is_swept else set())
    assert status(production, "--verify")["well"]


def test_records_that_only_older_manifests_list_stay_readable(tiered: TieredCluster, tmp_path: Path) -> None:
    c = tiered
    c.create_tiered("t", configs=KEEPS_ALL)
    back_up(c, tmp_path)
    c.start()
    for _ in range(3):
        end = upload_all(c, "t", 0.1)
        out(c, "topic", "delete-records", "t", "--before-offset", str(end), "--yes")
        patiently(lambda end=end: result(c, "tier", "list")["folders"][0]["partitions"][0]["start_offset"] == end,
                  c.patience, 0.1, "a manifest with the higher start offset")
    restore_copy(c, tmp_path)
    c.start()
    (plan,) = result(c, "tier", "claim", "--yes")["adopted"]
    assert (plan["bucket_start_offset"], plan["new_start_offset"]) == (end, 0)
    assert plan["unchecked_count"] == 0
    inherit(c, "t", c.written["t", 0], end)
    assert status(c, "--verify")["well"]


@pytest.mark.parametrize("is_on_disk", [True, False])
def test_a_bucket_that_lags(tiered: TieredCluster, bucket: FaultyStore, is_on_disk: bool) -> None:
    c = tiered
    c.create_tiered("t", configs=KEEPS_ALL if is_on_disk else {})
    c.fill("t", 1.5)
    (end,) = await_uploads(c, "t", above=(max(c.written["t", 0]) if is_on_disk else 0))
    objects = dict(bucket.objects)
    c.fill("t", 1)
    await_uploads(c, "t", above=end)
    local_start = 0 if is_on_disk else c.wait_offloaded("t", above=end)
    c.stop(1)
    bucket.objects = objects
    c.start()
    await_finding(c, "upload", "fluxmq tier claim")
    log_end = c.fill("t", 0.1)

    if not is_on_disk:
        shown = refuses(c, "--accept-loss", "tier", "claim", "--yes")
        assert f"{local_start - end} uploaded offsets" in shown and status(c)["owner"] == "this"
    claim = result(c, "tier", "claim", "--yes", *([] if is_on_disk else ["--accept-loss"]))
    assert (claim["adopted"][0]["outcome"], claim["pauses_cleanup"]) == ("uploads-again", False)
    assert claim["lost_count"] == max(local_start - end, 0)
    if is_on_disk:
        await_uploads(c, "t", above=log_end - 1)
        assert status(c, "--verify")["well"]
    else:
        await_finding(c, "gap", f"from {end} to {local_start - 1}")
    c.check_readable("t", start=local_start)
    assert not salvaged(c, 1)


def test_a_lost_last_object_costs_no_earlier_one_after_a_sweep(tiered: TieredCluster, bucket: FaultyStore) -> None:
    c = tiered
    c.create_tiered("t")
    c.fill("t", 1.5)
    local_start = c.wait_offloaded("t")
    out(c, "config", "set", "--topic", "t", "local.retention.bytes=-2", "segment.ms=1", "--yes")
    upload_all(c, "t", 0.1)
    end = upload_all(c, "t", 0.01)
    c.stop(1)
    for key in [*sorted(bucket.keys("/heads/"))[1:], max(bucket.keys(r"\.data$"))]:
        del bucket.objects[key]
    c.start()

    claim = result(c, "tier", "claim", "--yes")
    assert (claim["adopted"][0]["outcome"], claim["lost_count"]) == ("uploads-again", 0) and local_start > 0
    await_uploads(c, "t", above=end - 1)
    assert status(c, "--verify")["well"]
    c.check_readable("t")
    assert not salvaged(c, 1)


def test_own_uploads_are_salvaged_if_the_other_history_wins(tiered: TieredCluster, bucket: FaultyStore,
                                                            tmp_path: Path) -> None:
    """Two copies upload to two replicas of the bucket, which are then merged."""
    c = tiered
    c.create_tiered("t")
    shared_end = c.fill("t", 1.5)
    (tiered_end,) = await_uploads(c, "t", above=0)
    back_up(c, tmp_path)
    shared, shared_batches = dict(bucket.objects), dict(c.written["t", 0])
    c.start()
    for _ in range(3):
        c.fill("t", 1)
        (end,) = await_uploads(c, "t")
    theirs = dict(c.written["t", 0])
    restore_copy(c, tmp_path)
    their_objects, bucket.objects, c.written["t", 0] = bucket.objects, shared, shared_batches
    c.start()
    c.fill("t", 1)
    c.wait_offloaded("t", above=shared_end)
    await_uploads(c, "t", above=tiered_end)
    ours = {crc for base, crc in c.written["t", 0].items() if base >= shared_end}
    own_object = next(key for key in bucket.keys(r"\.data$") if key not in their_objects)
    bucket.objects.update(their_objects)

    bucket.deny("GET", own_object)
    refuses(c, "cannot be salvaged", "tier", "claim", "--yes", "--accept-loss")
    bucket.heal()
    bucket.damage(own_object)
    refuses(c, "give them up with --accept-loss", "tier", "claim", "--yes")
    bucket.damage(own_object)
    assert "copied to salvage" in out(c, "tier", "claim", "--yes")
    inherit(c, "t", theirs, end)
    assert ours <= salvaged(c, 1)
    c.stop(1)
    c.start()
    assert ours <= salvaged(c, 1)
