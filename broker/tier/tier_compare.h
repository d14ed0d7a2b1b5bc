/* broker/tier/tier_compare.h -- compares a replica's log with a manifest of another cluster (TS5).
 *
 * Leader epochs cannot do that, because two copies of a cluster count through the same epochs.
 *
 * Thread: a job of the class JOB_TIER_COPY.
 */
#ifndef FLUXMQ_BROKER_TIER_COMPARE_H
#define FLUXMQ_BROKER_TIER_COMPARE_H

#include "broker/tier/tier_bucket.h"
#include "raft-meta/image/image.h"
#include "replication/replica_manager.h"

struct tier_comparison {
    int64_t log_start_offset, log_end_offset;
    bool has_equal_batch;   /* then the histories are also the same below it */
    int64_t differs_offset; /* where the first different batch was found; -1: nowhere */
    bool continues;         /* the log reaches the manifest's end, with the same records */
};

/* Whether the partition's leader epochs have jumped since the manifest's last batch, as they do in
 * a recovery of the metadata. This cluster has then not used the manifest's epochs again. */
bool tier_compare_trusts_epochs(const struct partition_image *p, const struct tier_manifest *m);

/* Compares the batches from `from` on, and at least the last one that both have. If the epochs can
 * be trusted, it compares only that one. If the log cannot be read, it gives S3_DAMAGED. */
MUST_USE enum s3_status tier_compare(struct tier_bucket *b, const struct tier_manifest *m,
                                     const struct partition_image *p, struct replica *r,
                                     int64_t from, struct tier_comparison *out,
                                     struct s3_failure *f);
/* If the first batch that tier_compare() has compared differs, the fork may be lower. This lowers
 * `differs_offset` to the first offset from `from` on at which the log differs. */
MUST_USE enum s3_status tier_compare_below(struct tier_bucket *b, const struct tier_manifest *m,
                                           struct replica *r, int64_t from,
                                           struct tier_comparison *c, struct s3_failure *f);

#endif
