/* broker/config/config_tier.h -- the keys of tiered storage.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_TIER_H
#define FLUXMQ_BROKER_CONFIG_TIER_H

#include "broker/config/config.h"

/* remote.log.storage.system.enable, except on a dedicated controller, which needs no store. */
bool config_has_tier(const struct config *c);

/* A tiered topic's settings, resolved as in config_topic_settings().
 *
 * If cleanup.policy lacks `delete`, only the local retention applies (KIP-1161). The local
 * retention is never above the total, and equals it if copying is disabled. log.cleanup.paused ends
 * the total retention. The local one then deletes nothing, but still makes uploads due (TS14). */
struct tier_settings {
    int64_t retention_ms, retention_bytes; /* of the bucket and the local log together; -1: none */
    int64_t local_retention_ms, local_retention_bytes; /* -2 is resolved; -1: no limit */
    int64_t segment_ms;
    bool counts_arrival;   /* in the total retention */
    bool is_copy_disabled; /* remote.log.copy.disable */
    bool is_paused;        /* log.cleanup.paused */
};
void config_tier_settings(const struct config *c, const struct image *i, struct str topic,
                          struct tier_settings *out);

/* Kafka's rules for a topic that is about to have these entries, if they make it a tiered one.
 * config_check_topic() must have accepted them. ERR_INVALID_CONFIG. */
MUST_USE enum err config_check_tiered_topic(const struct config *c, const struct image *i,
                                            const struct config_entry *entries, int32_t count,
                                            struct errmsg *why);

#endif
