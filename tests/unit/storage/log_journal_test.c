/* The journal of a log directory, with the invariants JN1 to JN7. A power failure here truncates
 * each segment to the size that it had at its last sync. */
#include <glob.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/dir/clean_state.h"
#include "storage/dir/log_dir_health.h"
#include "storage/dir/log_dir_kept.h"
#include "storage/dir/log_manager.h"
#include "storage/journal/journal_reader.h"
#include "storage/os/disk_posix.h"
#include "storage/tools/offline_journal.h"
#include "tests/support/c/log_fixture.h"

#define LOGS         5
#define SEGMENTS_MAX 64
#define LARGE_BYTES  (70 << 10)

struct segment_file {
    struct file_ops ops;
    char path[1024];
    uint64_t synced_size;
};

struct fixture {
    struct log_fixture f;
    struct file_ops journal_ops;
    struct segment_file segments[SEGMENTS_MAX];
    int segment_count, syncs, frames, probes;
    uint64_t stall_ns;
    struct directory_vitals vitals;
    int64_t durable_during_sync;
    bool syncs_fail, frames_fail;
    void (*during_sync)(struct fixture *x), (*during_frame)(struct fixture *x);
    struct log *logs[LOGS]; /* the first is f.log */
};

static struct fixture *fixture_of(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, f.t.env);
}

static enum err sync_segment(struct file *file, struct errmsg *why)
{
    struct fixture *x = fixture_of(file->env);
    struct segment_file *s = CONTAINER_OF(file->ops, struct segment_file, ops);
    void (*during_sync)(struct fixture *) = x->during_sync;
    uint64_t size = file_size(file);

    x->syncs++;
    x->during_sync = NULL;
    if (during_sync != NULL)
        during_sync(x);
    if (x->syncs_fail) {
        errmsg_set(why, "%s: fdatasync failed", s->path);
        return ERR_IO;
    }
    s->synced_size = size;
    return ERR_NONE;
}

static enum err sync_segment_part(struct file *file, uint64_t offset, struct errmsg *why)
{
    (void)offset;
    return sync_segment(file, why);
}

static enum err (*real_write)(struct file *, uint64_t, const void *, size_t, struct errmsg *);

static enum err write_journal(struct file *file, uint64_t offset, const void *p, size_t size,
                              struct errmsg *why)
{
    struct fixture *x = fixture_of(file->env);

    assert_int_equal(((uintptr_t)p | offset | size) % FILE_BLOCK_BYTES, 0);
    x->frames++;
    if (x->during_frame != NULL)
        x->during_frame(x);
    errmsg_set(why, "the journal's write failed");
    return x->frames_fail ? ERR_IO : real_write(file, offset, p, size, why);
}

static enum err open_watched(struct env *env, const char *path, unsigned flags, struct file **out,
                             struct errmsg *why)
{
    struct fixture *x = fixture_of(env);
    enum err e = disk_posix_ops.open(env, path, flags & ~(unsigned)FILE_DURABLE, out, why);
    struct segment_file *s = x->segments;

    if (e == ERR_NONE && (flags & FILE_DURABLE)) {
        x->journal_ops = *(*out)->ops;
        real_write = x->journal_ops.write;
        x->journal_ops.write = write_journal;
        (*out)->ops = &x->journal_ops;
    }
    if (e != ERR_NONE || strcmp(path + strlen(path) - 4, ".log") != 0)
        return e;
    while (s < x->segments + x->segment_count && strcmp(s->path, path) != 0)
        s++;
    if (s == x->segments + x->segment_count) {
        assert_true(x->segment_count++ < SEGMENTS_MAX);
        (void)snprintf(s->path, sizeof s->path, "%s", path);
    }
    s->ops = *(*out)->ops;
    s->ops.sync = sync_segment;
    s->ops.sync_from = s->ops.sync_until = sync_segment_part;
    (*out)->ops = &s->ops;
    return e;
}

static struct log_dir *dir_of(struct fixture *x)
{
    return &x->f.manager->dirs[0];
}

static const char *path_of(struct fixture *x, char out[1024], const char *name)
{
    (void)snprintf(out, 1024, "%s/%s", x->f.dir, name);
    return out;
}

