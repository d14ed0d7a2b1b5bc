#include "broker/lab/reference_runs.h"

#include "broker/lab/reference.h"
#include "broker/lab/report.h"

static void on_ready(UNUSED void *ctx, UNUSED const json_t *lab)
{
}

static void name_run(json_t *report, const char *name)
{
    json_t *reasons = json_object_get(report, "reasons");

    for (size_t i = 0; i < json_array_size(reasons); i++)
        json_array_set_new(reasons, i,
                           json_sprintf("in the %s run without faults, %s", name,
                                        json_string_value(json_array_get(reasons, i))));
}

static bool names(const struct fault *faults, int32_t count, enum fault_kind kind)
{
    for (int32_t i = 0; i < count; i++)
        if (faults[i].kind == kind)
            return true;
    return false;
}

/* A lab that is up can get any fault by hand. */
static bool may_shift_offsets(const struct lab_options *o)
{
    return names(o->faults, o->fault_count, FAULT_BAD_INPUT) ||
           (!names(o->skipped, o->skipped_count, FAULT_ABORTED_INPUT) &&
            (o->has_default_faults || !o->is_run ||
             names(o->faults, o->fault_count, FAULT_ABORTED_INPUT)));
}

/* The second run spreads and shifts its input, so output that depends on batches, on time or on
 * offsets differs. One instance runs, because a rebalance may repeat records even without a fault.
 */
static int record(struct cli *cli, const struct lab_options *o, struct reference *into)
{
    bool is_first = into == o->verdict.reference;
    struct lab_options own = *o;

    own.is_run = true;
    own.detaches = false;
    own.keeps_stdout |= !o->is_run;
    own.deadline_ms = o->is_run ? o->deadline_ms : LAB_VERDICT_DEADLINE_MS;
    own.report_dir = NULL;
    own.instances = 1;
    own.has_default_faults = false;
    own.fault_count = 0;
    own.spreads_input = !is_first;
    own.verdict.reference = into;
    own.verdict.is_recording = true;
    own.on_ready = on_ready;
    own.on_fault = NULL;
    own.feed = arguments_new_feed(cli, &own.verdict);
    if (own.feed == NULL)
        return EXIT_USAGE;
    if (!is_first && may_shift_offsets(o))
        feed_shift_offsets(own.feed);
    admin_warn(cli->admin, "run %d of 3: without faults, to %s the reference", is_first ? 1 : 2,
               is_first ? "record" : "confirm");
    json_decref(cli->result);
    cli->result = NULL;

    int code = lab_main(&own, cli->admin, &cli->result);

    lab_feed_free(own.feed);
    name_run(cli->result, is_first ? "first" : "second");
    if (cli->result != NULL)
        cli->admin->why.text[0] = '\0';
    return code;
}

int reference_runs(struct cli *cli, const struct lab_options *o)
{
    struct reference *first = o->verdict.reference, second;

    reference_init(&second, first->keeps_last, first->is_sink);

    int code = record(cli, o, first);

    if (code == EXIT_OK)
        code = record(cli, o, &second);

    json_t *difference = code == EXIT_OK ? reference_difference(first, &second) : NULL;

    reference_deinit(&second);
    if (difference != NULL)
        report_add_doubt(cli->result, difference);
    if (code != EXIT_OK || difference != NULL)
        return cli->result != NULL ? report_exit_code(cli->result) : code;
    json_decref(cli->result);
    cli->result = NULL;
    admin_warn(cli->admin, "run 3 of 3: %s, against the reference of %lld %s",
               o->is_run ? "with faults" : "the lab itself", (long long)first->records,
               first->is_sink ? "rows" : "records");
    return EXIT_OK;
}
