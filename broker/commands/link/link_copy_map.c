#include "broker/commands/link/link_copy_map.h"

#include <stdio.h>
#include <string.h>

#include "protocol/base/check.h"
#include "protocol/base/hmap.h"

#define MARK_SIZE  ((size_t)COPY_NOTE_PAIR_SIZE / 2)
#define NUMBER_MAX (INT64_C(1) << 62)

static bool append(struct copy_spans *spans, struct arena *a, struct copy_span span)
{
    struct copy_span *last = spans->last;

    if (last != NULL && last->offset + last->count == span.offset &&
        last->number + last->count == span.number) {
        last->count += span.count;
        return true;
    }

    struct copy_span *added = arena_alloc(a, sizeof *added);

    if (added == NULL)
        return false;
    *added = span;
    *(last != NULL ? &last->next : &spans->first) = added;
    spans->last = added;
    return true;
}

bool copy_map_add_copies(struct copy_map *m, struct arena *a, int32_t sequence, int64_t offset,
                         int64_t count)
{
    int64_t number = m->count + ((sequence - m->count) & INT32_MAX);

    m->count = number + count;
    m->end = offset + count;
    return append(&m->copies, a, (struct copy_span){NULL, offset, count, number});
}

bool copy_map_add_surplus(struct copy_map *m, struct arena *a, int64_t offset, int64_t count)
{
    return count <= 0 || append(&m->surplus, a, (struct copy_span){NULL, offset, count, offset});
}

int32_t copy_map_sequence(const struct copy_map *m)
{
    return (int32_t)(m->count & INT32_MAX);
}

int64_t copy_map_offset(const struct copy_map *m, int64_t number, int64_t otherwise)
{
    for (const struct copy_span *s = m->copies.first; s != NULL; s = s->next)
        if (number < s->number + s->count)
            return MAX(s->offset + number - s->number, (int64_t)0);
    return otherwise;
}

int64_t copy_map_next_surplus(const struct copy_map *m, int64_t offset)
{
    for (const struct copy_span *s = m->surplus.first; s != NULL; s = s->next)
        if (offset < s->offset + s->count)
            return MAX(offset, s->offset);
    return INT64_MAX;
}

/* ---- the note ---- */

struct str copy_note_format(const struct copy_note *n, char out[COPY_NOTE_SIZE])
{
    int size = snprintf(out, COPY_NOTE_SIZE, "%lld %lld %lld %lld %lld %lld %.*s",
                        (long long)n->producer_id, (long long)n->offset, (long long)n->sequence,
                        (long long)n->end_there, (long long)n->batch_end, (long long)n->batch_count,
                        STR_ARG(n->marks));

    CHECK(size > 0 && size < COPY_NOTE_SIZE);
    return (struct str){out, size};
}

static bool take_number(struct str *text, int64_t max, int64_t *out)
{
    const char *end = text->len > 0 ? memchr(text->ptr, ' ', (size_t)text->len) : NULL;

    if (end == NULL)
        return false;

    struct str word = {text->ptr, (int32_t)(end - text->ptr)};

    *text = (struct str){end + 1, text->len - word.len - 1};
    return parse_int64(word, out) && *out >= 0 && *out <= max;
}

bool copy_note_parse(struct str text, struct copy_note *out)
{
    bool ok = take_number(&text, NUMBER_MAX, &out->producer_id) &&
              take_number(&text, NUMBER_MAX, &out->offset) &&
              take_number(&text, INT32_MAX, &out->sequence) &&
              take_number(&text, NUMBER_MAX, &out->end_there) &&
              take_number(&text, NUMBER_MAX, &out->batch_end) &&
              take_number(&text, INT32_MAX, &out->batch_count);

    out->marks = text;
    return ok && out->batch_count <= out->batch_end - out->offset &&
           text.len <= COPY_NOTE_GROUPS_MAX * COPY_NOTE_PAIR_SIZE;
}

void copy_note_make_mark(enum copy_mark kind, struct str group, int64_t offset,
                         char pair[COPY_NOTE_PAIR_SIZE])
{
    uint8_t bytes[8];

    store_be64(bytes, 2 * (uint64_t)offset + kind);

    uint64_t hash =
        hash_bytes(hash_bytes(0, bytes, sizeof bytes), group.ptr, (size_t)MAX(group.len, 0));

    for (size_t i = 0; i < MARK_SIZE; i++, hash >>= 6)
        pair[kind * MARK_SIZE + i] = (char)('0' + (hash & 63));
}

const char *copy_note_find_mark(const struct copy_note *n, enum copy_mark kind, struct str group,
                                int64_t offset)
{
    char pair[COPY_NOTE_PAIR_SIZE];

    copy_note_make_mark(kind, group, offset, pair);
    for (int32_t at = 0; at + COPY_NOTE_PAIR_SIZE <= n->marks.len; at += COPY_NOTE_PAIR_SIZE)
        if (memcmp(n->marks.ptr + at + kind * MARK_SIZE, pair + kind * MARK_SIZE, MARK_SIZE) == 0)
            return n->marks.ptr + at;
    return NULL;
}
