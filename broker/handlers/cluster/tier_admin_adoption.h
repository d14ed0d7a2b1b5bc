/* broker/handlers/cluster/tier_admin_adoption.h -- what a claim does to one partition (TS9).
 *
 * Thread: the job of the item.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_TIER_ADMIN_ADOPTION_H
#define FLUXMQ_BROKER_HANDLERS_TIER_ADMIN_ADOPTION_H

#include "broker/handlers/cluster/tier_admin_call.h"
#include "broker/tier/tier_compare.h"
#include "broker/tier/tier_fork.h"
#include "broker/tier/tier_merge.h"

struct tier_adoption {
    enum tier_outcome outcome;
    int64_t bucket_start_offset; /* of the other cluster's manifest; -1: there is none */
    struct tier_comparison log;  /* its offsets are -1 unless this node leads the partition */
    /* These count offsets. The other cluster has deleted the first, and the second are this
     * cluster's uploads that neither the store nor the leader's disk has. */
    int64_t deleted_count, lost_count;
    /* The manifest has records at these offsets, which may be others than this cluster had. */
    int64_t unchecked_offset, unchecked_count;
    /* What is copied into salvage entries, apart from a log that restarts. */
    int64_t copied_count, copied_bytes;
    struct tier_fork fork;
    enum err error; /* of the adoption itself; the store's failures are in the item */
    struct errmsg why;
};

/* The node that should work on the partition: its leader, or else a live replica, or -1. */
int32_t tier_adoption_node(const struct image *i, const struct partition_image *p);

/* The item's `state` is the other cluster's manifest, if there is one, and becomes the one to
 * adopt. With `acts`, this also makes the salvage entries and stores that manifest. If the call's
 * time ends before that, the error is ERR_OPERATION_NOT_ATTEMPTED, and a repetition goes on. */
void tier_adoption_prepare(struct tier_call *c, struct tier_item *t, bool acts,
                           struct tier_adoption *out);

#endif
