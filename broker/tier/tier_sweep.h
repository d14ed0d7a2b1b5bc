/* broker/tier/tier_sweep.h -- deletes the keys of a partition that no manifest needs any more.
 *
 * One rule (TS7) finds what retention and DeleteRecords have dropped, older manifests, and what
 * failed uploads and replaced leaders have left. A sweep deletes nothing after a failed read. It
 * also checks that the bucket has what the current manifest needs (tier_check.h).
 *
 * Thread: a job of the class JOB_TIER_COPY. It may run beside a round of the same partition.
 */
#ifndef FLUXMQ_BROKER_TIER_SWEEP_H
#define FLUXMQ_BROKER_TIER_SWEEP_H

#include "broker/tier/tier_check.h"
#include "broker/tier/tier_purge.h"

struct tier_sweep {
    struct tier_task task;
    int64_t delay_ms;         /* remote.log.delete.delay.ms */
    bool must_check;          /* even if it may not delete */
    uint64_t raised_limit;    /* by the item of the sweep just before this one, or 0 */
    struct tier_purge erased; /* the sweep replaces it if it finishes a later purge */
    /* The results. */
    bool has_more;       /* its time was up */
    int64_t due_in_ms;   /* when another sweep will find more, if that is below its value before */
    bool wants_manifest; /* old orphans have a generation that no manifest has reached */
    struct tier_check check;
    /* Another sweep must follow the commit of this item, which raises the limit (TS12) or stores
     * the suspects. */
    bool has_item;
    MetaTierAdvance__Item item; /* it points into this struct */
    MetaTierSuspects suspects;
};

void tier_sweep_run(struct tier_sweep *s);
/* After a run without an item, makes one that stores `check.suspects` in the image. */
void tier_sweep_store_suspects(struct tier_sweep *s);

#endif
