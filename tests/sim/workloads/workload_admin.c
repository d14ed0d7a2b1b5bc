/* tests/sim/workloads/workload_admin.c -- who changes and watches the metadata: topics, partitions,
 * configs.
 *
 * What was asked for and not answered is asked again until it is known: then the oracle knows what
 * must be shown. A topic's name belongs to one client; a name that is created again is a new topic
 * to the oracle.
 */
#include <string.h>

#include "tests/sim/workloads/client.h"
#include "tests/sim/faults.h"
#include "tests/sim/tier/tiered.h"

#define TIMEOUT_MS  4000
#define CONFIGS_MAX 17

static struct oracle *oracle_of(struct client *c)
{
    return c->run->oracle;
}

/* ---- CreateTopics ---- */

/* A node that is behind shows the topic that had the name before. */
static bool is_predecessor(struct client *c, const struct uuid *id)
{
    for (int t = 0; t < oracle_topic_count(oracle_of(c)); t++)
        if (uuid_eq(oracle_topic_id(oracle_of(c), t), id))
            return true;
    return false;
}

/* The id of a topic that exists; only for clients that are new enough to see ids. */
static bool find_id(struct client *c, const char *name, struct uuid *id)
{
    void *answer = NULL;

    CHECK(client_version(c, API_METADATA) >= 10);
    if (!client_ask_metadata(c, name, &answer))
        return false;

    const struct metadata_response *a = answer;

    if (a->topics.n != 1)
        sim_violation(c->run->sim, "P9", "Metadata of one topic is answered with %d", a->topics.n);
    if (a->topics.v[0].error_code != ERR_NONE)
        return false;
    *id = a->topics.v[0].topic_id;
    return c->run->node_count == 1 || !is_predecessor(c, id);
}

struct topic_wish {
    struct create_topics_request_creatable_topic_config configs[CONFIGS_MAX];
    int32_t count;
    char numbers[CONFIGS_MAX][24];
    bool flush, unclean;
    int replicas, min_isr;
};

static void wish(struct topic_wish *w, const char *key, int64_t value)
{
    struct create_topics_request_creatable_topic_config *e = &w->configs[w->count];

    codec_init(&create_topics_request_creatable_topic_config_desc, e);
    snprintf(w->numbers[w->count], sizeof w->numbers[0], "%lld", (long long)value);
    e->name = str_from(key);
    e->value = str_from(w->numbers[w->count++]);
}

static void wish_unclean(struct topic_wish *w)
{
    struct create_topics_request_creatable_topic_config *e = &w->configs[w->count++];

    codec_init(&create_topics_request_creatable_topic_config_desc, e);
    e->name = STR_LIT("unclean.leader.election.enable");
    e->value = STR_LIT("true");
    w->unclean = true;
}

static void draw_wish(struct client *c, struct topic_wish *w)
{
    const struct plan *p = &c->run->plan;
    bool is_default = plan_syncs_by_default(p);

    *w = (struct topic_wish){.flush = client_chance(c, MAX(p->flush_share, is_default ? 0.7 : 0))};
    wish(w, "segment.index.bytes", p->segment_index_bytes);
    wish(w, "index.interval.bytes", p->index_interval_bytes);
    wish(w, "segment.ms", p->segment_ms);
    wish(w, "file.delete.delay.ms", p->delete_delay_ms);
    wish(w, "segment.bytes", 1 << 20);
    if (w->flush != is_default)
        wish(w, "flush.messages", w->flush ? 1 : INT64_MAX);
    else if (w->flush)
        sim_count(c->run->sim, "topic that syncs by default");
    w->replicas = w->min_isr = 1;
    if (c->run->node_count == 1)
        return;
    w->replicas = client_chance(c, 0.6) ? 3 : 1 + (int)client_below(c, 3);
    w->min_isr = 2; /* the cluster's own */
    if (client_chance(c, 0.7)) {
        w->min_isr = 1 + (int)client_below(c, 2);
        wish(w, "min.insync.replicas", w->min_isr);
    }
    if (run_has(c->run, EXTRA_UNCLEAN) && client_chance(c, 0.5))
        wish_unclean(w);
}

