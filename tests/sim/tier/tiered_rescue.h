/* tests/sim/tier/tiered_rescue.h -- the bucket of a cluster that disasters strike.
 *
 * The topics that exist before the first backup are tiered, except for the compacted one. After
 * each recovery of the metadata, the operator claims the prefix. Without tiered topics, these
 * functions do nothing.
 *
 * Thread: the fiber of the run's phases.
 */
#ifndef FLUXMQ_TESTS_SIM_TIERED_RESCUE_H
#define FLUXMQ_TESTS_SIM_TIERED_RESCUE_H

#include "tests/sim/recovery/rescue.h"
#include "tests/sim/tier/tiered.h"

/* Returns NULL if the run has no tiered topics. */
static inline struct tiered *rescue_tiered(const struct rescue *r)
{
    return r->w.sites[HOME].run.tiered;
}

/* Call this before the machines of HOME are made. */
void tiered_rescue_prepare(struct rescue *r);
/* Call this when they are ready. */
void tiered_rescue_begin(struct rescue *r);
/* The store's faults begin, and a backup may be restored beside the cluster. */
void tiered_rescue_before_disaster(struct rescue *r);
/* The store's faults end. If the metadata was replaced, the operator claims the prefix. Before
 * that, a leader may wait for a manifest that an old backup names, and that has been swept. */
void tiered_rescue_after_disaster(struct rescue *r);
/* If a partition was lost in a recovery and added again, it may refuse writes until a claim (TS9).
 * This makes that claim, and settles the cluster. */
void tiered_rescue_claim_added_partitions(struct rescue *r);
/* Call this after the clients have ended. */
void tiered_rescue_audit(struct rescue *r);

#endif
