/* broker/config/config_effective.c -- what is in force: static values under the image's dynamic
 * ones.
 *
 * A topic's value comes from the topic, else from the broker key that is its default; a broker
 * key's from this broker's dynamic values, else the cluster-wide ones, else file, environment and
 * command line, else the table. A dynamic value that does not fit its key (a newer node wrote it)
 * counts as absent.
 */
#include "broker/config/config_keys.h"
#include "storage/cleaner/cleaner.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_controller.h"
#include "broker/config/config_derived.h"
#include "broker/config/config_dynamic.h"
#include "broker/config/config_flush.h"
#include "broker/config/config_listener_keys.h"
#include "broker/config/config_schemas.h"
#include "broker/config/config_share.h"
#include "broker/config/config_tls.h"
#include "raft-meta/fsm/feature_levels.h"

#define KAFKA_DELIVERY_LIMIT "5"

static struct str node_name(const struct config *c, char out[16])
{
    snprintf(out, 16, "%d", (int)c->node_id);
    return str_from(out);
}

/* False when the value does not fit its key. */
static bool read_dynamic(const struct config_key *k, struct str value, struct str *out)
{
    struct config_fault f;

    if (!config_check_value(k, value, &f))
        return false;
    *out = config_canonical_value(k, config_trim(value));
    return true;
}

/* One level of dynamic values. */
static bool dynamic_value(const struct image *i, enum config_resource type, struct str name,
                          const struct config_key *k, struct str *out)
{
    return image_config_get(i, type, name, str_from(k->name), out) && read_dynamic(k, *out, out);
}

/* The default of a broker key at the image's feature level, or NULL if it is the table's. */
static const char *former_default(const struct image *i, const struct config_key *k)
{
    static const struct {
        const char *key, *value;
        int below_level;
    } former[] = {
        {FLUSH_DEFAULT_KEY, "9223372036854775807", DURABLE_DEFAULT_LEVEL},
        {"group.share.auto.offset.reset", "latest", SAFE_QUEUE_LEVEL},
        {"group.share.delivery.count.limit", KAFKA_DELIVERY_LIMIT, SAFE_QUEUE_LEVEL},
        {"group.share.isolation.level", "read_uncommitted", SAFE_QUEUE_LEVEL},
        {"group.share.retry.backoff.ms", "0", SAFE_QUEUE_LEVEL},
    };

    if (i == NULL || !k->deviates)
        return NULL;
    for (size_t n = 0; n < ARRAY_COUNT(former); n++)
        if (strcmp(k->name, former[n].key) == 0)
            return image_feature(i, "fluxmq.version") < former[n].below_level ? former[n].value
                                                                              : NULL;
    return NULL;
}

struct str config_value(const struct config *c, const struct image *i, const char *name)
{
    const struct config_key *k = config_key_find(str_from(name));
    char self[16];
    struct str v;

    CHECK(k != NULL);
    if (i != NULL && k->dynamic) {
        if (!k->cluster_only && dynamic_value(i, CONFIG_BROKER, node_name(c, self), k, &v))
            return v;
        if (dynamic_value(i, CONFIG_BROKER, STR_EMPTY, k, &v))
            return v;
    }

    const struct config_static_value *fixed = config_static_of(c, k);

    if (fixed->origin == ORIGIN_DEFAULT && former_default(i, k) != NULL)
        return str_from(former_default(i, k));
    return config_canonical_value(k, str_from(fixed->text));
}

int64_t config_number(const struct config *c, const struct image *i, const char *name)
{
    int64_t v = 0;

    CHECK(config_parse_integer(CONFIG_TYPE_LONG, config_value(c, i, name), &v));
    return v;
}

/* `number` holds the text when it had to be converted (hours to ms). */
static struct str inherited_by_topic(const struct config *c, const struct image *i,
                                     const struct config_key *k, char number[24])
{
    const struct config_synonyms *s = config_topic_synonyms(k->name);

    for (int b = 0; s != NULL && b < 3 && s->broker[b] != NULL; b++) {
        struct str v = config_value(c, i, s->broker[b]);
        int64_t n;

        if (str_is_null(v))
            continue;
        if (s->multiplier[b] == 1)
            return v;
        CHECK(config_parse_integer(CONFIG_TYPE_INT, v, &n));
        snprintf(number, 24, "%lld", (long long)(n < 0 ? -1 : n * s->multiplier[b]));
        return str_from(number);
    }
    return str_from(k->default_value);
}

/* "group." and the key is the broker key that bounds or gives it, where there is one. */
static const struct config_key *group_broker_key(const struct config_key *k)
{
    char name[128];

    snprintf(name, sizeof name, "group.%s", k->name);
    return config_key_find(str_from(name));
}

