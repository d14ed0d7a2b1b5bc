/* raft-meta/fsm/tier_state.h -- a partition's tier state, as commands and snapshots carry it.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_RAFT_META_TIER_STATE_H
#define FLUXMQ_RAFT_META_TIER_STATE_H

#include "meta_command.pb-c.h"
#include "raft-meta/image/tier_table.h"

/* The same as TIER_GENERATION_MAX, which this folder cannot include. */
#define TIER_STATE_GENERATION_MAX (UINT64_C(1) << 40)

/* Returns false if `m` is NULL, or if its numbers are impossible. */
MUST_USE bool tier_state_read(const MetaTierState *m, struct tier_partition *out);
void tier_state_write(const struct tier_partition *state, MetaTierState *out);

#endif
