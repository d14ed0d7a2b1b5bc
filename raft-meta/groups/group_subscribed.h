/* raft-meta/groups/group_subscribed.h -- the topics to which a group's members subscribe, read from
 * the image. Any node can tell them, not only the group's coordinator.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_SUBSCRIBED_H
#define FLUXMQ_RAFT_META_GROUP_SUBSCRIBED_H

#include "raft-meta/groups/group_texts.h"

/* Unlike group_stored_member_count(), it does not visit the members. */
bool group_has_members(const struct group_image *g);

/* Calls `fn` for each topic that a consumer names or has matched, and for each source topic of a
 * streams group that has members. A name may come more than once, and the topic need not exist. */
void group_subscribed_each(const struct group_image *g, topic_name_fn *fn, void *ctx);
/* The same for the repartition topics of such a streams group. Kafka Streams always begins those at
 * their first records. */
void group_subscribed_each_internal(const struct group_image *g, topic_name_fn *fn, void *ctx);
/* The same for only those subscriptions that `c` has stored in `g`. */
void group_subscribed_each_in(const struct group_image *g, const MetaGroupChange *c,
                              topic_name_fn *fn, void *ctx);
/* The topics of a share group's members, which the functions above leave out. */
void group_subscribed_each_shared(const struct group_image *g, topic_name_fn *fn, void *ctx);

#endif
