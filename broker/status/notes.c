#include "broker/status/notes.h"

#include <inttypes.h>

#include "broker/client/view.h"
#include "broker/status/healing.h"
#include "broker/status/unsynced.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"

static const char single_replica_advice[] =
    "such a topic is offline while its broker is down, and is lost with that disk; add replicas "
    "with `fluxmq topic alter TOPIC --replication-factor N`";

int64_t status_notes_count(const struct cluster_status *s, int64_t count)
{
    return count == 0 && !status_quorum_is_current(s) ? -1 : count;
}

void status_notes_print_age(const struct cluster_status *s, struct text *t)
{
    struct errmsg age;

    if (s->view == NULL || status_quorum_is_current(s))
        return;
    view_word_age(s->view, &age);
    text_add(t, "  %s\n", age.text);
}

void status_notes_print_problems(const struct cluster_status *s, int limit, struct text *t)
{
    if (s->problem_count > 0 || s->silent_leaders > 0)
        text_add(t, "node problems:\n");
    for (int32_t i = 0; i < MIN(s->problem_count, limit); i++)
        text_add(t, "  %.*s\n", STR_ARG(s->problems[i].text));
    if (s->problem_count > limit)
        text_add(t, "  and %d more\n", s->problem_count - limit);
    if (s->silent_leaders > 0)
        text_add(t, "  the nodes that do not answer lead %" PRId64 " partition%s\n",
                 s->silent_leaders, words_plural(s->silent_leaders));
}

static json_t *list_missing(const struct cluster_status *s)
{
    json_t *parts = json_array();
    struct text t = {0};

    for (const struct status_node *n = s->nodes; n < s->nodes + s->node_count; n++)
        if (n->lacks_disks)
            text_add(&t, "%s %d", t.size == 0 ? "the disks and certificates of node" : ",", n->id);
    if (t.size > 0)
        json_array_append_new(parts, json_stringn(t.ptr, t.size));
    text_deinit(&t);
    if (s->lacks_transactions)
        json_array_append_new(parts, json_string("open transactions"));
    if (s->lacks_brokers)
        json_array_append_new(parts, json_string("links, salvage entries and the brokers' own "
                                                 "findings; ask a broker's client listener"));
    return parts;
}

static void print_disk_moves(const struct cluster_status *s, int limit, struct text *t)
{
    char copied[UNITS_TEXT_SIZE], all[UNITS_TEXT_SIZE];

    if (s->disk_move_count > 0)
        text_add(t, "moves between disks:\n");
    for (int32_t i = 0; i < MIN(s->disk_move_count, limit); i++) {
        const struct status_disk_move *m = &s->disk_moves[i];

        text_add(t, "  node %d is moving %d replica%s to %.*s: %s of %s copied\n", m->node,
                 m->replicas, words_plural(m->replicas), STR_ARG(m->directory),
                 units_format_bytes(m->copied_bytes, copied), units_format_bytes(m->bytes, all));
    }
    if (s->disk_move_count > limit)
        text_add(t, "  and %d more\n", s->disk_move_count - limit);
}

static json_t *list_disk_moves(const struct cluster_status *s, int limit)
{
    json_t *rows = json_array();

    for (int32_t i = 0; i < MIN(s->disk_move_count, limit); i++) {
        const struct status_disk_move *m = &s->disk_moves[i];

        rows_add(rows, "{si so si so so}", "node", m->node, "directory", json_of_text(m->directory),
                 "replicas", m->replicas, "bytes", json_of_count(m->bytes), "copied_bytes",
                 json_of_count(m->copied_bytes));
    }
    return rows;
}

void status_notes_print(const struct cluster_status *s, int limit, struct text *t)
{
    json_t *missing = list_missing(s);

    status_healing_print(s->healing, limit, t);
    print_disk_moves(s, limit, t);
    if (s->unreplicated_count > 0) {
        text_add(t, "note: %d topic%s only one replica", s->unreplicated_count,
                 s->unreplicated_count == 1 ? " has" : "s have");
        for (int32_t i = 0; i < MIN(s->unreplicated_count, limit); i++)
            text_add(t, "%s %.*s", i == 0 ? ":" : ",", STR_ARG(s->unreplicated[i]));
        if (s->unreplicated_count > limit && limit > 0)
            text_add(t, " and %d more", s->unreplicated_count - limit);
        text_add(t, "\n  %s\n", single_replica_advice);
    }
    status_unsynced_print(s, limit, t);
    for (size_t i = 0; i < json_array_size(missing); i++)
        text_add(t, "missing from this report: %s\n",
                 json_string_value(json_array_get(missing, i)));
    json_decref(missing);
}

void status_notes_put(const struct cluster_status *s, int limit, json_t *report)
{
    json_t *problems = json_array(), *topics = json_array();

    for (int32_t i = 0; i < MIN(s->problem_count, limit); i++)
        rows_add(problems, "{si so so sb}", "node", s->problems[i].node, "kind",
                 json_of_text(s->problems[i].kind), "text", json_of_text(s->problems[i].text),
                 "needs_attention", !s->problems[i].is_note);
    for (int32_t i = 0; i < MIN(s->unreplicated_count, limit); i++)
        json_array_append_new(topics, json_of_text(s->unreplicated[i]));
    json_object_set_new(report, "stale", json_boolean(!status_quorum_is_current(s)));
    json_object_set_new(report, "view_age_ms",
                        json_of_count(s->view != NULL ? s->view->age_ms : -1));
    json_object_set_new(report, "view_node",
                        json_of_count(s->view != NULL ? s->view->node_id : -1));
    json_object_set_new(report, "missing", list_missing(s));
    json_object_set_new(report, "node_problems", problems);
    json_object_set_new(report, "partitions_with_silent_leader", json_integer(s->silent_leaders));
    json_object_set_new(report, "disk_moves", list_disk_moves(s, limit));
    json_object_set_new(report, "healing", status_healing_json(s->healing, limit));
    json_object_set_new(report, "single_replica_topics",
                        json_pack("{si so ss?}", "count", s->unreplicated_count, "topics", topics,
                                  "why", s->unreplicated_count > 0 ? single_replica_advice : NULL));
    json_object_set_new(report, "unsynced_topics", status_unsynced_json(s, limit));
}
