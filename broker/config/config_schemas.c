#include "broker/config/config_schemas.h"

#include "broker/config/config_keys.h"
#include "raft-meta/fsm/feature_levels.h"

#define CONTEXT_KEY "confluent.schema.validation.context.name"

struct part_keys {
    const char *is_on, *mode, *strategy;
};

static const struct part_keys KEY_KEYS = {"confluent.key.schema.validation",
                                          "key.schema.validation.mode",
                                          "confluent.key.subject.name.strategy"};
static const struct part_keys VALUE_KEYS = {"confluent.value.schema.validation",
                                            "value.schema.validation.mode",
                                            "confluent.value.subject.name.strategy"};

struct own_values {
    const struct config_entry *entries;
    int32_t count;
};

/* Returns the trimmed value, or null. If a request names a key twice, the last value counts. */
static struct str own_value(struct own_values own, const char *key)
{
    for (int32_t n = own.count - 1; n >= 0; n--) {
        if (str_eq(own.entries[n].key, str_from(key)))
            return config_trim(own.entries[n].value);
    }
    return STR_NULL;
}

static struct part_validation read_part(struct own_values own, const struct part_keys *keys)
{
    struct str mode = own_value(own, keys->mode), strategy = own_value(own, keys->strategy);
    struct part_validation part = {VALIDATION_OFF, SUBJECT_OF_TOPIC};

    if (str_eq_lit(mode, "full"))
        part.mode = VALIDATION_FULL;
    else if (!str_is_null(mode) || str_eq_nocase(own_value(own, keys->is_on), "true"))
        part.mode = VALIDATION_BY_ID;
    if (str_eq_lit(strategy, SUBJECT_STRATEGY_PACKAGE "RecordNameStrategy"))
        part.strategy = SUBJECT_OF_RECORD;
    else if (str_eq_lit(strategy, SUBJECT_STRATEGY_PACKAGE "TopicRecordNameStrategy"))
        part.strategy = SUBJECT_OF_TOPIC_AND_RECORD;
    return part;
}

/* Returns the null string if the value is not the name of a context. */
static struct str read_context(struct own_values own)
{
    struct str name = own_value(own, CONTEXT_KEY);

    if (str_is_null(name) || str_eq_lit(name, "default"))
        return SCHEMA_CONTEXT_DEFAULT;
    return schema_context_is_valid(name) ? name : STR_NULL;
}

void config_schema_validation(const struct image *i, struct str topic,
                              struct schema_validation *out)
{
    struct own_values own = {NULL, 0};

    if (i != NULL)
        (void)image_config_entries(i, CONFIG_TOPIC, topic, &own.entries, &own.count);

    struct str context = read_context(own);

    if (str_is_null(context))
        context = SCHEMA_CONTEXT_DEFAULT;
    out->key = read_part(own, &KEY_KEYS);
    out->value = read_part(own, &VALUE_KEYS);
    memcpy(out->context, context.ptr, (size_t)context.len);
    out->context[context.len] = '\0';
}

static bool has_conflict(struct own_values own, const struct part_keys *keys, struct errmsg *why)
{
    if (str_is_null(own_value(own, keys->mode)) ||
        !str_eq_nocase(own_value(own, keys->is_on), "false"))
        return false;
    errmsg_set(why, "%s turns validation on, but %s is false. Delete one of the two keys.",
               keys->mode, keys->is_on);
    return true;
}

/* Below the level, a node of an older release may lead the topic, and would not validate. */
static bool needs_higher_level(const struct image *i, struct own_values own, struct errmsg *why)
{
    const char *const keys[] = {KEY_KEYS.is_on,   KEY_KEYS.mode,   KEY_KEYS.strategy,
                                VALUE_KEYS.is_on, VALUE_KEYS.mode, VALUE_KEYS.strategy,
                                CONTEXT_KEY};

    for (size_t k = 0; k < ARRAY_COUNT(keys); k++) {
        if (str_is_null(own_value(own, keys[k])) ||
            image_feature(i, "fluxmq.version") >= SCHEMAS_LEVEL)
            continue;
        errmsg_set(why,
                   "%s needs fluxmq.version %d, and the cluster is at %d. Upgrade all nodes, and "
                   "then raise the feature level.",
                   keys[k], SCHEMAS_LEVEL, image_feature(i, "fluxmq.version"));
        return true;
    }
    return false;
}

enum err config_check_schema_validation(const struct image *i, const struct config_entry *entries,
                                        int32_t count, struct errmsg *why)
{
    struct own_values own = {entries, count};

    if (needs_higher_level(i, own, why) || has_conflict(own, &KEY_KEYS, why) ||
        has_conflict(own, &VALUE_KEYS, why))
        return ERR_INVALID_CONFIG;
    if (!str_is_null(read_context(own)))
        return ERR_NONE;
    errmsg_set(why,
               "Invalid value for configuration " CONTEXT_KEY ": it must be \"default\", or a dot "
               "followed by at most %d letters, digits, dots, hyphens and underscores.",
               SCHEMA_CONTEXT_BYTES_MAX - 1);
    return ERR_INVALID_CONFIG;
}
