/* broker/commands/link/link_check_topics.c -- the checks of the topics' names, rights and configs.
 */
#include "broker/commands/link/link_check_internal.h"

#include <stdlib.h>

#include "broker/client/configs.h"
#include "broker/client/links.h"
#include "broker/config/config.h"
#include "broker/links/round_topics.h"
#include "raft-meta/fsm/fsm.h"

#define TOPICS_PER_REQUEST  200
#define TOMBSTONE_MS_SHORT  600000
#define CONFIG_OF_THE_TOPIC 1 /* Kafka's number for the source of a value */

static int by_name(const void *left, const void *right)
{
    const struct checked_topic *x = left, *y = right;

    return str_cmp(x->listed->name, y->listed->name);
}

struct checked_topic *link_check_topic(const struct link_check *c, struct str name)
{
    const struct metadata_response_metadata_response_topic listed = {.name = name};

    return bsearch(&(struct checked_topic){.listed = &listed}, c->topics, (size_t)c->topic_count,
                   sizeof *c->topics, by_name);
}

/* ---- names ---- */

/* Two names collide if they differ only in '.' and '_'. */
static const char *collision_key(struct admin *a, struct str name)
{
    char *key = admin_alloc(a, (size_t)MAX(name.len, 0) + 1, 1);

    for (int32_t i = 0; i < name.len; i++)
        key[i] = (char)(name.ptr[i] == '.' ? '_' : name.ptr[i]);
    return key;
}

static bool is_mirrored(const struct peer_link_result *mirrors,
                        const struct metadata_response_metadata_response_topic *t)
{
    for (int32_t i = 0; i < mirrors->links.n; i++) {
        const struct peer_link_result_peer_mirror *m =
            links_find_mirror(&mirrors->links.v[i], t->name);

        if (m != NULL && uuid_eq(&m->source_topic_id, &t->topic_id))
            return true;
    }
    return false;
}

/* `taken` maps the collision keys of this cluster's topics to their names. */
static bool has_free_name(struct link_check *c, const json_t *taken,
                          const struct peer_link_result *mirrors,
                          const struct metadata_response_metadata_response_topic *t)
{
    const char *holder = json_string_value(json_object_get(taken, collision_key(c->here, t->name)));

    if (holder == NULL)
        return true;
    if (!str_eq_lit(t->name, holder))
        link_check_add(c, CHECK_BLOCKING, "name_collides",
                       admin_printf(c->here, "%.*s (%s)", STR_ARG(t->name), holder),
                       "These names differ only in '.' and '_' from a topic of this cluster, so "
                       "they get no mirror. Delete the topic here, or leave the name out of "
                       "--topics.");
    else if (is_mirrored(mirrors, t))
        link_check_add(c, CHECK_NOTE, "mirrored", t->name,
                       "A link of this cluster has already copied or still copies these topics.");
    else
        link_check_add(c, CHECK_BLOCKING, "name_exists", t->name,
                       "These topics exist in this cluster, so they get no mirror. Delete them "
                       "here, or leave them out of --topics.");
    return false;
}

static bool can_be_mirrored(struct link_check *c,
                            const struct metadata_response_metadata_response_topic *t)
{
    struct errmsg ignored;

    if (link_topic_is_internal(t->name))
        link_check_add(c, CHECK_NOTE, "internal", t->name,
                       "These topics hold the state of the source or of its tools, so a link never "
                       "mirrors them.");
    else if (topic_name_is_bad(t->name, &ignored))
        link_check_add(c, CHECK_BLOCKING, "name_invalid", t->name,
                       "These names are not valid in this cluster. Leave them out of --topics.");
    else if (t->error_code != 0 || t->partitions.n <= 0)
        link_check_add(c, CHECK_BLOCKING, "topic_unavailable", t->name,
                       "The source does not return the partitions of these topics (%s).",
                       err_name((enum err)t->error_code));
    else
        return true;
    return false;
}

