#include "broker/commands/partition_elect.h"

#include "broker/cli/output.h"
#include "broker/commands/partition_choice.h"
#include "broker/planner/layout.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define PARTITIONS_PER_ASK 1000
#define VISIBLE_MS         5000
#define ANY_REPLICA        (-2) /* as the replica id of ListOffsets, it lets a follower respond */

/* The partitions of the plan are named in the request. So a partition that loses its leader after
 * the plan was printed never gets an unclean election. */
struct election {
    struct cli *cli;
    bool is_unclean;
    struct partition_list needed;
    json_t *rows; /* one for each of `needed`; borrowed from the result */
};

/* ---- the plan ---- */

/* The replicas that the controller waits for, because they hold every acknowledged record. */
static json_t *awaited_replicas(struct admin *a, struct str topic, int32_t index)
{
    struct describe_topic_partitions_request_topic_request t = {.name = topic};
    struct describe_topic_partitions_request_cursor cursor = {.topic_name = topic,
                                                              .partition_index = index};
    struct describe_topic_partitions_request q = {
        .topics = {&t, 1}, .response_partition_limit = 1, .cursor = &cursor};
    const struct describe_topic_partitions_response *r =
        admin_ask(a, TO_ANY_NODE, API_DESCRIBE_TOPIC_PARTITIONS, &q);

    if (r == NULL || r->topics.n != 1 || r->topics.v[0].partitions.n != 1)
        return json_null();

    const struct describe_topic_partitions_response_describe_topic_partitions_response_partition
        *p = r->topics.v[0].partitions.v;

    if (p->isr_nodes.n > 0)
        return json_of_ids(p->isr_nodes);
    return json_of_ids(p->eligible_leader_replicas.n > 0 ? p->eligible_leader_replicas
                                                         : p->last_known_elr);
}

/* Where the log of one replica ends, or OFFSET_NONE. */
static int64_t replica_end(struct admin *a, struct str topic, int32_t index, int32_t node)
{
    struct list_offsets_request_list_offsets_partition p = {
        .partition_index = index, .current_leader_epoch = -1, .timestamp = TIMESTAMP_LATEST};
    struct list_offsets_request_list_offsets_topic t = {.name = topic, .partitions = {&p, 1}};
    struct list_offsets_request q = {.replica_id = ANY_REPLICA, .topics = {&t, 1}};
    const struct list_offsets_response *r =
        admin_call(a, TO_NODE(node), API_LIST_OFFSETS, &q, "look up an offset");

    return r != NULL && r->topics.n == 1 && r->topics.v[0].partitions.n == 1
               ? r->topics.v[0].partitions.v[0].offset
               : OFFSET_NONE;
}

static void add_losses(struct admin *a, json_t *row, const struct metadata_response *m,
                       struct str topic,
                       const struct metadata_response_metadata_response_partition *p)
{
    json_t *candidates = json_array(), *ends = json_array();

    for (int32_t b = 0; b < m->brokers.n; b++) {
        int32_t node = m->brokers.v[b].node_id;

        if (!layout_holds(p->replica_nodes, node) || layout_holds(p->offline_replicas, node))
            continue;
        json_array_append_new(candidates, json_integer(node));
        json_array_append_new(ends, json_of_count(replica_end(a, topic, p->partition_index, node)));
    }
    json_object_set_new(row, "waits_for", awaited_replicas(a, topic, p->partition_index));
    json_object_set_new(row, "candidates", candidates);
    json_object_set_new(row, "end_offsets", ends);
}