/* A record that fails at the limit is lost, unless the group has a dead-letter topic. */
static struct str inherited_by_group(const struct config *c, const struct image *i,
                                     struct str group, const struct config_key *k)
{
    const struct config_key *b = group_broker_key(k);
    struct str v = b != NULL ? config_value(c, i, b->name) : str_from(k->default_value);

    if (!str_is_null(v) || strcmp(k->name, "share.delivery.count.limit") != 0)
        return v;
    return str_from(config_dead_letter_topic(i, group).len > 0 ? KAFKA_DELIVERY_LIMIT
                                                               : k->default_value);
}

struct str config_inherited(const struct config *c, const struct image *i,
                            enum config_resource type, const struct config_key *k, char number[24])
{
    const struct config_key *b = NULL;

    if (type == CONFIG_TOPIC)
        return inherited_by_topic(c, i, k, number);
    if (type == CONFIG_GROUP && (b = group_broker_key(k)) != NULL)
        return config_value(c, i, b->name);
    if (type == CONFIG_BROKER)
        return config_static_text(c, k->name);
    return str_from(k->default_value);
}

/* "consumer.session.timeout.ms" is bounded by group.consumer.min.session.timeout.ms and
 * group.consumer.max.session.timeout.ms, and so on where such keys exist. */
const struct config_key *config_group_bound(const struct config_key *k, bool lower)
{
    const char *dot = strchr(k->name, '.');
    char name[128];

    if (k->type != CONFIG_TYPE_INT)
        return NULL;
    snprintf(name, sizeof name, "group.%.*s.%s.%s", (int)(dot - k->name), k->name,
             lower ? "min" : "max", dot + 1);
    return config_key_find(str_from(name));
}

int32_t config_group_number(const struct config *c, const struct image *i, struct str group,
                            const char *key)
{
    const struct config_key *k = config_resource_key_find(CONFIG_GROUP, str_from(key)), *bound;
    struct str own;
    int64_t v = 0;

    CHECK(k != NULL);
    if (!dynamic_value(i, CONFIG_GROUP, group, k, &own)) {
        CHECK(config_parse_integer(CONFIG_TYPE_INT, inherited_by_group(c, i, group, k), &v));
        return (int32_t)v;
    }
    CHECK(config_parse_integer(CONFIG_TYPE_INT, own, &v));
    if ((bound = config_group_bound(k, false)) != NULL)
        v = MIN(v, config_controller_number(c, i, bound->name));
    if ((bound = config_group_bound(k, true)) != NULL)
        v = MAX(v, config_controller_number(c, i, bound->name));
    return (int32_t)v;
}

struct str config_group_value(const struct config *c, const struct image *i, struct str group,
                              const char *key)
{
    const struct config_key *k = config_resource_key_find(CONFIG_GROUP, str_from(key));
    struct str own;

    CHECK(k != NULL);
    return dynamic_value(i, CONFIG_GROUP, group, k, &own) ? own
                                                          : inherited_by_group(c, i, group, k);
}

bool config_group_sets(const struct config *c, const struct image *i, struct str group,
                       const char *key)
{
    const struct config_key *k = config_resource_key_find(CONFIG_GROUP, str_from(key));
    struct str own;

    CHECK(k != NULL);
    return dynamic_value(i, CONFIG_GROUP, group, k, &own) ||
           config_is_set(c, group_broker_key(k)->name);
}

struct str config_own_value(const struct image *i, enum config_resource type, struct str name,
                            const char *key)
{
    const struct config_key *k = config_resource_key_find(type, str_from(key));
    struct str own;

    CHECK(k != NULL);
    return dynamic_value(i, type, name, k, &own) ? own : str_from(k->default_value);
}

/* ---- topics ---- */

static struct str topic_value(const struct config *c, const struct image *i, struct str topic,
                              const struct config_key *k, char number[24])
{
    struct str v;

    if (i != NULL && dynamic_value(i, CONFIG_TOPIC, topic, k, &v))
        return v;
    return inherited_by_topic(c, i, k, number);
}

struct topic_reader {
    const struct config *c;
    const struct image *i;
    struct str topic;
    char number[24];
};

static struct str read_text(struct topic_reader *r, const char *key)
{
    const struct config_key *k = config_topic_key_find(str_from(key));

    CHECK(k != NULL);
    return topic_value(r->c, r->i, r->topic, k, r->number);
}

static int64_t read_number(struct topic_reader *r, const char *key)
{
    int64_t v = 0;

    CHECK(config_parse_integer(CONFIG_TYPE_LONG, read_text(r, key), &v));
    return v;
}

static double parse_checked_double(struct str text)
{
    double v = 0;

    CHECK(config_parse_double(config_trim(text), &v));
    return v;
}

