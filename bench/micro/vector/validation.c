/* The walk over the records of a produced batch, and the whole validation of that batch. */
#include <stdio.h>

#include "bench/micro/vector/forms.h"
#include "protocol/records/record_batch.h"
#include "protocol/records/record_run_avx2.h"

#define RECORDS 1000
#define REPEATS 200

struct shape {
    const char *name;
    int32_t key_bytes, value_bytes_min, value_bytes_max, header_count;
};

struct input {
    struct record_batch batch;
    struct decompressor scratch;
};

/* Each form's digest is the index of the first record with the greatest timestamp. */
static uint64_t by_iterator(void *input)
{
    struct input *in = input;
    uint64_t digest = 0;

    for (int i = 0; i < REPEATS; i++) {
        struct record r;

        CHECK(record_batch_find_max_timestamp(&in->batch, NULL, SIZE_MAX, &r) == ERR_NONE);
        digest += (uint64_t)r.offset_delta;
    }
    return digest;
}

static uint64_t by_run(const struct input *in,
                       struct record_run (*take)(const uint8_t *, size_t, int32_t, int32_t))
{
    size_t size = (size_t)in->batch.size_bytes - RECORD_BATCH_HEADER_SIZE;
    uint64_t digest = 0;

    for (int i = 0; i < REPEATS; i++) {
        struct record_run run = take(in->batch.ptr + RECORD_BATCH_HEADER_SIZE, size, 0, RECORDS);

        CHECK(run.count == RECORDS && run.size_bytes == size && run.timestamp_delta_min == 0);
        digest += (uint64_t)run.timestamp_max_index;
    }
    return digest;
}

static uint64_t by_scalar_run(void *input)
{
    return by_run(input, record_run_take_scalar);
}

/* record_run_take() uses the AVX2 code only for small records, and this does so for all. */
static struct record_run take_avx2(const uint8_t *p, size_t size, int32_t index, int32_t index_end)
{
    struct record_run run = record_run_take_scalar(p, size, index, index + 1);

    record_run_extend_avx2(&run, p, size, index, index_end);

    struct record_run rest = record_run_take_scalar(p + run.size_bytes, size - run.size_bytes,
                                                    index + run.count, index_end);

    run.count += rest.count;
    run.size_bytes += rest.size_bytes;
    if (rest.timestamp_delta_max > run.timestamp_delta_max)
        run.timestamp_max_index = rest.timestamp_max_index;
    return run;
}

static uint64_t by_avx2_run(void *input)
{
    return by_run(input, take_avx2);
}

static uint64_t by_chosen_run(void *input)
{
    return by_run(input, record_run_take);
}

/* ---- the whole validation, with the CRC and decompression ---- */

static uint64_t validate(void *input)
{
    struct input *in = input;
    const struct record_validation rules = {
        .produce_version = 12,
        .max_message_bytes = INT32_MAX,
        .now_unix_ms = NOW_MS,
        .timestamp_before_max_ms = INT64_MAX,
        .timestamp_after_max_ms = INT64_MAX,
        .compression_type = RECORD_COMPRESSION_PRODUCER,
        .decompressed_bytes_max = SIZE_MAX,
        .scratch = &in->scratch,
    };
    struct record_verdict v;

    for (int i = 0; i < REPEATS; i++) {
        CHECK(record_batch_validate(in->batch.ptr, (size_t)in->batch.size_bytes, &rules, &v) ==
              ERR_NONE);
    }
    return 0;
}

static struct iobuf *make_batch(const struct shape *s, int codec)
{
    uint8_t text[2048];
    const struct record_header headers[] = {{STR_LIT("traceparent"), {text, 55}},
                                            {STR_LIT("type"), {text, 12}}};
    uint32_t sizes = (uint32_t)(s->value_bytes_max - s->value_bytes_min + 1);
    struct record_batch_builder b;
    struct iobuf *batch;
    uint64_t random = 1;

    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (uint8_t)('a' + next_random(&random) % 26);
    record_batch_builder_init(&b, 0);
    b.codec = codec;
    for (int32_t i = 0; i < RECORDS; i++) {
        struct bytes value = {text + next_random(&random) % 1024,
                              s->value_bytes_min + (int32_t)(next_random(&random) % sizes)};

        record_batch_builder_add(&b, NOW_MS + i / 100, (struct bytes){text, s->key_bytes}, value,
                                 headers, s->header_count);
    }
    CHECK(record_batch_builder_finish(&b, &batch) == ERR_NONE);
    record_batch_builder_deinit(&b);
    return batch;
}

static void compare_on(const struct shape *s, int codec, struct comparison c)
{
    struct iobuf *batch = make_batch(s, codec);
    struct input in;

    CHECK(record_batch_parse(batch->ptr, batch->len, &in.batch) == ERR_NONE);
    decompressor_init(&in.scratch);
    c.input = &in;
    c.units = RECORDS * REPEATS;
    compare(&c, "%s%s", s->name, codec == COMPRESSION_LZ4 ? ", lz4" : "");
    decompressor_deinit(&in.scratch);
    iobuf_unref(batch);
}

void bench_validation(void)
{
    static const struct shape shapes[] = {
        {"100 B", -1, 100, 100, 0},
        {"key and 70 to 300 B", 16, 70, 300, 0},
        {"1 KB", -1, 1000, 1000, 0},
        {"key, 100 B and two headers", 16, 100, 100, 2},
    };

    printf("The walk over a batch of %d records, in ns per record\n", RECORDS);
    for (size_t i = 0; i < ARRAY_COUNT(shapes); i++) {
        const struct comparison c = {.forms = {{"iterator", by_iterator},
                                               {"scalar run", by_scalar_run},
                                               {"AVX2 run", by_avx2_run},
                                               {"*chosen", by_chosen_run}}};

        compare_on(&shapes[i], COMPRESSION_NONE, c);
    }
    printf("The whole validation of that batch, in ns per record\n");
    for (size_t i = 0; i < ARRAY_COUNT(shapes); i++) {
        const struct comparison c = {.forms = {{"*validate", validate}}};

        compare_on(&shapes[i], COMPRESSION_NONE, c);
        compare_on(&shapes[i], COMPRESSION_LZ4, c);
    }
}
