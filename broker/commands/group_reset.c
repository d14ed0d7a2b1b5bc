/* broker/commands/group_reset.c -- `fluxmq group reset`: commits new offsets for a group that has no
 * members. A new offset always lies between the start and the end of its partition. */
#include "broker/client/groups.h"

#include "broker/cli/output.h"
#include "broker/text/units.h"

#define DESTINATIONS "--to --to-earliest --to-latest --to-offset --to-datetime --shift-by"

struct destination {
    enum { TO_NOWHERE, TO_TIME, TO_OFFSET, TO_SHIFTED } kind;
    int64_t value; /* a time may be TIMESTAMP_EARLIEST or TIMESTAMP_LATEST */
};

static bool read_word_or_time(struct admin *a, struct destination *out)
{
    struct admin_nearest nearest = {.typed = str_from(admin_flag(a, "--to"))};
    int64_t number;

    admin_nearest_offer_words(&nearest, "earliest start latest end");
    if (nearest.found && nearest.distance == 0) {
        out->value = str_eq_lit(nearest.best, "earliest") || str_eq_lit(nearest.best, "start")
                         ? TIMESTAMP_EARLIEST
                         : TIMESTAMP_LATEST;
        return true;
    }
    if (parse_int64(nearest.typed, &number))
        admin_fail(a, EXIT_USAGE,
                   "--to: a number could be an offset or a time; use --to-offset or --to-datetime");
    else if (admin_flag_time(a, "--to", &out->value))
        return true;
    else
        admin_fail(a, EXIT_USAGE,
                   "--to: found \"%.100s\", expected earliest, latest, a time such as "
                   "2026-01-31T12:00:00Z, or an age such as 10m%s",
                   nearest.typed.ptr, admin_nearest_hint(&nearest));
    return false;
}

static bool read_destination(struct admin *a, struct destination *out)
{
    *out = (struct destination){TO_TIME, TIMESTAMP_LATEST};
    if (!admin_at_most_one(a, DESTINATIONS) || !admin_at_most_one(a, "--topic --all-topics"))
        return false;
    if (admin_has(a, "--to"))
        return read_word_or_time(a, out);
    if (admin_has(a, "--to-datetime"))
        return admin_flag_time(a, "--to-datetime", &out->value);
    if (admin_has(a, "--to-earliest"))
        out->value = TIMESTAMP_EARLIEST;
    else if (admin_has(a, "--to-offset"))
        *out = (struct destination){TO_OFFSET, admin_number(a, "--to-offset", 0)};
    else if (admin_has(a, "--shift-by"))
        *out = (struct destination){TO_SHIFTED, admin_number(a, "--shift-by", 0)};
    else if (!admin_has(a, "--to-latest"))
        out->kind = TO_NOWHERE;
    if (out->kind == TO_NOWHERE)
        admin_fail(a, EXIT_USAGE, "say where to reset to, with one of: " DESTINATIONS);
    return out->kind != TO_NOWHERE;
}

static bool select_partitions(struct admin *a, struct group_view *g, struct partition_list *out)
{
    if (admin_has(a, "--topic"))
        return groups_describe(a, admin_operand(a, 0), g) && groups_read_topics(a, out);
    if (!groups_describe_existing(a, admin_operand(a, 0), g))
        return false;
    for (int32_t i = 0; i < g->committed.n; i++)
        (void)partitions_add(a, out, g->committed.v[i].topic, g->committed.v[i].index);
    if (out->n == 0)
        admin_fail(a, EXIT_FINDING, "group %.*s has no offsets; name a topic with --topic",
                   STR_ARG(g->id));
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
        int32_t at = partitions_find(&g->committed, p->topic, p->index);
        int64_t before = at >= 0 ? g->committed.v[at].offset : OFFSET_NONE, wanted = to.value;

        if (to.kind == TO_SHIFTED && at < 0) {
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
        admin_add_row(plan, "{so si so sI sI}", "topic", admin_json_text(p->topic), "partition",
                      p->index, "offset", admin_json_count(before), "new_offset",
                      (json_int_t)p->offset, "new_lag", (json_int_t)(ends[i] - p->offset));
    }
    return true;
}

int groups_run_reset(struct admin *a)
{
    struct partition_list l = {0};
    struct destination to;
    struct group_view g;

    if (!read_destination(a, &to) || !select_partitions(a, &g, &l) ||
        (!admin_has(a, "--dry-run") && !groups_check_empty(a, &g)))
        return a->failure;

    json_t *plan = json_array();

    if (!make_plan(a, &g, to, &l, plan)) {
        json_decref(plan);
        return a->failure;
    }
    a->result =
        json_pack("{so so sb}", "group", admin_json_text(g.id), "offsets", plan, "applied", false);
    if (!g.exists)
        admin_warn(a, "note: the reset creates the new group %.*s%s", STR_ARG(g.id),
                   groups_hint(a, g.id));
    admin_print_table(a, plan, "topic partition offset new_offset new_lag");
    if (!admin_confirm(a, "commit these offsets") ||
        partitions_commit(a, g.id, -1, STR_EMPTY, &l) != ERR_NONE)
        return a->failure;
    json_object_set_new(a->result, "applied", json_true());
    admin_say(a, "Committed the offsets of group %.*s.", STR_ARG(g.id));
    return EXIT_OK;
}
