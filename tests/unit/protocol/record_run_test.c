/* Validation by runs of records gives the results of validation one record at a time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "protocol/records/crc32c.h"
#include "protocol/records/record_run_avx2.h"
#include "tests/support/c/record_reference.h"

#define NOW       INT64_C(1700000000000)
#define HOUR_MS   INT64_C(3600000)
#define AREA_SIZE ((size_t)1 << 20)
#define CRC_AT    17

static const uint8_t zeros[10000];
static uint8_t *area; /* AREA_SIZE bytes before a page that cannot be read */
static uint64_t random_state = 1;

static int32_t below(int32_t limit)
{
    random_state = random_state * 6364136223846793005u + 1442695040888963407u;
    return (int32_t)((random_state >> 33) % (uint64_t)limit);
}

/* Lengths lie around those at which a varint grows. A length of -1 is null. */
static struct bytes some_bytes(void)
{
    static const int32_t lengths[] = {-1, 0, 1, 2, 5, 9, 30, 57, 63, 64, 100};

    return (struct bytes){zeros, below(300) == 0 ? 8180 + below(20)
                                                 : lengths[below(ARRAY_COUNT(lengths))]};
}

/* Without `odd`, every record has a key and an ordinary timestamp and offset delta. */
static struct iobuf *some_batch(int32_t records, int codec, bool odd)
{
    static const int64_t odd_times[] = {
        NOW - 2 * HOUR_MS, NOW + 2 * HOUR_MS, NOW - (1 << 20), NOW + (1 << 20), -1, 0,
        INT64_MAX,         INT64_MIN};
    int64_t base = odd && below(4) == 0 ? odd_times[below(ARRAY_COUNT(odd_times))] : NOW;
    struct record_batch_builder b;
    struct iobuf *batch;

    record_batch_builder_init(&b, 0);
    b.codec = codec;
    for (int32_t i = 0; i < records; i++) {
        struct record_header headers[] = {{STR_LIT("name"), some_bytes()},
                                          {STR_EMPTY, some_bytes()}};
        int32_t spread = 2 << below(18), delta = below(spread) - spread / 2;
        int64_t time = (int64_t)((uint64_t)base + (uint64_t)(int64_t)delta);
        struct bytes key = some_bytes();

        if (!odd || below(records) > 0)
            key.len = MAX(key.len, 0);
        if (odd && below(2 * records) == 0)
            time = odd_times[below(ARRAY_COUNT(odd_times))];
        record_batch_builder_add_at(&b, b.last_offset_delta + 1 + (odd && below(4 * records) == 0),
                                    time, key, some_bytes(), headers, below(3));
    }
    b.last_offset_delta = records - 1;
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);
    return batch;
}

/* The copy ends at the unreadable page, so its alignment varies with its size. */
static uint8_t *at_the_edge(const uint8_t *p, size_t size)
{
    assert_in_range(size, 0, AREA_SIZE);
    return memcpy(area + AREA_SIZE - size, p, size);
}

/* Corrects the length and the CRC, so that the records decide. */
static enum err validate_at(uint8_t *p, size_t size, int64_t now)
{
    const struct record_marks marks = {STR_LIT("name"), 1, {{.size = RECORD_MARK_BYTES_MIN}}};
    const struct record_filter filter = {marks, marks};
    const struct record_validation rules = {
        .filter = size % 4 == 0 ? &filter : NULL,
        .produce_version = 12,
        .max_message_bytes = INT32_MAX,
        .now_unix_ms = now,
        .timestamp_before_max_ms = below(2) == 0 ? INT64_MAX : HOUR_MS >> below(8),
        .timestamp_after_max_ms = below(2) == 0 ? INT64_MAX : HOUR_MS >> below(8),
        .compacted = below(2) == 0,
        .compression_type = RECORD_COMPRESSION_PRODUCER,
        .decompressed_bytes_max = below(4) == 0 ? (size_t)below(600) : SIZE_MAX,
    };
    struct record_verdict v;

    store_be32(p + RECORD_BATCH_LENGTH_AT, (uint32_t)(size - RECORD_BATCH_PREFIX_SIZE));
    store_be32(p + CRC_AT, crc32c(0, p + RECORD_BATCH_CRC_START, size - RECORD_BATCH_CRC_START));

    enum err err = record_batch_validate(p, size, &rules, &v);

    check_verdict_against_iterator(err, &v, &rules);
    check_runs_against_iterator(&v.batch, rules.decompressed_bytes_max);
    return err;
}

static enum err validate_both_ways(uint8_t *p, size_t size)
{
    return validate_at(p, size, NOW);
}

/* Otherwise the other tests would pass with runs that take nothing. */
static void ordinary_records_are_taken_in_runs(void **state)
{
    (void)state;
    for (int codec = COMPRESSION_NONE; codec <= COMPRESSION_ZSTD; codec++) {
        struct iobuf *batch = some_batch(1000, codec, false);
        struct record_batch b;

        assert_int_equal(record_batch_parse(batch->ptr, batch->len, &b), ERR_NONE);
        assert_in_range(check_runs_against_iterator(&b, SIZE_MAX),
                        codec == COMPRESSION_NONE ? 999 : 950, 1000);
        iobuf_unref(batch);
    }
}