static bool exists(struct fixture *x, const char *name)
{
    char path[1024];

    return access(path_of(x, path, name), F_OK) == 0;
}

static void run(struct fixture *x)
{
    (void)test_env_run(&x->f.t);
}

static void tick(struct fixture *x, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        test_env_advance_ms(&x->f.t, 1000);
        run(x);
    }
}

static void append_only(struct fixture *x, int index, int value_bytes)
{
    x->f.log = x->logs[index];
    assert_int_equal(log_fixture_append(&x->f, .value_bytes = value_bytes), ERR_NONE);
    x->f.log = x->logs[0];
}

/* Appends one record, and waits until it is durable. */
static void commit(struct fixture *x, int index, int value_bytes)
{
    append_only(x, index, value_bytes);
    run(x);
    assert_int_equal(log_durable_end_offset(x->logs[index]), log_end_offset(x->logs[index]));
}

static void find_log(struct fixture *x, int index)
{
    struct log_identity id = x->f.id;
    struct errmsg why;

    id.partition = index;
    assert_int_equal(log_manager_create(x->f.manager, &id, &x->f.config, &x->logs[index], &why),
                     ERR_NONE);
    log_configure(x->logs[index], &x->f.config);
}

static void start(struct fixture *x)
{
    x->f.t.disk.open = open_watched;
    log_fixture_open(&x->f);
    x->logs[0] = x->f.log;
    for (int i = 1; i < LOGS; i++) {
        struct log *l = log_manager_find(x->f.manager, &x->f.id.topic_id, i);

        x->logs[i] = l;
        if (l == NULL)
            find_log(x, i);
    }
}

static void let_go_of_logs(struct fixture *x)
{
    for (int i = 1; i < LOGS; i++)
        log_unref(x->logs[i]);
}

static void power_off(struct fixture *x)
{
    char path[1024];
    struct stat status;

    let_go_of_logs(x);
    log_fixture_crash(&x->f);
    x->syncs_fail = x->frames_fail = false;
    (void)unlink(path_of(x, path, FILE_STORAGE_LIFE));
    for (const struct segment_file *s = x->segments; s < x->segments + x->segment_count; s++) {
        if (stat(s->path, &status) == 0 && (uint64_t)status.st_size > s->synced_size)
            assert_int_equal(truncate(s->path, (off_t)s->synced_size), 0);
    }
}

static void power_cycle(struct fixture *x)
{
    power_off(x);
    start(x);
}

/* Whether the directory still vouches for what the previous incarnation had made durable. */
static bool vouches(struct fixture *x)
{
    return dir_of(x)->synced.count > 1;
}

static void assert_records(struct fixture *x, int index, int64_t count)
{
    x->f.log = x->logs[index];
    assert_null(log_offline_reason(x->f.log));
    assert_int_equal(log_end_offset(x->f.log), count);
    assert_int_equal(log_fixture_read(&x->f, log_start_offset(x->f.log), count, 1 << 20),
                     count - log_start_offset(x->f.log));
    x->f.log = x->logs[0];
}

/* Each log gets one record, which is synced in place. */
static int setup_without_journal(void **state)
{
    struct fixture *x = xcalloc(1, sizeof *x);

    log_fixture_init(&x->f);
    x->f.t.pool_at_once = false;
    x->f.config.flush_messages = 1;
    x->f.config.segment_bytes = 1 << 30;
    x->f.config.segment_index_bytes = 1 << 20;
    start(x);
    for (int i = 0; i < LOGS; i++)
        commit(x, i, 10);
    *state = x;
    return 0;
}

static int setup(void **state)
{
    (void)setup_without_journal(state);

    struct fixture *x = *state;

    log_manager_allow_journals(x->f.manager);
    tick(x, 1);
    assert_true(exists(x, FILE_JOURNAL));
    x->syncs = x->frames = 0;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *x = *state;

    let_go_of_logs(x);
    log_fixture_deinit(&x->f);
    free(x);
    return 0;
}

/* Changes the journal's frame number `frame`, if each has had one block. */
static void overwrite_frame(struct fixture *x, int frame, long at, const void *p, size_t size)
{
    char path[1024];
    FILE *f = fopen(path_of(x, path, FILE_JOURNAL), "r+");

    assert_non_null(f);
    assert_int_equal(fseek(f, (frame + 1L) * (long)FILE_BLOCK_BYTES + at, SEEK_SET), 0);
    assert_int_equal(fwrite(p, 1, size, f), size);
    assert_int_equal(fclose(f), 0);
}

