/* Steady write-back, throttling, and how a busy disk is told from one that hangs. The pool runs
 * only when a test says so: a test that runs no JOB_SYNC has a disk that makes no progress. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/dir/log_manager.h"
#include "storage/os/disk_posix.h"
#include "tests/support/c/log_fixture.h"

#define UNIT              ((uint64_t)4096)
#define PIECE             (WRITE_BACK_PIECE_UNITS * UNIT)
#define IN_SYNC_LIMIT     (512 * UNIT)
#define CATCHING_UP_LIMIT (32 * UNIT)
#define VALUE_BYTES       1000
#define BATCH_BYTES_MAX   1100
#define FILES_MAX         256
#define LOGS_MAX          100
#define SECOND_NS         UINT64_C(1000000000)

/* The disk counts what each call on a .log file has to write. */
struct fixture {
    struct log_fixture f;
    struct file_ops ops;
    struct {
        struct file *file;
        uint64_t written_end;
    } files[FILES_MAX];
    int file_count;
    uint64_t largest_write;
    int64_t latency_ms, piece_ms; /* of a write-back; the second is for the bytes of PIECE */
    bool write_back_fails;
    void (*during_write_back)(struct fixture *x);
    struct log *logs[LOGS_MAX];
    int log_count;
    struct log_room_waiter waiter;
    bool woken;
};

static struct fixture *fixture_of(struct env *env)
{
    return CONTAINER_OF(env, struct fixture, f.t.env);
}

static uint64_t *written_end(struct file *file)
{
    struct fixture *x = fixture_of(file->env);
    int i = x->file_count - 1;

    while (x->files[i].file != file)
        i--;
    return &x->files[i].written_end;
}

static enum err write_until(struct file *file, uint64_t end, struct errmsg *why)
{
    struct fixture *x = fixture_of(file->env);
    uint64_t *written = written_end(file);

    (void)why;
    x->largest_write = MAX(x->largest_write, end - MIN(end, *written));
    *written = MAX(*written, end);
    return ERR_NONE;
}

static enum err sync_whole(struct file *file, struct errmsg *why)
{
    return write_until(file, file_size(file), why);
}

static void begin_sync(struct file *file)
{
    assert_int_equal(sync_whole(file, NULL), ERR_NONE);
}

static enum err write_back(struct file *file, uint64_t offset, uint64_t size, struct errmsg *why)
{
    struct fixture *x = fixture_of(file->env);

    if (x->write_back_fails) {
        errmsg_set(why, "Input/output error");
        return ERR_IO;
    }
    if (x->during_write_back != NULL)
        x->during_write_back(x);
    x->f.t.now_ns += ns_of_ms(x->latency_ms) + ns_of_ms(x->piece_ms) * size / PIECE;
    return write_until(file, offset + size, why);
}

static enum err open_counted(struct env *env, const char *path, unsigned flags, struct file **out,
                             struct errmsg *why)
{
    struct fixture *x = fixture_of(env);
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e != ERR_NONE || strstr(path, ".log") == NULL)
        return e;
    assert_true(x->file_count < FILES_MAX);
    x->files[x->file_count++].file = *out;
    x->ops = *(*out)->ops;
    x->ops.sync = sync_whole;
    x->ops.sync_until = write_until;
    x->ops.sync_begin = begin_sync;
    x->ops.write_back = write_back;
    (*out)->ops = &x->ops;
    return e;
}

static struct log_dir *dir_of(struct fixture *x)
{
    return &x->f.manager->dirs[0];
}

static void open_manager(struct fixture *x)
{
    x->f.t.disk.open = open_counted;
    log_fixture_open(&x->f);
    dir_of(x)->write_back.unit_bytes = UNIT;
}

static int setup(void **state)
{
    struct fixture *x = xcalloc(1, sizeof *x);

    log_fixture_init(&x->f);
    x->f.config.segment_bytes = 1 << 30;
    x->f.t.pool_at_once = false;
    open_manager(x);
    *state = x;
    return 0;
}

