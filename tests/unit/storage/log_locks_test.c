/* Appends go on while background work syncs (U1 to U3), and never block on an allocation (U4).
 *
 * Each sync is held until two appends have completed, of which one needs a roll and one needs
 * preallocation. They run on the thread of the sync, so a lock that they would wait for is found at
 * once.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/cleaner_fixture.h"

#define BATCH_BYTES 100000

static struct cleaner_fixture *holding; /* NULL: syncs are not held */
static bool holds_trims;                /* they then count as syncs */
static int held_syncs, blocking_syncs;
static int64_t next_start; /* the next held sync moves the log start offset there, unless it is 0 */
static struct file_ops file_ops;
static const struct file_ops *real_file_ops;

static void on_room(struct log_room_waiter *w)
{
    list_node_init(&w->node);
}

/* Only the threads that serve appends run meanwhile. */
static void append(struct log_fixture *f)
{
    struct iobuf *buf = log_fixture_batch(&(struct batch_spec){.value_bytes = BATCH_BYTES});
    struct log_room_waiter w = {.ready = on_room};
    struct log_append_result result;
    struct record_batch b;
    enum err e;

    assert_int_equal(record_batch_parse(buf->ptr, buf->len, &b), ERR_NONE);
    while ((e = log_append(f->log, &b, iobuf_bytes(buf), 0, f->t.unix_ms, &result)) == ERR_AGAIN) {
        log_wait_for_room(f->log, buf->len, &w);
        assert_true(test_env_run_job(&f->t, JOB_SHORT));
    }
    assert_int_equal(e, ERR_NONE);
    iobuf_unref(buf);
}

static void hold_sync(void)
{
    struct cleaner_fixture *c = holding;

    if (c == NULL)
        return;
    if (c->f.log->structure.state != 0) {
        blocking_syncs++;
        return;
    }
    holding = NULL;
    c->f.log->roll_wanted = true;
    append(&c->f);
    append(&c->f);
    assert_int_equal(log_advance_start(c->f.log, next_start), ERR_NONE);
    next_start = 0;
    held_syncs++;
    holding = c;
}

static enum err sync_file(struct file *f, struct errmsg *why)
{
    hold_sync();
    return real_file_ops->sync(f, why);
}

static enum err trim_file(struct file *f, struct errmsg *why)
{
    hold_sync();
    return real_file_ops->trim(f, why);
}

static enum err sync_directory(struct env *env, const char *path, struct errmsg *why)
{
    hold_sync();
    return disk_posix_ops.dir_sync(env, path, why);
}

static enum err open_file(struct env *env, const char *path, unsigned flags, struct file **out,
                          struct errmsg *why)
{
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e == ERR_NONE) {
        real_file_ops = (*out)->ops;
        file_ops = *real_file_ops;
        file_ops.sync = sync_file;
        file_ops.trim = holds_trims ? trim_file : file_ops.trim;
        (*out)->ops = &file_ops;
    }
    return e;
}

/* Writes two rolled segments, and holds all syncs from then on. */
static void begin(struct cleaner_fixture *c)
{
    c->f.t.disk.open = open_file;
    c->f.t.disk.dir_sync = sync_directory;
    cleaner_fixture_put(c, "a=1", .producer_id = 7);
    cleaner_fixture_roll(c);
    cleaner_fixture_put(c, "a=2", .producer_id = 7, .sequence = 1);
    cleaner_fixture_roll(c);
    c->f.t.pool_at_once = false;
    held_syncs = blocking_syncs = 0;
    holding = c;
}

/* The appended records begin at `offset`, and must survive a crash. */
static void end(struct cleaner_fixture *c, int syncs_least, int64_t offset)
{
    holding = NULL;
    holds_trims = false;
    c->f.t.pool_at_once = true;
    (void)test_env_run(&c->f.t);
    assert_int_equal(blocking_syncs, 0);
    assert_true(held_syncs >= syncs_least);
    log_fixture_crash(&c->f);
    log_fixture_open(&c->f);
    assert_int_equal(log_fixture_read(&c->f, offset, INT64_MAX, 1 << 20), 2 * held_syncs);
}

static void appends_pass_the_cleaners_syncs(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
    end(c, 14, 2);
    assert_int_equal(log_cleaned_offset(c->f.log), 2);
    assert_int_equal(c->f.log->segments[0]->next_offset, 2);
}

