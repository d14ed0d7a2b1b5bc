/* Salvage entries: what a truncation keeps, and when that is deleted (SV1 to SV5). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_dir_salvage.h"
#include "storage/dir/log_manager.h"
#include "storage/log/log_internal.h"
#include "storage/log/log_keep.h"
#include "storage/log/log_salvage.h"
#include "storage/os/disk_posix.h"
#include "storage/salvage/salvage_catalog.h"
#include "tests/support/c/log_fixture.h"

#define RECORDS 40 /* nine fit into a segment */
#define DAY_MS  INT64_C(86400000)

static const struct salvage_order election = {.cause = SALVAGE_ELECTION, .cause_epoch = 5};

static void fill(struct log_fixture *f, int32_t epoch)
{
    while (log_end_offset(f->log) < RECORDS)
        assert_int_equal(log_fixture_append(f, .value_bytes = 1000, .leader_epoch = epoch),
                         ERR_NONE);
}

static int set_up(void **state)
{
    struct log_fixture *f = *state = xmalloc(sizeof *f);

    log_fixture_init(f);
    f->reserve_bytes = 1 << 20;
    log_fixture_open(f);
    fill(f, 0);
    return 0;
}

static int tear_down(void **state)
{
    log_fixture_deinit(*state);
    free(*state);
    return 0;
}

static void pass_ms(struct log_fixture *f, int64_t ms)
{
    test_env_advance_ms(&f->t, ms);
    (void)test_env_run(&f->t);
}

static void crash_and_open(struct log_fixture *f)
{
    log_fixture_crash(f);
    log_fixture_open(f);
}

static size_t entry_count(struct log_fixture *f)
{
    struct salvage_entry all[8];

    return log_manager_salvage_list(f->manager, "", all, ARRAY_COUNT(all));
}

static struct salvage_entry only_entry(struct log_fixture *f)
{
    struct salvage_entry e[2];

    assert_int_equal(log_manager_salvage_list(f->manager, "", e, 2), 1);
    return e[0];
}

static uint64_t offsets(int64_t from, int64_t to)
{
    return (UINT64_C(1) << to) - (UINT64_C(1) << from);
}

/* Returns a bit for each offset in any entry. Within an entry, the offsets must rise. */
static uint64_t salvaged(struct log_fixture *f, int expected_damage)
{
    struct salvage_entry e = {.id = ""};
    struct errmsg why;
    uint64_t seen = 0;

    while (log_manager_salvage_list(f->manager, e.id, &e, 1) > 0) {
        int64_t last = -1;

        for (struct salvage_page page = {.is_last = false}; !page.is_last; free(page.batches)) {
            assert_int_equal(
                log_manager_salvage_read(f->manager, e.id, page.next, 2500, &page, &why), ERR_NONE);
            assert_true(page.size <= 2500);
            expected_damage -= page.damage.text[0] != '\0';

            struct record_batch_iterator it = {page.batches, page.size};

            for (struct record_batch b; record_batch_next(&it, &b) == ERR_NONE;
                 last = b.base_offset) {
                assert_true(b.base_offset > last && record_batch_crc_ok(&b));
                seen |= UINT64_C(1) << b.base_offset;
            }
        }
    }
    assert_int_equal(expected_damage, 0);
    return seen;
}

static ino_t inode_of(struct log_fixture *f, const char *folder, int offset)
{
    char path[1024];
    struct stat s = {.st_ino = 0};

    (void)snprintf(path, sizeof path, "%s/%s/%020d.log", f->dir, folder, offset);
    assert_int_equal(stat(path, &s), 0);
    return s.st_ino;
}

static void salvage_from(struct log_fixture *f, int64_t offset)
{
    assert_int_equal(log_truncate_salvaging(f->log, offset, &election), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), offset);
}

