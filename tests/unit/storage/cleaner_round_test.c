/* What one round of compaction keeps and removes (K1 to K5, K9). A test that names a mutant fails
 * with that planted bug; tests/unit/mutants.py checks this. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/cleaner/due.h"
#include "storage/log/log_internal.h"
#include "tests/support/c/cleaner_fixture.h"

#define put           cleaner_fixture_put
#define clean         cleaner_fixture_clean
#define roll          cleaner_fixture_roll
#define TRANSACTIONAL .attributes = RECORD_BATCH_TRANSACTIONAL

#define assert_log(c, expected) assert_string_equal(cleaner_fixture_text(c), expected)

static void pass_retention(struct cleaner_fixture *c)
{
    c->f.t.unix_ms += CLEANER_FIXTURE_RETENTION_MS;
}

static void expire_producers(struct cleaner_fixture *c)
{
    for (int i = 0; i < 2; i++) {
        (void)log_maintain(c->f.log, log_end_offset(c->f.log), c->f.t.unix_ms);
        c->f.t.now_ns += ns_of_ms(c->f.config.producer_id_expiration_ms);
    }
}

static void only_the_last_value_of_a_key_stays(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 b=1 c=1");
    put(c, "a=2");
    roll(c);
    put(c, "=nokey a=3 b=2");
    clean(c);
    assert_log(c, "2:c=1 | 5:a=3 6:b=2");
    assert_int_equal(log_cleaned_offset(c->f.log), 7);
    assert_int_equal(log_touched_offset(c->f.log), 7);
    assert_int_equal(log_start_offset(c->f.log), 0);
    assert_int_equal(log_segment_count(c->f.log), 2);

    put(c, "b=3");
    clean(c);
    assert_log(c, "2:c=1 | 5:a=3 | 7:b=3");
    assert_int_equal(cleaner_fixture_leftovers(c), 0);
}

static void the_active_segment_is_not_compacted(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 a=2");
    roll(c);
    put(c, "a=3 a=4");
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
    assert_log(c, "1:a=2 | 2:a=3 3:a=4");
}

static void note_codec(void *ctx, const struct record_batch *b)
{
    assert_int_equal(record_batch_codec(b), b->record_count > 0 ? *(int *)ctx : COMPRESSION_NONE);
}

static void every_codec_is_kept(void **state)
{
    struct cleaner_fixture *c = *state;

    for (int codec = COMPRESSION_NONE; codec <= COMPRESSION_ZSTD; codec++) {
        assert_int_equal(log_restart(c->f.log, 0, NULL, 0), ERR_NONE);
        put(c, "x=1", .codec = codec);
        put(c, "a=1 b=1 c=- d=1", .codec = codec);
        put(c, "x=2 a=2", .codec = codec);
        clean(c);
        put(c, "b=2", .codec = codec);
        clean(c);
        assert_log(c, "(0-0) | 3:c=- 4:d=1 H | 5:x=2 6:a=2 | 7:b=2");
        cleaner_fixture_each(c, 0, note_codec, &codec);
    }
}

static void check_record_details(void *ctx, const struct record_batch *b)
{
    struct record_iterator it;
    struct record r;
    struct str key;
    struct bytes value;

    assert_int_equal(record_batch_delete_horizon(b), *(int64_t *)ctx);
    assert_int_equal(b->max_timestamp, 7000);
    assert_int_equal(b->last_offset_delta, 2);
    assert_int_equal(record_iterator_init(&it, b, RECORDS_WHOLE, NULL, SIZE_MAX), ERR_NONE);
    assert_int_equal(record_iterator_next(&it, &r), ERR_NONE);
    assert_int_equal(r.timestamp, 7000);
    assert_true(record_header_next(&r.headers, &key, &value) && str_eq_lit(key, "trace"));
    assert_memory_equal(value.ptr, "id", 2);
    assert_int_equal(record_iterator_next(&it, &r), ERR_NONE);
    assert_int_equal(r.timestamp, 5000);
    assert_int_equal(r.key.len, 0);
    assert_int_equal(record_iterator_next(&it, &r), ERR_NOT_FOUND);
    record_iterator_deinit(&it);
}

/* The delete horizon takes the place of the base timestamp. An empty key is a key. */
static void timestamps_and_headers_survive(void **state)
{
    struct cleaner_fixture *c = *state;
    struct bytes a = {(const uint8_t *)"a", 1}, empty = {(const uint8_t *)"", 0};
    struct record_header header = {str_from("trace"), {(const uint8_t *)"id", 2}};
    int64_t horizon = c->f.t.unix_ms + CLEANER_FIXTURE_RETENTION_MS;
    struct record_batch_builder b;
    struct iobuf *batch;

    record_batch_builder_init(&b, 0);
    record_batch_builder_add(&b, 9000, a, a, NULL, 0);
    record_batch_builder_add(&b, 7000, a, a, &header, 1);
    record_batch_builder_add(&b, 5000, empty, BYTES_NULL, NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);
    assert_int_equal(log_fixture_append_buf(&c->f, batch, 0, NULL), ERR_NONE);
    clean(c);
    cleaner_fixture_each(c, 0, check_record_details, &horizon);
}

