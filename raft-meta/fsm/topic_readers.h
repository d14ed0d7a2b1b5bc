/* raft-meta/fsm/topic_readers.h -- a group begins a new partition at its first record (GR6).
 *
 * From NEW_PARTITION_START_LEVEL on, the command that adds a partition also stores the offset 0 for
 * the topic's *readers*: the groups that have an offset in the topic, or a member that subscribes
 * to it. So no consumer sees the partition without that offset, and applies auto.offset.reset.
 * A share group is a reader only of a new topic (SH13), because SH4 covers added partitions.
 *
 * Thread: the state machine's.
 */
#ifndef FLUXMQ_RAFT_META_FSM_TOPIC_READERS_H
#define FLUXMQ_RAFT_META_FSM_TOPIC_READERS_H

#include "raft-meta/fsm/fsm.h"

/* The readers of all topics of one command, which are found in one visit to the groups. */
struct topic_readers;

/* Both borrow the command. They return NULL below the level, and the functions below accept that.
 */
struct topic_readers *topic_readers_of_creation(const struct image *i, const MetaCreateTopics *c);
struct topic_readers *topic_readers_of_growth(const struct image *i, const MetaCreatePartitions *c);
void topic_readers_free(struct topic_readers *r);

/* Whether the readers' offsets in `count` more partitions fit. If not, it refuses the item. */
bool topic_readers_fit(const struct topic_readers *r, const struct image *i, struct str topic,
                       int32_t count, MetaItemOutcome *item);
/* Call it when the topic has got the partitions from `first` on. */
void topic_readers_start(const struct topic_readers *r, struct fsm_step *s, struct str topic,
                         int32_t first);

/* Call it after each change of a group. If a subscription gains a topic that was recently created
 * while the group was running, the group begins that topic at its first records. */
void topic_readers_on_change(struct fsm_step *s, const MetaGroupChange *c);
/* Call it when offsets of the topic are deleted, so that the next change does not undo that. */
void topic_readers_on_deletion(struct fsm_step *s, struct str group, const struct uuid *topic);

#endif
