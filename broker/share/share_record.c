#include "broker/share/share_record.h"

#include <stdlib.h>

#define KEY_TYPE         28000
#define KEY_TOPIC_AT     2
#define KEY_PARTITION_AT 18
#define KEY_GROUP_AT     22
#define VALUE_FORMAT     0
#define KIND_FACTOR      4
#define RANGE_BYTES_MIN  3

static uint8_t *put(uint8_t *at, int64_t number)
{
    return at + uvarint64_write(at, (uint64_t)number);
}

/* If the number is above `max`, the reader fails. */
static int64_t take(struct byte_reader *r, int64_t max)
{
    uint64_t number = 0;
    size_t used = bytes_left(r) > 0 ? uvarint64_read(r->ptr, bytes_left(r), &number) : 0;

    if (used == 0 || max < 0 || number > (uint64_t)max) {
        r->failed = true;
        return 0;
    }
    r->ptr += used;
    return (int64_t)number;
}

/* ---- keys ---- */

size_t share_record_key_size(const struct share_state_key *key)
{
    return KEY_GROUP_AT + (size_t)MAX(key->group.len, 0);
}

size_t share_record_encode_key(const struct share_state_key *key, uint8_t *out)
{
    store_be16(out, KEY_TYPE);
    memcpy(out + KEY_TOPIC_AT, key->topic_id.b, sizeof key->topic_id.b);
    store_be32(out + KEY_PARTITION_AT, (uint32_t)key->partition);
    if (key->group.len > 0)
        memcpy(out + KEY_GROUP_AT, key->group.ptr, (size_t)key->group.len);
    return share_record_key_size(key);
}

bool share_record_decode_key(struct bytes in, struct share_state_key *out)
{
    if (in.len < KEY_GROUP_AT || load_be16(in.ptr) != KEY_TYPE)
        return false;
    memcpy(out->topic_id.b, in.ptr + KEY_TOPIC_AT, sizeof out->topic_id.b);
    out->partition = (int32_t)load_be32(in.ptr + KEY_PARTITION_AT);
    out->group = (struct str){(const char *)in.ptr + KEY_GROUP_AT, in.len - KEY_GROUP_AT};
    return out->partition >= 0;
}

/* ---- states ---- */

size_t share_record_state_size_max(const struct share_state *s)
{
    return VARINT64_MAX * (5 + 2 * (size_t)s->earlier_count + 3 * (size_t)s->range_count);
}

size_t share_record_encode_state(const struct share_state *s, uint8_t *out)
{
    int64_t next_offset = s->start_offset;
    uint8_t *at = put(out, s->start_offset);

    at = put(at, s->end_offset - s->start_offset);
    at = put(at, (int64_t)s->last_batch_epoch + 1);
    at = put(at, s->earlier_count);
    for (int32_t i = 0; i < s->earlier_count; i++) {
        at = put(at, s->earlier[i].epoch);
        at = put(at, s->earlier[i].end_offset);
    }
    at = put(at, s->range_count);
    for (int32_t i = 0; i < s->range_count; i++) {
        const struct share_range *r = &s->ranges[i];

        at = put(at, r->first_offset - next_offset);
        at = put(at, r->last_offset - r->first_offset);
        at = put(at, (int64_t)r->delivery_count * KIND_FACTOR + r->kind);
        next_offset = r->last_offset + 1;
    }
    return (size_t)(at - out);
}

static struct share_state take_state_head(struct byte_reader *r)
{
    struct share_state s = {.start_offset = take(r, INT64_MAX)};

    s.end_offset = s.start_offset + take(r, INT64_MAX - s.start_offset);
    s.last_batch_epoch = (int32_t)(take(r, (int64_t)INT32_MAX + 1) - 1);
    s.earlier_count = (int32_t)take(r, SHARE_EARLIER_EPOCHS_MAX);
    for (int32_t i = 0; i < s.earlier_count; i++) {
        s.earlier[i].epoch = (int32_t)take(r, INT32_MAX);
        s.earlier[i].end_offset = take(r, INT64_MAX);
    }
    s.range_count = (int32_t)take(
        r, (int64_t)MIN(bytes_left(r) / RANGE_BYTES_MIN, (size_t)SHARE_STATE_RANGES_MAX));
    return s;
}

/* If `out` is NULL, the ranges are only checked. */
static bool take_ranges(struct byte_reader *r, const struct share_state *s, struct share_range *out)
{
    int64_t next_offset = s->start_offset;

    for (int32_t i = 0; i < s->range_count; i++) {
        int64_t first = next_offset + take(r, s->end_offset - 1 - next_offset);
        int64_t last = first + take(r, s->end_offset - 1 - first);
        int64_t both = take(r, (int64_t)INT16_MAX * KIND_FACTOR + SHARE_RANGE_EXHAUSTED);

        if (r->failed || both % KIND_FACTOR > SHARE_RANGE_EXHAUSTED)
            return false;
        if (out != NULL)
            out[i] = (struct share_range){.first_offset = first,
                                          .last_offset = last,
                                          .delivery_count = (int16_t)(both / KIND_FACTOR),
                                          .kind = (enum share_range_kind)(both % KIND_FACTOR)};
        next_offset = last + 1;
    }
    return !r->failed && bytes_left(r) == 0;
}

bool share_record_decode_state(struct bytes in, struct share_state *out,
                               struct share_range **ranges)
{
    struct byte_reader r = reader_of(in);

    *out = take_state_head(&r);
    *ranges = xcalloc((size_t)out->range_count + 1, sizeof **ranges);
    if (!take_ranges(&r, out, *ranges)) {
        free(*ranges);
        *ranges = NULL;
    }
    out->ranges = *ranges;
    return *ranges != NULL;
}

bool share_record_is_state(struct bytes in)
{
    struct byte_reader r = reader_of(in);
    struct share_state s = take_state_head(&r);

    return take_ranges(&r, &s, NULL);
}

/* ---- values ---- */

size_t share_record_encode_version(const struct share_version *v, uint8_t *out)
{
    uint8_t *at = put(out, VALUE_FORMAT);

    at = put(at, (int64_t)v->state_epoch);
    at = put(at, v->leader_epoch);
    return (size_t)(put(at, v->sequence) - out);
}

bool share_record_decode_value(struct bytes in, struct share_version *version, struct bytes *state)
{
    struct byte_reader r = reader_of(in);

    (void)take(&r, VALUE_FORMAT);
    version->state_epoch = (uint64_t)take(&r, INT64_MAX);
    version->leader_epoch = (int32_t)take(&r, INT32_MAX);
    version->sequence = take(&r, SHARE_SEQUENCE_MAX);
    *state = (struct bytes){r.ptr, (int32_t)bytes_left(&r)};
    return !r.failed && (state->len == 0 || share_record_is_state(*state));
}
