#include "broker/moves/throttles.h"

#include <ctype.h>

#include "broker/client/router.h"
#include "broker/config/config_keys.h"
#include "broker/text/words.h"
#include "storage/format/checkpoint.h"

#define LEADER_RATE   "leader.replication.throttled.rate"
#define FOLLOWER_RATE "follower.replication.throttled.rate"
#define LEADER_LIST   "leader.replication.throttled.replicas"
#define FOLLOWER_LIST "follower.replication.throttled.replicas"

#define TOPICS_PER_ASK 100

static const char *const rate_keys[THROTTLE_SIDES] = {LEADER_RATE, FOLLOWER_RATE};
static const char *const list_keys[THROTTLE_SIDES] = {LEADER_LIST, FOLLOWER_LIST};

static bool is_ours(struct str value)
{
    return value.len >= 2 && value.ptr[0] == '0' && isdigit((unsigned char)value.ptr[1]);
}

static bool is_operators(struct str value)
{
    return value.len > 0 && !is_ours(value);
}

/* Returns our entries of a list. `*has_others` says whether it has more. */
static struct str our_entries(struct admin *a, struct str list, bool *has_others)
{
    char *ours = admin_alloc(a, (size_t)MAX(list.len, 0) + 1, 1), *end = ours;
    struct str entry;

    *has_others = false;
    while (words_split(&list, ',', &entry)) {
        *has_others = *has_others || is_operators(entry);
        if (!is_ours(entry))
            continue;
        if (end > ours)
            *end++ = ',';
        end = mempcpy(end, entry.ptr, (size_t)entry.len);
    }
    return (struct str){ours, (int32_t)(end - ours)};
}

/* ---- reading ---- */

static void take_list(void *ctx, int32_t topic,
                      const struct describe_configs_response_describe_configs_resource_result *c)
{
    struct move_throttles *t = ctx;

    t->lists[topic][str_eq_lit(c->name, FOLLOWER_LIST)] = c->value;
}

/* A synonym has the value as it was written. */
static bool read_rates(struct cli *cli, struct move_throttles *t, int32_t node)
{
    const struct describe_configs_response_describe_configs_result *r = survey_broker_configs(
        cli->admin, t->survey->layout.nodes[node].id, LEADER_RATE " " FOLLOWER_RATE);

    for (int32_t i = 0; r != NULL && i < r->configs.n; i++) {
        const struct describe_configs_response_describe_configs_resource_result *c =
            &r->configs.v[i];

        if (c->synonyms.n > 0 && c->synonyms.v[0].source == CONFIG_SOURCE_DYNAMIC_BROKER)
            t->own_rate[node][str_eq_lit(c->name, FOLLOWER_RATE)] = c->synonyms.v[0].value;
        for (int32_t k = 0; k < c->synonyms.n && !cli_has(cli, "--throttle"); k++) {
            int64_t inherited;

            if (c->synonyms.v[k].source != CONFIG_SOURCE_DYNAMIC_BROKER &&
                parse_int64(c->synonyms.v[k].value, &inherited) && inherited > 0)
                t->rate = MIN(t->rate, inherited);
        }
    }
    return r != NULL;
}

static int64_t rate_in_effect(const struct move_throttles *t, struct str own)
{
    int64_t rate;

    return t->rate > 0 && is_operators(own) && parse_int64(own, &rate) ? rate : t->rate;
}

bool move_throttles_read(struct cli *cli, struct survey *s, int64_t rate,
                         struct move_throttles *out)
{
    struct layout *l = &s->layout;
    bool has_others;

    *out = (struct move_throttles){
        .survey = s,
        .rate = rate,
        .lists = admin_alloc(cli->admin, (size_t)l->topic_count, sizeof *out->lists),
        .own_rate = admin_alloc(cli->admin, (size_t)l->node_count, sizeof *out->own_rate)};
    if (!survey_topic_configs(cli->admin, s, LEADER_LIST " " FOLLOWER_LIST, take_list, out))
        return false;
    for (int32_t n = 0; n < l->node_count; n++)
        if (l->nodes[n].broker && l->nodes[n].up && !read_rates(cli, out, n))
            return false;
    for (int32_t n = 0; n < l->node_count; n++) {
        l->nodes[n].send_rate = rate_in_effect(out, out->own_rate[n][THROTTLE_LEADER]);
        l->nodes[n].fetch_rate = rate_in_effect(out, out->own_rate[n][THROTTLE_FOLLOWER]);
    }
    for (int side = 0; side < THROTTLE_SIDES; side++) {
        for (int32_t n = 0; n < l->node_count; n++)
            out->has_leftovers |= is_ours(out->own_rate[n][side]);
        for (int32_t topic = 0; topic < l->topic_count; topic++)
            out->has_leftovers |=
                our_entries(cli->admin, out->lists[topic][side], &has_others).len > 0;
    }
    return true;
}

