#include "broker/lab/verdict_read.h"

#include "broker/lab/decoder.h"
#include "broker/lab/shell.h"
#include "broker/lab/topic_scan.h"
#include "broker/os/clock.h"
#include "broker/text/words.h"

/* A transaction's markers are written after its commit is acknowledged. */
#define MARKERS_WAIT_MS 5000
#define PROBE_MS        10000 /* the lab does nothing else meanwhile */
#define FINAL_ATTEMPTS  3     /* a running application may hold a lock for a moment */
#define RETRY_MS        300

static void take_row(struct verdict_reading *r, struct canon_row row, struct record_place place,
                     struct str id)
{
    if (r->recording != NULL)
        reference_add(r->recording, row, place, verdict_core_hash(id));
    else if (r->comparison != NULL)
        comparison_add(r->comparison, row, place, verdict_core_hash(id));
}

/* ---- a sink ---- */

static void take_lines(struct verdict_reading *r, struct str rest)
{
    struct canon canon;
    struct str line;

    canon_init(&canon, r->o->identity, r->o->ignored);
    r->is_torn = rest.len > 0 && rest.ptr[rest.len - 1] != '\n';
    for (int64_t number = 1; words_split(&rest, '\n', &line); number++) {
        int64_t aborted = r->core->aborted_seen;

        line.len -= line.len > 0 && line.ptr[line.len - 1] == '\r';

        struct record whole = {.key = BYTES_NULL, .value = {(const uint8_t *)line.ptr, line.len}};

        if (line.len <= 0 || identity_is_spoiled(&whole))
            continue;

        struct canon_row row = canon_of_line(&canon, line);

        r->digest += verdict_core_hash(row.value);
        verdict_core_on_row(r->core, row.key, number);
        if (r->core->aborted_seen == aborted)
            take_row(r, row, (struct record_place){0, number}, row.key);
    }
    canon_deinit(&canon);
}

bool verdict_read_sink(struct verdict_reading *r, struct errmsg *why)
{
    struct buffer text;
    struct shell_job job = {"--output-command", r->o->sink,
                            r->is_final ? VERDICT_COMMAND_MS : PROBE_MS, .output = &text};

    buffer_init(&text, SHELL_OUTPUT_BYTES_MAX);

    bool ok = shell_run(r->o->shell, &job, why);

    for (int i = 1; !ok && r->is_final && job.has_exited && !text.overflowed && i < FINAL_ATTEMPTS;
         i++) {
        clock_sleep_ms(RETRY_MS);
        ok = shell_run(r->o->shell, &job, why);
    }
    if (ok)
        take_lines(r, buffer_str(&text));
    buffer_deinit(&text);
    return ok;
}

/* ---- topics ---- */

struct pass {
    struct verdict_reading *reading;
    struct decoder *decoder;
    struct canon canon;
    struct buffer scratch;
    struct topic_scan inputs[VERDICT_INPUTS_MAX], output, dead;

    struct verdict_side *side;
    verdict_pass *take;
    const struct topic_scan *scan;
    int32_t first; /* the core's number for the topic's partition 0 */
};

static void on_record(void *ctx, int32_t partition, const struct record *r, bool is_aborted)
{
    struct pass *p = ctx;
    const struct verdict_options *o = p->reading->o;
    struct verdict_core *core = p->reading->core;
    struct str topic = p->scan->partitions.v->topic;
    bool is_compared = o->reference != NULL && p->side == &core->output && !is_aborted;
    int64_t aborted = core->aborted_seen;
    struct record decoded = *r;

    p->side->has_gaps |= p->scan->has_gaps;
    if (identity_is_spoiled(r))
        return;
    if (o->identity.kind == IDENTITY_JSON || is_compared)
        decoded.value = decoder_read(p->decoder, topic, r, false);
    p->take(core, p->first + partition, &decoded, is_aborted);
    if (is_compared && core->aborted_seen == aborted)
        take_row(
            p->reading,
            canon_of_record(&p->canon, decoder_read(p->decoder, topic, r, true), decoded.value),
            (struct record_place){partition, r->offset},
            identity_read(&o->identity, &decoded, &p->scratch));
}

