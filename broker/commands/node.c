/* broker/commands/node.c -- `fluxmq node`: list, drain, decommission and maintenance. */
#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/client/configs.h"
#include "broker/client/quorum.h"
#include "broker/client/router.h"
#include "broker/commands/kept_loss.h"
#include "broker/commands/node_disks.h"
#include "broker/commands/node_log_level.h"
#include "broker/commands/salvage_loss.h"
#include "broker/config/config_cordon.h"
#include "broker/moves/report.h"
#include "broker/moves/runner.h"
#include "broker/os/interrupt.h"
#include "broker/status/print.h"
#include "broker/text/rows.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/maintenance.h"

/* A topic that is created meanwhile may be placed on the node, so the command plans again. */
#define ROUNDS_MAX 10

static bool parse_ids(struct cli *cli, struct int32_array *out)
{
    *out = (struct int32_array){
        admin_alloc(cli->admin, (size_t)cli->options.operand_count, sizeof *out->v), 0};
    for (int i = 0; i < cli->options.operand_count; i++) {
        int32_t id;

        if (!parse_int32(cli_operand(cli, i), &id) || id < 0) {
            admin_fail(cli->admin, EXIT_USAGE,
                       "found \"%.100s\", expected a node's id; `fluxmq node list` shows the ids",
                       cli->options.operands[i]);
            return false;
        }
        if (!layout_holds(*out, id))
            out->v[out->n++] = id;
    }
    return true;
}

/* ---- list ---- */

static json_t *json_of_presence(const struct admin *a, const struct layout_node *n, int32_t asked)
{
    if (n->id == asked || admin_reaches(a, n->id))
        return json_true();
    return admin_cannot_reach(a, n->id) ? json_false() : json_null();
}

static int list(struct cli *cli)
{
    struct peer_members members;
    struct survey survey;

    if (!survey_cluster(cli->admin, &survey) || !admin_members(cli->admin, &members))
        return cli->admin->failure;

    const struct layout *l = &survey.layout;
    struct {
        int32_t replicas, leaders;
    } *counts = admin_alloc(cli->admin, (size_t)l->node_count, sizeof *counts);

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

    cli->result = json_pack("{s:o}", "nodes", rows);
    for (int32_t i = 0; i < l->node_count; i++) {
        const struct layout_node *n = &l->nodes[i];

        rows_add(rows, "{s:i,s:o,s:b,s:b,s:b,s:i,s:i,s:b,s:b}", "node", n->id, "rack",
                 json_of_text(n->rack), "up", n->up, "broker", n->broker, "voter", n->voter,
                 "replicas", counts[i].replicas, "leaders", counts[i].leaders, "maintenance",
                 n->maintenance, "demoted", n->demoted);
        if (!survey.has_quorum) /* only the quorum can fence a dead node */
            json_object_set_new(json_array_get(rows, (size_t)i), "up",
                                json_of_presence(cli->admin, n, members.node_id));
        status_put_software(json_array_get(rows, (size_t)i), quorum_find_member(&members, n->id));
    }
    cli_print_table(
        cli, rows,
        "node rack up broker voter replicas leaders maintenance version highest_level demoted");
    if (!survey.has_quorum)
        return admin_fail(cli->admin, EXIT_FINDING,
                          "the metadata quorum has no leader, so this list may be out of date; "
                          "`fluxmq status` says why");
    return EXIT_OK;
}

/* ---- drain and decommission ---- */

struct decommission {
    struct cli *cli;
    struct int32_array ids;
    bool stay;    /* a drain: the nodes remain members and voters */
    bool cordons; /* healing is on, and would give an empty node its share again */
    struct move_limits limits;
    struct survey survey;
    struct move_throttles throttles;
    struct plan plan;
};

static bool make_plan(struct decommission *d)
{
    struct cli *cli = d->cli;

    plan_deinit(&d->plan);
    if (!survey_for_plan(cli->admin, &d->survey, -1))
        return false;
    for (int32_t i = 0; i < d->ids.n; i++)
        if (!survey_check_known(cli->admin, &d->survey.layout, d->ids.v[i],
                                ", or it has been removed already"))
            return false;
    if (!move_throttles_read(cli, &d->survey, d->limits.rate, &d->throttles))
        return false;
    (d->stay ? plan_drain : plan_decommission)(&d->plan, &d->survey.layout, d->ids);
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
    admin_fail(d->cli->admin, EXIT_FINDING,
               "no running broker would be left; add or start one first");
    return false;
}