static void choose_topics(struct link_check *c)
{
    const struct peer_link_call call = links_call("list", STR_EMPTY);
    struct peer_link_result mirrors;
    json_t *taken = json_object();
    bool has_match = false;

    if (!links_ask(c->here, &call, &mirrors, NULL)) /* a mirror then counts as any other topic */
        mirrors = (struct peer_link_result){0};
    for (int32_t i = 0; i < c->ours->topics.n; i++) {
        struct str name = c->ours->topics.v[i].name;

        json_object_set_new(taken, collision_key(c->here, name),
                            json_stringn(name.ptr, (size_t)MAX(name.len, 0)));
    }
    c->topics = admin_alloc(c->here, (size_t)c->theirs->topics.n + 1, sizeof *c->topics);
    for (int32_t i = 0; i < c->theirs->topics.n; i++) {
        const struct metadata_response_metadata_response_topic *t = &c->theirs->topics.v[i];

        if (t->is_internal || !link_pattern_matches(c->topic_pattern, t->name))
            continue;
        has_match |= !link_topic_is_internal(t->name);
        if (can_be_mirrored(c, t) && has_free_name(c, taken, &mirrors, t))
            c->topics[c->topic_count++] =
                (struct checked_topic){.listed = t, .bytes = -1, .offsets = -1};
    }
    qsort(c->topics, (size_t)c->topic_count, sizeof *c->topics, by_name);
    json_decref(taken);
    if (!has_match)
        link_check_add(
            c, CHECK_BLOCKING, "no_topics", STR_NULL,
            "--topics matches no topic that the source's login may describe. The pattern "
            "is a regular expression, such as 'orders|pay.*', and must match a whole name.");
}

static void check_listing(struct link_check *c, struct checked_topic *t)
{
    const struct metadata_response_metadata_response_topic *in = t->listed;
    bool has_leaders = true;

    t->is_readable = !link_check_lacks(in->topic_authorized_operations, ACL_READ);
    for (int32_t p = 0; p < in->partitions.n; p++)
        has_leaders &= in->partitions.v[p].leader_id >= 0;
    if (!t->is_readable)
        link_check_add(c, CHECK_BLOCKING, "rights", in->name,
                       "The source's login lacks Read on these topics.");
    if (uuid_is_zero(&in->topic_id) && c->fetches_by_id)
        link_check_add(c, CHECK_BLOCKING, "topic_id", in->name,
                       "These topics have no id at the source. Raise its "
                       "inter.broker.protocol.version to 3.1 or later.");
    if (!has_leaders)
        link_check_add(c, CHECK_WARNING, "no_leader", in->name,
                       "These topics have a partition without a leader, which cannot be copied "
                       "until it has one.");
}

/* ---- configs ---- */

static bool is_copied(struct str_array keys, struct str key)
{
    for (int32_t i = 0; i < ROUND_CONFIGS_MAX; i++)
        if (str_eq(keys.v[i], key))
            return true;
    return str_eq_lit(key, "errors.deadletterqueue.group.enable") ||
           str_eq_lit(key, "message.timestamp.difference.max.ms"); /* it becomes two newer keys */
}

static void check_copied_config(struct link_check *c, struct str topic, struct str name,
                                struct str value)
{
    const struct config_key *key = config_topic_key_find(name);
    struct errmsg why;
    int64_t bytes = 0;

    if (key != NULL && config_check(key, value, &why) != ERR_NONE)
        link_check_add(c, CHECK_WARNING, "config_refused", topic,
                       "These topics get this cluster's default for %s, because it refuses the "
                       "source's value: %s",
                       key->name, why.text);
    if (str_eq_lit(name, "max.message.bytes") && parse_int64(value, &bytes) &&
        c->batch_bytes_max >= 0 && bytes > c->batch_bytes_max)
        link_check_add(c, CHECK_WARNING, "message_size", topic,
                       "These topics allow batches of more than %lld bytes, and such a batch stops "
                       "the mirror. Raise socket.request.max.bytes in this cluster to their "
                       "max.message.bytes.",
                       (long long)c->batch_bytes_max);
}

static void check_own_config(struct link_check *c, struct str topic, struct str name)
{
    const struct config_key *key = config_topic_key_find(name);

    if (key == NULL || key->effect != CONFIG_WORKS)
        link_check_add(c, CHECK_WARNING, "config_ignored", topic,
                       "These topics set %.*s, which %s.", MIN(name.len, 100), name.ptr,
                       key == NULL ? "fluxmq does not have" : "has no effect in fluxmq");
    else
        link_check_add(c, CHECK_WARNING, "config_not_copied", topic,
                       "These topics set %s, which a link does not copy. If you need it here, set "
                       "it with `fluxmq topic alter`.",
                       key->name);
}