static void drop_logs(struct fixture *x)
{
    while (x->log_count > 0)
        log_unref(x->logs[--x->log_count]);
}

static int teardown(void **state)
{
    struct fixture *x = *state;

    drop_logs(x);
    log_fixture_deinit(&x->f);
    free(x);
    return 0;
}

static struct log *add_log(struct fixture *x)
{
    struct log_identity id = {.topic = "more", .topic_id = {{9}}, .partition = x->log_count};
    struct log **l = &x->logs[x->log_count++];
    struct errmsg why;

    assert_int_equal(log_manager_create(x->f.manager, &id, &x->f.config, l, &why), ERR_NONE);
    return *l;
}

static void run_short_jobs(struct fixture *x)
{
    while (test_env_run_job(&x->f.t, JOB_SHORT) || test_env_run_job(&x->f.t, JOB_PROBE))
        ;
}

static void on_room(struct log_room_waiter *w)
{
    CONTAINER_OF(w, struct fixture, waiter)->woken = true;
}

static enum err try_append(struct log *l, bool as_follower)
{
    struct iobuf *b = log_fixture_batch(&(struct batch_spec){.value_bytes = VALUE_BYTES});
    struct log_append_result ignored;
    struct record_batch batch;

    record_batch_patch(iobuf_bytes(b), log_end_offset(l), 0);
    assert_int_equal(record_batch_parse(b->ptr, b->len, &batch), ERR_NONE);

    enum err e = as_follower ? log_append_replicated(l, &batch, b->ptr, 0)
                             : log_append(l, &batch, iobuf_bytes(b), 0, 0, &ignored);

    iobuf_unref(b);
    return e;
}

/* Returns false if the log is throttled. The fixture's waiter then stays with the log. */
static bool append(struct fixture *x, struct log *l, bool as_follower)
{
    enum err e = try_append(l, as_follower);

    if (e == ERR_AGAIN) {
        x->woken = false;
        x->waiter.ready = on_room;
        log_wait_for_room(l, BATCH_BYTES_MAX, &x->waiter);
        run_short_jobs(x);
        if (!x->woken)
            return false;
        e = try_append(l, as_follower);
    }
    assert_int_equal(e, ERR_NONE);
    run_short_jobs(x);
    return true;
}

/* Appends until the log has `bytes` or is throttled, and returns its size. */
static uint64_t fill(struct fixture *x, struct log *l, uint64_t bytes, bool as_follower)
{
    while ((uint64_t)log_size_bytes(l) < bytes && append(x, l, as_follower))
        ;
    return (uint64_t)log_size_bytes(l);
}

static uint64_t unwritten(struct log *l)
{
    uint64_t bytes = 0;

    for (int i = 0; i < l->segment_count; i++)
        bytes += l->segments[i]->size_bytes - *written_end(l->segments[i]->file);
    return bytes;
}

static void pass_ms(struct fixture *x, int64_t ms)
{
    test_env_advance_ms(&x->f.t, ms);
    run_short_jobs(x);
}

/* ---- write-back ---- */

/* WB1: it does not wait for the clock, and it makes nothing durable. */
static void appends_are_written_back_as_they_come(void **state)
{
    struct fixture *x = *state;

    for (int i = 0; i < 300; i++) {
        assert_true(append(x, x->f.log, false));
        (void)test_env_run(&x->f.t);
        assert_true(unwritten(x->f.log) < UNIT);
    }
    assert_int_equal(log_durable_end_offset(x->f.log), 0);
    assert_int_equal(log_write_back_backlog(dir_of(x)), 0);
}

static void many_logs_and_rolled_segments_are_written_back(void **state)
{
    struct fixture *x = *state;

    x->f.config.segment_bytes = 5 * UNIT + 100;
    for (int i = 0; i < 40; i++)
        (void)fill(x, add_log(x), 12 * UNIT, i % 2 == 0);
    (void)test_env_run(&x->f.t);
    for (int i = 0; i < x->log_count; i++)
        assert_true(unwritten(x->logs[i]) < UNIT);
    assert_in_range(x->largest_write, 1, PIECE);
    assert_int_equal(log_write_back_backlog(dir_of(x)), 0);
}