static bool ask_for_healing(struct decommission *d)
{
    struct admin *a = d->cli->admin;
    const struct layout *l = &d->survey.layout;

    for (const struct layout_node *n = l->nodes; n < l->nodes + l->node_count; n++) {
        if (!n->broker || !n->up)
            continue;

        const struct describe_configs_response_describe_configs_result *r =
            survey_broker_configs(a, n->id, HEALING_KEY);

        d->cordons = r != NULL && r->configs.n == 1 && str_eq_lit(r->configs.v[0].value, "on");
        return r != NULL;
    }
    return true;
}

/* Only a running broker can change its own configs. */
static bool set_cordon(struct decommission *d, const struct layout_node *n)
{
    struct admin *a = d->cli->admin;
    struct incremental_alter_configs_request_alterable_config entry = {
        .name = STR_LIT(CORDON_KEY), .config_operation = CONFIG_OP_SET, .value = STR_LIT("*")};

    return !d->cordons || !n->broker || !n->up ||
           configs_apply(
               a, &(struct configs_change){.target = {CONFIGS_BROKER, admin_printf(a, "%d", n->id)},
                                           .v = &entry,
                                           .n = 1});
}

static bool empty_nodes(struct decommission *d)
{
    struct cli *cli = d->cli;

    for (int32_t i = 0; i < d->ids.n; i++) {
        const struct layout_node *n = leaving_node(d, i);

        if (!set_cordon(d, n))
            return false;
        if (d->cordons && n->broker && n->up)
            cli_say(cli,
                    "Node %d has " CORDON_KEY "=* now, so that healing gives it no replicas%s.",
                    n->id, d->stay ? "" : " until it is removed");
    }
    for (int round = 0; round < ROUNDS_MAX; round++) {
        if (!move_runner_copy(cli, &d->plan, &d->throttles, d->limits.moves_max))
            return false;
        /* The node is empty whether or not the preferred replicas lead. */
        if (!move_runner_elect(cli->admin, &d->plan) && !interrupt_is_pending())
            (void)cli_report(cli);
        if (interrupt_is_pending()) {
            admin_fail(cli->admin, EXIT_FINDING,
                       "interrupted; run the same command again to continue");
            return false;
        }
        if (!make_plan(d))
            return false;
        if (plan_is_refused(&d->plan) || d->plan.moves > 0) {
            cli_say(cli, "The cluster has changed meanwhile, so there is a further plan.");
            if (!plan_report(cli, &d->plan, &d->throttles))
                return false;
        }
        if (d->plan.moves == 0)
            return true;
    }
    admin_fail(cli->admin, EXIT_FINDING,
               "new partitions keep being placed on the node; stop it, and run the command again");
    return false;
}

/* The quorum refuses a change while the previous one is running, or while it has too few voters
 * that respond. Both may pass. A repeated request finds the voter gone. */
static bool remove_voter(struct decommission *d, struct admin_route to, const struct layout_node *n)
{
    struct cli *cli = d->cli;
    struct admin_retry retry = admin_retry_begin(cli->admin);
    struct remove_raft_voter_request q = {
        .cluster_id = d->survey.cluster_id, .voter_id = n->id, .voter_directory_id = n->voter_id};
    const struct remove_raft_voter_response *r;

    do
        r = admin_ask(cli->admin, to, API_REMOVE_RAFT_VOTER, &q);
    while (r != NULL && r->error_code == ERR_REQUEST_TIMED_OUT && admin_retry(&retry));
    if (r == NULL)
        return false;
    if (r->error_code != 0 && r->error_code != ERR_VOTER_NOT_FOUND) {
        admin_refused(cli->admin, r->error_code, r->error_message, "remove node %d from the quorum",
                      n->id);
        return false;
    }
    cli_say(cli, "Node %d has left the quorum. Remove it from the other nodes' quorum setting.",
            n->id);
    return true;
}

