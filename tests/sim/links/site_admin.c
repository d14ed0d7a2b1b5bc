/* tests/sim/links/site_admin.c -- the requests that change topics and links. */
#include "protocol/wire/own_tags.h"
#include "tests/sim/links/site_client.h"
#include "tests/sim/tier/tiered.h"

#define TIMEOUT_MS       3000
#define CONFIGS_MAX      12
#define OPERATION_DELETE 1
#define ELECTION_UNCLEAN 1

struct configs {
    struct create_topics_request_creatable_topic_config v[CONFIGS_MAX];
    int32_t count;
};

static void set(struct configs *c, const char *key, const char *value)
{
    CHECK(c->count < CONFIGS_MAX);
    c->v[c->count++] = (struct create_topics_request_creatable_topic_config){
        .name = str_from(key), .value = str_from(value)};
}

int site_create_topic(struct site_client *a, const struct site_topic *t)
{
    int nodes = site_node_count(a->w, a->site);
    const struct tiered *tiered = a->w->sites[a->site].run.tiered;
    bool is_tiered =
        tiered != NULL && (t->number == EVENTS || t->number == ORDERS || t->number == RISKY);
    struct topic_setting tiering[TIERED_TOPIC_SETTINGS_MAX];
    struct configs c = {.count = 0};
    char retention[24];

    snprintf(retention, sizeof retention, "%lld", (long long)a->w->delete_retention_ms);
    if (t->number != EXPIRING)
        set(&c, "retention.ms", "-1");
    for (int i = 0; is_tiered && i < tiered_topic_settings(tiered, TIERED_COPYING, tiering); i++)
        set(&c, tiering[i].key, tiering[i].value);
    if (t->number == KEYED || t->number == EXPIRING || is_tiered)
        set(&c, "segment.ms", "1000");
    else if (site_client_chance(a, 0.4))
        set(&c, "segment.ms", "7000");
    if (t->number == KEYED) {
        set(&c, "cleanup.policy", "compact");
        set(&c, "delete.retention.ms", retention);
        set(&c, "min.cleanable.dirty.ratio", "0.01");
    }
    if (t->number == RISKY) {
        set(&c, "min.insync.replicas", "1");
        set(&c, "unclean.leader.election.enable", "true");
    }

    struct create_topics_request_creatable_topic topic = {
        .name = str_from(t->name),
        .num_partitions = t->number <= ORDERS ? 2 : 1,
        .replication_factor = (int16_t)MIN(nodes, t->number == RISKY ? 2 : 3),
        .configs = {c.v, c.count}};
    struct create_topics_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct create_topics_response *r = site_call(a, 0, API_CREATE_TOPICS, &q);

    return r == NULL ? NO_RESPONSE : r->topics.v[0].error_code;
}

int site_delete_topic(struct site_client *a, const struct site_topic *t)
{
    struct delete_topics_request_delete_topic_state topic = {.name = STR_NULL,
                                                             .topic_id = t->id[a->site]};
    struct delete_topics_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct delete_topics_response *r = site_call(a, 0, API_DELETE_TOPICS, &q);

    return r == NULL ? NO_RESPONSE : r->responses.v[0].error_code;
}

int site_create_partitions(struct site_client *a, const struct site_topic *t, int32_t count)
{
    struct create_partitions_request_create_partitions_topic topic = {
        .name = str_from(t->name), .count = count, .assignments = {NULL, -1}};
    struct create_partitions_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct create_partitions_response *r = site_call(a, 0, API_CREATE_PARTITIONS, &q);

    return r == NULL ? NO_RESPONSE : r->results.v[0].error_code;
}

int site_delete_records(struct site_client *a, const struct site_topic *t, int32_t partition,
                        int64_t offset)
{
    struct delete_records_request_delete_records_partition p = {.partition_index = partition,
                                                                .offset = offset};
    struct delete_records_request_delete_records_topic topic = {.name = str_from(t->name),
                                                                .partitions = {&p, 1}};
    struct delete_records_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct delete_records_response *r =
        site_call(a, site_leader(a, t, partition), API_DELETE_RECORDS, &q);

    return r == NULL ? NO_RESPONSE : r->topics.v[0].partitions.v[0].error_code;
}

