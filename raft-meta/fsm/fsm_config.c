/* raft-meta/fsm/fsm_config.c -- dynamic configs.
 *
 * Values of configs were checked by the front end that knows their types (broker/config). APPEND
 * and SUBTRACT are resolved here, where the value they start from cannot change meanwhile.
 */
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_tier_topic.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/mirror_configs.h"
#include "raft-meta/fsm/topic_policy.h"
#include "raft-meta/image/kept_table.h"

#include <stdlib.h>
#include <string.h>

#define CONFIG_NAME_MAX      255
#define CONFIG_KEY_BYTES_MAX 255
#define CONFIG_VALUE_MAX     32767 /* Kafka's; it has no longer short strings */

static bool resource_exists(const struct fsm_step *s, const MetaSetConfigs__Resource *r,
                            MetaItemOutcome *item)
{
    struct str name = proto_view(r->name);
    int32_t node;

    if (name.len > (r->type == CONFIG_QUOTA ? CONFIG_QUOTA_NAME_MAX : CONFIG_NAME_MAX)) {
        item_set(item, ERR_INVALID_REQUEST, "The resource name is too long.");
        return false;
    }
    switch (r->type) {
    case CONFIG_TOPIC:
        if (image_topic(s->after, name) != NULL)
            return true;
        item_set(item, ERR_UNKNOWN_TOPIC_OR_PARTITION, "The topic '%.*s' does not exist.",
                 STR_ARG(name));
        return false;
    case CONFIG_BROKER:
        if (name.len == 0)
            return true;
        if (parse_int32(name, &node) && image_broker(s->after, node) != NULL)
            return true;
        item_set(item, ERR_BROKER_ID_NOT_REGISTERED, "No broker with id %.*s found.",
                 STR_ARG(name));
        return false;
    case CONFIG_CLIENT_METRICS:
    case CONFIG_GROUP:
    case CONFIG_QUOTA:
        return true;
    default:
        item_set(item, ERR_INVALID_REQUEST, "Unsupported resource type %d.", r->type);
        return false;
    }
}

/* One comma-separated element, spaces kept as Kafka keeps them; false at the end. */
static bool next_part(struct str *rest, struct str *part)
{
    const char *comma;

    if (rest->len < 0)
        return false;
    comma = rest->len > 0 ? memchr(rest->ptr, ',', (size_t)rest->len) : NULL;
    if (comma == NULL) {
        *part = *rest;
        *rest = STR_NULL;
    } else {
        *part = (struct str){rest->ptr, (int32_t)(comma - rest->ptr)};
        *rest = (struct str){comma + 1, (int32_t)(rest->ptr + rest->len - comma - 1)};
    }
    return true;
}

static bool list_holds(struct str list, struct str part)
{
    struct str at;

    if (list.len == 0)
        return false;
    while (next_part(&list, &at)) {
        if (str_eq(at, part))
            return true;
    }
    return false;
}

/* Appends ",part" (or "part" to an empty list); the buffer has room for it. */
static void list_push(char *buffer, int32_t *size, struct str part)
{
    if (*size > 0)
        buffer[(*size)++] = ',';
    if (part.len > 0)
        memcpy(buffer + *size, part.ptr, (size_t)part.len);
    *size += MAX(part.len, 0);
}

/* The list `from` with the parts of `change` appended or taken out; malloc'ed. */
static struct str list_change(struct str from, struct str change, bool append)
{
    char *buffer = xmalloc((size_t)from.len + (size_t)change.len + 3);
    int32_t size = 0;
    struct str rest = from, part;

    if (append) {
        if (from.len > 0)
            list_push(buffer, &size, from);
        for (rest = change; next_part(&rest, &part);) {
            if (part.len > 0 && !list_holds((struct str){buffer, size}, part))
                list_push(buffer, &size, part);
        }
    } else {
        while (from.len > 0 && next_part(&rest, &part)) {
            if (!list_holds(change, part))
                list_push(buffer, &size, part);
        }
    }
    return (struct str){buffer, size};
}

/* ELR is sound only when all replicas of a topic are judged by one value [H6], so the value is the
 * topic's or the cluster's: a single broker has none, and the cluster always has one (KIP-966). */
