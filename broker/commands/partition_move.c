#include "broker/commands/partition_move.h"

#include "broker/cli/output.h"
#include "broker/client/configs.h"
#include "broker/commands/partition_choice.h"
#include "broker/planner/factor.h"
#include "broker/moves/report.h"
#include "broker/moves/runner.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"
#include "raft-meta/fsm/topic_policy.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/fsm/healing.h"

struct moving {
    struct cli *cli;
    struct partition_list chosen;
    struct move_limits limits;
    struct survey survey;
    struct move_throttles throttles;
    struct plan plan;
};

/* It is only a hint, so a failure is ignored. */
static void mention_healing(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct describe_cluster_request q;
    struct peer_healing report;

    codec_init(&describe_cluster_request_desc, &q);
    CHECK(own_tag_add(a->arena, &q.unknown_tags, OWN_TAG_HEALING, "", 0));

    const struct describe_cluster_response *r = admin_ask(a, TO_ANY_NODE, API_DESCRIBE_CLUSTER, &q);

    if (r != NULL &&
        own_tag_get(a->arena, r->unknown_tags, OWN_TAG_HEALING, &peer_healing_desc, &report) &&
        report.mode == HEALING_ON)
        cli_say(cli, "Healing is on, and may move these partitions again unless their topic "
                     "has " HEALING_PINNED_KEY "=true.");
}

static struct str topic_of(const struct moving *m, const struct layout_partition *p)
{
    return m->survey.layout.topics[p->topic].name;
}

static bool is_chosen(const struct moving *m, const struct layout_partition *p)
{
    return partitions_find(&m->chosen, topic_of(m, p), p->index) >= 0;
}

static bool same_ids(struct int32_array x, struct int32_array y)
{
    return x.n == y.n && memcmp(x.v, y.v, (size_t)x.n * sizeof *x.v) == 0;
}

/* ---- moving ---- */

/* Returns the topic's index in the layout, or -1 after a failure. */
static int32_t begin(struct moving *m)
{
    struct cli *cli = m->cli;

    if (!plan_report_read_flags(cli, &m->limits) || !partition_choice_read(cli, &m->chosen) ||
        !survey_for_plan(cli->admin, &m->survey, -1) ||
        !move_throttles_read(cli, &m->survey, m->limits.rate, &m->throttles))
        return -1;

    int32_t topic = survey_find_topic(&m->survey, cli_operand(cli, 0));

    if (survey_find_partition(&m->survey, topic, m->chosen.v[m->chosen.n - 1].index) >= 0)
        return topic;
    admin_fail(cli->admin, EXIT_FINDING, "topic %.*s has just changed; run the command again",
               STR_ARG(cli_operand(cli, 0)));
    return -1;
}

/* A new target would silently replace that of a running move. */
static bool check_running_moves(struct moving *m)
{
    for (const struct plan_step *s = m->plan.steps; s < m->plan.steps + m->plan.step_count; s++)
        if (layout_is_moving(s->partition) && !same_ids(s->replicas, s->partition->replicas))
            return plan_report_still_moving(m->cli->admin, &m->plan, s->partition);
    return true;
}

/* A reassignment cannot be validated, so --dry-run must apply the topic policy itself. Reading the
 * policy needs the same right as reading the throttles. */
static bool check_policy(struct moving *m)
{
    static const char *const keys[] = {TOPIC_POLICY_MIN_FACTOR, TOPIC_POLICY_MIN_ISR};
    struct admin *a = m->cli->admin;
    int32_t factor = INT32_MAX, least;

    for (const struct plan_step *s = m->plan.steps; s < m->plan.steps + m->plan.step_count; s++)
        if (s->replicas.n < s->partition->replicas.n)
            factor = MIN(factor, s->replicas.n);
    if (factor == INT32_MAX)
        return true;

    json_t *rows = configs_describe(a, (struct configs_target){CONFIGS_BROKER, STR_EMPTY});
    bool ok = true;

    if (rows == NULL)
        return false;
    for (size_t i = 0; ok && i < ARRAY_COUNT(keys); i++) {
        ok = !parse_int32(row_text(configs_row(rows, str_from(keys[i])), "value"), &least) ||
             factor >= least;
        if (!ok)
            admin_fail(
                a, EXIT_FINDING,
                "the replication factor would be %d, but the cluster has %s=%d (POLICY_VIOLATION)",
                factor, keys[i], least);
    }
    json_decref(rows);
    return ok;
}

static bool check_min_isr(struct moving *m)
{
    for (const struct plan_step *s = m->plan.steps; s < m->plan.steps + m->plan.step_count; s++) {
        const struct layout_topic *t = &m->survey.layout.topics[s->partition->topic];

        if (s->replicas.n >= MIN(s->partition->replicas.n, t->min_isr))
            continue;
        admin_fail(
            m->cli->admin, EXIT_FINDING,
            "a replication factor of %d is below min.insync.replicas=%d; keep more replicas, "
            "or first run `fluxmq topic alter %.*s --config min.insync.replicas=%d`",
            s->replicas.n, t->min_isr, STR_ARG(t->name), s->replicas.n);
        return false;
    }
    return true;
}

