#include "broker/status/healing.h"

#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "raft-meta/fsm/healing.h"

#define FRESH_MS 5000

static const char *mode_name(const struct peer_healing *r)
{
    return r->mode == HEALING_ON ? "on" : r->mode == HEALING_OFF ? "off" : "report";
}

static bool has_news(const struct peer_healing *r)
{
    return r->running_moves > 0 || r->planned_moves > 0 || r->mode == HEALING_ON;
}

static void add_summary(const struct peer_healing *r, struct text *t)
{
    char bytes[UNITS_TEXT_SIZE];

    (void)units_format_bytes(r->planned_bytes, bytes);
    if (r->mode == HEALING_REPORT && r->running_moves == 0)
        text_add(t, "with " HEALING_KEY "=on, it would move %d partition%s and copy %s",
                 r->planned_moves, words_plural(r->planned_moves), bytes);
    else
        text_add(t, "%s, with %d move%s running", mode_name(r), r->running_moves,
                 words_plural(r->running_moves));
    if (r->mode == HEALING_ON && r->planned_moves > 0)
        text_add(t, " and %d more planned (%s)", r->planned_moves, bytes);
    if (r->unrepaired_replicas > 0)
        text_add(t, "; it cannot replace %d replica%s", r->unrepaired_replicas,
                 words_plural(r->unrepaired_replicas));
    if (r->unrelieved_brokers > 0)
        text_add(t, "; it cannot relieve the disks of %d broker%s", r->unrelieved_brokers,
                 words_plural(r->unrelieved_brokers));
    if (r->waits.len > 0)
        text_add(t, "; it waits, because %.*s", STR_ARG(r->waits));
    if (r->age_ms >= FRESH_MS) {
        text_add(t, " (as of ");
        status_add_duration(t, r->age_ms);
        text_add(t, " ago)");
    }
}

static void add_ids(struct text *t, const char *before, struct int32_array ids)
{
    for (int32_t k = 0; k < ids.n; k++)
        text_add(t, "%s%d", k == 0 ? before : ",", ids.v[k]);
}

static void print_move(const struct peer_healing_move *m, struct text *t)
{
    char size[UNITS_TEXT_SIZE];

    text_add(t, "  %.*s-%d", STR_ARG(m->topic), m->partition);
    add_ids(t, " from ", m->from);
    add_ids(t, " to ", m->to);
    text_add(t, ", %s: ", move_reason_text(m->reason));
    if (m->is_running)
        text_add(t, "%s of ", units_format_bytes(m->copied_bytes, size));
    text_add(t, "%s %s\n", units_format_bytes(m->bytes, size),
             m->is_running ? "copied" : "to copy");
}

void status_healing_print(const struct peer_healing *report, int limit, struct text *t)
{
    if (report == NULL || !has_news(report))
        return;

    int32_t shown = MIN(report->moves.n, limit);
    int64_t more = (int64_t)report->running_moves + report->planned_moves - shown;

    text_add(t, "healing: ");
    add_summary(report, t);
    text_add(t, "\n");
    for (int32_t k = 0; k < report->notes.n; k++)
        text_add(t, "  %.*s\n", STR_ARG(report->notes.v[k]));
    for (int32_t k = 0; k < shown; k++)
        print_move(&report->moves.v[k], t);
    if (more > 0 && shown > 0)
        text_add(t, "  and %lld more\n", (long long)more);
}

static json_t *list_moves(const struct peer_healing *r, int limit)
{
    json_t *moves = json_array();

    for (int32_t k = 0; k < MIN(r->moves.n, limit); k++) {
        const struct peer_healing_move *m = &r->moves.v[k];

        rows_add(moves, "{so si so so ss ss sb sI sI}", "topic", json_of_text(m->topic),
                 "partition", m->partition, "from", json_of_ids(m->from), "to", json_of_ids(m->to),
                 "reason", move_reason_name(m->reason), "why", move_reason_text(m->reason),
                 "running", m->is_running, "bytes", (json_int_t)m->bytes, "copied_bytes",
                 (json_int_t)m->copied_bytes);
    }
    return moves;
}

json_t *status_healing_json(const struct peer_healing *report, int limit)
{
    if (report == NULL)
        return json_null();

    json_t *notes = json_array(), *throttles = json_array();
    struct text t = {0};

    for (int32_t k = 0; k < report->notes.n; k++)
        json_array_append_new(notes, json_of_text(report->notes.v[k]));
    for (int32_t k = 0; k < report->throttles.n; k++)
        rows_add(throttles, "{si sI}", "node", report->throttles.v[k].node_id, "bytes_per_second",
                 (json_int_t)report->throttles.v[k].bytes_per_second);
    add_summary(report, &t);

    json_t *out = json_pack(
        "{ss sI so so so si si sI so so si si si}", "mode", mode_name(report), "age_ms",
        (json_int_t)report->age_ms, "summary",
        has_news(report) ? json_of_text((struct str){t.ptr, (int32_t)t.size}) : json_null(),
        "waits", report->waits.len > 0 ? json_of_text(report->waits) : json_null(), "notes", notes,
        "running_moves", report->running_moves, "planned_moves", report->planned_moves,
        "planned_bytes", (json_int_t)report->planned_bytes, "moves", list_moves(report, limit),
        "throttles", throttles, "unrepaired_replicas", report->unrepaired_replicas,
        "unrelieved_brokers", report->unrelieved_brokers, "narrow_partitions",
        report->narrow_partitions);

    text_deinit(&t);
    return out;
}
