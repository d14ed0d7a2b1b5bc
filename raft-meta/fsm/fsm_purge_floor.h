/* raft-meta/fsm/fsm_purge_floor.h -- keeps the start offsets that the leaders had at a purge.
 *
 * Thread: as fsm.h.
 */
#ifndef FLUXMQ_RAFT_META_FSM_PURGE_FLOOR_H
#define FLUXMQ_RAFT_META_FSM_PURGE_FLOOR_H

#include "raft-meta/fsm/fsm.h"

/* Takes the command's start offsets. If it returns a refusal and not NULL, it has changed nothing.
 */
MetaOutcome *fsm_purge_floor_raise(struct image *i, const struct topic_image *t,
                                   const MetaForgetKept *c);
/* A restored topic gets the floors of its source, because its logs may have missed a purge. */
void fsm_purge_floor_inherit(struct image *i, const struct uuid *id, const struct uuid *source);

#endif