static void a_tombstone_waits_for_its_horizon_and_the_removal_offset(void **state)
{
    struct cleaner_fixture *c = *state;
    struct log_cleaning_view view;

    put(c, "a=1 b=1 z=1");
    put(c, "a=-");
    put(c, "b=- c=1");
    clean(c);
    pass_retention(c);
    clean(c);
    assert_log(c, "2:z=1 | 3:a=- H | 4:b=- 5:c=1 H");
    log_cleaning_view(c->f.log, &view);
    assert_int_equal(view.held_offset, 3);

    log_set_removal_offset(c->f.log, 4);
    clean(c);
    assert_log(c, "2:z=1 | 4:b=- 5:c=1 H");

    put(c, "z=-");
    log_set_removal_offset(c->f.log, 7);
    clean(c);
    c->f.t.unix_ms += CLEANER_FIXTURE_RETENTION_MS - 1;
    clean(c);
    assert_log(c, "(0-2) | 5:c=1 H | 6:z=- H");
    c->f.t.unix_ms += 1;
    clean(c);
    assert_log(c, "(0-2) | 5:c=1 H | 6:z=- H"); /* K20 */
    put(c, "d=1");
    clean(c);
    assert_log(c, "(0-2) | 5:c=1 H | 7:d=1");
    log_cleaning_view(c->f.log, &view);
    assert_int_equal(view.held_offset, -1);
}

static void a_tombstone_is_removed_after_a_truncation_to_the_cleaned_offset(void **state)
{
    struct cleaner_fixture *c = *state;
    struct due_options options = {.high_watermark = 2, .begins_round = true};
    struct due due;

    log_set_removal_offset(c->f.log, 2);
    put(c, "a=- b=1");
    clean(c);
    put(c, "c=1");
    assert_int_equal(log_truncate(c->f.log, 2), ERR_NONE);
    due_check(c->f.log, &options, &due);
    assert_false(due.is_due);
    pass_retention(c);
    due_check(c->f.log, &options, &due);
    assert_true(due.is_due);
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
    assert_log(c, "1:b=1 H");
}

/* K20. No round is due for the tombstone that stays, or the cleaner would run without end. */
static void the_last_tombstone_of_a_log_waits_for_a_later_record(void **state)
{
    struct cleaner_fixture *c = *state;

    log_set_removal_offset(c->f.log, 100);
    put(c, "a=1 b=- c=-");
    clean(c);
    pass_retention(c);
    clean(c);
    assert_log(c, "0:a=1 2:c=- H");
    assert_int_equal(log_cleaned_state(c->f.log).expiry_ms, INT64_MAX);
    put(c, "d=1");
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
    assert_log(c, "0:a=1 H | 3:d=1");
}

/* K20 */
static void the_last_marker_of_a_log_outlives_its_producer(void **state)
{
    struct cleaner_fixture *c = *state;

    log_set_removal_offset(c->f.log, 100);
    put(c, "a=1", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, false);
    expire_producers(c);
    clean(c);
    pass_retention(c);
    clean(c);
    assert_log(c, "(0-0) | 1:abort H");
}

/* A follower may copy an old value and a tombstone whose horizon has passed. If one round removed
 * both, a crash between its swaps could bring the value back. */
static void a_tombstone_outlives_the_round_that_removes_its_value(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1");
    put(c, "a=-", .attributes = RECORD_BATCH_DELETE_HORIZON);
    log_set_removal_offset(c->f.log, 100);
    clean(c);
    assert_log(c, "(0-0) | 1:a=- H");
}

static void set_retention(struct cleaner_fixture *c, int64_t delete_retention_ms)
{
    c->f.config.delete_retention_ms = delete_retention_ms;
    log_configure(c->f.log, &c->f.config);
}