/* The error code, or -1000 without an answer. */
static int create_once(struct client *c, const char *name, int partitions, struct topic_wish *w,
                       struct uuid *id)
{
    struct create_topics_request q;
    struct create_topics_request_creatable_topic t;
    const struct create_topics_response *a;
    void *answer = NULL;

    codec_init(&create_topics_request_desc, &q);
    codec_init(&create_topics_request_creatable_topic_desc, &t);
    t.name = str_from(name);
    t.num_partitions = partitions;
    t.replication_factor = (int16_t)w->replicas;
    t.configs.v = w->configs;
    t.configs.n = w->count;
    q.topics.v = &t;
    q.topics.n = 1;
    q.timeout_ms = TIMEOUT_MS;
    if (client_call(c, API_CREATE_TOPICS, &q, SIM_MS(TIMEOUT_MS), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    if (a->topics.n != 1)
        sim_violation(c->run->sim, "P9", "CreateTopics of one is answered with %d", a->topics.n);
    client_check_error(c, API_CREATE_TOPICS, a->topics.v[0].error_code);
    *id = a->topics.v[0].topic_id;
    return a->topics.v[0].error_code;
}

static void wish_setting(struct topic_wish *w, const struct topic_setting *s)
{
    int32_t i = 0;

    while (i < w->count && !str_eq_lit(w->configs[i].name, s->key))
        i++;
    CHECK(i < CONFIGS_MAX);
    w->count = MAX(w->count, i + 1);
    codec_init(&create_topics_request_creatable_topic_config_desc, &w->configs[i]);
    w->configs[i].name = str_from(s->key);
    w->configs[i].value = str_from(s->value);
}

static bool is_compacted(const struct topic_wish *w)
{
    for (int32_t i = 0; i < w->count; i++)
        if (str_eq_lit(w->configs[i].name, "cleanup.policy"))
            return true;
    return false;
}

/* The first topic of a run with a store is always tiered, and most others are. */
static void wish_tiering(struct client *c, int topic, bool is_forced, struct topic_wish *w)
{
    struct topic_setting settings[TIERED_TOPIC_SETTINGS_MAX];

    if (c->run->tiered == NULL || is_compacted(w) ||
        (!is_forced && topic > 0 && client_chance(c, 0.2)))
        return;

    int count = tiered_topic_settings(c->run->tiered, TIERED_COPYING, settings);

    for (int i = 0; i < count; i++)
        wish_setting(w, &settings[i]);
    oracle_tiering_begins(oracle_of(c), topic);
}

enum topic_kind { TOPIC_DRAWN, TOPIC_TIERED, TOPIC_PAIR };

static bool create_topic(struct client *c, const char *name, int partitions, enum topic_kind kind,
                         const struct topic_setting *settings, int count)
{
    struct oracle *o = oracle_of(c);
    int topic = oracle_topic_creating(o, name, partitions);
    bool uncertain = false;
    struct topic_wish w;

    draw_wish(c, &w);
    /* Few topics draw two replicas, for which healing has the least to go by. */
    if (plan_has_outages(&c->run->plan, EXTRA_HEALING) && topic == 0 && count == 0 &&
        c->run->plan.seed % 3 == 0) {
        w.replicas = 2;
        w.min_isr = 1;
        wish_setting(&w, &(struct topic_setting){"min.insync.replicas", "1"});
    }
    for (int i = 0; i < count; i++)
        wish_setting(&w, &settings[i]);
    if (kind == TOPIC_PAIR) {
        w.replicas = 2;
        w.min_isr = 1;
        wish_setting(&w, &(struct topic_setting){"min.insync.replicas", "1"});
    }
    wish_tiering(c, topic, kind == TOPIC_TIERED, &w);
    /* The oracle holds a single replica to its writes with acks=1, which a move may lose. */
    if (plan_has_outages(&c->run->plan, EXTRA_HEALING) && (w.replicas == 1 || topic == 1))
        wish_setting(&w, &(struct topic_setting){"healing.pinned", "true"});
    oracle_replication(o, topic, w.replicas, w.min_isr);
    if (w.unclean)
        oracle_may_elect_unclean(o, topic);
    oracle_setting_changing(o, topic, SETTING_FLUSH, w.flush);
    oracle_setting_changed(o, topic, SETTING_FLUSH, w.flush);
    while (!c->run->stopping) {
        struct uuid id = {{0}};
        int code = -1000;

        arena_reset(&c->arena);
        if (client_connect(c, SIM_S(5)))
            code = create_once(c, name, partitions, &w, &id);
        if (code == ERR_TOPIC_ALREADY_EXISTS && !uncertain)
            sim_violation(c->run->sim, "P8", "topic %s exists before it was created", name);
        if ((code == ERR_NONE || code == ERR_TOPIC_ALREADY_EXISTS) &&
            (!uuid_is_zero(&id) || find_id(c, name, &id))) {
            oracle_topic_created(o, topic, c->link->node, &id);
            sim_count(c->run->sim, "topic created");
            return true;
        }
        uncertain = c->unanswered = true;
        fiber_sleep(c->run->sim, SIM_MS(30));
    }
    return false;
}

bool workload_create_topic(struct client *c, const char *name, int partitions)
{
    return create_topic(c, name, partitions, TOPIC_DRAWN, NULL, 0);
}

bool workload_create_tiered(struct client *c, const char *name, int partitions,
                            const struct topic_setting *settings, int count)
{
    return create_topic(c, name, partitions, TOPIC_TIERED, settings, count);
}

int workload_create_apart(struct client *c, const char *name, int partitions,
                          const struct topic_setting *settings, int count)
{
    int topic = oracle_topic_count(oracle_of(c));

    CHECK(create_topic(c, name, partitions, TOPIC_DRAWN, settings, count));
    oracle_set_apart(oracle_of(c), topic);
    return topic;
}

int workload_create_pair(struct client *c, const char *name)
{
    int topic = oracle_topic_count(oracle_of(c));

    CHECK(create_topic(c, name, 1, TOPIC_PAIR, NULL, 0));
    oracle_set_apart(oracle_of(c), topic);
    return topic;
}

/* ---- DeleteTopics ---- */

static int delete_once(struct client *c, int topic)
{
    struct delete_topics_request q;
    struct delete_topics_request_delete_topic_state t;
    const struct delete_topics_response *a;
    struct str name = client_topic_name(c, topic);
    void *answer = NULL;

    codec_init(&delete_topics_request_desc, &q);
    codec_init(&delete_topics_request_delete_topic_state_desc, &t);
    if (client_version(c, API_DELETE_TOPICS) >= 6) {
        if (client_chance(c, 0.5))
            t.name = name;
        else
            t.topic_id = *oracle_topic_id(oracle_of(c), topic);
        q.topics.v = &t;
        q.topics.n = 1;
    } else {
        q.topic_names.v = &name;
        q.topic_names.n = 1;
    }
    q.timeout_ms = TIMEOUT_MS;
    if (client_call(c, API_DELETE_TOPICS, &q, SIM_MS(TIMEOUT_MS), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    if (a->responses.n != 1)
        sim_violation(c->run->sim, "P9", "DeleteTopics of one is answered with %d", a->responses.n);
    client_check_error(c, API_DELETE_TOPICS, a->responses.v[0].error_code);
    return a->responses.v[0].error_code;
}

bool workload_delete_topic(struct client *c, int topic)
{
    bool uncertain = false;

    oracle_topic_deleting(oracle_of(c), topic);
    while (!c->run->stopping) {
        int code = -1000;
        bool unknown;

        arena_reset(&c->arena);
        if (client_connect(c, SIM_S(5)))
            code = delete_once(c, topic);
        unknown = code == ERR_UNKNOWN_TOPIC_OR_PARTITION || code == ERR_UNKNOWN_TOPIC_ID;
        if (unknown && !uncertain)
            sim_violation(c->run->sim, "P8", "topic %s was gone before it was deleted",
                          oracle_topic_name(oracle_of(c), topic));
        if (code == ERR_NONE || unknown) {
            oracle_topic_deleted(oracle_of(c), topic, c->link->node);
            sim_count(c->run->sim, "topic deleted");
            return true;
        }
        uncertain = c->unanswered = true;
        fiber_sleep(c->run->sim, SIM_MS(30));
    }
    return false;
}

static int topic_named(struct client *c, const char *name)
{
    for (int t = oracle_topic_count(oracle_of(c)) - 1; t >= 0; t--)
        if (strcmp(oracle_topic_name(oracle_of(c), t), name) == 0)
            return oracle_topic_state(oracle_of(c), t) == TOPIC_THERE ? t : -1;
    return -1;
}

void workload_topics(struct client *c)
{
    char name[ORACLE_TOPIC_NAME_SIZE];
    int topic, names = 0;

    snprintf(name, sizeof name, "churn-%d", c->number);
    while (!c->run->stopping) {
        client_think(c);
        /* What was asked for by name and not answered might meet the next topic of that name, long
         * after: a cut may have held the request, or a node that waited for another leader. */
        if (c->unanswered)
            snprintf(name, sizeof name, "churn-%d.%d", c->number, ++names);
        c->unanswered = false;
        if (!workload_create_topic(c, name, 1 + (int)client_below(c, 3)))
            return;
        client_pause(c, SIM_S(3));
        topic = topic_named(c, name);
        if (topic < 0 || c->run->stopping || !workload_delete_topic(c, topic))
            return;
        if (client_chance(c, 0.3))
            client_pause(c, SIM_S(1));
    }
}

/* ---- CreatePartitions ---- */

static int add_once(struct client *c, int topic, int count)
{
    struct create_partitions_request q;
    struct create_partitions_request_create_partitions_topic t;
    const struct create_partitions_response *a;
    void *answer = NULL;

    codec_init(&create_partitions_request_desc, &q);
    codec_init(&create_partitions_request_create_partitions_topic_desc, &t);
    t.name = client_topic_name(c, topic);
    t.count = count;
    t.assignments.n = -1;
    q.topics.v = &t;
    q.topics.n = 1;
    q.timeout_ms = TIMEOUT_MS;
    if (client_call(c, API_CREATE_PARTITIONS, &q, SIM_MS(TIMEOUT_MS), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    if (a->results.n != 1)
        sim_violation(c->run->sim, "P9", "CreatePartitions of one is answered with %d",
                      a->results.n);
    client_check_error(c, API_CREATE_PARTITIONS, a->results.v[0].error_code);
    return a->results.v[0].error_code;
}

bool client_add_partitions(struct client *c, int topic, int count)
{
    arena_reset(&c->arena);

    int code = client_connect(c, SIM_S(5)) ? add_once(c, topic, count) : -1000;

    return code == ERR_NONE || code == ERR_INVALID_PARTITIONS;
}

void workload_partitions(struct client *c)
{
    while (!c->run->stopping) {
        int topic, count, code = -1000;

        client_think(c);
        client_pause(c, SIM_S(3));
        topic = client_pick_lasting(c);
        if (topic < 0)
            continue;
        count = oracle_topic_partitions(oracle_of(c), topic) + 1;
        if (count > ORACLE_PARTITIONS_MAX / 2)
            continue;
        oracle_partitions_adding(oracle_of(c), topic, count);
        while (!c->run->stopping && code != ERR_NONE && code != ERR_INVALID_PARTITIONS &&
               oracle_topic_state(oracle_of(c), topic) == TOPIC_THERE) {
            arena_reset(&c->arena);
            code = client_connect(c, SIM_S(5)) ? add_once(c, topic, count) : -1000;
            if (code != ERR_NONE)
                fiber_sleep(c->run->sim, SIM_MS(30));
        }
        if (code != ERR_NONE && code != ERR_INVALID_PARTITIONS)
            continue;
        oracle_partitions_added(oracle_of(c), topic, c->link->node, count);
        sim_count(c->run->sim, "partition added");
    }
}

/* ---- configs ---- */

struct change {
    const char *key;
    const char *value; /* NULL: back to the default */
    int setting;       /* enum oracle_setting, -1: none */
    bool on;
};

/* Behind what turns retention on stands what turns it off. */
static const struct change changes[] = {
    {"flush.messages", "1", SETTING_FLUSH, true},
    {"flush.messages", "1", SETTING_FLUSH, true},
    {"flush.messages", NULL, SETTING_FLUSH, false},
    {"retention.bytes", "30000", SETTING_RETENTION_BYTES, true}, /* ORACLE_RETENTION_BYTES */
    {"retention.bytes", NULL, SETTING_RETENTION_BYTES, false},
    {"retention.ms", "5000", SETTING_RETENTION_MS, true}, /* ORACLE_RETENTION_MS */
    {"retention.ms", NULL, SETTING_RETENTION_MS, false},
    {"max.message.bytes", "3000", -1, false},
    {"max.message.bytes", NULL, -1, false},
    {"message.timestamp.type", "LogAppendTime", -1, false},
    {"message.timestamp.type", "CreateTime", -1, false},
    {"compression.type", "gzip", -1, false},
    {"compression.type", "lz4", -1, false},
    {"compression.type", "zstd", -1, false},
    {"compression.type", "uncompressed", -1, false},
    {"compression.type", NULL, -1, false},
    {"segment.index.bytes", "16", -1, false},
    {"segment.index.bytes", "4000", -1, false},
    {"segment.ms", "300", -1, false},
    {"segment.ms", "60000", -1, false},
};

/* They replace the first rows of `changes` where the default is 1. */
static const struct change changes_of_synced[] = {
    {"flush.messages", "1", SETTING_FLUSH, true},
    {"flush.messages", NULL, SETTING_FLUSH, true},
    {"flush.messages", UNSYNCED, SETTING_FLUSH, false},
};

/* An index of 16 bytes makes a segment of each batch. Only the runs that begin with such an index
 * have disks that can sync so many files in time. */
static bool overloads_disks(const struct run *r, const struct change *g)
{
    return strcmp(g->key, "segment.index.bytes") == 0 && strcmp(g->value, "16") == 0 &&
           r->plan.segment_index_bytes >= 64 && r->node_count > 1;
}

static int alter_resource(struct client *c, enum config_resource type, struct str name,
                          const struct change *g)
{
    struct incremental_alter_configs_request q;
    struct incremental_alter_configs_request_alter_configs_resource r;
    struct incremental_alter_configs_request_alterable_config e;
    const struct incremental_alter_configs_response *a;
    void *answer = NULL;

    codec_init(&incremental_alter_configs_request_desc, &q);
    codec_init(&incremental_alter_configs_request_alter_configs_resource_desc, &r);
    codec_init(&incremental_alter_configs_request_alterable_config_desc, &e);
    e.name = str_from(g->key);
    e.value = str_from(g->value);
    e.config_operation = g->value != NULL ? 0 : 1;
    r.resource_type = (int8_t)type;
    r.resource_name = name;
    r.configs.v = &e;
    r.configs.n = 1;
    q.resources.v = &r;
    q.resources.n = 1;
    if (client_call(c, API_INCREMENTAL_ALTER_CONFIGS, &q, SIM_MS(TIMEOUT_MS), &answer) != ERR_NONE)
        return -1000;
    a = answer;
    if (a->responses.n != 1)
        sim_violation(c->run->sim, "P9", "one change of configs is answered with %d",
                      a->responses.n);
    client_check_error(c, API_INCREMENTAL_ALTER_CONFIGS, a->responses.v[0].error_code);
    return a->responses.v[0].error_code;
}

static int alter_once(struct client *c, int topic, const struct change *g)
{
    return alter_resource(c, CONFIG_TOPIC, client_topic_name(c, topic), g);
}

bool client_set_cluster_config(struct client *c, const struct topic_setting *s)
{
    const struct change change = {.key = s->key, .value = s->value};

    arena_reset(&c->arena);
    return client_connect(c, SIM_S(5)) &&
           alter_resource(c, CONFIG_BROKER, STR_EMPTY, &change) == ERR_NONE;
}

bool client_set_group_config(struct client *c, const char *group, const struct topic_setting *s)
{
    const struct change change = {.key = s->key, .value = s->value};

    arena_reset(&c->arena);
    return client_connect(c, SIM_S(5)) &&
           alter_resource(c, CONFIG_GROUP, str_from(group), &change) == ERR_NONE;
}

bool client_set_config(struct client *c, int topic, const struct topic_setting *s)
{
    arena_reset(&c->arena);
    return client_connect(c, SIM_S(5)) &&
           alter_once(c, topic, &(struct change){.key = s->key, .value = s->value}) == ERR_NONE;
}

/* P8: the node shows what it acknowledged. */
static void check_shown(struct client *c, int topic, const struct change *g)
{
    struct describe_configs_request q;
    struct describe_configs_request_describe_configs_resource r;
    struct str key = str_from(g->key);
    const struct describe_configs_response *a;
    void *answer = NULL;

    codec_init(&describe_configs_request_desc, &q);
    codec_init(&describe_configs_request_describe_configs_resource_desc, &r);
    r.resource_type = 2;
    r.resource_name = client_topic_name(c, topic);
    r.configuration_keys.v = &key;
    r.configuration_keys.n = 1;
    q.resources.v = &r;
    q.resources.n = 1;
    if (!client_connect(c, SIM_S(3)) ||
        client_call(c, API_DESCRIBE_CONFIGS, &q, 0, &answer) != ERR_NONE)
        return;
    a = answer;
    if (oracle_topic_state(oracle_of(c), topic) != TOPIC_THERE)
        return;
    sim_checked(c->run->sim, "P8");
    if (a->results.n != 1 || a->results.v[0].error_code != 0 || a->results.v[0].configs.n != 1 ||
        !str_eq_lit(a->results.v[0].configs.v[0].value, g->value))
        sim_violation(c->run->sim, "P8", "topic %s: %s=%s was acknowledged and is not shown",
                      oracle_topic_name(oracle_of(c), topic), g->key, g->value);
}

static bool same_value(const char *a, const char *b)
{
    return a == b || (a != NULL && b != NULL && strcmp(a, b) == 0);
}

static void note_unheard(struct client *c, int topic, const struct change *g)
{
    if (c->unheard_count < UNHEARD_MAX)
        c->unheard[c->unheard_count++] = (struct unheard){topic, g->key, g->value};
}

/* Whether another value of the setting, asked for earlier, may yet take the place of this one: a
 * cut held the request, or the node that was asked did, for the next leader of the quorum, and
 * nobody told it to forget it. */
static bool may_be_undone(const struct client *c, int topic, const struct change *g)
{
    for (int i = 0; i < c->unheard_count; i++) {
        const struct unheard *u = &c->unheard[i];

        if (u->topic == topic && strcmp(u->key, g->key) == 0 && !same_value(u->value, g->value))
            return true;
    }
    return c->unheard_count == UNHEARD_MAX;
}

static void change_config(struct client *c, int topic, const struct change *g)
{
    struct oracle *o = oracle_of(c);
    int code = -1000;

    if (g->setting >= 0)
        oracle_setting_changing(o, topic, (enum oracle_setting)g->setting, g->on);
    while (!c->run->stopping && code != ERR_NONE && oracle_topic_state(o, topic) == TOPIC_THERE) {
        arena_reset(&c->arena);
        code = client_connect(c, SIM_S(5)) ? alter_once(c, topic, g) : -1000;
        if (code != ERR_NONE) {
            note_unheard(c, topic, g);
            fiber_sleep(c->run->sim, SIM_MS(30));
        }
    }
    if (code != ERR_NONE)
        return;
    if (g->setting >= 0)
        oracle_setting_changed(o, topic, (enum oracle_setting)g->setting, g->on);
    sim_count(c->run->sim, "config changed");
    if (g->value != NULL && oracle_topic_state(o, topic) == TOPIC_THERE &&
        !may_be_undone(c, topic, g))
        check_shown(c, topic, g);
}

/* The fewest replicas in sync of a partition, and its leader, as one node shows it; 0: unknown. */
static int smallest_isr(struct client *c, int topic, int *leader)
{
    const struct metadata_response *a;
    void *answer = NULL;
    int fewest = 0;

    arena_reset(&c->arena);
    if (!client_connect(c, SIM_S(1)) ||
        !client_ask_metadata(c, oracle_topic_name(oracle_of(c), topic), &answer))
        return 0;
    a = answer;
    for (int32_t i = 0; a->topics.n == 1 && i < a->topics.v[0].partitions.n; i++) {
        int count = a->topics.v[0].partitions.v[i].isr_nodes.n;

        if (count > 0 && (fewest == 0 || count < fewest)) {
            fewest = count;
            *leader = a->topics.v[0].partitions.v[i].leader_id;
        }
    }
    return fewest;
}

static void set_min_isr(struct client *c, int topic, int replicas, int least)
{
    static const char *const texts[] = {"1", "2", "3"};
    const struct change to = {"min.insync.replicas", texts[least - 1], -1, false};

    oracle_replication(oracle_of(c), topic, replicas, least); /* the least ever counts */
    change_config(c, topic, &to);
    sim_count(c->run->sim, "min.insync.replicas changed");
}

/* As many as are in sync, and one more, in turn: so there are too few between a step of the high
 * watermark and the answer, which the leader's workers are slow to give. */
static void waver(struct client *c, int topic, int replicas, int in_sync, int leader)
{
    client_close(c);
    c->shunned = leader;
    faults_starve(c->run->faults, leader, true);
    for (int i = 0; i < 24 && !faults_are_over(c->run->faults); i++) {
        set_min_isr(c, topic, replicas, in_sync);
        fiber_sleep(c->run->sim, SIM_MS(i == 0 ? 0 : 100));
        set_min_isr(c, topic, replicas, in_sync + 1);
        fiber_sleep(c->run->sim, SIM_MS(40));
    }
    faults_starve(c->run->faults, leader, false);
    c->shunned = 0;
    set_min_isr(c, topic, replicas, in_sync);
}

/* Who is asked for two replicas and has one asks for less, until all is well. */
static void follow_min_isr(struct client *c, int topic)
{
    int replicas = __builtin_popcount(oracle_replica_nodes(oracle_of(c), topic, 0));
    uint64_t until = sim_now(c->run->sim) + SIM_S(5);

    if (replicas < 2)
        return;
    set_min_isr(c, topic, replicas, 2);
    while (!c->run->stopping && sim_now(c->run->sim) < until) {
        int leader = -1, in_sync = smallest_isr(c, topic, &leader);

        if (in_sync == 1 && !c->run->plan.min_isr_moves)
            return;
        if (leader > 0 && in_sync < MIN(replicas, 3) && run_has(c->run, EXTRA_WAVERING) &&
            !faults_are_over(c->run->faults)) {
            waver(c, topic, replicas, in_sync, leader);
            return;
        }
        if (in_sync == 1) {
            set_min_isr(c, topic, replicas, 1);
            return;
        }
        fiber_sleep(c->run->sim, SIM_MS(30));
    }
}

static void try_change(struct client *c, int topic, const struct change *g)
{
    if (!may_be_undone(c, topic, g))
        change_config(c, topic, g);
}

void workload_apply_retention(struct client *c)
{
    int topic = client_pick_lasting(c);
    int setting = client_chance(c, 0.5) ? SETTING_RETENTION_BYTES : SETTING_RETENTION_MS;
    const struct change *g = changes;

    if (topic < 0)
        return;
    while (g->setting != setting)
        g++;
    try_change(c, topic, g);
    client_pause(c, SIM_S(2));
    try_change(c, topic, g + 1);
}

void workload_configs(struct client *c)
{
    while (!c->run->stopping) {
        const struct change *g;
        int topic;

        client_think(c);
        client_pause(c, SIM_MS(800));
        topic = client_pick_lasting(c);
        if (topic >= 0 && c->run->node_count > 1 &&
            (c->run->plan.min_isr_moves || run_has(c->run, EXTRA_WAVERING)) &&
            client_chance(c, 0.3)) {
            follow_min_isr(c, topic);
        } else if (topic >= 0) {
            g = &changes[client_below(c, ARRAY_COUNT(changes))];
            if (overloads_disks(c->run, g))
                g++;
            if (g->setting == SETTING_FLUSH && plan_syncs_by_default(&c->run->plan))
                g = &changes_of_synced[g - changes];
            try_change(c, topic, g);
            /* What retention leaves is known once it has been off for a while, in peace. */
            if (g->on && g->setting != SETTING_FLUSH && run_has(c->run, EXTRA_PEACE)) {
                client_pause(c, SIM_S(2));
                try_change(c, topic, g + 1);
            }
        }
    }
}

/* ---- who only looks ---- */

void workload_poller(struct client *c)
{
    while (!c->run->stopping) {
        void *answer = NULL;
        const char *name = NULL;
        int topic;

        client_think(c);
        if (client_chance(c, 0.1))
            client_close(c); /* and asks for the versions again */
        if (!client_connect(c, SIM_S(5)))
            continue;
        topic = client_pick_topic(c);
        if (topic >= 0 && client_chance(c, 0.5))
            name = oracle_topic_name(oracle_of(c), topic);
        if (client_ask_metadata(c, name, &answer))
            sim_count(c->run->sim, "metadata");
    }
}