static void append_a_unit(struct fixture *x)
{
    (void)fill(x, x->f.log, (uint64_t)log_size_bytes(x->f.log) + UNIT, false);
}

/* WB1: neither the backlog nor what is appended during the sync goes into one call. */
static void a_sync_of_a_backlog_goes_piece_by_piece(void **state)
{
    struct fixture *x = *state;

    (void)fill(x, x->f.log, 50 * UNIT, false);

    int64_t end = log_end_offset(x->f.log);

    x->during_write_back = append_a_unit;
    log_sync(x->f.log);
    x->during_write_back = NULL;
    assert_int_equal(log_durable_end_offset(x->f.log), end);
    assert_true(unwritten(x->f.log) > 20 * UNIT);
    (void)test_env_run(&x->f.t);
    assert_true(unwritten(x->f.log) < UNIT);
    assert_in_range(x->largest_write, 1, PIECE);
}

static void a_clean_stop_goes_piece_by_piece(void **state)
{
    struct fixture *x = *state;

    (void)fill(x, x->f.log, 50 * UNIT, false);
    (void)fill(x, add_log(x), 50 * UNIT, false);
    drop_logs(x);
    log_fixture_close(&x->f);
    assert_in_range(x->largest_write, 1, PIECE);
    open_manager(x);
    assert_true(log_manager_started_clean(x->f.manager));
}

static enum err expect_nothing_unwritten(struct file *file, struct errmsg *why)
{
    struct fixture *x = fixture_of(file->env);

    (void)why;
    for (int i = 0; i < x->log_count; i++)
        assert_int_equal(unwritten(x->logs[i]), 0);
    drop_logs(x);
    return ERR_NONE;
}

/* No log has a backlog, but together they have much more than a piece. */
static void many_small_logs_are_written_back_before_one_sync_of_all(void **state)
{
    struct fixture *x = *state;
    struct file *lock_file = dir_of(x)->lock_file;

    for (int i = 0; i < 40; i++)
        (void)fill(x, add_log(x), UNIT / 2, false);
    x->f.broken = *lock_file->ops;
    x->f.broken.sync_all = expect_nothing_unwritten;
    lock_file->ops = &x->f.broken;
    log_fixture_close(&x->f);
    assert_int_equal(x->log_count, 0);
}

/* Recovery cannot tell which of the unsynced records were written back. */
static void what_recovery_rewrites_goes_piece_by_piece(void **state)
{
    struct fixture *x = *state;

    (void)fill(x, x->f.log, 50 * UNIT, false);
    log_fixture_crash(&x->f);
    open_manager(x);
    log_sync(x->f.log);
    assert_int_equal(unwritten(x->f.log), 0);
    assert_in_range(x->largest_write, 1, PIECE);
}

/* So what a start after kill -9 has to recover does not grow with the rate. */
static void a_busy_log_is_synced_and_checkpointed_early(void **state)
{
    struct fixture *x = *state;

    (void)fill(x, x->f.log, 140 * UNIT, false);
    (void)test_env_run(&x->f.t);

    int64_t durable = log_durable_end_offset(x->f.log);

    assert_true(durable > 0);
    for (int i = 0; i < 6; i++) {
        test_env_advance_ms(&x->f.t, 1000);
        (void)test_env_run(&x->f.t);
    }
    log_fixture_crash(&x->f);
    open_manager(x);
    assert_int_equal(log_durable_end_offset(x->f.log), durable);
}

