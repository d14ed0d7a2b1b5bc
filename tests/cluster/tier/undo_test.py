"""`fluxmq topic restore` and `--purge` for tiered topics (docs/operate/undo.md)."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.cluster.tier.commands import await_uploads, out, refuses, result, status
from tests.support.harness.wait import patiently


def fill_with_tail(c, topic):
    """Returns the tiered end and the log's end."""
    c.create_tiered(topic)
    log_end = c.fill(topic, 2.5)
    c.wait_offloaded(topic)
    patiently(lambda: await_uploads(c, topic, above=0)[0] > log_end // 2, what="two segments are uploaded")
    return status(c, topic)["partitions"][0]["tiered_end_offset"], log_end


def test_a_deleted_topic_gets_its_bucket_and_its_tail(start_tiered):
    c = start_tiered(3)
    _, log_end = fill_with_tail(c, "t")
    out(c, "topic", "delete", "t", "--yes")
    plan = result(c, "topic", "restore", "t", "--yes")
    assert [(p["start_offset"], p["end_offset"], p["lacking"]) for p in plan["partitions"]] == [(0, log_end, None)]
    c.check_readable("t")
    c.fill("t", 1.5)
    await_uploads(c, "t", above=log_end)
    c.check_readable("t")
    assert not status(c)["retired"]


def test_the_plan_names_missing_objects(tiered, bucket):
    c = tiered
    fill_with_tail(c, "t")
    out(c, "topic", "delete", "t", "--yes")
    del bucket.objects[min(bucket.keys(r"\.data$"))]
    done = c.cli("topic", "restore", "t", "--yes")
    assert done.returncode == 1 and "the bucket lacks the offsets 0 to " in str(done.stdout), done


def test_without_a_disk_only_the_bucket_comes_back(tiered, bucket):
    c = tiered
    ends = {topic: fill_with_tail(c, topic) for topic in ("t", "lost")}
    objects = [key for key in bucket.keys(r"\.data$") if status(c, "lost")["partitions"][0]["folder"] in key]
    out(c, "topic", "delete", "t", "lost", "--yes")
    patiently(lambda: all(r["deleted_offsets"] for r in result(c, "topic", "restore")), what="the leader's report")
    assert c.stop(1) == 0
    for directory in Path(c.nodes[1].log_dirs[0]).glob("*-stray"):
        shutil.rmtree(directory)
    for key in objects:
        del bucket.objects[key]
    c.start()
    plan = result(c, "topic", "restore", "t", "--yes")
    assert plan["offsets"] >= ends["t"][0] and plan["offsets"] + plan["missing_offsets"] == ends["t"][1]
    assert not plan["complete"]
    refuses(c, f"had {ends['lost'][1]} offsets, but no copy", "topic", "restore", "lost", "--yes")


def test_without_its_folder_the_tail_comes_back(tiered, bucket):
    c = tiered
    fill_with_tail(c, "t")
    out(c, "config", "set", "--cluster", "remote.log.delete.delay.ms=0", "--yes")
    out(c, "topic", "delete", "t", "--yes")
    patiently(lambda: not bucket.keys(r"\.data$"), what="the folder is emptied")
    plan = result(c, "topic", "restore", "t", "--yes")
    (partition,) = plan["partitions"]
    assert partition["start_offset"] > 0 and "bucket" in partition["lacking"]
    assert not plan["complete"] and plan["missing_offsets"] == partition["start_offset"]
    c.check_readable("t", start=partition["start_offset"])


def test_deleted_records_come_from_the_disks_and_from_the_bucket(tiered):
    c = tiered
    tiered_end, log_end = fill_with_tail(c, "t")
    out(c, "topic", "delete-records", "t", "--to-end", "--yes")
    (tail,) = result(c, "topic", "restore", "t", "--as", "tail", "--yes")["partitions"]
    assert tail["start_offset"] <= tiered_end and tail["end_offset"] == log_end
    c.written["tail", 0] = c.written["t", 0]
    c.check_readable("tail", start=tail["start_offset"])
    refuses(c, "choose a new name with --as", "topic", "restore", "t", "--yes")
    out(c, "topic", "restore", "t", "--as", "head", "--yes")
    c.written["head", 0] = {base: crc for base, crc in c.written["t", 0].items() if base < tiered_end}
    c.check_readable("head")


def first_partition(c, *words):
    return result(c, "tier", "restore", "t", *words)[0]["partitions"][0]


def test_a_purge_reaches_the_bucket(start_tiered, bucket):
    c, spare = start_tiered(3), start_tiered()
    tiered_end, _ = fill_with_tail(c, "t")
    objects = set(bucket.keys(r"\.data$"))
    c.fill("t", 1.5)
    await_uploads(c, "t", above=tiered_end)
    bucket.delay(0.2, "DELETE")
    out(c, "topic", "delete-records", "t", "--before-offset", str(tiered_end), "--purge", "--yes")
    assert not objects & set(bucket.keys())
    assert first_partition(spare, "--at", "earliest", "--yes")["start_offset"] == tiered_end

    out(c, "topic", "delete", "t", "--purge", "--yes")
    assert not bucket.keys(r"\.(data|manifest)$")
    refuses(c, "keep nothing", "topic", "restore", "t", "--yes")


def test_a_later_borrower_holds_no_purged_object(tiered, bucket):
    c = tiered
    tiered_end, _ = fill_with_tail(c, "t")
    objects = set(bucket.keys(r"\.data$"))
    c.fill("t", 1.5)
    (end,) = await_uploads(c, "t", above=tiered_end)
    bucket.deny("PUT")  # so the borrower gets a manifest that lists the purged objects
    purge = c.cli("topic", "delete-records", "t", "--before-offset", str(tiered_end), "--purge", "--yes",
                  "--timeout", "3s")
    borrowed = first_partition(c, "--at", "earliest", "--as", "back", "--yes")
    bucket.heal()
    patiently(lambda: not objects & set(bucket.keys()), what="the purged objects are deleted")
    assert purge.returncode == 1 and "the bucket may still have them" in purge.stderr
    assert result(c, "topic", "purge", "t", "--yes")["copies"] == []
    assert borrowed["start_offset"] == tiered_end
    assert borrowed["size_bytes"] == status(c, "t")["partitions"][0]["tiered_size_bytes"]
    c.written["back", 0] = {base: crc for base, crc in c.written["t", 0].items() if base < end}
    c.check_readable("back", start=tiered_end)
    assert status(c, "back", "--verify")["well"]
    refuses(c, "Delete it first", "topic", "delete", "t", "--purge", "--yes")


def test_a_deletion_after_a_pending_purge_can_be_undone(start_tiered, bucket):
    c, spare = start_tiered(), start_tiered()
    tiered_end, _ = fill_with_tail(c, "t")
    purged_end = tiered_end - 8  # within an object
    out(c, "config", "set", "--cluster", "log.cleanup.paused=true", "--yes")
    bucket.deny("PUT")
    refuses(c, "while log.cleanup.paused is true",
            "topic", "delete-records", "t", "--before-offset", str(purged_end), "--purge", "--yes")
    out(c, "topic", "delete-records", "t", "--before-offset", str(tiered_end), "--yes")
    heads = set(bucket.keys("/heads/"))
    bucket.heal()
    out(c, "config", "delete", "--cluster", "log.cleanup.paused", "--yes")
    patiently(lambda: not heads & set(bucket.keys()), what="the older heads are deleted")
    assert first_partition(spare, "--at", "earliest", "--yes")["start_offset"] == purged_end


def test_a_purge_empties_the_folder_of_a_topic_that_is_not_kept(tiered, bucket):
    c = tiered
    out(c, "config", "set", "--cluster", "log.deleted.retention.ms=0", "--yes")
    fill_with_tail(c, "t")
    out(c, "topic", "delete", "t", "--yes")
    c.create("t", replication_factor=1)
    assert "1 retired folder" in out(c, "topic", "purge", "t", "--yes")
    assert not bucket.keys(r"\.(data|manifest)$")


def test_a_deletion_of_the_topic_does_not_end_a_purge(tiered, bucket):
    c = tiered
    tiered_end, _ = fill_with_tail(c, "t")
    bucket.deny("DELETE")
    with ThreadPoolExecutor() as pool:
        purge = pool.submit(refuses, c, "To empty its whole folder",
                            "topic", "delete-records", "t", "--before-offset", str(tiered_end), "--purge", "--yes")
        patiently(lambda: "deletions in the bucket have stopped" in c.nodes[1].log_since_start(), what="a failed sweep")
        out(c, "topic", "delete", "t", "--yes")
        purge.result()
    bucket.heal()
    out(c, "topic", "purge", "t", "--yes")
    assert not bucket.keys(r"\.(data|manifest)$")


def test_a_purge_names_the_topics_that_keep_the_records(tiered, bucket):
    c = tiered
    fill_with_tail(c, "t")
    objects = set(bucket.keys(r"\.data$"))
    out(c, "topic", "delete-records", "t", "--to-end", "--yes")
    out(c, "topic", "restore", "t", "--as", "tail", "--yes")
    out(c, "tier", "restore", "t", "--as", "head", "--at", "earliest", "--yes")
    plan = c.cli("topic", "purge", "t", "--dry-run")
    assert "topic head was restored" in plan.stderr and "topic tail was restored" in plan.stderr
    assert sorted(result(c, "topic", "purge", "t", "--yes")["copies"]) == ["head", "tail"]
    assert objects <= set(bucket.keys())
    out(c, "topic", "delete", "head", "--yes")
    patiently(lambda: not objects & set(bucket.keys()), what="the objects of the borrower are deleted")


def test_tier_restore_points_to_a_kept_topic(tiered):
    c = tiered
    fill_with_tail(c, "t")
    out(c, "topic", "delete", "t", "--yes")
    assert "`fluxmq topic restore t`" in c.cli("tier", "restore", "t", "--as", "head", "--yes").stderr
    (partition,) = result(c, "topic", "restore", "t", "--dry-run")["partitions"]
    assert "has another topic" in partition["lacking"]
    assert result(c, "topic", "purge", "t", "--yes")["copies"] == ["head"]
    out(c, "config", "set", "--cluster", "log.cleanup.paused=true", "--yes")
    refuses(c, "the bucket may still have them", "topic", "delete", "head", "--purge", "--yes")
    refuses(c, "it was purged", "tier", "restore", "head", "--folder", status(c)["retired"][0]["folder"], "--yes")