static bool read_bool(struct topic_reader *r, const char *key)
{
    return str_eq_nocase(read_text(r, key), "true");
}

static void read_compression(struct topic_reader *r, struct topic_settings *out)
{
    static const struct {
        const char *name;
        int8_t codec; /* as in a batch's attributes */
        const char *level;
    } types[] = {
        {"producer", -1, NULL},
        {"uncompressed", 0, NULL},
        {"gzip", 1, "compression.gzip.level"},
        {"snappy", 2, NULL},
        {"lz4", 3, "compression.lz4.level"},
        {"zstd", 4, "compression.zstd.level"},
    };
    struct str name = read_text(r, "compression.type");

    out->compression_type = -1;
    out->compression_level = INT32_MIN;
    for (size_t t = 0; t < ARRAY_COUNT(types); t++) {
        if (!str_eq_lit(name, types[t].name))
            continue;
        out->compression_type = types[t].codec;
        if (types[t].level != NULL)
            out->compression_level = (int32_t)read_number(r, types[t].level);
        if (types[t].codec == 1 && out->compression_level == -1)
            out->compression_level = INT32_MIN; /* gzip's way to say "your default" */
    }
}

static bool is_true(const struct config *c, const struct image *i, const char *key)
{
    return str_eq_nocase(config_trim(config_value(c, i, key)), "true");
}

void config_topic_settings(const struct config *c, const struct image *i, struct str topic,
                           struct topic_settings *out)
{
    struct topic_reader r = {.c = c, .i = i, .topic = topic};
    struct str policy = read_text(&r, "cleanup.policy");
    struct schema_validation schemas;

    *out = (struct topic_settings){
        .log =
            {
                .segment_bytes = read_number(&r, "segment.bytes"),
                .segment_ms = read_number(&r, "segment.ms"),
                .segment_jitter_ms = read_number(&r, "segment.jitter.ms"),
                .segment_index_bytes = read_number(&r, "segment.index.bytes"),
                .index_interval_bytes = read_number(&r, "index.interval.bytes"),
                .retention_ms = MAX(read_number(&r, "retention.ms"), -1),
                .retention_bytes = MAX(read_number(&r, "retention.bytes"), -1),
                .flush_messages = read_number(&r, "flush.messages"),
                .flush_ms = read_number(&r, "flush.ms"),
                .file_delete_delay_ms = read_number(&r, "file.delete.delay.ms"),
                .producer_id_expiration_ms = config_number(c, i, "producer.id.expiration.ms"),
                .cleanup_delete = config_list_has(policy, "delete"),
                .cleanup_compact = config_list_has(policy, "compact"),
                .syncs_transactions =
                    i != NULL && image_feature(i, "fluxmq.version") >= DURABLE_DEFAULT_LEVEL,
                .counts_arrival = i != NULL &&
                                  image_feature(i, "fluxmq.version") >= ARRIVAL_RETENTION_LEVEL &&
                                  read_bool(&r, "retention.counts.from.arrival"),
                .min_cleanable_dirty_ratio =
                    parse_checked_double(read_text(&r, "min.cleanable.dirty.ratio")),
                .delete_retention_ms = read_number(&r, "delete.retention.ms"),
                .min_compaction_lag_ms = read_number(&r, "min.compaction.lag.ms"),
                .max_compaction_lag_ms = read_number(&r, "max.compaction.lag.ms"),
            },
        .max_message_bytes = (int32_t)read_number(&r, "max.message.bytes"),
        .timestamp_before_max_ms = read_number(&r, "message.timestamp.before.max.ms"),
        .timestamp_after_max_ms = read_number(&r, "message.timestamp.after.max.ms"),
        .min_insync_replicas = (int16_t)MIN(read_number(&r, "min.insync.replicas"), INT16_MAX),
        .unclean_leader_election = read_bool(&r, "unclean.leader.election.enable"),
        .acks_one_waits = i != NULL && image_feature(i, "fluxmq.version") >= ACKS_ONE_LEVEL &&
                          read_bool(&r, "acks.one.waits.for.isr"),
        .max_decompressed_bytes = read_number(&r, "max.decompressed.message.bytes"),
    };
    if (is_true(c, i, "log.cleanup.paused"))
        out->log.retention_ms = out->log.retention_bytes = -1;
    /* TS11: a broker's default can change after the topic's keys were checked. */
    if (out->log.cleanup_compact && read_bool(&r, "remote.storage.enable"))
        out->log.cleanup_compact = false;
    out->compacted = out->log.cleanup_compact;
    out->log_append_time = str_eq_lit(read_text(&r, "message.timestamp.type"), "LogAppendTime");
    read_compression(&r, out);
    config_schema_validation(i, topic, &schemas);
    out->validates_schemas =
        schemas.key.mode != VALIDATION_OFF || schemas.value.mode != VALIDATION_OFF;
}