static bool run_pass(struct pass *p, struct admin *a, struct topic_scan *scans, int32_t count,
                     struct verdict_side *side, verdict_pass *take)
{
    p->side = side;
    p->take = take;
    p->first = 0;
    for (struct topic_scan *scan = scans; scan < scans + count; scan++) {
        p->scan = scan;
        side->has_open_transaction |= scan->has_open_transaction;
        for (int32_t i = 0; i < scan->partitions.n; i++)
            if (!topic_scan_read(scan, a, i, 0, on_record, p))
                return false;
        side->has_gaps |= scan->has_gaps;
        p->first += scan->partitions.n;
    }
    return decoder_was_served(p->decoder);
}

static bool open_inputs(const struct verdict_reading *r, struct admin *a, struct topic_scan *scans,
                        int64_t wait_ms)
{
    struct verdict_inputs *all = &r->core->inputs;
    struct str rest = str_from(r->o->input), name;

    for (int32_t end = 0; words_split(&rest, ',', &name); all->count++) {
        if (!topic_scan_init(&scans[all->count], a, admin_printf(a, "%.*s", STR_ARG(name)).ptr,
                             wait_ms))
            return false;
        end += scans[all->count].partitions.n;
        all->names[all->count] = name;
        all->ends[all->count] = end;
    }
    return true;
}

static bool read_all(struct pass *p, struct admin *a)
{
    struct verdict_reading *r = p->reading;
    struct verdict_core *c = r->core;
    struct topic_scan *inputs = p->inputs;
    int64_t wait_ms = c->has_caught_up ? MIN(a->timeout_ms, (int64_t)MARKERS_WAIT_MS) : 0;

    /* The input's end is fixed first, so a record that arrives later cannot seem lost. With a
     * reference it is fixed last, so the output of an aborted record cannot seem wrong. */
    if ((!c->has_reference && !open_inputs(r, a, inputs, wait_ms)) ||
        (!c->has_sink && !topic_scan_init(&p->output, a, r->o->output, wait_ms)) ||
        (c->has_reference && !open_inputs(r, a, inputs, wait_ms)) ||
        !run_pass(p, a, inputs, c->inputs.count, &c->input, verdict_core_on_input))
        return false;
    if (c->has_sink ? !verdict_read_sink(r, &a->why)
                    : !run_pass(p, a, &p->output, 1, &c->output, verdict_core_on_output))
        return false;
    if (r->o->dead_letter != NULL &&
        (!topic_scan_init(&p->dead, a, r->o->dead_letter, wait_ms) ||
         !run_pass(p, a, &p->dead, 1, &c->dead, verdict_core_on_dead_letter)))
        return false;
    if (!c->has_sink)
        r->digest = (uint64_t)c->output.records;
    if (r->comparison != NULL)
        comparison_end(r->comparison);
    return c->has_reference || !verdict_core_end_output(c) ||
           run_pass(p, a, inputs, c->inputs.count, &c->input, verdict_core_on_input_again);
}

bool verdict_read(struct verdict_reading *r, struct admin *a)
{
    struct arena arena, *outer = a->arena;
    struct pass p = {.reading = r};

    arena_init(&arena, ADMIN_ARENA_BYTES_MAX);
    a->arena = &arena;
    p.decoder = decoder_new(a);
    canon_init(&p.canon, r->o->identity, r->o->ignored);
    buffer_init(&p.scratch, INT32_MAX);

    bool ok = read_all(&p, a);

    buffer_deinit(&p.scratch);
    canon_deinit(&p.canon);
    decoder_free(p.decoder);
    a->arena = outer;
    arena_deinit(&arena);
    return ok;
}
