/* Transactions in a log: the last stable offset, the aborted list, .txnindex and serials. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "storage/log/log_internal.h"
#include "storage/log/log_txn.h"
#include "tests/support/c/log_fixture.h"

#define FIRST_INDEX "00000000000000000000.txnindex"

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

static void write_record(struct log_fixture *f, int64_t producer_id, int32_t sequence)
{
    assert_int_equal(log_fixture_append(f, .producer_id = producer_id, .sequence = sequence,
                                        .attributes = RECORD_BATCH_TRANSACTIONAL),
                     ERR_NONE);
}

static void end(struct log_fixture *f, int64_t producer_id, bool commit, int32_t serial)
{
    assert_int_equal(
        log_fixture_append_buf(f, log_fixture_marker(producer_id, 0, commit, serial), 0, NULL),
        ERR_NONE);
}

/* Each has one record, at an even offset, and its marker. */
static void abort_many(struct log_fixture *f, int count)
{
    for (int i = 0; i < count; i++) {
        write_record(f, 9, i);
        end(f, 9, false, i + 1);
    }
}

/* The caller frees `aborted`. The bytes are dropped. */
static struct log_read_result read_committed(struct log_fixture *f, int64_t offset, size_t bytes)
{
    struct log_read_options o = {.offset = offset,
                                 .offset_limit = INT64_MAX,
                                 .bytes_max = bytes,
                                 .at_least_one = true,
                                 .need_aborted = true};
    struct log_read_result r;
    enum err e = log_read(f->log, &o, &r);

    for (int i = 0; i < 3 && e == ERR_AGAIN; i++) {
        assert_int_equal(log_load(f->log, offset, 1 << 16), ERR_NONE);
        e = log_read(f->log, &o, &r);
    }
    assert_int_equal(e, ERR_NONE);
    ioqueue_deinit(&r.data);
    return r;
}

/* A read of one batch lists the transaction of abort_many() that it belongs to, and no other. */
static void expect_each_abort(struct log_fixture *f, int count)
{
    for (int64_t offset = 0; offset < 2 * (int64_t)count; offset++) {
        struct log_read_result r = read_committed(f, offset, 1);

        assert_int_equal(r.aborted_count, 1);
        assert_int_equal(r.aborted[0].first_offset, offset - offset % 2);
        free(r.aborted);
    }
}

static void a_read_lists_only_the_aborts_of_its_bytes(void **state)
{
    struct log_fixture *f = *state;

    abort_many(f, 200);
    assert_true(log_segment_count(f->log) > 2);
    expect_each_abort(f, 200);
}

static const struct file_ops *whole_ops;
static uint64_t cold_from;

static bool is_before_cold_part(struct file *file, uint64_t offset, size_t size)
{
    return offset + size <= cold_from && whole_ops->resident(file, offset, size);
}

/* The next batch's header usually tells where the bytes end. */
static void a_cold_next_batch_adds_no_aborts(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(log_fixture_append(f, .value_bytes = 5000), ERR_NONE);
    cold_from = log_active(f->log)->size_bytes;
    abort_many(f, 3);
    assert_int_equal(log_segment_count(f->log), 1);

    struct file *file = log_active(f->log)->file;

    whole_ops = file->ops;
    f->broken = *file->ops;
    f->broken.resident = is_before_cold_part;
    file->ops = &f->broken;

    struct log_read_result r = read_committed(f, 0, 1);

    file->ops = whole_ops;
    assert_int_equal(r.bytes, cold_from);
    assert_int_equal(r.aborted_count, 0);
}

static void a_long_transaction_is_listed_behind_short_ones(void **state)
{
    struct log_fixture *f = *state;

    write_record(f, 5, 0);
    abort_many(f, 200);
    end(f, 5, false, 1);

    struct log_read_result r = read_committed(f, 0, 1);

    assert_int_equal(r.aborted_count, 1);
    assert_int_equal(r.aborted[0].producer_id, 5);
    free(r.aborted);
}

/* M111. The first segment lies below the newest snapshot, so it is replayed only on suspicion. */
static void a_lost_or_damaged_index_is_rebuilt(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    abort_many(f, 200);

    uint64_t size = log_fixture_file_size(f, FIRST_INDEX);

    log_fixture_path(f, path, FIRST_INDEX);
    for (int damage = 0; damage < 4; damage++) {
        log_fixture_crash(f);
        if (damage == 0)
            assert_int_equal(unlink(path), 0);
        else if (damage == 1)
            assert_int_equal(truncate(path, (off_t)3 * TXN_INDEX_ENTRY_BYTES), 0);
        else /* a producer id, which leaves the entry plausible; then a version */
            log_fixture_flip(f, FIRST_INDEX, damage == 2 ? 9 : 1);
        log_fixture_open(f);
        assert_null(log_offline_reason(f->log));
        expect_each_abort(f, 200);
        assert_int_equal(log_fixture_file_size(f, FIRST_INDEX), size);
        assert_int_equal(f->log->segments[0]->aborted->v[0].producer_id, 9);
    }
}