void config_cleaner(const struct config *c, const struct image *i, struct cleaner_config *out)
{
    bool enabled = is_true(c, i, "log.cleaner.enable");

    *out = (struct cleaner_config){
        .threads = enabled ? config_number(c, i, "log.cleaner.threads") : 0,
        .is_paused = is_true(c, i, "log.cleanup.paused"),
        .backoff_ms = config_number(c, i, "log.cleaner.backoff.ms"),
        .dedupe_buffer_bytes = config_number(c, i, "log.cleaner.dedupe.buffer.size"),
        .io_buffer_bytes = config_number(c, i, "log.cleaner.io.buffer.size"),
        .load_factor =
            parse_checked_double(config_value(c, i, "log.cleaner.io.buffer.load.factor")),
        .io_bytes_per_second =
            parse_checked_double(config_value(c, i, "log.cleaner.io.max.bytes.per.second")),
    };
}

bool *config_throttled(const struct config *c, const struct image *i, const struct topic_image *t,
                       const char *key)
{
    struct topic_reader r = {.c = c, .i = i, .topic = t->name};
    struct str list = read_text(&r, key), item;
    bool all = str_eq_lit(list, "*");
    int32_t partition, broker;

    if (list.len == 0)
        return NULL;

    bool *throttled = xcalloc((size_t)t->partition_count + 1, sizeof *throttled);

    for (int32_t p = 0; all && p < t->partition_count; p++)
        throttled[p] = true;
    while (!all && config_list_next(&list, &item))
        if (config_parse_replica(item, &partition, &broker) && broker == c->node_id &&
            partition < t->partition_count)
            throttled[partition] = true;
    return throttled;
}

/* ---- DescribeConfigs ---- */

#define SYNONYMS_MAX 16

struct describer {
    const struct config *c;
    const struct image *i;
    struct arena *arena;
    char self[16];
    struct config_synonym synonyms[SYNONYMS_MAX]; /* of the entry in work */
    int32_t count;
};

static void add_synonym(struct describer *d, const struct config_key *k, struct str value,
                        enum config_source source)
{
    CHECK(d->count < SYNONYMS_MAX);
    d->synonyms[d->count++] = (struct config_synonym){
        .name = str_from(k->name),
        .value = k->sensitive ? STR_NULL : value,
        .source = source,
    };
}

/* Whether the broker key may have a dynamic value, even one without effect. */
static bool may_be_dynamic(const struct config_key *k)
{
    const struct config_key *row;

    return k->dynamic || config_stored_only(str_from(k->name), &row) != STORED_ONLY_NO;
}

/* Some defaults depend on other keys, or on the feature level. */
static struct str default_of(const struct image *i, const struct config_key *k,
                             const struct config_static_value *fixed)
{
    if (former_default(i, k) != NULL)
        return str_from(former_default(i, k));

    bool is_derived = fixed->origin == ORIGIN_DEFAULT && config_default_is_derived(k->name);

    return str_from(is_derived ? fixed->text : k->default_value);
}

/* The broker keys that give a setting, level by level: this broker's dynamic values of all of
 * them, the cluster-wide ones, the static ones, the defaults. As Kafka does, what stands before
 * the first mention of `name` itself is dropped, even when it is what decides (a static
 * log.retention.hours is so not listed under retention.ms). */
static void add_broker_synonyms(struct describer *d, const char *name)
{
    const struct config_synonyms *s = config_broker_synonyms(name);
    int32_t begin = d->count, keep;
    struct str v;

    for (int level = 0; level < 4; level++) {
        for (int b = 0; b < 3; b++) {
            const char *key = s != NULL ? s->broker[b] : b == 0 ? name : NULL;
            int index = key == NULL ? -1 : config_key_index(str_from(key));

            if (index < 0)
                continue;

            const struct config_key *k = &config_broker_keys[index];
            const struct config_static_value *fixed = &d->c->store->values[index];

            if (level == 0 && !k->cluster_only &&
                dynamic_value(d->i, CONFIG_BROKER, str_from(d->self), k, &v) && may_be_dynamic(k))
                add_synonym(d, k, v, CONFIG_SOURCE_DYNAMIC_BROKER);
            if (level == 1 && dynamic_value(d->i, CONFIG_BROKER, STR_EMPTY, k, &v) &&
                may_be_dynamic(k))
                add_synonym(d, k, v, CONFIG_SOURCE_DYNAMIC_DEFAULT_BROKER);
            if (level == 2 && fixed->origin != ORIGIN_DEFAULT)
                add_synonym(d, k, str_from(fixed->text), CONFIG_SOURCE_STATIC_BROKER);
            if (level == 3 && !k->unlisted &&
                (k->default_value != NULL || former_default(d->i, k) != NULL))
                add_synonym(d, k, default_of(d->i, k, fixed), CONFIG_SOURCE_DEFAULT);
        }
    }
    for (keep = begin; keep < d->count && !str_eq_lit(d->synonyms[keep].name, name); keep++)
        ;
    memmove(&d->synonyms[begin], &d->synonyms[keep],
            (size_t)(d->count - keep) * sizeof d->synonyms[0]);
    d->count -= keep - begin;
}

