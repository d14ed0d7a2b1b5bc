#include "broker/lab/verdict.h"

#include <stdlib.h>

#include "broker/lab/report_file.h"
#include "broker/lab/shell.h"
#include "broker/lab/verdict_list.h"
#include "broker/lab/verdict_read.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

#define ANOMALIES_FILE "anomalies.jsonl"

/* ---- options ---- */

static bool is_same(const char *a, const char *b)
{
    return str_eq(str_from(a), str_from(b));
}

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

static bool check_inputs(const struct verdict_options *o, struct errmsg *why)
{
    struct str rest = str_from(o->input), names[VERDICT_INPUTS_MAX], name;

    for (int count = 0; words_split(&rest, ',', &name); names[count++] = name) {
        bool is_repeated = false;

        for (int i = 0; i < count; i++)
            is_repeated |= str_eq(names[i], name);
        if (count == VERDICT_INPUTS_MAX)
            errmsg_set(why, "--input: a verdict takes at most %d topics", VERDICT_INPUTS_MAX);
        else if (name.len == 0 || is_repeated)
            errmsg_set(why, "--input: each topic needs a name, and can be named only once");
        else if (str_eq(name, str_from(o->output)))
            errmsg_set(why, "--input and --output must be different topics");
        else if (str_eq(name, str_from(o->dead_letter)))
            errmsg_set(why, "--input and --dead-letter must be different topics");
        else
            continue;
        return false;
    }
    return true;
}

bool verdict_options_parse(struct verdict_options *o, struct errmsg *why)
{
    o->id = o->id != NULL ? o->id : "key";
    o->promise = o->promise != NULL ? o->promise : "at-least-once";
    if (!identity_parse(o->id, &o->identity, why) || !parse_promises(o, why))
        return false;

    bool is_ordered = (o->forbidden & 1U << ANOMALY_REORDERED) != 0;

    if (o->reference != NULL)
        o->forbidden |= 1U << ANOMALY_WRONG;
    if (o->output != NULL && o->sink != NULL)
        errmsg_set(why, "--output and --output-command exclude each other");
    else if (str_from(o->input).len <= 0 ||
             str_from(o->sink != NULL ? o->sink : o->output).len <= 0)
        errmsg_set(why, "a verdict needs both --input TOPIC and --output TOPIC, or "
                        "--output-command in place of --output");
    else if (o->dead_letter != NULL &&
             (o->dead_letter[0] == '\0' || is_same(o->dead_letter, o->output)))
        errmsg_set(why, "--dead-letter needs the name of a topic other than the output");
    else if (o->dead_letter != NULL && o->compares_last)
        errmsg_set(why, "--dead-letter cannot be used with --compare last, because a last value "
                        "cannot be traced to one input record");
    else if (is_ordered && (o->sink != NULL || o->reference != NULL))
        errmsg_set(why,
                   "--promise ordered cannot be checked with %s; if the order decides each "
                   "key's last value, use --reference --compare last",
                   o->sink != NULL ? "--output-command" : "--reference");
    else if (is_ordered && o->identity.kind == IDENTITY_KEY)
        errmsg_set(why, "--promise ordered compares records that have the same key, so it needs "
                        "--id header:NAME or --id field:NAME");
    else
        return check_inputs(o, why);
    return false;
}

bool verdict_options_inherit(struct verdict_options *o, const struct verdict_options *lab,
                             struct errmsg *why)
{
    o->shell = lab->shell;
    if (!is_same(o->input, lab->input) || !is_same(o->output, lab->output) ||
        !is_same(o->sink, lab->sink))
        return true;
    if (o->dead_letter == NULL)
        o->dead_letter = lab->dead_letter;
    if (lab->reference == NULL)
        return true;
    o->id = lab->id; /* the reference has been recorded by it */
    o->reference = lab->reference;
    o->is_recording = lab->is_recording;
    o->compares_last = lab->compares_last;
    o->ignored = lab->ignored;
    return verdict_options_parse(o, why);
}

/* ---- one look at the output ---- */

struct check {
    struct verdict_list list;
    struct verdict_core core;
    struct comparison comparison;
    struct verdict_reading reading;
};

