/* raft-meta/fsm/fsm_share_drops.h -- the commands that remember and forget the records that a share
 * group has dropped (proto/meta_share.proto). */
#ifndef FLUXMQ_RAFT_META_FSM_SHARE_DROPS_H
#define FLUXMQ_RAFT_META_FSM_SHARE_DROPS_H

#include "raft-meta/fsm/fsm.h"
#include "raft-meta/image/share_table.h"

MetaOutcome *fsm_record_drops(struct fsm_step *s, const MetaShareDrops *c);
MetaOutcome *fsm_clear_drops(struct fsm_step *s, const MetaShareDrops *c);
/* A reset delivers the records from its base offset on again, so only the drops below it stay. */
void fsm_drops_on_reset(struct fsm_step *s, struct str group, const struct share_image *share);

#endif
