/* raft-meta/groups/group_assigned.h -- the partitions that a group's members hold, read from the
 * image. Any node can tell them, not only the group's coordinator.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_ASSIGNED_H
#define FLUXMQ_RAFT_META_GROUP_ASSIGNED_H

#include "raft-meta/image/group_table.h"
#include "raft-meta/image/image.h"

/* Whether the group's protocol type is "consumer". */
bool group_has_consumers(const struct group_image *g);

/* The set may name deleted topics, and the caller clears it. It is empty if the group's members are
 * neither consumers nor members of a streams group. */
struct partition_set group_assigned_partitions(const struct group_image *g, const struct image *i);

typedef void group_assigned_fn(void *ctx, struct str client_id, struct str host,
                               const struct partition_set *held);
/* The same for each member. A streams group gives one call without a host, for all its members. */
void group_assigned_each(const struct group_image *g, const struct image *i, group_assigned_fn *fn,
                         void *ctx);

#endif