bool move_throttles_node_keeps(const struct move_throttles *t, int32_t node)
{
    return is_operators(t->own_rate[node][THROTTLE_LEADER]) ||
           is_operators(t->own_rate[node][THROTTLE_FOLLOWER]);
}

int64_t move_throttles_earlier_rate(const struct move_throttles *t)
{
    int64_t rate;

    for (int32_t n = 0; n < t->survey->layout.node_count; n++)
        for (int side = 0; side < THROTTLE_SIDES; side++)
            if (is_ours(t->own_rate[n][side]) && parse_int64(t->own_rate[n][side], &rate))
                return rate;
    return 0;
}

bool move_throttles_cover(const struct move_throttles *t, const struct layout_partition *p)
{
    struct str rest = t->lists[p->topic][THROTTLE_FOLLOWER], entry;
    int32_t partition, node;

    while (words_split(&rest, ',', &entry))
        if (is_ours(entry) && config_parse_replica(entry, &partition, &node) &&
            partition == p->index && layout_holds(p->adding, node))
            return true;
    return false;
}

/* ---- writing ---- */

/* Changes of topics, or of one broker, that go into one request. */
struct changes {
    struct incremental_alter_configs_request_alter_configs_resource resources[TOPICS_PER_ASK];
    struct incremental_alter_configs_request_alterable_config configs[TOPICS_PER_ASK]
                                                                     [THROTTLE_SIDES];
    int32_t count;
};

/* The changes of one resource must follow each other. */
static void change(struct changes *c, enum config_resource type, struct str name, const char *key,
                   int operation, struct str value)
{
    if (c->count == 0 || !str_eq(c->resources[c->count - 1].resource_name, name)) {
        CHECK(c->count < TOPICS_PER_ASK);
        c->resources[c->count] = (struct incremental_alter_configs_request_alter_configs_resource){
            .resource_type = (int8_t)type,
            .resource_name = name,
            .configs.v = c->configs[c->count]};
        c->count++;
    }
    if (c->resources[c->count - 1].configs.n == THROTTLE_SIDES)
        return; /* a node has described a key twice */
    c->configs[c->count - 1][c->resources[c->count - 1].configs.n++] =
        (struct incremental_alter_configs_request_alterable_config){
            .name = str_from(key), .config_operation = (int8_t)operation, .value = value};
}

/* Sends the changes and forgets them. A topic may have been deleted meanwhile. */
static bool send_changes(struct admin *a, struct admin_route to, struct changes *c)
{
    struct incremental_alter_configs_request q = {.resources = {c->resources, c->count}};

    if (c->count == 0)
        return true;
    c->count = 0;

    const struct incremental_alter_configs_response *r =
        admin_ask(a, to, API_INCREMENTAL_ALTER_CONFIGS, &q);

    for (int32_t i = 0; r != NULL && i < r->responses.n; i++) {
        const struct incremental_alter_configs_response_alter_configs_resource_response *one =
            &r->responses.v[i];

        if (one->error_code == 0 || one->error_code == ERR_UNKNOWN_TOPIC_OR_PARTITION)
            continue;
        admin_refused(a, one->error_code, one->error_message, "change the throttle of %s %.*s",
                      one->resource_type == CONFIG_TOPIC ? "topic" : "node",
                      STR_ARG(one->resource_name));
        return false;
    }
    return r != NULL;
}

/* Sets our rate on one node, or removes it if `rate` is 0. */
static bool write_rates(struct admin *a, const struct move_throttles *t, int32_t node, int64_t rate)
{
    int32_t id = t->survey->layout.nodes[node].id;
    struct str name = admin_printf(a, "%d", id);
    struct changes c = {.count = 0};

    for (int side = 0; side < THROTTLE_SIDES; side++) {
        if (rate > 0 && !is_operators(t->own_rate[node][side]))
            change(&c, CONFIG_BROKER, name, rate_keys[side], CONFIG_OP_SET,
                   admin_printf(a, "0%lld", (long long)rate));
        else if (is_ours(t->own_rate[node][side]))
            change(&c, CONFIG_BROKER, name, rate_keys[side], CONFIG_OP_DELETE, STR_NULL);
    }
    return send_changes(a, TO_NODE(id), &c);
}