/* Y9 */
static void check_tombstone_time(struct link_check *c,
                                 const struct describe_configs_response_describe_configs_result *r)
{
    bool is_compacted = false, is_short = false;
    int64_t ms = 0;

    for (int32_t i = 0; i < r->configs.n; i++) {
        struct str name = r->configs.v[i].name, value = r->configs.v[i].value;

        is_compacted |=
            str_eq_lit(name, "cleanup.policy") && value.len > 0 && !str_eq_lit(value, "delete");
        is_short |= str_eq_lit(name, "delete.retention.ms") && parse_int64(value, &ms) &&
                    ms < TOMBSTONE_MS_SHORT;
    }
    if (is_compacted && is_short)
        link_check_add(c, CHECK_WARNING, "tombstone_time", r->resource_name,
                       "These compacted topics keep tombstones for less than 10 minutes. A mirror "
                       "that is behind for longer may miss one, and then stops. Raise "
                       "delete.retention.ms at the source.");
}

static void check_configs(struct link_check *c, struct str_array keys,
                          const struct describe_configs_response_describe_configs_result *r)
{
    if (r->error_code == ERR_TOPIC_AUTHORIZATION_FAILED)
        link_check_add(c, CHECK_BLOCKING, "rights", r->resource_name,
                       "The source's login lacks DescribeConfigs on these topics.");
    else if (r->error_code != 0)
        link_check_add(c, CHECK_BLOCKING, "topic_unavailable", r->resource_name,
                       "The source does not return the configs of these topics (%s).",
                       err_name((enum err)r->error_code));
    check_tombstone_time(c, r);
    for (int32_t i = 0; i < r->configs.n; i++) {
        const struct describe_configs_response_describe_configs_resource_result *e =
            &r->configs.v[i];
        bool is_tiering = str_eq_lit(e->name, "remote.storage.enable");

        if (is_tiering && str_eq_lit(e->value, "true"))
            link_check_add(c, CHECK_WARNING, "tiered", r->resource_name,
                           "These topics use tiered storage. A link copies their remote records "
                           "too, and the sizes above leave those out. A mirror keeps all records "
                           "on local disks, unless you set remote.storage.enable=true on it.");
        else if (is_copied(keys, e->name) && !str_is_null(e->value))
            check_copied_config(c, r->resource_name, e->name, e->value);
        else if (e->config_source == CONFIG_OF_THE_TOPIC && !is_tiering)
            check_own_config(c, r->resource_name, e->name);
    }
}

void link_check_topics(struct link_check *c)
{
    const struct str_array keys = round_config_keys(c->here->arena);

    choose_topics(c);
    for (struct checked_topic *t = c->topics; t < c->topics + c->topic_count; t++) {
        check_listing(c, t);
        t->first = c->partitions.n;
        for (int32_t p = 0; p < t->listed->partitions.n; p++)
            (void)partitions_add(c->source, &c->partitions, t->listed->name, p);
    }
    for (int32_t at = 0; at < c->topic_count; at += TOPICS_PER_REQUEST) {
        struct describe_configs_request q = {0};

        (void)ADMIN_ARRAY(c->source, q.resources, MIN(c->topic_count - at, TOPICS_PER_REQUEST),
                          describe_configs_request_describe_configs_resource);
        for (int32_t i = 0; i < q.resources.n; i++) {
            q.resources.v[i].resource_type = CONFIGS_TOPIC;
            q.resources.v[i].resource_name = c->topics[at + i].listed->name;
            q.resources.v[i].configuration_keys.n = -1;
        }

        const struct describe_configs_response *r =
            admin_ask(c->source, TO_ANY_NODE, API_DESCRIBE_CONFIGS, &q);

        if (r == NULL) {
            link_check_skip(c, c->source, "topic configs");
            return;
        }
        for (int32_t i = 0; i < r->results.n; i++)
            check_configs(c, keys, &r->results.v[i]);
    }
}
