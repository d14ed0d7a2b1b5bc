/* The log: append, read, roll, durability, producers, trimming, timestamps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/os/disk_posix.h"
#include "storage/log/log_internal.h"
#include "tests/support/c/log_fixture.h"

static int setup(void **state)
{
    struct log_fixture *f = xcalloc(1, sizeof *f);

    log_fixture_init(f);
    log_fixture_open(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    log_fixture_deinit(*state);
    free(*state);
    return 0;
}

/* Offsets are dense and what was appended can be read, from any offset, across segments. */
static void appends_are_read_back(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++) {
        struct log_append_result r;

        assert_int_equal(log_fixture_append_spec(f, (struct batch_spec){.records = 1 + i % 3}, &r),
                         ERR_NONE);
        assert_int_equal(r.last_offset - r.base_offset, i % 3);
    }
    assert_int_equal(log_end_offset(f->log), 600);
    assert_true(log_segment_count(f->log) > 2);
    for (int64_t offset = 0; offset < 600; offset += 7) {
        int64_t first = log_fixture_read(f, offset, INT64_MAX, 1000);

        assert_in_range(first, 600 - offset, 602 - offset); /* whole batches */
    }
    assert_int_equal(log_fixture_read(f, 600, INT64_MAX, 1000), 0);
    assert_int_equal(log_fixture_read(f, 601, INT64_MAX, 1000), -ERR_OFFSET_OUT_OF_RANGE);
}

/* No batch that reaches the limit is returned. */
static void reads_end_below_the_limit(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 50; i++)
        assert_int_equal(log_fixture_append(f, .records = 2), ERR_NONE);
    for (int64_t limit = 0; limit <= 100; limit++)
        assert_int_equal(log_fixture_read(f, 0, limit, 1 << 20), limit / 2 * 2);
}

/* KIP-74: the first batch comes whole, however small the limit; without it, nothing. */
static void first_batch_is_whole(void **state)
{
    struct log_fixture *f = *state;
    struct log_read_result r;
    struct log_read_options o = {.offset_limit = INT64_MAX, .bytes_max = 10, .at_least_one = true};

    assert_int_equal(log_fixture_append(f, .value_bytes = 500), ERR_NONE);
    assert_int_equal(log_fixture_append(f, .value_bytes = 500), ERR_NONE);
    assert_int_equal(log_read(f->log, &o, &r), ERR_NONE);
    assert_in_range(r.bytes, 500, 700);
    ioqueue_deinit(&r.data);
    o.at_least_one = false;
    assert_int_equal(log_read(f->log, &o, &r), ERR_NONE);
    assert_int_equal(r.bytes, 0);
    ioqueue_deinit(&r.data);
}

/* A read says whether it stopped for want of records, or before: at bytes_max, or where its segment
 * ends. */
static void reads_say_that_there_is_more(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 10), ERR_NONE);

    int64_t second = f->log->segments[1]->base_offset;
    const struct {
        int64_t offset, limit;
        size_t bytes_max;
        bool more;
    } reads[] = {
        {0, 10, 1 << 20, false},
        {0, 10, 200, true},
        {0, 10, 1, true}, /* not even one batch */
        {0, second, 1 << 20, false},
        {0, second + 1, 1 << 20, true},
        {299, 300, 1 << 20, false},
    };

    for (size_t i = 0; i < ARRAY_COUNT(reads); i++) {
        const struct log_read_options o = {.offset = reads[i].offset,
                                           .offset_limit = reads[i].limit,
                                           .bytes_max = reads[i].bytes_max};
        struct log_read_result r;

        assert_int_equal(log_read(f->log, &o, &r), ERR_NONE);
        assert_int_equal(r.more, reads[i].more);
        ioqueue_deinit(&r.data);
    }
}

/* What is preallocated is not log size; a roll and a clean stop give it back. */
static void room_is_given_back(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 200; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);

    int64_t size = log_size_bytes(f->log);
    uint64_t first = (uint64_t)f->log->segments[0]->size_bytes;

    assert_int_equal(log_fixture_file_size(f, "00000000000000000000.log"), first);
    log_fixture_close(f);
    log_fixture_open(f);
    assert_int_equal(log_size_bytes(f->log), size);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 4096), 200);
}

/* Thirty seconds of silence: synced, room given back, no descriptor left; writing goes on. */
static void silence_puts_a_log_to_rest(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_non_null(log_active(f->log)->file);
    for (int i = 0; i < 40; i++) {
        test_env_advance_ms(&f->t, 1000);
        (void)test_env_run(&f->t);
    }
    assert_null(log_active(f->log)->file);
    assert_int_equal(log_durable_end_offset(f->log), 1);
    assert_false(list_linked(&f->log->active_node));
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 4096), 2);
}

/* S3: the durable end follows a sync, not an append; the observer hears of it. */
static void count_durable(void *ctx, struct log *l)
{
    (void)l;
    (*(int *)ctx)++;
}

static void durable_end_follows_sync(void **state)
{
    struct log_fixture *f = *state;
    int heard = 0;

    log_observe(f->log, &(struct log_observer){.on_durable = count_durable, .ctx = &heard});
    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);
    assert_int_equal(log_durable_end_offset(f->log), 0);
    log_request_sync(f->log);
    (void)test_env_run(&f->t);
    assert_int_equal(log_durable_end_offset(f->log), 3);
    assert_int_equal(heard, 1);
}

static enum err broken_sync(struct file *f, struct errmsg *why)
{
    (void)f;
    errmsg_set(why, "Input/output error");
    return ERR_IO;
}

static void count_offline(void *ctx, struct log *l, const char *why)
{
    (void)l;
    assert_non_null(strstr(why, "Input/output error"));
    (*(int *)ctx)++;
}

/* A failed fsync is final: the log is offline, the recovery point stays. */
static void failed_sync_takes_the_log_offline(void **state)
{
    struct log_fixture *f = *state;
    int heard = 0;

    log_observe(f->log, &(struct log_observer){.on_offline = count_offline, .ctx = &heard});
    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);

    struct file *file = log_active(f->log)->file;

    f->broken = *file->ops;
    f->broken.sync = broken_sync;
    file->ops = &f->broken;
    log_request_sync(f->log);
    (void)test_env_run(&f->t);
    assert_int_equal(heard, 1);
    assert_int_equal(log_durable_end_offset(f->log), 0);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 100), -ERR_KAFKA_STORAGE_ERROR);
}

static enum err full_ready(struct file *f, uint64_t end, struct errmsg *why)
{
    (void)f;
    (void)end;
    errmsg_set(why, "No space left on device");
    return ERR_NO_SPACE;
}

/* P10: a full disk refuses appends, reads go on, and writing resumes by itself. */
static void full_disk_refuses_and_resumes(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 3), ERR_NONE);

    struct file *file = log_active(f->log)->file;
    const struct file_ops *whole = file->ops;
    enum err e = ERR_NONE;

    f->broken = *whole;
    f->broken.ready = full_ready;
    file->ops = &f->broken;
    f->config.segment_bytes = 1 << 30; /* a roll would find room in its new file */
    log_configure(f->log, &f->config);
    for (int i = 0; i < 1000 && e == ERR_NONE; i++)
        e = log_fixture_append(f, .value_bytes = 3000);
    assert_int_equal(e, ERR_KAFKA_STORAGE_ERROR);
    assert_null(log_offline_reason(f->log));
    assert_true(log_fixture_read(f, 0, INT64_MAX, 4096) > 3);
    file->ops = whole;
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(log_fixture_append(f, .value_bytes = 3000), ERR_NONE);
}