static void appends_pass_the_syncs_of_retention(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    c->f.config.cleanup_delete = true;
    c->f.config.retention_bytes = 0;
    log_configure(c->f.log, &c->f.config);
    assert_int_equal(log_maintain(c->f.log, 2, c->f.t.unix_ms), 2);
    end(c, 3, 2);
}

static void appends_pass_the_syncs_of_delete_records(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    assert_int_equal(log_advance_start(c->f.log, 2), ERR_NONE);
    (void)test_env_run(&c->f.t);
    end(c, 3, 2);
    assert_int_equal(log_start_offset(c->f.log), 2);
}

static void appends_pass_the_sync_of_names_and_epochs(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    log_sync(c->f.log);
    assert_int_equal(log_durable_end_offset(c->f.log), 2);
    end(c, 5, 2);
}

/* Otherwise a replica never stores its log start offset while deletions are faster than syncs. */
static void a_deletion_during_a_sync_does_not_void_the_earlier_one(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    holding = NULL;
    for (int i = 0; i < 3; i++)
        append(&c->f);
    assert_int_equal(log_advance_start(c->f.log, 3), ERR_NONE);
    assert_int_equal(log_maintain(c->f.log, 3, c->f.t.unix_ms), 2);
    next_start = 4;
    holding = c;
    log_sync(c->f.log);
    holding = NULL;
    assert_int_equal(log_start_offset(c->f.log), 4);
    assert_true(log_save_start(c->f.log, 3));
    assert_int_equal(log_kept_start_offset(c->f.log), 3);
    end(c, 1, 5);
    assert_true(log_start_offset(c->f.log) >= 3);
}

static void roll_after_an_abort(struct cleaner_fixture *c)
{
    cleaner_fixture_put(c, "b=1", .producer_id = 8, .attributes = RECORD_BATCH_TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 8, false);
    cleaner_fixture_roll(c);
}

static void appends_pass_the_sync_of_aborted_transactions(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    roll_after_an_abort(c);
    (void)test_env_run(&c->f.t);
    assert_true(log_fixture_exists(&c->f, "00000000000000000004.snapshot"));
    end(c, 2, 4);
}

static void a_deferred_snapshot_does_not_outlive_a_truncation(void **state)
{
    struct cleaner_fixture *c = *state;

    begin(c);
    holding = NULL;
    roll_after_an_abort(c);
    assert_int_equal(log_truncate(c->f.log, 2), ERR_NONE);
    (void)test_env_run(&c->f.t);
    assert_false(log_fixture_exists(&c->f, "00000000000000000004.snapshot"));
    end(c, 0, 2);
}

static uint64_t allocated_bytes(struct log_fixture *f, const char *name)
{
    char path[1024];
    struct stat status;

    assert_int_equal(stat(log_fixture_path(f, path, name), &status), 0);
    return (uint64_t)status.st_blocks * 512;
}

#define THIRD_SEGMENT "00000000000000000002.log"

/* Leaves the third segment with one small record, and its trim to a job that has not run. */
static void roll_with_preallocation(struct cleaner_fixture *c)
{
    struct log_room_waiter w = {.ready = on_room};

    begin(c);
    c->f.t.pool_at_once = holds_trims = true;
    holding = NULL;
    assert_int_equal(log_fixture_append(&c->f, .records = 1), ERR_NONE);
    (void)test_env_run(&c->f.t);
    c->f.t.pool_at_once = false;
    file_ops.trim = trim_file; /* for the files that are open */
    holding = c;
    c->f.log->roll_wanted = true;
    log_wait_for_room(c->f.log, 1, &w);
    assert_true(test_env_run_job(&c->f.t, JOB_SHORT));
    assert_int_equal(log_segment_count(c->f.log), 4);
    assert_int_equal(blocking_syncs, 0);
    assert_true(allocated_bytes(&c->f, THIRD_SEGMENT) >= STEP_BYTES_MIN);
}

/* U7 */
static void appends_pass_the_trim_of_a_rolled_segment(void **state)
{
    struct cleaner_fixture *c = *state;

    roll_with_preallocation(c);
    assert_true(c->f.log->preallocated_bytes > STEP_BYTES_MIN); /* of both segments */
    assert_true(test_env_run_job(&c->f.t, JOB_LONG));
    assert_true(allocated_bytes(&c->f, THIRD_SEGMENT) < STEP_BYTES_MIN);
    end(c, 1, 3);
}

