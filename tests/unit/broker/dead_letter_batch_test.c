/* Every failed offset gets one dead letter, whatever has become of its record. */
#include "broker/share/dead_letter_batch.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { TEXT_BYTES = 512 };

static const struct dead_letter_range ranges[] = {{9, 12, 1, DEAD_LETTER_REJECTED},
                                                  {16, 17, 5, DEAD_LETTER_EXHAUSTED}};

static struct dead_letter_plan plan_of(size_t bytes_max)
{
    return (struct dead_letter_plan){.group = STR_LIT("g"),
                                     .topic = STR_LIT("t"),
                                     .ranges = ranges,
                                     .range_count = 2,
                                     .too_large_offset = -1,
                                     .bytes_max = bytes_max,
                                     .records_max = INT32_MAX,
                                     .copies = true};
}

/* Compaction has left the offsets 10, 12, 14 and 16. Only the value at 12 has `size` bytes. */
static struct iobuf *source_of(int codec, size_t size, const char *hops)
{
    const struct record_header headers[] = {
        {STR_LIT("__dlq.errors.topic"), {(const uint8_t *)"t", 1}},
        {STR_LIT("__dlq.errors.hops"), {(const uint8_t *)hops, (int32_t)strlen(hops)}},
    };
    uint8_t *zeros = xcalloc(size, 1);
    struct record_batch_builder b;
    struct iobuf *out = NULL;

    record_batch_builder_init(&b, 10);
    b.codec = codec;
    b.compression_level = 1;
    for (int32_t delta = 0; delta <= 6; delta += 2)
        record_batch_builder_add_at(&b, delta, 0, BYTES_NULL,
                                    (struct bytes){zeros, delta == 2 ? (int32_t)size : 1}, headers,
                                    delta == 2 ? 2 : 0);
    assert_int_equal(record_batch_builder_finish(&b, &out), ERR_NONE);
    record_batch_builder_deinit(&b);
    free(zeros);
    return out;
}

static void print_letter(FILE *out, struct record *r)
{
    struct bytes value;
    struct str key;

    while (record_header_next(&r->headers, &key, &value)) {
        if (str_eq_lit(key, "__dlq.errors.offset"))
            (void)fprintf(out, " %.*s", value.len, (const char *)value.ptr);
        if (str_eq_lit(key, "__dlq.errors.not.copied") || str_eq_lit(key, "__dlq.errors.hops"))
            (void)fprintf(out, "(%.*s)", value.len, (const char *)value.ptr);
    }
    if (r->value.len >= 0)
        (void)fprintf(out, "=%d", r->value.len);
}

static void print_batch(FILE *out, const struct iobuf *bytes)
{
    struct record_iterator it;
    struct record_batch b;
    struct record r;

    assert_int_equal(record_batch_parse(bytes->ptr, bytes->len, &b), ERR_NONE);
    assert_int_equal(record_iterator_init(&it, &b, RECORDS_WHOLE, NULL, SIZE_MAX), ERR_NONE);
    while (record_iterator_next(&it, &r) == ERR_NONE)
        print_letter(out, &r);
    record_iterator_deinit(&it);
    (void)fputc(';', out);
}

/* `expected` has "offset(extra header)=value's size" for each dead letter, and ";" after a batch.
 */
static void assert_letters(struct dead_letter_plan plan, struct iobuf *bytes, const char *expected)
{
    char text[TEXT_BYTES] = "";
    FILE *out = fmemopen(text, sizeof text, "w");
    struct record_batch source;

    assert_int_equal(record_batch_parse(bytes->ptr, bytes->len, &source), ERR_NONE);
    while (plan.first_offset != INT64_MAX) {
        struct dead_letter_batch b;

        dead_letter_batch_init(&b, &plan);
        dead_letter_batch_add_source(&b, &source);
        dead_letter_batch_add_missing(&b, INT64_MAX);
        dead_letter_batch_finish(&b);
        assert_true(b.next_offset > plan.first_offset && b.bytes->len <= plan.bytes_max);
        print_batch(out, b.bytes);
        plan.first_offset = b.next_offset;
        dead_letter_batch_deinit(&b);
    }
    (void)fclose(out);
    iobuf_unref(bytes);
    assert_string_equal(text + 1, expected);
}