/* A power failure can keep the size of a new index and lose its bytes. The snapshot is from before
 * the first abort, so it has no sums. */
static void an_index_of_zeros_lists_no_transaction(void **state)
{
    struct log_fixture *f = *state;
    char path[1024];

    write_record(f, 0, 0);
    end(f, 0, true, 1);
    log_fixture_close(f);
    log_fixture_path(f, path, FIRST_INDEX);

    FILE *index = fopen(path, "w");

    assert_non_null(index);
    assert_int_equal(ftruncate(fileno(index), TXN_INDEX_ENTRY_BYTES), 0);
    assert_int_equal(fclose(index), 0);
    log_fixture_open(f);

    struct log_read_result r = read_committed(f, 0, 1);

    assert_int_equal(r.aborted_count, 0);
    free(r.aborted);
}

/* M111. An earlier version, or Kafka, would trust the file. */
static void the_index_is_synced_before_the_snapshot(void **state)
{
    struct log_fixture *f = *state;

    abort_many(f, 10);
    assert_true(f->log->segments[0]->aborted->unsynced);
    assert_int_equal(log_fixture_append(f, .value_bytes = 9000), ERR_NONE);
    assert_true(log_fixture_exists(f, "00000000000000000020.snapshot"));
    assert_false(f->log->segments[0]->aborted->unsynced);
}

static void replace_snapshot_by_one_without_sums(struct log_fixture *f, const char *name)
{
    struct producer_state s;
    struct errmsg why;
    char path[1024];
    uint8_t *p;
    size_t size;

    log_fixture_path(f, path, name);
    assert_int_equal(file_slurp(&f->t.env, path, 1 << 20, &p, &size, &why), ERR_NONE);
    producer_state_init(&s, 1);
    assert_int_equal(producer_state_decode(&s, p, size, &why), ERR_NONE);
    free(p);
    s.ended_count = 0;
    p = producer_state_encode(&s, &size);
    assert_int_equal(file_replace(&f->t.env, path, p, size, &why), ERR_NONE);
    free(p);
    producer_state_deinit(&s);
}

static void files_of_kafka_and_of_earlier_versions_open(void **state)
{
    struct log_fixture *f = *state;

    abort_many(f, 10);
    assert_int_equal(log_fixture_append(f, .value_bytes = 9000), ERR_NONE);
    for (int damaged = 0; damaged < 2; damaged++) {
        log_fixture_crash(f);
        replace_snapshot_by_one_without_sums(f, "00000000000000000020.snapshot");
        if (damaged)
            log_fixture_flip(f, FIRST_INDEX, 1);
        log_fixture_open(f);
        expect_each_abort(f, 10);
    }
}

/* M11 */
static void an_unreplicated_marker_holds_the_last_stable_offset(void **state)
{
    struct log_fixture *f = *state;

    f->high_watermark = 2;
    assert_int_equal(log_fixture_append(f, .records = 1), ERR_NONE);
    write_record(f, 9, 0);
    end(f, 9, true, 1);
    for (int life = 0; life < 3; life++) {
        assert_int_equal(log_last_stable_offset(f->log, 2), 1);
        if (life == 0)
            log_fixture_close(f);
        else
            log_fixture_crash(f);
        log_fixture_open(f);
    }
    assert_int_equal(log_last_stable_offset(f->log, 3), 3);
}

/* A roll encodes the producers without the log's lock. */
static void a_reader_changes_no_producer_during_a_roll(void **state)
{
    struct log_fixture *f = *state;

    write_record(f, 9, 0);
    end(f, 9, true, 1);
    f->log->gate = LOG_GATE_CLOSED;
    assert_int_equal(log_last_stable_offset(f->log, 2), 2);
    assert_int_equal(f->log->producers->ended_count, 1);
    f->log->gate = LOG_GATE_OPEN;
    assert_int_equal(log_last_stable_offset(f->log, 2), 2);
    assert_int_equal(f->log->producers->ended_count, 0);
}