/* SP3: no append is refused while a rolled segment still holds preallocation. */
static void a_lack_of_space_trims_a_rolled_segment_at_once(void **state)
{
    struct cleaner_fixture *c = *state;

    roll_with_preallocation(c);
    holding = NULL;
    (void)log_tick(c->f.log, true, false, 30000, false);
    assert_true(test_env_run_job(&c->f.t, JOB_SHORT));
    assert_true(allocated_bytes(&c->f, THIRD_SEGMENT) < STEP_BYTES_MIN);
    assert_int_equal(c->f.log->preallocated_bytes, 0);
    end(c, 0, 3);
}

static void a_late_trim_spares_a_segment_that_is_active_again(void **state)
{
    struct cleaner_fixture *c = *state;

    roll_with_preallocation(c);
    holding = NULL;
    append(&c->f);
    assert_int_equal(log_truncate(c->f.log, 3), ERR_NONE);
    append(&c->f);
    append(&c->f);
    held_syncs = 1; /* end() expects two records for each */
    end(c, 1, 3);
}

static struct log_fixture *extended;
static struct log_room_waiter held_append = {.ready = on_room};
/* A failed assertion inside a file's call would leave the log locked, so they only take notes. */
static struct {
    bool allocated, had_room, waited, wanted_more, was_woken, appended;
} seen;

static enum err try_small_append(struct log_fixture *f)
{
    struct iobuf *buf = log_fixture_batch(&(struct batch_spec){.value_bytes = 1000});
    struct log_append_result result;
    struct record_batch b;

    assert_int_equal(record_batch_parse(buf->ptr, buf->len, &b), ERR_NONE);

    enum err e = log_append(f->log, &b, iobuf_bytes(buf), 0, f->t.unix_ms, &result);

    iobuf_unref(buf);
    return e;
}

static enum err append_during_allocation(struct file *f, uint64_t end, struct errmsg *why)
{
    seen.had_room = file_ready_end(f) - file_size(f) > 2000;
    seen.waited = try_small_append(extended) == ERR_AGAIN;
    log_wait_for_room(extended->log, 2000, &held_append);
    seen.wanted_more = (extended->log->work & LOG_WORK_ROOM) != 0;
    seen.allocated = true;
    return real_file_ops->ready(f, end, why);
}

static void append_during_population(struct file *f)
{
    seen.was_woken = list_empty(&extended->log->waiters);
    seen.appended = try_small_append(extended) == ERR_NONE;
    real_file_ops->populate(f);
}

static void an_append_waits_for_an_allocation_but_not_for_its_pages(void **state)
{
    struct cleaner_fixture *c = *state;

    extended = &c->f;
    c->f.config.segment_bytes = 1 << 30;
    log_configure(c->f.log, &c->f.config);
    for (int i = 0; i < 100; i++)
        assert_int_equal(log_fixture_append(&c->f, .value_bytes = 1000), ERR_NONE);
    (void)test_env_run(&c->f.t);
    c->f.t.pool_at_once = false;

    struct file *file = log_active(c->f.log)->file;

    real_file_ops = file->ops;
    file_ops = *real_file_ops;
    file_ops.ready = append_during_allocation;
    file_ops.populate = append_during_population;
    file->ops = &file_ops;
    while (!seen.allocated) {
        assert_int_equal(try_small_append(&c->f), ERR_NONE);
        (void)test_env_run_job(&c->f.t, JOB_SHORT);
    }
    file->ops = real_file_ops;
    c->f.t.pool_at_once = true;
    assert_true(seen.had_room && seen.waited && !seen.wanted_more);
    assert_true(seen.was_woken && seen.appended);
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(appends_pass_the_cleaners_syncs),
        TEST(appends_pass_the_syncs_of_retention),
        TEST(appends_pass_the_syncs_of_delete_records),
        TEST(appends_pass_the_sync_of_names_and_epochs),
        TEST(a_deletion_during_a_sync_does_not_void_the_earlier_one),
        TEST(appends_pass_the_sync_of_aborted_transactions),
        TEST(a_deferred_snapshot_does_not_outlive_a_truncation),
        TEST(appends_pass_the_trim_of_a_rolled_segment),
        TEST(a_lack_of_space_trims_a_rolled_segment_at_once),
        TEST(a_late_trim_spares_a_segment_that_is_active_again),
        TEST(an_append_waits_for_an_allocation_but_not_for_its_pages),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
