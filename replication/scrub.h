/* replication/scrub.h -- holds a follower's log against its leader's, piece by piece: what both
 * have committed must be the same (P4).
 *
 * The follower sums up a piece of its log and asks the leader for the sum of the same offsets.
 * Where they differ it looks again, at ever smaller pieces, until one batch alone has differed: a
 * difference is seen several times before it is told of. Everything that may rightly differ is shut
 * out by the question: it names the leader epoch in which the follower is in sync, and nothing
 * above either high watermark or below either start is compared. Nor is anything below either
 * touched offset, where each replica's cleaner has shaped its own log.
 *
 * A pure core, of one partition: it reads no clock and touches no log. Thread: one at a time.
 */
#ifndef FLUXMQ_REPLICATION_SCRUB_H
#define FLUXMQ_REPLICATION_SCRUB_H

#include "storage/log/log.h"

struct scrub {
    int64_t offset;      /* everything before it has been compared */
    int64_t piece_bytes; /* that a look takes normally */
    int64_t look_bytes;  /* that the next one takes */
    int64_t doubt_end;   /* up to here something differs; 0: nothing does */
    int refusals;        /* since the leader last answered */
};

void scrub_begin(struct scrub *s, int64_t log_start_offset, int64_t piece_bytes);

/* If `own` begins below the follower's touched offset, moves past the compacted part of it and
 * returns true. Summing it up has checked its CRCs. The touched offset must be read after the sum
 * was made, because a round may have begun in between. */
bool scrub_skips(struct scrub *s, const struct log_sum *own, int64_t touched_offset);

struct scrub_answer {
    enum err err;
    /* The leader's log start offset or its touched offset, whichever is higher. With
     * ERR_OFFSET_OUT_OF_RANGE it lies above the piece. */
    int64_t log_start_offset;
    struct log_sum sum; /* of the offsets that were asked for */
};

enum scrub_verdict {
    SCRUB_ON,      /* to the next piece */
    SCRUB_DOUBT,   /* they differ: after a while, to a smaller piece */
    SCRUB_LATER,   /* the leader could not say: after a while, the same again */
    SCRUB_GIVE_UP, /* it could not for too long */
    SCRUB_DIFFERS, /* `own` is one batch, and the leader has another one in its place */
};
/* What follows from the leader's answer about `own`, which is what log_sum() gave from s->offset
 * on, with s->look_bytes. */
enum scrub_verdict scrub_judge(struct scrub *s, const struct log_sum *own,
                               const struct scrub_answer *theirs);

#endif
