/* broker/handlers/groups/commit.h -- what OffsetCommit and TxnOffsetCommit share. */
#ifndef FLUXMQ_BROKER_HANDLERS_COMMIT_H
#define FLUXMQ_BROKER_HANDLERS_COMMIT_H

#include "broker/groups/coordinator.h"

/* One topic of a request, while its valid offsets are collected for the command. */
struct commit_topic {
    int64_t metadata_max;
    const struct topic_image *image; /* NULL: there is no such topic */
    enum err error;                  /* of all its partitions */
    MetaCommitOffsets__Topic *offsets;
};

/* It looks the topic up, by `id` unless that is NULL, and authorizes it. `refusal` is the error of
 * the whole request, if any. False: the arena is used up. */
MUST_USE bool commit_topic_begin(struct commit_topic *t, struct request *r, enum err refusal,
                                 struct str name, const struct uuid *id, int32_t partition_count);
/* Returns the partition's error. Without one, the offset is collected and its metadata borrowed. */
MUST_USE enum err commit_topic_add(struct commit_topic *t, int32_t partition,
                                   const struct committed_offset *o);
/* Appends the topic to `c->topics`, unless no offset was collected. */
void commit_topic_end(const struct commit_topic *t, MetaCommitOffsets *c);

/* Whether this member may commit these offsets. The errors are those of group_on_commit(). */
MUST_USE enum err commit_check_member(struct live_group *g, struct str member_id,
                                      struct str instance_id, int32_t generation,
                                      const MetaCommitOffsets *c);
/* Begins a rebalance if an offset is above its stale_position_commit_limit(), and returns whether
 * one is.
 */
bool commit_rebalance_after_loss(struct live_group *g, struct str group,
                                 const MetaCommitOffsets *c);

#endif
