/* broker/links/round_configs.c -- the topic configs that a link copies (Y10). */
#include "broker/config/config.h"
#include "broker/config/config_share.h"
#include "broker/links/round_topics.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/fsm/mirror_configs.h"

#define VALUE_BYTES_MAX 64
#define PERIOD_MS_MIN   500

_Static_assert(ROUND_CONFIGS_MAX == MIRROR_CONFIG_COUNT, "a round copies all of these configs");

#define MIN_ISR_KEY      "min.insync.replicas"
#define DEAD_LETTERS_KEY "errors.deadletterqueue.group.enable"
/* Before Kafka 3.6, this key limits timestamps in both directions. */
#define OLD_TIMESTAMP_KEY "message.timestamp.difference.max.ms"

struct str_array round_config_keys(struct arena *a)
{
    struct str_array keys = {ROUND_ARRAY(a, struct str, ROUND_CONFIGS_MAX + 3), 0};

    for (int k = 0; k < ROUND_CONFIGS_MAX; k++)
        keys.v[keys.n++] = str_from(mirror_config_keys[k]);
    keys.v[keys.n++] = STR_LIT(MIN_ISR_KEY);
    keys.v[keys.n++] = STR_LIT(OLD_TIMESTAMP_KEY);
    keys.v[keys.n++] = STR_LIT(DEAD_LETTERS_KEY);
    return keys;
}

static struct str value_of(const struct describe_configs_response_describe_configs_result *in,
                           const char *key)
{
    for (int32_t k = 0; k < in->configs.n; k++)
        if (str_eq_lit(in->configs.v[k].name, key))
            return in->configs.v[k].value;
    return STR_NULL;
}

/* Adds the entry if this cluster accepts it beside the earlier ones. */
static void add_config(struct round_topics *l, struct round_topic *t, const struct image *i,
                       struct str key, struct str value)
{
    struct errmsg why = {"The value is too long, or is no text."};
    struct config_entry *e = &t->configs[t->config_count];
    bool is_pair = t->config_count > 0 && str_eq_lit(key, "min.compaction.lag.ms");

    *e = (struct config_entry){key, value};
    if (value.len <= VALUE_BYTES_MAX && memchr(value.ptr, 0, (size_t)value.len) == NULL &&
        config_check_topic(i, is_pair ? e - 1 : e, is_pair ? 2 : 1, &why) == ERR_NONE) {
        e->value = str_from(round_text(&l->arena, config_canonical(CONFIG_TOPIC, key, value)));
        t->config_count++;
    } else {
        round_topic_set_note(l, t, "%s%s%s is not copied: %s", t->memory.note.ptr,
                             t->memory.note.len > 0 ? " " : "", key.ptr, why.text);
    }
}

void round_topic_take_configs(struct round_topics *l, struct round_topic *t, const struct image *i,
                              const struct describe_configs_response_describe_configs_result *in)
{
    if (in->error_code == ERR_TOPIC_AUTHORIZATION_FAILED) {
        round_topic_set_note(l, t, "The link's user needs DescribeConfigs on the source's topic.");
        return;
    }
    if (in->error_code != 0 || str_is_null(value_of(in, "cleanup.policy"))) {
        round_topic_set_note(l, t, "The source has not returned the topic's configs (%s).",
                             err_name((enum err)in->error_code));
        return;
    }
    t->has_configs = true;
    t->memory.note = STR_EMPTY;
    t->configs = ROUND_ARRAY(&l->arena, struct config_entry, ROUND_CONFIGS_MAX + 1);
    for (int k = 0; k < ROUND_CONFIGS_MAX; k++) {
        struct str value = value_of(in, mirror_config_keys[k]);

        if (str_is_null(value) && strstr(mirror_config_keys[k], ".max.ms") != NULL)
            value = value_of(in, OLD_TIMESTAMP_KEY);
        if (!str_is_null(value))
            add_config(l, t, i, str_from(mirror_config_keys[k]), value);
    }
    /* Y22: copied share groups need their dead-letter topics. Other mirrors do not get the key. */
    const struct str accepts = value_of(in, DEAD_LETTERS_KEY);

    if (link_copies_shares(i) && !str_is_null(accepts) &&
        (str_eq_lit(accepts, "true") || config_accepts_dead_letters(i, t->name)))
        add_config(l, t, i, STR_LIT(DEAD_LETTERS_KEY), accepts);
    if (!parse_int32(value_of(in, MIN_ISR_KEY), &t->source_min_isr))
        t->source_min_isr = 1;
}

int64_t round_topic_caught_up_period_ms(const struct round_topic *t, const struct image *i)
{
    struct str policy, retention;
    int64_t retention_ms = 0;

    if (image_config_get(i, CONFIG_TOPIC, t->name, STR_LIT("cleanup.policy"), &policy) &&
        !str_eq_lit(policy, "delete") &&
        image_config_get(i, CONFIG_TOPIC, t->name, STR_LIT("delete.retention.ms"), &retention) &&
        parse_int64(retention, &retention_ms))
        return MAX(retention_ms / 4, (int64_t)PERIOD_MS_MIN);
    return INT64_MAX;
}
