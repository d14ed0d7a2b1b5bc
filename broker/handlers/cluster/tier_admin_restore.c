/* broker/handlers/cluster/tier_admin_restore.c -- creates a topic from a folder of the bucket.
 *
 * One call reads the newest head of every partition, because one command creates them all. The
 * manifests' configs and numbers are input, and pass the checks of CreateTopics.
 */
#include <stdlib.h>

#include "broker/config/config_tier.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/cluster/tier_admin_call.h"
#include "broker/network/client_quota.h"
#include "broker/tier/tier.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/fsm.h"

#define CONFIGS_MAX      256
#define CONFIG_BYTES_MAX 4096

/* Retention is off, because it would delete old records before the user has seen them. */
static const char *const FORCED[][2] = {
    {"remote.storage.enable", "true"}, {"retention.ms", "-1"}, {"retention.bytes", "-1"}};
/* These name the old cluster's brokers, or prepare the end of tiering. */
static const char *const NOT_RESTORED[] = {
    "leader.replication.throttled.replicas", "follower.replication.throttled.replicas",
    "remote.log.copy.disable", "remote.log.delete.on.disable"};

struct restore {
    const struct tier_item *newest;
    struct tier_manifest manifest; /* of `newest` */
    int32_t partition_count;
    struct config_entry configs[CONFIGS_MAX + ARRAY_COUNT(FORCED) + 1];
    int32_t config_count;
};

static void release(void *restore)
{
    tier_manifest_deinit(&((struct restore *)restore)->manifest);
}

/* ---- configs ---- */

static void show_config(struct tier_call *c, struct config_entry e, bool is_dropped)
{
    c->out.configs.v[c->out.configs.n++] =
        (struct peer_tier_result_peer_tier_config){.key = utf8_prefix(e.key, CONFIG_BYTES_MAX),
                                                   .value = utf8_prefix(e.value, CONFIG_BYTES_MAX),
                                                   .is_dropped = is_dropped};
}

static const struct config_entry *find_config(const struct restore *s, struct str key)
{
    for (int32_t n = 0; n < s->config_count; n++)
        if (str_eq(s->configs[n].key, key))
            return &s->configs[n];
    return NULL;
}

/* A config that this cluster refuses must not keep the records from coming back. */
static bool try_config(const struct tier_call *c, struct restore *s, struct config_entry e)
{
    struct errmsg why;

    for (size_t n = 0; n < ARRAY_COUNT(NOT_RESTORED); n++)
        if (str_eq(e.key, str_from(NOT_RESTORED[n])))
            return false;
    if (e.key.len > CONFIG_BYTES_MAX || e.value.len > CONFIG_BYTES_MAX)
        return false;
    s->configs[s->config_count] = e;
    if (config_check_topic(c->image, s->configs, s->config_count + 1, &why) != ERR_NONE ||
        config_check_tiered_topic(c->request->home->config, c->image, s->configs,
                                  s->config_count + 1, &why) != ERR_NONE)
        return false;
    s->config_count++;
    return true;
}

static void force_config(struct tier_call *c, struct restore *s, const char *key, const char *value)
{
    s->configs[s->config_count] = (struct config_entry){str_from(key), str_from(value)};
    show_config(c, s->configs[s->config_count++], false);
}

static void choose_configs(struct tier_call *c, struct restore *s)
{
    const struct config *node = c->request->home->config;
    struct errmsg why;

    c->out.configs.v = tier_call_array(c, ARRAY_COUNT(s->configs), sizeof *c->out.configs.v);
    for (size_t n = 0; n < ARRAY_COUNT(FORCED); n++)
        force_config(c, s, FORCED[n][0], FORCED[n][1]);
    /* This cluster's default may be to compact, which a tiered topic cannot do. */
    if (config_check_tiered_topic(node, c->image, s->configs, s->config_count, &why) != ERR_NONE)
        force_config(c, s, "cleanup.policy", "delete");
    for (int32_t n = 0; n < s->manifest.config_count; n++) {
        struct config_entry e = {str_from(s->manifest.configs[n].key),
                                 str_from(s->manifest.configs[n].value)};
        const struct config_entry *earlier = find_config(s, e.key);

        if (earlier == NULL)
            show_config(c, e, !try_config(c, s, e));
        else if (!str_eq(earlier->value, e.value))
            show_config(c, e, true);
    }
}

/* ---- the command ---- */