int site_set_config(struct site_client *a, const struct site_topic *t, const char *key,
                    int64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%lld", (long long)value);

    struct incremental_alter_configs_request_alterable_config config = {.name = str_from(key),
                                                                        .value = str_from(text)};
    struct incremental_alter_configs_request_alter_configs_resource resource = {
        .resource_type = CONFIG_TOPIC, .resource_name = str_from(t->name), .configs = {&config, 1}};
    struct incremental_alter_configs_request q = {.resources = {&resource, 1}};
    const struct incremental_alter_configs_response *r =
        site_call(a, 0, API_INCREMENTAL_ALTER_CONFIGS, &q);

    return r == NULL ? NO_RESPONSE : r->responses.v[0].error_code;
}

int site_delete_cluster_config(struct site_client *a, const char *key)
{
    struct incremental_alter_configs_request_alterable_config config = {
        .name = str_from(key), .config_operation = OPERATION_DELETE, .value = STR_NULL};
    struct incremental_alter_configs_request_alter_configs_resource resource = {
        .resource_type = CONFIG_BROKER, .resource_name = STR_EMPTY, .configs = {&config, 1}};
    struct incremental_alter_configs_request q = {.resources = {&resource, 1}};
    const struct incremental_alter_configs_response *r =
        site_call(a, 0, API_INCREMENTAL_ALTER_CONFIGS, &q);

    return r == NULL ? NO_RESPONSE : r->responses.v[0].error_code;
}

int site_reassign(struct site_client *a, const struct site_topic *t, int32_t partition,
                  int32_t *nodes, int32_t count)
{
    struct alter_partition_reassignments_request_reassignable_partition p = {.partition_index =
                                                                                 partition};
    struct alter_partition_reassignments_request_reassignable_topic topic = {
        .name = str_from(t->name), .partitions = {&p, 1}};
    struct alter_partition_reassignments_request q = {
        .timeout_ms = TIMEOUT_MS, .allow_replication_factor_change = true, .topics = {&topic, 1}};
    const struct alter_partition_reassignments_response *r;

    p.replicas.v = nodes;
    p.replicas.n = count;
    r = site_call(a, 0, API_ALTER_PARTITION_REASSIGNMENTS, &q);
    if (r == NULL || r->error_code != ERR_NONE)
        return r == NULL ? NO_RESPONSE : r->error_code;
    return r->responses.v[0].partitions.v[0].error_code;
}

int site_elect_uncleanly(struct site_client *a, const struct site_topic *t, int32_t partition)
{
    struct elect_leaders_request_topic_partitions topic = {.topic = str_from(t->name),
                                                           .partitions = {&partition, 1}};
    struct elect_leaders_request q = {.election_type = ELECTION_UNCLEAN,
                                      .topic_partitions = {&topic, 1},
                                      .timeout_ms = TIMEOUT_MS};
    const struct elect_leaders_response *r = site_call(a, 0, API_ELECT_LEADERS, &q);

    if (r == NULL || r->error_code != ERR_NONE)
        return r == NULL ? NO_RESPONSE : r->error_code;
    return r->replica_election_results.v[0].partition_result.v[0].error_code;
}

const char *site_link_name(int site)
{
    return site == 1 ? "forth" : "back";
}

int site_link_call(struct site_client *a, struct peer_link_call *call, unsigned topics,
                   struct peer_link_result *out)
{
    const struct describe_cluster_response *r;
    struct describe_cluster_request q;
    struct str names[SITE_TOPICS];
    struct arena arena;

    call->link = str_from(site_link_name(a->site));
    call->topics.v = names;
    call->topics.n = 0;
    for (int i = 0; i < SITE_TOPICS; i++)
        if ((topics & 1u << i) != 0)
            names[call->topics.n++] = str_from(a->w->topics[i].name);
    codec_init(&describe_cluster_request_desc, &q);
    arena_init(&arena, 1 << 20);
    CHECK(own_tag_put(&arena, &q.unknown_tags, OWN_TAG_LINK, &peer_link_call_desc, call));
    call->topics.v = NULL;
    r = site_call(a, 0, API_DESCRIBE_CLUSTER, &q);
    arena_deinit(&arena);
    codec_init(&peer_link_result_desc, out);
    if (r == NULL)
        return NO_RESPONSE;
    if (!own_tag_get(&a->clients[a->site].arena, r->unknown_tags, OWN_TAG_LINK,
                     &peer_link_result_desc, out))
        sim_violation(a->w->sim, "P9", "the link call %.*s has no result, and the error %d",
                      STR_ARG(call->action), r->error_code);

    struct str message = out->error_message.len > 0 ? out->error_message : STR_EMPTY;

    sim_trace(a->w->sim, "site %d: link %.*s of topics %x: %d %.*s", a->site, STR_ARG(call->action),
              topics, out->error_code, STR_ARG(message));
    return out->error_code;
}
