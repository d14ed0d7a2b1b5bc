#include "broker/moves/report.h"

#include "broker/cli/output.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define RATE_DEFAULT  ((int64_t)50 << 20)
#define MOVES_DEFAULT 10
#define STEPS_SHOWN   20

bool plan_report_read_flags(struct cli *cli, struct move_limits *out)
{
    *out =
        (struct move_limits){RATE_DEFAULT, (int32_t)cli_number(cli, "--max-moves", MOVES_DEFAULT)};
    return cli_flag_bytes(cli, "--throttle", &out->rate);
}

/* ---- problems ---- */

static const char *name_partitions(struct admin *a, const struct plan *plan,
                                   const struct plan_finding *f)
{
    if (f->partition == NULL)
        return "";

    struct str first = admin_printf(
        a, "%.*s-%d", STR_ARG(plan->layout->topics[f->partition->topic].name), f->partition->index);

    return f->count > 1 ? admin_printf(a, "%s (and %d more)", first.ptr, f->count - 1).ptr
                        : first.ptr;
}

static struct str explain_no_space(struct admin *a, const struct plan *plan, int32_t node)
{
    const struct layout_node *n = &plan->layout->nodes[node];
    char needed[UNITS_TEXT_SIZE], size[UNITS_TEXT_SIZE];
    struct str text =
        admin_printf(a, "node %d would get %s, but has only %s free; add space or a broker", n->id,
                     units_format_bytes(plan->nodes[node].bytes_in, needed),
                     units_format_bytes(space_for_copies(&n->space), size));

    if (n->space.last_copy_bytes == 0)
        return text;
    return admin_printf(a,
                        "%s, or free the %s that deletions and salvage entries keep there, with "
                        "`fluxmq topic purge` or `fluxmq salvage drop`",
                        text.ptr, units_format_bytes(n->space.last_copy_bytes, size));
}

static struct str explain(struct admin *a, const struct plan *plan, enum plan_problem problem)
{
    const struct plan_finding *f = &plan->findings[problem];
    const char *partitions = name_partitions(a, plan, f);

    switch (problem) {
    case PLAN_TOO_FEW_NODES:
        return admin_printf(a,
                            "partition %s has a replication factor of %d, and fewer running "
                            "brokers would be left; add or start a broker first",
                            partitions, f->partition->replicas.n);
    case PLAN_NO_LEADER:
        return admin_printf(a,
                            "partition %s has no leader to copy from; start its replicas, run "
                            "`fluxmq partition elect --unclean`, or delete the topic",
                            partitions);
    case PLAN_REPLICA_DOWN:
        return admin_printf(a,
                            "partition %s cannot move while its replica on node %d is down; start "
                            "that node, or name it too in `fluxmq node decommission`",
                            partitions, f->node);
    case PLAN_NODE_DOWN:
        return admin_printf(a, "node %d is down; start it or decommission it first", f->node);
    case PLAN_IN_MAINTENANCE:
        return admin_printf(a,
                            "node %d is in maintenance, so it cannot become a replica or the "
                            "preferred leader of partition %s; choose another broker, or first run "
                            "`fluxmq node maintenance %d --end`",
                            f->node, partitions, f->node);
    case PLAN_NO_SPACE:
        return explain_no_space(a, plan, layout_find(plan->layout, f->node));
    case PLAN_LAST_VOTER:
        return STR_LIT("the quorum would have no voter left; make another node a voter first with "
                       "`fluxmq quorum add-voter`");
    case PLAN_NO_MAJORITY:
        return STR_LIT("the voters that keep running would not be a majority of the quorum; start "
                       "or add a voter first");
    case PLAN_ONLY_REPLICA:
        return admin_printf(a,
                            "partition %s has its only in-sync replica on node %d, and goes "
                            "offline when that node stops",
                            partitions, f->node);
    case PLAN_UNDER_MIN_ISR:
        return admin_printf(a,
                            "partition %s falls below min.insync.replicas when node %d stops, and "
                            "then refuses writes with acks=all",
                            partitions, f->node);
    case PLAN_FEWER_RACKS:
        return admin_printf(a, "partition %s will be in fewer racks than now", partitions);
    default:
        return STR_LIT("fewer than three voters will be left, so the quorum will stop if one of "
                       "them fails; add one with `fluxmq quorum add-voter`");
    }
}