static void on_created(struct tier_call *c)
{
    struct request *r = c->request;
    const struct restore *s = c->state;
    const MetaItemOutcome *item = r->proposal.outcome->items[0];

    admin_refund_if_refused(r, 0, c->in.validate_only ? 0 : s->partition_count);
    if (item->error != ERR_NONE) {
        struct str why = admin_outcome_message(r, item);

        tier_call_refuse(c, (enum err)item->error, "%.*s", STR_ARG(why));
        return;
    }
    c->out.replication_factor = item->replication_factor;
    tier_call_send(c);
}

/* A partition without a head is restored as empty. */
static MetaTierRestore *restore_message(struct tier_call *c, const struct restore *s)
{
    MetaTierRestore *m = tier_call_array(c, 0, sizeof *m);
    const struct tier_item *t = c->items;

    meta_tier_restore__init(m);
    m->folder = (ProtobufCBinaryData){sizeof c->in.folder.b, c->in.folder.b};
    m->was_retired = tier_table_retired(image_tiers(c->image), &c->in.folder) != NULL;
    m->partitions = (MetaTierState **)tier_call_array(c, s->partition_count, sizeof *m->partitions);
    tier_call_reserve_rows(c, s->partition_count);
    for (int32_t p = 0; p < s->partition_count; p++) {
        const struct tier_item none = {.place = {c->in.folder, p}};
        const struct tier_item *found =
            t < c->items + c->item_count && t->place.partition == p ? t++ : &none;
        struct peer_tier_result_peer_tier_partition *row = tier_call_add_row(c);

        m->partitions[m->n_partitions++] = tier_call_state_message(c, &found->state);
        tier_call_show_head(c, found, row);
        row->topic = STR_EMPTY;
    }
    return m;
}

static struct create_topics_request_creatable_topic topic_of(struct tier_call *c,
                                                             const struct restore *s)
{
    struct create_topics_request_creatable_topic topic;

    codec_init(&create_topics_request_creatable_topic_desc, &topic);
    topic.name = c->in.name;
    topic.num_partitions = s->partition_count;
    topic.replication_factor = c->in.replication_factor;
    topic.configs.v = tier_call_array(c, s->config_count, sizeof *topic.configs.v);
    topic.configs.n = s->config_count;
    for (int32_t n = 0; n < s->config_count; n++) {
        topic.configs.v[n].name = s->configs[n].key;
        topic.configs.v[n].value = s->configs[n].value;
    }
    return topic;
}

static void propose_topic(struct tier_call *c,
                          const struct create_topics_request_creatable_topic *in)
{
    struct request *r = c->request;
    MetaCommand *command = tier_call_array(c, 0, sizeof *command);
    MetaCreateTopics *create = tier_call_array(c, 0, sizeof *create);

    meta_command__init(command);
    meta_create_topics__init(create);
    create->validate_only = c->in.validate_only;
    create->default_replication_factor = r->home->config->default_replication_factor;
    create->topics = (MetaCreateTopics__Topic **)tier_call_array(c, 1, sizeof *create->topics);
    if (!admin_add_topic(r, in, create)) {
        request_overflow(r);
        return;
    }
    create->topics[0]->restore = restore_message(c, c->state);
    command->body_case = META_COMMAND__BODY_CREATE_TOPICS;
    command->create_topics = create;
    tier_call_propose(c, command, on_created);
}

static void create_topic(struct tier_call *c)
{
    struct restore *s = c->state;
    struct errmsg why = {""};

    if (s->manifest.config_count > CONFIGS_MAX) {
        tier_call_refuse(c, ERR_INVALID_CONFIG, "The folder's manifest has more than %d configs.",
                         CONFIGS_MAX);
        return;
    }
    choose_configs(c, s);

    struct create_topics_request_creatable_topic topic = topic_of(c, s);
    enum err e = admin_check_topic(c->request, &topic, &why);

    if (e != ERR_NONE)
        tier_call_refuse(c, e, "%s", why.text);
    else if (!client_quota_admit_partitions(c->request,
                                            c->in.validate_only ? 0 : s->partition_count, true))
        tier_call_refuse(c, ERR_THROTTLING_QUOTA_EXCEEDED,
                         "The throttling quota has been exceeded.");
    else
        propose_topic(c, &topic);
}

/* ---- the folder ---- */

static void read_configs(struct tier_call *c, struct tier_item *t)
{
    struct restore *s = c->state;
    struct tier_name name = {s->newest->state.generation, s->newest->state.manifest_id};
    struct s3_failure f;

    if (tier_bucket_manifest(c->bucket, &s->newest->place, name, &s->manifest, &f) != S3_OK)
        t->failure = f;
}

