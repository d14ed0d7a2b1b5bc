/* broker/context/in_sync.h -- whether a node has caught up, so that another node may be stopped.
 *
 * Thread: any. The time grows with the number of partitions in the cluster.
 */
#ifndef FLUXMQ_BROKER_IN_SYNC_H
#define FLUXMQ_BROKER_IN_SYNC_H

#include "broker/context/node_context.h"

/* Whether the image shows the node unfenced, voting if it is a voter, and in the ISR of each of its
 * partitions. `directory` is the id of its metadata directory. If not, `why` has the reason.
 *
 * Two kinds of replica do not count. One that a reassignment is adding was never relied on. One of
 * a partition without a leader cannot catch up, and counting it would let a single offline
 * partition take all its nodes out of a load balancer. */
bool in_sync_by_image(const struct image *i, int32_t node_id, const struct uuid *directory,
                      struct errmsg *why);

/* The same for the running node, which must also be ready and know the quorum's leader. */
bool in_sync_now(struct node *n, struct errmsg *why);
/* Whether the metadata of a ready node is stale. `why` then gives its age. Any thread. */
bool in_sync_is_stale(struct node *n, struct errmsg *why);
/* Whether the node has a late log directory, which `why` then names. */
bool in_sync_waits_for_disk(struct node *n, struct errmsg *why);
/* Whether one of the node's partitions cannot take writes until the node joins. */
bool in_sync_is_needed(const struct image *i, int32_t id);

#endif
