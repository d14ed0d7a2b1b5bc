#include "broker/commands/topic_records.h"

#include "broker/cli/output.h"
#include "broker/cli/times.h"
#include "broker/client/configs.h"
#include "broker/client/groups.h"
#include "broker/client/share_offsets.h"
#include "broker/commands/loss.h"
#include "broker/commands/partition_choice.h"
#include "broker/commands/topic_restore.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define BOUNDS "--before-offset --before-time --to-end"
/* Each group costs two requests. */
#define GROUPS_ASKED_MAX 500

/* The request names the offsets of the plan, so a record that arrives later is never deleted. */
struct deletion {
    struct cli *cli;
    struct str topic;
    struct partition_list list; /* each `offset` is the new start */
    const int64_t *starts;
    json_t *rows; /* one for each partition; borrowed from the result */
    int64_t count;
};

/* ---- the plan ---- */

static bool read_bound(struct cli *cli, int64_t *time_ms)
{
    if (cli_has(cli, "--before-offset") || cli_has(cli, "--before-time") ||
        cli_has(cli, "--to-end"))
        return cli_at_most_one(cli, BOUNDS) && cli_flag_time(cli, "--before-time", time_ms);
    admin_fail(cli->admin, EXIT_USAGE, "say which records to delete, with one of: " BOUNDS);
    return false;
}

/* A principal that may not read the configuration gets the broker's refusal later. */
static bool check_policy(struct admin *a, struct str topic)
{
    json_t *configs = configs_describe(a, (struct configs_target){CONFIGS_TOPIC, topic});
    bool only_compacts =
        str_eq_lit(row_text(configs_row(configs, STR_LIT("cleanup.policy")), "value"), "compact");

    json_decref(configs);
    if (only_compacts && str_eq_lit(topic, "__share_group_state"))
        admin_fail(
            a, EXIT_FINDING,
            "topic %.*s is internal; `fluxmq group delete` deletes the state of a share group",
            STR_ARG(topic));
    else if (only_compacts)
        admin_fail(a, EXIT_FINDING,
                   "topic %.*s has cleanup.policy=compact, which allows no deletion by offset; "
                   "write tombstones, or set the policy to compact,delete",
                   STR_ARG(topic));
    return !only_compacts;
}

static bool make_plan(struct deletion *d, int64_t time_ms)
{
    struct admin *a = d->cli->admin;
    struct partition_list *l = &d->list;

    d->starts = partitions_list_offsets(a, l, TIMESTAMP_EARLIEST, OFFSETS_REQUIRED);

    /* The ends are read first. If no record is as new as the time, all before them are older. */
    const int64_t *ends = d->starts != NULL
                              ? partitions_list_offsets(a, l, TIMESTAMP_LATEST, OFFSETS_REQUIRED)
                              : NULL;
    const int64_t *bounds = ends;

    if (ends != NULL && cli_has(d->cli, "--before-time"))
        bounds = partitions_list_offsets(a, l, MAX(time_ms, (int64_t)0), OFFSETS_REQUIRED);
    if (bounds == NULL)
        return false;
    for (int32_t i = 0; i < l->n; i++) {
        int64_t wanted = cli_number(d->cli, "--before-offset",
                                    bounds[i] >= 0 ? MIN(bounds[i], ends[i]) : ends[i]);

        if (wanted > ends[i]) {
            admin_fail(a, EXIT_FINDING,
                       "partition %.*s-%d ends at offset %lld; give an offset up to that, choose "
                       "partitions with --partition, or use --to-end",
                       STR_ARG(d->topic), l->v[i].index, (long long)ends[i]);
            return false;
        }
        l->v[i].offset = MAX(wanted, d->starts[i]);
        d->count += l->v[i].offset - d->starts[i];
    }
    d->rows = json_array();
    for (int32_t i = 0; i < l->n; i++)
        rows_add(d->rows, "{si sI sI sI sI sb}", "partition", l->v[i].index, "start_offset",
                 (json_int_t)d->starts[i], "new_start_offset", (json_int_t)l->v[i].offset,
                 "end_offset", (json_int_t)ends[i], "records",
                 (json_int_t)(l->v[i].offset - d->starts[i]), "deleted", false);
    d->cli->result = json_pack("{so sI so sb}", "topic", json_of_text(d->topic), "records",
                               (json_int_t)d->count, "partitions", d->rows, "applied", false);
    return true;
}

/* A group that has an offset in the topic has not read a partition in which it has none. */
static int64_t count_unread(const struct deletion *d, const struct partition_list *committed)
{
    bool reads_topic = false;
    int64_t unread = 0;

    for (int32_t i = 0; i < committed->n; i++)
        reads_topic = reads_topic || str_eq(committed->v[i].topic, d->topic);
    for (int32_t i = 0; i < d->list.n && reads_topic; i++) {
        int32_t at = partitions_find(committed, d->topic, d->list.v[i].index);
        int64_t next = MAX(d->starts[i], at >= 0 ? committed->v[at].offset : 0);

        unread += MAX(d->list.v[i].offset - next, (int64_t)0);
    }
    return unread;
}