/* M50 */
static void the_last_stable_offset_is_not_below_the_log_start(void **state)
{
    struct log_fixture *f = *state;

    write_record(f, 9, 0);
    for (int i = 0; i < 5; i++)
        assert_int_equal(log_fixture_append(f, .value_bytes = 9000), ERR_NONE);
    assert_int_equal(log_advance_start(f->log, 3), ERR_NONE);
    assert_int_equal(log_last_stable_offset(f->log, 6), 3);

    f->config.retention_bytes = 9500;
    log_configure(f->log, &f->config);
    (void)log_maintain(f->log, 6, f->t.unix_ms);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(log_start_offset(f->log), 4);
    assert_int_equal(log_last_stable_offset(f->log, 6), 4); /* the transaction is still open */
    end(f, 9, false, 1);
    assert_int_equal(log_last_stable_offset(f->log, 7), 7);
}

static void open_transactions_stay_in_order(void **state)
{
    struct log_fixture *f = *state;
    struct producer_view oldest;

    for (int64_t id = 1; id <= 4; id++)
        write_record(f, id, 0);
    write_record(f, 1, 1); /* a snapshot lists it last now */
    end(f, 2, true, 1);
    log_fixture_close(f);
    log_fixture_open(f);
    for (int64_t id = 1; id <= 4; id += id == 1 ? 2 : 1) {
        assert_true(log_oldest_open(f->log, &oldest));
        assert_int_equal(oldest.producer_id, id);
        assert_int_equal(log_last_stable_offset(f->log, log_end_offset(f->log)), id - 1);
        end(f, id, true, 1);
    }
    assert_false(log_oldest_open(f->log, &oldest));
}

static bool keeps_nine(void *ctx, int64_t producer_id)
{
    (void)ctx;
    return producer_id == 9;
}

/* M43 */
static void a_producer_with_a_due_marker_does_not_expire(void **state)
{
    struct log_fixture *f = *state;

    log_observe(f->log, &(struct log_observer){.keeps_producer = keeps_nine});
    end(f, 8, true, 4);
    end(f, 9, true, 4);
    (void)log_maintain(f->log, 2, f->t.unix_ms);
    f->t.now_ns += (uint64_t)f->config.producer_id_expiration_ms * 1000000u;
    (void)log_maintain(f->log, 2, f->t.unix_ms);
    assert_int_equal(log_producer(f->log, 8).coordinator_epoch, -1);
    assert_int_equal(log_producer(f->log, 9).coordinator_epoch, 4);
}

static void a_marker_that_delays_an_expiry_is_synced(void **state)
{
    struct log_fixture *f = *state;

    f->config.producer_id_expiration_ms = 1;
    log_configure(f->log, &f->config);
    log_observe(f->log, &(struct log_observer){.keeps_producer = keeps_nine});
    end(f, 9, true, 4);
    for (int64_t durable = 0; durable <= 1; durable++) {
        (void)log_maintain(f->log, 1, f->t.unix_ms);
        (void)test_env_run(&f->t);
        assert_int_equal(log_durable_end_offset(f->log), durable);
        f->t.now_ns += 1000000u;
    }
}

/* M43 */
static void a_flood_of_producers_does_not_push_a_serial_out(void **state)
{
    struct log_fixture *f = *state;
    struct completed_transaction ended;

    end(f, 9, true, 4);
    for (int64_t id = 10; id < 10 + (int64_t)PRODUCERS_PER_LOG_MAX; id++)
        (void)producer_state_update(log_own_producers(f->log),
                                    &(struct record_batch){.producer_id = id}, &ended);
    assert_int_equal(log_producer(f->log, 10).producer_epoch, -1);
    assert_int_equal(log_producer(f->log, 9).coordinator_epoch, 4);
}

/* M43. The follower may become the leader without the second marker, and must then write it. */
static void a_follower_that_starts_late_learns_the_replicated_serials(void **state)
{
    struct log_fixture *f = *state;
    size_t size;

    end(f, 8, true, 3);
    end(f, 9, true, 4);
    write_record(f, 9, 0);
    end(f, 9, true, 5);
    assert_int_equal(log_last_stable_offset(f->log, 3), 2);

    uint8_t *told = log_producers_before(f->log, 3, &size);

    assert_int_equal(log_restart(f->log, 3, told, size), ERR_NONE);
    free(told);
    assert_int_equal(log_producer(f->log, 8).coordinator_epoch, 3);
    assert_int_equal(log_producer(f->log, 9).coordinator_epoch, 4);
    assert_int_equal(log_producer(f->log, 9).current_txn_start_offset, 2);
}

