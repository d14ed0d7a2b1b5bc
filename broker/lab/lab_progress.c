/* broker/lab/lab_progress.c -- decides whether the application has finished, has lost a record, or
 * has stalled.
 *
 * LB7: silence alone proves nothing, because an application may be slow, or keep its output in an
 * outbox. A missing record is lost only if the commits cover the input, the output has been quiet
 * for twice as long as the application has ever needed, and the last fault is `settle_ms` old. If
 * the lab writes the input, a later record must also have come out.
 */
#include "broker/lab/lab_internal.h"

#include "broker/lab/verdict_core.h"

#define REVIEW_SHARE  5 /* reviews take at most a fifth of the time */
#define ASK_MS        250
#define QUIET_MS      1000
#define LONG_QUIET_MS 6000
#define NUDGES_MAX    3
#define NUDGE_RECORDS INT64_C(16)
#define SETTLE_MS     20000

struct verdict_options lab_verdict_options(const struct lab *lab, const struct verdict_options *v)
{
    struct verdict_options own = *v;

    own.needs_successor = lab->feeds && lab->o->command[0] != NULL && !lab->app.is_finished;
    return own;
}

static struct verdict_state probe(struct lab *lab, const struct verdict_options *v)
{
    struct verdict_state state = verdict_probe(lab_admin(lab, LAB_REQUEST_MS), v, lab->timeline);

    lab->probed_ms = clock_now_ms();
    if (v->sink != NULL && state.digest != 0 && state.digest != lab->digest) {
        lab->digest = state.digest;
        lab->changed_ms = lab->progress.output_ms = lab->probed_ms;
    }
    return state;
}

static enum backlog backlog_of(struct lab *lab, const struct verdict_options *v)
{
    lab->asked_ms = clock_now_ms();
    return calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input, v->output);
}

static int64_t active_ms(const struct lab *lab)
{
    return MAX(MAX(lab->progress.output_ms, lab->progress.fetched_ms),
               lab_app_state(lab).started_ms);
}

static bool is_quiet(const struct lab *lab)
{
    int64_t needed_ms = lab->settle_ms > 0 ? lab->settle_ms : LONG_QUIET_MS;

    return clock_now_ms() - MAX(active_ms(lab), lab->disturbed_ms) >=
           MAX(needed_ms, 2 * lab->pace.output_ms);
}

static bool is_settled(const struct lab *lab)
{
    return is_quiet(lab) && (lab->settle_ms > 0 || clock_now_ms() - lab->disturbed_ms >= SETTLE_MS);
}

bool lab_is_promise_broken(struct lab *lab)
{
    const struct verdict_options *v = &lab->o->verdict;
    bool forbids_loss = (v->forbidden & 1U << ANOMALY_LOST) != 0;

    for (int32_t nudges = 0;;) {
        int64_t began_ms = clock_now_ms();

        if (began_ms < lab->review_ms)
            return false;

        /* The probe must follow, or the record could come in between. */
        bool has_waited = is_settled(lab) && !feeder_state(lab->feeder).is_busy;
        bool is_committed = has_waited && backlog_of(lab, v) == BACKLOG_NONE;
        struct verdict_state state = probe(lab, v);
        bool is_suspect = forbids_loss && state.overtaken > 0;

        lab->review_ms = began_ms + REVIEW_SHARE * (clock_now_ms() - began_ms);
        if (state.is_broken || !is_suspect || has_waited)
            return state.is_broken || (is_suspect && is_committed);
        /* If its last commit has failed, an application commits again only after more input. */
        if (nudges < NUDGES_MAX &&
            clock_now_ms() - active_ms(lab) > QUIET_MS + lab->pace.commit_ms &&
            backlog_of(lab, v) == BACKLOG_SOME) {
            feeder_write(lab->feeder, MIN(feeder_state(lab->feeder).remaining / 10, NUDGE_RECORDS));
            nudges++;
        }
        do {
            if (!lab_tend(lab) || lab->app.is_finished || lab->failure.text[0] != '\0' ||
                clock_now_ms() >= lab->schedule_until_ms)
                return false;
        } while (clock_now_ms() < MAX(lab->review_ms, began_ms + ASK_MS));
    }
}