static bool unregister(struct cli *cli, struct admin_route to, const struct layout_node *n)
{
    struct unregister_broker_request q = {.broker_id = n->id};
    const struct unregister_broker_response *r =
        admin_ask(cli->admin, to, API_UNREGISTER_BROKER, &q);

    if (r == NULL)
        return false;
    if (r->error_code != 0 && r->error_code != ERR_BROKER_ID_NOT_REGISTERED) {
        admin_refused(cli->admin, r->error_code, r->error_message, "unregister node %d", n->id);
        return false;
    }
    cli_say(cli, "Node %d is decommissioned. %s, because it joins again if it is started.", n->id,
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

            if (n->up == up &&
                ((n->voter && !remove_voter(d, to, n)) || !unregister(d->cli, to, n)))
                return false;
        }
    }
    return true;
}

static bool run_decommission(struct decommission *d)
{
    struct cli *cli = d->cli;
    struct admin_route to;

    if (!parse_ids(cli, &d->ids) || !plan_report_read_flags(cli, &d->limits) || !make_plan(d) ||
        !plan_report(cli, &d->plan, &d->throttles) || !find_remaining_broker(d, &to) ||
        !ask_for_healing(d))
        return false;
    for (int32_t i = 0; i < d->ids.n; i++)
        cli_say(cli, "Node %d %swill %sbe unregistered.", d->ids.v[i],
                d->plan.moves == 0 ? "has no replicas, and " : "",
                leaving_node(d, i)->voter ? "leave the metadata quorum and " : "");
    salvage_loss_of_nodes(cli, d->ids);
    kept_loss_of_nodes(cli, d->ids);
    if (!cli_confirm(cli, d->ids.n > 1 ? "decommission these nodes" : "decommission this node"))
        return false;
    interrupt_catch();
    terminal_ignore_closed_pipes();
    if (!empty_nodes(d))
        return false;
    kept_loss_of_nodes(cli, d->ids); /* the moves may have taken hours */
    return remove_nodes(d);
}

static bool run_drain(struct decommission *d)
{
    struct cli *cli = d->cli;

    if (!parse_ids(cli, &d->ids) || !plan_report_read_flags(cli, &d->limits) || !make_plan(d) ||
        !plan_report(cli, &d->plan, &d->throttles) || !ask_for_healing(d))
        return false;
    if (d->plan.step_count > 0 || d->throttles.has_leftovers || d->cordons) {
        if (!cli_confirm(cli, d->ids.n > 1 ? "drain these nodes" : "drain this node"))
            return false;
        interrupt_catch();
        terminal_ignore_closed_pipes();
        if (!empty_nodes(d))
            return false;
    }
    for (int32_t i = 0; i < d->ids.n; i++)
        cli_say(cli, "Node %d has no replicas, and remains a member%s.%s", d->ids.v[i],
                leaving_node(d, i)->voter ? " and a voter" : "",
                !leaving_node(d, i)->broker ? ""
                : d->cordons && leaving_node(d, i)->up
                    ? " To give it replicas again, delete its " CORDON_KEY "."
                    : " New topics and `fluxmq cluster rebalance` give it replicas again.");
    return true;
}

static int move_off(struct cli *cli, bool stay)
{
    struct decommission d = {.cli = cli, .stay = stay};
    bool ok = stay ? run_drain(&d) : run_decommission(&d);

    plan_deinit(&d.plan);
    if (ok)
        json_object_set_new(cli->result, "done", json_true());
    return ok ? EXIT_OK : cli->admin->failure;
}

static int drain(struct cli *cli)
{
    return move_off(cli, true);
}

static int decommission(struct cli *cli)
{
    return move_off(cli, false);
}

/* ---- maintenance ---- */

/* The state machine repeats the plan's checks when it applies this, so of two operators who ask at
 * the same moment, the second is refused. It also moves the node's leaders. */
static bool store_maintenance(struct cli *cli, int32_t id, bool ends)
{
    struct admin *a = cli->admin;
    struct incremental_alter_configs_request_alterable_config entry = {
        .name = STR_LIT(MAINTENANCE_KEY),
        .config_operation = ends ? CONFIG_OP_SUBTRACT : CONFIG_OP_APPEND,
        .value = admin_printf(a, "%d%s", id, cli_has(cli, "--force") ? MAINTENANCE_FORCE : "")};
    struct incremental_alter_configs_request_alter_configs_resource cluster = {
        .resource_type = CONFIG_BROKER, .resource_name = STR_EMPTY, .configs = {&entry, 1}};
    struct incremental_alter_configs_request q = {.resources = {&cluster, 1}};

    return admin_call(a, TO_CONTROLLER, API_INCREMENTAL_ALTER_CONFIGS, &q,
                      "%s the maintenance of node %d", ends ? "end" : "begin", id) != NULL;
}