bool move_throttles_set_rates(struct admin *a, const struct move_throttles *t)
{
    const struct layout *l = &t->survey->layout;

    for (int32_t n = 0; n < l->node_count; n++)
        if (l->nodes[n].broker && l->nodes[n].up && !write_rates(a, t, n, t->rate))
            return false;
    return true;
}

static void add_entry(struct text *list, const struct plan_step *s, int32_t node)
{
    text_add(list, "%s0%d:%d", list->size > 0 ? "," : "", s->partition->index, node);
}

/* Any replica that has the data may come to lead during the move. */
static void add_entries(const struct plan_step *s, struct text lists[THROTTLE_SIDES])
{
    const struct layout_partition *p = s->partition;

    for (int32_t i = 0; i < p->replicas.n; i++)
        add_entry(&lists[THROTTLE_LEADER], s, p->replicas.v[i]);
    for (int32_t i = 0; i < p->removing.n; i++)
        add_entry(&lists[THROTTLE_LEADER], s, p->removing.v[i]);
    for (int32_t i = 0; i < s->replicas.n; i++)
        if (plan_step_copies_to(s, s->replicas.v[i]))
            add_entry(&lists[THROTTLE_FOLLOWER], s, s->replicas.v[i]);
}

bool move_throttles_list(struct admin *a, const struct move_throttles *t,
                         const struct plan_step *const *steps, int32_t count, bool add)
{
    struct changes c = {.count = 0};

    for (int32_t i = 0; i < count && t->rate > 0;) {
        int32_t topic = steps[i]->partition->topic;
        struct text lists[THROTTLE_SIDES] = {{0}};

        for (; i < count && steps[i]->partition->topic == topic; i++)
            add_entries(steps[i], lists);
        for (int side = 0; side < THROTTLE_SIDES; side++) {
            /* A list that is "*" covers every replica already, and takes no entries. */
            if (lists[side].size > 0 && !str_eq_lit(t->lists[topic][side], "*"))
                change(&c, CONFIG_TOPIC, t->survey->layout.topics[topic].name, list_keys[side],
                       add ? CONFIG_OP_APPEND : CONFIG_OP_SUBTRACT,
                       admin_printf(a, "%s", lists[side].ptr));
            text_deinit(&lists[side]);
        }
        if (c.count == TOPICS_PER_ASK && !send_changes(a, TO_CONTROLLER, &c))
            return false;
    }
    return send_changes(a, TO_CONTROLLER, &c);
}

/* ---- removing ---- */

struct removal {
    struct admin *a;
    const struct survey *survey;
    struct changes changes;
    bool ok;
};

/* An empty list is what remains after the last entry was subtracted. */
static void remove_list(void *ctx, int32_t topic,
                        const struct describe_configs_response_describe_configs_resource_result *c)
{
    struct removal *r = ctx;
    bool has_others;
    struct str ours = our_entries(r->a, c->value, &has_others);

    if (c->config_source != CONFIG_SOURCE_TOPIC || (has_others && ours.len == 0))
        return;
    if (r->changes.count == TOPICS_PER_ASK)
        r->ok = send_changes(r->a, TO_CONTROLLER, &r->changes) && r->ok;
    change(&r->changes, CONFIG_TOPIC, r->survey->layout.topics[topic].name,
           list_keys[str_eq_lit(c->name, FOLLOWER_LIST)],
           has_others ? CONFIG_OP_SUBTRACT : CONFIG_OP_DELETE, has_others ? ours : STR_NULL);
}

bool move_throttles_remove(struct cli *cli)
{
    struct survey s;
    struct removal r = {.a = cli->admin, .survey = &s, .ok = true};

    if (!survey_cluster(cli->admin, &s) ||
        !survey_topic_configs(cli->admin, &s, LEADER_LIST " " FOLLOWER_LIST, remove_list, &r))
        return false;
    r.ok = send_changes(cli->admin, TO_CONTROLLER, &r.changes) && r.ok;

    struct move_throttles t = {
        .survey = &s,
        .own_rate = admin_alloc(cli->admin, (size_t)s.layout.node_count, sizeof *t.own_rate)};

    for (int32_t n = 0; n < s.layout.node_count; n++)
        if (s.layout.nodes[n].broker && s.layout.nodes[n].up)
            r.ok = read_rates(cli, &t, n) && write_rates(cli->admin, &t, n, 0) && r.ok;
    return r.ok;
}