/* K21. The tombstone and the markers can still go once the setting has been lowered. */
static void an_endless_retention_sets_no_horizon(void **state)
{
    struct cleaner_fixture *c = *state;

    set_retention(c, INT64_MAX);
    log_set_removal_offset(c->f.log, 100);
    put(c, "a=-");
    put(c, "b=1", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, true);
    clean(c);
    expire_producers(c);
    put(c, "c=1");
    clean(c);
    assert_log(c, "0:a=- | 1:b=1 | 2:commit | 3:c=1");
    set_retention(c, CLEANER_FIXTURE_RETENTION_MS);
    put(c, "c=2");
    clean(c);
    assert_log(c, "0:a=- H | 1:b=1 | 2:commit H | 4:c=2");
    pass_retention(c);
    clean(c);
    assert_log(c, "(0-0) | 1:b=1 | 4:c=2");
}

static void check_timestamp_is_kept(void *ctx, const struct record_batch *b)
{
    struct record r;

    assert_int_equal(record_batch_find_timestamp(b, 0, 0, NULL, SIZE_MAX, &r), ERR_NONE);
    assert_int_equal(r.timestamp, *(int64_t *)ctx);
    assert_int_equal(b->base_timestamp, *(int64_t *)ctx);
}

/* K21. Releases up to level 10 stored such a horizon. */
static void a_distant_horizon_is_taken_back(void **state)
{
    struct cleaner_fixture *c = *state;
    int64_t timestamp_ms = 7000;
    struct record_batch_builder b;
    struct iobuf *batch;

    set_retention(c, INT64_MAX);
    record_batch_builder_init(&b, 0);
    record_batch_builder_add(&b, INT64_MAX, (struct bytes){(const uint8_t *)"a", 1}, BYTES_NULL,
                             NULL, 0);
    record_batch_builder_add(&b, timestamp_ms, (struct bytes){(const uint8_t *)"a", 1}, BYTES_NULL,
                             NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);

    uint8_t *p = iobuf_bytes(batch);
    struct record_batch header;

    store_be16(p + RECORD_BATCH_CRC_START, RECORD_BATCH_DELETE_HORIZON);
    assert_int_equal(record_batch_parse(p, batch->len, &header), ERR_NONE);
    record_batch_set_timestamp(&header, p, false, timestamp_ms); /* and the CRC */
    assert_int_equal(log_fixture_append_buf(&c->f, batch, 0, NULL), ERR_NONE);
    assert_log(c, "0:a=- 1:a=- H");
    clean(c);
    assert_log(c, "1:a=-");
    cleaner_fixture_each(c, 0, check_timestamp_is_kept, &timestamp_ms);
}

static void young_segments_are_protected(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.min_compaction_lag_ms = 5000;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1 a=2", .timestamp_ms = c->f.t.unix_ms - 6000);
    roll(c);
    put(c, "a=3 a=4", .timestamp_ms = c->f.t.unix_ms - 4000);
    clean(c);
    assert_log(c, "1:a=2 | 2:a=3 3:a=4");
}

static void records_above_the_high_watermark_supersede_nothing(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1");
    roll(c);
    put(c, "a=2 b=1");
    c->f.high_watermark = 2;
    clean(c);
    assert_log(c, "0:a=1 | 1:a=2 2:b=1");
    assert_int_equal(log_cleaned_offset(c->f.log), 1);
}

/* M76: a new replica could copy the batch, and find its marker gone. */
static void committed_batches_stop_being_transactional(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 b=1", .producer_id = 7, TRANSACTIONAL, .codec = COMPRESSION_LZ4);
    cleaner_fixture_end_transaction(c, 7, true);
    clean(c);
    assert_log(c, "0:a=1 1:b=1 | 2:commit");
}

/* M77: a power failure could take the newer value after the older one was removed for it. */
static void a_round_syncs_what_it_relies_on(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.segment_bytes = 100; /* the segment with the newer value is not rewritten */
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1");
    log_sync(c->f.log);
    put(c, "a=2");
    clean(c);
    assert_log(c, "(0-0) | 1:a=2");
    assert_int_equal(log_durable_end_offset(c->f.log), 2);
}

/* M78 */
static void aborted_records_supersede_nothing(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 b=1");
    put(c, "a=2", .producer_id = 7, TRANSACTIONAL);
    put(c, "b=2", .producer_id = 8, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 8, true);
    roll(c);
    cleaner_fixture_end_transaction(c, 7, false); /* it lies above the round's limit */
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
    assert_log(c, "0:a=1 | (2-2) | 3:b=2 | 4:commit | 5:abort");
    assert_int_equal(log_touched_offset(c->f.log), 6);
}