static void only_the_ranges_are_copied_with_any_codec(void **state)
{
    (void)state;
    for (int codec = COMPRESSION_NONE; codec <= COMPRESSION_ZSTD; codec++)
        assert_letters(plan_of(5000), source_of(codec, 7, ""),
                       "9(removed) 10=1 11(removed) 12=7 16=1 17(removed);");
}

static void a_large_record_goes_alone_and_compressed(void **state)
{
    (void)state;
    for (int codec = COMPRESSION_NONE; codec <= COMPRESSION_ZSTD; codec++)
        assert_letters(plan_of(5000), source_of(codec, 9000, ""),
                       "9(removed) 10=1 11(removed); 12=9000; 16=1 17(removed);");
}

static void a_record_that_cannot_fit_leaves_its_headers(void **state)
{
    struct dead_letter_plan refused = plan_of(5000);

    (void)state;
    assert_letters(plan_of(5000), source_of(COMPRESSION_SNAPPY, 200000, ""),
                   "9(removed) 10=1 11(removed); 12(too large) 16=1 17(removed);");
    refused.too_large_offset = 12;
    refused.records_max = 4;
    assert_letters(refused, source_of(COMPRESSION_NONE, 7, ""),
                   "9(removed) 10=1 11(removed) 12(too large); 16=1 17(removed);");
}

static void a_huge_record_is_not_decompressed(void **state)
{
    (void)state;
    assert_letters(plan_of(5000), source_of(COMPRESSION_ZSTD, DEAD_LETTER_RECORD_BYTES, ""),
                   "9(removed) 10=1 11(unreadable) 12(unreadable) 16(unreadable) 17(removed);");
}

/* In other topics the header means nothing, so a producer cannot suppress a dead letter with it. */
static void hops_count_only_between_dead_letter_topics(void **state)
{
    struct dead_letter_plan plan = plan_of(5000);

    (void)state;
    plan.copies = false;
    assert_letters(plan, source_of(COMPRESSION_NONE, 1, "10"), "9 10 11 12 16 17;");
    plan.counts_hops = true;
    assert_letters(plan, source_of(COMPRESSION_NONE, 1, "-x"), "9 10 11 12(2) 16 17;");
    assert_letters(plan, source_of(COMPRESSION_NONE, 1, "9"), "9 10 11 12(10) 16 17;");
    assert_letters(plan, source_of(COMPRESSION_NONE, 1, "10"), "9 10 11 16 17;");
    assert_letters(plan, source_of(COMPRESSION_NONE, 1, "99999999999999999999999"),
                   "9 10 11 16 17;");
}

/* One record at offset 10 with these headers. */
static struct iobuf *source_with(const struct record_header *headers, int32_t count)
{
    struct record_batch_builder b;
    struct iobuf *out = NULL;

    record_batch_builder_init(&b, 10);
    record_batch_builder_add(&b, 0, BYTES_NULL, (struct bytes){(const uint8_t *)"v", 1}, headers,
                             count);
    assert_int_equal(record_batch_builder_finish(&b, &out), ERR_NONE);
    record_batch_builder_deinit(&b);
    return out;
}

static void headers_count_towards_the_size_and_their_number_is_limited(void **state)
{
    struct record_header *many = xcalloc(DEAD_LETTER_HEADERS_MAX + 1, sizeof *many);
    struct dead_letter_plan large = plan_of(DEAD_LETTER_BATCH_BYTES), small = plan_of(5000);

    (void)state;
    for (int32_t k = 0; k <= DEAD_LETTER_HEADERS_MAX; k++)
        many[k] = (struct record_header){STR_LIT("h"), BYTES_NULL};
    large.range_count = small.range_count = 1;
    large.first_offset = small.first_offset = 10;
    assert_letters(small, source_with(many, 2000), "10=1; 11(removed) 12(removed);");
    assert_letters(large, source_with(many, DEAD_LETTER_HEADERS_MAX),
                   "10=1 11(removed) 12(removed);");
    assert_letters(large, source_with(many, DEAD_LETTER_HEADERS_MAX + 1),
                   "10(too large) 11(removed) 12(removed);");
    free(many);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_ranges_are_copied_with_any_codec),
        cmocka_unit_test(a_large_record_goes_alone_and_compressed),
        cmocka_unit_test(a_record_that_cannot_fit_leaves_its_headers),
        cmocka_unit_test(a_huge_record_is_not_decompressed),
        cmocka_unit_test(hops_count_only_between_dead_letter_topics),
        cmocka_unit_test(headers_count_towards_the_size_and_their_number_is_limited),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
