/* raft-meta/fsm/routine.h -- routine commands, which are nearly all of a busy cluster's log.
 *
 * A routine command has only offset commits, transactions and reports of markers. It gives no
 * delta, and its outcome does not depend on where its step began. So entries of such commands can
 * share a step (Q57).
 */
#ifndef FLUXMQ_RAFT_META_ROUTINE_H
#define FLUXMQ_RAFT_META_ROUTINE_H

#include "protocol/base/arena.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm.h"

/* It works like entry_reader_next(), but the command lives in the arena. It also returns
 * ERR_MALFORMED if the arena is used up. */
MUST_USE enum err entry_reader_next_in(struct entry_reader *r, struct arena *arena,
                                       MetaCommand **out);

bool fsm_is_routine(const MetaCommand *c);
/* Lets the step go on with a later entry. All its entries must have only routine commands. */
void fsm_continue(struct fsm_step *s, uint64_t index);

#endif
