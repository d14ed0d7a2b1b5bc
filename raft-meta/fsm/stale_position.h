/* raft-meta/fsm/stale_position.h -- Q48 for a consumer that still has its position from before a
 * loss.
 *
 * A loss moves the stored offsets back (fsm_log_loss.h). A running consumer would undo that with
 * its next commit, or would read on from its old position. These rules prevent both.
 */
#ifndef FLUXMQ_RAFT_META_STALE_POSITION_H
#define FLUXMQ_RAFT_META_STALE_POSITION_H

#include "raft-meta/fsm/fsm_log_loss.h"

/* What the image knows of the group that commits an offset. */
struct committer {
    bool has_members, has_generation, has_stored;
    /* The caller sets this if the consumer has fetched offsets on its connection, or commits in a
     * transaction. No connection and no producer id outlives a recovery. */
    bool has_begun_anew;
    /* When a classic group's generation began, or when a KIP-848 group last held no partition. */
    int64_t generation_ms;
    struct committed_offset stored; /* the group's offset of the partition */
};

/* The result is all zeros if no loss can affect a commit with this leader epoch. */
struct committer stale_position_committer(const struct image *i, struct str group,
                                          const struct topic_partition *place,
                                          const struct partition_image *p, int32_t epoch);
/* The highest offset that the group may commit with this leader epoch, or INT64_MAX. A client that
 * names no epoch, or always 0, does not notice a loss. So until its group has begun a
 * generation after the loss, such a commit cannot rise. Its coordinator then begins a rebalance,
 * after which the members read the committed offsets again. */
int64_t stale_position_commit_limit(const struct partition_image *p, const struct committer *from,
                                    int32_t epoch);
/* Completes a new commit. It is moved back if it is above that limit, or may name lost records. */
void stale_position_place_commit(const struct image *i, const struct partition_image *p,
                                 const struct committer *from, struct committed_offset *o);
/* The highest offset from which a running consumer may go on, or INT64_MAX. Its last record has
 * `epoch`, and it has asked where that epoch ends. */
int64_t stale_position_limit(const struct image *i, const struct partition_image *p, int32_t epoch,
                             bool log_has_epoch);

#endif