static struct check *check_new(const struct verdict_options *o, struct lab_timeline *t,
                               bool has_caught_up)
{
    struct check *c = xcalloc(1, sizeof *c);

    c->list.timeline = t;
    c->list.input = str_from(o->input);
    c->list.output = str_from(o->output);
    c->list.inputs = &c->core.inputs;
    c->core = (struct verdict_core){.identity = o->identity,
                                    .forbidden = o->forbidden,
                                    .has_caught_up = has_caught_up,
                                    .needs_successor = o->needs_successor,
                                    .has_reference = o->reference != NULL,
                                    .has_sink = o->sink != NULL,
                                    .on_anomaly = verdict_list_add,
                                    .excuses_order = verdict_list_excuses_order,
                                    .ctx = &c->list};
    c->reading = (struct verdict_reading){.o = o, .core = &c->core};
    verdict_core_init(&c->core);
    if (o->reference != NULL && !o->is_recording) {
        c->reading.comparison = &c->comparison;
        comparison_init(&c->comparison, &c->core, o->reference);
    }
    return c;
}

static void check_free(struct check *c)
{
    if (c->reading.comparison != NULL)
        comparison_deinit(&c->comparison);
    verdict_core_deinit(&c->core);
    free(c);
}

static bool reset(const struct verdict_options *o, struct errmsg *why)
{
    struct buffer unused;

    buffer_init(&unused, SHELL_OUTPUT_BYTES_MAX);

    struct shell_job job = {"--reset-command", o->reset, VERDICT_COMMAND_MS, .output = &unused};
    bool ok = shell_run(o->shell, &job, why);

    buffer_deinit(&unused);
    return ok;
}

/* The rows of an earlier run would hide a loss. With a reference, a sink may start with rows, such
 * as accounts, if it does so in each run. If the command fails, the sink does not exist yet. */
static bool look_at_sink(const struct verdict_options *o, struct errmsg *why)
{
    struct verdict_options plain = *o;
    struct errmsg unused;

    plain.is_recording = true;

    struct check *c = check_new(&plain, NULL, false);
    uint64_t digest = verdict_read_sink(&c->reading, &unused) ? c->reading.digest : 0;
    long long rows = c->core.output.records;

    check_free(c);
    if (o->is_recording)
        o->reference->digest_at_start = digest;
    if (digest == (o->reference != NULL ? o->reference->digest_at_start : 0))
        return true;
    errmsg_set(why,
               "--output-command prints %lld row%s before the application has started%s; empty "
               "the sink with --reset-command, and print no header",
               rows, words_plural(rows),
               o->reference != NULL ? ", unlike in the runs without faults" : "");
    return false;
}

bool verdict_begin(const struct verdict_options *o, const char *const *variables,
                   const struct guardian *guardian, struct errmsg *why)
{
    *o->shell = (struct shell){variables, guardian};
    return (o->reset == NULL || reset(o, why)) && (o->sink == NULL || look_at_sink(o, why));
}

struct verdict_state verdict_probe(struct admin *a, const struct verdict_options *o,
                                   struct lab_timeline *t)
{
    struct check *c = check_new(o, t, false);
    bool has_read = verdict_read(&c->reading, a);
    /* If the registry has failed, a record that was not decoded seems wrong. */
    bool is_reliable = !c->reading.is_torn && (has_read || o->reference == NULL);
    struct verdict_state state = {is_reliable && verdict_core_is_broken(&c->core),
                                  has_read && !o->is_recording ? c->core.missing : -1,
                                  has_read && o->reference == NULL ? c->core.overtaken : -1,
                                  c->core.counts[ANOMALY_ABORTED],
                                  has_read ? c->reading.digest + 1 : 0};

    check_free(c);
    return state;
}

/* ---- the result ---- */

static bool is_checked(const struct verdict_options *o, enum anomaly_kind kind)
{
    if (o->is_recording || (kind == ANOMALY_REPEATED && o->compares_last))
        return false;
    if (kind == ANOMALY_REORDERED || kind == ANOMALY_WRONG)
        return (o->forbidden >> kind & 1) != 0;
    return kind != ANOMALY_UNEXPECTED || o->reference == NULL;
}