/* Names the nodes in maintenance, if they may be the cause of the problem. */
static struct str add_maintenance(struct admin *a, const struct plan *plan,
                                  enum plan_problem problem, struct str text)
{
    const struct layout *l = plan->layout;
    struct str ids = STR_EMPTY;

    if (problem != PLAN_TOO_FEW_NODES && problem != PLAN_NO_MAJORITY &&
        problem != PLAN_ONLY_REPLICA && problem != PLAN_UNDER_MIN_ISR)
        return text;
    for (int32_t n = 0; n < l->node_count && ids.len < 100; n++)
        if (l->nodes[n].maintenance)
            ids = admin_printf(a, "%s%s%d", ids.ptr, ids.len > 0 ? ", " : "", l->nodes[n].id);
    return ids.len > 0 ? admin_printf(a, "%s (in maintenance, and counted as stopped: node %s)",
                                      text.ptr, ids.ptr)
                       : text;
}

/* The last problem that refuses the plan becomes the failure, and the others are printed. */
static bool report_problems(struct cli *cli, const struct plan *plan)
{
    json_t *problems = json_array(), *warnings = json_array();
    struct str refusal = STR_NULL;

    json_object_set_new(cli->result, "problems", problems);
    json_object_set_new(cli->result, "warnings", warnings);
    for (int32_t n = 0; n < plan->layout->node_count; n++) {
        if (!plan->layout->nodes[n].demoted)
            continue;

        struct str text =
            admin_printf(cli->admin,
                         "node %d has a demoted log directory, so it may get less than its share "
                         "of leaders and replicas; `fluxmq status` names the disk",
                         plan->layout->nodes[n].id);

        json_array_append_new(warnings, json_of_text(text));
        admin_warn(cli->admin, "warning: %s", text.ptr);
    }
    for (int32_t n = 0; n < plan->layout->node_count; n++) {
        if (!plan->layout->nodes[n].cordoned)
            continue;

        struct str text = admin_printf(cli->admin,
                                       "all log directories of node %d are cordoned or have "
                                       "failed, so it takes no new replicas",
                                       plan->layout->nodes[n].id);

        json_array_append_new(warnings, json_of_text(text));
        admin_warn(cli->admin, "warning: %s", text.ptr);
    }
    for (enum plan_problem problem = 0; problem < PLAN_PROBLEMS; problem++) {
        if (plan->findings[problem].count == 0)
            continue;

        struct str text =
            add_maintenance(cli->admin, plan, problem, explain(cli->admin, plan, problem));
        bool refuses = plan_problem_refuses(problem) && !cli_has(cli, "--force");

        json_array_append_new(refuses ? problems : warnings, json_of_text(text));
        if (refuses && !str_is_null(refusal))
            admin_warn(cli->admin, "%s", refusal.ptr);
        if (refuses)
            refusal = text;
        else if (!plan_is_refused(plan) || cli_has(cli, "--force"))
            admin_warn(cli->admin, "warning: %s", text.ptr);
    }
    if (!str_is_null(refusal))
        admin_fail(cli->admin, EXIT_FINDING, "%s", refusal.ptr);
    return str_is_null(refusal);
}

bool plan_report_still_moving(struct admin *a, const struct plan *plan,
                              const struct layout_partition *p)
{
    admin_fail(a, EXIT_FINDING,
               "partition %.*s-%d is still moving; wait until `fluxmq partition moves` no longer "
               "lists it, or use `fluxmq partition cancel`",
               STR_ARG(plan->layout->topics[p->topic].name), p->index);
    return false;
}

/* The runner removes all throttles of these commands at its end, so it must not run beside a
 * throttled move that it does not wait for. */
static bool check_other_moves(struct admin *a, const struct plan *plan,
                              const struct move_throttles *throttles)
{
    const struct layout *l = plan->layout;
    const struct plan_step *s = plan->steps, *end = s + plan->step_count;

    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++) {
        if (s < end && s->partition == p)
            s++;
        else if (move_throttles_cover(throttles, p))
            return plan_report_still_moving(a, plan, p);
    }
    return true;
}

/* ---- tables ---- */

