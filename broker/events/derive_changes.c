/* broker/events/derive_changes.c -- topics, configs, quotas, ACLs, users and feature levels. */
#include "broker/events/derive_internal.h"

#include <strings.h>

#include "broker/config/config.h"
#include "broker/security/quota_entity.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_acl.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/maintenance.h"
#include "raft-meta/image/acl_table.h"
#include "raft-meta/image/kept_table.h"

#define SHOWN_VALUE_BYTES_MAX 120

static void derive_topic(struct derivation *d, const struct topic_change *t)
{
    const struct topic_image *topic = t->after != NULL ? t->after : t->before;
    int32_t count = topic->partition_count;

    if (t->before != NULL && t->after != NULL && t->before->partition_count == count)
        return;

    struct sentence s = {0};
    const struct topic_origin *origin = kept_table_origin(image_kept(d->after), &t->id);
    struct event e = event_of_topic(EVENT_TOPIC_CREATED, topic->name, count);
    char id[UUID_TEXT_SIZE];

    uuid_format(&t->id, id);
    sentence_add(&s, "topic %.*s ", STR_ARG(topic->name));
    if (t->after == NULL) {
        e.kind = EVENT_TOPIC_DELETED;
        sentence_add(&s, "was deleted with its %d partition%s; its id was %s", count,
                     words_plural(count), id);
        if (kept_table_topic(image_kept(d->after), &t->id) != NULL)
            sentence_add(&s, "; `fluxmq topic restore` can bring it back");
    } else if (t->before == NULL) {
        sentence_add(&s, "was created with %d partition%s, replication factor %d and id %s", count,
                     words_plural(count), topic_partition(topic, 0)->replica_count, id);
        if (origin != NULL) /* page.c may hide the name, so it comes last */
            sentence_add(&s, ", from %sthe %s of topic %.*s", origin->is_copy ? "a copy of " : "",
                         origin->is_range ? "deleted records" : "kept replicas",
                         STR_ARG(origin->source_name));
    } else {
        e.kind = EVENT_PARTITIONS_ADDED;
        e.partition_count -= t->before->partition_count;
        sentence_add(&s, "grew from %d to %d partitions", t->before->partition_count, count);
    }
    derive_emit(d, e, &s);
}

/* ---- deleted topics that a limit erases (KP7) ---- */

static void derive_erasure(struct derivation *d, struct str name, const struct uuid *topic_id,
                           int32_t partition_count, enum kept_contents contents)
{
    struct sentence s = {0};
    char id[UUID_TEXT_SIZE];

    uuid_format(topic_id, id);
    sentence_add(&s,
                 "the deleted topic %.*s with id %s cannot be restored, because the cluster has "
                 "reached its limit of kept topics; %s",
                 STR_ARG(name), id,
                 contents == KEPT_HAS_RECORDS ? "its records are erased"
                 : contents == KEPT_EMPTIED
                     ? "it was empty, but any kept records of earlier deletions are erased"
                     : "it may have had records");
    derive_emit(d, event_of_topic(EVENT_DELETED_TOPIC_ERASED, name, partition_count), &s);
}

/* One command can report a topic's contents and erase it, so the earlier image lacks them. */
static enum kept_contents contents_with_report(const struct derivation *d,
                                               const struct kept_topic *t)
{
    return d->command->body_case == META_COMMAND__BODY_MEASURE_KEPT
               ? fsm_kept_contents_after(t, d->command->measure_kept)
               : t->contents;
}

static void derive_erasures(struct derivation *d)
{
    const struct kept_table *before = image_kept(d->before), *after = image_kept(d->after);

    for (const struct kept_topic *t = kept_table_topic_next(before, NULL); t != NULL;
         t = kept_table_topic_next(before, &t->id)) {
        if (kept_table_topic(after, &t->id) != NULL ||
            image_topic_by_id(d->after, &t->restored_as) != NULL)
            continue;

        enum kept_contents contents = contents_with_report(d, t);

        if (contents != KEPT_NEVER_WRITTEN)
            derive_erasure(d, t->name, &t->id, t->partition_count, contents);
    }
}

