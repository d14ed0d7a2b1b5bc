/* broker/context/tier_view.h -- what one image says about a tiered partition.
 *
 * The log's own start offset is the local start. Whatever shows a log start offset to a client
 * must ask here. Read the local start first and take the image afterwards, because a replica
 * deletes records only after an image has allowed it (TS3).
 *
 * Thread: any. A view borrows nothing, so it may outlive its image.
 */
#ifndef FLUXMQ_BROKER_TIER_VIEW_H
#define FLUXMQ_BROKER_TIER_VIEW_H

#include "raft-meta/image/image.h"
#include "raft-meta/image/tier_table.h"
#include "storage/tier/tier_key.h"

struct tier_view {
    struct uuid topic_id;
    struct tier_place place;
    struct tier_partition state;
    int32_t leader;           /* -1: none */
    int32_t recovering_epoch; /* the partition's; it changes if another manifest is adopted */
    /* The metadata was recovered, so the bucket may hold more than `state` says (TS9). */
    bool is_recovered;
};

/* Returns false if the topic is not tiered. */
MUST_USE static inline bool tier_view_of(const struct image *i, const struct uuid *topic_id,
                                         int32_t partition, struct tier_view *out)
{
    const struct tier_table *tiers = image_tiers(i);
    const struct tier_topic *tiered = tier_table_topic(tiers, topic_id);
    const struct topic_image *t = tiered != NULL ? image_topic_by_id(i, topic_id) : NULL;
    const struct partition_image *p = t != NULL ? topic_partition(t, partition) : NULL;

    if (p == NULL)
        return false;

    struct tier_owner owner = tier_table_owner(tiers);

    *out = (struct tier_view){
        .topic_id = *topic_id,
        .place = {tiered->folder, partition},
        .state = tier_table_partition(tiers, topic_id, partition),
        .leader = p->leader,
        .recovering_epoch = p->recovering_epoch,
        .is_recovered = owner.is_stored && uuid_is_zero(&owner.token),
    };
    return true;
}

/* The log start offset that clients see. Before the first manifest it is not below the local start,
 * because the topic may have lost records before it was tiered. After a recovery of the metadata
 * those records may be in the bucket, so they do not count as deleted. */
static inline int64_t tier_view_start(const struct tier_view *v, int64_t local_start)
{
    return v->state.generation == 0 && !v->is_recovered ? MAX(v->state.start_offset, local_start)
                                                        : v->state.start_offset;
}

/* The same for any partition, tiered or not. */
static inline int64_t tier_view_log_start(const struct image *i, const struct uuid *topic_id,
                                          int32_t partition, int64_t local_start)
{
    struct tier_view v;

    return tier_view_of(i, topic_id, partition, &v) ? tier_view_start(&v, local_start)
                                                    : local_start;
}

#endif
