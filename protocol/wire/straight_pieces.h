/* protocol/wire/straight_pieces.h -- what the generated functions of straight.h are made of.
 *
 * Only the generated file includes this one, and the macros use the names of its parameters.
 * `prefix` is the size of a length on the wire, where 1 stands for a varint. `least` is -1 if the
 * field may be null, and otherwise 0. Both are constants, so the compiler removes the tests of
 * them.
 */
#ifndef FLUXMQ_STRAIGHT_PIECES_H
#define FLUXMQ_STRAIGHT_PIECES_H

#include "protocol/base/arena_raw.h"
#include "protocol/wire/client_text.h"
#include "protocol/wire/straight.h"

#define ALWAYS_INLINE inline __attribute__((always_inline))
#define NEVER_INLINE  __attribute__((noinline))

#define FOR_EACH(type) for (__typeof__(type) *m = v, *behind = m + n; m != behind; m++)

/* ---- decoding ---- */

#define READ_LOCALS                                                                                \
    UNUSED const uint8_t *const end = r->end;                                                      \
    UNUSED int32_t length = 0

#define READ_FAILS_IF(condition)                                                                   \
    do {                                                                                           \
        if (UNLIKELY(condition))                                                                   \
            return NULL;                                                                           \
    } while (0)

#define READ(call)        READ_FAILS_IF((at = (call)) == NULL)
#define READ_NEEDS(count) READ_FAILS_IF((size_t)(end - at) < (size_t)(count))

/* The caller has checked that `prefix` bytes are left. */
#define READ_LENGTH(prefix, least)                                                                 \
    do {                                                                                           \
        if ((prefix) > 1) {                                                                        \
            length = (prefix) == 2 ? (int16_t)load_be16(at) : (int32_t)load_be32(at);              \
            at += (prefix);                                                                        \
        } else if (LIKELY(*at < 0x80)) {                                                           \
            length = *at++ - 1;                                                                    \
        } else {                                                                                   \
            READ(straight_read_long_varint(r, at));                                                \
            length = (int32_t)(r->varint - 1); /* below -1 if it exceeds INT32_MAX */              \
        }                                                                                          \
        READ_FAILS_IF(length < (least));                                                           \
    } while (0)

#define READ_SPAN(field)                                                                           \
    do {                                                                                           \
        (field).len = length;                                                                      \
        (field).ptr = length < 0 ? NULL : (const void *)at;                                        \
        if (length > 0) {                                                                          \
            READ_NEEDS(length);                                                                    \
            at += length;                                                                          \
        }                                                                                          \
    } while (0)

#define READ_RECORDS(field)                                                                        \
    do {                                                                                           \
        (field).queue = NULL;                                                                      \
        READ_SPAN(field);                                                                          \
    } while (0)

#define READ_STRING(field)                                                                         \
    do {                                                                                           \
        READ_FAILS_IF(length > CODEC_STRING_MAX);                                                  \
        READ_SPAN(field);                                                                          \
        if (length > 0 && r->text != NULL && !client_text_read(r->text, r->arena, &(field)))       \
            return straight_too_large(r);                                                          \
    } while (0)

/* The count is checked before memory is taken (W2). */
#define READ_ARRAY(field, wire_min)                                                                \
    do {                                                                                           \
        READ_FAILS_IF(length > CODEC_ARRAY_MAX);                                                   \
        READ_NEEDS((size_t)length *(wire_min));                                                    \
        (field).v = arena_raw_array(r->arena, (size_t)length, sizeof *(field).v);                  \
        if (UNLIKELY((field).v == NULL))                                                           \
            return straight_too_large(r);                                                          \
    } while (0)

static inline const uint8_t *straight_too_large(struct straight_reader *r)
{
    r->is_too_large = true;
    return NULL;
}

static NEVER_INLINE const uint8_t *straight_read_long_varint(struct straight_reader *r,
                                                             const uint8_t *at)
{
    if (r->end - at >= 2 && at[1] < 0x80) {
        r->varint = (at[0] & 0x7fu) | (uint32_t)at[1] << 7;
        return at + 2;
    }
    if (r->end - at >= 3 && at[2] < 0x80) { /* as fluxmq's own tags are */
        r->varint = (at[0] & 0x7fu) | (at[1] & 0x7fu) << 7 | (uint32_t)at[2] << 14;
        return at + 3;
    }

    size_t used = uvarint32_read(at, (size_t)(r->end - at), &r->varint);

    return used > 0 ? at + used : NULL;
}

