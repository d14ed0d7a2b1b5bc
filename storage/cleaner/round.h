/* storage/cleaner/round.h -- one round of compaction of one log, done in slices.
 *
 * The first pass maps the keys of the dirty part. The second pass rewrites the segments from the
 * oldest on, merges neighbours within segment.bytes, and leaves a single segment alone if nothing
 * in it changes. The caller decides when the next slice runs, so a round never sleeps.
 *
 * Invariants
 *  K9   A round reads only records that are committed, decided and on stable storage. Otherwise a
 *       value could be removed in favour of one that is lost later.
 *  K10  The touched offset and a producer snapshot at the round's limit are on stable storage
 *       before the first swap. The cleaned offset is stored after the last.
 *  K11  A swap happens only if the log was not truncated since the round began, and if all inputs
 *       are still part of it. Otherwise it would bring records back (S14).
 *
 * Thread: one pool thread at a time, without a lock of the log.
 */
#ifndef FLUXMQ_STORAGE_ROUND_H
#define FLUXMQ_STORAGE_ROUND_H

#include "storage/log/log.h"

struct round_options {
    int64_t high_watermark;
    uint64_t map_bytes;
    double load_factor;
    size_t buffer_bytes; /* half for reading and half for writing */
};

enum round_state {
    ROUND_RUNNING,
    ROUND_WAITING,   /* descriptors or space are short: go on after a pause */
    ROUND_DONE,      /* the new cleaned offset is stored */
    ROUND_ABANDONED, /* the log was truncated, closed, reconfigured or taken offline */
    ROUND_FAILED,    /* the partition is uncleanable for now; the log stays online */
};

struct round_progress {
    uint64_t read_bytes, written_bytes; /* of both passes */
    uint64_t input_bytes, output_bytes; /* of the segments that the second pass has finished */
    uint64_t map_bytes;
    double map_utilization; /* from 0 to 1 */
    int64_t cleaned_offset; /* after ROUND_DONE */
    int64_t failed_offset;  /* after ROUND_FAILED, with the reason */
    struct errmsg why;
    bool lacked_space; /* that is why it failed */
};

struct round;

/* Takes a reference to the log. Nothing is read or allocated before the first slice. */
struct round *round_new(struct log *l, const struct round_options *o);
/* Removes unfinished output. The segments that were swapped in so far stay. */
void round_free(struct round *r);

/* Reads or decompresses about `bytes`, and at least one batch. Call it again only after
 * ROUND_RUNNING and ROUND_WAITING. */
enum round_state round_slice(struct round *r, uint64_t bytes);
const struct round_progress *round_progress(const struct round *r);

#endif