static bool make_plan(struct election *e)
{
    struct admin *a = e->cli->admin;
    struct partition_list chosen = {0};
    bool takes_all = cli_has(e->cli, "--all");

    if (!takes_all && !partition_choice_read(e->cli, &chosen))
        return false;

    const struct metadata_response *m =
        takes_all ? admin_metadata(a, NULL, -1) : partitions_find_leaders(a, &chosen);

    if (m == NULL)
        return false;
    e->rows = json_array();
    e->cli->result = json_pack("{ss sb so}", "type", e->is_unclean ? "unclean" : "preferred",
                               "done", false, "partitions", e->rows);
    for (int32_t t = 0; t < m->topics.n; t++) {
        struct str topic = m->topics.v[t].name;

        for (int32_t i = 0; i < m->topics.v[t].partitions.n; i++) {
            const struct metadata_response_metadata_response_partition *p =
                &m->topics.v[t].partitions.v[i];

            if ((!takes_all && partitions_find(&chosen, topic, p->partition_index) < 0) ||
                p->replica_nodes.n < 1 ||
                (e->is_unclean ? p->leader_id >= 0 : p->leader_id == p->replica_nodes.v[0]))
                continue;
            (void)partitions_add(a, &e->needed, topic, p->partition_index);

            json_t *row = rows_add(e->rows, "{so si so si so so sb}", "topic", json_of_text(topic),
                                   "partition", p->partition_index, "leader",
                                   json_of_count(p->leader_id), "preferred", p->replica_nodes.v[0],
                                   "replicas", json_of_ids(p->replica_nodes), "isr",
                                   json_of_ids(p->isr_nodes), "elected", false);

            if (e->is_unclean)
                add_losses(a, row, m, topic, p);
        }
    }
    return true;
}

static void print_plan(const struct election *e)
{
    if (!e->is_unclean) {
        cli_print_table(e->cli, e->rows, "topic partition leader preferred isr");
        return;
    }
    cli_print_table(e->cli, e->rows, "topic partition replicas waits_for candidates end_offsets");
    cli_say(e->cli,
            "A candidate becomes the leader. Acknowledged records after its end offset are "
            "no longer served, because the other replicas truncate their logs to match it.");
    cli_say(e->cli, "If such a replica returns, its broker keeps those records for a limited time, "
                    "and `fluxmq salvage export` saves them.");
    cli_say(e->cli, "To lose nothing, start the nodes that a partition waits for instead.");
}

/* ---- the election ---- */

/* Kafka's message, which gives no reason. */
#define STOCK_REFUSAL "The preferred leader was not available."

static void take_results(struct election *e,
                         const struct elect_leaders_response_replica_election_result *in)
{
    for (int32_t i = 0; i < in->partition_result.n; i++) {
        const struct elect_leaders_response_partition_result *p = &in->partition_result.v[i];
        int32_t at = partitions_find(&e->needed, in->topic, p->partition_id);
        json_t *row = at >= 0 ? json_array_get(e->rows, (size_t)at) : NULL;

        if (p->error_code == 0 || p->error_code == ERR_ELECTION_NOT_NEEDED)
            json_object_set_new(row, "elected", json_true());
        else if (p->error_code == ERR_PREFERRED_LEADER_NOT_AVAILABLE && p->error_message.len > 0 &&
                 !str_eq(p->error_message, STR_LIT(STOCK_REFUSAL)))
            json_object_set_new(row, "error", json_of_text(p->error_message));
        else if (p->error_code == ERR_PREFERRED_LEADER_NOT_AVAILABLE)
            json_object_set_new(row, "error",
                                json_string("its preferred replica is down, out of sync or in "
                                            "maintenance; `fluxmq status` shows which"));
        else if (p->error_code == ERR_ELIGIBLE_LEADERS_NOT_AVAILABLE)
            json_object_set_new(row, "error",
                                json_string("none of its replicas can lead; start one of them"));
        else
            json_object_set_new(row, "error", json_string(err_name(p->error_code)));
    }
}