static void say_factor(const struct moving *m)
{
    for (const struct plan_step *s = m->plan.steps; s < m->plan.steps + m->plan.step_count; s++) {
        if (s->replicas.n == s->partition->replicas.n)
            continue;
        cli_say(m->cli, "The replication factor changes from %d to %d.", s->partition->replicas.n,
                s->replicas.n);
        if (s->replicas.n <= m->survey.layout.topics[s->partition->topic].min_isr)
            cli_say(m->cli, "That is not above min.insync.replicas, so writes with acks=all will "
                            "stop while any replica is down.");
        return;
    }
}

/* Reports the plan, carries it out and frees it. */
static bool carry_out(struct moving *m, const char *deed)
{
    struct cli *cli = m->cli;
    bool ok = check_running_moves(m) && check_policy(m) && check_min_isr(m) &&
              plan_report(cli, &m->plan, &m->throttles);

    if (ok)
        say_factor(m);
    ok = ok &&
         move_runner_confirm_and_run(cli, &m->plan, &m->throttles, m->limits.moves_max, deed) &&
         partitions_check_topics(cli->admin, &m->chosen);
    if (ok)
        json_object_set_new(cli->result, "done", json_true());
    plan_deinit(&m->plan);
    return ok;
}

static bool read_replicas(struct cli *cli, struct int32_array *out)
{
    struct str all = str_from(cli_flag(cli, "--replicas")), rest = all, word;
    int32_t id;

    if (str_is_null(all) || !cli_has(cli, "--partition")) {
        admin_fail(cli->admin, EXIT_USAGE,
                   "say what moves where, as in --partition 0 --replicas 2,3,4");
        return false;
    }
    *out = (struct int32_array){admin_alloc(cli->admin, (size_t)all.len + 1, sizeof id), 0};
    while (words_split(&rest, ',', &word)) {
        if (!parse_int32(word, &id) || id < 0 || layout_holds(*out, id)) {
            admin_fail(cli->admin, EXIT_USAGE,
                       "--replicas: found \"%.100s\", expected the ids of different brokers, as in "
                       "2,3,4",
                       all.ptr);
            return false;
        }
        out->v[out->n++] = id;
    }
    return true;
}

static bool check_brokers(struct admin *a, const struct layout *l, struct int32_array ids)
{
    for (int32_t i = 0; i < ids.n; i++) {
        if (!survey_check_known(a, l, ids.v[i], ""))
            return false;
        if (!l->nodes[layout_find(l, ids.v[i])].broker) {
            admin_fail(a, EXIT_FINDING,
                       "node %d is not a registered broker, so it cannot hold replicas", ids.v[i]);
            return false;
        }
    }
    return true;
}

int partition_run_move(struct cli *cli)
{
    struct moving m = {.cli = cli};
    const struct layout *l = &m.survey.layout;
    struct int32_array replicas;

    if (!read_replicas(cli, &replicas) || begin(&m) < 0 || !check_brokers(cli->admin, l, replicas))
        return cli->admin->failure;

    struct int32_array *targets =
        admin_alloc(cli->admin, (size_t)l->partition_count, sizeof *targets);

    for (int32_t p = 0; p < l->partition_count; p++)
        if (is_chosen(&m, &l->partitions[p]))
            targets[p] = replicas;
    plan_assign(&m.plan, l, targets);

    const char *already = m.plan.step_count == 0 ? " already" : "";

    if (!carry_out(&m, "move these replicas"))
        return cli->admin->failure;
    cli_say(cli, "The replicas are on %s%s.", cli_flag(cli, "--replicas"), already);
    mention_healing(cli);
    return EXIT_OK;
}

int partition_run_set_factor(struct cli *cli)
{
    struct moving m = {.cli = cli};
    int32_t factor = (int32_t)cli_number(cli, "--replication-factor", 1), topic = begin(&m);

    if (topic < 0)
        return cli->admin->failure;
    if (!factor_plan(&m.plan, &m.survey.layout, topic, factor))
        return admin_fail(cli->admin, EXIT_FINDING,
                          "fewer than %d brokers are running and can take a replica; `fluxmq node "
                          "list` shows them",
                          factor);

    const char *already = m.plan.step_count == 0 ? " already" : "";

    if (!carry_out(&m, "change the replication factor"))
        return cli->admin->failure;
    cli_say(cli, "Topic %.*s has %d replica%s of each partition%s.", STR_ARG(cli_operand(cli, 0)),
            factor, words_plural(factor), already);
    return EXIT_OK;
}

