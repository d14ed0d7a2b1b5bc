/* storage/format/trusted_ranges.h -- the bytes of a segment that may be sent without a check.
 *
 * The kernel may evict a page, and any reader or read-ahead may bring it back from the disk. No
 * call tells such a page from one that never left. So bytes are trusted only for one to two periods
 * after they were appended or checked (S12). Appends need no call, because they follow a position.
 *
 * Thread: under the log's lock. All zeros is valid, and trusts the whole segment.
 */
#ifndef FLUXMQ_STORAGE_TRUSTED_RANGES_H
#define FLUXMQ_STORAGE_TRUSTED_RANGES_H

#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/check.h"

#define TRUSTED_PERIOD_TICKS 5
/* Beyond this, the smallest range is dropped. */
#define TRUSTED_RANGES_MAX 128
/* The kernel is assumed to read no further ahead. */
#define TRUSTED_READ_AHEAD_BYTES ((uint64_t)32 << 20)

struct trusted_range {
    uint32_t from, to;
    bool is_old; /* it was checked in the previous period */
};

struct trusted_ranges {
    uint32_t tail_from;      /* all bytes from here on are trusted */
    uint32_t next_tail_from; /* the segment's size when this period began */
    int ticks, count;
    struct trusted_range *v; /* ascending, and without overlaps */
};

void trusted_ranges_deinit(struct trusted_ranges *t);

/* Returns the first position at or after `from` that is not trusted, or UINT64_MAX. */
uint64_t trusted_ranges_end(const struct trusted_ranges *t, uint64_t from);
/* Returns the first position at or after `from` that is trusted. */
uint64_t trusted_ranges_next(const struct trusted_ranges *t, uint64_t from);

static inline bool trusted_ranges_cover(const struct trusted_ranges *t, uint64_t from, uint64_t to)
{
    return from >= t->tail_from || trusted_ranges_end(t, from) >= to;
}

void trusted_ranges_add(struct trusted_ranges *t, uint64_t from, uint64_t to);
/* `to` is at most the segment's size. Bytes of the tail before `from` may be removed too. */
void trusted_ranges_remove(struct trusted_ranges *t, uint64_t from, uint64_t to);
/* For an empty `t`, whose segment is the first `size_bytes` of that of `old`. */
void trusted_ranges_inherit(struct trusted_ranges *t, const struct trusted_ranges *old,
                            uint64_t size_bytes);
/* Once a second. Returns true if a period has ended. */
bool trusted_ranges_tick(struct trusted_ranges *t, uint64_t size_bytes);

#endif