/* WB2: the sync that follows would succeed, because the kernel reports an error once. */
static void a_failed_write_back_is_final(void **state)
{
    struct fixture *x = *state;

    (void)fill(x, x->f.log, 10 * UNIT, false);
    x->write_back_fails = true;
    (void)test_env_run(&x->f.t);
    x->write_back_fails = false;
    assert_non_null(log_offline_reason(x->f.log));
    log_sync(x->f.log);
    assert_int_equal(log_durable_end_offset(x->f.log), 0);
    assert_int_equal(log_write_back_backlog(dir_of(x)), 0);
}

/* ---- throttling ---- */

/* WB3 */
static void a_log_that_outruns_the_disk_is_throttled(void **state)
{
    struct fixture *x = *state;
    struct log *quiet = add_log(x);

    assert_in_range(fill(x, x->f.log, 4 * IN_SYNC_LIMIT, false), IN_SYNC_LIMIT,
                    IN_SYNC_LIMIT + 2 * UNIT);
    assert_int_equal(log_write_back_throttled(dir_of(x)), 1);
    assert_true(test_env_run_job(&x->f.t, JOB_SYNC));
    run_short_jobs(x);
    assert_true(x->woken);

    (void)fill(x, x->f.log, 4 * IN_SYNC_LIMIT, false);
    for (int i = 0; i < 5; i++)
        assert_int_equal(try_append(x->f.log, false), ERR_AGAIN);
    list_remove(&x->waiter.node);
    assert_true(fill(x, quiet, UNIT, false) >= UNIT);
    (void)test_env_run(&x->f.t);
    assert_int_equal(log_write_back_throttled(dir_of(x)), 0);
}

/* WB3: a disk that is slow for a while does not stop a partition, but the backlog stays bounded. */
static void a_throttled_log_goes_on_slowly_up_to_twice_the_limit(void **state)
{
    struct fixture *x = *state;
    uint64_t size = fill(x, x->f.log, IN_SYNC_LIMIT, true);

    assert_in_range(size, CATCHING_UP_LIMIT, CATCHING_UP_LIMIT + 2 * UNIT);
    pass_ms(x, 1000);
    for (int i = 0; i < 1000; i++) {
        pass_ms(x, 250);
        if (!x->woken)
            break;

        uint64_t grown = fill(x, x->f.log, IN_SYNC_LIMIT, true);

        assert_in_range(grown - size, 1, BATCH_BYTES_MAX);
        size = grown;
    }
    assert_in_range(size, 2 * CATCHING_UP_LIMIT, 2 * CATCHING_UP_LIMIT + 2 * UNIT);
    (void)test_env_run(&x->f.t);
    assert_true(x->woken);
}

#define BUDGET (48 * UNIT)

static uint64_t small_limit(struct env *env, const char *path)
{
    (void)env, (void)path;
    return BUDGET;
}

static void tick_with_small_limit(struct fixture *x)
{
    x->f.t.disk.dirty_limit = small_limit;
    dir_of(x)->write_back.budget_due_ns = 0;
    log_write_back_tick(dir_of(x), 1, x->logs, (size_t)x->log_count);
}

/* WB6 */
static void a_busy_log_is_throttled_below_the_dirty_limit(void **state)
{
    struct fixture *x = *state;

    tick_with_small_limit(x);
    assert_in_range(fill(x, x->f.log, BUDGET, false), BUDGET / 6, BUDGET / 4);
    list_remove(&x->waiter.node);
    assert_true(append(x, add_log(x), false));
}

/* WB6: no log has a piece, or even an ordinary stride. */
static void many_small_logs_stay_below_the_dirty_limit(void **state)
{
    struct fixture *x = *state;
    uint64_t bytes = 0;

    while (x->log_count < 60)
        assert_true(append(x, add_log(x), false));
    tick_with_small_limit(x);
    for (int i = 0; append(x, x->logs[i % x->log_count], false); i++)
        ;
    for (int i = 0; i < x->log_count; i++)
        bytes += unwritten(x->logs[i]);
    assert_in_range(bytes, BUDGET / 2, BUDGET);
    (void)test_env_run(&x->f.t);
    assert_true(x->woken);
    assert_int_equal(log_write_back_throttled(dir_of(x)), 0);
}

