/* Each node remembers a few earlier states of the offsets (raft-meta/image/commit_history.h), and
 * not every node the same ones. So all brokers are asked, and their answers are merged by time. */
#include "broker/commands/group_history.h"

#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/cli/target.h"
#include "broker/cli/times.h"
#include "broker/client/groups.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "protocol/wire/own_tags.h"

#define STATES_MAX 1024

/* All offsets of the group at one moment. */
struct state {
    int64_t time_ms;  /* the latest time at which they are known to have held */
    int64_t since_ms; /* the earliest such time */
    struct partition_list offsets;
};

struct history {
    struct str group;
    struct state present;
    struct state earlier[STATES_MAX]; /* the newest first */
    int count;
};

/* ---- asking the brokers ---- */

static void take_offsets(struct admin *a,
                         const struct offset_fetch_response_offset_fetch_response_group *group,
                         struct partition_list *out)
{
    for (int32_t t = 0; t < group->topics.n; t++) {
        for (int32_t p = 0; p < group->topics.v[t].partitions.n; p++) {
            const struct offset_fetch_response_offset_fetch_response_partitions *from =
                &group->topics.v[t].partitions.v[p];

            if (from->committed_offset < 0)
                continue;

            struct listed_partition *to =
                partitions_add(a, out, group->topics.v[t].name, from->partition_index);

            to->offset = from->committed_offset;
            to->leader_epoch = from->committed_leader_epoch;
            to->metadata = from->metadata; /* Kafka Streams keeps state of its own there */
        }
    }
    partitions_sort(out);
}

/* Reads the newest state that is not newer than `time_ms`, or the present one if that is negative.
 * If the node remembers no such state, out->time_ms is -1. */
static bool ask(struct admin *a, struct admin_route to, struct str group, int64_t time_ms,
                struct state *out)
{
    struct peer_as_of as_of = {.time_ms = time_ms};
    struct offset_fetch_request q;

    codec_init(&offset_fetch_request_desc, &q);
    ADMIN_ARRAY(a, q.groups, 1, offset_fetch_request_offset_fetch_request_group)->group_id = group;
    q.groups.v[0].topics.n = -1;
    if (time_ms >= 0)
        admin_need_memory(
            own_tag_put(a->arena, &q.unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of));

    const struct offset_fetch_response *r =
        admin_call(a, to, API_OFFSET_FETCH, &q, "read the offsets of group %.*s", STR_ARG(group));

    *out = (struct state){.time_ms = -1, .since_ms = INT64_MAX};
    if (r != NULL &&
        own_tag_get(a->arena, r->unknown_tags, OWN_TAG_AS_OF, &peer_as_of_desc, &as_of))
        out->time_ms = as_of.time_ms;
    if (r != NULL && r->groups.n == 1)
        take_offsets(a, &r->groups.v[0], &out->offsets);
    return r != NULL;
}

static void ask_earlier(struct admin *a, int32_t node, struct history *h)
{
    for (struct state s = {.time_ms = INT64_MAX}; h->count < STATES_MAX;) {
        if (!ask(a, TO_NODE(node), h->group, s.time_ms - 1, &s))
            admin_warn(a, "the states that only node %d remembers are missing: %s", node,
                       a->why.text);
        if (s.time_ms <= 0)
            return;
        h->earlier[h->count++] = s;
    }
}

static int newest_first(const void *left, const void *right)
{
    const struct state *x = left, *y = right;

    return (x->time_ms < y->time_ms) - (x->time_ms > y->time_ms);
}

static bool same_offsets(const struct partition_list *x, const struct partition_list *y)
{
    for (int32_t i = 0; i < x->n && x->n == y->n; i++)
        if (partitions_offset(y, &x->v[i]) != x->v[i].offset)
            return false;
    return x->n == y->n;
}

