#include "broker/links/round_shares.h"

#include "broker/config/config_keys.h"
#include "broker/share/dead_letter_rights.h"

#define TOPIC_KEY       "errors.deadletterqueue.topic.name"
#define COPY_KEY        "errors.deadletterqueue.copy.record.enable"
#define VALUE_BYTES_MAX 255 /* A topic's name is the longest valid value. */

struct change {
    const struct round_share_input *in;
    struct arena *arena;
    struct str group;
    struct config_op *ops;
    int32_t count;
    struct errmsg problem; /* the first one */
};

static bool has_prefix(const char *name, const char *prefix)
{
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

/* DEAD_LETTER_USER_KEY is not in the table, so it is never copied. */
struct str_array round_share_keys(struct arena *a)
{
    struct str_array keys = {ROUND_ARRAY(a, struct str, config_group_key_count), 0};

    for (int k = 0; k < config_group_key_count; k++) {
        const char *name = config_group_keys[k].name;

        if (has_prefix(name, "share.") || has_prefix(name, "errors.deadletterqueue."))
            keys.v[keys.n++] = str_from(name);
    }
    return keys;
}

/* The null string if the group does not set the key itself. */
static struct str source_value(const struct change *c, struct str key)
{
    const struct describe_configs_response_describe_configs_result *source = c->in->source;

    for (int32_t k = 0; k < source->configs.n; k++)
        if (str_eq(source->configs.v[k].name, key) &&
            source->configs.v[k].config_source == CONFIG_SOURCE_GROUP)
            return source->configs.v[k].value;
    return STR_NULL;
}

static void refuse(struct change *c, struct str key, const char *why)
{
    if (c->problem.text[0] == '\0')
        errmsg_set(&c->problem, "Its %.*s is not copied: %s", STR_ARG(key), why);
}

static void compare_key(struct change *c, struct str key)
{
    struct str value = source_value(c, key), old;
    const bool has_old = image_config_get(c->in->image, CONFIG_GROUP, c->group, key, &old);
    struct errmsg why = {"The value is too long, or is no text."};

    if (has_old && c->in->only_adds)
        return;
    if (str_is_null(value)) {
        if (has_old)
            c->ops[c->count++] =
                (struct config_op){.key = key, .value = STR_EMPTY, .op = CONFIG_OP_DELETE};
        return;
    }
    if (value.len > VALUE_BYTES_MAX ||
        (value.len > 0 && memchr(value.ptr, 0, (size_t)value.len) != NULL) ||
        config_check(config_resource_key_find(CONFIG_GROUP, key), value, &why) != ERR_NONE) {
        refuse(c, key, why.text);
        return;
    }
    value = config_canonical(CONFIG_GROUP, key, config_trim(value));
    if (!has_old || !str_eq(old, value))
        c->ops[c->count++] = (struct config_op){.key = key, .value = value, .op = CONFIG_OP_SET};
}

static bool is_accepted(const struct change *c, int32_t count, struct errmsg *why)
{
    return config_check_alter(c->in->config, c->in->image, CONFIG_GROUP, c->group, c->ops, count,
                              false, c->arena, why) == ERR_NONE;
}

/* Some keys must agree with each other, so the changes are first tried together. */
static void drop_refused(struct change *c)
{
    struct errmsg why;
    int32_t kept = 0;

    if (c->count == 0 || is_accepted(c, c->count, &why))
        return;
    for (int32_t k = 0; k < c->count; k++) {
        c->ops[kept] = c->ops[k];
        if (is_accepted(c, kept + 1, &why))
            kept++;
        else
            refuse(c, c->ops[kept].key, why.text);
    }
    c->count = kept;
}

/* SH9: no user of this cluster has been authorized for a route that the link sets or widens.
 * Returns whether the group then has such a route. */
static bool mark_dead_letters(struct change *c)
{
    const struct str user_key = STR_LIT(DEAD_LETTER_USER_KEY);
    struct str user = STR_NULL;
    bool has_topic = config_own_value(c->in->image, CONFIG_GROUP, c->group, TOPIC_KEY).len > 0;
    bool turns_on = false;

    for (const struct config_op *op = c->ops; op < c->ops + c->count; op++) {
        if (str_eq_lit(op->key, TOPIC_KEY))
            has_topic = op->value.len > 0;
        turns_on = turns_on || (str_eq_lit(op->key, TOPIC_KEY) && has_topic) ||
                   (str_eq_lit(op->key, COPY_KEY) && str_eq_lit(op->value, "true"));
    }

    const bool has_user = image_config_get(c->in->image, CONFIG_GROUP, c->group, user_key, &user);

    if (turns_on)
        c->ops[c->count++] = (struct config_op){
            .key = user_key, .value = STR_LIT(DEAD_LETTER_USER_LINK), .op = CONFIG_OP_SET};
    else if (has_user && !has_topic)
        c->ops[c->count++] =
            (struct config_op){.key = user_key, .value = STR_EMPTY, .op = CONFIG_OP_DELETE};
    return has_topic && (turns_on || (has_user && str_eq_lit(user, DEAD_LETTER_USER_LINK)));
}

static MetaSetConfigs__Resource *resource_of(const struct change *c)
{
    MetaSetConfigs__Resource *out = ROUND_ARRAY(c->arena, MetaSetConfigs__Resource, 1);

    meta_set_configs__resource__init(out);
    out->type = CONFIG_GROUP;
    out->name = round_text(c->arena, c->group);
    out->entries = ROUND_ARRAY(c->arena, MetaSetConfigs__Entry *, c->count);
    for (const struct config_op *op = c->ops; op < c->ops + c->count; op++) {
        MetaSetConfigs__Entry *e = ROUND_ARRAY(c->arena, MetaSetConfigs__Entry, 1);

        meta_set_configs__entry__init(e);
        e->key = round_text(c->arena, op->key);
        e->value = round_text(c->arena, op->value);
        e->op = op->op == CONFIG_OP_SET ? META_SET_CONFIGS__OP__SET : META_SET_CONFIGS__OP__DELETE;
        out->entries[out->n_entries++] = e;
    }
    return out;
}

MetaSetConfigs__Resource *round_share_plan_configs(const struct round_share_input *in,
                                                   struct arena *a, struct round_report *report)
{
    struct link_notes *notes = &report->view.share_groups_not_copied;
    struct change c = {.in = in, .arena = a, .group = in->source->resource_name};
    const enum err e = (enum err)in->source->error_code;

    if (e != ERR_NONE && in->only_adds) /* It may be no share group, or a deleted one. */
        return NULL;
    if (e != ERR_NONE) {
        round_report_note(
            report, notes, c.group, "The source has not returned its configs (%s).%s", err_name(e),
            e == ERR_GROUP_AUTHORIZATION_FAILED ? " The link's user needs DescribeConfigs on it."
                                                : "");
        return NULL;
    }

    const struct str_array keys = round_share_keys(a);

    c.ops = ROUND_ARRAY(a, struct config_op, keys.n + 1);
    for (int32_t k = 0; k < keys.n; k++)
        compare_key(&c, keys.v[k]);
    drop_refused(&c);

    const bool waits =
        mark_dead_letters(&c) && config_value(in->config, NULL, "authorizer.class.name").len > 0;
    const struct str topic = source_value(&c, STR_LIT(TOPIC_KEY));

    if (topic.len > 0 && image_topic(in->image, topic) == NULL && c.problem.text[0] == '\0')
        errmsg_set(&c.problem, "Its dead-letter topic does not exist here. Let --topics match it.");
    if (waits || c.problem.text[0] != '\0')
        round_report_note(report, notes, c.group, "%s%s%s",
                          waits ? "Its dead letters wait until a user of this cluster sets its "
                                  "errors.deadletterqueue.topic.name again."
                                : "",
                          waits && c.problem.text[0] != '\0' ? " " : "", c.problem.text);
    return c.count > 0 ? resource_of(&c) : NULL;
}
