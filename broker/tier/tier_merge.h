/* broker/tier/tier_merge.h -- works out the manifest with which a partition goes on after a claim.
 *
 * TS9: each object of the image's manifest and of the bucket's heads is in the result or among the
 * losers, unless the store lacks it or it lies below the start offset. The start offset stays the
 * image's as far as the store has objects for it.
 *
 * Thread: a job of the class JOB_TIER_COPY.
 */
#ifndef FLUXMQ_BROKER_TIER_MERGE_H
#define FLUXMQ_BROKER_TIER_MERGE_H

#include "broker/tier/tier_bucket.h"
#include "raft-meta/image/tier_table.h"

/* Of one partition. A claim lists only its newest heads, and leaves further rivals to the next. */
#define TIER_MERGE_HEADS_MAX 16000
/* How many heads are tried if the store lacks the image's last upload. */
#define TIER_MERGE_FALLBACKS_MAX 256
#define TIER_MERGE_LOSERS_MAX    (TIER_NEWEST_HEADS_MAX + 2)

enum tier_outcome {
    TIER_UNCHANGED,
    TIER_TAKES_BUCKET, /* the other cluster's history goes on */
    TIER_KEEPS_OWN,    /* the other cluster has written, but its history ends no higher */
    TIER_REWINDS,      /* the store lacks the last uploads, so they are repeated */
};

struct tier_merge {
    /* The caller sets these, and zeroes the rest. */
    struct tier_bucket *bucket;
    struct tier_place place;
    struct tier_partition own;
    struct tier_name foreign;       /* the other cluster's newest manifest; generation 0: none */
    const struct tier_name *rivals; /* heads that share a generation, the newest first */
    int32_t rival_count;
    struct tier_name older_head; /* the newest head, if it is below the image's generation */

    enum tier_outcome outcome;
    struct tier_manifest manifest; /* its objects include those of its pages */
    bool must_store;               /* the bucket has no such manifest that could be adopted */
    int64_t fork_offset;           /* the records below it are the same in both histories */
    int64_t hole_offset, hole_end_offset; /* above the start offset, and without objects */
    /* From here on, the store may lack what this cluster has uploaded; INT64_MAX: it has all. */
    int64_t unknown_offset;
    struct tier_entries losers[TIER_MERGE_LOSERS_MAX]; /* the first are the image's */
    int loser_count;
    struct s3_failure failure;

    /* Private. */
    struct tier_manifest own_manifest; /* generation 0: the store lacks it */
    struct tier_name *heads, *stored;  /* NULL until they are listed */
    size_t head_count, stored_count;
};

/* These two return false after they have set `failure`. The first only reads. */
MUST_USE bool tier_merge_plan(struct tier_merge *m);
/* Stores the manifest with a generation above both histories (TS7), and without a head. */
MUST_USE bool tier_merge_store(struct tier_merge *m, struct env *env);
/* Generations count uploads, so another cluster's head can have a lower one than the image, and the
 * plan then takes it for an older head of this cluster. This corrects the outcome if that head ends
 * above the image's manifest, or if the leader's log has other records. */
void tier_merge_review_rewind(struct tier_merge *m, bool log_differs);
/* TS5: ends the manifest with a leader epoch that has no records, and that no log has. Every
 * replica then finds that its log differs, also one that returns later. */
void tier_merge_end_epoch(struct tier_merge *m, int32_t leader_epoch);
void tier_merge_deinit(struct tier_merge *m);

#endif