static enum err none_to_hold(struct env *env, const char *path, unsigned flags, struct file **out,
                             struct errmsg *why)
{
    if ((flags & FILE_HELD) == 0)
        return disk_posix_ops.open(env, path, flags, out, why);
    errmsg_set(why, "%s: too many files are open", path);
    return ERR_NO_DESCRIPTORS;
}

static void pass_seconds(struct log_fixture *f, int seconds)
{
    for (int i = 0; i < seconds; i++) {
        test_env_advance_ms(&f->t, 1000);
        (void)test_env_run(&f->t);
    }
}

/* No descriptor to be had: refused like a full disk, nothing goes offline, and it passes. */
static void too_many_open_files_refuse_and_resume(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    pass_seconds(f, 40);
    assert_null(log_active(f->log)->file);
    f->t.disk.open = none_to_hold;
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 4096), -ERR_KAFKA_STORAGE_ERROR);
    assert_null(log_offline_reason(f->log));
    assert_null(atomic_load(&f->log->dir->offline));
    f->t.disk.open = disk_posix_ops.open;
    pass_seconds(f, 1);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 4096), 2);
}

/* A cut that has begun is ended with the last descriptors: the producers must be learned anew, from
 * a segment that is closed where a snapshot is missing. */
static void a_cut_outlasts_too_many_open_files(void **state)
{
    struct log_fixture *f = *state;
    char path[1024], name[SEGMENT_NAME_SIZE];

    while (log_segment_count(f->log) < 3)
        assert_int_equal(log_fixture_append(f, .value_bytes = 1000), ERR_NONE);
    pass_seconds(f, 40);

    int64_t end = f->log->segments[1]->base_offset;

    segment_file_name(end, ".snapshot", name);
    assert_int_equal(unlink(log_fixture_path(f, path, name)), 0);
    f->t.disk.open = none_to_hold;
    assert_int_equal(log_truncate(f->log, end), ERR_NONE);
    f->t.disk.open = disk_posix_ops.open;
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 4096), end);
}

static enum err none_to_open(struct env *env, const char *path, unsigned flags, struct file **out,
                             struct errmsg *why)
{
    (void)env;
    (void)flags;
    (void)out;
    errmsg_set(why, "%s: too many files are open", path);
    return ERR_NO_DESCRIPTORS;
}

static enum err none_to_sync(struct env *env, const char *path, struct errmsg *why)
{
    return none_to_open(env, path, 0, NULL, why);
}

/* Nor does anything go offline where not even a checkpoint or a sync of names has one; both are
 * made up for, and until then nothing counts as durable (S3). */
static void syncs_and_checkpoints_outlast_a_lack_of_descriptors(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    f->t.disk.open = none_to_open;
    f->t.disk.dir_sync = none_to_sync;
    pass_seconds(f, 61);
    assert_null(log_offline_reason(f->log));
    assert_null(atomic_load(&f->log->dir->offline));
    assert_int_equal(log_durable_end_offset(f->log), 0);
    f->t.disk = disk_posix_ops;
    pass_seconds(f, 2);
    assert_int_equal(log_durable_end_offset(f->log), 1);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
}

/* Where descriptors are short, a log that is not in use is synced and closed within seconds. */
static void crowded_logs_rest_soon(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    pass_seconds(f, 1); /* it was in use until now */
    log_dir_crowded(f->log->dir);
    pass_seconds(f, 3);
    assert_null(log_active(f->log)->file);
    assert_int_equal(log_durable_end_offset(f->log), 1);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
}

/* ---- producers ---- */

/* P5: each of the last five batches is known; its retry is answered with its offsets. */
static void retries_are_duplicates(void **state)
{
    struct log_fixture *f = *state;
    struct log_append_result r;

    for (int i = 0; i < 6; i++)
        assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = i * 2),
                         ERR_NONE);
    for (int i = 1; i < 6; i++) {
        assert_int_equal(
            log_fixture_append_spec(
                f, (struct batch_spec){.records = 2, .producer_id = 7, .sequence = i * 2}, &r),
            ERR_NONE);
        assert_true(r.duplicate);
        assert_int_equal(r.base_offset, i * 2);
    }
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = 0),
                     ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = 14),
                     ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(log_end_offset(f->log), 12);
}

/* ... also after a roll, a clean stop and a crash: five batches, not Kafka's one. */
static void retries_survive_restarts(void **state)
{
    struct log_fixture *f = *state;
    struct log_append_result r;

    for (int life = 0; life < 2; life++) {
        int32_t first = life * 5;

        for (int i = 0; i < 5; i++)
            assert_int_equal(
                log_fixture_append(f, .value_bytes = 4000, .producer_id = 7, .sequence = first + i),
                ERR_NONE);
        if (life == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
        log_fixture_open(f);
        for (int i = 0; i < 5; i++) {
            assert_int_equal(log_fixture_append_spec(f,
                                                     (struct batch_spec){.value_bytes = 4000,
                                                                         .producer_id = 7,
                                                                         .sequence = first + i},
                                                     &r),
                             ERR_NONE);
            assert_true(r.duplicate);
            assert_int_equal(r.base_offset, first + i);
        }
    }
}

/* A transaction that is open holds the last stable offset; an aborted one is listed to who reads
 * its range; an end above the high watermark decides nothing. */
static void transactions_hold_the_stable_offset(void **state)
{
    struct log_fixture *f = *state;
    struct log_read_result r;
    struct log_read_options o = {
        .offset_limit = INT64_MAX, .bytes_max = 1 << 20, .need_aborted = true};

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(
        log_fixture_append(f, .producer_id = 9, .attributes = RECORD_BATCH_TRANSACTIONAL),
        ERR_NONE);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_last_stable_offset(f->log, 3), 1);
    assert_int_equal(log_fixture_append_buf(f, log_fixture_marker(9, 0, false, 3), 0, NULL),
                     ERR_NONE);
    assert_int_equal(log_last_stable_offset(f->log, 3), 1);
    (void)log_maintain(f->log, 4, f->t.unix_ms);
    assert_int_equal(f->log->producers->ended_count, 0); /* they would be for ever */
    assert_int_equal(log_last_stable_offset(f->log, 4), 4);
    for (int life = 0; life < 3; life++) {
        enum err e = log_read(f->log, &o, &r);

        if (e == ERR_AGAIN) {
            assert_int_equal(log_load(f->log, 0, 100), ERR_NONE);
            e = log_read(f->log, &o, &r);
        }
        assert_int_equal(e, ERR_NONE);
        assert_int_equal(r.aborted_count, 1);
        assert_int_equal(r.aborted[0].producer_id, 9);
        assert_int_equal(r.aborted[0].first_offset, 1);
        free(r.aborted);
        ioqueue_deinit(&r.data);
        if (life == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
        log_fixture_open(f);
    }
}

/* ---- epochs ---- */

static void epochs_begin_where_they_began(void **state)
{
    struct log_fixture *f = *state;
    int32_t epoch;
    int64_t end;

    assert_int_equal(log_fixture_append(f, .records = 2, .leader_epoch = 1), ERR_NONE);
    log_begin_leader_epoch(f->log, 4);
    assert_int_equal(log_fixture_append(f, .records = 2, .leader_epoch = 4), ERR_NONE);
    for (int life = 0; life < 3; life++) {
        log_epoch_end_offset(f->log, 2, &epoch, &end);
        assert_int_equal(epoch, 1);
        assert_int_equal(end, 2);
        log_epoch_end_offset(f->log, 4, &epoch, &end);
        assert_int_equal(end, 4);
        log_epoch_end_offset(f->log, 5, &epoch, &end);
        assert_int_equal(epoch, -1);
        assert_int_equal(log_leader_epoch_at(f->log, 1), 1);
        assert_int_equal(log_latest_epoch(f->log), 4);
        if (life == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
        log_fixture_open(f);
    }
}

/* ---- trimming ---- */

/* DeleteRecords: the start moves to a record, whole segments below it go, the start is kept. */
static void start_moves_on_request(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .records = 1, .value_bytes = 100), ERR_NONE);

    int before = log_segment_count(f->log);

    assert_int_equal(log_advance_start(f->log, 301), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(log_advance_start(f->log, 150), ERR_NONE);
    (void)test_env_run(&f->t);
    assert_true(log_segment_count(f->log) < before);
    assert_int_equal(log_start_offset(f->log), 150);
    assert_int_equal(log_fixture_read(f, 149, INT64_MAX, 100), -ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(log_fixture_read(f, 150, INT64_MAX, 1000), 150);
    /* Everything: an empty segment keeps the end. */
    assert_int_equal(log_advance_start(f->log, 300), ERR_NONE);
    (void)test_env_run(&f->t);
    test_env_advance_ms(&f->t, 1000);
    (void)test_env_run(&f->t);
    assert_int_equal(log_size_bytes(f->log), 0);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_start_offset(f->log), 300);
    assert_int_equal(log_end_offset(f->log), 300);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 301);
}