/* A client may have written with this producer id and any epoch. */
static void no_epoch_keeps_a_marker_out(void **state)
{
    struct log_fixture *f = *state;
    const struct log_marker m = {.producer_id = 9, .serial = 1, .producer_epoch = 2};

    assert_int_equal(log_fixture_append(f, .producer_id = 9, .producer_epoch = 999), ERR_NONE);
    assert_int_equal(log_append_marker(f->log, &m, 0, 1000), ERR_NONE);
    assert_int_equal(log_producer(f->log, 9).producer_epoch, 2);
}

/* ---- S17 ---- */

/* The log is a follower's copy of a compacted one: of producer 9 it has only the first batch, and
 * the offsets 1 to 9 are gone. */
static void copy_cleaned_log(struct log_fixture *f, int64_t timestamp_ms)
{
    assert_int_equal(log_fixture_append(f, .producer_id = 9, .timestamp_ms = timestamp_ms),
                     ERR_NONE);
    assert_int_equal(log_fixture_follow(f, 10), ERR_NONE);
}

static enum err append_as_nine(struct log_fixture *f, int16_t epoch, int32_t sequence)
{
    return log_fixture_append(f, .producer_id = 9, .producer_epoch = epoch, .sequence = sequence);
}

static void a_producer_skips_only_what_compaction_may_have_removed(void **state)
{
    struct log_fixture *f = *state;

    copy_cleaned_log(f, 1000);
    assert_int_equal(append_as_nine(f, 0, 0), ERR_NONE);
    assert_int_equal(log_end_offset(f->log), 11); /* that was a retry */
    assert_int_equal(append_as_nine(f, 0, 11), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(append_as_nine(f, 0, 10), ERR_NONE);
    assert_int_equal(append_as_nine(f, 0, 12), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(append_as_nine(f, 0, 5), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
}

static void compaction_may_have_removed_the_start_of_an_epoch(void **state)
{
    struct log_fixture *f = *state;

    copy_cleaned_log(f, 1000);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(append_as_nine(f, 1, 11), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(append_as_nine(f, 1, 9), ERR_NONE);
    assert_int_equal(append_as_nine(f, 0, 1), ERR_INVALID_PRODUCER_EPOCH);
}

static void a_producer_that_wrote_recently_skips_nothing(void **state)
{
    struct log_fixture *f = *state;

    copy_cleaned_log(f, f->t.unix_ms);
    assert_int_equal(append_as_nine(f, 0, 2), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
}

static void a_log_that_has_seen_every_batch_lets_nothing_be_skipped(void **state)
{
    struct log_fixture *f = *state;

    assert_int_equal(append_as_nine(f, 0, 0), ERR_NONE);
    assert_int_equal(log_fixture_append(f, .records = 10), ERR_NONE);
    log_fixture_crash(f);
    log_fixture_open(f);
    assert_int_equal(append_as_nine(f, 0, 2), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_int_equal(log_fixture_append_buf(f, log_fixture_marker(9, 1, false, 1), 0, NULL),
                     ERR_NONE);
    assert_int_equal(append_as_nine(f, 1, 1), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_read_lists_only_the_aborts_of_its_bytes),
        TEST(a_cold_next_batch_adds_no_aborts),
        TEST(a_long_transaction_is_listed_behind_short_ones),
        TEST(a_lost_or_damaged_index_is_rebuilt),
        TEST(an_index_of_zeros_lists_no_transaction),
        TEST(the_index_is_synced_before_the_snapshot),
        TEST(files_of_kafka_and_of_earlier_versions_open),
        TEST(an_unreplicated_marker_holds_the_last_stable_offset),
        TEST(a_reader_changes_no_producer_during_a_roll),
        TEST(the_last_stable_offset_is_not_below_the_log_start),
        TEST(open_transactions_stay_in_order),
        TEST(a_producer_with_a_due_marker_does_not_expire),
        TEST(a_marker_that_delays_an_expiry_is_synced),
        TEST(a_flood_of_producers_does_not_push_a_serial_out),
        TEST(a_follower_that_starts_late_learns_the_replicated_serials),
        TEST(no_epoch_keeps_a_marker_out),
        TEST(a_producer_skips_only_what_compaction_may_have_removed),
        TEST(compaction_may_have_removed_the_start_of_an_epoch),
        TEST(a_producer_that_wrote_recently_skips_nothing),
        TEST(a_log_that_has_seen_every_batch_lets_nothing_be_skipped),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