/* Returns the mean size of a write-back, once the size has settled on such a disk. */
static uint64_t piece_on(struct fixture *x, int64_t latency_ms, int64_t piece_ms)
{
    uint64_t bytes = 0;

    x->latency_ms = latency_ms;
    x->piece_ms = piece_ms;
    for (int i = 0; i < 500; i++) {
        while (unwritten(x->f.log) < 4 * PIECE)
            assert_true(append(x, x->f.log, false));
        x->largest_write = x->f.log->write_back.unsynced_bytes = 0;
        assert_true(test_env_run_job(&x->f.t, JOB_SYNC));
        bytes += i >= 250 ? x->largest_write : 0;
    }
    return bytes / 250;
}

static void a_piece_shrinks_only_if_that_makes_it_quicker(void **state)
{
    struct fixture *x = *state;

    assert_in_range(piece_on(x, 4, 560), PIECE / 9, PIECE / 7);
    assert_in_range(piece_on(x, 300, 30), PIECE * 9 / 10, PIECE);
    assert_in_range(piece_on(x, 4, 300), PIECE / 5, PIECE / 3);
    assert_int_equal(piece_on(x, 1, 60), PIECE);
}

static void a_deleted_log_wakes_its_throttled_waiters(void **state)
{
    struct fixture *x = *state;
    struct log *l = add_log(x);

    (void)fill(x, l, IN_SYNC_LIMIT, true);
    assert_false(x->woken);
    log_manager_delete(x->f.manager, l);
    run_short_jobs(x);
    assert_true(x->woken);
    (void)test_env_run(&x->f.t);
    assert_int_equal(log_write_back_backlog(dir_of(x)), 0);
    assert_int_equal(log_write_back_throttled(dir_of(x)), 0);
}

/* WB4: however many replicas catch up, a follower in the ISR keeps most of the disk. */
static void replicas_that_catch_up_get_a_quarter_of_the_disk(void **state)
{
    struct fixture *x = *state;
    uint64_t theirs = 0;

    for (int i = 0; i < 8; i++)
        (void)fill(x, add_log(x), 4 * UNIT, true);
    log_set_in_sync(x->f.log, true, false);
    assert_true(fill(x, x->f.log, 100 * UNIT, true) >= 100 * UNIT);
    for (int i = 0; i < 4; i++) /* the first turns are those of the queue that it began in */
        assert_true(test_env_run_job(&x->f.t, JOB_SYNC));

    uint64_t before = unwritten(x->f.log);

    for (int i = 0; i < x->log_count; i++)
        theirs += unwritten(x->logs[i]);
    for (int i = 0; i < 16; i++)
        assert_true(test_env_run_job(&x->f.t, JOB_SYNC));
    for (int i = 0; i < x->log_count; i++)
        theirs -= unwritten(x->logs[i]);
    assert_int_equal(before - unwritten(x->f.log), 12 * PIECE);
    assert_int_equal(theirs, 4 * PIECE);
}

/* ---- health ---- */

/* H9: the probe shows that the disk works, until one operation has taken too long all the same. */
static void an_old_operation_on_a_working_disk_is_no_stall(void **state)
{
    struct fixture *x = *state;
    char path[LOG_PATH_MAX];
    struct errmsg why;
    int slot = log_dir_io_begin(dir_of(x));

    for (uint64_t s = 1; s <= 30; s++) {
        test_env_advance_ms(&x->f.t, 1000);
        assert_in_range(log_manager_disk_stall_ns(x->f.manager), 1, SECOND_NS);
        assert_int_equal(log_manager_oldest_io_ns(x->f.manager), s * SECOND_NS);
        run_short_jobs(x);
    }
    pass_ms(x, 1000);
    assert_int_equal(log_manager_disk_stall_ns(x->f.manager), 31 * SECOND_NS);
    log_dir_io_end(dir_of(x), slot);
    assert_int_equal(log_manager_disk_stall_ns(x->f.manager), 0);
    assert_true(log_dir_path(dir_of(x), FILE_PROBE, path));
    assert_int_equal(disk_unlink(&x->f.t.env, path, &why), ERR_NOT_FOUND);
}