static void exactly_the_dropped_records_are_kept(void **state)
{
    static const int ends[] = {0, 1, 8, 9, 10, 17, 37, 39};
    struct log_fixture *f = *state;
    struct errmsg why;

    for (size_t i = 0; i < 2 * ARRAY_COUNT(ends); i++) {
        if (i % 2 == 1)
            f->t.disk.link = NULL;
        salvage_from(f, ends[i / 2]);

        struct salvage_entry e = only_entry(f);

        fill(f, 0);
        crash_and_open(f);
        pass_ms(f, 1000);
        assert_int_equal(salvaged(f, 0), offsets(ends[i / 2], RECORDS));
        assert_int_equal(log_fixture_read(f, 0, RECORDS, 1 << 20), RECORDS);
        assert_int_equal(only_entry(f).size_bytes, e.size_bytes);
        assert_int_equal(log_manager_salvage_drop(f->manager, e.id, &why), ERR_NONE);
        assert_int_equal(log_manager_salvage_drop(f->manager, e.id, &why), ERR_NOT_FOUND);
    }
}

static void only_the_smaller_part_of_one_segment_is_copied(void **state)
{
    struct log_fixture *f = *state;
    ino_t second = inode_of(f, "orders-0", 9), third = inode_of(f, "orders-0", 18);
    ino_t fourth = inode_of(f, "orders-0", 27);

    salvage_from(f, 25);

    struct salvage_entry e = only_entry(f);

    assert_int_equal(inode_of(f, e.name, 27), fourth);
    assert_int_equal(inode_of(f, "orders-0", 18), third);
    salvage_from(f, 10);
    assert_int_equal(inode_of(f, e.name, 10), second);
}

static void the_steps_of_one_divergence_share_an_entry(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_advance_start(f->log, 3), ERR_NONE);
    salvage_from(f, 30);
    salvage_from(f, 28);
    assert_int_equal(log_restart_salvaging(f->log, 50, NULL, 0, &election), ERR_NONE);
    crash_and_open(f);
    assert_int_equal(only_entry(f).manifest.start_offset, 3); /* deleted records stay deleted */
    assert_int_equal(salvaged(f, 0), offsets(3, RECORDS));
}

/* Producer 1 has offsets 40, 42, 44, 46 and 48, and commits at 51. Producer 2 commits at 50. */
static void a_split_transaction_is_kept_whole(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 10; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 1000, .producer_id = 1 + i % 2,
                                            .sequence = i / 2,
                                            .attributes = RECORD_BATCH_TRANSACTIONAL),
                         ERR_NONE);
    for (int producer = 2; producer >= 1; producer--) {
        struct iobuf *marker = log_fixture_marker(producer, 0, true, 0);

        assert_int_equal(log_fixture_append_buf(f, marker, 0, NULL), ERR_NONE);
    }
    salvage_from(f, 51);
    assert_int_equal(salvaged(f, 0), UINT64_C(0x155) << 40 | offsets(51, 52));
    salvage_from(f, 47);
    crash_and_open(f);
    assert_int_equal(salvaged(f, 0), offsets(40, 52));
}

static void an_ordinary_truncation_keeps_nothing(void **state)
{
    struct log_fixture *f = *state;

    salvage_from(f, RECORDS);
    assert_int_equal(log_truncate(f->log, 20), ERR_NONE);
    assert_int_equal(log_restart(f->log, 50, NULL, 0), ERR_NONE);
    assert_int_equal(entry_count(f), 0);
}

/* ---- faults ---- */

static int calls_left;

static enum err rename_until_gone(struct env *env, const char *from, const char *to,
                                  struct errmsg *why)
{
    return calls_left-- > 0 ? disk_posix_ops.rename(env, from, to, why) : ERR_IO;
}

static enum err open_until_gone(struct env *env, const char *path, unsigned flags,
                                struct file **out, struct errmsg *why)
{
    return calls_left-- > 0 ? disk_posix_ops.open(env, path, flags, out, why) : ERR_IO;
}

static enum err unlink_until_gone(struct env *env, const char *path, struct errmsg *why)
{
    return calls_left-- > 0 ? disk_posix_ops.unlink(env, path, why) : ERR_IO;
}