/* Fills one line from the synonyms gathered; false when the arena is used up. */
static bool finish_entry(struct describer *d, const struct config_key *k, struct str value,
                         struct config_described *out)
{
    enum config_source source = d->count > 0 ? d->synonyms[0].source : CONFIG_SOURCE_DEFAULT;

    *out = (struct config_described){
        .name = str_from(k->name),
        .doc = k->doc,
        .source = source,
        .type = k->type,
        .read_only = k->read_only,
        .sensitive = k->sensitive,
        .is_default = source == CONFIG_SOURCE_DEFAULT,
        .synonym_count = d->count,
    };
    if (k->type == CONFIG_TYPE_BOOLEAN && value.len > 0)
        value = str_eq_nocase(value, "true") ? STR_LIT("true") : STR_LIT("false");
    if (!arena_str(d->arena, k->sensitive ? STR_NULL : value, &out->value))
        return false;
    if (d->count == 0)
        return true;
    out->synonyms = arena_array(d->arena, (size_t)d->count, sizeof *out->synonyms);
    for (int32_t s = 0; out->synonyms != NULL && s < d->count; s++) {
        out->synonyms[s] = d->synonyms[s];
        if (!arena_str(d->arena, d->synonyms[s].value, &out->synonyms[s].value))
            return false;
    }
    return out->synonyms != NULL;
}

/* One line per row of config_topic_keys. */
static enum err describe_plain_topic(struct describer *d, struct config_described *out)
{
    for (int n = 0; n < config_topic_key_count; n++) {
        const struct config_key *k = &config_topic_keys[n];
        const struct config_synonyms *s = config_topic_synonyms(k->name);
        char number[24];

        d->count = 0;
        if (s != NULL)
            add_broker_synonyms(d, s->broker[0]);
        if (!finish_entry(d, k, inherited_by_topic(d->c, d->i, k, number), &out[n]))
            return ERR_TOO_LARGE;
        out[n].is_unlisted = k->unlisted && out[n].is_default;
    }
    return ERR_NONE;
}

/* Puts a topic's own value before what it would have without. The last one counts of those that a
 * request names twice. */
static bool describe_own(struct describer *d, const struct config_entry *own,
                         const struct config_described *plain, struct config_described *lines)
{
    const struct config_key *k = config_topic_key_find(own->key);
    const struct config_described *without;
    struct str v;

    if (k == NULL || !read_dynamic(k, own->value, &v))
        return true;
    without = &plain[k - config_topic_keys];
    d->count = 0;
    add_synonym(d, k, v, CONFIG_SOURCE_TOPIC);
    CHECK(d->count + without->synonym_count <= SYNONYMS_MAX);
    for (int32_t s = 0; s < without->synonym_count; s++)
        d->synonyms[d->count++] = without->synonyms[s];
    return finish_entry(d, k, v, &lines[k - config_topic_keys]);
}

static enum err describe_group(struct describer *d, struct str group, struct config_described *out,
                               int32_t *count)
{
    for (int n = 0; n < config_group_key_count; n++) {
        const struct config_key *k = &config_group_keys[n];
        const struct config_key *b = group_broker_key(k);
        struct str v = inherited_by_group(d->c, d->i, group, k);

        d->count = 0;
        if (b != NULL)
            add_broker_synonyms(d, b->name);
        if (b == NULL || (d->count == 0 && !str_is_null(v)))
            add_synonym(d, k, v, CONFIG_SOURCE_DEFAULT);
        if (dynamic_value(d->i, CONFIG_GROUP, group, k, &v)) {
            memmove(&d->synonyms[1], &d->synonyms[0], (size_t)d->count * sizeof d->synonyms[0]);
            d->synonyms[0] = (struct config_synonym){str_from(k->name), v, CONFIG_SOURCE_GROUP};
            d->count++;
        }

        struct config_described *line = &out[(*count)++];

        if (!finish_entry(d, k, v, line))
            return ERR_TOO_LARGE;
        line->is_unlisted = k->unlisted && line->source == CONFIG_SOURCE_DEFAULT;
    }
    return ERR_NONE;
}