/* ---- committing ---- */

static void there_is_no_journal_below_the_level(void **state)
{
    struct fixture *x = *state;

    tick(x, 3);
    commit(x, 0, 10);
    assert_false(exists(x, FILE_JOURNAL));
    assert_int_equal(x->frames, 0);
}

static void one_write_commits_all_logs(void **state)
{
    struct fixture *x = *state;

    for (int i = 0; i < 3 * LOGS; i++)
        append_only(x, i % LOGS, 10);
    assert_int_equal(log_durable_end_offset(x->logs[0]), 1);
    run(x);
    assert_int_equal(x->frames, 1);
    assert_int_equal(x->syncs, 0);
    for (int i = 0; i < LOGS; i++) {
        assert_int_equal(log_durable_end_offset(x->logs[i]), 4);
        assert_int_equal(x->logs[i]->recovery_point, 1);
    }
}

static void a_large_append_is_synced_in_place(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    commit(x, 0, LARGE_BYTES);
    assert_int_equal(x->frames, 1);
    assert_int_equal(x->syncs, 1);
    commit(x, 0, 10);
    assert_int_equal(x->frames, 2);
    assert_int_equal(x->syncs, 1);
    power_cycle(x);
    assert_records(x, 0, 4);
}

static void a_log_that_opts_out_leaves_the_journal_alone(void **state)
{
    struct fixture *x = *state;

    x->f.config.flush_messages = INT64_MAX;
    log_configure(x->logs[0], &x->f.config);
    append_only(x, 0, 10);
    run(x);
    assert_int_equal(x->frames + x->syncs, 0);
    assert_null(x->logs[0]->commit);
}

static void append_during_sync(struct fixture *x)
{
    append_only(x, 0, 10);
    while (test_env_run_job(&x->f.t, JOB_FLUSH))
        ;
    x->durable_during_sync = log_durable_end_offset(x->logs[0]);
}

static void a_run_waits_for_the_sync_before_it(void **state)
{
    struct fixture *x = *state;

    append_only(x, 0, 10);
    append_only(x, 0, LARGE_BYTES);
    x->during_sync = append_during_sync;
    run(x);
    assert_in_range(x->durable_during_sync, 1, 2);
    assert_int_equal(log_durable_end_offset(x->logs[0]), 4);
    assert_int_equal(x->syncs, 1); /* the last record has gone through the journal */
}

static void a_new_segment_is_synced_in_place(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 600);
    x->f.config.segment_bytes = 1024;
    log_configure(x->logs[0], &x->f.config);
    commit(x, 0, 600);
    assert_int_equal(log_segment_count(x->logs[0]), 2);
    assert_int_equal(x->logs[0]->recovery_point, 3);
    assert_false(x->logs[0]->directory_dirty);
}

static void a_failed_write_is_not_repeated(void **state)
{
    struct fixture *x = *state;

    commit(x, 1, 10);
    x->frames_fail = true;
    commit(x, 0, 10);
    commit(x, 0, 10);
    tick(x, 2);
    assert_int_equal(x->frames, 2);
    assert_false(exists(x, FILE_JOURNAL));
    power_cycle(x);
    assert_records(x, 0, 3);
    assert_records(x, 1, 2);
    assert_true(vouches(x));
}

static void hang_while_probes_succeed(struct fixture *x)
{
    for (int i = 0; i < 4; i++) {
        test_env_advance_ms(&x->f.t, 1000);
        x->probes += test_env_run_job(&x->f.t, JOB_PROBE);
    }
    x->stall_ns = log_manager_disk_stall_ns(x->f.manager);
    (void)log_manager_measure(x->f.manager, 0, &x->vitals);
    x->during_frame = NULL;
}

static void a_hung_frame_is_a_stall(void **state)
{
    struct fixture *x = *state;

    x->during_frame = hang_while_probes_succeed;
    commit(x, 0, 10);
    assert_int_equal(x->probes, 4);
    assert_int_equal(x->stall_ns, 4000000000);
    assert_int_equal(x->vitals.work_bytes, 0); /* so the disk does not pass for a busy one */
    assert_int_equal(log_manager_disk_stall_ns(x->f.manager), 0);
}

