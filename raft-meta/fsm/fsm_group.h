/* raft-meta/fsm/fsm_group.h -- what transactions and links need of the state machine's groups. */
#ifndef FLUXMQ_RAFT_META_FSM_GROUP_H
#define FLUXMQ_RAFT_META_FSM_GROUP_H

#include "raft-meta/fsm/fsm.h"

#define GROUP_ID_MAX        32767
#define OFFSET_METADATA_MAX 32767

/* ERR_NOT_COORDINATOR unless `node` coordinates the shard of this group or transactional
 * id in this epoch. */
MUST_USE enum err fsm_check_coordinator(const struct fsm_step *s, int32_t node, struct str group,
                                        int32_t epoch);
/* Applies a group's change or a plain commit. */
MUST_USE enum err fsm_group_item(struct fsm_step *s, int32_t node, const MetaGroupBatch__Item *i);

/* Whether the limits of the metadata allow this group one more offset. */
bool fsm_group_may_grow(const struct fsm_step *s, struct str group);
/* Whether they allow the existing groups to grow by that much. */
bool fsm_groups_have_room(const struct image *i, int64_t bytes);
/* If it is positive, the metadata is near a limit, and so many bytes of abandoned groups must go.
 */
int64_t fsm_groups_excess_bytes(const struct image *i);
/* Whether the offsets may become pending, as far as their group is concerned. */
MUST_USE enum err fsm_check_pending(const struct fsm_step *s, int32_t node,
                                    const MetaCommitOffsets *c);
/* Stores them with the producer and the order of `like`. */
void fsm_put_pending(struct fsm_step *s, const MetaCommitOffsets *c,
                     const struct pending_offset *like);
/* Commits or drops the producer's pending offsets in the group. */
void fsm_settle_pending(struct fsm_step *s, struct str group, int64_t producer_id, bool commit);

#endif