/* A limit may also keep a topic from being kept at all. */
static void derive_erasures_of_deletion(struct derivation *d)
{
    int32_t expected_count = pmap_count(&image_kept(d->before)->topics);

    for (int32_t i = 0; i < d->delta->topic_count; i++) {
        const struct topic_image *t = d->delta->topics[i].before;

        if (t == NULL || d->delta->topics[i].after != NULL)
            continue;
        if (kept_table_topic(image_kept(d->after), &t->id) != NULL)
            expected_count++;
        else if (t->partition_count > KEPT_PARTITIONS_MAX ||
                 fsm_kept_obstacle(d->before, t) == NULL)
            derive_erasure(d, t->name, &t->id, t->partition_count, KEPT_CONTENTS_UNKNOWN);
    }
    if (pmap_count(&image_kept(d->after)->topics) < expected_count)
        derive_erasures(d);
}

/* ---- configs ---- */

static void add_value(struct sentence *s, struct str value)
{
    struct str shown = utf8_prefix(value, SHOWN_VALUE_BYTES_MAX);

    sentence_add(s, "%.*s%s", STR_ARG(shown), shown.len < value.len ? "..." : "");
}

static bool value_has(struct str value, const char *part)
{
    int32_t size = (int32_t)strlen(part);

    for (int32_t i = 0; i + size <= value.len; i++) {
        if (strncasecmp(value.ptr + i, part, (size_t)size) == 0)
            return true;
    }
    return false;
}

static bool may_hold_login(struct str value)
{
    return value_has(value, "password=") ||
           (value_has(value, "://") && (value_has(value, "@") || value_has(value, "?")));
}

/* A value is shown only if its key is known to hold no secret (EJ6). Returns whether it added. */
static bool add_key(struct sentence *s, const struct derivation *d, const struct config_change *c,
                    struct str key, bool is_first)
{
    const struct config_key *k = config_resource_key_find(c->type, key);
    bool is_public =
        c->type == CONFIG_QUOTA || (k != NULL && !k->sensitive && k->type != CONFIG_TYPE_PASSWORD);
    struct str was = STR_NULL, value = STR_NULL;
    bool had = image_config_get(d->before, c->type, c->name, key, &was);
    bool has = image_config_get(d->after, c->type, c->name, key, &value);

    if ((had && has && str_eq(was, value)) ||
        (c->type == CONFIG_BROKER && c->name.len <= 0 && str_eq_lit(key, MAINTENANCE_KEY)))
        return false;
    is_public = is_public && !may_hold_login(value) && !may_hold_login(was);
    sentence_add(s, "%s", is_first ? ": " : "; ");
    add_value(s, key);
    sentence_add(s, "%s", has ? "=" : " removed");
    if (has)
        add_value(s, is_public ? value : STR_LIT("[hidden]"));
    if (had && is_public) {
        sentence_add(s, " (was ");
        add_value(s, was);
        sentence_add(s, ")");
    }
    return true;
}

static void add_quota_entity(struct sentence *s, struct str name)
{
    struct quota_entity entity;

    if (!quota_entity_decode(name, &entity))
        return;
    for (int p = 0; p < QUOTA_PARTS; p++) {
        if (!entity.has[p])
            continue;
        sentence_add(s, " %s=", quota_part_names[p]);
        add_value(s, str_is_null(entity.name[p]) ? STR_LIT("<default>") : entity.name[p]);
    }
}

static struct event begin_config_event(const struct config_change *c, struct sentence *s)
{
    struct event e = {
        .kind = EVENT_CONFIG_CHANGED, .scope = EVENT_SCOPE_CLUSTER_CONFIG, .node = -1};

    if (c->type == CONFIG_QUOTA) {
        e.kind = EVENT_QUOTA_CHANGED;
        sentence_add(s, "the quotas of");
        add_quota_entity(s, c->name);
    } else if (c->type == CONFIG_TOPIC || c->type == CONFIG_GROUP) {
        e.topic_count = c->type == CONFIG_TOPIC;
        e.scope = e.topic_count > 0 ? EVENT_SCOPE_TOPIC_CONFIG : EVENT_SCOPE_GROUP_CONFIG;
        e.name = c->name;
        sentence_add(s, "the config of %s %.*s", e.topic_count > 0 ? "topic" : "group",
                     STR_ARG(c->name));
    } else if (c->type == CONFIG_CLIENT_METRICS) {
        sentence_add(s, "the client metrics subscription %.*s", STR_ARG(c->name));
    } else if (parse_int32(c->name, &e.node)) {
        sentence_add(s, "the config of node %d", e.node);
    } else {
        sentence_add(s, "the config of the cluster");
    }
    sentence_add(s, " changed");
    return e;
}