static bool min_isr_rule_broken(const MetaSetConfigs__Resource *r, struct str key, bool removes,
                                MetaItemOutcome *item)
{
    if (r->type != CONFIG_BROKER || !str_eq_lit(key, MIN_INSYNC_REPLICAS))
        return false;
    if (proto_view(r->name).len > 0 && !removes) {
        item_set(item, ERR_INVALID_CONFIG,
                 "Broker-level min.insync.replicas cannot be altered while ELR is enabled.");
        return true;
    }
    if (proto_view(r->name).len == 0 && removes) {
        item_set(item, ERR_INVALID_CONFIG,
                 "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.");
        return true;
    }
    return false;
}

static bool check_entry(const MetaSetConfigs__Resource *r, const MetaSetConfigs__Entry *e,
                        MetaItemOutcome *item)
{
    struct str key = proto_view(e->key), value = proto_view(e->value);

    if (key.len == 0 || key.len > CONFIG_KEY_BYTES_MAX) {
        item_set(item, ERR_INVALID_CONFIG, "The name of a config is empty or too long.");
        return false;
    }
    if (value.len > CONFIG_VALUE_MAX || proto_view(e->default_value).len > CONFIG_VALUE_MAX) {
        item_set(item, ERR_INVALID_CONFIG,
                 "The configuration value cannot be added because it exceeds the maximum value "
                 "size of %d bytes.",
                 CONFIG_VALUE_MAX);
        return false;
    }
    if (e->op < META_SET_CONFIGS__OP__SET || e->op > META_SET_CONFIGS__OP__SUBTRACT) {
        item_set(item, ERR_INVALID_REQUEST, "Unknown operation.");
        return false;
    }
    return !min_isr_rule_broken(r, key, e->op == META_SET_CONFIGS__OP__DELETE, item);
}

static bool apply_entry(struct image *i, const MetaSetConfigs__Resource *r,
                        const MetaSetConfigs__Entry *e, MetaItemOutcome *item)
{
    enum config_resource type = (enum config_resource)r->type;
    struct str name = proto_view(r->name), key = proto_view(e->key), value = proto_view(e->value);
    struct str from, list;

    switch (e->op) {
    case META_SET_CONFIGS__OP__DELETE:
        (void)image_remove_config(i, type, name, key);
        return true;
    case META_SET_CONFIGS__OP__APPEND:
    case META_SET_CONFIGS__OP__SUBTRACT:
        if (!image_config_get(i, type, name, key, &from))
            from = proto_view(e->default_value);
        list = list_change(from, value, e->op == META_SET_CONFIGS__OP__APPEND);
        if (list.len > CONFIG_VALUE_MAX) {
            free((char *)(uintptr_t)list.ptr);
            item_set(item, ERR_INVALID_CONFIG,
                     "The configuration value cannot be added because it exceeds the maximum "
                     "value size of %d bytes.",
                     CONFIG_VALUE_MAX);
            return false;
        }
        image_put_config(i, type, name, key, list);
        free((char *)(uintptr_t)list.ptr);
        return true;
    default:
        image_put_config(i, type, name, key, value);
        return true;
    }
}

/* Legacy AlterConfigs: what the request does not name goes back to its default. The cluster's min
 * ISR, its topic policy, its time to undo a deletion and the nodes in maintenance stay. */
static void remove_unnamed(struct image *i, const MetaSetConfigs__Resource *r)
{
    enum config_resource type = (enum config_resource)r->type;
    struct str name = proto_view(r->name);
    const struct config_entry *entries;
    int32_t count;

    if (!image_config_entries(i, type, name, &entries, &count))
        return;
    for (int32_t k = count - 1; k >= 0; k--) {
        bool named =
            type == CONFIG_BROKER && name.len == 0 &&
            (str_eq_lit(entries[k].key, MIN_INSYNC_REPLICAS) ||
             topic_policy_has_key(entries[k].key) ||
             (str_eq_lit(entries[k].key, KEPT_RETENTION_KEY) &&
              image_feature(i, "fluxmq.version") >= KEPT_TOPICS_LEVEL) ||
             (str_eq_lit(entries[k].key, MAINTENANCE_KEY) && maintenance_nodes(i).len > 0));

        for (size_t e = 0; !named && e < r->n_entries; e++)
            named = str_eq(proto_view(r->entries[e]->key), entries[k].key);
        if (named)
            continue;
        (void)image_remove_config(i, type, name, entries[k].key);
        if (!image_config_entries(i, type, name, &entries, &count))
            return;
    }
}