static json_t *step_rows(const struct plan *plan)
{
    static const char *const actions[] = {[PLAN_MOVE] = "move",
                                          [PLAN_WAIT] = "moving",
                                          [PLAN_REORDER] = "reorder",
                                          [PLAN_ELECT] = "elect"};
    json_t *rows = json_array();

    for (const struct plan_step *s = plan->steps; s < plan->steps + plan->step_count; s++) {
        const struct layout_partition *p = s->partition;
        json_t *from = json_array();
        int64_t bytes = 0;

        for (int32_t i = 0; i < p->replicas.n; i++)
            if (!layout_holds(p->adding, p->replicas.v[i]))
                json_array_append_new(from, json_integer(p->replicas.v[i]));
        for (int32_t i = 0; i < s->replicas.n; i++)
            bytes += plan_step_copies_to(s, s->replicas.v[i]) ? p->copy_bytes : 0;
        for (int32_t i = 0; i < p->removing.n; i++)
            json_array_append_new(from, json_integer(p->removing.v[i]));
        rows_add(rows, "{s:o,s:i,s:s,s:o,s:o,s:I}", "topic",
                 json_of_text(plan->layout->topics[p->topic].name), "partition", p->index, "action",
                 actions[s->action], "from", from, "to", json_of_ids(s->replicas), "copy_bytes",
                 (json_int_t)bytes);
    }
    return rows;
}

static json_t *percent_of(int64_t bytes, int64_t capacity)
{
    return json_of_count(
        capacity > 0 ? (int64_t)MIN(100.0 * (double)bytes / (double)capacity + 0.5, 1e9) : -1);
}

static void add_load(json_t *row, const struct layout_node *n, const struct plan_node *sum)
{
    bool is_known = space_is_known(&n->space);
    int64_t capacity = is_known ? n->space.capacity_bytes : -1;

    json_object_set_new(row, "capacity_bytes", json_of_count(capacity));
    json_object_set_new(row, "free_bytes",
                        json_of_count(is_known ? space_for_copies(&n->space) : -1));
    json_object_set_new(row, "size_bytes", json_of_count(sum->bytes_before));
    json_object_set_new(row, "size_after_bytes", json_of_count(sum->bytes_after));
    json_object_set_new(row, "disk_percent", percent_of(sum->bytes_before, capacity));
    json_object_set_new(row, "disk_percent_after", percent_of(sum->bytes_after, capacity));
    json_object_set_new(row, "traffic_bytes", json_of_count(sum->traffic_before));
    json_object_set_new(row, "traffic_after_bytes", json_of_count(sum->traffic_after));
}

static json_t *node_rows(const struct plan *plan)
{
    json_t *rows = json_array();

    for (int32_t i = 0; i < plan->layout->node_count; i++) {
        const struct layout_node *n = &plan->layout->nodes[i];
        const struct plan_node *sum = &plan->nodes[i];

        if (!n->broker && sum->replicas_before == 0)
            continue;

        json_t *row =
            rows_add(rows, "{s:i,s:o,s:b,s:i,s:i,s:i,s:i,s:I,s:I}", "node", n->id, "rack",
                     json_of_text(n->rack), "up", n->up, "replicas", sum->replicas_before,
                     "replicas_after", sum->replicas_after, "leaders", sum->leaders_before,
                     "leaders_after", sum->leaders_after, "fetch_bytes", (json_int_t)sum->bytes_in,
                     "send_bytes", (json_int_t)sum->bytes_out);

        add_load(row, n, sum);
    }
    return rows;
}

static void print_steps(const struct cli *cli, const json_t *steps, bool copies)
{
    size_t all = json_array_size(steps);
    size_t count = cli_has(cli, "--verbose") ? all : MIN(all, (size_t)STEPS_SHOWN);
    json_t *shown = json_array();

    for (size_t i = 0; i < count; i++)
        json_array_append(shown, json_array_get(steps, i));
    cli_print_table(cli, shown,
                    copies ? "topic partition action from to COPY=copy_bytes"
                           : "topic partition action from to");
    if (count < all)
        cli_say(cli, "... and %zu more, which --verbose lists", all - count);
    json_decref(shown);
}

