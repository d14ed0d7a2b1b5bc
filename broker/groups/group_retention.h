/* broker/groups/group_retention.h -- for how long this node keeps committed offsets (GR7).
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_GROUP_RETENTION_H
#define FLUXMQ_BROKER_GROUP_RETENTION_H

#include "raft-meta/groups/offset_expiry.h"

struct node;

struct offset_retention group_retention_of(const struct node *n, const struct image *i);

/* A log_start_fn for a struct node. It knows only the partitions that the node leads. */
int64_t group_retention_log_start(void *node, const struct image *i,
                                  const struct topic_partition *p);

#endif
