/* protocol/records/record_marks.h -- the bytes by which a record's key or value is known to be
 * acceptable.
 *
 * A *mark* is the start of a key or a value, or the start of a header that describes it. If a
 * record has that header, only the last such header counts, unless its value is null. A null key or
 * value needs no mark. Produce uses marks for the schema ids that it has accepted before, so that
 * the walk over a batch compares a few bytes of each record and looks nothing up.
 *
 * Thread: any; there is no state.
 */
#ifndef FLUXMQ_RECORD_MARKS_H
#define FLUXMQ_RECORD_MARKS_H

#include "protocol/base/bytes.h"

#define RECORD_MARKS_MAX      16
#define RECORD_MARK_BYTES_MIN 5
#define RECORD_MARK_BYTES_MAX 30

struct record_mark {
    bool is_in_header;
    uint8_t size;
    uint8_t bytes[RECORD_MARK_BYTES_MAX];
};

struct record_marks {
    struct str header; /* its name; if this is empty, every key or value is acceptable */
    int32_t count;
    struct record_mark kept[RECORD_MARKS_MAX]; /* the newest first */
};

struct record_filter {
    struct record_marks key, value;
};

/* Adds a mark, and drops the oldest if there is no room. A mark whose size is outside the limits
 * is not added. */
void record_marks_add(struct record_marks *m, bool is_in_header, struct bytes start);

/* The value of the last header that has the name `m->header`, or null. */
struct bytes record_marks_header(const struct record_marks *m, struct bytes headers);

static inline bool record_marks_are_needed(const struct record_marks *m)
{
    return m->header.len > 0;
}

/* Compares a mark or a header's name. The usual sizes take two overlapping loads, because a call of
 * memcmp() would cost as much as the rest of a record. */
static inline __attribute__((always_inline)) bool record_marks_equal(const void *a, const void *b,
                                                                     size_t size)
{
    const uint8_t *x = a, *y = b;

    if (size >= 16 && size <= 32)
        return memcmp(x, y, 16) == 0 && memcmp(x + size - 16, y + size - 16, 16) == 0;
    if (size >= 4 && size <= 8)
        return memcmp(x, y, 4) == 0 && memcmp(x + size - 4, y + size - 4, 4) == 0;
    return memcmp(x, y, size) == 0;
}

/* Whether the key or value `data` is acceptable. `header` is as record_marks_header() returns it.
 */
static inline __attribute__((always_inline)) bool record_marks_accept(const struct record_marks *m,
                                                                      struct bytes header,
                                                                      struct bytes data)
{
    if (!record_marks_are_needed(m) || data.len < 0)
        return true;

    bool is_in_header = header.len >= 0;
    struct bytes from = is_in_header ? header : data;

    for (const struct record_mark *k = m->kept; k < m->kept + m->count; k++) {
        if (k->is_in_header == is_in_header && from.len >= k->size &&
            record_marks_equal(from.ptr, k->bytes, k->size))
            return true;
    }
    return false;
}

struct record;

/* The record must come from a RECORDS_WHOLE iterator. */
bool record_filter_accepts(const struct record_filter *f, const struct record *r);

#endif