static void note_size(void *ctx, struct log *l)
{
    *(int64_t *)ctx = log_size_bytes(l);
}

/* The deletion of the segments may wait for a stalled disk. */
static void retention_tells_the_start_before_it_deletes(void **state)
{
    struct log_fixture *f = *state;
    int64_t size_when_told = -1;

    assert_int_equal(log_fixture_append(f, .value_bytes = 100, .timestamp_ms = 1000), ERR_NONE);

    int64_t size = log_size_bytes(f->log);

    f->config.retention_ms = 1000;
    log_configure(f->log, &f->config);
    log_observe(f->log,
                &(struct log_observer){.on_start_offset = note_size, .ctx = &size_when_told});
    assert_int_equal(log_maintain(f->log, 1, 3000), 1);
    log_observe(f->log, &(struct log_observer){.ctx = NULL});
    assert_int_equal(size_when_told, size);
}

/* Retention by size keeps the active segment, unless nothing at all is to be kept; by time it takes
 * all; never above the limit. */
static void retention_trims(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100, .timestamp_ms = 1000 + i),
                         ERR_NONE);
    f->config.retention_bytes = 12000;
    log_configure(f->log, &f->config);
    assert_int_equal(log_maintain(f->log, 0, 2000), 0); /* nothing is below the high watermark */
    assert_true(log_maintain(f->log, 300, 2000) > 0);
    assert_in_range(log_size_bytes(f->log), 12000, 22000);
    assert_int_equal(log_fixture_read(f, log_start_offset(f->log), INT64_MAX, 1000),
                     300 - log_start_offset(f->log));
    f->config.retention_bytes = -1;
    f->config.retention_ms = 1000;
    log_configure(f->log, &f->config);
    assert_int_equal(log_maintain(f->log, 300, 1500), 0);
    assert_true(log_maintain(f->log, 300, 3000) > 0);
    assert_int_equal(log_start_offset(f->log), 300);
    assert_int_equal(log_size_bytes(f->log), 0);
    assert_int_equal(log_fixture_append(f, .timestamp_ms = 3000), ERR_NONE);
    f->config.retention_bytes = 1;
    log_configure(f->log, &f->config);
    assert_int_equal(log_maintain(f->log, 301, 3000), 0);
    f->config.retention_bytes = 0;
    log_configure(f->log, &f->config);
    assert_int_equal(log_maintain(f->log, 300, 3000), 0);
    assert_int_equal(log_maintain(f->log, 301, 3000), 1);
    assert_int_equal(log_start_offset(f->log), 301);
    assert_int_equal(log_size_bytes(f->log), 0);
}

/* A wall clock that jumps forgets no producer. */
static void producers_expire_by_time_that_passes(void **state)
{
    struct log_fixture *f = *state;
    int64_t day_ms = f->config.producer_id_expiration_ms;

    assert_int_equal(log_fixture_append(f, .producer_id = 7, .timestamp_ms = 1), ERR_NONE);
    for (int i = 1; i < 3; i++)
        (void)log_maintain(f->log, 0, f->t.unix_ms + i * 2 * day_ms);
    assert_int_equal(producer_state_count(f->log->producers), 1);
    test_env_advance_ms(&f->t, day_ms);
    (void)log_maintain(f->log, 0, f->t.unix_ms);
    assert_int_equal(producer_state_count(f->log->producers), 0);
}

/* However it has stopped, a node goes on forgetting where it was. */
static void producers_expire_across_restarts(void **state)
{
    struct log_fixture *f = *state;

    for (int crash = 0; crash < 2; crash++) {
        assert_int_equal(
            log_fixture_append(f, .producer_id = 7, .sequence = 0, .timestamp_ms = f->t.unix_ms),
            ERR_NONE);
        test_env_advance_ms(&f->t, f->config.producer_id_expiration_ms / 2);
        if (crash)
            log_fixture_crash(f);
        else
            log_fixture_close(f);
        log_fixture_open(f);
        (void)log_maintain(f->log, 0, f->t.unix_ms);
        assert_int_equal(producer_state_count(f->log->producers), 1);
        test_env_advance_ms(&f->t, f->config.producer_id_expiration_ms / 2);
        (void)log_maintain(f->log, 0, f->t.unix_ms);
        assert_int_equal(producer_state_count(f->log->producers), 0);
    }
}

/* [H26]: compact alone is never trimmed. */
static void compacted_logs_are_not_trimmed(void **state)
{
    struct log_fixture *f = *state;

    f->config.cleanup_delete = false;
    f->config.cleanup_compact = true;
    f->config.retention_bytes = 0;
    f->config.retention_ms = 0;
    log_configure(f->log, &f->config);
    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);
    assert_int_equal(log_maintain(f->log, 300, 1000000), 0);
    assert_int_equal(log_start_offset(f->log), 0);
}

/* segment.ms rolls by the records' time. */
static void segments_roll_by_record_time(void **state)
{
    struct log_fixture *f = *state;

    f->config.segment_ms = 1000;
    log_configure(f->log, &f->config);
    assert_int_equal(log_fixture_append(f, .timestamp_ms = 5000), ERR_NONE);
    assert_int_equal(log_fixture_append(f, .timestamp_ms = 6000), ERR_NONE);
    assert_int_equal(log_segment_count(f->log), 1);
    assert_int_equal(log_fixture_append(f, .timestamp_ms = 6001), ERR_NONE);
    assert_int_equal(log_segment_count(f->log), 2);
    (void)log_maintain(f->log, 0, f->t.unix_ms + 1000000); /* old records alone are no reason */
    assert_int_equal(log_segment_count(f->log), 2);
}

/* Where the records have no time, by the segment's age. */
static void segments_without_record_time_roll_by_age(void **state)
{
    struct log_fixture *f = *state;

    f->config.segment_ms = 1000;
    log_configure(f->log, &f->config);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(log_fixture_append(f, .timestamp_ms = -1), ERR_NONE);
        assert_int_equal(log_segment_count(f->log), 1 + i / 2);
        test_env_advance_ms(&f->t, 1000);
    }
}

/* A jitter larger than segment.ms does not make each batch its own segment. */
static void jitter_leaves_something_of_segment_ms(void **state)
{
    struct log_fixture *f = *state;

    f->config.segment_ms = 1000;
    f->config.segment_jitter_ms = INT64_MAX;
    log_configure(f->log, &f->config);
    for (int i = 0; i < 3; i++)
        assert_int_equal(log_fixture_append(f, .timestamp_ms = 5000), ERR_NONE);
    assert_int_equal(log_segment_count(f->log), 1);
}