static enum err describe_metrics(struct describer *d, struct str name, struct config_described *out,
                                 int32_t *count)
{
    for (int n = 0; n < config_metrics_key_count; n++) {
        const struct config_key *k = &config_metrics_keys[n];
        struct str v = str_from(k->default_value);

        d->count = 0;
        if (dynamic_value(d->i, CONFIG_CLIENT_METRICS, name, k, &v))
            add_synonym(d, k, v, CONFIG_SOURCE_CLIENT_METRICS);
        if (!finish_entry(d, k, v, &out[(*count)++]))
            return ERR_TOO_LARGE;
    }
    return ERR_NONE;
}

/* The dynamic values of config_dynamic.h whose names neither are in the table nor belong to a
 * listener's security or limits: its num.network.threads, and settings of config providers. */
static enum err describe_other_stored(struct describer *d, struct str resource,
                                      struct config_described *out, int32_t *count)
{
    const struct config_entry *e = NULL;
    int32_t entry_count = 0;

    (void)image_config_entries(d->i, CONFIG_BROKER, resource, &e, &entry_count);
    for (int32_t n = 0; n < entry_count; n++) {
        const struct config_key *row = NULL;

        if (config_stored_only(e[n].key, &row) != STORED_ONLY_ANYWHERE ||
            config_key_find(e[n].key) != NULL)
            continue;

        struct config_key k = row != NULL ? *row : (struct config_key){.sensitive = true};
        int32_t at = 0;

        k.name = arena_printf(d->arena, "%.*s", STR_ARG(e[n].key)).ptr;
        if (k.name == NULL)
            return ERR_TOO_LARGE;
        while (at < *count && !str_eq(out[at].name, e[n].key))
            at++; /* it replaces the line of a weaker value */
        *count += at == *count;
        d->count = 0;
        add_synonym(d, &k, e[n].value,
                    resource.len > 0 ? CONFIG_SOURCE_DYNAMIC_BROKER
                                     : CONFIG_SOURCE_DYNAMIC_DEFAULT_BROKER);
        if (!finish_entry(d, &k, e[n].value, &out[at]))
            return ERR_TOO_LARGE;
    }
    return ERR_NONE;
}

/* The cluster-wide dynamic values alone, with no other level under them. */
static enum err describe_cluster(struct describer *d, struct config_described *out, int32_t *count)
{
    for (int n = 0; n < config_broker_key_count; n++) {
        const struct config_key *k = &config_broker_keys[n];
        struct str v;

        if (!dynamic_value(d->i, CONFIG_BROKER, STR_EMPTY, k, &v) || !may_be_dynamic(k))
            continue;
        d->count = 0;
        add_synonym(d, k, v, CONFIG_SOURCE_DYNAMIC_DEFAULT_BROKER);
        if (!finish_entry(d, k, v, &out[(*count)++]))
            return ERR_TOO_LARGE;
        out[*count - 1].read_only = false;
    }
    return describe_other_stored(d, STR_EMPTY, out, count);
}

/* default.replication.factor left to us: the number that a topic created now would get. */
static struct str replication_factor(const struct describer *d, struct str value)
{
    int32_t nodes = image_default_replication_factor(d->i, d->c->voter_count);

    if (!str_eq_lit(value, "0"))
        return value;
    return nodes == 3 ? STR_LIT("3") : nodes == 2 ? STR_LIT("2") : STR_LIT("1");
}

static bool describe_unknown(struct describer *d, const struct config_entry *e,
                             struct config_described *out)
{
    /* Kafka hides what it does not know: it might be a plug-in's password. */
    struct config_synonym *s = arena_array(d->arena, 1, sizeof *s);

    *out = (struct config_described){
        .name = e->key,
        .value = STR_NULL,
        .source = CONFIG_SOURCE_STATIC_BROKER,
        .type = CONFIG_TYPE_UNKNOWN,
        .read_only = true,
        .sensitive = true,
        .synonyms = s,
        .synonym_count = 1,
    };
    if (s == NULL)
        return false;
    *s = (struct config_synonym){e->key, STR_NULL, CONFIG_SOURCE_STATIC_BROKER};
    return true;
}

/* One line for listener.name.NAME.KEY. `dynamic` and `fixed` are null where there is no such value.
 */
static bool describe_listener_key(struct describer *d, struct str name, struct str dynamic,
                                  struct str fixed, struct config_described *out)
{
    struct str scope, of_cluster;
    const struct config_key *base = config_listener_key_find(name, &scope);
    struct config_key k = *base;

