/* A range gives a consumer what log_consumer_read() would give from the same batches. */
#include "broker/tier/tier_range.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "protocol/base/ioqueue_copy.h"
#include "protocol/records/crc32c.h"

enum { BYTES_MAX = 4096, TEXT_BYTES = 200 };

struct fixture {
    uint8_t bytes[BYTES_MAX];
    size_t size;
    struct tier_block blocks[2];
    struct tier_range range;
};

/* The batch has ten offsets, of which the first `records` are left. A timestamp is 1,000 plus the
 * offset, except that offset 3 has the greatest. */
static void add_batch(struct fixture *f, int64_t base_offset, int32_t records, int codec)
{
    struct record_batch_builder b;
    uint8_t *p = f->bytes + f->size;
    struct iobuf *batch;

    record_batch_builder_init(&b, base_offset);
    b.codec = codec;
    b.compression_level = 1;
    b.partition_leader_epoch = 4;
    for (int64_t offset = base_offset; offset < base_offset + MAX(records, 1); offset++)
        record_batch_builder_add(&b, offset == 3 ? 5000 : 1000 + offset, BYTES_NULL, BYTES_NULL,
                                 NULL, 0);
    assert_int_equal(record_batch_builder_finish(&b, &batch), ERR_NONE);

    size_t size = records > 0 ? batch->len : RECORD_BATCH_HEADER_SIZE;

    memcpy(p, batch->ptr, size);
    store_be32(p + RECORD_BATCH_LENGTH_AT, (uint32_t)size - RECORD_BATCH_PREFIX_SIZE);
    store_be32(p + 23, 9);
    store_be32(p + 57, (uint32_t)records);
    store_be32(p + 17, crc32c(0, p + RECORD_BATCH_CRC_START, size - RECORD_BATCH_CRC_START));
    f->size += size;
    iobuf_unref(batch);
    record_batch_builder_deinit(&b);
}

static bool accept_copy(struct fixture *f)
{
    const struct tier_footer footer = {.blocks = f->blocks, .block_count = 2};
    uint8_t *copy = xmalloc(f->size);

    memcpy(copy, f->bytes, f->size);
    tier_range_deinit(&f->range);
    tier_range_init(&f->range, &footer, 0, 2);
    return tier_range_accept(&f->range, copy);
}

/* The records are 0-9, 20-23, 30-39 and 40-41. The batches at 10 and 50 are empty. */
static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof *f);

    add_batch(f, 0, 10, COMPRESSION_NONE);
    add_batch(f, 10, 0, COMPRESSION_NONE);
    add_batch(f, 20, 4, COMPRESSION_GZIP);
    f->blocks[0] = (struct tier_block){.end_offset = 30, .size_bytes = (uint32_t)f->size};
    add_batch(f, 30, 10, COMPRESSION_GZIP);
    add_batch(f, 40, 2, COMPRESSION_NONE);
    add_batch(f, 50, 0, COMPRESSION_NONE);
    f->blocks[1] = (struct tier_block){.end_offset = 60,
                                       .size_bytes = (uint32_t)f->size - f->blocks[0].size_bytes};
    *state = f;
    return accept_copy(f) ? 0 : -1;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    tier_range_deinit(&f->range);
    free(f);
    return 0;
}

/* `expected` has the offsets of each batch, and then the next offset. */
static void assert_read(struct fixture *f, struct log_read_options o, const char *expected)
{
    struct iobuf view = {.refs = 1, .len = f->range.size, .ptr = f->range.bytes};
    struct log_read_result out = {.bytes = 0};
    uint8_t bytes[BYTES_MAX];
    char text[TEXT_BYTES];
    int length = 0;

    ioqueue_init(&out.data);

    int64_t next = tier_range_read(&f->range, &view, &o, &out);
    struct record_batch_iterator it = {bytes, out.bytes};
    struct record_batch b;

    assert_int_equal(out.data.bytes_total, out.bytes);
    assert_int_equal(ioqueue_copy(&out.data, bytes), ERR_NONE);
    while (it.left > 0) {
        assert_int_equal(record_batch_next(&it, &b), ERR_NONE);
        assert_true(record_batch_crc_ok(&b));
        length += snprintf(text + length, sizeof text - (size_t)length, "%d-%d ",
                           (int)b.base_offset, (int)record_batch_last_offset(&b));
    }
    (void)snprintf(text + length, sizeof text - (size_t)length, "next %d%s", (int)next,
                   out.more ? "" : ", no record");
    assert_string_equal(text, expected);
    ioqueue_deinit(&out.data);
    assert_int_equal(view.refs, 1);
}

static struct log_read_options between(int64_t offset, int64_t limit)
{
    return (struct log_read_options){
        .offset = offset, .offset_limit = limit, .bytes_max = BYTES_MAX};
}

static void batches_without_a_record_for_the_consumer_are_left_out(void **state)
{
    assert_read(*state, between(5, 100), "0-9 20-29 30-39 40-49 next 60");
    assert_read(*state, between(23, 100), "20-29 30-39 40-49 next 60");
    assert_read(*state, between(24, 100), "30-39 40-49 next 60");
    assert_read(*state, between(42, 100), "next 60, no record");
}

static void the_batch_at_the_limit_ends_with_its_last_record(void **state)
{
    assert_read(*state, between(0, 30), "0-9 20-23 next 30");
    assert_read(*state, between(30, 50), "30-39 40-41 next 50");
    assert_read(*state, between(42, 50), "next 50, no record");
}

/* KIP-74 */
static void only_the_first_batch_of_a_response_may_exceed_the_size(void **state)
{
    struct log_read_options o = {.offset = 10, .offset_limit = 100, .bytes_max = 1};

    assert_read(*state, o, "next 20");
    o.at_least_one = true;
    assert_read(*state, o, "20-29 next 30");
}

static void bytes_that_contradict_the_footer_are_refused(void **state)
{
    struct fixture *f = *state;

    f->blocks[0].end_offset++;
    assert_false(accept_copy(f));
    f->blocks[0].end_offset--;
    f->blocks[0].size_bytes++;
    f->blocks[1].size_bytes--;
    assert_false(accept_copy(f));
    f->blocks[0].size_bytes--;
    f->blocks[1].size_bytes++;
    assert_true(accept_copy(f));
    store_be64(f->bytes + f->blocks[0].size_bytes, 29);
    assert_false(accept_copy(f));
    assert_null(f->range.bytes);
}

static void searches_ignore_deleted_records_and_empty_batches(void **state)
{
    struct fixture *f = *state;
    const struct bytes all = {f->bytes, (int32_t)f->size};
    struct timestamp_offset found = {-1, -1, -1};

    tier_range_find_max(all, 0, &found);
    assert_true(found.offset == 3 && found.timestamp_ms == 5000 && found.leader_epoch == 4);
    found.timestamp_ms = -1;
    tier_range_find_max(all, 4, &found);
    assert_true(found.offset == 41 && found.timestamp_ms == 1041);
    assert_true(tier_range_find_time(all, 0, 1035, &found));
    assert_int_equal(found.offset, 3);
    assert_true(tier_range_find_time(all, 4, 1035, &found));
    assert_true(found.offset == 35 && found.timestamp_ms == 1035 && found.leader_epoch == 4);
    assert_false(tier_range_find_time(all, 4, 1042, &found));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(batches_without_a_record_for_the_consumer_are_left_out),
        TEST(the_batch_at_the_limit_ends_with_its_last_record),
        TEST(only_the_first_batch_of_a_response_may_exceed_the_size),
        TEST(bytes_that_contradict_the_footer_are_refused),
        TEST(searches_ignore_deleted_records_and_empty_batches),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
