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

MUST_USE bool tier_loan_is_valid(const MetaTierLoan *m, size_t partition_count);
/* Adds `topic` to the table, with the tenure and the pins of a valid loan. */
void tier_loan_add_topic(struct tier_table *t, struct tier_topic topic, int32_t partition_count,
                         const MetaTierLoan *m);
/* The loan of a borrower, in one malloc'ed block. */
MetaTierLoan *tier_loan_new(const struct tier_topic *t);

/* Returns false if there are too many, or an offset is negative. */
MUST_USE bool tier_suspects_read(const MetaTierSuspects *m, struct tier_suspects *out);
/* The result borrows the offsets. */
MetaTierSuspects tier_suspects_message(struct tier_suspects *s);

#endif