static void a_crash_at_any_step_loses_no_record(void **state)
{
    bool is_done = false;

    for (int calls = 0; !is_done; calls++) {
        struct log_fixture *f = *state;

        calls_left = calls;
        f->t.disk.rename = rename_until_gone;
        f->t.disk.open = open_until_gone;
        f->t.disk.unlink = unlink_until_gone;
        is_done = log_truncate_salvaging(f->log, 34, &election) == ERR_NONE &&
                  log_truncate_salvaging(f->log, 19, &election) == ERR_NONE;
        crash_and_open(f);
        assert_int_equal(salvaged(f, 0) | offsets(0, log_end_offset(f->log)), offsets(0, RECORDS));
        assert_int_equal(log_truncate_salvaging(f->log, 34, &election), ERR_NONE);
        salvage_from(f, 19);
        fill(f, 5);
        pass_ms(f, 1000);
        assert_int_equal(entry_count(f), 1);
        assert_int_equal(salvaged(f, 0), offsets(19, RECORDS));
        (void)tear_down(state);
        (void)set_up(state);
    }
}

static void damage_costs_one_batch_and_is_reported(void **state)
{
    struct log_fixture *f = *state;
    char name[320];

    salvage_from(f, 18);

    struct salvage_entry e = only_entry(f);

    (void)snprintf(name, sizeof name, "../%s/%020d.log", e.name, 18);
    log_fixture_flip(f, name, 1500);
    assert_int_equal(salvaged(f, 1), offsets(18, RECORDS) - offsets(19, 20));
}

/* ---- deletion ---- */

static void an_entry_expires_by_its_age_and_not_by_a_clock_step(void **state)
{
    struct log_fixture *f = *state;

    log_manager_salvage_configure(f->manager, 7 * DAY_MS, false);
    salvage_from(f, 20);
    f->t.unix_ms += 100 * DAY_MS;
    pass_ms(f, 7 * DAY_MS - 1000);
    assert_int_equal(entry_count(f), 1);
    pass_ms(f, 1000);
    assert_int_equal(entry_count(f), 0);
    crash_and_open(f);
    assert_int_equal(entry_count(f), 0);
}

static void an_overdue_entry_outlives_a_start_for_a_while(void **state)
{
    struct log_fixture *f = *state;

    salvage_from(f, 20);
    pass_ms(f, 8 * DAY_MS);
    crash_and_open(f);
    log_manager_salvage_configure(f->manager, 7 * DAY_MS, false);
    pass_ms(f, SALVAGE_GRACE_MS - 1000);
    assert_int_equal(entry_count(f), 1);
    pass_ms(f, 1000);
    assert_int_equal(entry_count(f), 0);
}

static size_t entries_that_fit;

static enum err space_by_entries(struct env *env, const char *path, struct disk_space *out,
                                 struct errmsg *why)
{
    struct log_fixture *f = CONTAINER_OF(env, struct log_fixture, t.env);
    enum err e = disk_posix_ops.space(env, path, out, why);

    *out = (struct disk_space){
        1 << 30, entry_count(f) > entries_that_fit ? (uint64_t)f->reserve_bytes : 1 << 29};
    return e;
}

static void the_oldest_entry_gives_way_before_an_append_is_refused(void **state)
{
    struct log_fixture *f = *state;
    struct log_dir_view view;

    salvage_from(f, 30);
    pass_ms(f, 1000);
    assert_int_equal(log_truncate_salvaging(f->log, 20, &(struct salvage_order){.cause_epoch = 6}),
                     ERR_NONE);
    entries_that_fit = 1;
    f->t.disk.space = space_by_entries;
    fill(f, 6);
    assert_int_equal(salvaged(f, 0), offsets(20, 30));
    pass_ms(f, 1000);
    crash_and_open(f); /* which releases the preallocation */
    f->t.disk.space = space_by_entries;
    entries_that_fit = 0;
    pass_ms(f, 1000);
    log_manager_dir_view(f->manager, 0, &view);
    assert_false(view.below_reserve);
    assert_int_equal(entry_count(f), 1); /* SA1: no client has written yet */
    assert_int_equal(log_fixture_append(f, .value_bytes = 5000, .leader_epoch = 6), ERR_NONE);
    assert_int_equal(entry_count(f), 0);
    f->t.disk.space = disk_posix_ops.space;
}

static enum err no_space(struct env *env, const char *path, struct disk_space *out,
                         struct errmsg *why)
{
    enum err e = disk_posix_ops.space(env, path, out, why);

    out->free_bytes = 0;
    return e;
}