/* M86 */
static void an_open_transaction_limits_the_round(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 a=2");
    roll(c);
    put(c, "a=3", .producer_id = 7, TRANSACTIONAL);
    clean(c);
    assert_log(c, "1:a=2 | 2:a=3 T");
}

/* M79: a follower that copies the log learns where an epoch begins from its first batch. */
static void the_first_batch_of_each_epoch_stays(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "z=1", .leader_epoch = 1);
    put(c, "a=1", .leader_epoch = 1);
    put(c, "a=2", .leader_epoch = 4);
    put(c, "a=3", .leader_epoch = 4);
    put(c, "a=4", .leader_epoch = 4);
    clean(c);
    assert_log(c, "0:z=1 | (2-2) | 4:a=4");
}

/* M80: without its snapshots, the log knows the producer only from the batches, like a new replica.
 */
static void a_retry_is_recognized_after_compaction(void **state)
{
    struct cleaner_fixture *c = *state;
    struct batch_spec retry = {.producer_id = 7, .sequence = 2};
    struct log_append_result result;
    char path[1024];

    put(c, "z=1");
    for (int i = 0; i < 7; i++)
        put(c, "a=1", .producer_id = 7, .sequence = i);
    put(c, "a=2");
    clean(c);
    assert_log(c, "0:z=1 | (3-3) | (4-4) | (5-5) | (6-6) | (7-7) | 8:a=2");
    log_fixture_crash(&c->f);
    assert_int_equal(remove(log_fixture_path(&c->f, path, "00000000000000000009.snapshot")), 0);
    log_fixture_open(&c->f);
    assert_int_equal(log_fixture_append_spec(&c->f, retry, &result), ERR_NONE);
    assert_true(result.duplicate);
    assert_int_equal(result.base_offset, 3);
}

static size_t aborted_count(struct cleaner_fixture *c)
{
    struct log_read_options o = {
        .offset_limit = INT64_MAX, .bytes_max = 4096, .need_aborted = true};
    struct log_read_result r;

    assert_int_equal(cleaner_fixture_read(c, &o, &r), ERR_NONE);
    ioqueue_deinit(&r.data);
    free(r.aborted);
    return r.aborted_count;
}

/* M82 */
static void an_index_entry_stays_as_long_as_its_marker(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, false);
    put(c, "b=1", .producer_id = 7, .sequence = 1, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, true);
    log_set_removal_offset(c->f.log, 4);
    clean(c);
    assert_log(c, "(0-0) | 1:abort H | 2:b=1 | 3:commit");
    assert_int_equal(aborted_count(c), 1);
    assert_int_equal(log_fixture_file_size(&c->f, "00000000000000000000.txnindex"),
                     TXN_INDEX_ENTRY_BYTES);
    pass_retention(c);
    clean(c);
    assert_log(c, "(0-0) | 2:b=1 | 3:commit");
    assert_int_equal(aborted_count(c), 0);
    log_fixture_crash(&c->f);
    log_fixture_open(&c->f);
    assert_int_equal(log_last_stable_offset(c->f.log, 4), 4);
}

static void fail_on_txnindex(void *ctx, const char *line, size_t size)
{
    (void)ctx;
    if (memmem(line, size, ".txnindex", strlen(".txnindex")) != NULL)
        fail_msg("logged: %.*s", (int)size, line);
}

/* The snapshot has the sum of the .txnindex that the round has replaced. */
static void a_crash_after_a_round_brings_no_warning_about_its_index(void **state)
{
    struct cleaner_fixture *c = *state;
    static struct logger logger;

    put(c, "a=1", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, false);
    put(c, "a=2", .producer_id = 7, .sequence = 1, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, false);
    log_set_removal_offset(c->f.log, 4);
    clean(c);
    pass_retention(c);
    clean(c);
    log_fixture_crash(&c->f);
    logger_init(&logger, &c->f.t.env, LOG_WARN, false, fail_on_txnindex, NULL);
    c->f.logger = &logger;
    log_fixture_open(&c->f);
    assert_log(c, "(0-0) | (2-2) | 3:abort");
}

/* The round has moved the entry to the first segment, so that file differs from the snapshot's sum.
 * A replay would notice the damaged record, which otherwise only a reader does. */
