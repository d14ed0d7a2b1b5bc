/* tests/unit/protocol/straight_test.c -- the straight-line codec does what the tables do (W9). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "protocol/wire/straight.h"
#include "tests/support/c/codec_twins.h"

#define BUDGET ((size_t)64 << 20)

/* Two makers with the same seed make equal messages. */
struct maker {
    uint64_t seed;
    int16_t version;
    bool may_be_invalid;
    struct arena arena;
};

static uint32_t below(struct maker *m, size_t limit)
{
    m->seed = m->seed * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)((m->seed >> 33) % limit);
}

static bool breaks_rule(struct maker *m)
{
    return m->may_be_invalid && below(m, 16) == 0;
}

static void *allocate(struct maker *m, size_t size)
{
    void *p = arena_alloc(&m->arena, size);

    CHECK(p != NULL);
    return p;
}

static int32_t make_length(struct maker *m, const struct codec_field *f)
{
    if (breaks_rule(m))
        return -1 - (int32_t)below(m, 2);
    if (m->version >= f->null_min && m->version <= f->null_max && below(m, 4) == 0)
        return -1;
    if (f->type != CODEC_ARRAY_OF && breaks_rule(m))
        return CODEC_STRING_MAX + (int32_t)below(m, 2);
    return (int32_t)below(m, 4) + (below(m, f->of != NULL ? 200 : 10) == 0 ? 125 : 0);
}

static struct bytes make_bytes(struct maker *m, int32_t length)
{
    uint8_t *p = length >= 0 ? allocate(m, (size_t)length) : NULL;

    for (int32_t i = 0; i < length; i++)
        p[i] = (uint8_t)below(m, 129); /* 128 needs escaping */
    return (struct bytes){p, length};
}

static void release_queue(void *queue)
{
    ioqueue_deinit(queue);
}

static void make_scalar(struct maker *m, const struct codec_field *f, void *p)
{
    if (twins_size(f) > 0) {
        for (uint32_t changes = 1 + below(m, 3); changes > 0; changes--) {
            uint32_t at = below(m, twins_size(f));

            ((uint8_t *)p)[at] = (uint8_t)below(m, f->element == CODEC_BOOL ? 2 : 256);
        }
        return;
    }

    struct bytes b = make_bytes(m, make_length(m, f));

    memcpy(p, &b, sizeof b);
    if (f->type == CODEC_RECORDS && b.len >= 0 && below(m, 2) == 0) {
        struct ioqueue *queue = allocate(m, sizeof *queue);

        arena_hold(&m->arena, queue, release_queue);
        ioqueue_push_copy(queue, b.ptr, (size_t)b.len);
        *(struct records *)p = RECORDS_QUEUE(queue);
    }
}