static void without_space_for_a_copy_the_whole_segments_are_kept(void **state)
{
    struct log_fixture *f = *state;

    f->t.disk.space = no_space;
    salvage_from(f, 20);
    assert_int_equal(only_entry(f).manifest.start_offset, 27);
    assert_int_equal(salvaged(f, 0), offsets(27, RECORDS));
}

static void a_stray_is_an_entry_until_its_directory_is_removed(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];
    struct errmsg why;

    log_manager_keep_as_stray(f->manager, f->log);
    crash_and_open(f);
    log_manager_keep_as_stray(f->manager, f->log); /* this one is empty */

    struct salvage_entry e = only_entry(f);

    assert_int_equal(e.manifest.cause, SALVAGE_STRAY);
    assert_int_equal(salvaged(f, 0), offsets(0, RECORDS));
    (void)snprintf(path, sizeof path, "%s/%s", f->dir, e.name);
    assert_int_equal(disk_remove_tree(&f->t.env, path, &why), ERR_NONE);
    pass_ms(f, 1000);
    assert_int_equal(entry_count(f), 0);
}

static void a_stray_of_an_earlier_release_neither_expires_nor_gives_way(void **state)
{
    struct log_fixture *f = *state;
    char from[1024], to[1024];

    log_fixture_crash(f);
    (void)snprintf(to, sizeof to, "%s/orders-0.%032d-stray", f->dir, 7);
    assert_int_equal(rename(log_fixture_path(f, from, ""), to), 0);
    log_fixture_open(f);
    log_manager_salvage_configure(f->manager, 0, false);
    entries_that_fit = 0;
    f->t.disk.space = space_by_entries;
    for (int i = 0; i < 3; i++)
        pass_ms(f, DAY_MS);
    f->t.disk.space = disk_posix_ops.space;

    struct salvage_manifest m = only_entry(f).manifest;

    assert_int_equal(m.cause, SALVAGE_FOUND);
    assert_string_equal(m.topic, "orders");
    assert_true(uuid_eq(&m.topic_id, &f->id.topic_id));
    assert_int_equal(m.end_offset, RECORDS);
    assert_int_equal(salvaged(f, 0), offsets(0, RECORDS));
}

static void a_missing_segment_is_reported(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    salvage_from(f, 36);

    struct salvage_entry e = only_entry(f);

    (void)snprintf(path, sizeof path, "%s/%s/%020d.log", f->dir, e.name, 36);
    assert_int_equal(remove(path), 0);
    crash_and_open(f);
    assert_int_equal(salvaged(f, 1), 0);
}

static void an_entry_has_its_whole_time_after_a_pause(void **state)
{
    struct log_fixture *f = *state;

    for (int restarts = 0; restarts < 2; restarts++) {
        int64_t retention_ms = restarts ? DAY_MS : 5000;

        log_manager_salvage_configure(f->manager, retention_ms, true);
        salvage_from(f, 20 - restarts);
        pass_ms(f, 2 * retention_ms);
        if (restarts)
            crash_and_open(f);
        log_manager_salvage_configure(f->manager, retention_ms, false);
        pass_ms(f, retention_ms - 1000);
        assert_int_equal(entry_count(f), 1);
        pass_ms(f, 1000);
        assert_int_equal(entry_count(f), 0);
    }
}

static void the_end_of_a_short_pause_outlasts_a_restart(void **state)
{
    struct log_fixture *f = *state;

    log_manager_salvage_configure(f->manager, DAY_MS, true);
    salvage_from(f, 20);
    pass_ms(f, 60000);
    log_manager_salvage_configure(f->manager, DAY_MS, false);
    pass_ms(f, 1000);
    crash_and_open(f);
    log_manager_salvage_configure(f->manager, DAY_MS, false);
    pass_ms(f, DAY_MS - 2000);
    assert_int_equal(entry_count(f), 1);
    pass_ms(f, 1000);
    assert_int_equal(entry_count(f), 0);
}

