/* What a consumer is sent from a compacted log (CR1 to CR4). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "storage/log/log_consumer.h"
#include "storage/log/log_internal.h"
#include "tests/support/c/cleaner_fixture.h"

#define put   cleaner_fixture_put
#define clean cleaner_fixture_clean
#define roll  cleaner_fixture_roll

#define assert_log(c, expected) assert_string_equal(cleaner_fixture_text(c), expected)
#define assert_read(c, expected, ...)                                                              \
    assert_string_equal(read_text(c, (struct ask){__VA_ARGS__}), expected)

struct ask {
    int64_t offset, limit; /* a limit of 0 is the log end offset */
    size_t bytes;          /* 1 MiB */
    bool is_not_first, marker_comes_early;
};

/* One Fetch. However long the way to the next record is, one load must be enough. */
static void read_once(struct cleaner_fixture *c, struct ask ask, struct log_read_result *out)
{
    struct log_read_options o = {.offset = ask.offset,
                                 .offset_limit =
                                     ask.limit > 0 ? ask.limit : log_end_offset(c->f.log),
                                 .bytes_max = ask.bytes > 0 ? ask.bytes : 1 << 20,
                                 .at_least_one = !ask.is_not_first};
    struct log_consumer consumer = {.marker_comes_early = ask.marker_comes_early};
    enum err e = log_consumer_read(c->f.log, &o, &consumer, out);

    if (e == ERR_AGAIN) {
        assert_int_equal(consumer.search != NULL ? log_consumer_load(c->f.log, &consumer)
                                                 : log_load(c->f.log, o.offset, o.bytes_max),
                         ERR_NONE);
        e = log_consumer_read(c->f.log, &o, &consumer, out);
    }
    assert_int_equal(e, ERR_NONE);
    log_consumer_deinit(&consumer);
}

static const char *read_text(struct cleaner_fixture *c, struct ask ask)
{
    struct log_read_result r;

    read_once(c, ask, &r);
    return cleaner_fixture_text_of(c, &r);
}

static void note_last(void *ctx, const struct record_batch *b)
{
    *(struct record_batch *)ctx = *b;
}

static struct record_batch last_batch(struct cleaner_fixture *c, struct ask ask)
{
    struct record_batch b = {.base_offset = INT64_MIN};
    struct log_read_result r;

    read_once(c, ask, &r);
    cleaner_fixture_each_of(&r, note_last, &b);
    return b;
}

/* Removes every tombstone, also one that ends the log, as releases up to level 10 did. */
static void remove_tombstones(struct cleaner_fixture *c)
{
    int64_t end = log_end_offset(c->f.log);

    log_set_removal_offset(c->f.log, end);
    clean(c);
    c->f.t.unix_ms += CLEANER_FIXTURE_RETENTION_MS;
    put(c, "later=1", .leader_epoch = MAX(log_latest_epoch(c->f.log), 0));
    assert_int_equal(cleaner_fixture_finish(c, cleaner_fixture_begin(c)), ROUND_DONE);
    assert_int_equal(log_truncate(c->f.log, end), ERR_NONE);
}

static void empty_batches_are_left_out(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1", .producer_id = 7);
    put(c, "a=2", .producer_id = 7, .sequence = 1);
    put(c, "b=1");
    put(c, "a=3", .producer_id = 7, .sequence = 2);
    put(c, "a=4");
    clean(c);
    assert_log(c, "(0-0) | (1-1) | 2:b=1 | (3-3) | 4:a=4");
    assert_read(c, "2:b=1 | 4:a=4", .offset = 0);
    assert_read(c, "2:b=1", .offset = 0, .bytes = 1);
    assert_read(c, "4:a=4", .offset = 3, .bytes = 1);
    assert_read(c, "", .offset = 3, .bytes = 62, .is_not_first = true);
    assert_read(c, "", .offset = 5);
}

static void one_read_passes_many_emptied_segments(void **state)
{
    struct cleaner_fixture *c = *state;

    c->f.config.segment_bytes = 100;
    log_configure(c->f.log, &c->f.config);
    for (int i = 0; i < 40; i++)
        put(c, "a=1");
    clean(c);
    assert_int_equal(log_segment_count(c->f.log), 41);
    assert_read(c, "39:a=1", .offset = 0);
    log_fixture_close(&c->f);
    log_fixture_open(&c->f);
    assert_read(c, "39:a=1", .offset = 0);
}

/* KafkaJS, Sarama and kafka-go go on from the offset after their last record. */
static void a_batch_with_only_earlier_records_is_passed(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1 b=1 c=1", .codec = COMPRESSION_GZIP);
    put(c, "b=2 c=2");
    clean(c);
    assert_read(c, "0:a=1", .offset = 0, .bytes = 1);
    assert_read(c, "3:b=2 4:c=2", .offset = 1, .bytes = 1);
}