/* Indexes tell offsets as base + int32. The leader's log may have wide gaps, where it was
 * compacted: several make a new segment, and what lies behind a wider one is alone in its own. */
static void gaps_begin_new_segments(void **state)
{
    static const struct {
        int64_t offset;
        int segments;
    } batches[] = {
        {0, 1},
        {(int64_t)1 << 30, 1},
        {(int64_t)3 << 30, 2},
        {(int64_t)9 << 30, 3}, /* more than uint32 behind the last one */
        {((int64_t)9 << 30) + 1, 4},
    };
    struct log_fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(batches); i++) {
        assert_int_equal(log_fixture_follow(f, batches[i].offset), ERR_NONE);
        assert_int_equal(log_segment_count(f->log), batches[i].segments);
    }
    for (size_t i = 0; i < ARRAY_COUNT(batches); i++)
        assert_int_equal(log_fixture_read(f, batches[i].offset, batches[i].offset + 1, 1000), 1);
}

/* H10: if a response is still held, truncation makes a new file and the response stays as it was.
 */
static void truncation_keeps_what_is_being_read(void **state)
{
    struct log_fixture *f = *state;
    struct log_read_result r;
    struct log_read_options o = {.offset_limit = INT64_MAX, .bytes_max = 1 << 20};

    for (int i = 0; i < 100; i++)
        assert_int_equal(log_fixture_append(f, .records = 2, .leader_epoch = i < 20 ? 1 : 2),
                         ERR_NONE);
    o.offset = 30;
    assert_int_equal(log_read(f->log, &o, &r), ERR_NONE);

    const struct ioslice *s = ioqueue_at(&r.data, 0);
    uint8_t *before = xmalloc(s->len), *after = xmalloc(s->len);
    size_t n;

    assert_int_equal(file_read(s->buf->file, s->buf->file_offset, before, s->len, &n), ERR_NONE);
    assert_int_equal(log_truncate(f->log, 41), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 40); /* a batch is never cut */
    assert_int_equal(log_latest_epoch(f->log), 1);
    for (int i = 0; i < 10; i++)
        assert_int_equal(log_fixture_append(f, .records = 1, .leader_epoch = 3), ERR_NONE);
    assert_int_equal(file_read(s->buf->file, s->buf->file_offset, after, s->len, &n), ERR_NONE);
    assert_memory_equal(before, after, s->len);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 50);
    free(before);
    free(after);
    ioqueue_deinit(&r.data);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_end_offset(f->log), 50);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 50);
    assert_int_equal(log_truncate(f->log, 0), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 0);
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
}

static const struct file_ops *whole_ops;

/* At the reader's first look at the file the log is cut, and goes on with larger batches. */
static bool cut_and_look(struct file *file, uint64_t offset, size_t size)
{
    struct log_fixture *f =
        CONTAINER_OF(CONTAINER_OF(file->env, struct test_env, env), struct log_fixture, t);

    file->ops = whole_ops;
    assert_int_equal(log_truncate(f->log, 1), ERR_NONE);
    for (int i = 1; i < 60; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 20), ERR_NONE);
    return file_resident(file, offset, size);
}

/* Where a reader ended in a segment that was cut meanwhile says nothing of the one that took its
 * place. */
static void a_reader_during_a_cut_misleads_nobody(void **state)
{
    struct log_fixture *f = *state;
    struct log_read_result r;
    struct log_read_options o = {.offset_limit = INT64_MAX, .bytes_max = 1000};

    for (int i = 0; i < 50; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 10), ERR_NONE);

    struct file *file = log_active(f->log)->file;
    size_t batch_bytes = (size_t)log_active(f->log)->size_bytes / 50;

    whole_ops = file->ops;
    f->broken = *file->ops;
    f->broken.resident = cut_and_look;
    file->ops = &f->broken;
    assert_int_equal(log_read(f->log, &o, &r), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 60);
    assert_true(r.bytes > 0);

    int64_t next = (int64_t)(r.bytes / batch_bytes);

    ioqueue_deinit(&r.data);
    assert_int_equal(log_fixture_read(f, next, INT64_MAX, 1000), 60 - next);
}

/* A log that nobody has read beyond the cut is cut in its file: failover does not wait until the
 * front of a large segment is copied. What is known of that front is the same either way. */
static void what_nobody_has_read_is_cut_in_place(void **state)
{
    struct log_fixture *f = *state;
    struct segment cut[2];
    struct stat st[2];
    char path[1024], name[SEGMENT_NAME_SIZE];

    f->t.disk.detach = NULL; /* so a truncation of bytes that were read copies the segment */
    for (int seen = 0; seen < 2; seen++) {
        while (log_end_offset(f->log) < 120)
            assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7,
                                                .sequence = (int32_t)log_end_offset(f->log),
                                                .timestamp_ms = 1000 + log_end_offset(f->log) % 37),
                             ERR_NONE);

        const struct segment *s = log_active(f->log);
        int64_t offset = s->base_offset + (s->next_offset - s->base_offset) / 2 + 1;

        segment_file_name(s->base_offset, ".log", name);
        assert_true(log_fixture_read(f, 0, offset - 1, 1 << 20) > 0);
        if (seen == 1)
            assert_true(log_fixture_read(f, 0, INT64_MAX, 1 << 20) > 0);
        assert_int_equal(stat(log_fixture_path(f, path, name), &st[0]), 0);
        assert_int_equal(log_truncate(f->log, offset), ERR_NONE);
        assert_int_equal(stat(path, &st[1]), 0);
        assert_int_equal(st[0].st_ino == st[1].st_ino, seen == 0);
        cut[seen] = *log_active(f->log);
    }
    assert_true(cut[0].size_bytes > 0 && index_count(&cut[0].offsets) > 0);
    assert_int_equal(cut[0].size_bytes, cut[1].size_bytes);
    assert_int_equal(cut[0].next_offset, cut[1].next_offset);
    assert_int_equal(cut[0].first_timestamp_ms, cut[1].first_timestamp_ms);
    assert_int_equal(cut[0].max_timestamp_ms, cut[1].max_timestamp_ms);
    assert_int_equal(cut[0].max_timestamp_offset, cut[1].max_timestamp_offset);
    assert_int_equal(cut[0].bytes_since_index, cut[1].bytes_since_index);
    assert_int_equal(index_count(&cut[0].offsets), index_count(&cut[1].offsets));
    assert_int_equal(index_count(&cut[0].times), index_count(&cut[1].times));
    assert_int_equal(cut[0].times.last.key, cut[1].times.last.key);
    assert_int_equal(cut[0].times.last.value, cut[1].times.last.value);
}

static enum err ask_and_open(struct env *env, const char *path, unsigned flags, struct file **out,
                             struct errmsg *why)
{
    struct log_fixture *f =
        CONTAINER_OF(CONTAINER_OF(env, struct test_env, env), struct log_fixture, t);

    f->high_watermark =
        MAX(f->high_watermark, log_last_stable_offset(f->log, log_end_offset(f->log)));
    return disk_posix_ops.open(env, path, flags, out, why);
}

/* Readers who ask while a cut reads the producers again find the transaction that is open, at each
 * moment. */
static void an_open_transaction_is_seen_during_a_cut(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(
        log_fixture_append(f, .producer_id = 7, .attributes = RECORD_BATCH_TRANSACTIONAL),
        ERR_NONE);
    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    f->t.disk.open = ask_and_open;
    assert_int_equal(log_truncate(f->log, 299), ERR_NONE);
    f->t.disk.open = disk_posix_ops.open;
    assert_int_equal(f->high_watermark, 0);
}

