#include "broker/handlers/cluster/dead_letter_configs.h"

#include "broker/config/config_keys.h"
#include "broker/network/authorize.h"
#include "broker/share/dead_letter_rights.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/share_table.h"

#define TOPIC_KEY "errors.deadletterqueue.topic.name"
#define COPY_KEY  "errors.deadletterqueue.copy.record.enable"

/* The value of a key after the change. */
struct setting {
    struct str value; /* empty if the group has none */
    bool is_changed;  /* the request sets or deletes it, perhaps to what it was */
};

static struct setting setting_of(struct request *r, struct str group, const struct config_op *ops,
                                 int32_t count, bool replace_all, const char *key)
{
    for (const struct config_op *op = ops; op < ops + count; op++) {
        if (!str_eq(op->key, str_from(key)))
            continue;
        return (struct setting){
            op->op == CONFIG_OP_DELETE
                ? STR_EMPTY
                : config_canonical(CONFIG_GROUP, op->key, config_trim(op->value)),
            true};
    }
    return (struct setting){
        replace_all ? STR_EMPTY : config_own_value(request_image(r), CONFIG_GROUP, group, key),
        replace_all};
}

/* The refusal names no topic, because the principal may not be allowed to know it. */
static enum err authorize_sources(struct request *r, struct str group, enum acl_operation operation,
                                  struct errmsg *why)
{
    const struct image *i = request_image(r);
    const struct share_table *t = image_shares(i);

    for (const struct share_image *s = share_table_next(t, group, NULL); s != NULL;
         s = share_table_next(t, group, &(struct topic_partition){s->place.topic, INT32_MAX})) {
        const struct topic_image *source = image_topic_by_id(i, &s->place.topic);

        if (source == NULL || authorize(r, operation, ACL_TOPIC, source->name) == ERR_NONE)
            continue;
        errmsg_set(why,
                   "The principal needs %s on every topic that the group reads, for dead letters "
                   "%s a copy.",
                   acl_operation_name(operation), operation == ACL_READ ? "with" : "without");
        return ERR_TOPIC_AUTHORIZATION_FAILED;
    }
    return ERR_NONE;
}

static enum err authorize_route(struct request *r, struct str group, struct str target, bool copies,
                                struct errmsg *why)
{
    if (target.len > 0 && authorize(r, ACL_WRITE, ACL_TOPIC, target) != ERR_NONE) {
        errmsg_set(why, "The principal needs Write on the group's dead-letter topic.");
        return ERR_TOPIC_AUTHORIZATION_FAILED;
    }
    return authorize_sources(r, group, copies ? ACL_READ : ACL_DESCRIBE, why);
}

enum err dead_letter_configs_admit(struct request *r, struct str group, struct config_op *ops,
                                   int32_t *count, bool replace_all, struct errmsg *why)
{
    const struct setting topic = setting_of(r, group, ops, *count, replace_all, TOPIC_KEY);
    const struct setting copy = setting_of(r, group, ops, *count, replace_all, COPY_KEY);
    const bool copies = str_eq_lit(copy.value, "true");
    const bool turns_on = (topic.is_changed && topic.value.len > 0) || (copy.is_changed && copies);
    struct config_op user = {
        .key = STR_LIT(DEAD_LETTER_USER_KEY), .op = CONFIG_OP_DELETE, .inherited = STR_EMPTY};

    /* Other unknown keys may be deleted. Without this one, the writes would not be checked. */
    for (int32_t k = 0; k < *count; k++) {
        if (str_eq(ops[k].key, user.key)) {
            errmsg_set(why, "Only the broker changes " DEAD_LETTER_USER_KEY ".");
            return ERR_INVALID_CONFIG;
        }
    }
    if (turns_on && authorize_is_enabled(r)) {
        const struct principal *p = r->principal;
        const enum err e = authorize_route(r, group, topic.value, copies, why);

        if (e != ERR_NONE)
            return e;
        user.op = CONFIG_OP_SET;
        user.value = p->group_count > 0
                         ? arena_printf(&r->arena, "%s\n%.*s\n%s", p->host.ptr,
                                        STR_ARG(p->group_list), p->user.ptr)
                         : arena_printf(&r->arena, "%s %s", p->host.ptr, p->user.ptr);
        if (str_is_null(user.value))
            return ERR_TOO_LARGE;
        if (strlen(p->user.ptr) != (size_t)p->user.len) {
            errmsg_set(why, "A user whose name has a zero byte cannot configure dead letters.");
            return ERR_INVALID_CONFIG;
        }
    }
    /* This node's image may be old, so only the request itself can show that no user is needed. */
    if ((turns_on || topic.is_changed) && (user.op == CONFIG_OP_SET || !replace_all) &&
        image_feature(request_image(r), "fluxmq.version") >= DEAD_LETTER_USER_LEVEL)
        ops[(*count)++] = user;
    return ERR_NONE;
}