/* Whether it is too early to look at the commits and the output. */
static bool is_busy(struct lab *lab)
{
    const struct traffic_progress *p = &lab->progress;
    struct lab_app_state app = lab_app_state(lab);
    int64_t now_ms = clock_now_ms();

    if (now_ms - active_ms(lab) < QUIET_MS || now_ms - lab->asked_ms < ASK_MS || app.is_disturbed)
        return true;
    /* A command that writes its own input may only be pausing, or still starting. */
    return lab->o->is_run && !lab->feeds &&
           (p->fetched_ms == 0 || !is_quiet(lab) || now_ms - p->produced_ms < LONG_QUIET_MS);
}

bool lab_has_caught_up(struct lab *lab, const struct verdict_options *v)
{
    bool is_finished = lab->app.is_finished;

    lab_observe(lab);
    if ((lab->feeds && feeder_state(lab->feeder).remaining > 0) || (!is_finished && is_busy(lab)))
        return false;

    enum backlog backlog = backlog_of(lab, v);

    if (is_finished && (backlog == BACKLOG_NONE ||
                        (backlog == BACKLOG_UNCOMMITTED && (!lab->feeds || v->is_recording))))
        return true;
    /* With a backlog, the application may yet repeat the records that it has not committed. */
    if (!is_finished && backlog == BACKLOG_SOME && !is_quiet(lab))
        return false;
    /* The wire shows each change of a topic, but none of a sink. */
    if (!is_finished && lab->probed_ms > MAX(active_ms(lab), lab->progress.committed_ms) &&
        clock_now_ms() - lab->probed_ms < (v->sink != NULL ? QUIET_MS : 2 * QUIET_MS))
        return false;

    struct verdict_state state = probe(lab, v);

    lab_observe(lab);
    if (v->is_recording)
        return lab->pace.is_known && is_quiet(lab) &&
               (backlog != BACKLOG_SOME || clock_now_ms() - active_ms(lab) >= SETTLE_MS);
    if (state.missing == 0)
        return true;
    /* A reference proves nothing before the end, so a long run must not be wasted in its last wait.
     */
    if (v->reference != NULL && backlog == BACKLOG_NONE && lab->o->is_run)
        lab->deadline_ms = MAX(lab->deadline_ms, lab->disturbed_ms + SETTLE_MS + 3 * QUIET_MS);
    return backlog == BACKLOG_NONE && is_settled(lab) &&
           (state.overtaken != 0 || !lab_verdict_options(lab, v).needs_successor);
}

static double seconds_at(const struct lab *lab, int64_t at_ms)
{
    return (double)(at_ms - lab->began_ms) / 1000;
}

/* What the application still does, as the end of a sentence. */
static const char *habit_of(const struct lab *lab, int64_t worked_ms)
{
    const struct traffic_progress *p = &lab->progress;

    if (p->committed_ms - worked_ms > pace_patience_ms(&lab->pace))
        return ", although it goes on committing";
    return clock_now_ms() - p->asked_ms > SETTLE_MS ? ", and sends no Fetch" : "";
}

bool lab_has_stalled(struct lab *lab, struct errmsg *how)
{
    const struct traffic_progress *p = &lab->progress;
    const struct traffic_error *error = &p->last_error;
    bool has_sink = lab->o->verdict.sink != NULL;
    int64_t worked_ms = has_sink ? MAX(p->output_ms, p->committed_ms) : p->produced_ms;
    int64_t silent_ms = MAX((int64_t)SETTLE_MS, 2 * pace_patience_ms(&lab->pace));
    struct errmsg last = {"it has got no error from the cluster since then"};

    if (worked_ms == 0) {
        worked_ms = p->first_request_ms;
        silent_ms = PACE_FIRST_CYCLE_MS_MAX;
    }
    if (worked_ms == 0 || clock_now_ms() - worked_ms < silent_ms)
        return false;
    /* The requests that were in flight may have succeeded after the error. */
    if (error->at_ms > 0 && error->at_ms > worked_ms - pace_patience_ms(&lab->pace))
        errmsg_set(&last, "its last error was %s for %s at %.1f s", error->name, error->api,
                   seconds_at(lab, error->at_ms));
    if (has_sink && p->committed_ms == 0)
        errmsg_set(how, "the sink has not changed since %.1f s", seconds_at(lab, worked_ms));
    else if (has_sink && backlog_of(lab, &lab->o->verdict) == BACKLOG_NONE)
        errmsg_set(how, "the application has committed its input; if the sink lacks it, check "
                        "--output-command and --id, and use --reference for a filter or a total");
    else
        errmsg_set(how, "the application has stalled: it has %s nothing since %.1f s%s; %s",
                   has_sink ? "committed" : "written", seconds_at(lab, worked_ms),
                   habit_of(lab, worked_ms), last.text);
    return true;
}