static bool fits_budget(const struct image *before, const struct image *after,
                        enum config_resource type)
{
    if (usage_total(image_usage(after)) <= usage_total(image_usage(before)))
        return true;
    return budget_allows(
        after, usage_config_is_of_clients(type) ? BUDGET_NEW_CLIENT_STATE : BUDGET_TOPICS, 0);
}

static void set_resource(struct fsm_step *s, const MetaSetConfigs__Resource *r,
                         MetaItemOutcome *item)
{
    struct str name = proto_view(r->name);
    const struct config_entry *before, *entries;
    struct image *scratch;
    bool min_isr = r->replace_all, maintenance, stops_healing, changes_tiering = false;
    struct errmsg why;
    int32_t count;

    item->resource_type = r->type;
    proto_set_str(&item->name, name);
    if (!resource_exists(s, r, item) || !fsm_link_admits_configs(s, r, item))
        return;
    for (size_t e = 0; e < r->n_entries; e++) {
        if (!check_entry(r, r->entries[e], item))
            return;
    }
    if (s->link == NULL && image_feature(s->after, "fluxmq.version") >= SAFE_LINKS_LEVEL &&
        !mirror_configs_admit(s->after, r, &why)) {
        item_set(item, ERR_POLICY_VIOLATION, "%s", why.text);
        return;
    }
    /* All entries of a resource or none: tried on a copy, which costs no more than the change. */
    scratch = image_edit(s->after);
    (void)image_config_entries(s->after, (enum config_resource)r->type, name, &before, &count);
    if (r->replace_all)
        remove_unnamed(scratch, r);
    for (size_t e = 0; e < r->n_entries; e++) {
        if (!apply_entry(scratch, r, r->entries[e], item))
            goto fail;
        min_isr = min_isr || str_eq_lit(proto_view(r->entries[e]->key), MIN_INSYNC_REPLICAS);
    }
    if (!maintenance_admit(s->after, scratch, &why)) {
        item_set(item, ERR_INVALID_CONFIG, "%s", why.text);
        goto fail;
    }
    if (s->link == NULL && !topic_policy_admits_configs(
                               s->after, scratch, (enum config_resource)r->type, name, &why)) {
        item_set(item, ERR_POLICY_VIOLATION, "%s", why.text);
        goto fail;
    }
    if (r->type == CONFIG_TOPIC &&
        !fsm_tier_follow_configs(s, scratch, name, &changes_tiering, item))
        goto fail;
    maintenance = !str_eq(maintenance_nodes(s->after), maintenance_nodes(scratch));
    stops_healing = healing_is_stopped(s->after, scratch);
    (void)image_config_entries(scratch, (enum config_resource)r->type, name, &entries, &count);
    if (count > CONFIG_ENTRIES_MAX) {
        item_set(item, ERR_INVALID_CONFIG, "The resource has too many configs.");
        goto fail;
    }
    if (!fits_budget(s->after, scratch, (enum config_resource)r->type)) {
        item_set(item, ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
        goto fail;
    }
    if (entries != before) /* what has not changed is shared */
        step_config_changed(s, (enum config_resource)r->type, name);
    image_unref(s->after);
    s->after = scratch;
    if (changes_tiering)
        step_topic_changed(s, &image_topic(s->after, name)->id);
    if (stops_healing || maintenance)
        reassign_stop_healing(s, STR_NULL, stops_healing);
    if (r->type == CONFIG_TOPIC && healing_is_pinned(s->after, name))
        reassign_stop_healing(s, name, true);
    if (maintenance)
        partitions_follow_ranks(s);
    if (!min_isr)
        return;
    if (r->type == CONFIG_TOPIC) {
        topic_recompute_min_isr(s, name);
    } else if (r->type == CONFIG_BROKER && name.len == 0) {
        for (const struct topic_image *t = image_topic_next(s->after, STR_NULL); t != NULL;) {
            struct uuid id = t->id;

            topic_recompute_min_isr(s, t->name);
            t = image_topic_next(s->after, image_topic_by_id(s->after, &id)->name);
        }
    }
    return;

fail:
    image_unref(scratch);
}

MetaOutcome *fsm_set_configs(struct fsm_step *s, const MetaSetConfigs *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    outcome_set_items(o, c->n_resources);
    for (size_t i = 0; i < c->n_resources; i++)
        set_resource(s, c->resources[i], o->items[i]);
    return o;
}