static void print_cost(const struct cli *cli, const struct plan *plan,
                       const struct move_throttles *throttles)
{
    char bytes[UNITS_TEXT_SIZE], rate[UNITS_TEXT_SIZE], other[UNITS_TEXT_SIZE];

    (void)units_format_bytes(plan->bytes, bytes);
    if (throttles->rate == 0) {
        cli_say(cli, "%d move%s will copy %s, without a throttle.", plan->moves,
                words_plural(plan->moves), bytes);
        return;
    }
    cli_say(
        cli, "%d move%s will copy %s. At the throttle of %s/s for each node, that takes about %s.",
        plan->moves, words_plural(plan->moves), bytes, units_format_bytes(throttles->rate, rate),
        units_format_duration(MIN(MAX(plan->seconds, (int64_t)1), INT64_MAX / 1000) * 1000, other));
    for (int32_t i = 0; i < plan->layout->node_count; i++) {
        const struct layout_node *n = &plan->layout->nodes[i];

        if (move_throttles_node_keeps(throttles, i))
            cli_say(cli, "Node %d keeps the throttle that it has: it sends %s/s and fetches %s/s.",
                    n->id, units_format_bytes(n->send_rate, rate),
                    units_format_bytes(n->fetch_rate, other));
    }
}

static void print_plan(const struct cli *cli, const struct plan *plan,
                       const struct move_throttles *throttles)
{
    int32_t others = plan->step_count - plan->moves;

    print_steps(cli, json_object_get(cli->result, "partitions"), plan->moves > 0);
    cli_say(cli, "%s", "");
    cli_print_table(cli, json_object_get(cli->result, "nodes"),
                    plan->moves > 0 ? "node rack up replicas AFTER=replicas_after leaders "
                                      "AFTER=leaders_after FETCHES=fetch_bytes SENDS=send_bytes"
                                    : "node rack up replicas leaders AFTER=leaders_after");
    cli_say(cli, "%s", "");
    cli_print_table(cli, json_object_get(cli->result, "nodes"),
                    plan->moves > 0
                        ? "node DISKS=capacity_bytes SIZE=size_bytes AFTER=size_after_bytes "
                          "%=disk_percent AFTER=disk_percent_after TRAFFIC/S=traffic_bytes "
                          "AFTER=traffic_after_bytes"
                        : "node TRAFFIC/S=traffic_bytes AFTER=traffic_after_bytes");
    cli_say(cli, "%s", "");
    if (plan->moves > 0 && throttles != NULL)
        print_cost(cli, plan, throttles);
    if (others > 0)
        cli_say(cli, "%d partition%s will only get another leader, which copies nothing.", others,
                words_plural(others));
}

/* The command that has set the throttles may still be running. */
static void report_takeover(const struct cli *cli, const struct plan *plan,
                            const struct move_throttles *throttles)
{
    char before[UNITS_TEXT_SIZE], after[UNITS_TEXT_SIZE];
    int64_t rate = move_throttles_earlier_rate(throttles);
    int32_t running = 0;

    for (int32_t i = 0; i < plan->step_count; i++)
        running += move_throttles_cover(throttles, plan->steps[i].partition);
    if (running == 0 || rate == 0) {
        cli_say(cli, "An earlier run has left throttles, which will be removed at the end.");
        return;
    }
    cli_say(cli,
            "An earlier run has left throttles, and %d move%s still running at %s/s. This command "
            "takes over, %s%s%s.",
            running, running == 1 ? " is" : "s are", units_format_bytes(rate, before),
            throttles->rate > 0 ? "at " : "without a throttle",
            throttles->rate > 0 ? units_format_bytes(throttles->rate, after) : "",
            throttles->rate > 0 ? "/s" : "");
}

bool plan_report(struct cli *cli, const struct plan *plan, const struct move_throttles *throttles)
{
    int64_t rate = throttles != NULL && throttles->rate > 0 ? throttles->rate : -1;

    json_decref(cli->result);
    cli->result = json_pack("{s:b,s:i,s:I,s:o,s:o,s:o,s:o}", "done", false, "moves", plan->moves,
                            "copy_bytes", (json_int_t)plan->bytes, "throttle_bytes_per_second",
                            json_of_count(rate), "estimated_seconds", json_of_count(plan->seconds),
                            "nodes", node_rows(plan), "partitions", step_rows(plan));
    if (plan_is_refused(plan) && !cli_has(cli, "--force"))
        return report_problems(cli, plan);
    if (throttles != NULL && !check_other_moves(cli->admin, plan, throttles)) {
        json_object_set_new(cli->result, "problems",
                            json_pack("[o]", json_of_text(str_from(cli->admin->why.text))));
        json_object_set_new(cli->result, "warnings", json_array());
        return false;
    }
    if (plan->step_count > 0)
        print_plan(cli, plan, throttles);
    if (throttles != NULL && throttles->has_leftovers)
        report_takeover(cli, plan, throttles);
    return report_problems(cli, plan);
}
