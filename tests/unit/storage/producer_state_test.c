/* Producers: sequences, epochs, transactions, expiry, snapshots (P5). */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "protocol/records/crc32c.h"
#include "storage/format/producer_state.h"

#define DAY 86400000

static struct record_batch data(int64_t id, int16_t epoch, int32_t sequence, int32_t records,
                                int64_t offset, int64_t timestamp)
{
    return (struct record_batch){.base_offset = offset,
                                 .last_offset_delta = records - 1,
                                 .max_timestamp = timestamp,
                                 .producer_id = id,
                                 .producer_epoch = epoch,
                                 .base_sequence = sequence,
                                 .record_count = records};
}

static enum err check(struct producer_state *s, struct record_batch b, struct producer_verdict *v)
{
    struct producer_verdict ignored;

    return producer_state_check(s, &b, APPEND_CLIENT, v != NULL ? v : &ignored);
}

static void put(struct producer_state *s, struct record_batch b)
{
    struct completed_transaction ended;

    assert_int_equal(check(s, b, NULL), ERR_NONE);
    assert_false(producer_state_update(s, &b, &ended));
}

static int setup(void **state)
{
    struct producer_state *s = xcalloc(1, sizeof *s);

    producer_state_init(s, 1);
    *state = s;
    return 0;
}

static int teardown(void **state)
{
    producer_state_deinit(*state);
    free(*state);
    return 0;
}

