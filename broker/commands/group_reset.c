/* broker/commands/group_reset.c -- `fluxmq group reset`: commits new offsets for a group that has
 * no members. A new offset always lies between the start and the end of its partition. */
#include "broker/commands/group_reset.h"

#include "broker/cli/output.h"
#include "broker/cli/times.h"
#include "broker/client/groups.h"
#include "broker/client/share_offsets.h"
#include "broker/client/streams_topics.h"
#include "broker/commands/group_advice.h"
#include "broker/os/clock.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

#define DESTINATIONS "--to --to-earliest --to-latest --to-offset --to-datetime --shift-by"

struct destination {
    enum { TO_NOWHERE, TO_TIME, TO_OFFSET, TO_SHIFTED } kind;
    int64_t value; /* a time may be TIMESTAMP_EARLIEST or TIMESTAMP_LATEST */
};

static bool read_word_or_time(struct cli *cli, struct destination *out)
{
    struct nearest nearest = {.typed = str_from(cli_flag(cli, "--to"))};
    int64_t number;

    nearest_offer_words(&nearest, "earliest start latest end");
    if (nearest.found && nearest.distance == 0) {
        out->value = str_eq_lit(nearest.best, "earliest") || str_eq_lit(nearest.best, "start")
                         ? TIMESTAMP_EARLIEST
                         : TIMESTAMP_LATEST;
        return true;
    }
    if (parse_int64(nearest.typed, &number))
        admin_fail(cli->admin, EXIT_USAGE,
                   "--to: a number could be an offset or a time; use --to-offset or --to-datetime");
    else if (cli_flag_time(cli, "--to", &out->value))
        return true;
    else if (units_time_mistake(nearest.typed) == NULL)
        admin_fail(cli->admin, EXIT_USAGE,
                   "--to: found \"%.100s\", expected earliest, latest, a time such as "
                   "2026-01-31T12:00:00Z, or an age such as 10m%s",
                   nearest.typed.ptr, nearest_hint(&nearest));
    return false;
}

static bool read_destination(struct cli *cli, struct destination *out)
{
    *out = (struct destination){TO_TIME, TIMESTAMP_LATEST};
    if (!cli_at_most_one(cli, DESTINATIONS) || !cli_at_most_one(cli, "--topic --all-topics"))
        return false;
    if (cli_has(cli, "--to"))
        return read_word_or_time(cli, out);
    if (cli_has(cli, "--to-datetime"))
        return cli_flag_time(cli, "--to-datetime", &out->value);
    if (cli_has(cli, "--to-earliest"))
        out->value = TIMESTAMP_EARLIEST;
    else if (cli_has(cli, "--to-offset"))
        *out = (struct destination){TO_OFFSET, cli_number(cli, "--to-offset", 0)};
    else if (cli_has(cli, "--shift-by"))
        *out = (struct destination){TO_SHIFTED, cli_number(cli, "--shift-by", 0)};
    else if (!cli_has(cli, "--to-latest"))
        out->kind = TO_NOWHERE;
    if (out->kind == TO_NOWHERE)
        admin_fail(cli->admin, EXIT_USAGE, "say where to reset to, with one of: " DESTINATIONS);
    return out->kind != TO_NOWHERE;
}

static bool find_group(struct cli *cli, struct group_view *g)
{
    struct admin *a = cli->admin;
    const char *type = cli_flag(cli, "--type");
    bool wants_share = type != NULL && strcmp(type, "share") == 0;

    if (cli_has(cli, "--topic") ? !groups_describe(a, cli_operand(cli, 0), g)
                                : !groups_describe_existing(a, cli_operand(cli, 0), g))
        return false;
    if (!g->exists) {
        g->is_share = wants_share;
        return !wants_share || share_offsets_check_support(a);
    }
    if (type == NULL || (g->is_share == wants_share && g->streams == NULL))
        return groups_add_start_offsets(a, g);
    admin_fail(a, EXIT_FINDING, "group %.*s is a %s group, and a reset cannot change its type",
               STR_ARG(g->id),
               g->is_share          ? "share"
               : g->streams != NULL ? "streams"
                                    : "consumer");
    return false;
}

static bool select_partitions(struct cli *cli, struct group_view *g, struct partition_list *out)
{
    if (!find_group(cli, g))
        return false;
    if (cli_has(cli, "--topic"))
        return groups_read_topics(cli, out);

    /* The application writes its repartition topics again from its input. If their offsets went
     * back too, it would process those records twice. */
    struct str_array kept = streams_topics_list(cli->admin, g, STREAMS_TOPICS_REPARTITION);
    struct str_array unread = streams_topics_unread(cli->admin, g);

    for (int32_t i = 0; i < g->committed.n; i++)
        if (!streams_topics_have(kept, g->committed.v[i].topic) &&
            !streams_topics_have(unread, g->committed.v[i].topic))
            (void)partitions_add(cli->admin, out, g->committed.v[i].topic, g->committed.v[i].index);
    if (out->n == 0)
        admin_fail(cli->admin, EXIT_FINDING,
                   "group %.*s has no offsets%s; name a topic with --topic", STR_ARG(g->id),
                   g->committed.n > 0 ? " in its source topics" : "");
    return out->n > 0;
}