static bool elect_batch(struct election *e, const struct listed_partition *batch, int32_t count)
{
    struct admin *a = e->cli->admin;
    int32_t *indexes = admin_alloc(a, (size_t)count, sizeof *indexes);
    struct elect_leaders_request q = {
        .election_type = (int8_t)e->is_unclean,
        .timeout_ms = (int32_t)a->timeout_ms,
        .topic_partitions.v = admin_alloc(a, (size_t)count, sizeof *q.topic_partitions.v)};

    for (int32_t i = 0; i < count; i++) {
        if (i == 0 || !str_eq(batch[i].topic, batch[i - 1].topic))
            q.topic_partitions.v[q.topic_partitions.n++] =
                (struct elect_leaders_request_topic_partitions){.topic = batch[i].topic,
                                                                .partitions.v = &indexes[i]};
        indexes[i] = batch[i].index;
        q.topic_partitions.v[q.topic_partitions.n - 1].partitions.n++;
    }

    const struct elect_leaders_response *r = admin_ask(a, TO_CONTROLLER, API_ELECT_LEADERS, &q);

    if (r != NULL && r->error_code != 0)
        admin_refused(a, r->error_code, STR_NULL, "elect leaders");
    if (r == NULL || r->error_code != 0)
        return false;
    for (int32_t t = 0; t < r->replica_election_results.n; t++)
        take_results(e, &r->replica_election_results.v[t]);
    return true;
}

/* Kafka responds before its brokers know of the new leaders. */
static void note_new_leaders(struct election *e)
{
    struct admin_retry retry = {.deadline_ms = clock_now_ms() + VISIBLE_MS};
    bool lags = true;

    while (lags && partitions_find_leaders(e->cli->admin, &e->needed) != NULL) {
        lags = false;
        for (int32_t i = 0; i < e->needed.n; i++) {
            json_t *row = json_array_get(e->rows, (size_t)i);
            json_t *leader = json_of_count(e->needed.v[i].leader);

            lags = lags || (json_is_true(json_object_get(row, "elected")) &&
                            json_equal(leader, json_object_get(row, "leader")));
            json_object_set_new(row, "new_leader", leader);
        }
        lags = lags && admin_retry(&retry);
    }
}

static int report(struct election *e)
{
    int32_t elected = 0, failed = -1;

    for (int32_t i = e->needed.n - 1; i >= 0; i--) {
        if (json_is_true(json_object_get(json_array_get(e->rows, (size_t)i), "elected")))
            elected++;
        else
            failed = i;
    }
    if (e->is_unclean && elected > 0)
        cli_print_table(e->cli, e->rows, "topic partition new_leader");
    cli_say(e->cli, "Elected the leaders of %d of %d partition%s.", elected, e->needed.n,
            words_plural(e->needed.n));
    json_object_set_new(e->cli->result, "done", json_boolean(failed < 0));
    if (failed < 0)
        return EXIT_OK;

    struct str cause = row_text(json_array_get(e->rows, (size_t)failed), "error");

    return admin_fail(e->cli->admin, EXIT_FINDING, "cannot elect the leader of %.*s-%d: %s",
                      STR_ARG(e->needed.v[failed].topic), e->needed.v[failed].index,
                      str_is_null(cause) ? "the response left it out" : cause.ptr);
}

int partition_run_elect(struct cli *cli)
{
    const char *type = cli_flag(cli, "--election-type");
    struct election e = {.cli = cli,
                         .is_unclean = cli_has(cli, "--unclean") ||
                                       (type != NULL && strcmp(type, "unclean") == 0)};

    if (!cli_at_most_one(cli, "--unclean --election-type") || !partition_choice_check_scope(cli) ||
        !make_plan(&e))
        return cli->admin->failure;
    if (e.needed.n == 0) {
        json_object_set_new(cli->result, "done", json_true());
        cli_say(cli, "No election is needed, because each partition has %s leader.",
                e.is_unclean ? "a" : "its preferred");
        return EXIT_OK;
    }
    print_plan(&e);
    if (!cli_confirm(cli, e.is_unclean ? "elect these leaders and give up those records"
                                       : "elect these leaders"))
        return cli->admin->failure;
    for (int32_t from = 0; from < e.needed.n; from += PARTITIONS_PER_ASK)
        if (!elect_batch(&e, e.needed.v + from, MIN(e.needed.n - from, PARTITIONS_PER_ASK)))
            return cli->admin->failure;
    note_new_leaders(&e);
    return report(&e);
}
