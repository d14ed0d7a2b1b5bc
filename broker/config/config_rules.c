/* broker/config/config_rules.c -- rules that span several keys of a resource. */
#include "broker/config/config_rules.h"

#include "broker/config/config_controller.h"
#include "broker/config/config_cordon.h"
#include "broker/config/config_keys.h"
#include "broker/config/config_dynamic.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_policy.h"
#include "broker/config/config_schemas.h"
#include "broker/config/config_tls.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/healing.h"

#include <stdio.h>

static const struct config_entry *find_entry(const struct config_entry *entries, int32_t count,
                                             const char *key)
{
    for (int32_t i = 0; i < count; i++)
        if (str_eq_lit(entries[i].key, key))
            return &entries[i];
    return NULL;
}

/* Unknown names first, then values, each in the order of the entries. */
static enum err check_entries(enum config_resource type, const char *word,
                              const struct config_entry *entries, int32_t count, struct errmsg *why)
{
    for (int32_t i = 0; i < count; i++) {
        if (config_resource_key_find(type, entries[i].key) == NULL) {
            errmsg_set(why, "Unknown %s config name: %.*s", word, STR_ARG(entries[i].key));
            return ERR_INVALID_CONFIG;
        }
    }
    for (int32_t i = 0; i < count; i++) {
        const struct config_key *k = config_resource_key_find(type, entries[i].key);
        enum err err = config_check(k, entries[i].value, why);

        if (err != ERR_NONE)
            return err;
    }
    return ERR_NONE;
}

static int64_t topic_number(const struct config_entry *entries, int32_t count, const char *key)
{
    const struct config_entry *e = find_entry(entries, count, key);
    const struct config_key *k = config_topic_key_find(str_from(key));
    int64_t v = 0;

    CHECK(config_parse_integer(k->type,
                               config_trim(e != NULL ? e->value : str_from(k->default_value)), &v));
    return v;
}

/* An older node would ignore these keys, or refuse each later change of a topic that has one. */
static enum err check_level(const struct image *i, struct str key, struct errmsg *why)
{
    bool is_of_arrival = str_eq_lit(key, "retention.counts.from.arrival") ||
                         str_eq_lit(key, "log.retention.counts.from.arrival");
    int level = str_eq_lit(key, HEALING_PINNED_KEY)         ? HEALING_LEVEL
                : str_eq_lit(key, "acks.one.waits.for.isr") ? ACKS_ONE_LEVEL
                : is_of_arrival                             ? ARRIVAL_RETENTION_LEVEL
                                                            : 0;

    if (level == 0 || image_feature(i, "fluxmq.version") >= level)
        return ERR_NONE;
    errmsg_set(why,
               "%.*s needs fluxmq.version %d. Upgrade all nodes, and then raise the feature level.",
               STR_ARG(key), level);
    return ERR_INVALID_CONFIG;
}

enum err config_check_topic(const struct image *i, const struct config_entry *entries,
                            int32_t count, struct errmsg *why)
{
    enum err err = check_entries(CONFIG_TOPIC, "topic", entries, count, why);

    if (err != ERR_NONE)
        return err;

    int64_t lag_min = topic_number(entries, count, "min.compaction.lag.ms");
    int64_t lag_max = topic_number(entries, count, "max.compaction.lag.ms");

    if (lag_min > lag_max) {
        errmsg_set(why,
                   "conflict topic config setting min.compaction.lag.ms (%lld) > "
                   "max.compaction.lag.ms (%lld)",
                   (long long)lag_min, (long long)lag_max);
        return ERR_INVALID_CONFIG;
    }
    for (int32_t n = 0; n < count; n++)
        if ((err = check_level(i, entries[n].key, why)) != ERR_NONE)
            return err;
    return config_check_schema_validation(i, entries, count, why);
}

bool config_admits_nobody(struct str per_ip, struct str overrides)
{
    int64_t v = 0;

    CHECK(config_parse_integer(CONFIG_TYPE_INT, config_trim(per_ip), &v));
    return v < 1 && config_trim(overrides).len <= 0;
}