/* S2: what was handed out of the file stays, also when it is cut in place more than once. */
static void a_second_cut_knows_what_was_handed_out(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];
    struct stat st[3];

    f->t.disk.detach = NULL; /* so a truncation of bytes that were read copies the segment */
    for (int i = 0; i < 50; i++)
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, 30, 1 << 20), 30);
    (void)log_fixture_path(f, path, "00000000000000000000.log");
    assert_int_equal(stat(path, &st[0]), 0);
    assert_int_equal(log_truncate(f->log, 40), ERR_NONE);
    assert_int_equal(stat(path, &st[1]), 0);
    assert_int_equal(log_truncate(f->log, 20), ERR_NONE);
    assert_int_equal(stat(path, &st[2]), 0);
    assert_int_equal(st[0].st_ino, st[1].st_ino);
    assert_int_not_equal(st[1].st_ino, st[2].st_ino);
}

static enum err no_room_for_files(struct env *env, const char *path, unsigned flags,
                                  struct file **out, struct errmsg *why)
{
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e != ERR_NONE || (flags & FILE_TRUNCATE) == 0)
        return e;
    file_unref(*out);
    *out = NULL;
    errmsg_set(why, "No space left on device");
    return ERR_NO_SPACE;
}

/* A cut that a full disk ends half way leaves a shorter log without a hole, which knows no more of
 * its producers than it holds (P5). */
static void a_cut_on_a_full_disk_leaves_no_hole(void **state)
{
    struct log_fixture *f = *state;

    for (int i = 0; i < 300; i++)
        assert_int_equal(log_fixture_append(f, .producer_id = 7, .sequence = i), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 300); /* so it cuts by a copy */
    f->t.disk.detach = NULL;

    int end = (int)f->log->segments[0]->next_offset;

    f->t.disk.open = no_room_for_files;
    assert_int_equal(log_truncate(f->log, end - 10), ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(log_end_offset(f->log), end);
    assert_false(log_fixture_exists(f, "00000000000000000000.log.fluxmq-cut"));
    f->t.disk.open = disk_posix_ops.open;
    pass_seconds(f, 1);
    assert_int_equal(log_fixture_append(f, .producer_id = 7, .sequence = 299),
                     ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(log_fixture_append(f, .producer_id = 7, .sequence = end), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), end + 1);

    f->t.disk.open = no_room_for_files;
    assert_int_equal(log_truncate(f->log, 0), ERR_KAFKA_STORAGE_ERROR);
    f->t.disk.open = disk_posix_ops.open;
    pass_seconds(f, 1);
    assert_int_equal(log_fixture_append(f, .producer_id = 7, .sequence = end), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 1);
}

static int file_syncs;

static enum err count_file_sync(struct file *f, struct errmsg *why)
{
    (void)f;
    (void)why;
    file_syncs++;
    return ERR_NONE;
}

/* A sync runs while the file is away. */
static enum err sync_and_refuse(struct file *file, uint64_t size, struct errmsg *why)
{
    struct log_fixture *f =
        CONTAINER_OF(CONTAINER_OF(file->env, struct test_env, env), struct log_fixture, t);

    (void)size;
    f->log->directory_dirty = false; /* that part would wait until the cut is over */
    log_sync(f->log);
    errmsg_set(why, "No space left on device");
    return ERR_NO_SPACE;
}

/* S3: a sync that passed over a segment while it was being cut, and was not cut, vouches for none
 * of its records. */
static void what_a_failed_cut_left_is_synced(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    log_sync(f->log);
    for (int i = 0; i < 5; i++)
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);

    struct file *file = log_active(f->log)->file;

    f->broken = *file->ops;
    f->broken.truncate = sync_and_refuse;
    f->broken.sync = count_file_sync;
    file->ops = &f->broken;
    assert_int_equal(log_truncate(f->log, 3), ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(log_durable_end_offset(f->log), 1);
    file_syncs = 0;
    log_sync(f->log);
    assert_int_equal(log_durable_end_offset(f->log), 6);
    assert_int_equal(file_syncs, 1);
}

/* The log end offset could not hold the offset that follows it. */
static void a_follower_refuses_the_greatest_offset(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_follow(f, INT64_MAX), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(log_end_offset(f->log), 0);
}

/* The log is 0..6 in one segment, and starts at offset 4. */
static void start_inside_segment(struct log_fixture *f)
{
    for (int i = 0; i < 6; i++)
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_advance_start(f->log, 4), ERR_NONE);

    struct file *file = log_active(f->log)->file;

    f->broken = *file->ops;
    file->ops = &f->broken;
}

static enum err refuse_truncation(struct file *file, uint64_t size, struct errmsg *why)
{
    (void)file, (void)size;
    errmsg_set(why, "No space left on device");
    return ERR_NO_SPACE;
}

/* S1 */
static void a_failed_truncation_leaves_no_recovery_point_below_the_start(void **state)
{
    struct log_fixture *f = *state;

    start_inside_segment(f);
    f->broken.truncate = refuse_truncation;
    assert_int_equal(log_truncate(f->log, 2), ERR_KAFKA_STORAGE_ERROR);
    assert_null(log_offline_reason(f->log));
    assert_int_equal(log_start_offset(f->log), 4);
    assert_int_equal(log_durable_end_offset(f->log), 4);
}

/* The restart lowers the log start offset, and then finds no space for the checkpoints. */
static enum err begin_restart(struct file *file, struct errmsg *why)
{
    struct log_fixture *f =
        CONTAINER_OF(CONTAINER_OF(file->env, struct test_env, env), struct log_fixture, t);

    (void)why;
    f->broken.sync = count_file_sync;
    f->log->written_max = INT64_MAX;
    f->t.disk.open = no_room_for_files;
    assert_int_equal(log_restart(f->log, 2, NULL, 0), ERR_KAFKA_STORAGE_ERROR);
    f->t.disk.open = disk_posix_ops.open;
    return ERR_NONE;
}

/* S13: the checkpoints must stay true of the log that the restart leaves. */
static void a_sync_does_not_settle_a_start_that_a_restart_has_lowered(void **state)
{
    struct log_fixture *f = *state;

    start_inside_segment(f);
    f->broken.sync = begin_restart;
    log_sync(f->log);
    assert_int_equal(log_start_offset(f->log), 0);
    assert_int_equal(f->log->settled_start, 0);
}

static enum err fail_with_a_stump(struct file *file, uint64_t offset, struct errmsg *why)
{
    assert_in_range(file_size(file) - offset, 1, RECORD_BATCH_HEADER_SIZE - 1);
    errmsg_set(why, "no room");
    return ERR_NO_SPACE;
}

/* S14: nothing takes the place of what was cut before that is on the disk, neither in this life nor
 * in the next. */
static void a_cut_is_synced_before_anything_follows(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    for (int i = 0; i < 6; i++)
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);

    struct file *file = log_active(f->log)->file;

    f->broken = *file->ops;
    f->broken.sync_from = fail_with_a_stump;
    file->ops = &f->broken;
    assert_int_equal(log_truncate(f->log, 3), ERR_KAFKA_STORAGE_ERROR);
    assert_non_null(log_offline_reason(f->log));
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_end_offset(f->log), 3);
    assert_int_equal(access(log_fixture_path(f, path, "00000000000000000000.3.unsynced.cut"), F_OK),
                     0);
}

/* A segment that somebody looks at, as a cut does, keeps its file: it may be waiting for the disk.
 */
static void who_looks_at_a_segment_keeps_its_file(void **state)
{
    struct log_fixture *f = *state;
    struct segment_view view;
    struct errmsg why;

    for (int i = 0; i < 200; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 100), ERR_NONE);
    log_sync(f->log);

    struct segment *s = f->log->segments[0];

    assert_int_equal(log_view_segment(f->log, s, &view, &why), ERR_NONE);
    (void)log_tick(f->log, false, true, 30000, false);
    assert_non_null(s->file);
    segment_view_drop(&view);
    (void)log_tick(f->log, false, true, 30000, false);
    assert_null(s->file);
}