/* ---- replay ---- */

static void a_power_failure_loses_no_durable_record(void **state)
{
    struct fixture *x = *state;

    for (int i = 0; i < 10 * LOGS; i++)
        commit(x, i % LOGS, 10 + i);
    assert_int_equal(x->syncs, 0);
    power_cycle(x);
    for (int i = 0; i < LOGS; i++)
        assert_records(x, i, 11);
    assert_true(vouches(x));
}

static void the_journal_stays_until_its_replay_is_synced(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    power_cycle(x);
    assert_false(exists(x, FILE_JOURNAL));
    power_cycle(x);
    assert_records(x, 0, 2);
}

static void a_checkpoint_does_not_vouch_for_the_journal(void **state)
{
    struct fixture *x = *state;
    struct errmsg why;

    commit(x, 0, 10);
    assert_int_equal(log_dir_write_checkpoints(dir_of(x), &why), ERR_NONE);
    power_cycle(x);
    assert_records(x, 0, 2);
}

static void deleted_records_still_pin_their_frames(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    assert_int_equal(log_advance_start(x->logs[0], 2), ERR_NONE);
    append_only(x, 0, 10);
    while (test_env_run_job(&x->f.t, JOB_FLUSH))
        ;
    assert_int_equal(log_durable_end_offset(x->logs[0]), 3);
    assert_int_equal(x->syncs, 0);
    power_cycle(x);
    assert_records(x, 0, 3);
}

static void a_replay_revives_nothing_that_was_truncated(void **state)
{
    struct fixture *x = *state;

    commit(x, 1, 10); /* it keeps the tail below the other log's runs */
    for (int i = 0; i < 3; i++)
        commit(x, 0, 10);
    assert_int_equal(log_truncate(x->logs[0], 2), ERR_NONE);
    assert_int_equal(log_durable_end_offset(x->logs[0]), 2);
    power_cycle(x);
    assert_records(x, 0, 2);
    assert_records(x, 1, 2);
    assert_true(vouches(x));
}

static void a_partition_that_returns_gets_none_of_its_old_runs(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    commit(x, 1, 10);
    log_manager_delete(x->f.manager, x->logs[1]);
    log_unref(x->logs[1]);
    find_log(x, 1);
    commit(x, 1, 10);
    power_cycle(x);
    assert_records(x, 1, 1);
    assert_true(vouches(x));
}

static void an_offline_log_takes_its_runs_with_it(void **state)
{
    struct fixture *x = *state;

    commit(x, 1, 10);
    commit(x, 0, 10);
    x->syncs_fail = true;
    log_sync(x->logs[1]);
    x->syncs_fail = false;
    assert_non_null(log_offline_reason(x->logs[1]));
    tick(x, 1);
    assert_true(exists(x, "orders-1/" FILE_SAVED_RUNS));
    assert_false(exists(x, FILE_JOURNAL));
    commit(x, 0, 10);
    for (int round = 0; round < 2; round++) {
        power_cycle(x);
        assert_records(x, 0, 3);
        assert_records(x, 1, 2);
        assert_false(exists(x, "orders-1/" FILE_SAVED_RUNS));
    }
}

static void a_log_that_is_deleted_in_an_offline_directory_keeps_its_runs(void **state)
{
    struct fixture *x = *state;

    commit(x, 1, 10);
    dir_of(x)->calls->set_offline(dir_of(x), "the disk has failed");
    log_manager_keep_deleted(x->f.manager, x->logs[1], 2);
    power_cycle(x);
    assert_records(x, 1, 2);
    assert_false(exists(x, FILE_JOURNAL_DAMAGED));
}

static enum err unlink_unless_marker(struct env *env, const char *path, struct errmsg *why)
{
    errmsg_set(why, "%s: no space is left", path);
    return strstr(path, FILE_JOURNAL_MARKER) != NULL ? ERR_NO_SPACE
                                                     : disk_posix_ops.unlink(env, path, why);
}