/* Another node may have entered maintenance since the plan was made, and cannot be elected. */
static bool plan_again(struct admin *a, struct survey *survey, struct plan *plan, int32_t id)
{
    if (!survey_cluster(a, survey) || !survey_check_known(a, &survey->layout, id, ""))
        return false;
    plan_deinit(plan);
    plan_maintenance(plan, &survey->layout, id);
    return true;
}

static bool change_maintenance(struct cli *cli, struct survey *survey, struct plan *plan,
                               int32_t id, bool ends)
{
    struct admin *a = cli->admin;
    bool stores = survey->stores_maintenance &&
                  survey->layout.nodes[layout_find(&survey->layout, id)].registered;

    if (!plan_report(cli, plan, NULL)) {
        if (!ends)
            admin_fail(a, a->failure, "%s; to accept that, add --force", a->why.text);
        return false;
    }
    json_object_set_new(cli->result, "stored", json_false());
    if (!survey->stores_maintenance && !ends)
        admin_warn(a,
                   "warning: only fluxmq.version %d stores a maintenance, so this cluster may give "
                   "the node leaders again, and will not refuse the maintenance of a second node",
                   MAINTENANCE_LEVEL);
    if (plan->step_count == 0 && !stores)
        return true;
    if (!cli_confirm_if(cli, plan->step_count > 0,
                        ends ? "give the node its leaders back" : "move the leaders") ||
        (stores && !store_maintenance(cli, id, ends)))
        return false;
    json_object_set_new(cli->result, "stored", json_boolean(stores));
    interrupt_catch();
    if ((!stores || ends || plan_again(a, survey, plan, id)) && move_runner_elect(a, plan))
        return true;
    if (stores)
        admin_fail(a, a->failure, "the maintenance of node %d has %s, but %s", id,
                   ends ? "ended" : "begun", a->why.text);
    return false;
}

static int maintenance(struct cli *cli)
{
    bool ends = cli_has(cli, "--end");
    struct int32_array ids;
    struct survey survey;
    struct plan plan;

    if (!parse_ids(cli, &ids) || !cli_at_most_one(cli, "--end --force") ||
        !survey_for_plan(cli->admin, &survey, ends ? ids.v[0] : -1) ||
        !survey_check_known(cli->admin, &survey.layout, ids.v[0], ""))
        return cli->admin->failure;

    int32_t id = ids.v[0], at = layout_find(&survey.layout, id);

    for (int32_t n = 0; n < survey.layout.node_count; n++)
        if (ends && !survey.layout.nodes[at].maintenance && survey.layout.nodes[n].maintenance)
            admin_warn(cli->admin, "note: node %d is not in maintenance, but node %d is", id,
                       survey.layout.nodes[n].id);
    survey.layout.nodes[at].maintenance = false; /* the plans take it as the node that changes */
    (ends ? plan_end_maintenance : plan_maintenance)(&plan, &survey.layout, id);

    int32_t leaders = plan.nodes[at].leaders_after;
    bool ok = change_maintenance(cli, &survey, &plan, id, ends);

    if (ok)
        json_object_set_new(cli->result, "done", json_true());
    if (ok && ends && survey.layout.nodes[at].demoted)
        cli_say(cli,
                "Node %d is in service, but has a demoted log directory. Once that is reinstated, "
                "`fluxmq partition elect --all` gives the node its leaders.",
                id);
    else if (ok && ends)
        cli_say(cli, "Node %d is in service, and leads %d of the partitions.", id, leaders);
    else if (ok)
        cli_say(cli,
                "Node %d leads no partition%s, and can be stopped. Afterwards run `fluxmq node "
                "maintenance %d --end`.",
                id,
                plan.findings[PLAN_ONLY_REPLICA].count > 0 ? " that another replica could lead"
                                                           : "",
                id);
    plan_deinit(&plan);
    return ok ? EXIT_OK : cli->admin->failure;
}

static const struct cli_flag decommission_flags[] = {MOVE_FLAGS, {0}};

