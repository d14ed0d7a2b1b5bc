/* broker/links/round_share_configs.c -- the steps of a round that copy share groups' configs. */
#include "broker/links/link_round.h"
#include "broker/links/round_shares.h"
#include "protocol/base/elapsed.h"
#include "raft-meta/fsm/link_positions.h"

#define GROUPS_PER_REQUEST   100
#define UNSTARTED_GROUPS_MAX 1000
#define GROUP_ID_BYTES_MAX   255     /* A group with a longer id can have no configs here. */
#define DENIED_PAUSE_MS      3600000 /* The source may log each denial. */

/* The newest copy that has read the source's groups, or NULL. */
static const struct round_offsets *last_copy(const struct link_round *r)
{
    return r->waiting_offsets != NULL ? r->waiting_offsets : r->stored_offsets;
}

static bool takes_configs(const struct link_round *r, const struct source_group *g)
{
    return g != NULL && g->is_share && g->count > 0 &&
           link_owns_share_group(r->image, r->link->name, g->id);
}

/* A group can have configs before its first member joins, and they decide where it starts. */
static bool has_not_started(const struct link_round *r, struct str id)
{
    const struct source_group *g = round_offsets_group(last_copy(r), id);

    return (g == NULL || (g->is_share && g->count == 0)) && round_topics_has_running(r->topics) &&
           link_pattern_matches(r->group_pattern, id) && link_may_add_group_configs(r->image, id);
}

static void take_changes(struct link_round *r, struct round_command *c, enum err e)
{
    const MetaSetConfigs *body = c->command.set_configs;
    const MetaOutcome *o = c->proposal.outcome;

    for (size_t k = 0; k < body->n_resources; k++)
        if (e != ERR_NONE || (k < o->n_items && o->items[k]->error != 0))
            round_report_note(r->report, &r->report->view.share_groups_not_copied,
                              proto_view(body->resources[k]->name),
                              "This cluster has not stored its configs: %s",
                              e != ERR_NONE ? err_name(e) : o->items[k]->message);
}

static void take_configs(struct link_round *r, struct round_call *c)
{
    const struct describe_configs_request *asked = c->call.request;
    const struct describe_configs_response *response = c->call.response;
    MetaSetConfigs *body = ROUND_ARRAY(&r->scratch, MetaSetConfigs, 1);

    meta_set_configs__init(body);
    body->resources = ROUND_ARRAY(&r->scratch, MetaSetConfigs__Resource *, asked->resources.n);
    for (int32_t k = 0; k < MIN(response->results.n, asked->resources.n); k++) {
        const struct str id = response->results.v[k].resource_name;
        const struct round_share_input in = {r->home->config, r->image, &response->results.v[k],
                                             has_not_started(r, id)};

        if (!in.only_adds && !takes_configs(r, round_offsets_group(last_copy(r), id)))
            continue;

        MetaSetConfigs__Resource *change = round_share_plan_configs(&in, &r->scratch, r->report);

        r->share_configs_due--;
        if (change != NULL)
            body->resources[body->n_resources++] = change;
    }
    if (body->n_resources == 0)
        return;

    struct round_command *command = round_command_new(r, "store the configs of share groups");

    command->command.body_case = META_COMMAND__BODY_SET_CONFIGS;
    command->command.set_configs = body;
    command->take = take_changes;
    round_propose(command);
}

static void ask_configs(struct link_round *r, const struct str *groups, int32_t count)
{
    const struct str_array keys = round_share_keys(&r->scratch);

    r->share_configs_due += count;
    for (int32_t first = 0; first < count; first += GROUPS_PER_REQUEST) {
        struct describe_configs_request *q =
            ROUND_ARRAY(&r->scratch, struct describe_configs_request, 1);

        CHECK(CODEC_ARRAY(&r->scratch, q->resources, MIN(count - first, GROUPS_PER_REQUEST),
                          describe_configs_request_describe_configs_resource));
        for (int32_t k = 0; k < q->resources.n; k++) {
            q->resources.v[k].resource_type = CONFIG_GROUP;
            q->resources.v[k].resource_name = groups[first + k];
            q->resources.v[k].configuration_keys = keys;
        }
        round_ask(round_call_new(r, LINK_ANY_BROKER, API_DESCRIBE_CONFIGS, q, take_configs));
    }
}