static void verdicts_agree_on_well_formed_batches(void **state)
{
    int accepted = 0, late = 0, invalid = 0;

    (void)state;
    for (int round = 0; round < 2000; round++) {
        struct iobuf *batch =
            some_batch(1 + below(round % 16 < 2 ? 300 : 20),
                       round % 2 == 0 ? COMPRESSION_NONE : COMPRESSION_SNAPPY, round % 5 > 0);
        enum err err = validate_both_ways(at_the_edge(batch->ptr, batch->len), batch->len);

        accepted += err == ERR_NONE;
        late += err == ERR_INVALID_TIMESTAMP;
        invalid += err == ERR_INVALID_RECORD;
        iobuf_unref(batch);
    }
    assert_true(accepted > 100 && late > 100 && invalid > 100);
}

/* Each byte of the records is changed in several ways, and the batch is truncated at each byte. */
static void verdicts_agree_on_corrupt_batches(void **state)
{
    static const uint8_t flips[] = {0x01, 0x02, 0x04, 0x40, 0x80, 0xff};

    (void)state;
    for (int round = 0; round < 30; round++) {
        struct iobuf *batch = some_batch(1 + below(4), COMPRESSION_NONE, false);

        for (size_t at = RECORD_BATCH_HEADER_SIZE; at < MIN(batch->len, (size_t)600); at++) {
            for (size_t i = 0; i < ARRAY_COUNT(flips); i++) {
                uint8_t *p = at_the_edge(batch->ptr, batch->len);

                p[at] ^= flips[i];
                (void)validate_both_ways(p, batch->len);
            }
            assert_int_equal(validate_both_ways(at_the_edge(batch->ptr, at), at),
                             ERR_INVALID_RECORD);
        }

        uint8_t *longer = area + AREA_SIZE - batch->len - 1;

        memcpy(longer, batch->ptr, batch->len);
        assert_int_equal(validate_both_ways(longer, batch->len + 1), ERR_INVALID_RECORD);
        iobuf_unref(batch);
    }
}

/* A record without a timestamp is in time, but the records beside it need not be. In the last
 * batch, a record that is not ordinary separates two runs with the same greatest timestamp. */
static void verdicts_agree_on_special_timestamps(void **state)
{
    static const int64_t times[][3] = {{-1, -2, -1}, {-1, 0, 1000000}, {NOW, NOW - (1 << 21), NOW}};

    (void)state;
    for (size_t round = 0; round < 20 * ARRAY_COUNT(times); round++) {
        const struct bytes text = {zeros, 20};
        struct record_batch_builder b;
        struct iobuf *batch;

        record_batch_builder_init(&b, 0);
        for (size_t i = 0; i < ARRAY_COUNT(times[0]); i++)
            record_batch_builder_add(&b, times[round % ARRAY_COUNT(times)][i], text, text, NULL, 0);
        assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
        record_batch_builder_deinit(&b);
        (void)validate_at(at_the_edge(batch->ptr, batch->len), batch->len,
                          round % 2 == 0 ? NOW : 1000000);
        iobuf_unref(batch);
    }
}

/* These records have no headers and only varints of one or two bytes, as the AVX2 code wants. */
static struct iobuf *vector_batch(int32_t records, int codec)
{
    static const int32_t lengths[] = {-1, 0, 0, 1, 1, 2, 3, 64};
    int32_t spread = 1 << below(14), keyless = below(2 * records);
    struct record_batch_builder b;
    struct iobuf *batch;

    record_batch_builder_init(&b, 0);
    b.codec = codec;
    for (int32_t i = 0; i < records; i++) {
        struct bytes key = {zeros,
                            i == keyless ? -1 : lengths[1 + below(ARRAY_COUNT(lengths) - 1)]};
        struct bytes value = {zeros, lengths[below(ARRAY_COUNT(lengths))]};

        record_batch_builder_add(&b, NOW + below(spread), key, value, NULL, 0);
    }
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);
    return batch;
}

/* Otherwise the next tests would pass with vector code that takes nothing. */
static void avx2_takes_simple_records(void **state)
{
    (void)state;
#if defined(__x86_64__)
    if (!__builtin_cpu_supports("avx2"))
        skip();

    struct iobuf *batch = vector_batch(1005, COMPRESSION_NONE);
    struct record_run run = {0};

    record_run_extend_avx2(&run, batch->ptr + RECORD_BATCH_HEADER_SIZE,
                           batch->len - RECORD_BATCH_HEADER_SIZE, 0, 1005);
    assert_int_equal(run.count, 1000);
    iobuf_unref(batch);
#else
    skip();
#endif
}

