/* raft-meta/fsm/fsm_tier_topic.h -- how a topic's tiering begins and ends.
 *
 * The commands for topics, configs, brokers and features call these functions. Together they keep
 * two rules from TIERED_STORAGE_LEVEL on (TS11):
 *
 *  - A topic has an entry in the tier table if and only if its remote.storage.enable is true.
 *  - While any topic is tiered, every registered broker has the store configured.
 *
 * Below that level they change nothing and refuse nothing.
 *
 * Thread: as fsm.h.
 */
#ifndef FLUXMQ_RAFT_META_FSM_TIER_TOPIC_H
#define FLUXMQ_RAFT_META_FSM_TIER_TOPIC_H

#include "raft-meta/fsm/fsm.h"

/* A node that has the store configured registers this feature, with only level 0. */
#define TIER_FEATURE    "fluxmq.tier"
#define TIER_ENABLE_KEY "remote.storage.enable"
/* With this many retired folders, no topic can begin to be tiered. A retirement is never refused,
 * and none is dropped. */
#define TIER_RETIRED_MAX 100000

/* As Kafka reads a boolean: in any case, and without the spaces around it. */
static inline bool tier_config_is_true(struct str value)
{
    while (value.len > 0 && (unsigned char)value.ptr[0] <= ' ')
        value = (struct str){value.ptr + 1, value.len - 1};
    while (value.len > 0 && (unsigned char)value.ptr[value.len - 1] <= ' ')
        value.len--;
    return value.len == 4 && (value.ptr[0] | 0x20) == 't' && (value.ptr[1] | 0x20) == 'r' &&
           (value.ptr[2] | 0x20) == 'u' && (value.ptr[3] | 0x20) == 'e';
}

bool tier_broker_has_store(const struct broker_image *b);
/* Whether this entry of a topic's configs turns tiering on. It is inline, so that command_table.c
 * can be linked without the image. */
static inline bool tier_config_enables(struct str key, struct str value)
{
    return str_eq_lit(key, TIER_ENABLE_KEY) && tier_config_is_true(value);
}

/* ---- CreateTopics ---- */

/* Returns false, and fills `item`, if the topic's tiering or its `restore` is refused. */
bool fsm_tier_admits_topic(const struct fsm_step *s, const MetaCreateTopics__Topic *t,
                           const struct uuid *id, size_t partition_count, MetaItemOutcome *item);
/* What the tier table needs of the budget for the topic. */
int64_t fsm_tier_topic_usage(const struct fsm_step *s, const MetaCreateTopics__Topic *t,
                             size_t partition_count);
/* The first leader epoch of a partition of an admitted topic. Without `restore`, it is `epoch`. */
int32_t fsm_tier_first_epoch(const MetaCreateTopics__Topic *t, size_t partition, int32_t epoch);
/* The admitted topic is in the image, with its partitions. */
void fsm_tier_on_topic(struct fsm_step *s, const MetaCreateTopics__Topic *t, const struct uuid *id);

/* ---- other commands ---- */

/* TS8: retires the topic's folder, if it has one. */
void fsm_tier_on_topic_deletion(struct fsm_step *s, const struct topic_image *t);
/* `scratch` is the step's image with the topic's new configs. This begins or ends the tiering in
 * `scratch`, or returns false and fills `item`. `*is_changed` says whether it has done either. */
bool fsm_tier_follow_configs(const struct fsm_step *s, struct image *scratch, struct str topic,
                             bool *is_changed, MetaItemOutcome *item);
/* Returns NULL if the node may register. */
MetaOutcome *fsm_tier_check_registration(const struct fsm_step *s, const MetaRegisterBroker *c);
/* The features have changed. `old_level` is the fluxmq.version before that. */
void fsm_tier_on_features(struct fsm_step *s, int16_t old_level);

#endif