/* Keeps the states that differ from the next newer one. */
static void merge(struct history *h)
{
    struct state *newer = &h->present;
    int kept = 0;

    qsort(h->earlier, (size_t)h->count, sizeof *h->earlier, newest_first);
    for (int i = 0; i < h->count; i++) {
        if (h->earlier[i].offsets.n == 0)
            continue;
        if (!same_offsets(&h->earlier[i].offsets, &newer->offsets)) {
            h->earlier[kept] = h->earlier[i];
            newer = &h->earlier[kept++];
        }
        newer->since_ms = h->earlier[i].time_ms;
    }
    h->count = kept;
}

static const struct history *gather(struct cli *cli)
{
    struct admin *a = cli->admin;
    struct history *h = admin_alloc(a, 1, sizeof *h);

    a->lists_groups = true;
    h->group = cli_operand(cli, 0);

    const struct metadata_response *m = admin_metadata(a, NULL, 0);

    if (m == NULL ||
        !groups_check_not_share(a, h->group,
                                "which has no history of offsets; `fluxmq group reset "
                                "--to-datetime` delivers records again") ||
        !ask(a, TO_GROUP(h->group), h->group, -1, &h->present))
        return NULL;
    for (int32_t i = 0; i < m->brokers.n; i++)
        ask_earlier(a, m->brokers.v[i].node_id, h);
    merge(h);
    return h;
}

/* ---- printing ---- */

/* A row for each partition that has an offset in either state, under that state's key. */
static json_t *compare(struct admin *a, const struct state *x, const char *x_key,
                       const struct state *y, const char *y_key)
{
    struct partition_list both = {0};
    json_t *rows = json_array();

    for (int32_t i = 0; i < x->offsets.n + y->offsets.n; i++) {
        const struct listed_partition *p =
            i < x->offsets.n ? &x->offsets.v[i] : &y->offsets.v[i - x->offsets.n];

        (void)partitions_add(a, &both, p->topic, p->index);
    }
    partitions_sort(&both);
    for (const struct listed_partition *p = both.v; p < both.v + both.n; p++)
        rows_add(rows, "{so si so so}", "topic", json_of_text(p->topic), "partition", p->index,
                 x_key, json_of_count(partitions_offset(&x->offsets, p)), y_key,
                 json_of_count(partitions_offset(&y->offsets, p)));
    return rows;
}

/* Appends a copy of the row in which a missing offset reads "none". */
static json_t *add_printable(json_t *rows, json_t *row)
{
    json_t *copy = json_copy(row), *value;
    const char *key;

    json_object_foreach(row, key, value) if (json_is_null(value))
        json_object_set_new(copy, key, json_string("none"));
    json_array_append_new(rows, copy);
    return copy;
}

int groups_run_history(struct cli *cli)
{
    const struct history *h = gather(cli);

    if (h == NULL)
        return cli->admin->failure;

    json_t *changes = json_array();

    cli->result = json_array();
    for (int i = 0; i < h->count; i++) {
        json_t *offsets = compare(cli->admin, &h->earlier[i], "offset",
                                  i > 0 ? &h->earlier[i - 1] : &h->present, "next_offset");
        json_t *state = rows_add(cli->result, "{si sI so}", "number", i + 1, "time_ms",
                                 (json_int_t)h->earlier[i].time_ms, "offsets", offsets);

        for (size_t k = 0; k < json_array_size(offsets); k++) {
            json_t *row = json_array_get(offsets, k);

            if (!json_equal(json_object_get(row, "offset"), json_object_get(row, "next_offset")))
                json_object_update(add_printable(changes, row), state);
        }
    }
    if (h->count > 0)
        cli_print_table(cli, changes, "NO=number AS_OF=time_ms topic partition offset next_offset");
    else
        cli_say(cli, "The nodes remember no earlier offsets of group %.*s.", STR_ARG(h->group));
    json_decref(changes);
    return EXIT_OK;
}

/* ---- going back ---- */

struct choice {
    int64_t number; /* of the history; 0: the state is chosen by time */
    int64_t time_ms;
};