/* After any other error than these, the next round asks again. */
static void take_listing_error(struct link_round *r, enum err e)
{
    if (e == ERR_CLUSTER_AUTHORIZATION_FAILED || e == ERR_UNSUPPORTED_VERSION) {
        r->lists_configs_ns = after_ms(env_now_ns(r->home->env), DENIED_PAUSE_MS);
        return;
    }
    r->share_configs_due++; /* so this round ends no finding (Y19) */
    round_report_problem(r->report, "the source has not listed the groups that have configs: %s",
                         err_name(e));
}

static void take_configured_groups(struct link_round *r, struct round_call *c)
{
    const struct list_config_resources_response *response = c->call.response;
    struct str *groups = ROUND_ARRAY(&r->scratch, struct str, UNSTARTED_GROUPS_MAX);
    struct str first_left_out = {NULL, 0};
    int32_t count = 0, left_out_count = 0;

    if (response->error_code != 0) {
        take_listing_error(r, (enum err)response->error_code);
        return;
    }
    for (int32_t k = 0; k < response->config_resources.n; k++) {
        const struct str id = response->config_resources.v[k].resource_name;

        if (id.len <= 0 || id.len > GROUP_ID_BYTES_MAX ||
            memchr(id.ptr, 0, (size_t)id.len) != NULL || !has_not_started(r, id))
            continue;
        if (count < UNSTARTED_GROUPS_MAX)
            groups[count++] = str_from(round_text(&r->scratch, id));
        else if (left_out_count++ == 0)
            first_left_out = id;
    }
    if (left_out_count > 0)
        round_report_note(r->report, &r->report->view.share_groups_not_copied, first_left_out,
                          "Its configs and those of %d more groups are not copied, because a link "
                          "takes at most %d groups that have not started. Set them here, or narrow "
                          "--groups.",
                          left_out_count - 1, UNSTARTED_GROUPS_MAX);
    ask_configs(r, groups, count);
}

static void list_configured_groups(struct link_round *r)
{
    struct list_config_resources_request *q =
        ROUND_ARRAY(&r->scratch, struct list_config_resources_request, 1);
    struct round_call *c =
        round_call_new(r, LINK_ANY_BROKER, API_LIST_CONFIG_RESOURCES, q, take_configured_groups);

    CHECK(CODEC_ARRAY_PLAIN(&r->scratch, q->resource_types, 1));
    q->resource_types.v[0] = CONFIG_GROUP;
    c->is_optional = true;
    round_ask(c);
}

void round_copy_share_configs(struct link_round *r)
{
    const struct round_offsets *c = last_copy(r);

    r->share_configs_due = 0;
    if (!r->is_reading_offsets || c == NULL)
        return;

    struct str *groups = ROUND_ARRAY(&r->scratch, struct str, c->group_count);
    int32_t count = 0;

    for (int32_t i = 0; i < c->group_count; i++) {
        const struct source_group *g = &c->groups[i];

        if (g->is_share && !link_copies_shares(r->image))
            round_report_note(
                r->report, &r->report->view.share_groups_not_copied, g->id,
                "Below feature level %d, it is not copied, and skips its backlog "
                "here. Run `fluxmq feature upgrade`, or reset it before you start it.",
                LINKED_SHARES_LEVEL);
        if (takes_configs(r, g))
            groups[count++] = g->id;
    }
    ask_configs(r, groups, count);
    if (link_copies_shares(r->image) && round_topics_has_running(r->topics) &&
        env_now_ns(r->home->env) >= r->lists_configs_ns)
        list_configured_groups(r);
}

/* Y19: a finding ends only if this round has seen all groups and their configs. After the last
 * promotion, the commands have already shown what is left. */
void round_check_share_configs(struct link_round *r)
{
    const struct round_offsets *c = last_copy(r);

    r->report->view.share_groups_not_copied.is_checked =
        r->group_pattern == NULL || !round_topics_has_running(r->topics) ||
        (r->is_reading_offsets && c != NULL && !c->has_gap && r->share_configs_due == 0);
}
