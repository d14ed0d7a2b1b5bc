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

/* Whether the key or value `data` is acceptable. `header` is as record_marks_header() returns it.
 */
static inline bool record_marks_accept(const struct record_marks *m, struct bytes header,
                                       struct bytes data)
{
    if (!record_marks_are_needed(m) || data.len < 0)
        return true;

    bool is_in_header = header.len >= 0;
    struct bytes from = is_in_header ? header : data;

    for (const struct record_mark *k = m->kept; k < m->kept + m->count; k++) {
        if (k->is_in_header == is_in_header && from.len >= k->size &&
            memcmp(from.ptr, k->bytes, RECORD_MARK_BYTES_MIN) == 0 &&
            (k->size == RECORD_MARK_BYTES_MIN || memcmp(from.ptr, k->bytes, k->size) == 0))
            return true;
    }
    return false;
}

struct record;

/* The record must come from a RECORDS_WHOLE iterator. */
bool record_filter_accepts(const struct record_filter *f, const struct record *r);

#endif
