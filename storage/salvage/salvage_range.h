/* storage/salvage/salvage_range.h -- makes a log's segments from an entry of kept records.
 *
 * A file that lies wholly inside the range is linked. The first and the last one are copied in
 * part, because they may hold purged records, or be in use by the log that the entry came from.
 *
 * Thread: the pool.
 */
#ifndef FLUXMQ_STORAGE_SALVAGE_RANGE_H
#define FLUXMQ_STORAGE_SALVAGE_RANGE_H

#include "protocol/base/env.h"

struct salvage_range {
    const char *from, *to; /* the entry's directory, and an empty one on the same file system */
    int64_t start_offset, end_offset;
    uint64_t room_bytes; /* the copies may take so much */
};

/* The segments have every batch with a record of the range, up to the first that is missing or
 * damaged. They end with the markers of the transactions that are open there, if the entry has
 * them and every batch before them. All of it is synced. Errors: ERR_NO_SPACE, and those of the
 * disk. */
MUST_USE enum err salvage_range_build(struct env *env, const struct salvage_range *r,
                                      struct errmsg *why);

#endif