/* H9: the probe hangs too. Operations that end without a sync prove nothing. */
static void a_disk_that_completes_no_sync_is_stalled(void **state)
{
    struct fixture *x = *state;

    (void)fill(x, x->f.log, 50 * UNIT, false);
    pass_ms(x, 5000); /* an idle disk is not stalled, however long ago its last sync was */

    int slot = log_dir_io_begin(dir_of(x));

    for (uint64_t s = 1; s <= 4; s++) {
        test_env_advance_ms(&x->f.t, 1000);
        assert_true(test_env_run_job(&x->f.t, JOB_SYNC)); /* a write-back */
        assert_int_equal(log_manager_disk_stall_ns(x->f.manager), s * SECOND_NS);
    }
    log_sync(x->f.log);
    assert_int_equal(log_manager_disk_stall_ns(x->f.manager), 0);
    log_dir_io_end(dir_of(x), slot);
}

static void fill_slowly(struct fixture *x, uint64_t bytes)
{
    while ((uint64_t)log_size_bytes(x->f.log) < bytes) {
        test_env_advance_ms(&x->f.t, 10);
        assert_true(append(x, x->f.log, false));
    }
}

/* Lets the node notice an operation that hangs, and returns its slot. No probe succeeds. */
static int stall(struct fixture *x)
{
    int slot = log_dir_io_begin(dir_of(x));

    dir_of(x)->write_back.unit_bytes = WRITE_BACK_UNIT_BYTES;
    dir_of(x)->probing = true;
    test_env_advance_ms(&x->f.t, 200);
    return slot;
}

static void end_stall(struct fixture *x, int slot)
{
    log_dir_io_end(dir_of(x), slot);
    dir_of(x)->probing = false;
}

/* U6. No further append is needed to resume the write-back. */
static void a_slow_log_is_not_written_back_to_a_stalled_disk(void **state)
{
    struct fixture *x = *state;
    int slot = stall(x);

    fill_slowly(x, WRITE_BACK_UNIT_BYTES / 4);
    (void)test_env_run(&x->f.t);

    uint64_t backlog_in_stall = log_write_back_backlog(dir_of(x));

    end_stall(x, slot);
    pass_ms(x, 1000);
    (void)test_env_run(&x->f.t);
    assert_int_equal(backlog_in_stall, WRITE_BACK_UNIT_BYTES / 4);
    assert_int_equal(log_write_back_backlog(dir_of(x)), 0);
    assert_int_equal(log_durable_end_offset(x->f.log), 0);
}

/* WB5, with the real unit. The clock moves, so that the logs are slow. */
static void partitions_that_grow_together_are_written_back_in_turn(void **state)
{
    struct fixture *x = *state;
    const uint64_t stride = WRITE_BACK_UNIT_BYTES / 8;
    uint64_t written = 0;

    dir_of(x)->write_back.unit_bytes = WRITE_BACK_UNIT_BYTES;
    while (x->log_count < 16)
        (void)add_log(x);
    for (uint64_t size = 0; size < 2 * stride; size += VALUE_BYTES) {
        test_env_advance_ms(&x->f.t, 10);
        for (int i = 0; i < x->log_count; i++)
            assert_true(append(x, x->logs[i], false));
        assert_true(log_write_back_backlog(dir_of(x)) <= stride);
        written += log_write_back_backlog(dir_of(x));
        while (test_env_run_job(&x->f.t, JOB_SYNC))
            ;
    }
    assert_true(written >= 16 * stride);
}

