/* broker/replicas/topic_rules.h -- what an image says of the configs of a topic's local replicas.
 *
 * Thread: the job of transitions.h.
 */
#ifndef FLUXMQ_BROKER_TOPIC_RULES_H
#define FLUXMQ_BROKER_TOPIC_RULES_H

#include "broker/config/topic_settings_cache.h"
#include "broker/context/node_context.h"
#include "raft-meta/image/tier_table.h"

struct topic_rules {
    struct topic_settings settings;
    bool *leaders, *followers; /* that are throttled, by partition; NULL: none */
    const struct image *image;
    const struct topic_image *topic;
    int32_t node_id;
    /* This node opts out of synced writes, but the leaders of its partitions may not. The rules
     * must then be applied again when a leader changes. */
    bool depends_on_leader;
    /* If the topic is tiered, the table whose offsets its logs may act on. Otherwise NULL. */
    const struct tier_table *tiers;
};

/* The result refers to the image. */
void topic_rules_read(const struct node *n, struct topic_settings_cache *cache,
                      const struct image *i, const struct topic_image *t, struct topic_rules *out);
void topic_rules_deinit(struct topic_rules *rules);
/* Gives the partition's replica its log config and its throttles. */
void topic_rules_apply(const struct topic_rules *rules, struct replica *r, int32_t partition);

#endif