/* The journal takes no more frames, and its file cannot be removed. */
static void purge_beside_a_stuck_journal(struct fixture *x)
{
    commit(x, 0, 10);
    commit(x, 1, 10);
    x->frames_fail = true;
    x->f.t.disk.unlink = unlink_unless_marker;
    log_manager_purge(x->f.manager, x->logs[1]);
    run(x);
    x->f.t.disk.unlink = disk_posix_ops.unlink;
    assert_null(log_dir_failure(dir_of(x)));
    assert_true(exists(x, FILE_JOURNAL));
    assert_false(exists(x, "orders-1"));
}

static void a_deletion_that_cannot_close_the_journal_is_no_loss(void **state)
{
    struct fixture *x = *state;
    char name[JOURNAL_RELEASE_NAME_SIZE];

    purge_beside_a_stuck_journal(x);
    power_cycle(x);
    assert_false(exists(x, FILE_JOURNAL_DAMAGED));
    assert_true(vouches(x));
    assert_records(x, 0, 2);
    journal_release_name(&x->f.id.topic_id, 1, name);
    assert_false(exists(x, name));
}

/* As if the node had crashed just after it had removed the journal. */
static void an_old_release_file_voids_no_new_run(void **state)
{
    struct fixture *x = *state;
    char name[JOURNAL_RELEASE_NAME_SIZE], path[1024];
    struct errmsg why;

    assert_int_equal(log_journal_close(dir_of(x), &why), ERR_NONE);
    journal_release_name(&x->f.id.topic_id, 0, name);
    assert_int_equal(file_replace(&x->f.t.env, path_of(x, path, name), "", 0, &why), ERR_NONE);
    commit(x, 0, 10);
    tick(x, 1);
    x->syncs = 0;
    commit(x, 0, 10);
    assert_int_equal(x->syncs, 0);
    power_cycle(x);
    assert_records(x, 0, 3);
}

/* No checkpoint says that the partition has records. */
static void a_partition_without_its_id_keeps_its_runs(void **state)
{
    struct fixture *x = *state;
    char path[1024], aside[1024];

    commit(x, 1, 10);
    power_off(x);
    (void)unlink(path_of(x, path, "recovery-point-offset-checkpoint"));
    assert_int_equal(
        rename(path_of(x, path, "orders-1/partition.metadata"), path_of(x, aside, "id")), 0);
    x->f.t.disk.open = open_watched;
    log_fixture_open(&x->f);
    tick(x, 1);
    log_fixture_close(&x->f);
    assert_false(exists(x, FILE_JOURNAL));
    assert_int_equal(rename(aside, path), 0);
    start(x);
    assert_records(x, 1, 2);
}

/* ---- damage ---- */

static void a_torn_frame_is_no_damage(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    commit(x, 0, 1000);
    power_off(x);
    overwrite_frame(x, 1, 512, (uint8_t[512]){0}, 512);
    start(x);
    assert_records(x, 0, 2);
    assert_true(vouches(x));
    assert_false(exists(x, FILE_JOURNAL_DAMAGED));
}

static void assert_loss_is_reported(struct fixture *x, int64_t records_left)
{
    start(x);
    assert_records(x, 0, records_left);
    assert_false(vouches(x));
    assert_false(exists(x, FILE_JOURNAL)); /* its runs must not meet the next records */
}

static void a_missing_frame_ends_the_vouching(void **state)
{
    struct fixture *x = *state;

    commit(x, 1, 10);
    commit(x, 0, 10);
    commit(x, 1, 10);
    power_off(x);
    overwrite_frame(x, 1, 100, "?", 1);
    assert_loss_is_reported(x, 1);
    assert_records(x, 1, 3);
    assert_true(exists(x, FILE_JOURNAL_DAMAGED));
}

static void a_quiet_journal_confirms_its_last_frame(void **state)
{
    struct fixture *x = *state;

    test_env_advance_ms(&x->f.t, 900);
    commit(x, 0, 10);
    test_env_advance_ms(&x->f.t, 100);
    run(x);
    assert_int_equal(x->frames, 2);
    tick(x, 3);
    assert_int_equal(x->frames, 2);
    power_off(x);
    overwrite_frame(x, 0, 100, "?", 1);
    assert_loss_is_reported(x, 1);
}