static void a_filler_stands_for_a_removed_last_record(void **state)
{
    struct cleaner_fixture *c = *state;

    put(c, "a=1", .leader_epoch = 3);
    put(c, "b=1 b=-", .leader_epoch = 3);
    remove_tombstones(c);
    assert_log(c, "0:a=1 | (1-2)");
    assert_read(c, "0:a=1", .offset = 0);
    assert_read(c, "2:commit", .offset = 1);
    assert_read(c, "2:commit", .offset = 2);
    assert_read(c, "", .offset = 1, .bytes = 70, .is_not_first = true);
    assert_int_equal(last_batch(c, (struct ask){.offset = 1}).partition_leader_epoch, 3);

    struct ask early = {.offset = 1, .marker_comes_early = true};
    struct record_batch b = last_batch(c, early);

    assert_string_equal(read_text(c, early), "0:commit");
    assert_int_equal(record_batch_last_offset(&b), 2);

    put(c, "c=1", .leader_epoch = 3);
    assert_read(c, "3:c=1", .offset = 1);
    assert_read(c, "2:commit", .offset = 1, .limit = 3);
}

static void a_last_batch_ends_with_its_last_record(void **state)
{
    struct cleaner_fixture *c = *state;

    for (int codec = COMPRESSION_NONE; codec <= COMPRESSION_ZSTD; codec++) {
        assert_int_equal(log_restart(c->f.log, 0, NULL, 0), ERR_NONE);
        put(c, "z=1");
        put(c, "a=1 a=2 b=-", .codec = codec);
        remove_tombstones(c);
        assert_read(c, "0:z=1 | 2:a=2 H", .offset = 0);
        assert_int_equal(last_batch(c, (struct ask){.offset = 0}).last_offset_delta, 1);
        assert_read(c, "3:commit", .offset = 3);
        put(c, "c=1");
        assert_int_equal(last_batch(c, (struct ask){.offset = 1, .bytes = 1}).last_offset_delta, 2);
    }
}

/* Kafka's cleaner leaves no touched offset. */
static void a_log_that_kafka_has_cleaned_is_filtered_too(void **state)
{
    struct cleaner_fixture *c = *state;
    char path[1024];

    put(c, "a=1", .producer_id = 7);
    put(c, "a=2");
    clean(c);
    log_fixture_close(&c->f);
    assert_int_equal(remove(log_fixture_path(&c->f, path, "fluxmq-cleaned")), 0);
    log_fixture_open(&c->f);
    assert_int_equal(log_touched_offset(c->f.log), 0);
    assert_read(c, "1:a=2", .offset = 0);
}

/* Its last offset would otherwise make the consumer skip records. */
static void a_damaged_empty_batch_takes_the_log_offline(void **state)
{
    struct cleaner_fixture *c = *state;
    struct log_read_options o = {.offset_limit = 2, .bytes_max = 1000};
    struct log_consumer consumer = {.search = NULL};
    struct log_read_result r;

    put(c, "a=1");
    put(c, "a=2");
    clean(c);
    assert_log(c, "(0-0) | 1:a=2");
    log_fixture_flip(&c->f, "00000000000000000000.log", 26);
    assert_int_equal(log_consumer_read(c->f.log, &o, &consumer, &r), ERR_KAFKA_STORAGE_ERROR);
    assert_non_null(log_offline_reason(c->f.log));
    log_consumer_deinit(&consumer);
}

static void findings_do_not_outlive_a_truncation(void **state)
{
    struct cleaner_fixture *c = *state;
    struct log_read_options o = {.offset_limit = 10, .bytes_max = 1, .at_least_one = true};
    struct log_consumer consumer = {.search = NULL};
    struct log_read_result r;

    for (int i = 0; i < 10; i++)
        put(c, "a=1", .producer_id = 7 + i);
    clean(c);
    assert_int_equal(log_consumer_read(c->f.log, &o, &consumer, &r), ERR_AGAIN);
    assert_int_equal(log_consumer_load(c->f.log, &consumer), ERR_NONE);
    assert_int_equal(log_truncate(c->f.log, 0), ERR_NONE);
    for (int i = 0; i < 10; i++)
        put(c, "b=1");
    assert_int_equal(log_consumer_read(c->f.log, &o, &consumer, &r), ERR_NONE);
    assert_string_equal(cleaner_fixture_text_of(c, &r), "0:b=1");
    log_consumer_deinit(&consumer);
}

/* ---- whole logs ---- */

