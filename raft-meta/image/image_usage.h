/* raft-meta/image/image_usage.h -- how large an image is, as its size budget counts it.
 *
 * The sum of the three parts is at least the size of the image's snapshot. Each part depends only
 * on the image's content, so it is the same on every node. The state machine decides by these
 * numbers (raft-meta/fsm/budget.h), so changing how they are counted needs a new feature level.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_RAFT_META_IMAGE_USAGE_H
#define FLUXMQ_RAFT_META_IMAGE_USAGE_H

#include "raft-meta/image/image.h"

struct image_usage {
    /* Groups, offsets, transactions, users, ACLs, quotas, schemas, and configs of groups and
     * clients. */
    int64_t client_bytes;
    /* Topics, partitions, links, and configs of topics and brokers. */
    int64_t topic_bytes;
    /* Registrations, the last outcome of each lane, and what has a small fixed bound. */
    int64_t node_bytes;
};

/* Takes constant time. */
struct image_usage image_usage(const struct image *i);

static inline int64_t usage_total(struct image_usage u)
{
    return u.client_bytes + u.topic_bytes + u.node_bytes;
}

static inline int64_t usage_of_topic(struct str name)
{
    return 128 + name.len;
}

/* A partition counts as if every replica were in every list. So elections, fencing and ISR changes
 * never need more of the budget. */
static inline int64_t usage_of_partition(int64_t replica_count)
{
    return 128 + 112 * replica_count;
}

/* It is counted, but never refused. A partition has at most LOG_LOSSES_MAX. */
#define USAGE_OF_LOG_LOSS INT64_C(56)

/* A resource that has configs counts once more as an entry, with its name as the key. */
static inline int64_t usage_of_config(struct str key, struct str value)
{
    return 24 + (int64_t)MAX(key.len, 0) + MAX(value.len, 0);
}

static inline bool usage_config_is_of_clients(enum config_resource type)
{
    return type != CONFIG_TOPIC && type != CONFIG_BROKER;
}

#endif