static void a_removed_journal_ends_the_vouching(void **state)
{
    struct fixture *x = *state;
    char path[1024];

    commit(x, 0, 10);
    power_off(x);
    assert_int_equal(unlink(path_of(x, path, FILE_JOURNAL)), 0);
    assert_loss_is_reported(x, 1);
}

static void an_older_journal_is_not_replayed(void **state)
{
    struct fixture *x = *state;
    char path[1024], aside[1024];

    commit(x, 0, 10);
    assert_int_equal(link(path_of(x, path, FILE_JOURNAL), path_of(x, aside, "copy")), 0);
    power_cycle(x);
    log_manager_allow_journals(x->f.manager);
    commit(x, 0, 10);
    tick(x, 1);
    commit(x, 0, 10);
    power_off(x);
    assert_int_equal(rename(aside, path), 0);
    assert_loss_is_reported(x, 3);
}

static void a_journal_that_is_removed_while_it_is_open_loses_nothing(void **state)
{
    struct fixture *x = *state;
    char path[1024];

    commit(x, 0, 10);
    assert_int_equal(unlink(path_of(x, path, FILE_JOURNAL)), 0);
    tick(x, 1);
    commit(x, 0, 10);
    power_cycle(x);
    assert_records(x, 0, 3);
    assert_true(vouches(x));
}

static void removing_the_marker_too_hides_no_loss(void **state)
{
    struct fixture *x = *state;
    char path[1024];

    commit(x, 0, 10);
    log_manager_on_registered(x->f.manager); /* it rewrites disk-life */
    run(x);
    commit(x, 0, 10);

    int64_t synced_offset = x->logs[0]->recovery_point;

    power_off(x);
    assert_int_equal(unlink(path_of(x, path, FILE_JOURNAL)), 0);
    assert_int_equal(unlink(path_of(x, path, FILE_JOURNAL_MARKER)), 0);
    assert_loss_is_reported(x, synced_offset);
    power_cycle(x);
    assert_true(vouches(x));
}

static void a_shortened_journal_ends_the_vouching(void **state)
{
    struct fixture *x = *state;
    char path[1024];

    commit(x, 0, 10);
    commit(x, 0, 10);
    power_off(x);
    assert_int_equal(truncate(path_of(x, path, FILE_JOURNAL), 2 * FILE_BLOCK_BYTES), 0);
    assert_loss_is_reported(x, 2);
}

static void a_frame_of_another_generation_is_ignored(void **state)
{
    struct fixture *x = *state;
    uint8_t frame[JOURNAL_FRAME_HEADER_BYTES];

    commit(x, 0, 10);
    power_off(x);
    journal_frame_seal(&(struct journal_frame){2, 1000, 1000, sizeof frame}, frame);
    overwrite_frame(x, 5, 0, frame, sizeof frame);
    start(x);
    assert_records(x, 0, 2);
    assert_true(vouches(x));
}

/* As if another program had run on the directory after the crash. */
static void a_replay_overwrites_no_other_batch(void **state)
{
    struct fixture *x = *state;
    char path[1024], aside[1024];

    commit(x, 0, 10);
    power_off(x);
    assert_int_equal(rename(path_of(x, path, FILE_JOURNAL), path_of(x, aside, "aside")), 0);
    start(x);
    commit(x, 0, 500);
    power_off(x);
    assert_int_equal(rename(aside, path), 0);
    start(x);
    assert_records(x, 0, 2);
    assert_true(log_size_bytes(x->logs[0]) > 500);
    assert_true(exists(x, FILE_JOURNAL_DAMAGED));
}

static void a_replay_repairs_its_own_bytes(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 100);

    int64_t size = log_size_bytes(x->logs[0]);

    x->segments[0].synced_size = (uint64_t)size;
    power_off(x);
    log_fixture_flip(&x->f, "00000000000000000000.log", (uint64_t)size - 20);
    start(x);
    assert_records(x, 0, 2);
    assert_true(vouches(x));
}

static size_t count_damaged_runs(struct fixture *x)
{
    char pattern[1024];
    glob_t found = {.gl_pathc = 0};

    (void)glob(path_of(x, pattern, FILE_RUNS_DAMAGED "*.1"), 0, NULL, &found);

    size_t count = found.gl_pathc;

    globfree(&found);
    return count;
}