static void derive_config(struct derivation *d, const struct config_change *c)
{
    const struct config_entry *entries;
    struct sentence s = {0};
    struct event e = begin_config_event(c, &s);
    int32_t count, changed = 0;
    struct str ignored;

    if (c->type == CONFIG_TOPIC && image_topic(d->after, c->name) == NULL)
        return;
    if (image_config_entries(d->after, c->type, c->name, &entries, &count)) {
        for (int32_t i = 0; i < count; i++)
            changed += add_key(&s, d, c, entries[i].key, changed == 0);
    }
    if (image_config_entries(d->before, c->type, c->name, &entries, &count)) {
        for (int32_t i = 0; i < count; i++) {
            if (!image_config_get(d->after, c->type, c->name, entries[i].key, &ignored))
                changed += add_key(&s, d, c, entries[i].key, changed == 0);
        }
    }
    if (changed > 0)
        derive_emit(d, e, &s);
}

/* ---- security and features ---- */

/* Describe on the cluster is also the right to list the ACLs, with the names in them. */
static void derive_acl(struct derivation *d, const MetaAcl *m)
{
    struct acl a = acl_from_proto(m);
    struct errmsg ignored;

    if (acl_check(&a, &ignored) != ERR_NONE)
        return;

    bool exists = acl_table_has(image_acls(d->after), &a);
    struct sentence s = {0};

    if (exists == acl_table_has(image_acls(d->before), &a))
        return;
    sentence_add(&s, "an ACL was %s: %s %s for %.*s from host %.*s on %s %.*s (%s)",
                 exists ? "created" : "deleted", acl_permission_name(a.permission),
                 acl_operation_name(a.operation), STR_ARG(a.principal), STR_ARG(a.host),
                 acl_resource_name(a.resource), STR_ARG(a.name), acl_pattern_name(a.pattern));
    derive_emit(
        d, (struct event){.kind = exists ? EVENT_ACL_CREATED : EVENT_ACL_DELETED, .node = -1}, &s);
}

static void derive_user(struct derivation *d, const MetaAlterUsers__Change *c)
{
    struct sentence s = {0};

    sentence_add(&s, "the SCRAM-SHA-%d credential of user %s was %s", c->mechanism == 1 ? 256 : 512,
                 c->user, c->remove ? "deleted" : "set");
    derive_emit(
        d, (struct event){.kind = EVENT_USER_CHANGED, .node = -1, .name = str_from(c->user)}, &s);
}

static void derive_feature(struct derivation *d, const char *name)
{
    int was = image_feature(d->before, name), level = image_feature(d->after, name);
    struct sentence s = {0};

    sentence_add(&s, "feature %s went from level %d to %d", name, was, level);
    if (was != level)
        derive_emit(
            d, (struct event){.kind = EVENT_FEATURE_CHANGED, .node = -1, .name = str_from(name)},
            &s);
}

void derive_changes(struct derivation *d)
{
    const MetaCommand *c = d->command;

    for (int32_t i = 0; i < d->delta->topic_count; i++)
        derive_topic(d, &d->delta->topics[i]);
    for (int32_t i = 0; i < d->delta->config_count; i++)
        derive_config(d, &d->delta->configs[i]);
    if (c->body_case == META_COMMAND__BODY_DELETE_TOPICS) {
        if (c->delete_topics->keep_ms > 0 && !c->delete_topics->purges)
            derive_erasures_of_deletion(d);
    } else if (c->body_case == META_COMMAND__BODY_MEASURE_KEPT) {
        derive_erasures(d);
    } else if (c->body_case == META_COMMAND__BODY_CREATE_ACLS) {
        for (size_t i = 0; i < c->create_acls->n_acls; i++)
            derive_acl(d, c->create_acls->acls[i]);
    } else if (c->body_case == META_COMMAND__BODY_DELETE_ACLS) {
        for (size_t i = 0; i < d->outcome->n_items; i++) {
            for (size_t k = 0; k < d->outcome->items[i]->n_acls; k++)
                derive_acl(d, d->outcome->items[i]->acls[k]);
        }
    } else if (c->body_case == META_COMMAND__BODY_ALTER_USERS) {
        for (size_t i = 0; i < d->outcome->n_items; i++) {
            if (d->outcome->items[i]->error == ERR_NONE)
                derive_user(d, c->alter_users->changes[i]);
        }
    } else if (c->body_case == META_COMMAND__BODY_UPDATE_FEATURES) {
        for (size_t i = 0; i < c->update_features->n_updates; i++)
            derive_feature(d, c->update_features->updates[i]->name);
    }
}