static void report_groups(const struct deletion *d)
{
    struct admin *a = d->cli->admin;
    json_t *rows = json_array();
    struct group_listing groups;
    bool is_whole = groups_list(a, &groups) && groups.n <= GROUPS_ASKED_MAX;

    json_object_set_new(d->cli->result, "groups", rows);
    for (int32_t g = 0; g < MIN(groups.n, GROUPS_ASKED_MAX); g++) {
        struct partition_list committed = {0};
        bool is_share = groups_has_type(groups.v[g], "share");

        if (is_share ? !share_offsets_fetch(a, groups.v[g]->group_id, &committed)
                     : !partitions_fetch_committed(a, groups.v[g]->group_id, &committed)) {
            is_whole = false;
            if (a->error_code != ERR_GROUP_AUTHORIZATION_FAILED)
                break; /* the next group might take as long to fail */
        }

        int64_t unread = count_unread(d, &committed);

        if (unread == 0)
            continue;
        rows_add(rows, "{so sI}", "group", json_of_text(groups.v[g]->group_id), "unread",
                 (json_int_t)unread);
        cli_say(d->cli, "Group %.*s has not %s %lld of them.", STR_ARG(groups.v[g]->group_id),
                is_share ? "finished up to" : "read", (long long)unread);
    }
    if (!is_whole)
        admin_warn(a, "note: not every group could be checked for unread records");
}

/* ---- deleting ---- */

static bool is_pending(const struct deletion *d, int32_t i)
{
    return d->list.v[i].offset > d->starts[i] &&
           !json_is_true(json_object_get(json_array_get(d->rows, (size_t)i), "deleted"));
}

/* Sends one request for the pending partitions from `first` to `end` - 1 that have this route. */
static bool delete_at(struct deletion *d, struct admin_route to, int32_t first, int32_t end)
{
    struct admin *a = d->cli->admin;
    struct delete_records_request_delete_records_topic t = {
        .name = d->topic,
        .partitions.v = admin_alloc(a, (size_t)(end - first), sizeof *t.partitions.v)};
    struct delete_records_request q = {.topics = {&t, 1}, .timeout_ms = (int32_t)a->timeout_ms};
    struct str message;

    for (int32_t i = first; i < end; i++)
        if (is_pending(d, i) && (to.kind != ROUTE_NODE || d->list.v[i].leader == to.number))
            t.partitions.v[t.partitions.n++] =
                (struct delete_records_request_delete_records_partition){
                    .partition_index = d->list.v[i].index, .offset = d->list.v[i].offset};
    if (t.partitions.n == 0)
        return true;

    const struct delete_records_response *r = admin_ask(a, to, API_DELETE_RECORDS, &q);

    if (r == NULL)
        return false;
    for (int32_t p = 0; r->topics.n == 1 && p < r->topics.v[0].partitions.n; p++) {
        int32_t at =
            partitions_find(&d->list, d->topic, r->topics.v[0].partitions.v[p].partition_index);

        if (at >= 0 && r->topics.v[0].partitions.v[p].error_code == 0)
            json_object_set_new(json_array_get(d->rows, (size_t)at), "deleted", json_true());
    }

    int16_t error_code = admin_first_error(API_DELETE_RECORDS, r, &message);

    if (error_code != 0)
        admin_refused(a, error_code, message, "delete the records of %.*s-%d", STR_ARG(d->topic),
                      t.partitions.v[0].partition_index);
    return error_code == 0;
}

/* Each leader gets one request. What that leaves is repeated for one partition at a time, which
 * follows a new leader and names the partition that fails. */
static bool delete_all(struct deletion *d)
{
    const struct metadata_response *m = partitions_find_leaders(d->cli->admin, &d->list);

    for (int32_t b = 0; m != NULL && b < m->brokers.n; b++)
        (void)delete_at(d, TO_NODE(m->brokers.v[b].node_id), 0, d->list.n);
    for (int32_t i = 0; i < d->list.n; i++)
        if (!delete_at(d, TO_LEADER(d->topic, d->list.v[i].index), i, i + 1))
            return false;
    return true;
}

int topic_run_delete_records(struct cli *cli)
{
    struct deletion d = {.cli = cli, .topic = cli_operand(cli, 0)};
    int64_t time_ms = 0;

    if (!read_bound(cli, &time_ms) || !partition_choice_read(cli, &d.list) ||
        !check_policy(cli->admin, d.topic) || !make_plan(&d, time_ms))
        return cli->admin->failure;
    if (cli_has(cli, "--before-time"))
        times_add_to_plan(cli, "--before-time", time_ms);
    if (d.count == 0) {
        cli_say(cli, "There are no such records, so nothing was deleted.");
        if (!cli_has(cli, "--purge"))
            return EXIT_OK;
        return cli_confirm(cli, "erase the records of earlier deletions") &&
                       topic_purge_records(cli, d.topic, &d.list)
                   ? EXIT_OK
                   : cli->admin->failure;
    }
    cli_print_table(
        cli, d.rows,
        "partition START=start_offset NEW_START=new_start_offset END=end_offset records");
    cli_say(cli, "Up to %lld record%s will be deleted.", (long long)d.count, words_plural(d.count));
    loss_of_records(cli, &d.list);
    if (time_ms > clock_unix_ms())
        admin_warn(cli->admin, "warning: --before-time is in the future, so even records that were "
                               "written just now are deleted");
    report_groups(&d);
    (void)topic_say_undo(cli, &d.topic, 1, false);
    if (!cli_confirm(cli, "delete these records") || !partitions_check_topics(cli->admin, &d.list))
        return cli->admin->failure;
    if (!delete_all(&d)) {
        cli_print_table(cli, d.rows, "partition deleted");
        return cli->admin->failure;
    }
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Deleted up to %lld record%s of topic %.*s.", (long long)d.count,
            words_plural(d.count), STR_ARG(d.topic));
    return topic_purge_records(cli, d.topic, &d.list) ? EXIT_OK : cli->admin->failure;
}
