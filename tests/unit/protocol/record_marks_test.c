/* A filter gives the same verdict in vector runs, in scalar runs and one record at a time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "protocol/records/record_run_avx2.h"
#include "tests/support/c/record_reference.h"

#define BYTES(text) ((struct bytes){(const uint8_t *)(text), sizeof(text) - 1})

static uint64_t random_state = 1;

static int32_t below(int32_t limit)
{
    random_state = random_state * 6364136223846793005u + 1442695040888963407u;
    return (int32_t)((random_state >> 33) % (uint64_t)limit);
}

/* Keys may start with "key-1", and values with "val-1", "val-2" or "a longer mark". */
static struct record_filter some_filter(bool has_keys)
{
    struct record_filter f = {.key.header = has_keys ? STR_LIT("k") : STR_EMPTY,
                              .value.header = STR_LIT("v")};

    record_marks_add(&f.key, false, BYTES("key-1"));
    record_marks_add(&f.value, false, BYTES("val-1"));
    record_marks_add(&f.value, false, BYTES("val-2"));
    record_marks_add(&f.value, false, BYTES("a longer mark"));
    record_marks_add(&f.value, true, BYTES("head-1"));
    return f;
}

struct sample {
    struct bytes key, value;
    struct record_header headers[2];
    int32_t header_count;
};

/* The longest samples have a length of two bytes. */
static struct sample plain_sample(void)
{
    static const uint8_t key[100] = "key-1", values[2][100] = {"val-1", "val-2"};
    static const int32_t lengths[] = {-1, 5, 6, 63, 64, 100};

    return (struct sample){.key = {key, lengths[below(ARRAY_COUNT(lengths))]},
                           .value = {values[below(2)], lengths[below(ARRAY_COUNT(lengths))]}};
}

/* A batch of plain samples, with `odd` at the index `at`. */
static struct iobuf *batch_with(struct sample odd, int32_t at, int32_t count, int codec)
{
    struct record_batch_builder b;
    struct iobuf *batch = NULL;

    record_batch_builder_init(&b, 0);
    b.codec = codec;
    for (int32_t i = 0; i < count; i++) {
        struct sample s = i == at ? odd : plain_sample();

        record_batch_builder_add(&b, 1, s.key, s.value, s.headers, s.header_count);
    }
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);
    return batch;
}

static bool is_accepted(const struct iobuf *batch, const struct record_filter *filter)
{
    const struct record_validation rules = {.produce_version = 12,
                                            .max_message_bytes = INT32_MAX,
                                            .timestamp_before_max_ms = INT64_MAX,
                                            .timestamp_after_max_ms = INT64_MAX,
                                            .compression_type = RECORD_COMPRESSION_PRODUCER,
                                            .decompressed_bytes_max = SIZE_MAX,
                                            .filter = filter};
    struct record_verdict v;

    assert_int_equal(record_batch_validate(batch->ptr, batch->len, &rules, &v), ERR_NONE);
    check_verdict_against_iterator(ERR_NONE, &v, &rules);
    return v.is_accepted_by_filter;
}

/* The sample stands at every place of a short batch, and at some places of a long one. */
static void expect(struct sample s, bool has_keys, bool accepted)
{
    const struct record_filter filter = some_filter(has_keys);

    for (int32_t round = 0; round < 50; round++) {
        int32_t count = round < 42 ? 42 : 400, at = round < 42 ? round : below(count);
        struct iobuf *batch = batch_with(s, at, count, round < 45 ? 0 : round - 45);

        assert_int_equal(is_accepted(batch, &filter), accepted);
        iobuf_unref(batch);
    }
}

static void every_byte_of_a_mark_counts(void **state)
{
    (void)state;
    expect((struct sample){.key = BYTES("key-1"), .value = BYTES("a longer mark")}, true, true);
    expect((struct sample){.key = BYTES("key-1"), .value = BYTES("a longer marK")}, true, false);
    for (int i = 0; i < 5; i++) {
        uint8_t key[70] = "key-1", value[70] = "val-1";

        key[i] ^= 0x40;
        value[i] ^= 0x40;
        expect((struct sample){.key = {key, 5 + 16 * i}, .value = BYTES_NULL}, true, false);
        expect((struct sample){.key = {key, 5 + 16 * i}, .value = BYTES_NULL}, false, true);
        expect((struct sample){.key = BYTES_NULL, .value = {value, 5 + 16 * i}}, true, false);
    }
}