static void on_heads_read(struct tier_call *c)
{
    const struct tier_retired *retired = tier_table_retired(image_tiers(c->image), &c->in.folder);
    struct restore *s = c->state;
    int64_t count = retired != NULL ? retired->partition_count : 0;

    for (const struct tier_item *t = c->items; t < c->items + c->item_count; t++) {
        if (t->failure.status != S3_OK) {
            c->out.store_status = str_from(s3_status_name(t->failure.status));
            tier_call_refuse(c, ERR_KAFKA_STORAGE_ERROR, "Partition %d cannot be read: %s",
                             t->place.partition, t->failure.why.text);
            return;
        }
        if (t->state.generation == 0)
            continue;
        count = MAX(count, MAX((int64_t)t->partition_count, (int64_t)t->place.partition + 1));
        if (s->newest == NULL || t->written_ms > s->newest->written_ms)
            s->newest = t;
    }
    if (s->newest == NULL) {
        tier_call_refuse(c, ERR_RESOURCE_NOT_FOUND,
                         "The bucket has no finished upload in this folder.");
    } else if (count > COMMAND_PARTITIONS_MAX) {
        tier_call_refuse(c, ERR_POLICY_VIOLATION, "A restored topic has at most %d partitions.",
                         COMMAND_PARTITIONS_MAX);
    } else {
        s->partition_count = (int32_t)count;
        tier_call_run_once(c, read_configs, create_topic);
    }
}

static void read_heads(struct tier_call *c)
{
    struct int32_array partitions = c->single.partitions;

    if (partitions.n > COMMAND_PARTITIONS_MAX) {
        tier_call_refuse(c, ERR_POLICY_VIOLATION, "A restored topic has at most %d partitions.",
                         COMMAND_PARTITIONS_MAX);
        return;
    }
    tier_call_new_items(c, partitions.n);
    for (int32_t n = 0; n < partitions.n; n++)
        c->items[n].place = (struct tier_place){c->in.folder, partitions.v[n]};
    tier_call_run_all(c, TIER_CALL_JOBS_MAX, tier_item_find_head, on_heads_read);
}

static void free_partitions(void *item)
{
    free(((struct tier_item *)item)->partitions.v);
}

static void list_partitions(struct tier_call *c)
{
    if (!str_eq_lit(c->out.owner, "this")) {
        tier_call_refuse(c, ERR_POLICY_VIOLATION,
                         "This cluster does not own the bucket's prefix. Run `fluxmq tier claim` "
                         "first.");
        return;
    }
    c->single.place.folder = c->in.folder;
    arena_hold(&c->request->arena, &c->single, free_partitions);
    tier_call_run_once(c, tier_item_list_partitions, read_heads);
}

/* The state machine checks these too. Here they spare the reading of the folder. */
static void check_folder(struct tier_call *c)
{
    const struct tier_table *tiers = image_tiers(c->image);
    const struct tier_retired *retired = tier_table_retired(tiers, &c->in.folder);
    const struct tier_topic *user = tier_table_topic_next(tiers, NULL);

    while (user != NULL && !uuid_eq(&user->folder, &c->in.folder))
        user = tier_table_topic_next(tiers, &user->topic_id);
    if (user != NULL)
        tier_call_refuse(c, ERR_TOPIC_ALREADY_EXISTS, "The folder is in use by the topic %.*s.",
                         STR_ARG(image_topic_by_id(c->image, &user->topic_id)->name));
    else if (retired != NULL && retired->is_being_emptied)
        tier_call_refuse(c, ERR_RESOURCE_NOT_FOUND,
                         "The folder is being emptied, because its delete delay has passed.");
    else if (image_topic(c->image, c->in.name) != NULL)
        tier_call_refuse(c, ERR_TOPIC_ALREADY_EXISTS,
                         "Topic '%.*s' already exists. Choose another name with --as.",
                         STR_ARG(c->in.name));
    else
        tier_call_read_owner(c, list_partitions);
}

void tier_admin_restore(struct tier_call *c)
{
    struct errmsg why = {""};
    enum err denied = admin_authorize_creation(c->request, c->in.name);

    c->state = tier_call_array(c, 0, sizeof(struct restore));
    arena_hold(&c->request->arena, c->state, release);
    if (denied != ERR_NONE)
        tier_call_refuse(c, denied, "The principal needs Create on the topic or on the cluster.");
    else if (topic_name_is_bad(c->in.name, &why))
        tier_call_refuse(c, ERR_INVALID_TOPIC_EXCEPTION, "%s", why.text);
    else if (uuid_is_zero(&c->in.folder))
        tier_call_refuse(c, ERR_INVALID_REQUEST, "The call names no folder.");
    else
        tier_call_barrier(c, check_folder);
}