static void make_unknown_tags(struct maker *m, struct unknown_tags **tail)
{
    for (uint32_t tag = 3; below(m, 5) == 0; tail = &(*tail)->next) {
        tag = breaks_rule(m) ? below(m, 4) - 1 : tag + 1 + 14000 * below(m, 3);
        *tail = allocate(m, sizeof **tail);
        (*tail)->tag = tag;
        (*tail)->value = make_bytes(m, breaks_rule(m) ? -1 : (int32_t)below(m, 9));
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): no struct of a schema contains itself */
static void make_struct(struct maker *m, const struct codec_struct *d, int8_t *out)
{
    codec_init(d, out);
    for (const struct codec_field *f = d->fields; f < d->fields + d->field_count; f++) {
        bool is_carried = m->version >= f->version_min && m->version <= f->version_max;
        struct int8_array values = {out + f->offset, 1};

        if (is_carried ? below(m, f->tag >= 0 ? 2 : 5) == 0 : !breaks_rule(m))
            continue;
        if (f->type == CODEC_ARRAY_OF) {
            values.n = make_length(m, f);
            values.v = allocate(m, (size_t)MAX(values.n, 0) * twins_size(f));
            memcpy(out + f->offset, &values, sizeof values);
        }
        for (; values.n > 0; values.n--, values.v += twins_size(f)) {
            if (f->of != NULL)
                make_struct(m, f->of, values.v);
            else
                make_scalar(m, f, values.v);
        }
    }
    if (m->version >= d->flexible_min || breaks_rule(m))
        make_unknown_tags(m, (struct unknown_tags **)(out + d->unknown_tags_offset));
}

static void *make_message(struct maker *m, const struct codec_struct *d)
{
    arena_init(&m->arena, BUDGET);

    void *message = allocate(m, d->size);

    make_struct(m, d, message);
    return message;
}

/* Each input ends with its allocation, so that a sanitizer sees a read beyond it. */
static void decode_variants(struct maker *m, const struct codec_struct *d, const uint8_t *bytes,
                            size_t size)
{
    static const uint8_t edges[] = {0, 1, 2, 0x7f, 0x80, 0xfe, 0xff};
    uint8_t *copy = xmalloc(size);
    int16_t v = m->version;

    assert_int_equal(twins_decode(d, v, v, bytes, size, BUDGET), ERR_NONE);
    (void)twins_decode(d, v, v, bytes, size, below(m, 600));
    (void)twins_decode(d, (int16_t)(v - 1), v, bytes, size, BUDGET);
    (void)twins_decode(d, v, (int16_t)(v - 1), bytes, size, BUDGET);
    for (size_t at = 0; at < size; at += 1 + below(m, 1 + size / 16)) {
        memcpy(copy + size - at, bytes, at);
        assert_int_equal(twins_decode(d, v, v, copy + size - at, at, BUDGET), ERR_MALFORMED);
        memcpy(copy, bytes, size);
        copy[at] = edges[below(m, sizeof edges)];
        (void)twins_decode(d, v, v, copy, size, BUDGET);
    }
    free(copy);
}

static enum err try_seed(const struct codec_struct *d, int16_t version, uint64_t seed)
{
    struct maker a = {.seed = seed, .version = version, .may_be_invalid = seed % 4 != 0}, b = a;
    struct client_text text = {0};
    struct ioqueue out = {0};
    enum err err = twins_encode(d, version, make_message(&a, d), make_message(&b, d),
                                seed % 3 == 0 ? &text : NULL, &out);

    if (!a.may_be_invalid) {
        assert_int_equal(err, ERR_NONE);
        ioqueue_consume(&out, 4);

        uint8_t *bytes = allocate(&a, out.bytes_total), *at = bytes;

        for (size_t i = 0; i < out.count; i++) {
            const struct ioslice *s = ioqueue_at(&out, i);

            at = mempcpy(at, s->buf->ptr + s->offset, s->len);
        }
        decode_variants(&a, d, bytes, out.bytes_total);
    }
    ioqueue_deinit(&out);
    arena_deinit(&a.arena);
    arena_deinit(&b.arena);
    return err;
}

static void random_truncated_and_damaged_messages_give_equal_results(UNUSED void **state)
{
    uint64_t seed = 0, invalid = 0, unsupported = 0, too_large = 0;

    for (size_t i = 0; i < codec_message_count; i++) {
        const struct codec_struct *d = codec_messages[i];

        for (int16_t v = d->version_min; v <= d->version_max && straight_find(d, v) != NULL; v++) {
            for (int round = 0; round < 160; round++) {
                enum err err = try_seed(d, v, seed++);

                invalid += err == ERR_INVALID_REQUEST;
                unsupported += err == ERR_UNSUPPORTED_VERSION;
                too_large += err == ERR_TOO_LARGE;
            }
        }
    }
    assert_true(invalid > 0 && unsupported > 0 && too_large > 0);
}

/* NOLINTNEXTLINE(misc-no-recursion): no struct of a schema contains itself */
static void check_defaults(struct maker *m, const struct codec_struct *d)
{
    const struct codec_struct tables = *d;
    int8_t *expected = allocate(m, d->size), *one = memset(allocate(m, d->size), 0x55, d->size);
    struct int8_array array;

    codec_init(&tables, expected);
    codec_init(d, one);
    twins_check_equal(d, one, expected);
    assert_true(codec_array_new(&m->arena, 3, d, &array));
    for (size_t i = 0; i < 3; i++)
        twins_check_equal(d, array.v + i * d->size, expected);
    for (uint16_t i = 0; i < d->field_count; i++)
        if (d->fields[i].of != NULL)
            check_defaults(m, d->fields[i].of);
}

static void defaults_are_equal(UNUSED void **state)
{
    struct maker m = {0};

    arena_init(&m.arena, BUDGET);
    assert_non_null(straight_find_init(&fetch_response_partition_data_desc));
    for (size_t i = 0; i < codec_message_count; i++)
        if (straight_find_init(codec_messages[i]) != NULL)
            check_defaults(&m, codec_messages[i]);
    arena_deinit(&m.arena);
}

static enum err decode_forgotten(int32_t partitions, uint32_t tag_count)
{
    struct maker m = {0};
    struct fetch_request q;
    struct ioqueue out = {0};

    arena_init(&m.arena, BUDGET);
    codec_init(&fetch_request_desc, &q);
    CHECK(CODEC_ARRAY(&m.arena, q.forgotten_topics_data, 1, fetch_request_forgotten_topic));
    CHECK(CODEC_ARRAY_PLAIN(&m.arena, q.forgotten_topics_data.v[0].partitions, partitions));
    for (; tag_count > 0; tag_count--) {
        struct unknown_tags *u = allocate(&m, sizeof *u);

        *u = (struct unknown_tags){.tag = 2 + tag_count, .next = q.unknown_tags};
        q.unknown_tags = u;
    }
    assert_int_equal(codec_encode(&fetch_request_desc, 12, &q, &out), ERR_NONE);

    enum err err = twins_decode(&fetch_request_desc, 12, 12, ioqueue_at(&out, 0)->buf->ptr,
                                out.bytes_total, BUDGET);

    ioqueue_deinit(&out);
    arena_deinit(&m.arena);
    return err;
}

static void limits_are_equal(UNUSED void **state)
{
    assert_int_equal(decode_forgotten(CODEC_ARRAY_MAX, CODEC_TAGS_MAX), ERR_NONE);
    assert_int_equal(decode_forgotten(CODEC_ARRAY_MAX + 1, 0), ERR_MALFORMED);
    assert_int_equal(decode_forgotten(0, CODEC_TAGS_MAX + 1), ERR_MALFORMED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_truncated_and_damaged_messages_give_equal_results),
        cmocka_unit_test(defaults_are_equal),
        cmocka_unit_test(limits_are_equal),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