static ALWAYS_INLINE const uint8_t *straight_read_varint(struct straight_reader *r,
                                                         const uint8_t *at)
{
    READ_FAILS_IF(at == r->end);
    if (*at >= 0x80)
        return straight_read_long_varint(r, at);
    r->varint = *at;
    return at + 1;
}

/* The state of a walk over the tagged fields of one struct. */
struct straight_tags {
    uint32_t count, tag, unknown_min;
    const uint8_t *outer_end;
    struct unknown_tags **tail;
};

static ALWAYS_INLINE const uint8_t *straight_begin_tags(struct straight_reader *r,
                                                        const uint8_t *at,
                                                        struct unknown_tags **unknown,
                                                        struct straight_tags *t)
{
    *t = (struct straight_tags){.outer_end = r->end, .tail = unknown};
    READ(straight_read_varint(r, at));
    t->count = r->varint;
    return t->count <= CODEC_TAGS_MAX ? at : NULL;
}

/* Limits the reader to the value of the next tag. */
static ALWAYS_INLINE const uint8_t *straight_enter_tag(struct straight_reader *r, const uint8_t *at,
                                                       struct straight_tags *t)
{
    READ(straight_read_varint(r, at));
    t->tag = r->varint;
    READ(straight_read_varint(r, at));
    READ_FAILS_IF(r->varint > (size_t)(r->end - at) || r->varint > INT32_MAX);
    r->end = at + r->varint;
    return at;
}

/* A value must fill the size that its tag states. */
static ALWAYS_INLINE const uint8_t *straight_leave_tag(struct straight_reader *r, const uint8_t *at,
                                                       const struct straight_tags *t)
{
    READ_FAILS_IF(at != r->end);
    r->end = t->outer_end;
    return at;
}

static ALWAYS_INLINE const uint8_t *straight_read_unknown_tag(struct straight_reader *r,
                                                              const uint8_t *at,
                                                              struct straight_tags *t)
{
    READ_FAILS_IF(t->tag < t->unknown_min || t->tag > INT32_MAX);

    struct unknown_tags *u = arena_raw_array(r->arena, 1, sizeof *u);

    if (u == NULL)
        return straight_too_large(r);
    *u = (struct unknown_tags){.tag = t->tag, .value = {at, (int32_t)(r->end - at)}};
    *t->tail = u;
    t->tail = &u->next;
    t->unknown_min = t->tag + 1;
    return r->end;
}

/* ---- counting ---- */

#define COUNT_ARRAY(field, prefix, least, elements)                                                \
    (size += (field).n <= 0 ? straight_count_empty(w, (field).n, prefix, least)                    \
                            : straight_length_size((size_t)(field).n, prefix) + (elements))

static ALWAYS_INLINE size_t straight_varint_size(uint32_t v)
{
    size_t size = 1;

    for (; v >= 0x80; v >>= 7)
        size++;
    return size;
}

static ALWAYS_INLINE size_t straight_length_size(size_t length, size_t prefix)
{
    return prefix > 1 ? prefix : straight_varint_size((uint32_t)length + 1);
}

static ALWAYS_INLINE size_t straight_count_empty(struct straight_writer *w, int32_t length,
                                                 size_t prefix, int32_t least)
{
    if (UNLIKELY(length < least))
        w->declined = true;
    return prefix;
}

static ALWAYS_INLINE size_t straight_count_string(struct straight_writer *w, const struct str *s,
                                                  size_t prefix, int32_t least)
{
    if (s->len <= 0)
        return straight_count_empty(w, s->len, prefix, least);
    if (s->len > CODEC_STRING_MAX || (w->text != NULL && !client_text_is_verbatim(w->text, *s)))
        w->declined = true;
    return straight_length_size((size_t)s->len, prefix) + (size_t)s->len;
}

