/* broker/context/share_topic.h -- the topic that holds the state of share groups, and its configs.
 *
 * The brokers create it at its first use. Clients may read it and reassign it, but they cannot
 * write to it, delete it or add partitions. A topic of the same name with an ordinary id is not it.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_SHARE_TOPIC_H
#define FLUXMQ_BROKER_SHARE_TOPIC_H

#include "broker/config/config.h"

#define SHARE_TOPIC_NAME           "__share_group_state"
#define SHARE_TOPIC_PARTITIONS_MAX 1000
#define SHARE_TOPIC_CONFIG_COUNT   8

/* `t` may be NULL. */
bool share_topic_is(const struct topic_image *t);
/* Returns NULL if the topic does not exist. */
const struct topic_image *share_topic_find(const struct image *i);
/* The partition that holds the records with this key. */
int32_t share_topic_partition(const struct topic_image *t, struct bytes key);

struct share_topic_config {
    char key[32], value[24];
};

/* The configs that the topic starts with. They replace the broker's defaults that could lose a
 * state, or keep the cleaner from bounding the time of a load. */
void share_topic_configs(int64_t segment_bytes, int64_t min_isr,
                         struct share_topic_config out[SHARE_TOPIC_CONFIG_COUNT]);
/* Returns ERR_INVALID_CONFIG if a client's change of the topic's configs would stop compaction. */
MUST_USE enum err share_topic_check_alter(const struct config_op *ops, int32_t op_count,
                                          bool replace_all, struct errmsg *why);

#endif