/* Nor does it matter how many index entries are missing, because there were to be fewer when the
 * records were written. */
static void a_cut_makes_any_number_of_index_entries(void **state)
{
    struct log_fixture *f = *state;
    struct log_config config = f->config;
    int count = (int)INDEX_TAIL_ENTRIES_MAX + 100;

    config.segment_bytes = config.index_interval_bytes = 1 << 30;
    log_configure(f->log, &config);
    for (int i = 0; i < count; i++)
        assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    config.index_interval_bytes = 1;
    log_configure(f->log, &config);
    assert_int_equal(log_truncate(f->log, count - 10), ERR_NONE);
    assert_int_equal(index_count(&log_active(f->log)->offsets), count - 11); /* not the first */
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    assert_int_equal(log_fixture_read(f, count - 20, INT64_MAX, 1000), 11);
}

/* Nor is all of it read after a clean start: what lies around the cut is enough. */
static void a_log_of_an_earlier_life_is_cut_in_place(void **state)
{
    struct log_fixture *f = *state;
    struct stat st[2];
    char path[1024], name[SEGMENT_NAME_SIZE];

    while (log_end_offset(f->log) < 120)
        assert_int_equal(log_fixture_append(f, .records = 2), ERR_NONE);
    log_fixture_close(f);
    log_fixture_open(f);
    segment_file_name(log_active(f->log)->base_offset, ".log", name);
    assert_int_equal(stat(log_fixture_path(f, path, name), &st[0]), 0);
    assert_int_equal(log_truncate(f->log, 117), ERR_NONE);
    assert_int_equal(stat(path, &st[1]), 0);
    assert_int_equal(st[0].st_ino, st[1].st_ino);
    assert_int_equal(log_end_offset(f->log), 116);
    assert_int_equal(log_fixture_append(f, .records = 4), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 120);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 120);
}

/* After the cut of a large segment the producers are as they were there, though the segment is not
 * read from its front: the same as a start finds, which reads all. */
static void producers_roll_back_with_a_large_segment(void **state)
{
    struct log_fixture *f = *state;
    struct log_config config = f->config;
    uint8_t *cut, *read;
    size_t cut_size, read_size;

    config.segment_bytes = 1 << 30;
    log_configure(f->log, &config);
    for (int i = 0; i < 40; i++) {
        assert_int_equal(log_fixture_append(f, .producer_id = 1 + i % 3, .sequence = i / 3,
                                            .timestamp_ms = 1000 + i),
                         ERR_NONE);
        assert_int_equal(log_fixture_append(f, .value_bytes = 1000000, .timestamp_ms = 1000 + i),
                         ERR_NONE);
    }
    assert_int_equal(log_segment_count(f->log), 1);
    assert_non_null(f->log->remembered->states[1].bytes);
    assert_int_equal(log_truncate(f->log, 71), ERR_NONE);
    assert_non_null(f->log->remembered->states[0].bytes);
    cut = producer_state_encode(f->log->producers, &cut_size);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_end_offset(f->log), 71);
    read = producer_state_encode(f->log->producers, &read_size);
    assert_int_equal(cut_size, read_size);
    assert_memory_equal(cut, read, cut_size);
    free(cut);
    free(read);
}

/* A cut within the first batch of the log takes it whole: the log goes on where it is, without a
 * hole. */
static void a_cut_within_the_first_batch_leaves_no_hole(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 10), ERR_NONE);
    assert_int_equal(log_advance_start(f->log, 5), ERR_NONE);
    assert_int_equal(log_truncate(f->log, 7), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 0);
    assert_true(log_start_offset(f->log) <= log_end_offset(f->log));
    assert_int_equal(log_fixture_append(f, .records = 10), ERR_NONE);
    assert_int_equal(log_fixture_read(f, 0, INT64_MAX, 1000), 10);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_fixture_read(f, log_start_offset(f->log), INT64_MAX, 1000), 10);
}

/* An epoch that began at the end and has no records goes when the log is cut there: its leader
 * never wrote here. One that has records stays. */
static void a_cut_at_the_end_drops_epochs_without_records(void **state)
{
    struct log_fixture *f = *state;

    log_begin_leader_epoch(f->log, 3);
    assert_int_equal(log_fixture_append(f, .records = 4, .leader_epoch = 3), ERR_NONE);
    log_begin_leader_epoch(f->log, 5);
    assert_int_equal(log_latest_epoch(f->log), 5);
    assert_int_equal(log_truncate(f->log, 9), ERR_NONE);
    assert_int_equal(log_latest_epoch(f->log), 3);
    assert_int_equal(log_end_offset(f->log), 4);
}

/* The log begins anew: nothing of it is left, also after a crash; further on or further back. */
static void a_log_begins_anew(void **state)
{
    static const int64_t begins[] = {500, 7, 0};
    struct log_fixture *f = *state;

    for (size_t i = 0; i < ARRAY_COUNT(begins); i++) {
        int64_t at = begins[i];

        for (int n = 0; n < 60; n++)
            assert_int_equal(log_fixture_append(f, .records = 2, .leader_epoch = (int32_t)i + 1),
                             ERR_NONE);
        assert_int_equal(log_advance_start(f->log, log_start_offset(f->log) + 20), ERR_NONE);
        assert_int_equal(log_restart(f->log, at, NULL, 0), ERR_NONE);
        assert_int_equal(log_start_offset(f->log), at);
        assert_int_equal(log_end_offset(f->log), at);
        assert_int_equal(log_latest_epoch(f->log), -1);
        log_fixture_crash(f);
        log_fixture_open(f);
        assert_int_equal(log_start_offset(f->log), at);
        assert_int_equal(log_end_offset(f->log), at);
        assert_int_equal(log_fixture_append(f, .records = 3, .leader_epoch = 9), ERR_NONE);
        assert_int_equal(log_fixture_read(f, at, INT64_MAX, 1000), 3);
        assert_int_equal(log_restart(f->log, 0, NULL, 0), ERR_NONE);
    }
}

/* Now, and after a crash. */
static void assert_stays_duplicate(struct log_fixture *f, struct batch_spec retry, int64_t offset)
{
    struct log_append_result r;

    for (int i = 0; i < 2; i++) {
        assert_false(log_wants_producers(f->log));
        assert_int_equal(log_fixture_append_spec(f, retry, &r), ERR_NONE);
        assert_true(r.duplicate);
        assert_int_equal(r.base_offset, offset);
        log_fixture_crash(f);
        log_fixture_open(f);
    }
}

/* P5: a replica that begins behind what was deleted learns who had written it, and a retry of that
 * is still a duplicate; also after a crash. */
static void a_log_that_begins_anew_knows_the_producers(void **state)
{
    struct log_fixture *f = *state;
    size_t size;
    uint8_t *told;

    for (int i = 0; i < 3; i++)
        assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = i * 2),
                         ERR_NONE);
    told = log_producers_before(f->log, 4, &size); /* without the last batch */
    assert_int_equal(log_restart(f->log, 4, NULL, 0), ERR_NONE);
    assert_true(log_wants_producers(f->log));
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_true(log_wants_producers(f->log));
    assert_int_equal(log_restart(f->log, 4, told, size), ERR_NONE);
    free(told);
    assert_stays_duplicate(f, (struct batch_spec){.records = 2, .producer_id = 7, .sequence = 2},
                           2);
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = 4),
                     ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 6);
}