static const struct cli_flag maintenance_flags[] = {
    {"--end", NULL, "end the maintenance, and give the node its share of the leaders",
     .aliases = "--off"},
    {"--force", NULL, .help = "go on although stopping the node will make something unavailable"},
    {"--verbose", NULL, "list every partition of the plan, and not only the first 20",
     .aliases = "-v"},
    {0},
};

static const struct cli_flag move_replicas_flags[] = {
    {"--from", "DIR", .help = "move the replicas that are in this log directory"},
    {"--topic", "NAME", .help = "move the replicas of this topic"},
    {"--partition", "N", "move only this partition of the topic", .aliases = "-p",
     .max = INT32_MAX},
    {"--to", "DIR",
     .help = "the target; with --from, by default the other directories with the most space"},
    {"--cancel", NULL, .help = "cancel the running moves instead"},
    {0},
};

static const struct cli_action actions[] = {
    {.name = "list",
     .aliases = "ls",
     .summary = "list the nodes with their racks, replicas and leaders",
     .description = "Lists brokers and controllers, including those that are down.",
     .examples = "fluxmq node list\n",
     .run = list},
    {.name = "drain",
     .operands = "ID...",
     .operands_min = 1,
     .operands_max = -1,
     .summary = "move all replicas off a node that stays in the cluster",
     .description =
         "Moves every replica of the node to another broker, with regard for racks. The node "
         "remains a member, and a voter if it is one. New topics and `fluxmq cluster rebalance` "
         "give it replicas again.\n\n"
         "It prints its plan first. Ctrl-C cancels the running moves and removes the throttles. "
         "Run the command again to continue.",
     .examples = "fluxmq node drain 4 --dry-run\n"
                 "fluxmq node drain 4 --throttle 200MB --yes\n",
     .flags = decommission_flags,
     .confirms = true,
     .run = drain},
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
         "the quorum below its majority, if the nodes that are in maintenance stop too. Then it "
         "makes other replicas the preferred leaders of "
         "the node's partitions, and elects them. No data is copied.\n\n"
         "The cluster stores the maintenance until you end it with --end, also over restarts. "
         "Until then "
         "the node leads only partitions that no other replica can lead.",
     .examples = "fluxmq node maintenance 2 --yes\n"
                 "fluxmq node maintenance 2 --end --yes\n",
     .flags = maintenance_flags,
     .confirms = true,
     .run = maintenance},
    {.name = "disks",
     .operands = "ID",
     .operands_min = 1,
     .operands_max = 1,
     .summary = "list the log directories of a broker",
     .description =
         "Shows each directory's state and replicas, and how many replicas are moving to "
         "it. The other columns are of its file system. Last copies are kept deletions "
         "and salvaged records, which only clients' writes evict. Disposable copies give "
         "way to any write. The free space leaves out the reserve.",
     .examples = "fluxmq node disks 1\n",
     .run = node_disks},
    {.name = "move-replicas",
     .operands = "ID",
     .operands_min = 1,
     .operands_max = 1,
     .summary = "move replicas between the log directories of a broker",
     .description =
         "The replicas keep their leaderships and stay in sync. To keep new replicas out of a "
         "directory that you empty, first add it to the broker's cordoned.log.dirs.\n\n"
         "It prints its plan first, and waits for the moves. They go on if you interrupt it.",
     .examples = "fluxmq node move-replicas 1 --from /disk2/logs --yes\n"
                 "fluxmq node move-replicas 1 --topic orders -p 0 --to /disk3/logs --yes\n"
                 "fluxmq node move-replicas 1 --cancel --yes\n",
     .flags = move_replicas_flags,
     .confirms = true,
     .run = node_move_replicas},
    {.name = "log-level",
     .operands = "[ID|all [LEVEL]]",
     .operands_max = 2,
     .summary = "show or change the log level of running brokers",
     .description = "LEVEL is error, warn, info, debug or trace. It takes effect at once, and "
                    "lasts until the node restarts or gets SIGHUP. Without LEVEL, the command "
                    "shows the current level.",
     .examples = "fluxmq node log-level\n"
                 "fluxmq node log-level 2 debug\n"
                 "fluxmq node log-level all info\n",
     .run = node_log_level},
    {0},
};

const struct cli_command node_command = {
    "node", "list, drain or remove nodes; maintenance and log levels", .actions = actions};