/* If a queue is too long for its prefix, so is the message, which the caller then refuses. */
static ALWAYS_INLINE size_t straight_count_records(struct straight_writer *w,
                                                   const struct records *records, size_t prefix,
                                                   int32_t least)
{
    if (UNLIKELY(records->queue != NULL)) {
        w->moved += records->queue->bytes_total;
        return straight_length_size(records->queue->bytes_total, prefix);
    }
    if (LIKELY(records->len <= 0))
        return straight_count_empty(w, records->len, prefix, least);
    return straight_length_size((size_t)records->len, prefix) + (size_t)records->len;
}

/* Returns the size of the unknown tags and of the count, which includes `count` known tags. */
static inline size_t straight_count_tags(struct straight_writer *w, const struct unknown_tags *u,
                                         uint32_t tag_min, uint32_t count)
{
    size_t size = 0;

    for (; u != NULL; u = u->next, count++) {
        uint32_t length = (uint32_t)u->value.len;

        if (u->tag < tag_min || u->tag > INT32_MAX || u->value.len < 0) {
            w->declined = true;
            break;
        }
        tag_min = u->tag + 1;
        size += straight_varint_size(u->tag) + straight_varint_size(length) + length;
    }
    return size + straight_varint_size(count);
}

/* ---- writing what has been counted ---- */

static ALWAYS_INLINE uint8_t *straight_write_varint(uint8_t *at, uint32_t v)
{
    for (; v >= 0x80; v >>= 7)
        *at++ = (uint8_t)(v | 0x80);
    *at = (uint8_t)v;
    return at + 1;
}

static ALWAYS_INLINE uint8_t *straight_write_length(uint8_t *at, int32_t length, size_t prefix)
{
    if (prefix == 1)
        return straight_write_varint(at, (uint32_t)length + 1);
    if (prefix == 2)
        store_be16(at, (uint16_t)length);
    else
        store_be32(at, (uint32_t)length);
    return at + prefix;
}

/* The length is 0 or -1. */
static ALWAYS_INLINE uint8_t *straight_write_empty(uint8_t *at, int32_t length, size_t prefix)
{
    if (prefix > 1)
        return straight_write_length(at, length, prefix);
    *at = (uint8_t)(length + 1);
    return at + 1;
}

static ALWAYS_INLINE uint8_t *straight_write_span(uint8_t *at, const void *ptr, int32_t length,
                                                  size_t prefix)
{
    if (LIKELY(length <= 0))
        return straight_write_empty(at, length, prefix);
    at = straight_write_length(at, length, prefix);
    memcpy(at, ptr, (size_t)length);
    return at + length;
}

static ALWAYS_INLINE uint8_t *straight_write_string(UNUSED struct straight_writer *w, uint8_t *at,
                                                    const struct str *s, size_t prefix)
{
    return straight_write_span(at, s->ptr, s->len, prefix);
}

static NEVER_INLINE void straight_move_queue(struct straight_writer *w, const uint8_t *at,
                                             struct ioqueue *queue)
{
    size_t written = (size_t)(at - w->buffer->ptr);

    ioqueue_push(w->out, iobuf_ref(w->buffer), w->pushed, written - w->pushed);
    w->pushed = written;
    ioqueue_splice(w->out, queue);
}

static ALWAYS_INLINE uint8_t *straight_write_records(struct straight_writer *w, uint8_t *at,
                                                     const struct records *records, size_t prefix)
{
    struct ioqueue *queue = records->queue;

    if (LIKELY(queue == NULL))
        return straight_write_span(at, records->ptr, records->len, prefix);
    if (queue->bytes_total == 0)
        return straight_write_empty(at, 0, prefix);
    at = straight_write_length(at, (int32_t)queue->bytes_total, prefix);
    straight_move_queue(w, at, queue);
    return at;
}

static inline uint8_t *straight_write_tag_count(uint8_t *at, const struct unknown_tags *u,
                                                uint32_t count)
{
    for (; u != NULL; u = u->next)
        count++;
    return straight_write_varint(at, count);
}

static inline uint8_t *straight_write_unknown_tags(uint8_t *at, const struct unknown_tags *u)
{
    for (; u != NULL; u = u->next) {
        at = straight_write_varint(at, u->tag);
        at = straight_write_varint(at, (uint32_t)u->value.len);
        if (u->value.len > 0)
            memcpy(at, u->value.ptr, (size_t)u->value.len);
        at += u->value.len;
    }
    return at;
}

#endif
