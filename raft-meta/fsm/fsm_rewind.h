/* raft-meta/fsm/fsm_rewind.h -- rewinds groups whose output a reversal truncates (Y14). */
#ifndef FLUXMQ_RAFT_META_FSM_REWIND_H
#define FLUXMQ_RAFT_META_FSM_REWIND_H

#include "raft-meta/fsm/fsm.h"

/* Whether a reversal has truncated the mirror since its last promotion. */
bool fsm_rewind_is_truncated(const struct image *i, const struct uuid *topic_id);
/* Call it when the topics that `c` has finished are mirrors, and their offsets count as copied. */
void fsm_rewind_groups(struct fsm_step *s, const MetaReverseMirrors *c, const MetaOutcome *outcome);

#endif