/* The byte after this key is the value's length, 49, which is also the last byte of the mark. */
static void the_bytes_after_a_short_field_do_not_complete_a_mark(void **state)
{
    static const uint8_t value[49] = "val-1";
    struct record_filter filter = some_filter(true);
    struct iobuf *batch =
        batch_with((struct sample){.key = BYTES("key-"), .value = {value, 49}}, 12, 100, 0);

    (void)state;
    record_marks_add(&filter.key, false, BYTES("key-\142"));
    assert_false(is_accepted(batch, &filter));
    iobuf_unref(batch);
    expect((struct sample){.key = BYTES_NULL, .value = BYTES("")}, true, false);
}

static void the_last_header_wins_over_the_prefix(void **state)
{
    const struct record_header good = {STR_LIT("v"), BYTES("head-1")},
                               bad = {STR_LIT("v"), BYTES("val-1")},
                               null = {STR_LIT("v"), BYTES_NULL},
                               other = {STR_LIT("w"), BYTES("head-1")};

    (void)state;
    expect((struct sample){BYTES_NULL, BYTES(""), {good}, 1}, true, true);
    expect((struct sample){BYTES_NULL, BYTES("val-1"), {bad}, 1}, true, false);
    expect((struct sample){BYTES_NULL, BYTES("head-1"), {other}, 1}, true, false);
    expect((struct sample){BYTES_NULL, BYTES("val-1"), {other}, 1}, true, true);
    expect((struct sample){BYTES_NULL, BYTES("x"), {bad, good}, 2}, true, true);
    expect((struct sample){BYTES_NULL, BYTES("x"), {good, bad}, 2}, true, false);
    expect((struct sample){BYTES_NULL, BYTES("x"), {good, null}, 2}, true, false);
    expect((struct sample){BYTES_NULL, BYTES_NULL, {bad}, 1}, true, true);
    expect((struct sample){BYTES("x"), BYTES_NULL, {good}, 1}, true, false);
}

/* Otherwise the other tests would pass with runs that take nothing. */
static void marked_records_are_taken_in_runs(void **state)
{
    const struct record_filter filter = some_filter(true);
    struct iobuf *batch = batch_with(plain_sample(), 0, 1005, COMPRESSION_NONE);
    const uint8_t *p = batch->ptr + RECORD_BATCH_HEADER_SIZE;
    size_t size = batch->len - RECORD_BATCH_HEADER_SIZE;

    (void)state;
    assert_in_range(record_run_take_filtered(p, size, 0, 1005, &filter).count, 1003, 1005);
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx2")) {
        struct record_run run = {0};

        record_run_extend_filtered_avx2(&run, p, size, 0, 1005, &filter);
        assert_int_equal(run.count, 1000);
    }
#endif
    iobuf_unref(batch);
}

static void marks_of_every_size_are_compared_whole(void **state)
{
    (void)state;
    for (size_t size = 1; size <= 40; size++) {
        for (size_t at = 0; at <= size; at++) {
            uint8_t a[41] = {0}, b[41] = {0};

            b[at] = 1;
            assert_int_equal(record_marks_equal(a, b, size), at == size);
        }
    }
}

static void the_oldest_mark_makes_room(void **state)
{
    struct record_marks m = {.header = STR_LIT("v")};
    uint8_t mark[RECORD_MARK_BYTES_MAX + 1] = {0};

    (void)state;
    for (; mark[0] <= RECORD_MARKS_MAX; mark[0]++)
        record_marks_add(&m, false, (struct bytes){mark, 5});
    record_marks_add(&m, false, (struct bytes){mark, sizeof mark});
    for (mark[0] = 0; mark[0] <= RECORD_MARKS_MAX + 1; mark[0]++)
        assert_int_equal(record_marks_accept(&m, BYTES_NULL, (struct bytes){mark, sizeof mark}),
                         mark[0] >= 1 && mark[0] <= RECORD_MARKS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_byte_of_a_mark_counts),
        cmocka_unit_test(the_bytes_after_a_short_field_do_not_complete_a_mark),
        cmocka_unit_test(the_last_header_wins_over_the_prefix),
        cmocka_unit_test(marked_records_are_taken_in_runs),
        cmocka_unit_test(marks_of_every_size_are_compared_whole),
        cmocka_unit_test(the_oldest_mark_makes_room),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