const char *config_broken_rule(const char *key, struct str value)
{
    static const struct {
        const char *key;
        bool no_limit; /* below 0 */
    } rules[] = {
        {"log.flush.interval.ms", false}, {"log.retention.hours", true},
        {"log.retention.minutes", true},  {"log.retention.ms", true},
        {"log.roll.ms", false},
    };
    int64_t v = 0;

    if (str_is_null(value))
        return NULL;
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (strcmp(rules[i].key, key) != 0)
            continue;
        CHECK(config_parse_integer(CONFIG_TYPE_LONG, config_trim(value), &v));
        if (v < 1 && !(v < 0 && rules[i].no_limit))
            return rules[i].no_limit ? "-1 (no limit), or at least 1" : "at least 1";
    }
    return NULL;
}

/* A broker key's value once the entries of its resource are these. */
static struct str value_after(const struct config *c, const struct image *i, bool cluster_wide,
                              const struct config_entry *entries, int32_t count, const char *key)
{
    const struct config_entry *e = find_entry(entries, count, key);
    struct str v;

    if (e != NULL)
        return e->value;
    if (!cluster_wide && image_config_get(i, CONFIG_BROKER, STR_EMPTY, str_from(key), &v))
        return v;
    return config_static_text(c, key);
}

static enum err refuse_cluster_wide(const struct config_entry *e, struct errmsg *why)
{
    errmsg_set(why,
               "Cannot update these configs at default cluster level, broker id must be "
               "specified: [%.*s]",
               STR_ARG(e->key));
    return ERR_INVALID_REQUEST;
}

/* The stores of one listener on one broker can be changed. */
static enum err check_tls_entry(const struct config_entry *e, const struct config_key *k,
                                bool has_prefix, bool cluster_wide, struct errmsg *why)
{
    if (!has_prefix) {
        errmsg_set(why,
                   "These security configs can be dynamically updated only per-listener using the "
                   "listener prefix: [%s]",
                   k->name);
        return ERR_INVALID_REQUEST;
    }
    return cluster_wide ? refuse_cluster_wide(e, why) : ERR_NONE;
}

/* Only one broker's spellings are merged (config_spellings.h), so the cluster may have just one. */
static enum err check_listener_limit(const struct config_entry *e, const struct config_key *k,
                                     bool cluster_wide, struct errmsg *why)
{
    for (int32_t i = 0; cluster_wide && i < e->key.len; i++) {
        if (e->key.ptr[i] >= 'A' && e->key.ptr[i] <= 'Z') {
            errmsg_set(why, "Write the listener's name in lower case: [%.*s]", STR_ARG(e->key));
            return ERR_INVALID_REQUEST;
        }
    }
    return config_check(k, e->value, why) == ERR_NONE ? ERR_NONE : ERR_INVALID_REQUEST;
}

/* Kafka stores names that it does not know, for plug-ins. We have none, so such a name is a typing
 * error, and is refused. */
enum err config_check_broker_entry(const struct config_entry *e, bool cluster_wide,
                                   struct errmsg *why)
{
    struct str scope;
    const struct config_key *k = config_key_find(e->key);
    const struct config_key *of_listener = config_listener_key_find(e->key, &scope), *row = NULL;
    enum config_stored_only stored_only = config_stored_only(e->key, &row);