static void a_purge_erases_damaged_saved_runs(void **state)
{
    struct fixture *x = *state;
    char path[1024];
    struct errmsg why;

    power_off(x);
    path_of(x, path, "orders-1/" FILE_SAVED_RUNS);
    assert_int_equal(file_replace(&x->f.t.env, path, "secret", 6, &why), ERR_NONE);
    start(x);
    assert_false(vouches(x));
    assert_false(exists(x, "orders-1/" FILE_SAVED_RUNS));
    assert_int_equal(count_damaged_runs(x), 1);
    log_manager_erase_journals(x->f.manager, 1);
    tick(x, 1);
    assert_int_equal(count_damaged_runs(x), 0);
}

/* ---- the tools ---- */

/* Replays the journal as `fluxmq repair --yes` does. Returns whether that has found a loss. */
static bool repair_finds_loss(struct fixture *x)
{
    struct verify_report ignored = {.v = NULL};
    struct log_dir_facts facts;
    struct errmsg why;
    FILE *out = tmpfile();

    log_dir_facts_read(&facts, &x->f.t.env, x->f.dir, &ignored);
    assert_int_equal(offline_journal_replay(&x->f.t.env, &facts, out, &why), ERR_NONE);
    log_dir_facts_deinit(&facts);
    verify_report_deinit(&ignored);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(exists(x, FILE_JOURNAL_DAMAGED), !exists(x, FILE_DISK_LIFE));
    return exists(x, FILE_JOURNAL_DAMAGED);
}

static void put_file(struct fixture *x, const char *name, const void *p, size_t size)
{
    char path[1024];
    struct errmsg why;

    assert_int_equal(file_replace(&x->f.t.env, path_of(x, path, name), p, size, &why), ERR_NONE);
}

static void a_repair_checks_that_a_log_reaches_its_last_run(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    power_off(x);
    log_fixture_flip(&x->f, "00000000000000000000.log", x->segments[0].synced_size - 5);
    assert_true(repair_finds_loss(x));
    start(x);
}

/* Release 0.5.0 can leave such a marker. */
static void a_repair_replays_beside_a_marker_of_fluxmq(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    power_off(x);
    put_file(x, FILE_CLEAN_MARKER, CLEAN_MARKER, strlen(CLEAN_MARKER));
    assert_false(repair_finds_loss(x));
    start(x);
    assert_records(x, 0, 2);
}

static void a_repair_replays_nothing_after_kafka(void **state)
{
    static const char marker[] = CLEAN_MARKER_FRONT "7}";
    struct fixture *x = *state;
    struct clean_writer w;

    commit(x, 0, 10);
    power_off(x);
    clean_writer_init(&w);
    clean_writer_finish(&w);
    put_file(x, FILE_CLEAN_STATE, w.ptr, w.size); /* Kafka leaves an old one as it is */
    clean_writer_deinit(&w);
    put_file(x, FILE_CLEAN_MARKER, marker, strlen(marker));
    assert_true(repair_finds_loss(x));
    start(x);
    assert_records(x, 0, 1);
}

/* ---- space ---- */

static void the_journal_is_used_again_and_stays_small(void **state)
{
    struct fixture *x = *state;
    int count = 1500;

    for (int i = 0; i < count; i++)
        commit(x, 0, 30000);
    assert_in_range(x->syncs, 1, count / 50);
    assert_in_range(dir_of(x)->journal.file_bytes, 1, 13 << 20);
    power_cycle(x);
    assert_records(x, 0, count + 1);
    assert_true(vouches(x));
}

/* Neither the journal's upkeep nor a background sync gets a thread. */
static void a_full_journal_stops_no_append_and_no_truncation(void **state)
{
    struct fixture *x = *state;
    struct dir_journal *j = &dir_of(x)->journal;

    commit(x, 1, 10);
    commit(x, 2, 10);
    atomic_store(&j->is_tended, true);
    for (int i = 0; i < 200; i++)
        commit(x, 0, 30000);
    assert_in_range(x->frames, 50, 150);
    assert_int_equal(log_truncate(x->logs[2], 1), ERR_NONE);
    log_sync(x->logs[1]);
    commit(x, 0, 30000);
    commit(x, 0, 30000);
    x->syncs = 0;
    commit(x, 0, 30000);
    assert_int_equal(x->syncs, 0);
    power_cycle(x);
    assert_records(x, 0, 204);
    assert_records(x, 1, 2);
    assert_records(x, 2, 1);
    assert_true(vouches(x));
}