/* Sets the new offsets in `l`, and appends a row for each to `plan`. */
static bool make_plan(struct admin *a, const struct group_view *g, struct destination to,
                      struct partition_list *l, json_t *plan)
{
    const int64_t *starts = partitions_list_offsets(a, l, TIMESTAMP_EARLIEST, OFFSETS_REQUIRED);
    const int64_t *ends =
        starts != NULL ? partitions_list_offsets(a, l, TIMESTAMP_LATEST, OFFSETS_REQUIRED) : NULL;
    const int64_t *at_time = to.value == TIMESTAMP_EARLIEST ? starts : ends;

    if (ends != NULL && to.kind == TO_TIME && to.value >= 0)
        at_time = partitions_list_offsets(a, l, to.value, OFFSETS_REQUIRED);
    if (ends == NULL || at_time == NULL)
        return false;
    for (int32_t i = 0; i < l->n; i++) {
        struct listed_partition *p = &l->v[i];
        int64_t before = partitions_offset(&g->committed, p), wanted = to.value;

        if (to.kind == TO_SHIFTED && before == OFFSET_NONE) {
            admin_fail(a, EXIT_FINDING,
                       "group %.*s has no offset for %.*s-%d that could be shifted", STR_ARG(g->id),
                       STR_ARG(p->topic), p->index);
            return false;
        }
        if (to.kind == TO_TIME)
            wanted = at_time[i] >= 0 ? at_time[i] : ends[i];
        else if (to.kind == TO_SHIFTED && __builtin_add_overflow(before, to.value, &wanted))
            wanted = INT64_MAX;
        p->offset = MAX(starts[i], MIN(wanted, ends[i]));
        rows_add(plan, "{so si so sI sI}", "topic", json_of_text(p->topic), "partition", p->index,
                 "offset", json_of_count(before), "new_offset", (json_int_t)p->offset, "new_lag",
                 (json_int_t)(ends[i] - p->offset));
    }
    return true;
}

int groups_run_reset(struct cli *cli)
{
    struct partition_list l = {0};
    struct destination to;
    struct group_view g;

    if (!read_destination(cli, &to) || !select_partitions(cli, &g, &l) ||
        (!cli_has(cli, "--dry-run") && !groups_check_empty(cli->admin, &g)))
        return cli->admin->failure;

    json_t *plan = json_array();

    if (!make_plan(cli->admin, &g, to, &l, plan)) {
        json_decref(plan);
        return cli->admin->failure;
    }
    cli->result =
        json_pack("{so so sb}", "group", json_of_text(g.id), "offsets", plan, "applied", false);
    if (!g.exists)
        admin_warn(cli->admin, "note: the reset creates the new %sgroup %.*s%s",
                   g.is_share ? "share " : "", STR_ARG(g.id), groups_hint(cli->admin, g.id));
    if (to.kind == TO_TIME && to.value >= 0)
        times_add_to_plan(cli, cli_has(cli, "--to") ? "--to" : "--to-datetime", to.value);
    if (to.kind == TO_TIME && to.value > clock_unix_ms())
        admin_warn(cli->admin,
                   "warning: the time is in the future, so the group skips even records "
                   "that were written just now");
    cli_print_table(cli, plan, "topic partition offset new_offset new_lag");
    group_advice_on_dead_letters(cli->admin, &g, &l);
    group_advice_on_streams_reset(cli, &g);
    if (g.is_share && g.exists)
        cli_say(cli, "The share group will deliver all records from the new offsets on, also those "
                     "that it has accepted or rejected.");
    if (!g.exists && !cli_has(cli, "--type") &&
        admin_supports(cli->admin, API_SHARE_GROUP_HEARTBEAT))
        cli_say(cli, "It will be a consumer group. For a share group, add --type share.");
    if (!cli_confirm(cli, "commit these offsets") || !partitions_check_topics(cli->admin, &l) ||
        (g.is_share ? !share_offsets_reset(cli->admin, g.id, &l)
                    : partitions_commit(cli->admin, g.id, -1, STR_EMPTY, &l) != ERR_NONE))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Committed the offsets of group %.*s.", STR_ARG(g.id));
    return EXIT_OK;
}

bool groups_read_topics(struct cli *cli, struct partition_list *out)
{
    const char *text;

    for (int at = 0; (text = cli_options_next(&cli->options, "--topic", &at)) != NULL;) {
        struct str numbers = str_from(text), topic;

        if (words_split(&numbers, ':', &topic) &&
            !partitions_add_topic(cli->admin, out, topic, numbers))
            return false;
    }
    partitions_sort(out);
    return true;
}