    if ((stored_only == STORED_ONLY_PER_BROKER || str_eq_lit(e->key, CORDON_KEY)) && cluster_wide)
        return refuse_cluster_wide(e, why);
    if (stored_only != STORED_ONLY_NO)
        return row == NULL || config_check(row, e->value, why) == ERR_NONE ? ERR_NONE
                                                                           : ERR_INVALID_REQUEST;
    if (of_listener != NULL && config_is_listener_limit(of_listener))
        return check_listener_limit(e, of_listener, cluster_wide, why);
    if (of_listener != NULL || (k != NULL && config_tls_key_is_dynamic(k)))
        return check_tls_entry(e, k != NULL ? k : of_listener, k == NULL, cluster_wide, why);
    if (k == NULL) {
        errmsg_set(why, "Unknown broker config name: %.*s", STR_ARG(e->key));
        return ERR_INVALID_CONFIG;
    }
    if (!k->dynamic) {
        errmsg_set(why, "Cannot update these configs dynamically: [%s]", k->name);
        return ERR_INVALID_REQUEST;
    }
    if (k->cluster_only && !cluster_wide) {
        errmsg_set(why, "Broker-level %s cannot be altered%s.", k->name,
                   k->ours ? "; set it for the cluster" : " while ELR is enabled");
        return ERR_INVALID_CONFIG;
    }
    if (config_check(k, e->value, why) != ERR_NONE)
        return ERR_INVALID_REQUEST;

    const char *expected = config_broken_rule(k->name, e->value);

    if (expected != NULL) {
        errmsg_set(why, "Invalid value %.*s for configuration %s: Value must be %s",
                   STR_ARG(e->value), k->name, expected);
        return ERR_INVALID_REQUEST;
    }
    return ERR_NONE;
}

/* As in Kafka, one change may at most halve or double the number of the cleaner's threads. */
static enum err check_cleaner_threads(const struct config *c, const struct image *image,
                                      bool cluster_wide, const struct config_entry *entries,
                                      int32_t count, struct errmsg *why)
{
    static const char key[] = "log.cleaner.threads";
    const struct config_entry *e = find_entry(entries, count, key);
    struct str before = config_value(c, image, key);
    int64_t now = 0, wanted = 0;

    if (e == NULL)
        return ERR_NONE;
    if (cluster_wide && !image_config_get(image, CONFIG_BROKER, STR_EMPTY, str_from(key), &before))
        before = config_static_text(c, key);
    if (!config_parse_integer(CONFIG_TYPE_INT, config_trim(before), &now) ||
        !config_parse_integer(CONFIG_TYPE_INT, config_trim(e->value), &wanted) || wanted == now)
        return ERR_NONE;
    /* Whatever Kafka's default of 1 allows is allowed after a derived default too. */
    bool is_derived = !config_is_set(c, key) && now == config_static_number(c, key);

    if (wanted >= (is_derived ? 1 : MAX(now / 2, 1)) && wanted <= MAX(now * 2, 1))
        return ERR_NONE;
    errmsg_set(
        why,
        "Invalid value %lld for configuration %s: Value must be at least 1, and between half "
        "and double the current value %lld",
        (long long)wanted, key, (long long)now);
    return ERR_INVALID_REQUEST;
}

/* A value that is stored already must not block other changes after the file has changed. */
static bool is_stored(const struct config *c, const struct image *image,
                      const struct config_entry *e)
{
    char self[16];
    struct str value;

    snprintf(self, sizeof self, "%d", (int)c->node_id);
    return image_config_get(image, CONFIG_BROKER, str_from(self), e->key, &value) &&
           value.ptr == e->value.ptr;
}

enum err config_check_broker(const struct config *c, const struct image *image, bool cluster_wide,
                             const struct config_entry *entries, int32_t count, struct errmsg *why)
{
    for (int32_t i = 0; i < count; i++) {
        enum err err = config_check_broker_entry(&entries[i], cluster_wide, why);

        if (err == ERR_NONE)
            err = check_level(image, entries[i].key, why);
        if (err == ERR_NONE)
            err = config_check_policy(image, &entries[i], why);
        if (err == ERR_NONE && !is_stored(c, image, &entries[i]))
            err = config_check_stored_only(c, &entries[i], why);
        if (err == ERR_NONE && !is_stored(c, image, &entries[i]))
            err = config_check_cordon(c, image, &entries[i], why);
        if (err != ERR_NONE)
            return err;
    }
    if (config_admits_nobody(
            value_after(c, image, cluster_wide, entries, count, "max.connections.per.ip"),
            value_after(c, image, cluster_wide, entries, count,
                        "max.connections.per.ip.overrides"))) {
        errmsg_set(why, "Invalid value 0 for configuration max.connections.per.ip: Value must be "
                        "at least 1");
        return ERR_INVALID_REQUEST;
    }
    return check_cleaner_threads(c, image, cluster_wide, entries, count, why);
}

