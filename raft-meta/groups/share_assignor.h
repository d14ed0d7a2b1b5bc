/* raft-meta/groups/share_assignor.h -- which members of a share group read which partitions.
 *
 * Every subscribed partition gets a member, and every member that subscribes to a topic gets a
 * partition. If all members subscribe to the same topics, all partitions form one pool. Otherwise
 * each topic is a pool for its subscribers. These are the shares of Kafka's assignor "simple":
 *
 * - All partitions of a pool have the same number of members, which is as small as possible.
 * - The numbers of partitions that the members get from a pool differ by at most one.
 * - Within these shares, members keep the partitions that they had.
 *
 * The result depends only on the arguments and their order.
 */
#ifndef FLUXMQ_RAFT_META_SHARE_ASSIGNOR_H
#define FLUXMQ_RAFT_META_SHARE_ASSIGNOR_H

#include "raft-meta/groups/assignor.h"

#define SHARE_ASSIGNOR_NAME "simple"

/* The topics are ascending by id. Each has a partition and a subscriber. */
void share_assignor_assign(const struct assignor_topic *topics, int32_t topic_count,
                           struct assignor_member *members, int32_t member_count);

#endif