static void a_stray_can_be_taken_back(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_advance_start(f->log, 9), ERR_NONE);
    log_manager_keep_as_stray(f->manager, f->log);
    log_unref(f->log);
    log_manager_take_back(f->manager, &f->id);
    f->log = log_manager_find(f->manager, &f->id.topic_id, 0);
    assert_non_null(f->log);
    assert_int_equal(entry_count(f), 0);
    assert_int_equal(log_fixture_append(f, .leader_epoch = 5), ERR_NONE);
    crash_and_open(f);
    assert_int_equal(log_start_offset(f->log), 9);
    assert_int_equal(log_fixture_read(f, 9, RECORDS + 1, 1 << 20), RECORDS + 1 - 9);
}

static enum salvage_review supersede(UNUSED void *ctx, UNUSED const struct salvage_manifest *m)
{
    return SALVAGE_SUPERSEDED;
}

static void a_superseded_stray_stays_an_entry(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why = {""};

    for (int restarts = 0; restarts < 2; restarts++) {
        log_manager_keep_as_stray(f->manager, f->log); /* After the restart, this log is empty. */
        log_unref(f->log);
        if (restarts == 0)
            log_manager_salvage_review(f->manager, true,
                                       &(struct salvage_reviewer){.review = supersede});
        log_manager_take_back(f->manager, &f->id);
        assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why),
                         ERR_NONE);
        assert_int_equal(log_end_offset(f->log), 0);
        crash_and_open(f);
        assert_int_equal(salvaged(f, 0), offsets(0, RECORDS));
    }
}

static struct salvage_entry only_kept_entry(struct log_fixture *f)
{
    struct salvage_entry all[2];

    assert_int_equal(log_manager_restorable(f->manager, STR_NULL, "", all, ARRAY_COUNT(all)), 1);
    assert_int_equal(all[0].manifest.cause, SALVAGE_KEPT_TOPIC);
    return all[0];
}

/* KP4. A directory takes the name of the temporary file, so the manifest cannot be written. */
static void a_kept_topic_has_its_start_although_its_manifest_was_refused(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    assert_int_equal(log_advance_start(f->log, 1), ERR_NONE);
    assert_int_equal(mkdir(log_fixture_path(f, path, FILE_SALVAGE ".tmp"), 0700), 0);
    log_manager_keep_deleted(f->manager, f->log, RECORDS);
    for (int i = 0; i < 3; i++)
        pass_ms(f, 1000);

    struct salvage_entry e = only_kept_entry(f);

    assert_int_equal(e.manifest.start_offset, 1);
    assert_true(e.has_unstored_renewal);
    (void)snprintf(path, sizeof path, "%s/%s/" FILE_SALVAGE ".tmp", f->dir, e.name);
    assert_int_equal(rmdir(path), 0);
    for (int i = 0; i < 3; i++)
        pass_ms(f, 1000);
    crash_and_open(f);
    assert_int_equal(only_kept_entry(f).manifest.start_offset, 1);
}

static enum salvage_review keep_found(UNUSED void *ctx, const struct salvage_manifest *m)
{
    return m->cause == SALVAGE_FOUND ? SALVAGE_IS_KEPT_TOPIC : SALVAGE_UNCHANGED;
}

/* KP4: the start offset was only in memory. The plan of a restore does not trust a doubtful one. */
static void a_crash_after_a_refused_manifest_leaves_a_doubtful_entry(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    assert_int_equal(log_advance_start(f->log, 1), ERR_NONE);
    assert_int_equal(mkdir(log_fixture_path(f, path, FILE_SALVAGE ".tmp"), 0700), 0);
    log_manager_keep_deleted(f->manager, f->log, RECORDS);
    crash_and_open(f);
    log_manager_salvage_review(f->manager, true, &(struct salvage_reviewer){.review = keep_found});
    assert_int_equal(only_kept_entry(f).manifest.start_offset, 0);
    assert_true(only_kept_entry(f).manifest.is_doubtful);
}

/* KP7: a node with a new disk has created the replica again, and the topic is deleted before the
 * controller has registered that node. */
