/* broker/commands/cluster.c -- `fluxmq cluster rebalance`. */
#include "broker/cli/output.h"
#include "broker/cli/terminal.h"
#include "broker/moves/runner.h"
#include "broker/moves/report.h"

static bool carry_out(struct admin *a, const struct plan *plan,
                      const struct move_throttles *throttles, int32_t moves_max)
{
    if (!plan_report(a, plan, throttles))
        return false;
    if (plan->step_count == 0 && (throttles == NULL || !throttles->has_leftovers))
        return true;
    if (!admin_confirm(a, "rebalance the cluster"))
        return false;
    admin_catch_interrupts();
    admin_ignore_closed_pipes();
    return (throttles == NULL || move_runner_copy(a, plan, throttles, moves_max)) &&
           move_runner_elect(a, plan);
}

static int rebalance(struct admin *a)
{
    bool leaders_only = admin_has(a, "--leaders-only");
    struct move_throttles throttles;
    struct move_limits limits;
    struct survey survey;
    struct plan plan;

    if (!plan_report_read_flags(a, &limits) || !survey_for_plan(a, &survey, -1) ||
        (!leaders_only && !move_throttles_read(a, &survey, limits.rate, &throttles)))
        return a->failure;
    plan_rebalance(&plan, &survey.layout, leaders_only);

    bool ok = carry_out(a, &plan, leaders_only ? NULL : &throttles, limits.moves_max);

    if (ok) {
        json_object_set_new(a->result, "done", json_true());
        admin_say(a, "The %s balanced%s.", leaders_only ? "leaders are" : "cluster is",
                  plan.step_count == 0 ? " already" : "");
    }
    plan_deinit(&plan);
    return ok ? EXIT_OK : a->failure;
}

static const struct admin_flag rebalance_flags[] = {
    {"--leaders-only", NULL, .help = "even out the leaders, and copy nothing"},
    MOVE_FLAGS,
    {0},
};

static const struct admin_action actions[] = {
    {.name = "rebalance",
     .summary = "even out replicas and leaders over the brokers",
     .description =
         "Spreads each partition over the racks, and then moves as few replicas as it can until "
         "the brokers hold equally many. It also evens out the leaders. Use it after adding a "
         "broker.\n\n"
         "It prints its plan first. Ctrl-C cancels the running moves and removes the throttles. "
         "Run the command again to continue.",
     .examples = "fluxmq cluster rebalance --dry-run\n"
                 "fluxmq cluster rebalance --throttle 200MB --yes\n"
                 "fluxmq cluster rebalance --leaders-only --yes\n",
     .flags = rebalance_flags,
     .confirms = true,
     .run = rebalance},
    {0},
};

const struct admin_command admin_cluster_command = {"cluster", "rebalance replicas and leaders",
                                                    actions};
