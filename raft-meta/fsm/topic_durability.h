/* raft-meta/fsm/topic_durability.h -- whether a partition's writes wait for the disks (R5).
 *
 * The default of flush.messages can differ between brokers, and a leader cannot count on followers
 * that do not sync. So the leader's value holds for the whole partition. The image tells that value
 * to the state machine and to the followers, because a broker whose file opts out says so among the
 * features of its registration. Every release stores such names without looking at them.
 *
 * Thread: any. It reads only the image.
 */
#ifndef FLUXMQ_RAFT_META_TOPIC_DURABILITY_H
#define FLUXMQ_RAFT_META_TOPIC_DURABILITY_H

#include "raft-meta/image/image.h"

/* The broker's static log.flush.interval.messages is above 1. */
#define UNSYNCED_FEATURE "fluxmq.unsynced"

/* Whether flush.messages is 1 for a partition of the topic that `leader` leads. Below
 * DURABLE_DEFAULT_LEVEL, only the topic's own setting counts. */
bool topic_is_durable(const struct image *i, struct str topic, int32_t leader);

#endif
