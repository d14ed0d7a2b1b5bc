/* broker/lab/lab_result.c -- puts the check, the schedule and the wire together into a report. */
#include "broker/lab/lab_internal.h"

#include "broker/lab/report.h"
#include "broker/text/rows.h"
#include "broker/text/words.h"

static const char *text_or_null(const struct errmsg *m)
{
    return m->text[0] != '\0' ? m->text : NULL;
}

static bool has_loss_after_error(struct lab *lab, const json_t *check)
{
    const json_t *rows = json_object_get(check, "anomalies");

    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        int32_t fault = (int32_t)json_integer_value(json_object_get(row, "fault"));

        if (fault > 0 && str_eq_lit(row_text(row, "kind"), "lost") &&
            lab_timeline_last(lab->timeline, "error", fault) == fault)
            return true;
    }
    return false;
}

/* What the wire says about a verdict that is not valid, or NULL. */
static const char *hint_for(struct lab *lab, const json_t *check, bool has_caught_up)
{
    const struct traffic_progress *p = &lab->progress;
    bool is_behind = check != NULL && !has_caught_up;

    if (p->first_request_ms == 0)
        return "no client has reached the lab; check that the application connects to "
               "$KAFKA_BOOTSTRAP_SERVERS";
    if (is_behind && lab->feeds && p->fetched_ms == 0 && p->produced_ms == 0 &&
        !p->has_used[API_SHARE_FETCH])
        return "the application has fetched no record; check --input";
    if (lab->feeds && p->produced_ms > 0 && p->output_ms == 0 && lab->o->verdict.sink == NULL)
        return "the application has written only to other topics; check --output";
    if (is_behind && lab->app.is_finished && lab->feeds && feeder_state(lab->feeder).remaining > 0)
        return "the command ended before the lab had written all input; let it wait for more, or "
               "commit its offsets so that it can run again";
    if (is_behind && lab->has_bad_input)
        return "the application may not have got past the record that cannot be parsed";
    if (is_behind && p->output_ms > 0 && !p->has_used[API_OFFSET_COMMIT] &&
        !p->has_used[API_TXN_OFFSET_COMMIT])
        return "the application has committed no offset, so the lab cannot tell a lost record "
               "from a late one; let it also commit its offsets to Kafka";
    /* The check itself finds the aborted records, unless they are hidden in an aggregate. */
    if (lab->has_aborted_input && p->reads_uncommitted && lab->o->verdict.reference != NULL &&
        json_array_size(json_object_get(check, "failures")) > 0 &&
        json_integer_value(json_object_get(json_object_get(check, "counts"), "aborted")) == 0)
        return "the consumer has read aborted input; set isolation.level=read_committed, or use "
               "--skip-faults aborted-input";
    if (json_is_null(json_object_get(check, "dead_letter")) &&
        !str_eq_lit(row_text(check, "compare"), "last") && has_loss_after_error(lab, check))
        return "if the application sends failed records to a dead-letter topic, name it with "
               "--dead-letter";
    return NULL;
}

/* LB9. Returns how many steps are missing for a valid run. */
static int32_t list_steps(const struct lab *lab, struct report_run *run)
{
    const struct schedule *s = &lab->schedule;
    /* Otherwise the user's own test decides how long the faults can come. */
    bool needs_all = s->options.has_verdict && (lab->o->is_run || lab->feeds);
    json_t *minor = json_array();

    run->tried = json_array();
    run->not_tried = json_array();
    for (const struct schedule_step *p = s->steps; p < s->steps + s->step_count; p++) {
        const char *name = fault_name(p->step->kind);
        json_t *text = json_sprintf("%s %s", name, p->step->moment);
        bool is_important = needs_all && schedule_needs(p);

        if (p->is_tried)
            json_array_append_new(run->tried, text);
        else
            rows_add(is_important ? run->not_tried : minor, "{ss so ss sb}", "name", name, "text",
                     text, "reason", p->reason != NULL ? p->reason : "its turn has not come",
                     "important", is_important);
    }

    if (s->options.has_verdict && s->options.has_defaults && s->options.output == NULL)
        rows_add(minor, "{ss ss ss sb}", "name", "sink", "text", "faults of the sink", "reason",
                 "the lab cannot cause them", "important", false);

    int32_t missing = (int32_t)json_array_size(run->not_tried);

    json_array_extend(run->not_tried, minor);
    json_decref(minor);
    return missing;
}