/* F10: the producer's only batch is in a deleted segment, and the snapshot after it is damaged. */
static void a_log_that_lost_its_snapshot_takes_the_leaders_producers(void **state)
{
    struct log_fixture *f = *state;
    const struct batch_spec deleted = {.records = 2, .producer_id = 7};
    struct log_append_result r;
    size_t size;

    assert_int_equal(log_fixture_append_spec(f, deleted, &r), ERR_NONE);
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);
    log_settle_start(f->log);
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 8), ERR_NONE);

    uint8_t *told = log_producers_before(f->log, 4, &size);

    log_fixture_crash(f);
    log_fixture_open(f);
    assert_false(log_lacks_producers(f->log));
    log_fixture_crash(f);
    log_fixture_flip(f, "00000000000000000002.snapshot", 8);
    log_fixture_open(f);
    assert_true(log_lacks_producers(f->log));
    log_add_producers(f->log, told, size);
    free(told);
    assert_false(log_lacks_producers(f->log));
    assert_int_equal(log_fixture_append_spec(f, deleted, &r), ERR_NONE);
    assert_true(r.duplicate);
    assert_int_equal(log_truncate(f->log, 2), ERR_NONE);
    assert_true(log_lacks_producers(f->log)); /* the state was rebuilt from the files */
}

/* A snapshot on a disk whose failed sync leaves the pages clean, and so unwritten. */
static struct {
    struct file_ops real;
    bool fails, is_dirty, is_durable;
} snapshot_disk;

static enum err write_snapshot(struct file *file, uint64_t offset, const void *p, size_t size,
                               struct errmsg *why)
{
    snapshot_disk.is_dirty = true;
    return snapshot_disk.real.write(file, offset, p, size, why);
}

static enum err sync_snapshot(struct file *file, struct errmsg *why)
{
    snapshot_disk.is_durable |= snapshot_disk.is_dirty && !snapshot_disk.fails;
    snapshot_disk.is_dirty = false;
    if (!snapshot_disk.fails)
        return snapshot_disk.real.sync(file, why);
    errmsg_set(why, "fdatasync failed");
    return ERR_IO;
}

static enum err open_watched_snapshot(struct env *env, const char *path, unsigned flags,
                                      struct file **out, struct errmsg *why)
{
    static struct file_ops ops;
    enum err e = disk_posix_ops.open(env, path, flags, out, why);

    if (e == ERR_NONE && strstr(path, "00000000000000000002.snapshot") != NULL) {
        ops = snapshot_disk.real = *(*out)->ops;
        ops.write = write_snapshot;
        ops.sync = sync_snapshot;
        (*out)->ops = &ops;
    }
    return e;
}

/* P5: the next life must not sync it in vain, and then delete the segments that it replaces. Nor
 * may the failure remove it, because an earlier sync may have made it the only copy. */
static void a_snapshot_whose_sync_has_failed_is_written_again(void **state)
{
    struct log_fixture *f = *state;
    char path[LOG_PATH_MAX];

    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7), ERR_NONE);
    f->t.disk.open = open_watched_snapshot;
    snapshot_disk.fails = true;
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);
    log_settle_start(f->log);
    assert_non_null(log_offline_reason(f->log));
    log_path(f->log, "00000000000000000002.snapshot", path);
    assert_int_equal(access(path, F_OK), 0);
    assert_false(snapshot_disk.is_durable);

    log_fixture_crash(f);
    f->t.disk.open = open_watched_snapshot;
    snapshot_disk.fails = false;
    log_fixture_open(f);
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);
    log_settle_start(f->log);
    log_path(f->log, "00000000000000000000.log", path);
    assert_int_not_equal(access(path, F_OK), 0);
    assert_true(snapshot_disk.is_durable);
    f->t.disk.open = disk_posix_ops.open;
}

static enum err open_no_snapshot(struct env *env, const char *path, unsigned flags,
                                 struct file **out, struct errmsg *why)
{
    if (strstr(path, ".snapshot") == NULL || (flags & FILE_READ_ONLY) == 0)
        return disk_posix_ops.open(env, path, flags, out, why);
    errmsg_set(why, "%s: Input/output error", path);
    return ERR_IO;
}

/* P5: only snapshots have the first producer. Reads fail during a deletion, and then at a start. */
static void a_read_error_forgets_no_producer(void **state)
{
    struct log_fixture *f = *state;
    const struct batch_spec deleted = {.records = 2, .producer_id = 7};
    struct log_append_result r;

    assert_int_equal(log_fixture_append_spec(f, deleted, &r), ERR_NONE);
    assert_int_equal(log_advance_start(f->log, 2), ERR_NONE);
    log_settle_start(f->log);
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 8), ERR_NONE);
    f->t.disk.open = open_no_snapshot;
    assert_int_equal(log_advance_start(f->log, 4), ERR_NONE);
    log_settle_start(f->log);
    for (int i = 0; i < 2; i++) {
        assert_non_null(log_offline_reason(f->log));
        assert_non_null(strstr(log_offline_reason(f->log), ".snapshot"));
        log_fixture_crash(f);
        f->t.disk.open = i == 0 ? open_no_snapshot : disk_posix_ops.open;
        log_fixture_open(f);
    }
    assert_int_equal(log_fixture_append_spec(f, deleted, &r), ERR_NONE);
    assert_true(r.duplicate);
}

/* P5: a log that is cut to its start may lead next, and has nobody to ask who wrote before it. */
static void a_log_cut_to_its_start_knows_the_producers(void **state)
{
    struct log_fixture *f = *state;
    const struct batch_spec deleted = {.records = 2, .producer_id = 7};
    struct log_append_result r;
    size_t size;
    uint8_t *told;

    assert_int_equal(log_fixture_append_spec(f, deleted, &r), ERR_NONE);
    told = log_producers_before(f->log, 2, &size);
    assert_int_equal(log_restart(f->log, 2, told, size), ERR_NONE);
    free(told);
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = 2),
                     ERR_NONE);
    assert_int_equal(log_truncate(f->log, 2), ERR_NONE);
    assert_stays_duplicate(f, deleted, 0);
    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7, .sequence = 2),
                     ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 4); /* what was cut is stored anew */
}

/* P5: what a clean stop wrote down of the producers is not taken for what the leader has to tell:
 * others have written since. */
static void a_log_that_begins_anew_forgets_its_own_snapshots(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .records = 2, .producer_id = 7), ERR_NONE);
    log_fixture_close(f); /* a snapshot at 2 */
    log_fixture_open(f);
    assert_int_equal(log_fixture_append(f, .records = 2), ERR_NONE);
    assert_int_equal(log_restart(f->log, 9, NULL, 0), ERR_NONE);
    assert_true(log_wants_producers(f->log));
}

/* ---- timestamps [H33] ---- */

static void timestamps_are_found_by_record(void **state)
{
    struct log_fixture *f = *state;
    struct timestamp_offset at;

    for (int i = 0; i < 200; i++)
        assert_int_equal(log_fixture_append(f, .records = 5, .timestamp_ms = 1000 + i * 10,
                                            .codec = i % 5, .leader_epoch = 2),
                         ERR_NONE);
    for (int life = 0; life < 2; life++) {
        for (int64_t t = 0; t < 3004; t += 13) {
            int64_t expected = -1;

            for (int64_t o = 0; o < 1000 && expected < 0; o++) {
                if (1000 + o / 5 * 10 + o % 5 >= t)
                    expected = o;
            }
            assert_int_equal(log_offset_for_timestamp(f->log, t, INT64_MAX, &at), ERR_NONE);
            assert_int_equal(at.offset, expected);
        }
        assert_int_equal(log_offset_for_timestamp(f->log, 2990, 100, &at), ERR_NONE);
        assert_int_equal(at.offset, -1);
        assert_int_equal(log_max_timestamp(f->log, INT64_MAX, &at), ERR_NONE);
        assert_int_equal(at.offset, 999);
        assert_int_equal(at.timestamp_ms, 2994);
        assert_int_equal(at.leader_epoch, 2);
        assert_int_equal(log_max_timestamp(f->log, 500, &at), ERR_NONE);
        assert_int_equal(at.offset, 499);
        log_fixture_close(f);
        log_fixture_open(f);
    }
}

