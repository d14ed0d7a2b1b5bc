/* tests/sim/tier/tiered_operator.c -- what an operator does to tiered topics during the faults. */
#include <inttypes.h>
#include <string.h>

#include "protocol/wire/own_tags.h"
#include "tests/sim/tier/tiered.h"

#define TIMEOUT_NS SIM_S(5)
#define RETRY_NS   SIM_MS(200)

/* ---- calls ---- */

int tiered_send_call(struct client *c, const struct peer_tier_call *call,
                     struct peer_tier_result *out)
{
    struct describe_cluster_request q;
    void *answer = NULL;

    arena_reset(&c->arena);
    if (call->node_id > 0 ? !client_connect_node(c, call->node_id) : !client_connect(c, TIMEOUT_NS))
        return TIERED_UNANSWERED;
    codec_init(&describe_cluster_request_desc, &q);
    CHECK(own_tag_put(&c->arena, &q.unknown_tags, OWN_TAG_TIER, &peer_tier_call_desc, call));
    if (client_call(c, API_DESCRIBE_CLUSTER, &q, TIMEOUT_NS, &answer) != ERR_NONE)
        return TIERED_UNANSWERED;
    if (!own_tag_get(&c->arena, ((const struct describe_cluster_response *)answer)->unknown_tags,
                     OWN_TAG_TIER, &peer_tier_result_desc, out))
        sim_violation(c->run->sim, "P9", "the tier call %.*s has no result", STR_ARG(call->action));
    sim_trace(c->run->sim, "tier: %.*s on m%d: %d %.*s", STR_ARG(call->action), c->link->node,
              out->error_code, STR_ARG(out->error_message));
    return out->error_code;
}

/* With the node -1, any node takes the partitions that are left. */
static int adopt_at(struct client *c, int node, struct peer_tier_call call)
{
    struct peer_tier_result result = {.is_last = false};
    int code = ERR_NONE;

    call.action = STR_LIT("adopt");
    call.node_id = node;
    call.only_led = node > 0;
    while (code == ERR_NONE && !result.is_last) {
        code = tiered_send_call(c, &call, &result);
        call.topic_id = result.topic_id;
        call.partition = result.partition;
    }
    return code;
}

static int fence_and_adopt(struct client *c, struct peer_tier_call *call)
{
    struct tiered *t = c->run->tiered;
    struct peer_tier_result result = {.is_last = false};

    t->was_claimed = t->is_claiming = true;
    codec_init(&peer_tier_call_desc, call);
    call->action = STR_LIT("fence");

    int code = tiered_send_call(c, call, &result);

    call->token = result.token;
    for (int node = 1; code == ERR_NONE && node <= c->run->node_count; node++) {
        const struct broker_image *b =
            t->history.image != NULL ? image_broker(t->history.image, node) : NULL;

        if (b != NULL && !b->fenced && machine_is_ready(run_machine(c->run, node)))
            code = adopt_at(c, node, *call);
    }
    return code == ERR_NONE ? adopt_at(c, -1, *call) : code;
}

int tiered_begin_claim(struct client *c)
{
    struct peer_tier_call call;

    return fence_and_adopt(c, &call);
}

int tiered_claim(struct client *c)
{
    struct peer_tier_result result;
    struct peer_tier_call call;
    int code = fence_and_adopt(c, &call);

    call.action = STR_LIT("commit");
    if (code == ERR_NONE)
        code = tiered_send_call(c, &call, &result);
    if (code != ERR_NONE)
        return code;
    c->run->tiered->is_claiming = false;
    tiered_count(c->run->tiered, "prefix claimed");
    return code;
}

static int set_configs(struct client *c, const char *topic, const struct topic_setting *settings,
                       int count)
{
    struct incremental_alter_configs_request_alterable_config configs[TIERED_TOPIC_SETTINGS_MAX];
    struct incremental_alter_configs_request_alter_configs_resource resource = {
        .resource_type = CONFIG_TOPIC,
        .resource_name = str_from(topic),
        .configs = {configs, count}};
    struct incremental_alter_configs_request q = {.resources = {&resource, 1}};
    void *answer = NULL;

    for (int32_t i = 0; i < resource.configs.n; i++)
        configs[i] = (struct incremental_alter_configs_request_alterable_config){
            .name = str_from(settings[i].key), .value = str_from(settings[i].value)};
    arena_reset(&c->arena);
    if (!client_connect(c, TIMEOUT_NS) ||
        client_call(c, API_INCREMENTAL_ALTER_CONFIGS, &q, TIMEOUT_NS, &answer) != ERR_NONE)
        return TIERED_UNANSWERED;

    int16_t code =
        ((const struct incremental_alter_configs_response *)answer)->responses.v[0].error_code;

    client_check_error(c, API_INCREMENTAL_ALTER_CONFIGS, code);
    return code;
}

int tiered_set_mode(struct client *c, const char *topic, enum tiered_mode mode)
{
    struct topic_setting settings[TIERED_TOPIC_SETTINGS_MAX];

    return set_configs(c, topic, settings, tiered_topic_settings(c->run->tiered, mode, settings));
}