static void an_empty_replica_is_doubtful_until_it_has_led(void **state)
{
    struct log_fixture *f = *state;
    struct errmsg why;

    log_manager_delete(f->manager, f->log);
    log_unref(f->log);
    assert_int_equal(log_manager_create(f->manager, &f->id, &f->config, &f->log, &why), ERR_NONE);
    crash_and_open(f); /* the directory is no longer new, and has kept its page cache */
    assert_true(log_note_kept(f->log, 0).manifest.is_doubtful);
    log_note_last_leader(f->log);
    assert_false(log_note_kept(f->log, 0).manifest.is_doubtful);
}

/* Records below 1 are deleted. The deletion of those below 2 has begun, and is not stored. */
static void begin_a_second_deletion(struct log_fixture *f)
{
    assert_int_equal(log_advance_start(f->log, 1), ERR_NONE);
    log_settle_start(f->log);
    assert_true(log_save_start(f->log, 1));
    f->t.pool_at_once = false;
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);
}

/* The origin has no start offset, as if the leader had never reported one. */
static int64_t start_after_a_restore(struct log_fixture *f)
{
    const struct log_origin origin = {.source = f->id.topic_id, .first_epoch = 1000};
    struct errmsg why = {""};

    log_manager_keep_deleted(f->manager, f->log, RECORDS);
    log_unref(f->log);
    f->t.pool_at_once = true;
    pass_ms(f, 1000);
    f->id.topic_id.b[0]++;
    assert_int_equal(log_manager_restore(f->manager, &f->id, &origin, &why), ERR_NONE);
    f->log = log_manager_find(f->manager, &f->id.topic_id, 0);
    assert_int_equal(log_end_offset(f->log), RECORDS);
    return log_start_offset(f->log);
}

/* KP4 */
static void a_kept_topic_has_a_start_that_was_not_stored_yet(void **state)
{
    begin_a_second_deletion(*state);
    assert_int_equal(start_after_a_restore(*state), 2);
}

/* KP4 */
static void a_kept_topic_that_was_offline_has_its_stored_start(void **state)
{
    struct log_fixture *f = *state;

    begin_a_second_deletion(f);
    log_set_offline(f->log, "the disk has refused a write");
    assert_int_equal(start_after_a_restore(f), 1);
}

/* KP4: the start lies inside a segment, and the restore removes the manifest that had it. */
static void a_restored_log_keeps_its_start_in_a_crash(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_advance_start(f->log, 1), ERR_NONE);
    log_settle_start(f->log);
    assert_true(log_save_start(f->log, 1));
    assert_int_equal(start_after_a_restore(f), 1);
    crash_and_open(f);
    assert_int_equal(log_end_offset(f->log), RECORDS);
    assert_int_equal(log_start_offset(f->log), 1);
}

/* Returns the number of entries afterwards. */
static size_t delete_and_keep(struct log_fixture *f, int64_t below_offset)
{
    struct salvage_entry all[4];

    log_keep(f->log, &(struct keep_order){.below_offset = below_offset, .keep_ms = DAY_MS});
    assert_int_equal(log_advance_start(f->log, below_offset), ERR_NONE);
    pass_ms(f, 1000);
    return log_manager_restorable(f->manager, STR_NULL, "", all, ARRAY_COUNT(all));
}

/* Replicas of a restored topic would otherwise differ below records of the same epoch. */
static void kept_records_of_two_histories_share_no_entry(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(delete_and_keep(f, 1), 1);
    assert_int_equal(delete_and_keep(f, 2), 1);
    assert_int_equal(log_restart(f->log, 2, NULL, 0), ERR_NONE);
    fill(f, 5);
    assert_int_equal(delete_and_keep(f, 3), 2);
}

static enum err (*real_rename)(struct env *env, const char *from, const char *to,
                               struct errmsg *why);

static enum err rename_no_start_offsets(struct env *env, const char *from, const char *to,
                                        struct errmsg *why)
{
    if (strstr(to, "log-start-offset-checkpoint") == NULL)
        return real_rename(env, from, to, why);
    errmsg_set(why, "%s: no space", to);
    return ERR_NO_SPACE;
}

static enum log_claim claim_all(UNUSED void *ctx, UNUSED const struct log_identity *id,
                                UNUSED struct uuid *right_id)
{
    return LOG_OURS;
}

static void crash_and_start(struct log_fixture *f)
{
    log_fixture_crash(f);
    f->t.disk.rename = real_rename;
    log_fixture_open(f);
    log_manager_set_aside_strays(f->manager, claim_all, NULL);
}