/* The longest batches have offset deltas of three bytes, which end the vector code's part. */
static void vector_runs_agree_for_each_count(void **state)
{
    (void)state;
    for (int32_t round = 1; round <= 604; round++) {
        struct iobuf *batch = vector_batch(round > 600 ? 9000 : 1 + round / 2,
                                           round % 4 == 0 ? COMPRESSION_SNAPPY : COMPRESSION_NONE);

        (void)validate_both_ways(at_the_edge(batch->ptr, batch->len), batch->len);
        iobuf_unref(batch);
    }
}

/* The first record is taken by scalar code, so the last one lies in the last lane. */
static void vector_runs_agree_on_corrupt_batches(void **state)
{
    static const uint8_t flips[] = {0x01, 0x02, 0x40, 0x80};

    (void)state;
    for (int round = 0; round < 3; round++) {
        struct iobuf *batch = vector_batch(33, COMPRESSION_NONE);

        for (size_t at = RECORD_BATCH_HEADER_SIZE; at < batch->len; at++) {
            for (size_t i = 0; i < ARRAY_COUNT(flips); i++) {
                uint8_t *p = at_the_edge(batch->ptr, batch->len);

                p[at] ^= flips[i];
                (void)validate_both_ways(p, batch->len);
            }
            assert_int_equal(validate_both_ways(at_the_edge(batch->ptr, at), at),
                             ERR_INVALID_RECORD);
        }
        iobuf_unref(batch);
    }
}

/* Without its third byte, this length would still fit if the second byte's top bit were data. */
static void a_long_length_is_not_taken_for_a_short_one(void **state)
{
    const struct bytes small = {zeros, 1}, large = {zeros, 5000};
    struct record_batch_builder b;
    struct iobuf *batch;

    (void)state;
    record_batch_builder_init(&b, 0);
    for (int i = 0; i < 32; i++)
        record_batch_builder_add(&b, NOW, small, small, NULL, 0);

    size_t third_byte = RECORD_BATCH_HEADER_SIZE + b.records_size + 2;

    record_batch_builder_add(&b, NOW, large, large, NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);
    record_batch_builder_deinit(&b);

    uint8_t *p = at_the_edge(batch->ptr, batch->len);

    memmove(p + 1, p, third_byte);
    assert_int_equal(validate_both_ways(p + 1, batch->len - 1), ERR_INVALID_RECORD);
    iobuf_unref(batch);
}

/* Small numbers and continuation bytes make lengths that end just around the end of the input. */
static void noise_is_not_read_beyond_its_end(void **state)
{
    static const uint8_t common[] = {0, 0, 0, 0, 0, 1, 2, 2, 4, 0x80, 0x80, 0x82};
    int accepted = 0;

    (void)state;
    /* One record of noise comes alone, or in the last lane after 32 of the smallest records. */
    for (int32_t before = 0; before <= 32; before += 32) {
        struct iobuf *header = some_batch(before + 1, COMPRESSION_NONE, false);
        uint8_t bytes[RECORD_BATCH_HEADER_SIZE + 32 * 7 + 32];
        uint8_t *record = bytes + RECORD_BATCH_HEADER_SIZE;

        memcpy(bytes, header->ptr, RECORD_BATCH_HEADER_SIZE);
        for (int32_t i = 0; i < before; i++, record += 7)
            memcpy(record, (uint8_t[]){12, 0, 0, (uint8_t)(2 * i), 0, 0, 0}, 7);
        for (int round = 0; round < 20000; round++) {
            int32_t body = 6 + below(14);
            size_t size = (size_t)(record - bytes) + 1 + (size_t)body;

            record[0] = (uint8_t)(2 * body);
            for (int32_t i = 1; i <= body; i++)
                record[i] = common[below(ARRAY_COUNT(common))];
            record[record[2] < 0x80 ? 3 : 4] = (uint8_t)(2 * before | (below(8) == 0) << 7);
            if (below(4) == 0) /* a key that ends near the record's end */
                record[4] = (uint8_t)(2 * (body - 4 - below(3)));
            accepted += validate_both_ways(at_the_edge(bytes, size), size) == ERR_NONE;
        }
        iobuf_unref(header);
    }
    assert_true(accepted > 100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ordinary_records_are_taken_in_runs),
        cmocka_unit_test(verdicts_agree_on_well_formed_batches),
        cmocka_unit_test(verdicts_agree_on_corrupt_batches),
        cmocka_unit_test(verdicts_agree_on_special_timestamps),
        cmocka_unit_test(avx2_takes_simple_records),
        cmocka_unit_test(vector_runs_agree_for_each_count),
        cmocka_unit_test(vector_runs_agree_on_corrupt_batches),
        cmocka_unit_test(a_long_length_is_not_taken_for_a_short_one),
        cmocka_unit_test(noise_is_not_read_beyond_its_end),
    };
    size_t page = (size_t)sysconf(_SC_PAGESIZE);

    area = mmap(NULL, AREA_SIZE + page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    CHECK(area != MAP_FAILED && mprotect(area + AREA_SIZE, page, PROT_NONE) == 0);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