int tiered_set_retention(struct client *c, const char *topic, const char *retention_ms)
{
    const struct topic_setting settings[] = {{"retention.ms", retention_ms},
                                             {"local.retention.ms", "-2"}};

    return set_configs(c, topic, settings, ARRAY_COUNT(settings));
}

/* ---- copying and tiering ---- */

static bool change_mode(struct client *c, int topic, enum tiered_mode mode)
{
    struct oracle *o = c->run->oracle;

    for (int attempt = 0; attempt < 5 && !c->run->stopping; attempt++) {
        /* Without the bucket, each replica starts where its local log does. */
        if (mode == TIERED_OFF)
            oracle_tiering_ends(o, topic);
        else
            oracle_tiering_begins(o, topic);
        if (tiered_set_mode(c, oracle_topic_name(o, topic), mode) == ERR_NONE)
            return true;
        client_pause(c, RETRY_NS);
    }
    return false;
}

static void interrupt(struct client *c, enum tiered_mode mode, const char *what)
{
    int topic = client_pick_lasting(c);

    if (topic < 0 || !change_mode(c, topic, mode))
        return;
    tiered_count(c->run->tiered, what);
    client_pause(c, client_chance(c, 0.4) ? SIM_MS(20) : SIM_S(2));
    (void)change_mode(c, topic, TIERED_COPYING);
}

/* ---- another owner ---- */

static void lose_and_claim(struct client *c)
{
    struct tiered *t = c->run->tiered;

    if (!tier_table_owner(image_tiers(t->history.image)).is_stored)
        return;
    if (client_chance(c, 0.7)) {
        tiered_lose_prefix(t);
        client_pause(c, SIM_S(5));
    }
    while (!c->run->stopping && tiered_claim(c) != ERR_NONE)
        client_pause(c, RETRY_NS);
}

/* ---- a restore ---- */

static void check_restored(struct tiered *t, const struct topic_image *topic)
{
    const struct bucket_folder *f = bucket_history_folder_of(&t->history, &topic->id);

    for (int32_t i = 0; i < ORACLE_PARTITIONS_MAX; i++) {
        sim_checked(t->run->sim, "restore");
        if (t->restore.head_ends[i] > 0 &&
            (f == NULL || f->partitions[i].state.end_offset < t->restore.head_ends[i]))
            sim_violation(t->run->sim, "restore", "%.*s-%d lacks offsets below %" PRId64,
                          STR_ARG(topic->name), i, t->restore.head_ends[i]);
    }
}

void tiered_look_for_restored(struct tiered *t)
{
    struct oracle *o = t->run->oracle;

    for (int node = 1; node <= t->run->node_count && t->restore.topic >= 0; node++) {
        struct image *i = machine_image(run_machine(t->run, node));
        const struct topic_image *topic =
            i != NULL ? image_topic(i, str_from(oracle_topic_name(o, t->restore.topic))) : NULL;

        if (topic != NULL) {
            check_restored(t, topic);
            oracle_topic_created(o, t->restore.topic, node, &topic->id);
            oracle_set_apart(o, t->restore.topic);
            t->restore.topic = -1;
            tiered_count(t, "topic restored");
        }
        image_unref(i);
    }
}

/* Returns false if no partition has a head. */
static bool note_heads(struct tiered *t, const struct bucket_folder *f)
{
    bool has_head = false;

    for (int32_t i = 0; i < ORACLE_PARTITIONS_MAX; i++) {
        struct tier_manifest head = {.end_offset = 0};

        has_head |= bucket_history_head(&t->history, &f->partitions[i].place, &head);
        t->restore.head_ends[i] = head.end_offset;
        tier_manifest_deinit(&head);
    }
    return has_head;
}

/* Returns false if a broker that runs has not confirmed the claim. */
static bool await_brokers(struct client *c)
{
    struct peer_tier_result result;
    struct peer_tier_call call;

    codec_init(&peer_tier_call_desc, &call);
    call.action = STR_LIT("barrier");
    for (call.node_id = 1; call.node_id <= c->run->node_count; call.node_id++)
        if (image_broker(c->run->tiered->history.image, call.node_id) != NULL &&
            machine_node(run_machine(c->run, call.node_id)) != NULL &&
            tiered_send_call(c, &call, &result) != ERR_NONE)
            return false;
    return true;
}

/* The topic was restored before the claim, and must be an ordinary one after it. Returns false if
 * the run ends before each broker has confirmed that. */
static bool claim_for(struct client *c, int topic)
{
    struct tiered *t = c->run->tiered;
    int code;

    while ((code = tiered_claim(c)) != ERR_NONE && !c->run->stopping)
        client_pause(c, RETRY_NS);
    if (code != ERR_NONE || topic < 0)
        return code == ERR_NONE;
    if (tier_topic_borrows(tier_table_topic(image_tiers(t->history.image),
                                            oracle_topic_id(c->run->oracle, topic))))
        sim_violation(c->run->sim, "restore", "%s only borrows its folder after a claim",
                      oracle_topic_name(c->run->oracle, topic));
    while (!await_brokers(c)) {
        if (c->run->stopping)
            return false;
        client_pause(c, RETRY_NS);
    }
    tiered_count(t, "restored before the claim");
    return true;
}