struct consumed {
    int64_t position; /* after the last record or marker, as KafkaJS keeps it */
    int64_t count, sum;
    bool allows_empty;
};

static void consume(void *ctx, const struct record_batch *b)
{
    struct consumed *c = ctx;
    struct record_iterator it;
    struct record r;

    assert_true(b->record_count > 0 || c->allows_empty);
    assert_int_equal(record_iterator_init(&it, b, RECORDS_SKIP, NULL, SIZE_MAX), ERR_NONE);
    while (record_iterator_next(&it, &r) == ERR_NONE) {
        if (r.offset < c->position)
            continue;
        c->position = r.offset + 1;
        c->count += !record_batch_is_control(b);
        c->sum += record_batch_is_control(b) ? 0 : r.offset;
    }
    record_iterator_deinit(&it);
}

static void check_reading(struct cleaner_fixture *c, int64_t from, size_t bytes)
{
    struct consumed stored = {.position = from, .allows_empty = true}, got = {.position = from};

    cleaner_fixture_each(c, from, consume, &stored);
    while (got.position < log_end_offset(c->f.log)) {
        int64_t before = got.position;
        struct log_read_result r;

        read_once(c, (struct ask){.offset = before, .bytes = bytes}, &r);
        cleaner_fixture_each_of(&r, consume, &got);
        assert_true(got.position > before);
    }
    assert_int_equal(got.position, log_end_offset(c->f.log));
    assert_int_equal(got.count, stored.count);
    assert_int_equal(got.sum, stored.sum);
}

static void more_pieces_and_batches_than_one_read_takes(void **state)
{
    struct cleaner_fixture *c = *state;
    char text[32];

    for (int i = 0; i < 2 * LOG_CONSUMER_PIECES_MAX + 10; i++) {
        snprintf(text, sizeof text, "k%d=1", i);
        put(c, "a=1", .producer_id = 7 + i);
        put(c, text);
    }
    for (int i = 0; i < LOG_CONSUMER_BATCHES_MAX + 10; i++)
        put(c, "a=1", .producer_id = 1000 + i);
    put(c, "a=2");
    clean(c);
    check_reading(c, 0, 1 << 20);
}

static uint32_t below(uint64_t *seed, uint32_t n)
{
    *seed = *seed * UINT64_C(6364136223846793005) + 1;
    return (uint32_t)(*seed >> 33) % n;
}

static void put_random_batch(struct cleaner_fixture *c, uint64_t *seed)
{
    char text[128];
    int size = 0;

    for (uint32_t n = 1 + below(seed, 4); n > 0; n--) {
        uint32_t key = below(seed, 12);

        size += snprintf(text + size, sizeof text - (size_t)size, "k%u=%s ", key,
                         below(seed, 3) == 0 ? "-" : "1");
    }

    int codec = (int)below(seed, COMPRESSION_ZSTD + 1);

    put(c, text, .codec = codec, .producer_id = below(seed, 2) * (1 + log_end_offset(c->f.log)));
}

static void random_logs_are_read_to_their_end_from_every_offset(void **state)
{
    struct cleaner_fixture *c = *state;

    for (uint64_t run = 1; run <= 12; run++) {
        uint64_t seed = run;

        assert_int_equal(log_restart(c->f.log, 0, NULL, 0), ERR_NONE);
        c->f.config.segment_bytes = run % 2 == 0 ? 400 : 4000;
        log_configure(c->f.log, &c->f.config);
        for (int i = 0; i < 25; i++)
            put_random_batch(c, &seed);
        remove_tombstones(c);
        for (int64_t from = 0; from < log_end_offset(c->f.log); from++)
            check_reading(c, from, from % 3 == 0 ? 1 : from % 3 == 1 ? 200 : 1 << 20);
    }
}

#define TEST(fn)                                                                                   \
    cmocka_unit_test_setup_teardown(fn, cleaner_fixture_setup, cleaner_fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(empty_batches_are_left_out),
        TEST(one_read_passes_many_emptied_segments),
        TEST(a_batch_with_only_earlier_records_is_passed),
        TEST(a_filler_stands_for_a_removed_last_record),
        TEST(a_last_batch_ends_with_its_last_record),
        TEST(a_log_that_kafka_has_cleaned_is_filtered_too),
        TEST(a_damaged_empty_batch_takes_the_log_offline),
        TEST(findings_do_not_outlive_a_truncation),
        TEST(more_pieces_and_batches_than_one_read_takes),
        TEST(random_logs_are_read_to_their_end_from_every_offset),
    };

    cmocka_set_test_filter(getenv("FLUXMQ_TEST"));
    return cmocka_run_group_tests(tests, NULL, NULL);
}
