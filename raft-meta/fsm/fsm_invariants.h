/* raft-meta/fsm/fsm_invariants.h -- what must hold for kept deletions and claims after each step.
 *
 * fsm_finish() calls these unless NDEBUG is defined. They only read. A snapshot or a command can
 * reuse an id or bring odd numbers, so they assert only what no such input can break.
 *
 * Thread: as fsm.h.
 */
#ifndef FLUXMQ_RAFT_META_FSM_INVARIANTS_H
#define FLUXMQ_RAFT_META_FSM_INVARIANTS_H

#include "raft-meta/image/image.h"

void fsm_invariants_of_kept_deletions(const struct image_delta *d);
void fsm_invariants_of_claims(const struct image_delta *d);

#endif