/* Sequences go from 2^31-1 to 0, also inside a batch. */
static void sequences_wrap(void **state)
{
    struct producer_state *s = *state;
    struct producer_verdict v;

    put(s, data(1, 0, INT32_MAX - 3, 2, 0, 1000));
    put(s, data(1, 0, INT32_MAX - 1, 4, 2, 1000)); /* ends with sequence 1 */
    assert_int_equal(check(s, data(1, 0, 3, 1, 6, 1000), NULL), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    put(s, data(1, 0, 2, 1, 6, 1000));
    assert_int_equal(check(s, data(1, 0, INT32_MAX - 1, 4, 7, 1000), &v), ERR_NONE);
    assert_true(v.duplicate);
    assert_int_equal(v.base_offset, 2);
}

/* KIP-360: a new epoch begins at sequence 0; an old one is fenced. */
static void epochs_fence(void **state)
{
    struct producer_state *s = *state;

    put(s, data(1, 5, 0, 1, 0, 1000));
    assert_int_equal(check(s, data(1, 6, 1, 1, 1, 1000), NULL), ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    put(s, data(1, 6, 0, 1, 1, 1000));
    assert_int_equal(check(s, data(1, 5, 1, 1, 2, 1000), NULL), ERR_INVALID_PRODUCER_EPOCH);
    /* The same sequence of another epoch is no duplicate. */
    struct producer_verdict v;

    assert_int_equal(check(s, data(1, 5, 0, 1, 2, 1000), &v), ERR_INVALID_PRODUCER_EPOCH);
    assert_false(v.duplicate);
}

/* One of whom nothing is known may begin anywhere, as in Kafka. */
static void unknown_producer_may_begin_anywhere(void **state)
{
    put(*state, data(1, 3, 4711, 1, 0, 1000));
}

/* Who is silent for long goes, by the clock of the node. What the records say of time does not
 * count: others may fill in history, or write far into the future, between a batch and its retry.
 */
static void only_silence_expires(void **state)
{
    struct producer_state *s = *state;
    struct record_batch open = data(3, 0, 0, 1, 2, 1000);
    struct producer_verdict v;
    uint64_t day_ns = (uint64_t)DAY * 1000000u, now_ns = 5 * day_ns;

    open.attributes = RECORD_BATCH_TRANSACTIONAL;
    put(s, data(1, 0, 0, 1, 0, 1000));
    put(s, data(2, 0, 0, 1, 1, 1000 + 10 * (int64_t)DAY));
    put(s, open);
    producer_state_expire(s, now_ns, DAY); /* it is the first to see them */
    producer_state_expire(s, now_ns + day_ns - 1, DAY);
    assert_int_equal(check(s, data(1, 0, 0, 1, 3, 1000), &v), ERR_NONE);
    assert_true(v.duplicate);
    put(s, data(2, 0, 1, 1, 3, 1000));
    producer_state_expire(s, now_ns + day_ns, DAY);
    assert_int_equal(check(s, data(1, 0, 0, 1, 4, 1000), &v), ERR_NONE);
    assert_false(v.duplicate);
    assert_int_equal(producer_state_count(s), 2);
    producer_state_expire(s, now_ns + 2 * day_ns, DAY);
    assert_int_equal(producer_state_count(s), 1); /* the open transaction stays */
}

static bool is_known(struct producer_state *s, int64_t id)
{
    struct producer_verdict v;

    assert_int_equal(check(s, data(id, 0, 0, 1, 0, 1000), &v), ERR_NONE);
    return v.duplicate;
}

/* However many there are, a new one may write: who has been silent longest is forgotten for it, but
 * for an open transaction. */
static void a_new_producer_takes_the_place_of_the_most_silent(void **state)
{
    struct producer_state *s = *state;
    struct record_batch open = data(0, 0, 0, 1, 0, 1000);

    open.attributes = RECORD_BATCH_TRANSACTIONAL;
    put(s, open);
    for (int64_t id = 1; id < PRODUCERS_PER_LOG_MAX; id++)
        put(s, data(id, 0, 0, 1, id, 1000));
    put(s, data(1, 0, 1, 1, PRODUCERS_PER_LOG_MAX, 1000));
    put(s, data(PRODUCERS_PER_LOG_MAX, 0, 0, 1, PRODUCERS_PER_LOG_MAX + 1, 1000));
    assert_int_equal(producer_state_count(s), PRODUCERS_PER_LOG_MAX);
    assert_int_equal(producer_state_first_open(s), 0);
    assert_true(is_known(s, 1) && !is_known(s, 2) && is_known(s, 3));
}

/* Of what was before an offset those who wrote last are told, as they were then. */
static void who_wrote_last_is_told_first(void **state)
{
    struct producer_state *s = *state, t;
    struct errmsg why;
    size_t size;

    for (int64_t id = 1; id <= 4; id++)
        put(s, data(id, 0, 0, 1, id, 1000));
    put(s, data(1, 0, 1, 1, 5, 1000));
    put(s, data(5, 0, 0, 1, 6, 1000));

    uint8_t *p = producer_state_encode_before(s, 4, 2, &size);

    producer_state_init(&t, 2);
    assert_int_equal(producer_state_decode(&t, p, size, &why), ERR_NONE);
    assert_int_equal(producer_state_count(&t), 2);
    assert_true(is_known(&t, 1) && is_known(&t, 3));
    put(&t, data(1, 0, 1, 1, 5, 1000)); /* what came later is not known there */
    producer_state_deinit(&t);
    free(p);
}

/* Five unreplicated batches push an acknowledged one out of the leader's memory. */
static void a_follower_learns_where_forgotten_batches_ended(void **state)
{
    struct producer_state *s = *state, t;
    struct errmsg why;
    size_t size;

    for (int32_t i = 0; i <= PRODUCER_BATCHES_KEPT; i++)
        put(s, data(1, 0, 10 + 2 * i, 2, 98 + 2 * i, 1000));

    uint8_t *p = producer_state_encode_before(s, 100, 10, &size);

    producer_state_init(&t, 2);
    assert_int_equal(producer_state_decode(&t, p, size, &why), ERR_NONE);
    assert_int_equal(check(&t, data(1, 0, 10, 2, 100, 1000), NULL),
                     ERR_OUT_OF_ORDER_SEQUENCE_NUMBER);
    put(&t, data(1, 0, 12, 2, 100, 1000));
    producer_state_deinit(&t);
    free(p);
}

/* A restart makes nobody young again, or daily ones would keep all who ever wrote. But an hour is
 * left to each: record time may lie, and a retry may be under way. */
static void silence_goes_on_after_a_restart(void **state)
{
    struct producer_state *s = *state;
    const int64_t now_unix_ms = 100 * (int64_t)DAY, hour_ms = DAY / 24;
    const uint64_t now_ns = 1000, hour_ns = (uint64_t)hour_ms * 1000000u; /* the machine is new */

    put(s, data(1, 0, 0, 1, 0, 1000));                       /* long ago */
    put(s, data(2, 0, 0, 1, 1, now_unix_ms - 12 * hour_ms)); /* half of its time is over */
    put(s, data(3, 0, 0, 1, 2, now_unix_ms + DAY));
    producer_state_loaded(s, now_ns, now_unix_ms, DAY);
    for (uint64_t hour = 0; hour <= 24; hour++) {
        producer_state_expire(s, now_ns + hour * hour_ns, DAY);
        assert_int_equal(producer_state_count(s), (hour < 1) + (hour < 12) + (hour < 24));
    }
}

/* Compaction leaves markers without their record. A follower takes them as they are; who sends one
 * must say what it ends. */
static void a_follower_takes_an_empty_marker(void **state)
{
    struct producer_state *s = *state;
    struct record_batch b = data(1, 2, -1, 1, 7, -1);
    struct producer_verdict v;
    struct completed_transaction ended;

    b.attributes = RECORD_BATCH_TRANSACTIONAL | RECORD_BATCH_CONTROL;
    b.record_count = 0;
    assert_int_equal(producer_state_check(s, &b, APPEND_COORDINATOR, &v), ERR_MALFORMED);
    assert_int_equal(producer_state_check(s, &b, APPEND_REPLICA, &v), ERR_NONE);
    assert_false(producer_state_update(s, &b, &ended));
}

/* A transactional producer must not write outside its open transaction. */
static void open_transaction_is_exclusive(void **state)
{
    struct producer_state *s = *state;
    struct record_batch b = data(1, 0, 0, 1, 7, 1000);

    b.attributes = RECORD_BATCH_TRANSACTIONAL;
    put(s, b);
    assert_int_equal(producer_state_first_open(s), 7);
    assert_int_equal(check(s, data(1, 0, 1, 1, 8, 1000), NULL), ERR_INVALID_TXN_STATE);
}

/* A snapshot gives back every batch; cut or changed anywhere it gives back nothing. */
static void snapshots_come_back_whole(void **state)
{
    struct producer_state *s = *state, t;
    struct errmsg why;
    size_t size, again_size;

    for (int id = 1; id <= 3; id++) {
        for (int i = 0; i < id * 3; i++)
            put(s, data(id, 2, i * 2, 2, id * 100 + i * 2, 1000 + i));
    }

    uint8_t *p = producer_state_encode(s, &size);

    producer_state_init(&t, 2);
    assert_int_equal(producer_state_decode(&t, p, size, &why), ERR_NONE);

    uint8_t *again = producer_state_encode(&t, &again_size);

    assert_int_equal(size, again_size);
    assert_memory_equal(p, again, size);
    for (size_t n = 0; n < size; n++) {
        assert_int_equal(producer_state_decode(&t, p, n, &why), ERR_CORRUPT);
        p[n] ^= 1;
        assert_int_equal(producer_state_decode(&t, p, size, &why), ERR_CORRUPT);
        assert_int_equal(producer_state_count(&t), 0);
        p[n] ^= 1;
    }
    /* Without our part it is Kafka's file: one batch for each producer. */
    size_t kafka = 10 + 3 * 46;

    store_be32(p + 2, crc32c(0, p + 6, kafka - 6));
    assert_int_equal(producer_state_decode(&t, p, kafka, &why), ERR_NONE);
    assert_int_equal(producer_state_count(&t), 3);
    producer_state_deinit(&t);
    free(p);
    free(again);
}

/* It has written before the log's start, so it must be forgotten before those in the log. */
static void a_learned_producer_is_the_oldest(void **state)
{
    struct producer_state *s = *state, told;

    producer_state_init(&told, 1);
    put(&told, data(7, 0, 0, 1, 0, 1000));
    put(s, data(8, 0, 0, 1, 1, 1000));
    put(s, data(9, 0, 0, 1, 2, 1000));
    producer_state_add_unknown(s, &told);
    producer_state_deinit(&told);
    assert_int_equal(s->oldest->producer_id, 7);
    assert_int_equal(s->newest->producer_id, 9);
    producer_state_expire(s, 5000000000, 1000);
    assert_int_equal(producer_state_count(s), 3);
}

int main(void)
{
#define TEST(fn) cmocka_unit_test_setup_teardown(fn, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(sequences_wrap),
        TEST(epochs_fence),
        TEST(a_follower_learns_where_forgotten_batches_ended),
        TEST(unknown_producer_may_begin_anywhere),
        TEST(only_silence_expires),
        TEST(a_new_producer_takes_the_place_of_the_most_silent),
        TEST(who_wrote_last_is_told_first),
        TEST(a_learned_producer_is_the_oldest),
        TEST(silence_goes_on_after_a_restart),
        TEST(a_follower_takes_an_empty_marker),
        TEST(open_transaction_is_exclusive),
        TEST(snapshots_come_back_whole),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