/* ---- listing and cancelling ---- */

/* Makes a step of each chosen partition that is moving. The steps live in the arena. */
static bool find_running(struct moving *m)
{
    struct admin *a = m->cli->admin;
    const struct layout *l = &m->survey.layout;
    bool takes_all = m->cli->options.operand_count == 0;

    if ((!takes_all && !partition_choice_read(m->cli, &m->chosen)) ||
        !survey_cluster(a, &m->survey))
        return false;
    m->plan.layout = l;
    m->plan.steps = admin_alloc(a, (size_t)l->partition_count, sizeof *m->plan.steps);
    for (const struct layout_partition *p = l->partitions; p < l->partitions + l->partition_count;
         p++)
        if (layout_is_moving(p) && (takes_all || is_chosen(m, p)))
            m->plan.steps[m->plan.step_count++] =
                (struct plan_step){.action = PLAN_WAIT, .partition = p, .replicas = p->replicas};
    return true;
}

/* Adds the size of the leader's log, and that of the smallest new replica. A node that does not
 * respond leaves its part out. */
static void add_sizes(struct moving *m, json_t *rows, int32_t node)
{
    const int64_t *sizes = NULL;

    for (int32_t i = 0; i < m->plan.step_count; i++) {
        const struct layout_partition *p = m->plan.steps[i].partition;
        const char *key = p->leader == node ? "size_bytes" : "copied_bytes";
        json_t *row = json_array_get(rows, (size_t)i), *known = json_object_get(row, key);

        if (p->leader != node && !layout_holds(p->adding, node))
            continue;
        if (sizes == NULL &&
            (sizes = survey_replica_sizes(m->cli->admin, &m->survey, node)) == NULL)
            return;

        int64_t bytes = sizes[p - m->survey.layout.partitions];

        if (json_is_null(known) || bytes < json_integer_value(known))
            json_object_set_new(row, key, json_integer(bytes));
    }
}

static json_t *print_running(struct moving *m)
{
    const struct layout *l = &m->survey.layout;
    json_t *rows = json_array();

    for (int32_t i = 0; i < m->plan.step_count; i++) {
        const struct layout_partition *p = m->plan.steps[i].partition;

        rows_add(rows, "{so si so so so so sn sn}", "topic", json_of_text(topic_of(m, p)),
                 "partition", p->index, "to", json_of_ids(p->replicas), "adding",
                 json_of_ids(p->adding), "removing", json_of_ids(p->removing), "isr",
                 json_of_ids(p->isr), "copied_bytes", "size_bytes");
    }
    for (int32_t n = 0; n < l->node_count; n++)
        if (l->nodes[n].up)
            add_sizes(m, rows, l->nodes[n].id);
    if (m->plan.step_count == 0)
        cli_say(m->cli, "No partition is moving.");
    else
        cli_print_table(
            m->cli, rows,
            "topic partition to adding removing isr COPIED=copied_bytes SIZE=size_bytes");
    return rows;
}

int partition_run_moves(struct cli *cli)
{
    struct moving m = {.cli = cli};

    if (!find_running(&m))
        return cli->admin->failure;
    cli->result = print_running(&m);
    return EXIT_OK;
}

/* The throttles stay while another move needs them. */
static bool may_remove_throttles(const struct moving *m)
{
    const struct layout *l = &m->survey.layout;

    for (int32_t p = 0; p < l->partition_count && m->chosen.n > 0; p++)
        if (move_throttles_cover(&m->throttles, &l->partitions[p]) &&
            !is_chosen(m, &l->partitions[p]))
            return false;
    return m->throttles.has_leftovers;
}

int partition_run_cancel(struct cli *cli)
{
    struct moving m = {.cli = cli};

    if (!partition_choice_check_scope(cli) || !find_running(&m) ||
        !move_throttles_read(cli, &m.survey, 0, &m.throttles))
        return cli->admin->failure;

    bool removes = may_remove_throttles(&m);

    cli->result = json_pack("{sb so}", "done", m.plan.step_count == 0 && !removes, "partitions",
                            print_running(&m));
    if (m.plan.step_count == 0 && !removes)
        return EXIT_OK;
    if (m.plan.step_count > 0)
        cli_say(cli,
                "The partitions return to their earlier replicas, and the copies are deleted.");
    if (removes)
        cli_say(cli, "The throttles that fluxmq commands have set will be removed.");
    if (!cli_confirm(cli, m.plan.step_count > 0 ? "cancel these moves" : "remove the throttles") ||
        !move_runner_cancel(cli->admin, &m.plan) || (removes && !move_throttles_remove(cli)))
        return cli->admin->failure;
    json_object_set_new(cli->result, "done", json_true());
    cli_say(cli, "Cancelled %d move%s.", m.plan.step_count, words_plural(m.plan.step_count));
    mention_healing(cli);
    return EXIT_OK;
}