/* WB5. Each write-back wakes a thread, so it takes seconds of records, and only one job. */
static void a_stride_grows_with_the_rate(void **state)
{
    struct fixture *x = *state;
    int jobs = 0;

    dir_of(x)->write_back.unit_bytes = WRITE_BACK_UNIT_BYTES;
    for (uint64_t size = 0; size < 3 * WRITE_BACK_UNIT_BYTES; size += VALUE_BYTES) {
        x->f.t.now_ns += ns_of_ms(3);
        assert_true(append(x, x->f.log, false));
        while (test_env_run_job(&x->f.t, JOB_SYNC))
            jobs += size >= WRITE_BACK_UNIT_BYTES;
    }
    assert_int_equal(x->largest_write, WRITE_BACK_UNIT_BYTES / 2);
    assert_int_equal(jobs, 4);
}

static void many_logs_take_turns_in_their_background_syncs(void **state)
{
    struct fixture *x = *state;
    int before = 0;

    while (x->log_count < 45)
        assert_true(append(x, add_log(x), false));
    (void)test_env_run(&x->f.t);
    for (int second = 0; second < 17; second++) {
        int synced = 0;

        test_env_advance_ms(&x->f.t, 1000);
        (void)test_env_run(&x->f.t);
        for (int i = 0; i < x->log_count; i++)
            synced += log_durable_end_offset(x->logs[i]) == 1;
        assert_true(synced - before <= 6);
        before = synced;
    }
    assert_int_equal(before, 45);
}

static int waiting_sync_jobs(struct fixture *x)
{
    int count = 0;

    list_for_each (n, &x->f.t.jobs[JOB_SYNC])
        count++;
    return count;
}

static void run_pieces(struct fixture *x, int count)
{
    for (int i = 0; i < count; i++)
        assert_true(test_env_run_job(&x->f.t, JOB_SYNC));
}

static void a_quick_disk_gets_more_jobs_until_it_slows_down(void **state)
{
    struct fixture *x = *state;

    dir_of(x)->write_back.jobs_max = 4;
    x->latency_ms = 2;
    for (int i = 0; i < 10; i++)
        (void)fill(x, add_log(x), 16 * PIECE, false);
    assert_int_equal(waiting_sync_jobs(x), 2);
    run_pieces(x, 100);
    assert_int_equal(waiting_sync_jobs(x), 4);
    x->latency_ms = 200;
    run_pieces(x, 4);
    assert_int_equal(waiting_sync_jobs(x), 2);
    (void)test_env_run(&x->f.t);
    assert_int_equal(log_write_back_backlog(dir_of(x)), 0);
    assert_int_equal(dir_of(x)->write_back.busy_jobs, 0);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(appends_are_written_back_as_they_come),
        TEST(a_quick_disk_gets_more_jobs_until_it_slows_down),
        TEST(many_logs_and_rolled_segments_are_written_back),
        TEST(a_sync_of_a_backlog_goes_piece_by_piece),
        TEST(a_clean_stop_goes_piece_by_piece),
        TEST(many_small_logs_are_written_back_before_one_sync_of_all),
        TEST(what_recovery_rewrites_goes_piece_by_piece),
        TEST(a_busy_log_is_synced_and_checkpointed_early),
        TEST(a_failed_write_back_is_final),
        TEST(a_log_that_outruns_the_disk_is_throttled),
        TEST(a_throttled_log_goes_on_slowly_up_to_twice_the_limit),
        TEST(a_busy_log_is_throttled_below_the_dirty_limit),
        TEST(many_small_logs_stay_below_the_dirty_limit),
        TEST(a_piece_shrinks_only_if_that_makes_it_quicker),
        TEST(a_deleted_log_wakes_its_throttled_waiters),
        TEST(replicas_that_catch_up_get_a_quarter_of_the_disk),
        TEST(an_old_operation_on_a_working_disk_is_no_stall),
        TEST(a_disk_that_completes_no_sync_is_stalled),
        TEST(a_slow_log_is_not_written_back_to_a_stalled_disk),
        TEST(partitions_that_grow_together_are_written_back_in_turn),
        TEST(a_stride_grows_with_the_rate),
        TEST(many_logs_take_turns_in_their_background_syncs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
