/* raft-meta/fsm/fsm_group_parts.h -- applies a group's decision that arrives in several commands.
 *
 * raft-meta/groups/group_parts.h divides the decision. The state machine keeps the parts among the
 * group's records, under keys that no coordinator reads, so snapshots hold them and the cluster's
 * bound counts them. The last part puts the whole decision into force in one apply (Q30). Parts
 * that were never completed go with the group's next decision, or with the group.
 *
 * Thread: as for the table that is passed in.
 */
#ifndef FLUXMQ_RAFT_META_FSM_GROUP_PARTS_H
#define FLUXMQ_RAFT_META_FSM_GROUP_PARTS_H

#include "meta_command.pb-c.h"
#include "protocol/base/err.h"
#include "raft-meta/image/group_table.h"

/* ERR_INVALID_REQUEST: the part before this one is not the last that was
 * applied; nothing has changed then. */
MUST_USE enum err group_parts_apply(struct group_table *t, struct str id,
                                    const MetaGroupChange *part);
void group_parts_discard(struct group_table *t, struct str id);

#endif