/* The broker's bounds of a group's value. */
static enum err check_bounds(const struct config *c, const struct image *i,
                             const struct config_entry *e, const struct config_key *k,
                             struct errmsg *why)
{
    const struct config_key *lower = config_group_bound(k, true),
                            *upper = config_group_bound(k, false);
    int64_t v = 0;

    if (lower == NULL && upper == NULL)
        return ERR_NONE;
    CHECK(config_parse_integer(CONFIG_TYPE_LONG, config_trim(e->value), &v));

    long long least = lower != NULL ? config_controller_number(c, i, lower->name) : INT64_MIN;
    long long most = upper != NULL ? config_controller_number(c, i, upper->name) : INT64_MAX;

    if (v >= least && v <= most)
        return ERR_NONE;
    if (lower != NULL && upper != NULL)
        errmsg_set(why, "%.*s must be in the range %lld to %lld inclusive.", STR_ARG(e->key), least,
                   most);
    else
        errmsg_set(why, "%.*s must be %s than or equal to %lld", STR_ARG(e->key),
                   lower != NULL ? "greater" : "less", lower != NULL ? least : most);
    return ERR_INVALID_CONFIG;
}

/* What a consumer group is about to have, or the broker's. */
static int64_t group_number(const struct config *c, const struct image *i,
                            const struct config_entry *entries, int32_t count, const char *key)
{
    const struct config_entry *e = find_entry(entries, count, key);
    char name[128];
    int64_t v = 0;

    snprintf(name, sizeof name, "group.%s", key);
    if (e == NULL)
        return config_number(c, i, name);
    CHECK(config_parse_integer(CONFIG_TYPE_INT, config_trim(e->value), &v));
    return v;
}

/* Whether the entries set, change or delete the group's stored value. */
static bool changes_group_key(const struct image *i, struct str group,
                              const struct config_entry *entries, int32_t count, const char *key)
{
    const struct config_entry *e = find_entry(entries, count, key);
    struct str stored;

    if (!image_config_get(i, CONFIG_GROUP, group, str_from(key), &stored))
        return e != NULL;
    return e == NULL || !str_eq(e->value, stored);
}

static enum err check_changed_timers(const struct config *c, const struct image *i,
                                     struct str group, const struct config_entry *entries,
                                     int32_t count, const char *session, const char *heartbeat,
                                     struct errmsg *why)
{
    bool has_timers = find_entry(entries, count, session) != NULL ||
                      find_entry(entries, count, heartbeat) != NULL;
    bool changes_timers = changes_group_key(i, group, entries, count, session) ||
                          changes_group_key(i, group, entries, count, heartbeat);

    if (!has_timers || !changes_timers ||
        group_number(c, i, entries, count, session) > group_number(c, i, entries, count, heartbeat))
        return ERR_NONE;
    errmsg_set(why, "%s must be greater than %s", session, heartbeat);
    return ERR_INVALID_CONFIG;
}

enum err config_check_streams_group(const struct config *c, const struct image *i, struct str group,
                                    const struct config_entry *entries, int32_t count,
                                    struct errmsg *why)
{
    const char *key = "streams.num.standby.replicas", *bound = "group.streams.max.standby.replicas";

    if (find_entry(entries, count, key) != NULL &&
        changes_group_key(i, group, entries, count, key) &&
        group_number(c, i, entries, count, key) > config_controller_number(c, i, bound)) {
        errmsg_set(why, "%s must be less than or equal to %lld", key,
                   (long long)config_controller_number(c, i, bound));
        return ERR_INVALID_CONFIG;
    }
    return check_changed_timers(c, i, group, entries, count, "streams.session.timeout.ms",
                                "streams.heartbeat.interval.ms", why);
}