static bool read_choice(struct cli *cli, struct choice *out)
{
    struct str text = str_from(cli_flag(cli, "--to"));

    *out = (struct choice){.time_ms = -1};
    if (str_is_null(text)) {
        admin_fail(cli->admin, EXIT_USAGE,
                   "--to: expected a state's number from `fluxmq group history`, a time, or an age "
                   "such as 10m");
        return false;
    }
    if (parse_int64(text, &out->number) && out->number <= STATES_MAX)
        return true;
    out->number = 0;
    if (!cli_flag_time(cli, "--to", &out->time_ms))
        return false;
    if (memchr(text.ptr, ':', (size_t)text.len) != NULL && out->time_ms % 1000 == 0)
        out->time_ms += 999; /* a time without a fraction means its whole second */
    return true;
}

static const struct state *choose(const struct history *h, struct choice c)
{
    if (c.time_ms < 0)
        return c.number >= 1 && c.number <= h->count ? &h->earlier[c.number - 1] : NULL;
    if (c.time_ms >= h->present.since_ms)
        return &h->present;
    for (int i = 0; i < h->count; i++)
        if (h->earlier[i].since_ms <= c.time_ms)
            return &h->earlier[i];
    return NULL;
}

/* A partition that had no offset gets none again, or its records would not be read again. */
static bool restore(struct admin *a, const struct history *h, const struct state *s)
{
    const struct partition_list *present = &h->present.offsets;
    struct partition_list newer = {0};

    for (int32_t i = 0; i < present->n; i++)
        if (partitions_offset(&s->offsets, &present->v[i]) == OFFSET_NONE)
            (void)partitions_add(a, &newer, present->v[i].topic, present->v[i].index);
    return partitions_commit(a, h->group, -1, STR_EMPTY, &s->offsets) == ERR_NONE &&
           partitions_delete_committed(a, h->group, &newer);
}

static void print_plan(struct cli *cli, const struct state *s, json_t *offsets)
{
    json_t *rows = json_array();
    char time[UNITS_TEXT_SIZE];

    for (size_t i = 0; i < json_array_size(offsets); i++)
        (void)add_printable(rows, json_array_get(offsets, i));
    cli_say(cli, "As of %s:", units_format_time(s->time_ms, time));
    cli_print_table(cli, rows, "topic partition NOW=offset new_offset");
    json_decref(rows);
}

int groups_run_rewind(struct cli *cli)
{
    struct choice choice;
    const struct history *h =
        cli_at_most_one(cli, "--yes --dry-run") && read_choice(cli, &choice) ? gather(cli) : NULL;

    if (h == NULL)
        return cli->admin->failure;

    const struct state *s = choose(h, choice);

    if (s == NULL)
        return admin_fail(cli->admin, EXIT_FINDING,
                          "the history has no state that matches --to %.100s (see `fluxmq group "
                          "history`)",
                          cli_flag(cli, "--to"));

    json_t *offsets = compare(cli->admin, s, "new_offset", &h->present, "offset");

    cli->result = json_pack("{so sb}", "offsets", offsets, "applied", false);
    json_object_set_new(cli->result, "as_of_ms", json_of_count(s == &h->present ? -1 : s->time_ms));
    if (choice.time_ms >= 0)
        times_add_to_plan(cli, "--to", choice.time_ms);
    if (s == &h->present) {
        cli_say(cli, "The group's offsets have not changed since then.");
        return EXIT_OK;
    }
    print_plan(cli, s, offsets);
    target_print(cli);
    /* Other commands exit with 1 here. Scripts rely on the 0 that this one has always had. */
    if (!cli_has(cli, "--yes")) {
        cli_say(cli, "Nothing has been changed. Add --yes to commit these offsets.");
        return EXIT_OK;
    }
    if (!restore(cli->admin, h, s))
        return cli->admin->failure;
    json_object_set_new(cli->result, "applied", json_true());
    cli_say(cli, "Done. The offsets are committed.");
    return EXIT_OK;
}