/* The origin has no start offset, and the disk does not store that of the entry, which is 1. */
static void restore_without_checkpoint(struct log_fixture *f, bool is_copy)
{
    const struct log_origin origin = {
        .source = f->id.topic_id, .is_copy = is_copy, .first_epoch = 1000};
    struct errmsg why = {""};

    assert_int_equal(log_advance_start(f->log, 1), ERR_NONE);
    log_manager_keep_deleted(f->manager, f->log, RECORDS);
    log_unref(f->log);
    pass_ms(f, 1000);
    f->id.topic_id.b[0]++;
    f->id.topic = "restored";
    real_rename = f->t.disk.rename;
    f->t.disk.rename = rename_no_start_offsets;
    assert_int_equal(log_manager_restore(f->manager, &f->id, &origin, &why), ERR_NONE);
    f->log = log_manager_find(f->manager, &f->id.topic_id, 0);
}

static void assert_start_survives_crashes(struct log_fixture *f)
{
    for (int crashes = 0; crashes < 2; crashes++) {
        crash_and_start(f);
        assert_int_equal(log_start_offset(f->log), 1);
        assert_int_equal(log_end_offset(f->log), RECORDS);
        assert_false(f->log->has_manifest);
    }
}

/* KP4 */
static void a_crash_during_a_restore_keeps_the_start(void **state)
{
    restore_without_checkpoint(*state, false);
    assert_start_survives_crashes(*state);
}

/* KP4 */
static void a_crash_during_a_copy_keeps_the_start(void **state)
{
    restore_without_checkpoint(*state, true);
    assert_start_survives_crashes(*state);
}

/* KP3: a restore takes the highest start of all entries, so none may be guessed too high. */
static void an_entry_without_a_manifest_begins_with_an_emptied_segment(void **state)
{
    struct log_fixture *f = *state;
    struct salvage_entry e;
    struct errmsg why;
    char path[1024];

    assert_int_equal(truncate(log_fixture_path(f, path, "00000000000000000000.log"), 0), 0);
    assert_int_equal(salvage_describe(&f->t.env, log_folder(f->log).text, &e, &why), ERR_NONE);
    assert_int_equal(e.manifest.cause, SALVAGE_FOUND);
    assert_true(e.size_bytes > 0);
    assert_int_equal(e.manifest.start_offset, 0);
}

/* After an unclean election, new records can have the offsets of deleted ones. */
static void the_manifest_of_a_restore_hides_no_later_record(void **state)
{
    struct log_fixture *f = *state;

    restore_without_checkpoint(f, false);
    f->t.disk.rename = real_rename;
    assert_int_equal(log_restart(f->log, 0, NULL, 0), ERR_NONE);
    fill(f, 1000);
    crash_and_start(f);
    assert_int_equal(log_start_offset(f->log), 0);
    assert_int_equal(log_end_offset(f->log), RECORDS);
}

/* A power failure has taken the manifest, and has torn the only batch of the last segment if
 * `is_torn`. The records are of a topic that was itself restored. */
static void find_stray_without_manifest(struct log_fixture *f, bool is_torn)
{
    char path[1024];

    assert_int_equal(log_restart(f->log, RECORDS - 10, NULL, 0), ERR_NONE);
    fill(f, 2000001);
    log_manager_keep_deleted(f->manager, f->log, RECORDS);
    pass_ms(f, 1000);

    const struct salvage_entry e = only_kept_entry(f);

    log_fixture_crash(f);
    (void)snprintf(path, sizeof path, "%s/%s/" FILE_SALVAGE, f->dir, e.name);
    assert_int_equal(remove(path), 0);
    (void)snprintf(path, sizeof path, "%s/%s/%020d.log", f->dir, e.name, RECORDS - 1);
    if (is_torn)
        assert_int_equal(truncate(path, 500), 0);
    f->id.topic = "other";
    f->id.topic_id.b[1]++;
    log_fixture_open(f);
}