struct counted_locks {
    struct env_ops ops;
    void (*lock)(struct mutex *m);
    int count;
};

static void count_lock(struct mutex *m)
{
    struct counted_locks *c = CONTAINER_OF(m->env->ops, struct counted_locks, ops);

    c->count++;
    c->lock(m);
}

/* Appends one record at a time, a millisecond apart, and then looks up the last one. */
static int locks_of_lookup(struct log_fixture *f, int segment_count)
{
    const struct env_ops *ops = f->t.env.ops;
    struct counted_locks counted = {.ops = *ops, .lock = ops->mutex_lock};
    struct timestamp_offset at;

    while (log_segment_count(f->log) < segment_count)
        assert_int_equal(log_fixture_append(f, .value_bytes = (int)f->config.segment_bytes / 2,
                                            .timestamp_ms = 1000 + log_end_offset(f->log)),
                         ERR_NONE);

    int64_t last = log_end_offset(f->log) - 1;

    counted.ops.mutex_lock = count_lock;
    f->t.env.ops = &counted.ops;
    enum err e = log_offset_for_timestamp(f->log, 1000 + last, INT64_MAX, &at);

    f->t.env.ops = ops;
    assert_int_equal(e, ERR_NONE);
    assert_int_equal(at.offset, last);
    return counted.count;
}

static void a_lookup_passes_older_segments_in_one_walk(void **state)
{
    int locks = locks_of_lookup(*state, 5);

    assert_int_equal(locks_of_lookup(*state, 100), locks);
}

/* An intact batch never takes the log offline: neither one with the offset deltas of a careless
 * client, which Kafka stores as they are, nor one that compaction has emptied. */
static void batches_without_records_to_walk_are_found(void **state)
{
    enum { RECORD_BYTES = 17, OFFSET_DELTA_AT = 3, RECORD_COUNT_AT = 57 };
    struct log_fixture *f = *state;
    struct timestamp_offset at;
    struct record_batch b;

    assert_int_equal(log_fixture_append(f, .records = 2), ERR_NONE);

    struct iobuf *same =
        log_fixture_batch(&(struct batch_spec){.records = 3, .timestamp_ms = 2000});
    uint8_t *p = iobuf_bytes(same);

    for (int i = 0; i < 3; i++)
        p[RECORD_BATCH_HEADER_SIZE + i * RECORD_BYTES + OFFSET_DELTA_AT] = 0;
    assert_int_equal(record_batch_parse(p, same->len, &b), ERR_NONE);
    record_batch_set_timestamp(&b, p, false, 2002); /* and the CRC */
    assert_int_equal(log_fixture_append_buf(f, same, 0, NULL), ERR_NONE);
    assert_int_equal(log_offset_for_timestamp(f->log, 2001, INT64_MAX, &at), ERR_NONE);
    assert_int_equal(at.offset, 2);
    assert_int_equal(at.timestamp_ms, 2002);
    assert_int_equal(log_max_timestamp(f->log, INT64_MAX, &at), ERR_NONE);
    assert_int_equal(at.offset, 2);

    struct iobuf *empty = log_fixture_batch(&(struct batch_spec){.timestamp_ms = 3000});

    p = iobuf_bytes(empty);
    empty->len = RECORD_BATCH_HEADER_SIZE;
    store_be32(p + RECORD_BATCH_LENGTH_AT, RECORD_BATCH_HEADER_SIZE - RECORD_BATCH_PREFIX_SIZE);
    store_be32(p + RECORD_COUNT_AT, 0);
    assert_int_equal(record_batch_parse(p, empty->len, &b), ERR_NONE);
    record_batch_set_timestamp(&b, p, false, 3000);
    assert_int_equal(log_fixture_append_buf(f, empty, 0, NULL), ERR_NONE);
    assert_int_equal(log_offset_for_timestamp(f->log, 2500, INT64_MAX, &at), ERR_NONE);
    assert_int_equal(at.offset, -1);
    assert_int_equal(log_max_timestamp(f->log, INT64_MAX, &at), ERR_NONE);
    assert_int_equal(at.offset, 2);
    assert_null(log_offline_reason(f->log));
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(appends_are_read_back),
        TEST(reads_end_below_the_limit),
        TEST(first_batch_is_whole),
        TEST(reads_say_that_there_is_more),
        TEST(room_is_given_back),
        TEST(silence_puts_a_log_to_rest),
        TEST(durable_end_follows_sync),
        TEST(failed_sync_takes_the_log_offline),
        TEST(full_disk_refuses_and_resumes),
        TEST(too_many_open_files_refuse_and_resume),
        TEST(a_cut_outlasts_too_many_open_files),
        TEST(syncs_and_checkpoints_outlast_a_lack_of_descriptors),
        TEST(crowded_logs_rest_soon),
        TEST(retries_are_duplicates),
        TEST(retries_survive_restarts),
        TEST(transactions_hold_the_stable_offset),
        TEST(epochs_begin_where_they_began),
        TEST(start_moves_on_request),
        TEST(retention_trims),
        TEST(retention_tells_the_start_before_it_deletes),
        TEST(producers_expire_by_time_that_passes),
        TEST(producers_expire_across_restarts),
        TEST(compacted_logs_are_not_trimmed),
        TEST(segments_roll_by_record_time),
        TEST(a_second_cut_knows_what_was_handed_out),
        TEST(an_open_transaction_is_seen_during_a_cut),
        TEST(who_looks_at_a_segment_keeps_its_file),
        TEST(a_cut_on_a_full_disk_leaves_no_hole),
        TEST(segments_without_record_time_roll_by_age),
        TEST(jitter_leaves_something_of_segment_ms),
        TEST(gaps_begin_new_segments),
        TEST(truncation_keeps_what_is_being_read),
        TEST(a_reader_during_a_cut_misleads_nobody),
        TEST(what_nobody_has_read_is_cut_in_place),
        TEST(what_a_failed_cut_left_is_synced),
        TEST(a_follower_refuses_the_greatest_offset),
        TEST(a_failed_truncation_leaves_no_recovery_point_below_the_start),
        TEST(a_sync_does_not_settle_a_start_that_a_restart_has_lowered),
        TEST(a_cut_is_synced_before_anything_follows),
        TEST(a_cut_makes_any_number_of_index_entries),
        TEST(a_log_of_an_earlier_life_is_cut_in_place),
        TEST(producers_roll_back_with_a_large_segment),
        TEST(a_cut_within_the_first_batch_leaves_no_hole),
        TEST(a_cut_at_the_end_drops_epochs_without_records),
        TEST(a_log_begins_anew),
        TEST(a_log_that_begins_anew_knows_the_producers),
        TEST(a_log_that_lost_its_snapshot_takes_the_leaders_producers),
        TEST(a_snapshot_whose_sync_has_failed_is_written_again),
        TEST(a_read_error_forgets_no_producer),
        TEST(a_log_cut_to_its_start_knows_the_producers),
        TEST(a_log_that_begins_anew_forgets_its_own_snapshots),
        TEST(timestamps_are_found_by_record),
        TEST(a_lookup_passes_older_segments_in_one_walk),
        TEST(batches_without_records_to_walk_are_found),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