static void restore(struct client *c, const struct bucket_folder *f, int deleted, int replicas)
{
    struct tiered *t = c->run->tiered;
    struct oracle *o = c->run->oracle;
    struct peer_tier_result result;
    struct peer_tier_call call;
    char name[ORACLE_TOPIC_NAME_SIZE];

    if (f->emptying_ns != 0 || !note_heads(t, f))
        return;
    snprintf(name, sizeof name, "restored-%d", deleted);

    int topic = oracle_topic_creating(o, name, f->partition_count);

    oracle_replication(o, topic, replicas, 1);
    oracle_tiering_begins(o, topic);
    if (oracle_is_unclean(o, deleted))
        oracle_may_elect_unclean(o, topic);
    t->restore.topic = topic;

    const bool is_foreign = tiered_has(t, TIER_RUN_CLAIMS) && client_chance(c, 0.5);

    if (is_foreign)
        tiered_lose_prefix(t);
    codec_init(&peer_tier_call_desc, &call);
    call.action = STR_LIT("restore");
    call.folder = f->id;
    call.name = str_from(name);
    call.replication_factor = (int16_t)replicas;
    /* Once the folder is being emptied, no earlier request can succeed either. */
    while (t->restore.topic >= 0 && f->emptying_ns == 0 && !c->run->stopping) {
        (void)tiered_send_call(c, &call, &result);
        client_pause(c, RETRY_NS);
    }

    const bool is_writable = !is_foreign || claim_for(c, t->restore.topic < 0 ? topic : -1);

    if (f->emptying_ns != 0) {
        t->restore.topic = -1;
        tiered_count(t, "restore too late");
    } else if (t->restore.topic < 0 && is_writable) {
        (void)client_write_one(c, topic, 0, sim_now(c->run->sim) + TIMEOUT_NS);
    }
}

int tiered_plan_restore(struct client *c, const struct uuid *folder,
                        int64_t ends[ORACLE_PARTITIONS_MAX])
{
    struct peer_tier_result result;
    struct peer_tier_call call;

    codec_init(&peer_tier_call_desc, &call);
    call.action = STR_LIT("restore");
    call.folder = *folder;
    call.name = STR_LIT("restored");
    call.replication_factor = 1;
    call.validate_only = true;

    int code = tiered_send_call(c, &call, &result);

    for (int32_t i = 0; i < ORACLE_PARTITIONS_MAX; i++)
        ends[i] =
            code == ERR_NONE && i < result.partitions.n ? result.partitions.v[i].end_offset : 0;
    return code;
}

static void delete_and_restore(struct client *c)
{
    struct oracle *o = c->run->oracle;
    char name[ORACLE_TOPIC_NAME_SIZE];
    int topic = oracle_topic_count(o);

    snprintf(name, sizeof name, "deleted-%d", topic);
    if (!workload_create_tiered(c, name, 1 + (int)client_below(c, 2), NULL, 0))
        return;
    for (int i = 0; i < 3; i++) {
        (void)client_write_one(c, topic, client_pick_partition(c, topic),
                               sim_now(c->run->sim) + SIM_S(1));
        client_pause(c, SIM_MS(1200));
    }

    const struct bucket_folder *f =
        bucket_history_folder_of(&c->run->tiered->history, oracle_topic_id(o, topic));
    int replicas = c->run->node_count == 1 ? 1 : 1 + (int)client_below(c, 3);

    if (c->run->stopping || !workload_delete_topic(c, topic))
        return;
    client_pause(c, client_chance(c, 0.5) ? SIM_MS(10)
                                          : c->run->tiered->history.delete_delay_ns / 2 + 1);
    restore(c, f, topic, replicas);
}

/* ---- the client ---- */

static void do_chore(struct client *c, enum tier_run_kind kind)
{
    switch (kind) {
    case TIER_RUN_TRIMMING:
        /* The oracle cannot follow two clients that change the retention. */
        if (!run_has_workload(c->run, WORKLOAD_CONFIGS))
            workload_apply_retention(c);
        break;
    case TIER_RUN_PAUSES:
        interrupt(c, TIERED_PAUSED, "copying paused");
        break;
    case TIER_RUN_SWITCHES:
        interrupt(c, TIERED_OFF, "tiering ended");
        break;
    case TIER_RUN_RESTORES:
        delete_and_restore(c);
        break;
    case TIER_RUN_CLAIMS:
        lose_and_claim(c);
        break;
    default:
        break;
    }
}

void tiered_operator(struct client *c)
{
    while (!c->run->stopping) {
        enum tier_run_kind kind = (enum tier_run_kind)client_below(c, TIER_RUN_KIND_COUNT);

        client_pause(c, SIM_MS(600));
        if (!c->run->stopping && tiered_has(c->run->tiered, kind))
            do_chore(c, kind);
    }
}