static void an_idle_journal_is_not_written_and_then_removed(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    tick(x, 35);
    x->frames = 0;
    tick(x, 500);
    assert_true(exists(x, FILE_JOURNAL));
    tick(x, 100);
    assert_int_equal(x->frames, 0);
    assert_false(exists(x, FILE_JOURNAL));
    assert_false(exists(x, FILE_JOURNAL_MARKER));
}

static void a_purge_removes_the_journal(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    log_manager_erase_journals(x->f.manager, 1);
    tick(x, 1);
    assert_false(exists(x, FILE_JOURNAL));
    power_cycle(x);
    assert_records(x, 0, 2);
}

static void a_full_disk_takes_the_journals_space(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    x->f.manager->options.reserve_bytes = INT64_MAX;
    tick(x, 2);
    assert_false(exists(x, FILE_JOURNAL));
    assert_int_equal(x->logs[0]->recovery_point, 2);
}

static void a_clean_stop_leaves_no_journal(void **state)
{
    struct fixture *x = *state;

    commit(x, 0, 10);
    let_go_of_logs(x);
    log_fixture_close(&x->f);
    assert_false(exists(x, FILE_JOURNAL));
    assert_false(exists(x, FILE_JOURNAL_MARKER));
    start(x);
    assert_true(log_manager_started_clean(x->f.manager));
    assert_records(x, 0, 2);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(there_is_no_journal_below_the_level, setup_without_journal,
                                        teardown),
        TEST(one_write_commits_all_logs),
        TEST(a_large_append_is_synced_in_place),
        TEST(a_log_that_opts_out_leaves_the_journal_alone),
        TEST(a_run_waits_for_the_sync_before_it),
        TEST(a_new_segment_is_synced_in_place),
        TEST(a_failed_write_is_not_repeated),
        TEST(a_hung_frame_is_a_stall),
        TEST(a_power_failure_loses_no_durable_record),
        TEST(the_journal_stays_until_its_replay_is_synced),
        TEST(a_checkpoint_does_not_vouch_for_the_journal),
        TEST(deleted_records_still_pin_their_frames),
        TEST(a_replay_revives_nothing_that_was_truncated),
        TEST(a_partition_that_returns_gets_none_of_its_old_runs),
        TEST(an_offline_log_takes_its_runs_with_it),
        TEST(a_log_that_is_deleted_in_an_offline_directory_keeps_its_runs),
        TEST(a_deletion_that_cannot_close_the_journal_is_no_loss),
        TEST(an_old_release_file_voids_no_new_run),
        TEST(a_partition_without_its_id_keeps_its_runs),
        TEST(a_torn_frame_is_no_damage),
        TEST(a_missing_frame_ends_the_vouching),
        TEST(a_quiet_journal_confirms_its_last_frame),
        TEST(a_removed_journal_ends_the_vouching),
        TEST(removing_the_marker_too_hides_no_loss),
        TEST(an_older_journal_is_not_replayed),
        TEST(a_journal_that_is_removed_while_it_is_open_loses_nothing),
        TEST(a_shortened_journal_ends_the_vouching),
        TEST(a_frame_of_another_generation_is_ignored),
        TEST(a_replay_overwrites_no_other_batch),
        TEST(a_replay_repairs_its_own_bytes),
        TEST(a_purge_erases_damaged_saved_runs),
        TEST(a_repair_checks_that_a_log_reaches_its_last_run),
        TEST(a_repair_replays_beside_a_marker_of_fluxmq),
        TEST(a_repair_replays_nothing_after_kafka),
        TEST(the_journal_is_used_again_and_stays_small),
        TEST(a_full_journal_stops_no_append_and_no_truncation),
        TEST(an_idle_journal_is_not_written_and_then_removed),
        TEST(a_purge_removes_the_journal),
        TEST(a_full_disk_takes_the_journals_space),
        TEST(a_clean_stop_leaves_no_journal),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
