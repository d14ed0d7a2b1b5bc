/* raft-meta/groups/group_reset.h -- empties a stored group, for a disaster recovery (Q37).
 *
 * The stored members may have been replaced since the metadata was saved. If they stayed, a static
 * member that runs now would be fenced for good, because its instance id names another member id.
 *
 * Thread: as for the table that is passed in.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_RESET_H
#define FLUXMQ_RAFT_META_GROUP_RESET_H

#include "raft-meta/groups/group.h"

/* Stores the group in `t` without members, with the generation and the time of `to`. It keeps its
 * protocol type and its offsets. `stored` must belong to another table, and have a summary. */
void group_reset(struct group_table *t, const struct group_image *stored, struct group_summary to);

#endif
