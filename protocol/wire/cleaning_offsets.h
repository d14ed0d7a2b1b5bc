/* protocol/wire/cleaning_offsets.h -- what a follower and its leader tell each other about the
 * compaction of one partition. fetch_tags.h encodes it, and docs/internals/replication.md explains
 * the offsets. All fields are zero for a log that was never compacted.
 */
#ifndef FLUXMQ_WIRE_CLEANING_OFFSETS_H
#define FLUXMQ_WIRE_CLEANING_OFFSETS_H

#include <stdbool.h>
#include <stdint.h>

struct follower_cleaning {
    int64_t cleaned_offset;
    /* As last received. If the leader's differs, an incremental response names the partition. */
    int64_t leader_cleaned_offset;
    /* If the log is older than an unclean election and no leader has accepted it since, it is
     * unconfirmed, and only then is its touched offset given (F12). */
    int64_t touched_offset;
    bool is_unconfirmed;
};

struct leader_cleaning {
    int64_t cleaned_offset, touched_offset;
};

static inline bool follower_cleaning_eq(const struct follower_cleaning *a,
                                        const struct follower_cleaning *b)
{
    return a->cleaned_offset == b->cleaned_offset &&
           a->leader_cleaned_offset == b->leader_cleaned_offset &&
           a->touched_offset == b->touched_offset && a->is_unconfirmed == b->is_unconfirmed;
}

#endif
