#include "broker/lab/verdict.h"

#include <stdlib.h>

#include "broker/lab/decoder.h"
#include "broker/lab/report_file.h"
#include "broker/lab/topic_scan.h"
#include "broker/lab/verdict_list.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

/* A transaction's markers are written after its commit is acknowledged. */
#define MARKERS_WAIT_MS 5000
#define ANOMALIES_FILE  "anomalies.jsonl"

static bool parse_promises(struct verdict_options *o, struct errmsg *why)
{
    struct str rest = str_from(o->promise), word;

    o->forbidden = 1U << ANOMALY_ABORTED;
    while (words_split(&rest, ',', &word)) {
        if (str_eq_lit(word, "at-least-once")) {
            o->forbidden |= 1U << ANOMALY_LOST;
        } else if (str_eq_lit(word, "exactly-once")) {
            o->forbidden |= 1U << ANOMALY_LOST | 1U << ANOMALY_REPEATED;
        } else if (str_eq_lit(word, "ordered")) {
            o->forbidden |= 1U << ANOMALY_REORDERED;
        } else {
            errmsg_set(why,
                       "--promise must be at-least-once, exactly-once or ordered, not \"%.*s\"",
                       STR_ARG(word));
            return false;
        }
    }
    return true;
}

bool verdict_options_parse(struct verdict_options *o, struct errmsg *why)
{
    o->id = o->id != NULL ? o->id : "key";
    o->promise = o->promise != NULL ? o->promise : "at-least-once";
    if (!identity_parse(o->id, &o->identity, why) || !parse_promises(o, why))
        return false;
    if (str_from(o->input).len <= 0 || str_from(o->output).len <= 0)
        errmsg_set(why, "a verdict needs both --input TOPIC and --output TOPIC");
    else if (str_eq_lit(str_from(o->input), o->output))
        errmsg_set(why, "--input and --output must be different topics");
    else if ((o->forbidden & 1U << ANOMALY_REORDERED) != 0 && o->identity.kind == IDENTITY_KEY)
        errmsg_set(why, "--promise ordered compares records that have the same key, so it needs "
                        "--id header:NAME or --id field:NAME");
    else
        return true;
    return false;
}

struct pass {
    struct verdict_core *core;
    struct verdict_side *side;
    struct topic_scan *scan;
    verdict_pass *take;
    const struct verdict_options *o;
};

static void on_record(void *ctx, int32_t partition, const struct record *r, bool is_aborted)
{
    struct pass *p = ctx;
    struct record decoded = *r;

    p->side->has_gaps = p->scan->has_gaps;
    if (p->o->identity.kind == IDENTITY_JSON)
        decoded.value = decoder_read(p->o->decoder, p->scan->partitions.v->topic, r, false);
    if (!identity_is_spoiled(r))
        p->take(p->core, partition, &decoded, is_aborted);
}

static bool run_pass(struct admin *a, struct pass p)
{
    p.side->has_open_transaction = p.scan->has_open_transaction;
    for (int32_t i = 0; i < p.scan->partitions.n; i++)
        if (!topic_scan_read(p.scan, a, i, 0, on_record, &p))
            return false;
    p.side->has_gaps = p.scan->has_gaps;
    return decoder_was_served(p.o->decoder);
}

static bool read_topics(struct admin *a, const struct verdict_options *o, struct verdict_core *c)
{
    struct arena arena, *outer = a->arena;
    struct topic_scan input, output;
    struct verdict_options own = *o;
    int64_t wait_ms = c->has_caught_up ? MIN(a->timeout_ms, (int64_t)MARKERS_WAIT_MS) : 0;

    arena_init(&arena, ADMIN_ARENA_BYTES_MAX);
    a->arena = &arena;
    own.decoder = decoder_new(a);

    /* The input's end is fixed first, so a record that arrives later cannot seem lost. */
    bool ok = topic_scan_init(&input, a, o->input, wait_ms) &&
              topic_scan_init(&output, a, o->output, wait_ms) &&
              run_pass(a, (struct pass){c, &c->input, &input, verdict_core_on_input, &own}) &&
              run_pass(a, (struct pass){c, &c->output, &output, verdict_core_on_output, &own}) &&
              (!verdict_core_end_output(c) ||
               run_pass(a, (struct pass){c, &c->input, &input, verdict_core_on_input_again, &own}));

    decoder_free(own.decoder);
    a->arena = outer;
    arena_deinit(&arena);
    return ok;
}

