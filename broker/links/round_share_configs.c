/* broker/links/round_share_configs.c -- the steps of a round that copy share groups' configs. */
#include "broker/links/link_round.h"
#include "broker/links/round_shares.h"
#include "raft-meta/fsm/link_positions.h"

#define GROUPS_PER_REQUEST 100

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
        const struct round_share_input in = {r->home->config, r->image, &response->results.v[k]};

        if (!takes_configs(r, round_offsets_group(last_copy(r), in.source->resource_name)))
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

void round_copy_share_configs(struct link_round *r)
{
    const struct round_offsets *c = last_copy(r);
    const struct str_array keys = round_share_keys(&r->scratch);
    struct describe_configs_request *q = NULL;

    r->share_configs_due = 0;
    for (int32_t k = 0; r->is_reading_offsets && c != NULL && k < c->group_count; k++) {
        const struct source_group *g = &c->groups[k];

        if (g->is_share && !link_copies_shares(r->image))
            round_report_note(
                r->report, &r->report->view.share_groups_not_copied, g->id,
                "Below feature level %d, it is not copied, and skips its backlog "
                "here. Run `fluxmq feature upgrade`, or reset it before you start it.",
                LINKED_SHARES_LEVEL);
        if (!takes_configs(r, g))
            continue;
        if (q == NULL) {
            q = ROUND_ARRAY(&r->scratch, struct describe_configs_request, 1);
            CHECK(CODEC_ARRAY(&r->scratch, q->resources, GROUPS_PER_REQUEST,
                              describe_configs_request_describe_configs_resource));
            q->resources.n = 0;
        }
        q->resources.v[q->resources.n].resource_type = CONFIG_GROUP;
        q->resources.v[q->resources.n].resource_name = g->id;
        q->resources.v[q->resources.n++].configuration_keys = keys;
        r->share_configs_due++;
        if (q->resources.n == GROUPS_PER_REQUEST) {
            round_ask(round_call_new(r, LINK_ANY_BROKER, API_DESCRIBE_CONFIGS, q, take_configs));
            q = NULL;
        }
    }
    if (q != NULL)
        round_ask(round_call_new(r, LINK_ANY_BROKER, API_DESCRIBE_CONFIGS, q, take_configs));
}

/* N19: a finding ends only if this round has seen all groups and their configs. After the last
 * promotion, the commands have already shown what is left. */
void round_check_share_configs(struct link_round *r)
{
    const struct round_offsets *c = last_copy(r);

    r->report->view.share_groups_not_copied.is_checked =
        r->group_pattern == NULL || !round_topics_has_running(r->topics) ||
        (r->is_reading_offsets && c != NULL && !c->has_gap && r->share_configs_due == 0);
}
