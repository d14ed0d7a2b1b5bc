/* replication/replica_tier.h -- makes a new leader's log continue the bucket (TS5).
 *
 * The functions here are for a replica that the image has made the leader, and that has been given
 * that state without a leader. It then neither leads nor follows, so nothing else changes its log's
 * end. It may lead when its log continues the bucket.
 *
 * Thread: any, except for what is marked [pool].
 */
#ifndef FLUXMQ_REPLICATION_REPLICA_TIER_H
#define FLUXMQ_REPLICATION_REPLICA_TIER_H

#include "replication/replica_manager.h"

/* What one image says about the partition and its part of the bucket. */
struct tier_facts {
    int32_t leader_epoch;
    int32_t recovering_epoch; /* of the last unclean election, or 0 */
    int64_t start_offset, end_offset;
    int32_t end_epoch, open_transactions;
    bool has_foreign_txns; /* it is a mirror, so only the source ends its transactions (Y4) */
};

enum tier_mismatch {
    TIER_MISMATCH_NONE,
    TIER_MISMATCH_SHORT, /* the log ends below the start offset or the tiered end */
    TIER_MISMATCH_EPOCH, /* the log has other records than the bucket */
};

/* What must be done before the replica leads. */
struct tier_needs {
    enum tier_mismatch mismatch; /* any but NONE needs replica_tier_restart() */
    bool markers;                /* replica_tier_write_markers() */
};
struct tier_needs replica_tier_needs(struct replica *r, const struct tier_facts *c);

/* [pool] Restarts the log at the higher of the two offsets, without any producer. Records that may
 * differ from the bucket's are salvaged. The errors are those of replica_cut(). */
MUST_USE enum err replica_tier_restart(struct replica *r, const struct tier_facts *c);

/* A transaction with records below the tiered end, whose marker was above it. */
struct tier_result {
    int64_t producer_id;
    int16_t producer_epoch;
    bool is_aborted;
};
/* [pool] Appends the markers that the log lacks, and counts them in `written`, also before an
 * error. `results` ascend by producer id. It may be repeated. Errors: ERR_AGAIN,
 * ERR_FENCED_LEADER_EPOCH and ERR_KAFKA_STORAGE_ERROR. */
MUST_USE enum err replica_tier_write_markers(struct replica *r, const struct tier_facts *c,
                                             const struct tier_result *results, int32_t count,
                                             int32_t *written);

/* TS9, for a replica that leads: it refuses the writes of clients in this leader epoch. */
void replica_tier_set_behind(struct replica *r, int32_t leader_epoch, bool is_behind);
bool replica_tier_is_behind(struct replica *r);

#endif
