#include "broker/config/config_tier.h"

#include <inttypes.h>

#include "broker/config/config_keys.h"
#include "raft-meta/fsm/feature_levels.h"

#define SAME_AS_TOTAL (-2) /* the default of both local.retention keys */
#define NO_LIMIT      (-1)

bool config_has_tier(const struct config *c)
{
    return !c->controller_only && config_static_bool(c, "remote.log.storage.system.enable");
}

/* The entries that a topic has or is about to have, over the defaults of this broker. */
struct topic {
    const struct config *config;
    const struct image *image;
    const struct config_entry *entries;
    int32_t count;
    char number[24];
};

/* A stored value that does not fit its key counts as absent. If a request has a key twice, its last
 * value counts. */
static struct str text_of(struct topic *t, const char *key)
{
    const struct config_key *k = config_topic_key_find(str_from(key));
    struct config_fault fault;

    CHECK(k != NULL);
    for (int32_t n = t->count - 1; n >= 0; n--) {
        const struct config_entry *e = &t->entries[n];

        if (str_eq_lit(e->key, key) && config_check_value(k, e->value, &fault))
            return config_trim(e->value);
    }
    return config_inherited(t->config, t->image, CONFIG_TOPIC, k, t->number);
}

static int64_t number_of(struct topic *t, const char *key)
{
    int64_t value = 0;

    CHECK(config_parse_integer(CONFIG_TYPE_LONG, text_of(t, key), &value));
    return value;
}

static bool is_true(struct topic *t, const char *key)
{
    return str_eq_nocase(text_of(t, key), "true");
}

/* ---- settings ---- */

static bool is_paused(const struct topic *t)
{
    return str_eq_nocase(config_value(t->config, t->image, "log.cleanup.paused"), "true");
}

struct retention {
    int64_t total, local;
};

static struct retention retention_of(struct topic *t, const char *total_key, const char *local_key)
{
    struct retention r = {number_of(t, total_key), number_of(t, local_key)};

    r.total = MAX(r.total, NO_LIMIT);
    if (r.local == SAME_AS_TOTAL)
        r.local = r.total;
    if (!config_list_has(text_of(t, "cleanup.policy"), "delete"))
        r.total = NO_LIMIT;

    /* A broker's default can change after the topic's keys were checked. */
    bool is_above_total = r.total != NO_LIMIT && (r.local == NO_LIMIT || r.local > r.total);

    if (is_above_total || is_true(t, "remote.log.copy.disable"))
        r.local = r.total;
    if (is_paused(t))
        r.total = NO_LIMIT;
    return r;
}

void config_tier_settings(const struct config *c, const struct image *i, struct str topic,
                          struct tier_settings *out)
{
    struct topic t = {.config = c, .image = i};

    if (i != NULL)
        (void)image_config_entries(i, CONFIG_TOPIC, topic, &t.entries, &t.count);

    struct retention ms = retention_of(&t, "retention.ms", "local.retention.ms");
    struct retention bytes = retention_of(&t, "retention.bytes", "local.retention.bytes");

    *out = (struct tier_settings){
        .retention_ms = ms.total,
        .retention_bytes = bytes.total,
        .local_retention_ms = ms.local,
        .local_retention_bytes = bytes.local,
        .segment_ms = number_of(&t, "segment.ms"),
        .counts_arrival = i != NULL &&
                          image_feature(i, "fluxmq.version") >= ARRIVAL_RETENTION_LEVEL &&
                          is_true(&t, "retention.counts.from.arrival"),
        .is_copy_disabled = is_true(&t, "remote.log.copy.disable"),
        .is_paused = is_paused(&t),
    };
}

/* ---- rules; clients and tools know their errors from Kafka ---- */

static bool is_local_within_total(struct topic *t, const char *total_key, const char *local_key,
                                  struct errmsg *why)
{
    int64_t total = number_of(t, total_key);
    int64_t local = number_of(t, local_key);

    if (total < 0 || (local != NO_LIMIT && local <= total))
        return true;
    if (local == NO_LIMIT)
        errmsg_set(why,
                   "Invalid value -1 for configuration %s: Value must not be -1 as %s value is set "
                   "as %" PRId64 ".",
                   local_key, total_key, total);
    else
        errmsg_set(why,
                   "Invalid value %" PRId64 " for configuration %s: Value must not be more than %s "
                   "property value: %" PRId64,
                   local, local_key, total_key, total);
    return false;
}

static bool is_local_same_as_total(struct topic *t, const char *total_key, const char *local_key,
                                   struct errmsg *why)
{
    int64_t local = number_of(t, local_key);

    if (local == SAME_AS_TOTAL || local == number_of(t, total_key))
        return true;
    errmsg_set(
        why,
        "When `remote.log.copy.disable` is set to true, the `%s` and `%s` must be set to the "
        "identical value because there will be no more logs copied to the remote storage.",
        local_key, total_key);
    return false;
}

enum err config_check_tiered_topic(const struct config *c, const struct image *i,
                                   const struct config_entry *entries, int32_t count,
                                   struct errmsg *why)
{
    struct topic t = {.config = c, .image = i, .entries = entries, .count = count};

    if (!is_true(&t, "remote.storage.enable"))
        return ERR_NONE;
    if (!config_has_tier(c) && !c->controller_only) { /* the state machine checks the brokers */
        errmsg_set(why, "Tiered Storage functionality is disabled in the broker. Topic cannot be "
                        "configured with remote log storage.");
        return ERR_INVALID_CONFIG;
    }
    if (config_list_has(text_of(&t, "cleanup.policy"), "compact")) {
        errmsg_set(why, "Remote log storage only supports topics with cleanup.policy=delete or "
                        "cleanup.policy being an empty list.");
        return ERR_INVALID_CONFIG;
    }
    if (!is_local_within_total(&t, "retention.bytes", "local.retention.bytes", why) ||
        !is_local_within_total(&t, "retention.ms", "local.retention.ms", why))
        return ERR_INVALID_CONFIG;
    if (is_true(&t, "remote.log.copy.disable") &&
        (!is_local_same_as_total(&t, "retention.bytes", "local.retention.bytes", why) ||
         !is_local_same_as_total(&t, "retention.ms", "local.retention.ms", why)))
        return ERR_INVALID_CONFIG;
    return ERR_NONE;
}