static json_t *explain_untried(const struct report_run *run, int32_t count)
{
    const json_t *first = json_array_get(run->not_tried, 0);

    return json_sprintf("the lab has not tried %d important fault%s (%.*s%s), because %.*s", count,
                        words_plural(count), STR_ARG(row_text(first, "text")),
                        count > 1 ? " and more" : "", STR_ARG(row_text(first, "reason")));
}

/* A fault by hand takes effect even if there is no work to hit. */
static const char *doubt_by_hand(struct lab *lab, bool has_check)
{
    if (!has_check && lab->progress.first_request_ms == 0)
        return "no fault has hit a client";
    if (lab->idle_faults > 0 && lab->idle_faults == lab_timeline_fault_count(lab->timeline))
        return "the application had finished its input before each fault; name the faults with "
               "--faults, so that they hit its work";
    return NULL;
}

/* The wire shows acks=1, but only the cluster knows whether the leader alone acknowledges it. */
static void drop_harmless_risks(struct lab *lab, json_t *risks)
{
    bool has_asked = false;

    for (size_t i = json_array_size(risks); i-- > 0;) {
        if (!str_eq_lit(row_text(json_array_get(risks, i), "setting"), "acks=1"))
            continue;
        if (!has_asked && !calls_acks_one_waits(lab_admin(lab, LAB_REQUEST_MS)))
            return;
        has_asked = true;
        json_array_remove(risks, i);
    }
}

json_t *lab_judge(struct lab *lab, const struct verdict_options *v, bool has_caught_up,
                  const char *report_dir)
{
    const struct lab_options *o = lab->o;
    struct verdict_options own = lab_verdict_options(lab, v);
    struct report_run run = {o->seed,
                             o->nodes,
                             o->command_text,
                             o->repeat_text,
                             text_or_null(&lab->failure),
                             .doubt = text_or_null(&lab->doubt)};
    bool wants_faults = !o->is_run || o->has_default_faults || o->fault_count > 0;
    int32_t untried = list_steps(lab, &run);
    json_t *check = NULL;
    struct errmsg stall = lab->stall, missed = lab->missed;

    lab_observe(lab);
    if (lab->is_interrupted && o->is_run)
        run.doubt = "the lab was interrupted";
    else if (v->input != NULL)
        check = verdict_run(lab_admin(lab, run.doubt == NULL ? LAB_PATIENCE_MS : LAB_REQUEST_MS),
                            &own, lab->timeline, has_caught_up, report_dir);
    else if (run.doubt == NULL && wants_faults && lab_timeline_fault_count(lab->timeline) == 0)
        run.doubt = "no fault took effect";
    if (!o->is_run && check != NULL && !has_caught_up)
        lab_has_stalled(lab, &stall);
    lab_find_missed(lab, &missed);
    if (run.doubt == NULL)
        run.doubt = text_or_null(stall.text[0] != '\0' ? &stall : &missed);
    if (run.doubt == NULL && !o->is_run)
        run.doubt = doubt_by_hand(lab, check != NULL);
    if (untried > 0 && run.failure == NULL &&
        json_array_size(json_object_get(check, "failures")) == 0)
        json_array_append_new(json_object_get(check, "doubts"), explain_untried(&run, untried));
    if (lab->has_bad_input && has_caught_up)
        lab_timeline_event(lab->timeline, "application",
                           "got past the record that cannot be parsed");

    json_t *report = report_new(&run, lab->timeline, check);
    const char *hint = hint_for(lab, check, has_caught_up);

    drop_harmless_risks(lab, json_object_get(report, "risks"));
    if (hint != NULL && report_exit_code(report) != EXIT_OK)
        json_array_append_new(json_object_get(report, "reasons"), json_string(hint));
    json_decref(run.tried);
    json_decref(run.not_tried);
    return report;
}
