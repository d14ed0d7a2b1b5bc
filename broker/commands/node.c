/* broker/commands/node.c -- `fluxmq node`: list, decommission and maintenance. */
#include "broker/client/router.h"
#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/text/units.h"
#include "broker/moves/runner.h"
#include "broker/moves/report.h"

/* A topic that is created meanwhile may be placed on the node, so decommission plans again. */
#define ROUNDS_MAX 10

static bool parse_ids(struct admin *a, struct int32_array *out)
{
    *out =
        (struct int32_array){admin_alloc(a, (size_t)a->options.operand_count, sizeof *out->v), 0};
    for (int i = 0; i < a->options.operand_count; i++) {
        int32_t id;

        if (!parse_int32(admin_operand(a, i), &id) || id < 0) {
            admin_fail(a, EXIT_USAGE,
                       "found \"%.100s\", expected a node's id; `fluxmq node list` shows the ids",
                       a->options.operands[i]);
            return false;
        }
        if (!layout_holds(*out, id))
            out->v[out->n++] = id;
    }
    return true;
}

static bool check_known(struct admin *a, const struct layout *l, int32_t id, const char *remark)
{
    struct admin_nearest nearest = {.typed = admin_printf(a, "%d", id)};
    struct str all = STR_EMPTY;

    if (layout_find(l, id) >= 0)
        return true;
    for (int32_t n = 0; n < l->node_count; n++) {
        admin_nearest_offer(&nearest, admin_printf(a, "%d", l->nodes[n].id));
        if (all.len < 200)
            all = admin_printf(a, "%s%s%d", all.ptr, n > 0 ? ", " : "", l->nodes[n].id);
    }
    /* Any two short numbers are one typing error apart, which is no reason to suggest one. */
    admin_fail(a, EXIT_FINDING, "the cluster has no node %d%s; its nodes are %s%s%s", id, remark,
               all.ptr, all.len < 200 ? "" : " and more",
               nearest.typed.len > 2 ? admin_nearest_hint(&nearest) : "");
    return false;
}

/* ---- list ---- */

static int list(struct admin *a)
{
    struct survey survey;

    if (!survey_cluster(a, &survey))
        return a->failure;

    const struct layout *l = &survey.layout;
    struct {
        int32_t replicas, leaders;
    } *counts = admin_alloc(a, (size_t)l->node_count, sizeof *counts);

    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++) {
        for (int32_t i = 0; i < p->replicas.n; i++)
            counts[layout_find(l, p->replicas.v[i])].replicas++;
        for (int32_t i = 0; i < p->removing.n; i++)
            counts[layout_find(l, p->removing.v[i])].replicas++;
        if (layout_find(l, p->leader) >= 0)
            counts[layout_find(l, p->leader)].leaders++;
    }

    json_t *rows = json_array();

    a->result = json_pack("{s:o}", "nodes", rows);
    for (int32_t i = 0; i < l->node_count; i++) {
        const struct layout_node *n = &l->nodes[i];

        admin_add_row(rows, "{s:i,s:o,s:b,s:b,s:b,s:i,s:i}", "node", n->id, "rack",
                      admin_json_text(n->rack), "up", n->up, "broker", n->broker, "voter", n->voter,
                      "replicas", counts[i].replicas, "leaders", counts[i].leaders);
    }
    admin_print_table(a, rows, "node rack up broker voter replicas leaders");
    if (!survey.has_quorum)
        return admin_fail(a, EXIT_FINDING,
                          "the metadata quorum has no leader, so this list may be out of date; "
                          "`fluxmq status` says why");
    return EXIT_OK;
}

/* ---- decommission ---- */

struct decommission {
    struct admin *a;
    struct int32_array ids;
    struct move_limits limits;
    struct survey survey;
    struct move_throttles throttles;
    struct plan plan;
};

static bool make_plan(struct decommission *d)
{
    struct admin *a = d->a;

    plan_deinit(&d->plan);
    if (!survey_for_plan(a, &d->survey, -1))
        return false;
    for (int32_t i = 0; i < d->ids.n; i++)
        if (!check_known(a, &d->survey.layout, d->ids.v[i], ", or it has been removed already"))
            return false;
    if (!move_throttles_read(a, &d->survey, d->limits.rate, &d->throttles))
        return false;
    plan_decommission(&d->plan, &d->survey.layout, d->ids);
    return true;
}

static const struct layout_node *leaving_node(const struct decommission *d, int32_t i)
{
    return &d->survey.layout.nodes[layout_find(&d->survey.layout, d->ids.v[i])];
}