enum err config_check_share_group(const struct config *c, const struct image *i, struct str group,
                                  const struct config_entry *entries, int32_t count,
                                  struct errmsg *why)
{
    const char *topic_key = "errors.deadletterqueue.topic.name";
    const struct config_entry *topic = find_entry(entries, count, topic_key);
    struct str name = topic != NULL ? config_trim(topic->value) : STR_EMPTY;
    enum err err = check_changed_timers(c, i, group, entries, count, "share.session.timeout.ms",
                                        "share.heartbeat.interval.ms", why);

    if (err != ERR_NONE)
        return err;
    if (name.len >= 2 && memcmp(name.ptr, "__", 2) == 0 &&
        changes_group_key(i, group, entries, count, topic_key)) {
        errmsg_set(why,
                   "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'");
        return ERR_INVALID_CONFIG;
    }
    return ERR_NONE;
}

enum err config_check_group(const struct config *c, const struct image *i,
                            const struct config_entry *entries, int32_t count, struct errmsg *why)
{
    enum err err = check_entries(CONFIG_GROUP, "group", entries, count, why);

    for (int32_t n = 0; n < count && err == ERR_NONE; n++) {
        const struct config_key *k = config_resource_key_find(CONFIG_GROUP, entries[n].key);

        err = check_bounds(c, i, &entries[n], k, why);
    }
    if (err == ERR_NONE &&
        group_number(c, i, entries, count, "consumer.session.timeout.ms") <=
            group_number(c, i, entries, count, "consumer.heartbeat.interval.ms")) {
        errmsg_set(why, "consumer.session.timeout.ms must be greater than "
                        "consumer.heartbeat.interval.ms");
        return ERR_INVALID_CONFIG;
    }
    return err;
}

/* Each of `match` is selector=pattern with one of KIP-714's selectors. */
static bool is_client_match(struct str item)
{
    static const char *const selectors[] = {
        "client_id",
        "client_instance_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    };
    const char *equals = item.len > 0 ? memchr(item.ptr, '=', (size_t)item.len) : NULL;

    if (equals == NULL || equals == item.ptr + item.len - 1)
        return false;
    for (size_t i = 0; i < ARRAY_COUNT(selectors); i++)
        if (str_eq_lit(config_trim((struct str){item.ptr, (int32_t)(equals - item.ptr)}),
                       selectors[i]))
            return true;
    return false;
}

enum err config_check_metrics(const struct config_entry *entries, int32_t count, struct errmsg *why)
{
    for (int32_t n = 0; n < count; n++) {
        const struct config_key *k =
            config_resource_key_find(CONFIG_CLIENT_METRICS, entries[n].key);
        struct str rest = config_trim(entries[n].value), item;

        if (k == NULL) {
            errmsg_set(why, "Unknown client metrics configuration: %.*s", STR_ARG(entries[n].key));
            return ERR_INVALID_REQUEST;
        }
        if (config_check(k, entries[n].value, why) != ERR_NONE) {
            int64_t number = 0;

            if (k->type == CONFIG_TYPE_INT && !config_parse_integer(k->type, rest, &number))
                return ERR_INVALID_CONFIG;
            if (k->type == CONFIG_TYPE_INT)
                errmsg_set(why,
                           "Invalid value %.*s for interval.ms, interval must be between 100 and "
                           "3600000 (1 hour)",
                           STR_ARG(rest));
            return ERR_INVALID_REQUEST;
        }
        while (strcmp(k->name, "match") == 0 && rest.len != 0 && config_list_next(&rest, &item)) {
            if (!is_client_match(item)) {
                errmsg_set(why, "Illegal client matching pattern: %.*s", STR_ARG(item));
                return ERR_INVALID_CONFIG;
            }
        }
    }
    return ERR_NONE;
}