static void a_crash_after_a_round_replays_no_cleaned_segment(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1");
    roll(c);
    put(c, "a=2", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, false);
    put(c, "b=1");
    clean(c);
    assert_log(c, "0:a=1 | (1-1) | 2:abort | 3:b=1");
    log_fixture_close(&c->f); /* stores the recovery point */
    log_fixture_open(&c->f);
    put(c, "a=3", .producer_id = 8, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 8, false);
    log_sync(c->f.log);
    log_fixture_crash(&c->f);
    log_fixture_flip(&c->f, "00000000000000000000.log", RECORD_BATCH_HEADER_SIZE + 5);
    log_fixture_open(&c->f);
    assert_null(log_offline_reason(c->f.log));
    log_fixture_flip(&c->f, "00000000000000000000.log", RECORD_BATCH_HEADER_SIZE + 5);
    assert_log(c, "0:a=1 | (1-1) | 2:abort | 3:b=1 | 4:a=3 T | 5:abort");
    assert_int_equal(c->f.log->segments[1]->aborted->count, 1);
}

/* M87: the serial in a producer's last marker keeps a replica from applying a marker twice. */
static void the_last_marker_of_a_producer_stays(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, true);
    put(c, "b=1");
    log_set_removal_offset(c->f.log, 100);
    for (int i = 0; i < 3; i++) {
        clean(c);
        pass_retention(c);
    }
    assert_log(c, "0:a=1 | 1:commit | 2:b=1");

    cleaner_fixture_end_transaction(c, 7, false);
    put(c, "c=1");
    for (int i = 0; i < 3; i++) {
        clean(c);
        pass_retention(c);
    }
    assert_log(c, "0:a=1 | 2:b=1 | 3:abort | 4:c=1");
}

static void the_batches_of_an_expired_producer_go(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "z=1");
    put(c, "a=1", .producer_id = 7, TRANSACTIONAL);
    cleaner_fixture_end_transaction(c, 7, true);
    expire_producers(c);
    put(c, "a=2");
    log_set_removal_offset(c->f.log, 100);
    clean(c);
    pass_retention(c);
    clean(c);
    assert_log(c, "0:z=1 | 3:a=2");
}

static void note_first_offset(void *ctx, const struct record_batch *b)
{
    *(int64_t *)ctx = MIN(*(int64_t *)ctx, b->base_offset);
}

/* M81: the appends have left hints of where their batches began in the old file. */
static void no_position_of_the_old_file_is_used(void **state)
{
    struct cleaner_fixture *c = *state;
    int64_t first = INT64_MAX;

    put(c, "a=1 b=1");
    put(c, "a=2");
    put(c, "c=1");
    put(c, "d=1");
    clean(c);
    cleaner_fixture_each(c, 3, note_first_offset, &first);
    assert_int_equal(first, 3);
}

static void an_unchanged_segment_is_left_alone(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 b=1", .codec = COMPRESSION_GZIP);
    clean(c);
    assert_int_equal(c->progress.written_bytes, 0);
    assert_int_equal(log_cleaned_offset(c->f.log), 2);
}

static void segments_are_merged_within_their_limits(void **state)
{
    struct cleaner_fixture *c = *state;
    char records[32];

    c->f.config.segment_bytes = 250; /* three of these batches */
    log_configure(c->f.log, &c->f.config);
    for (int i = 0; i < 7; i++) {
        (void)snprintf(records, sizeof records, "k%d=1", i);
        put(c, records);
        roll(c);
    }
    clean(c);
    assert_int_equal(log_segment_count(c->f.log), 4);
    assert_true(log_fixture_exists(&c->f, "00000000000000000003.log"));
    assert_false(log_fixture_exists(&c->f, "00000000000000000004.snapshot"));
}

static void merging_does_not_keep_old_records_from_retention(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.cleanup_delete = true;
    c->f.config.retention_ms = c->f.config.segment_ms = 10000;
    log_configure(c->f.log, &c->f.config);
    put(c, "a=1", .timestamp_ms = 1000);
    clean(c);
    put(c, "b=1", .timestamp_ms = 9000);
    clean(c);
    put(c, "c=1", .timestamp_ms = 17000);
    clean(c);
    assert_int_equal(log_maintain(c->f.log, INT64_MAX, 20000), 1);
    assert_log(c, "2:c=1");
}