    k.name = arena_printf(d->arena, "%.*s", STR_ARG(name)).ptr;
    k.read_only = !config_tls_key_is_dynamic(base) && !config_is_listener_limit(base);
    if (k.name == NULL)
        return false;
    d->count = 0;
    if (!str_is_null(dynamic))
        add_synonym(d, &k, dynamic, CONFIG_SOURCE_DYNAMIC_BROKER);
    if (config_is_listener_limit(base) &&
        image_config_get(d->i, CONFIG_BROKER, STR_EMPTY, name, &of_cluster)) {
        add_synonym(d, &k, of_cluster, CONFIG_SOURCE_DYNAMIC_DEFAULT_BROKER);
        dynamic = str_is_null(dynamic) ? of_cluster : dynamic;
    }
    if (!str_is_null(fixed))
        add_synonym(d, &k, fixed, CONFIG_SOURCE_STATIC_BROKER);
    add_broker_synonyms(d, base->name);
    return finish_entry(d, &k, str_is_null(dynamic) ? fixed : dynamic, out);
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct config_described *)a)->name,
                   ((const struct config_described *)b)->name);
}

/* The limits of listeners that only the cluster sets. The lines from `first` on have the others. */
static bool describe_cluster_limits(struct describer *d, struct config_described *out,
                                    int32_t first, int32_t *count)
{
    const struct config_entry *e = NULL;
    int32_t entry_count = 0;
    struct str scope;

    (void)image_config_entries(d->i, CONFIG_BROKER, STR_EMPTY, &e, &entry_count);
    for (int32_t n = 0; n < entry_count; n++) {
        const struct config_key *k = config_listener_key_find(e[n].key, &scope);
        int32_t at = first;

        if (k == NULL || !config_is_listener_limit(k))
            continue;
        while (at < *count && !str_eq(out[at].name, e[n].key))
            at++;
        if (at == *count &&
            !describe_listener_key(d, e[n].key, STR_NULL, STR_NULL, &out[(*count)++]))
            return false;
    }
    return true;
}

static enum err describe_listener_keys(struct describer *d, struct config_described *out,
                                       int32_t *count)
{
    const struct config_listener_setting *first = d->c->store->listener_settings, *s;
    const struct config_entry *own = NULL;
    int32_t own_count = 0, before = *count;
    struct str scope;

    (void)image_config_entries(d->i, CONFIG_BROKER, str_from(d->self), &own, &own_count);
    for (s = first; s != NULL; s = s->next) {
        struct str dynamic = STR_NULL;
        bool has_own_line = false;

        /* The dynamic key may spell the listener's name differently. The first is in force. */
        for (int32_t n = own_count - 1; n >= 0; n--) {
            has_own_line |= str_eq_lit(own[n].key, s->name);
            dynamic = str_eq_nocase(own[n].key, s->name) ? own[n].value : dynamic;
        }
        if (!has_own_line && !describe_listener_key(d, str_from(s->name), dynamic,
                                                    str_from(s->value.text), &out[(*count)++]))
            return ERR_TOO_LARGE;
    }
    for (int32_t n = 0; n < own_count; n++) {
        if (config_listener_key_find(own[n].key, &scope) == NULL)
            continue;
        for (s = first; s != NULL && !str_eq_nocase(own[n].key, s->name);)
            s = s->next;
        if (!describe_listener_key(d, own[n].key, own[n].value,
                                   s != NULL ? str_from(s->value.text) : STR_NULL,
                                   &out[(*count)++]))
            return ERR_TOO_LARGE;
    }
    if (!describe_cluster_limits(d, out, before, count))
        return ERR_TOO_LARGE;
    if (*count > before)
        qsort(out, (size_t)*count, sizeof *out, by_name);
    return ERR_NONE;
}

static size_t broker_lines_max(const struct describer *d)
{
    const struct config_entry *own = NULL;
    int32_t own_count = 0, cluster_count = 0;

    (void)image_config_entries(d->i, CONFIG_BROKER, str_from(d->self), &own, &own_count);
    (void)image_config_entries(d->i, CONFIG_BROKER, STR_EMPTY, &own, &cluster_count);
    return (size_t)config_broker_key_count + (size_t)cluster_count +
           (size_t)d->c->store->unknown_count + (size_t)d->c->store->listener_setting_count +
           (size_t)own_count;
}

static enum err describe_broker(struct describer *d, struct config_described *out, int32_t *count)
{
    const struct config_store *s = d->c->store;
    int u = 0;