static json_t *describe(const struct verdict_options *o, const struct verdict_core *c,
                        const struct verdict_list *l)
{
    json_t *counts = json_object(), *forbidden = json_array(), *by_fault = json_array();
    int32_t faults = MIN(lab_timeline_fault_count(l->timeline), LAB_TIMELINE_EVENTS_MAX);

    for (enum anomaly_kind kind = 0; kind < ANOMALY_KINDS; kind++) {
        json_object_set_new(counts, anomaly_name(kind),
                            json_of_count(is_checked(o, kind) ? c->counts[kind] : -1));
        if ((o->forbidden >> kind & 1) != 0)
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

static void describe_reference(const struct verdict_options *o, json_t *check)
{
    const char *compare = o->compares_last ? "last" : "records";
    json_t *ignored = json_array();

    for (const char *const *name = o->ignored; name != NULL && *name != NULL; name++)
        json_array_append_new(ignored, json_of_text(str_from(*name)));
    json_object_set_new(check, "output_command", json_of_text(str_from(o->sink)));
    json_object_set_new(check, "compare",
                        json_of_text(str_from(o->reference != NULL ? compare : NULL)));
    json_object_set_new(check, "ignored_fields", ignored);
    json_object_set_new(check, "reference_records",
                        json_of_count(o->reference != NULL ? o->reference->records : -1));
}

static void begin_recording(struct check *c, struct reference *r)
{
    uint64_t digest_at_start = r->digest_at_start;

    reference_deinit(r);
    reference_init(r, c->reading.o->compares_last, c->core.has_sink);
    r->digest_at_start = digest_at_start;
    c->reading.recording = r;
}

static void explain_recording(const struct check *c, json_t *doubts)
{
    const struct reference *r = c->reading.recording;

    reference_explain(r, doubts);
    if (r->records == 0)
        json_array_append_new(doubts, json_string("the output is empty, so there is nothing to "
                                                  "compare; use input that causes output"));
    else if (r->is_sink && c->reading.digest == r->digest_at_start)
        json_array_append_new(doubts, json_string("the application has not changed the sink; "
                                                  "empty it with --reset-command"));
}

static void explain(const struct check *c, json_t *failures, json_t *doubts)
{
    verdict_core_explain(&c->core, failures, doubts);
    if (c->reading.recording != NULL)
        explain_recording(c, doubts);
    if (c->reading.comparison != NULL)
        comparison_explain(&c->comparison, doubts);
}

json_t *verdict_run(struct admin *a, const struct verdict_options *o, struct lab_timeline *t,
                    bool has_caught_up, const char *report_dir)
{
    struct check *c = check_new(o, t, has_caught_up);
    struct verdict_list *list = &c->list;
    json_t *failures = json_array(), *doubts = json_array();
    struct errmsg why;

    list->kinds = o->forbidden | 1U << ANOMALY_UNEXPECTED;
    list->rows = json_array();
    list->file = report_dir != NULL ? report_file_open(report_dir, ANOMALIES_FILE, &why) : NULL;
    c->reading.is_final = true;
    if (o->is_recording)
        begin_recording(c, o->reference);

    bool has_read = verdict_read(&c->reading, a);

    if (has_read || o->reference == NULL)
        explain(c, failures, doubts);
    if (!has_read) {
        json_array_clear(doubts);
        json_array_append_new(doubts, json_of_text(str_from(a->why.text)));
    }
    if (lab_timeline_fault_count(t) == 0 && !o->is_recording)
        json_array_append_new(doubts, json_string("no fault took effect"));
    if (report_dir != NULL &&
        (list->file == NULL || !report_file_close(list->file, report_dir, ANOMALIES_FILE, &why)))
        json_array_append_new(doubts, json_of_text(str_from(why.text)));
    rows_sort(list->rows, "fault kind");

    json_t *check = describe(o, &c->core, list);
    int64_t dead_letters = has_read && o->dead_letter != NULL ? c->core.dead_letters : -1;

    describe_reference(o, check);
    json_object_set_new(check, "missing",
                        json_of_count(has_read && !o->is_recording ? c->core.missing : -1));
    json_object_set_new(check, "dead_letter", json_of_text(str_from(o->dead_letter)));
    json_object_set_new(check, "dead_letters", json_of_count(dead_letters));
    json_object_set_new(check, "excused_reorderings", json_integer(c->core.excused));
    json_object_set_new(check, "failures", failures);
    json_object_set_new(check, "doubts", doubts);
    check_free(c);
    return check;
}