/* The last requests go to a broker that stays, because a removed node can no longer propose. */
static bool find_remaining_broker(struct decommission *d, struct admin_route *out)
{
    const struct layout *l = &d->survey.layout;

    for (const struct layout_node *n = l->nodes; n < l->nodes + l->node_count; n++) {
        *out = TO_NODE(n->id);
        if (n->broker && n->up && !layout_holds(d->ids, n->id))
            return true;
    }
    admin_fail(d->a, EXIT_FINDING, "no running broker would be left; add or start one first");
    return false;
}

static bool empty_nodes(struct decommission *d)
{
    struct admin *a = d->a;

    for (int round = 0; round < ROUNDS_MAX; round++) {
        if (!move_runner_copy(a, &d->plan, &d->throttles, d->limits.moves_max))
            return false;
        /* The node is empty whether or not the preferred replicas lead. */
        if (!move_runner_elect(a, &d->plan) && !admin_is_interrupted())
            (void)admin_report(a);
        if (admin_is_interrupted()) {
            admin_fail(a, EXIT_FINDING, "interrupted; run the same command again to continue");
            return false;
        }
        if (!make_plan(d))
            return false;
        if (plan_is_refused(&d->plan) || d->plan.moves > 0) {
            admin_say(a, "The cluster has changed meanwhile, so there is a further plan.");
            if (!plan_report(a, &d->plan, &d->throttles))
                return false;
        }
        if (d->plan.moves == 0)
            return true;
    }
    admin_fail(a, EXIT_FINDING,
               "new partitions keep being placed on the node; stop it, and run the command again");
    return false;
}

/* The quorum refuses a change while the previous one is running, or while it has too few voters
 * that respond. Both may pass. A repeated request finds the voter gone. */
static bool remove_voter(struct decommission *d, struct admin_route to, const struct layout_node *n)
{
    struct admin *a = d->a;
    struct admin_retry retry = admin_retry_begin(a);
    struct remove_raft_voter_request q = {
        .cluster_id = d->survey.cluster_id, .voter_id = n->id, .voter_directory_id = n->voter_id};
    const struct remove_raft_voter_response *r;

    do
        r = admin_ask(a, to, API_REMOVE_RAFT_VOTER, &q);
    while (r != NULL && r->error_code == ERR_REQUEST_TIMED_OUT && admin_retry(&retry));
    if (r == NULL)
        return false;
    if (r->error_code != 0 && r->error_code != ERR_VOTER_NOT_FOUND) {
        admin_refused(a, r->error_code, r->error_message, "remove node %d from the quorum", n->id);
        return false;
    }
    admin_say(a, "Node %d has left the quorum. Remove it from the other nodes' quorum setting.",
              n->id);
    return true;
}

static bool unregister(struct admin *a, struct admin_route to, const struct layout_node *n)
{
    struct unregister_broker_request q = {.broker_id = n->id};
    const struct unregister_broker_response *r = admin_ask(a, to, API_UNREGISTER_BROKER, &q);

    if (r == NULL)
        return false;
    if (r->error_code != 0 && r->error_code != ERR_BROKER_ID_NOT_REGISTERED) {
        admin_refused(a, r->error_code, r->error_message, "unregister node %d", n->id);
        return false;
    }
    admin_say(a, "Node %d is decommissioned. %s, because it joins again if it is started.", n->id,
              n->up ? "Stop it and disable its service" : "Keep it stopped");
    return true;
}

/* Voters that are down leave first, so that the running ones are a majority at every step. */
static bool remove_nodes(struct decommission *d)
{
    struct admin_route to;

    if (!find_remaining_broker(d, &to))
        return false;
    for (int up = 0; up <= 1; up++) {
        for (int32_t i = 0; i < d->ids.n; i++) {
            const struct layout_node *n = leaving_node(d, i);

            if (n->up == up && ((n->voter && !remove_voter(d, to, n)) || !unregister(d->a, to, n)))
                return false;
        }
    }
    return true;
}

static bool run_decommission(struct decommission *d)
{
    struct admin *a = d->a;
    struct admin_route to;

    if (!parse_ids(a, &d->ids) || !plan_report_read_flags(a, &d->limits) || !make_plan(d) ||
        !plan_report(a, &d->plan, &d->throttles) || !find_remaining_broker(d, &to))
        return false;
    for (int32_t i = 0; i < d->ids.n; i++)
        admin_say(a, "Node %d %swill %sbe unregistered.", d->ids.v[i],
                  d->plan.moves == 0 ? "has no replicas, and " : "",
                  leaving_node(d, i)->voter ? "leave the metadata quorum and " : "");
    if (!admin_confirm(a, d->ids.n > 1 ? "decommission these nodes" : "decommission this node"))
        return false;
    admin_catch_interrupts();
    admin_ignore_closed_pipes();
    return empty_nodes(d) && remove_nodes(d);
}