    for (int n = 0; n < config_broker_key_count; n++) {
        const struct config_key *k = &config_broker_keys[n];
        struct str v = config_value(d->c, d->i, k->name);
        struct str inherited = config_controller_inherited(d->c, d->i, k->name);

        for (; u < s->unknown_count && str_cmp(s->unknown[u].key, str_from(k->name)) < 0; u++)
            if (!describe_unknown(d, &s->unknown[u], &out[(*count)++]))
                return ERR_TOO_LARGE;
        d->count = 0;
        if (!str_is_null(inherited)) {
            v = inherited;
            add_synonym(d, k, v, CONFIG_SOURCE_STATIC_BROKER);
        }
        add_broker_synonyms(d, k->name);
        if (k->unlisted && d->count == 0)
            continue;
        if (strcmp(k->name, "default.replication.factor") == 0)
            v = replication_factor(d, v);
        if (strcmp(k->name, "inter.broker.protocol.version") == 0) {
            v = str_from(k->default_value);
            d->count = 0;
            add_synonym(d, k, v, CONFIG_SOURCE_DEFAULT);
        }
        if (!k->dynamic && d->count > 0 && d->synonyms[0].source < CONFIG_SOURCE_STATIC_BROKER &&
            may_be_dynamic(k))
            v = d->synonyms[0].value;
        if (!finish_entry(d, k, v, &out[(*count)++]))
            return ERR_TOO_LARGE;
        out[*count - 1].read_only =
            !may_be_dynamic(k) && (k->ours || !config_tls_key_is_dynamic(k));
    }
    for (; u < s->unknown_count; u++)
        if (!describe_unknown(d, &s->unknown[u], &out[(*count)++]))
            return ERR_TOO_LARGE;
    if (describe_other_stored(d, STR_EMPTY, out, count) != ERR_NONE ||
        describe_other_stored(d, str_from(d->self), out, count) != ERR_NONE)
        return ERR_TOO_LARGE;
    qsort(out, (size_t)*count, sizeof *out, by_name);
    return describe_listener_keys(d, out, count);
}

enum err config_describe_plain_topic(const struct config *c, const struct image *i, struct arena *a,
                                     struct config_described **out, int32_t *count)
{
    struct describer d = {.c = c, .i = i, .arena = a};

    node_name(c, d.self);
    *count = config_topic_key_count;
    *out = arena_array(a, (size_t)*count, sizeof **out);
    return *out != NULL ? describe_plain_topic(&d, *out) : ERR_TOO_LARGE;
}

enum err config_describe_new_topic(const struct config_entry *own, int32_t count,
                                   struct config_described *plain, struct arena *a,
                                   struct config_described **out)
{
    struct describer d = {.arena = a};
    size_t size = (size_t)config_topic_key_count * sizeof **out;

    *out = plain;
    if (count <= 0)
        return ERR_NONE;
    *out = arena_alloc(a, size);
    if (*out == NULL)
        return ERR_TOO_LARGE;
    memcpy(*out, plain, size);
    for (int32_t n = 0; n < count; n++)
        if (!describe_own(&d, &own[n], plain, *out))
            return ERR_TOO_LARGE;
    return ERR_NONE;
}

enum err config_describe_topic(const struct image *i, struct str name,
                               struct config_described *plain, struct arena *a,
                               struct config_described **out)
{
    const struct config_entry *own = NULL;
    int32_t count = 0;

    if (image_topic(i, name) == NULL)
        return ERR_NOT_FOUND;
    (void)image_config_entries(i, CONFIG_TOPIC, name, &own, &count);
    return config_describe_new_topic(own, count, plain, a, out);
}

enum err config_describe(const struct config *c, const struct image *i, enum config_resource type,
                         struct str name, struct arena *a, struct config_described **out,
                         int32_t *count)
{
    struct describer d = {.c = c, .i = i, .arena = a};

    if (type == CONFIG_TOPIC) {
        enum err err = config_describe_plain_topic(c, i, a, out, count);

        return err == ERR_NONE ? config_describe_topic(i, name, *out, a, out) : err;
    }
    *count = 0;
    node_name(c, d.self);
    if (type == CONFIG_BROKER && name.len > 0 && !str_eq_lit(name, d.self))
        return ERR_NOT_FOUND;

    size_t max = type == CONFIG_BROKER
                     ? broker_lines_max(&d)
                     : (size_t)MAX(config_metrics_key_count, config_group_key_count);

    *out = arena_array(a, max, sizeof **out);
    if (*out == NULL)
        return ERR_TOO_LARGE;
    switch (type) {
    case CONFIG_BROKER:
        return name.len > 0 ? describe_broker(&d, *out, count) : describe_cluster(&d, *out, count);
    case CONFIG_GROUP:
        return name.len > 0 ? describe_group(&d, name, *out, count) : ERR_INVALID_REQUEST;
    case CONFIG_CLIENT_METRICS:
        return name.len > 0 ? describe_metrics(&d, name, *out, count) : ERR_INVALID_REQUEST;
    default:
        return ERR_INVALID_REQUEST;
    }
}
