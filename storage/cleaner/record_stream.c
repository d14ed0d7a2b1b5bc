#include "storage/cleaner/record_stream.h"

#include <stdlib.h>
#include <string.h>

#define WINDOW_BYTES ((size_t)1 << 20)
/* The length, the attributes and both deltas. */
#define HEAD_BYTES_MAX (3 * VARINT64_MAX + 1)

void record_stream_init(struct record_stream *s)
{
    *s = (struct record_stream){.window = NULL};
    decompressor_init(&s->decompressor);
}

void record_stream_deinit(struct record_stream *s)
{
    decompressor_deinit(&s->decompressor);
    free(s->window);
}

static size_t at_hand(const struct record_stream *s)
{
    return (size_t)(s->end - s->at);
}

/* Moves the bytes at hand to the front of the window, and fills the window up. */
static enum err refill(struct record_stream *s)
{
    size_t have = at_hand(s);
    enum err e = ERR_NONE;

    memmove(s->window, s->at, have);
    while (e == ERR_NONE && s->has_more && have < WINDOW_BYTES) {
        size_t got = 0;

        e = decompressor_read(&s->decompressor, s->window + have, WINDOW_BYTES - have, &got);
        s->has_more = got > 0;
        s->decompressed_bytes += got;
        have += got;
    }
    s->at = s->window;
    s->end = s->window + have;
    return e;
}

/* Brings `size` bytes to hand, or all that are left if those are fewer. */
static inline enum err want(struct record_stream *s, size_t size)
{
    return UNLIKELY(s->has_more && at_hand(s) < size) ? refill(s) : ERR_NONE;
}

static void go_to_first_record(struct record_stream *s)
{
    s->at = record_batch_codec(&s->batch) == COMPRESSION_NONE
                ? s->batch.ptr + RECORD_BATCH_HEADER_SIZE
                : s->window;
    s->records_left = s->batch.record_count;
    s->last_delta = -1;
    s->rest = 0;
}

enum err record_stream_start(struct record_stream *s, const struct record_batch *b)
{
    size_t size = (size_t)b->size_bytes;
    int codec = record_batch_codec(b);

    s->batch = *b;
    s->has_more = codec != COMPRESSION_NONE;
    if (s->has_more && s->window == NULL)
        s->window = xmalloc(WINDOW_BYTES);
    go_to_first_record(s);
    s->end = s->has_more ? s->window : b->ptr + size;
    s->is_whole = !s->has_more;
    if (s->is_whole)
        return ERR_NONE;

    enum err e = decompressor_start(
        &s->decompressor, codec, b->ptr + RECORD_BATCH_HEADER_SIZE, size - RECORD_BATCH_HEADER_SIZE,
        MAX(size * RECORD_BATCH_EXPANSION_MAX, RECORD_BATCH_DECOMPRESSED_MIN));

    if (e == ERR_NONE)
        e = refill(s);
    s->is_whole = e == ERR_NONE && !s->has_more;
    return e;
}

enum err record_stream_rewind(struct record_stream *s)
{
    struct record_batch b = s->batch;

    if (!s->is_whole)
        return record_stream_start(s, &b);
    go_to_first_record(s);
    return ERR_NONE;
}

static inline void consume(struct record_stream *s, size_t size)
{
    s->at += size;
    s->rest -= size;
}

/* Takes a varint that lies within the bytes at hand and within the current record. */
static inline bool take_varint(struct record_stream *s, int64_t *out)
{
    size_t left = MIN(at_hand(s), s->rest), used;

    if (left >= 2 && (s->at[0] & s->at[1]) < 0x80) { /* most are one or two bytes long */
        used = s->at[0] < 0x80 ? 1 : 2;

        uint32_t v = used == 1 ? s->at[0] : (s->at[0] & 0x7fU) | (uint32_t)s->at[1] << 7;

        *out = (int64_t)(v >> 1) ^ -(int64_t)(v & 1);
    } else {
        used = varint64_read(s->at, left, out);
    }
    consume(s, used);
    return used > 0;
}

enum err record_stream_piece(struct record_stream *s, const uint8_t **p, size_t *size)
{
    enum err e = want(s, 1);

    *p = s->at;
    *size = MIN(at_hand(s), s->rest);
    consume(s, *size);
    return e == ERR_NONE && *size == 0 ? ERR_INVALID_RECORD : e;
}

enum err record_stream_next(struct record_stream *s, struct record_head *out)
{
    int64_t length, delta;
    enum err e = ERR_NONE;

    while (e == ERR_NONE && s->rest > 0) {
        const uint8_t *skipped;
        size_t size;

        e = record_stream_piece(s, &skipped, &size);
    }
    if (e == ERR_NONE)
        e = want(s, HEAD_BYTES_MAX);
    if (e != ERR_NONE)
        return e;
    if (s->records_left == 0)
        return at_hand(s) == 0 ? ERR_NOT_FOUND : ERR_INVALID_RECORD;
    s->records_left--;
    s->rest = VARINT64_MAX;
    if (!take_varint(s, &length) || length < 1 || length > INT32_MAX - HEAD_BYTES_MAX ||
        at_hand(s) == 0)
        return ERR_INVALID_RECORD;
    s->rest = (size_t)length;
    out->attributes = *s->at;
    consume(s, 1);
    if (!take_varint(s, &out->timestamp_delta) || !take_varint(s, &delta) ||
        delta <= s->last_delta || delta > s->batch.last_offset_delta)
        return ERR_INVALID_RECORD;
    out->offset_delta = s->last_delta = (int32_t)delta;
    return ERR_NONE;
}

/* Takes the length of a key or a value, which is negative for null. At least one more byte of the
 * record must follow the field. */
static inline enum err take_length(struct record_stream *s, int64_t *length)
{
    enum err e = want(s, VARINT64_MAX);

    if (e == ERR_NONE && (!take_varint(s, length) || MAX(*length, 0) >= (int64_t)s->rest))
        return ERR_INVALID_RECORD;
    return e;
}

static enum err hash_key(struct record_stream *s, const struct key_secret *secret, size_t key_size,
                         struct key_hash *out)
{
    struct key_hasher h = key_hasher_begin(secret);
    size_t left = key_size;

    while (UNLIKELY(left > at_hand(s))) {
        size_t taken = key_hasher_add(&h, s->at, at_hand(s));

        consume(s, taken);
        left -= taken;

        enum err e = s->has_more ? refill(s) : ERR_INVALID_RECORD;

        if (e != ERR_NONE)
            return e;
    }
    *out = key_hasher_end(&h, s->at, left, key_size);
    consume(s, left);
    return ERR_NONE;
}

enum err record_stream_key(struct record_stream *s, const struct key_secret *secret,
                           struct record_key *out)
{
    int64_t key = -1, value = -1;
    enum err e = take_length(s, &key);

    out->hash = (struct key_hash){0, 0};
    if (e == ERR_NONE && key >= 0)
        e = hash_key(s, secret, (size_t)key, &out->hash);
    if (e == ERR_NONE)
        e = take_length(s, &value);
    out->is_null = key < 0;
    out->is_tombstone = value < 0;
    return e;
}