static json_t *describe(const struct verdict_options *o, const struct verdict_core *c,
                        const struct verdict_list *l)
{
    json_t *counts = json_object(), *forbidden = json_array(), *by_fault = json_array();
    int32_t faults = MIN(lab_timeline_fault_count(l->timeline), LAB_TIMELINE_EVENTS_MAX);

    for (enum anomaly_kind kind = 0; kind < ANOMALY_KINDS; kind++) {
        bool is_forbidden = (o->forbidden >> kind & 1) != 0;

        json_object_set_new(
            counts, anomaly_name(kind),
            json_of_count(is_forbidden || kind != ANOMALY_REORDERED ? c->counts[kind] : -1));
        if (is_forbidden)
            json_array_append_new(forbidden, json_string(anomaly_name(kind)));
    }
    for (int32_t i = 0; i <= faults; i++)
        json_array_append_new(by_fault, json_integer(l->by_fault[i]));
    return json_pack("{so so so ss so sI sI sI so so so sI}", "input", json_of_text(l->input),
                     "output", json_of_text(l->output), "id", json_of_text(str_from(o->id)),
                     "promise", o->promise, "forbidden", forbidden, "input_records",
                     (json_int_t)c->input.records, "output_records", (json_int_t)c->output.records,
                     "skipped_tombstones", (json_int_t)c->input.tombstones + c->output.tombstones,
                     "counts", counts, "by_fault", by_fault, "anomalies", l->rows,
                     "anomalies_omitted", (json_int_t)l->omitted);
}

static struct verdict_list *list_new(const struct verdict_options *o, struct lab_timeline *t)
{
    struct verdict_list *list = xcalloc(1, sizeof *list);

    list->timeline = t;
    list->input = str_from(o->input);
    list->output = str_from(o->output);
    return list;
}

static struct verdict_core core_for(const struct verdict_options *o, struct verdict_list *list,
                                    bool has_caught_up)
{
    return (struct verdict_core){.identity = o->identity,
                                 .forbidden = o->forbidden,
                                 .has_caught_up = has_caught_up,
                                 .needs_successor = o->needs_successor,
                                 .on_anomaly = verdict_list_add,
                                 .excuses_order = verdict_list_excuses_order,
                                 .ctx = list};
}

struct verdict_state verdict_probe(struct admin *a, const struct verdict_options *o,
                                   struct lab_timeline *t)
{
    struct verdict_list *list = list_new(o, t);
    struct verdict_core core = core_for(o, list, false);

    verdict_core_init(&core);

    bool has_read = read_topics(a, o, &core);
    struct verdict_state state = {verdict_core_is_broken(&core), has_read ? core.missing : -1,
                                  has_read ? core.overtaken : -1, core.counts[ANOMALY_ABORTED],
                                  has_read ? (uint64_t)core.output.records + 1 : 0};

    verdict_core_deinit(&core);
    free(list);
    return state;
}

json_t *verdict_run(struct admin *a, const struct verdict_options *o, struct lab_timeline *t,
                    bool has_caught_up, const char *report_dir)
{
    struct verdict_list *list = list_new(o, t);
    struct verdict_core core = core_for(o, list, has_caught_up);
    json_t *failures = json_array(), *doubts = json_array();
    struct errmsg why;

    list->kinds = o->forbidden | 1U << ANOMALY_UNEXPECTED;
    list->rows = json_array();
    list->file = report_dir != NULL ? report_file_open(report_dir, ANOMALIES_FILE, &why) : NULL;
    verdict_core_init(&core);

    bool has_read = read_topics(a, o, &core);

    verdict_core_explain(&core, failures, doubts);
    if (!has_read) {
        json_array_clear(doubts);
        json_array_append_new(doubts, json_of_text(str_from(a->why.text)));
    }
    if (lab_timeline_fault_count(t) == 0)
        json_array_append_new(doubts, json_string("no fault took effect"));
    if (report_dir != NULL &&
        (list->file == NULL || !report_file_close(list->file, report_dir, ANOMALIES_FILE, &why)))
        json_array_append_new(doubts, json_of_text(str_from(why.text)));
    rows_sort(list->rows, "fault kind");

    json_t *check = describe(o, &core, list);

    json_object_set_new(check, "missing", json_of_count(has_read ? core.missing : -1));
    json_object_set_new(check, "excused_reorderings", json_integer(core.excused));
    json_object_set_new(check, "failures", failures);
    json_object_set_new(check, "doubts", doubts);
    verdict_core_deinit(&core);
    free(list);
    return check;
}