/* KP3: a restore's plan begins the partition above this epoch. */
static void a_torn_end_does_not_hide_the_leader_epoch(void **state)
{
    struct log_fixture *f = *state;

    find_stray_without_manifest(f, true);
    for (int i = 0; i < 3; i++)
        pass_ms(f, 1000);
    assert_int_equal(only_entry(f).manifest.end_offset, -1);
    assert_int_equal(only_entry(f).manifest.last_epoch, 2000001);
}

/* KP3: no follower would accept these records from a leader of a lower epoch. */
static void a_restore_takes_no_unread_entry_of_a_later_epoch(void **state)
{
    struct log_fixture *f = *state;
    struct log_identity id = f->id;
    struct log_origin origin = {.source = f->id.topic_id, .first_epoch = 1000000};
    struct errmsg why = {""};

    id.topic_id.b[0]++;
    find_stray_without_manifest(f, false);
    assert_int_equal(only_entry(f).manifest.last_epoch, -1);
    assert_int_equal(log_manager_restore(f->manager, &id, &origin, &why), ERR_AGAIN);
    assert_int_equal(log_manager_find_origin(f->manager, &id, &origin), -1);
    origin.first_epoch = 4000000;
    assert_int_equal(log_manager_restore(f->manager, &id, &origin, &why), ERR_NONE);
}

static void an_entry_stays_if_the_disk_would_be_full_without_it(void **state)
{
    struct log_fixture *f = *state;

    salvage_from(f, 20);
    f->t.disk.space = no_space;
    for (int i = 0; i < 3; i++)
        pass_ms(f, 1000);
    assert_int_not_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(salvaged(f, 0), offsets(20, RECORDS));
}

static void a_new_log_does_not_overwrite_a_directory_without_a_topic_id(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    log_fixture_crash(f);
    assert_int_equal(remove(log_fixture_path(f, path, "partition.metadata")), 0);
    log_fixture_open(f);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(salvaged(f, 0), offsets(0, RECORDS));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(exactly_the_dropped_records_are_kept),
        TEST(only_the_smaller_part_of_one_segment_is_copied),
        TEST(the_steps_of_one_divergence_share_an_entry),
        TEST(a_split_transaction_is_kept_whole),
        TEST(an_ordinary_truncation_keeps_nothing),
        TEST(a_crash_at_any_step_loses_no_record),
        TEST(damage_costs_one_batch_and_is_reported),
        TEST(an_entry_expires_by_its_age_and_not_by_a_clock_step),
        TEST(an_overdue_entry_outlives_a_start_for_a_while),
        TEST(the_oldest_entry_gives_way_before_an_append_is_refused),
        TEST(without_space_for_a_copy_the_whole_segments_are_kept),
        TEST(a_stray_is_an_entry_until_its_directory_is_removed),
        TEST(a_stray_of_an_earlier_release_neither_expires_nor_gives_way),
        TEST(a_missing_segment_is_reported),
        TEST(an_entry_has_its_whole_time_after_a_pause),
        TEST(the_end_of_a_short_pause_outlasts_a_restart),
        TEST(a_stray_can_be_taken_back),
        TEST(a_superseded_stray_stays_an_entry),
        TEST(a_kept_topic_has_its_start_although_its_manifest_was_refused),
        TEST(a_crash_after_a_refused_manifest_leaves_a_doubtful_entry),
        TEST(an_empty_replica_is_doubtful_until_it_has_led),
        TEST(a_kept_topic_has_a_start_that_was_not_stored_yet),
        TEST(a_kept_topic_that_was_offline_has_its_stored_start),
        TEST(a_restored_log_keeps_its_start_in_a_crash),
        TEST(kept_records_of_two_histories_share_no_entry),
        TEST(a_torn_end_does_not_hide_the_leader_epoch),
        TEST(a_restore_takes_no_unread_entry_of_a_later_epoch),
        TEST(a_crash_during_a_restore_keeps_the_start),
        TEST(a_crash_during_a_copy_keeps_the_start),
        TEST(an_entry_without_a_manifest_begins_with_an_emptied_segment),
        TEST(the_manifest_of_a_restore_hides_no_later_record),
        TEST(an_entry_stays_if_the_disk_would_be_full_without_it),
        TEST(a_new_log_does_not_overwrite_a_directory_without_a_topic_id),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