static void merged_offsets_fit_31_bits(void **state)
{
    struct cleaner_fixture *c = *state;

    log_take_touched_offset(c->f.log, INT64_C(1) << 33);
    assert_int_equal(log_fixture_follow(&c->f, 5), ERR_NONE);
    assert_int_equal(log_fixture_follow(&c->f, INT64_C(1) << 32), ERR_NONE);
    clean(c);
    assert_log(c, "(5-5) | (4294967296-4294967296)");
    assert_int_equal(log_segment_count(c->f.log), 3);
    assert_false(log_fixture_exists(&c->f, FILE_GAPS));
    log_fixture_crash(&c->f);
    log_fixture_open(&c->f);
    assert_log(c, "(5-5) | (4294967296-4294967296)");
}

static void a_lookup_by_time_finds_a_record_that_stays(void **state)
{
    struct cleaner_fixture *c = *state;
    struct timestamp_offset found;

    put(c, "a=1", .timestamp_ms = 1000);
    roll(c);
    put(c, "b=1 a=- c=1", .timestamp_ms = 2000);
    put(c, "b=2", .timestamp_ms = 3000);
    clean(c);
    assert_int_equal(log_offset_for_timestamp(c->f.log, 500, INT64_MAX, &found), ERR_NONE);
    assert_int_equal(found.offset, 2);
    assert_int_equal(found.timestamp_ms, 2001);
}

static void assert_greatest_timestamp(struct cleaner_fixture *c, int64_t timestamp_ms,
                                      int64_t offset)
{
    struct timestamp_offset found;

    assert_int_equal(log_max_timestamp(c->f.log, INT64_MAX, &found), ERR_NONE);
    assert_int_equal(found.offset, offset);
    assert_int_equal(found.timestamp_ms, timestamp_ms);
}

/* An empty batch still has the timestamp of a removed record. Of equal timestamps the first wins.
 */
static void the_greatest_timestamp_is_that_of_a_record_that_stays(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1", .timestamp_ms = 9000);
    put(c, "b=1", .timestamp_ms = 5000);
    put(c, "a=2", .timestamp_ms = 1000);
    put(c, "c=1", .timestamp_ms = 5000);
    clean(c);
    assert_log(c, "(0-0) | 1:b=1 | 2:a=2 | 3:c=1");
    assert_greatest_timestamp(c, 5000, 1);
    put(c, "d=1", .timestamp_ms = 5000);
    assert_greatest_timestamp(c, 5000, 1);
    put(c, "e=1", .timestamp_ms = 6000);
    assert_greatest_timestamp(c, 6000, 5);
}

int main(void)
{
#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)
    const struct CMUnitTest tests[] = {
        TEST(only_the_last_value_of_a_key_stays),
        TEST(the_active_segment_is_not_compacted),
        TEST(every_codec_is_kept),
        TEST(timestamps_and_headers_survive),
        TEST(a_tombstone_waits_for_its_horizon_and_the_removal_offset),
        TEST(a_tombstone_is_removed_after_a_truncation_to_the_cleaned_offset),
        TEST(the_last_tombstone_of_a_log_waits_for_a_later_record),
        TEST(the_last_marker_of_a_log_outlives_its_producer),
        TEST(a_tombstone_outlives_the_round_that_removes_its_value),
        TEST(an_endless_retention_sets_no_horizon),
        TEST(a_distant_horizon_is_taken_back),
        TEST(young_segments_are_protected),
        TEST(records_above_the_high_watermark_supersede_nothing),
        TEST(committed_batches_stop_being_transactional),
        TEST(a_round_syncs_what_it_relies_on),
        TEST(aborted_records_supersede_nothing),
        TEST(an_open_transaction_limits_the_round),
        TEST(the_first_batch_of_each_epoch_stays),
        TEST(a_retry_is_recognized_after_compaction),
        TEST(an_index_entry_stays_as_long_as_its_marker),
        TEST(a_crash_after_a_round_brings_no_warning_about_its_index),
        TEST(a_crash_after_a_round_replays_no_cleaned_segment),
        TEST(the_last_marker_of_a_producer_stays),
        TEST(the_batches_of_an_expired_producer_go),
        TEST(no_position_of_the_old_file_is_used),
        TEST(an_unchanged_segment_is_left_alone),
        TEST(segments_are_merged_within_their_limits),
        TEST(merging_does_not_keep_old_records_from_retention),
        TEST(merged_offsets_fit_31_bits),
        TEST(a_lookup_by_time_finds_a_record_that_stays),
        TEST(the_greatest_timestamp_is_that_of_a_record_that_stays),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