static int decommission(struct admin *a)
{
    struct decommission d = {.a = a};
    bool ok = run_decommission(&d);

    plan_deinit(&d.plan);
    if (ok)
        json_object_set_new(a->result, "done", json_true());
    return ok ? EXIT_OK : a->failure;
}

/* ---- maintenance ---- */

static bool move_leaders(struct admin *a, const struct plan *plan, bool ends)
{
    if (!plan_report(a, plan, NULL)) {
        if (!ends)
            admin_fail(a, a->failure, "%s; to accept that, add --force", a->why.text);
        return false;
    }
    if (plan->step_count == 0)
        return true;
    if (!admin_confirm(a, ends ? "give the node its leaders back" : "move the leaders"))
        return false;
    admin_catch_interrupts();
    return move_runner_elect(a, plan);
}

static int maintenance(struct admin *a)
{
    bool ends = admin_has(a, "--end");
    struct int32_array ids;
    struct survey survey;
    struct plan plan;

    if (!parse_ids(a, &ids) || !admin_at_most_one(a, "--end --force") ||
        !survey_for_plan(a, &survey, ends ? ids.v[0] : -1) ||
        !check_known(a, &survey.layout, ids.v[0], ""))
        return a->failure;
    (ends ? plan_end_maintenance : plan_maintenance)(&plan, &survey.layout, ids.v[0]);

    int32_t id = ids.v[0], leaders = plan.nodes[layout_find(&survey.layout, id)].leaders_after;
    bool ok = move_leaders(a, &plan, ends);

    if (ok)
        json_object_set_new(a->result, "done", json_true());
    if (ok && ends)
        admin_say(a, "Node %d is in service, and leads %d of the partitions.", id, leaders);
    else if (ok)
        admin_say(a,
                  "Node %d leads no partition%s, and can be stopped. Afterwards run `fluxmq node "
                  "maintenance %d --end`.",
                  id,
                  plan.findings[PLAN_ONLY_REPLICA].count > 0 ? " that another replica could lead"
                                                             : "",
                  id);
    plan_deinit(&plan);
    return ok ? EXIT_OK : a->failure;
}

static const struct admin_flag decommission_flags[] = {MOVE_FLAGS, {0}};

static const struct admin_flag maintenance_flags[] = {
    {"--end", NULL, "end the maintenance, and give the node its share of the leaders",
     .aliases = "--off"},
    {"--force", NULL, .help = "go on although stopping the node will make something unavailable"},
    {"--verbose", NULL, "list every partition of the plan, and not only the first 20",
     .aliases = "-v"},
    {0},
};

static const struct admin_action actions[] = {
    {.name = "list",
     .aliases = "ls",
     .summary = "list the nodes with their racks, replicas and leaders",
     .description = "Lists brokers and controllers, including those that are down.",
     .examples = "fluxmq node list\n",
     .run = list},
    {.name = "decommission",
     .operands = "ID...",
     .operands_min = 1,
     .operands_max = -1,
     .summary = "move a node's replicas away, and remove it from the cluster",
     .description =
         "Moves every replica of the node to another broker, with regard for racks. If the node "
         "is a voter, it then leaves the metadata quorum. Last, it is unregistered. The node may "
         "be running or dead.\n\n"
         "It prints its plan first. Ctrl-C cancels the running moves and removes the throttles. "
         "Run the command again to continue.",
     .examples = "fluxmq node decommission 4 --dry-run\n"
                 "fluxmq node decommission 4 --throttle 200MB --yes\n",
     .flags = decommission_flags,
     .confirms = true,
     .run = decommission},
    {.name = "maintenance",
     .operands = "ID",
     .operands_min = 1,
     .operands_max = 1,
     .summary = "move a node's leaders away before you stop it, or give them back",
     .description =
         "Checks that the node can stop without taking a partition below min.insync.replicas or "
         "the quorum below its majority. Then it makes other replicas the preferred leaders of "
         "the node's partitions, and elects them. No data is copied.\n\n"
         "The node gets no leaders back by itself, even after a restart. Use --end for that.",
     .examples = "fluxmq node maintenance 2 --yes\n"
                 "fluxmq node maintenance 2 --end --yes\n",
     .flags = maintenance_flags,
     .confirms = true,
     .run = maintenance},
    {0},
};

const struct admin_command admin_node_command = {
    "node", "list or decommission nodes, or prepare one for maintenance", actions};
