/* broker/config/config_share.h -- the settings of one share group.
 *
 * Each value is the group's own, or else the broker's default. If a group's own number is outside
 * the broker's bounds, the nearest bound counts (KIP-1240). Below SAFE_QUEUE_LEVEL, the defaults
 * are Kafka's.
 *
 * Thread: any. Ownership: the results hold no reference to the image, unless a comment says so.
 */
#ifndef FLUXMQ_BROKER_CONFIG_SHARE_H
#define FLUXMQ_BROKER_CONFIG_SHARE_H

#include "broker/config/config.h"

#define SHARE_NO_DELIVERY_LIMIT INT32_MAX

enum share_offset_reset {
    SHARE_RESET_LATEST,
    SHARE_RESET_EARLIEST,
    SHARE_RESET_BY_DURATION,
};

struct share_settings {
    int32_t lock_duration_ms;     /* share.record.lock.duration.ms */
    int32_t delivery_count_limit; /* share.delivery.count.limit, from 2 to 25, or the above */
    int32_t record_locks_max;     /* share.partition.max.record.locks, from 100 to 10,000 */
    int32_t retry_backoff_ms;     /* share.retry.backoff.ms; 0: a retry does not wait */
    int32_t retry_backoff_max_ms; /* share.retry.backoff.max.ms, but at least retry_backoff_ms */
    enum share_offset_reset offset_reset;
    int64_t reset_duration_ms; /* for SHARE_RESET_BY_DURATION; from 0 to 2^53 */
    bool has_chosen_locks;     /* the group or the broker sets record_locks_max */
    bool read_committed;       /* share.isolation.level */
    bool may_renew;            /* share.renew.acknowledge.enable */
    bool has_dead_letter_topic;
    bool copies_dead_letters; /* errors.deadletterqueue.copy.record.enable */
};

/* It takes several microseconds, so keep the result until the image's configs change. */
void config_share_settings(const struct config *c, const struct image *i, struct str group,
                           struct share_settings *out);

/* The group's errors.deadletterqueue.topic.name, borrowed from the image. Empty: it has none. */
struct str config_dead_letter_topic(const struct image *i, struct str group);
/* Whether the topic has errors.deadletterqueue.group.enable=true. */
bool config_accepts_dead_letters(const struct image *i, struct str topic);

#endif
