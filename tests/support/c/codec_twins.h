/* tests/support/c/codec_twins.h -- checks that the straight-line codec and the tables agree (W9).
 */
#ifndef FLUXMQ_TEST_CODEC_TWINS_H
#define FLUXMQ_TEST_CODEC_TWINS_H

#include <stdlib.h>

#include "protocol/wire/api.h"
#include "protocol/wire/client_text.h"

static inline size_t twins_size(const struct codec_field *f)
{
    static const size_t sizes[CODEC_STRUCT] = {
        [CODEC_BOOL] = 1,  [CODEC_INT8] = 1,  [CODEC_INT16] = 2,
        [CODEC_INT32] = 4, [CODEC_INT64] = 8, [CODEC_UUID] = 16};

    return f->of != NULL ? f->of->size : sizes[f->element];
}

static inline void twins_check_bytes(const void *a, const void *b)
{
    struct bytes x, y;

    memcpy(&x, a, sizeof x);
    memcpy(&y, b, sizeof y);
    CHECK(x.len == y.len && (x.ptr == NULL) == (y.ptr == NULL));
    CHECK(x.len <= 0 ||
          (x.ptr != NULL && y.ptr != NULL && memcmp(x.ptr, y.ptr, (size_t)x.len) == 0));
}

/* Compares all fields, also those that the version does not carry. */
/* NOLINTNEXTLINE(misc-no-recursion): no struct of a schema contains itself */
static inline void twins_check_equal(const struct codec_struct *d, int8_t *a, int8_t *b)
{
    for (const struct codec_field *f = d->fields; f < d->fields + d->field_count; f++) {
        struct int8_array x = {a + f->offset, 1}, y = {b + f->offset, 1};
        size_t size = twins_size(f);

        if (f->type == CODEC_ARRAY_OF) {
            memcpy(&x, a + f->offset, sizeof x);
            memcpy(&y, b + f->offset, sizeof y);
            CHECK(x.n == y.n && (x.n > 0 || x.v == y.v));
        } else if (f->type == CODEC_RECORDS) {
            CHECK(((struct records *)x.v)->queue == ((struct records *)y.v)->queue);
        }
        for (; x.n > 0; x.n--, x.v += size, y.v += size) {
            if (f->of != NULL)
                twins_check_equal(f->of, x.v, y.v);
            else if (size == 0)
                twins_check_bytes(x.v, y.v);
            else
                CHECK(memcmp(x.v, y.v, size) == 0);
        }
    }

    const struct unknown_tags *u = *(struct unknown_tags **)(a + d->unknown_tags_offset);
    const struct unknown_tags *v = *(struct unknown_tags **)(b + d->unknown_tags_offset);

    for (; u != NULL && v != NULL; u = u->next, v = v->next) {
        CHECK(u->tag == v->tag);
        twins_check_bytes(&u->value, &v->value);
    }
    CHECK(u == v);
}

/* Encodes two equal messages, one in each way, and appends the frame to `out`. */
static inline enum err twins_encode(const struct codec_struct *d, int16_t version, const void *a,
                                    const void *b, const struct client_text *text,
                                    struct ioqueue *out)
{
    const struct codec_struct tables = *d;
    struct ioqueue x = {0}, y = {0};

    CHECK(codec_size(d, version, a) == codec_size(&tables, version, b));

    enum err err = codec_encode_framed(d, version, a, text, NULL, 0, &x);

    CHECK(err == codec_encode_framed(&tables, version, b, text, NULL, 0, &y));
    CHECK(x.count == y.count);
    for (size_t i = 0; i < x.count; i++) {
        const struct ioslice *s = ioqueue_at(&x, i), *t = ioqueue_at(&y, i);

        CHECK(s->len == t->len);
        CHECK(memcmp(s->buf->ptr + s->offset, t->buf->ptr + t->offset, s->len) == 0);
    }
    ioqueue_splice(out, &x);
    ioqueue_deinit(&x);
    ioqueue_deinit(&y);
    return err;
}

/* Decodes in both ways. If that succeeds, it also encodes the results in `other_version`. */
static inline enum err twins_decode(const struct codec_struct *d, int16_t version,
                                    int16_t other_version, const uint8_t *data, size_t size,
                                    size_t budget)
{
    const struct codec_struct tables = *d;
    struct client_text texts[2] = {0};
    struct arena arenas[2];
    struct ioqueue out = {0};
    void *messages[2];
    size_t used[2];
    enum err errs[2];

    for (int i = 0; i < 2; i++) {
        arena_init(&arenas[i], budget);
        messages[i] = memset(xmalloc(d->size), 0x55 + i, d->size);
        errs[i] = codec_decode_request(i == 0 ? d : &tables, version, data, size, &arenas[i],
                                       &texts[i], messages[i], &used[i]);
    }
    CHECK(errs[0] == errs[1] && used[0] == used[1]);
    CHECK(arenas[0].bytes_used == arenas[1].bytes_used);
    if (errs[0] == ERR_NONE) {
        twins_check_equal(d, messages[0], messages[1]);
        (void)twins_encode(d, other_version, messages[0], messages[1], &texts[0], &out);
    }
    ioqueue_deinit(&out);
    for (int i = 0; i < 2; i++) {
        free(messages[i]);
        arena_deinit(&arenas[i]);
    }
    return errs[0];
}

#endif
