/* broker/lab/lab_schedule.c -- shows the schedule what happens, and carries out its orders. */
#include "broker/lab/lab_internal.h"

#define ASK_MS 100

int64_t lab_arm(struct lab *lab, const struct fault *f)
{
    int64_t id = wire_arm(relay_lock(lab->nodes.relay), f);

    relay_unlock(lab->nodes.relay);
    return id;
}

static enum schedule_trap state_of(const struct trap *t)
{
    if (t == NULL || (t->sprung_ms != 0 && fault_is_on_wire(&t->fault)))
        return TRAP_GONE;
    return t->sprung_ms == 0 ? TRAP_ARMED : TRAP_SPRUNG;
}

/* The caller holds the relay's lock. */
static struct schedule_view view(struct lab *lab, struct wire *w, int64_t unfed)
{
    const struct trap *trap = wire_trap(w, lab->scheduled_trap);
    struct lab_app_state app = lab_app_state(lab);
    int64_t now_ms = clock_now_ms();
    struct schedule_view v = {now_ms,
                              MIN(lab->deadline_ms, lab->schedule_until_ms),
                              &w->traffic.progress,
                              &lab->pace,
                              unfed,
                              state_of(trap),
                              .is_starting = app.starting_ms != 0 || lab->progress.polled_ms == 0};

    v.is_behind = schedule_awaits_commits(&lab->schedule) && lab->level_at != lab->schedule.taken;
    v.is_disturbed = (trap != NULL && trap->sprung_ms != 0) || now_ms <= w->last_fault_ms ||
                     lab->is_mending || app.is_disturbed;
    for (const struct trap *t = w->traps; t < w->traps + FAULTS_MAX; t++)
        v.awaits_aimed |= t->id != 0 && t != trap && t->sprung_ms == 0;
    return v;
}

void lab_schedule_end(struct lab *lab, const char *reason)
{
    struct schedule_view v = view(lab, relay_lock(lab->nodes.relay), 0);

    schedule_end(&lab->schedule, &v, reason);
    relay_unlock(lab->nodes.relay);
}

static void take_step(struct lab *lab, const struct schedule_order *order)
{
    if (order->reviews && lab_is_promise_broken(lab)) {
        const char *reason = "the promise was broken already";

        lab_timeline_event(lab->timeline, "lab",
                           "ended the schedule early, because the output has anomalies");
        schedule_miss(&lab->schedule, reason, false);
        lab_schedule_end(lab, reason);
        return;
    }
    lab->scheduled_trap = lab_arm(lab, &order->fault);
    lab->schedule.patience_from_ms = lab->schedule.since_ms = clock_now_ms();
    if (lab->scheduled_trap == 0)
        schedule_miss(&lab->schedule, "too many faults were armed", false);
}

static void check_commits(struct lab *lab)
{
    int64_t now_ms = clock_now_ms();

    if (!schedule_awaits_commits(&lab->schedule) || lab->level_at == lab->schedule.taken ||
        lab->progress.committed_ms < lab->asked_ms - ASK_MS || now_ms - lab->asked_ms < ASK_MS)
        return;
    lab->asked_ms = now_ms;
    if (!calls_is_behind(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, lab->o->verdict.input,
                         clock_unix_ms() - (now_ms - lab->disturbed_ms)))
        lab->level_at = lab->schedule.taken;
}

/* An application that goes on committing and writes nothing either drops its records or keeps them
 * somewhere. After a restart, they come out or are overtaken, which tells the two apart. */
static void revive(struct lab *lab)
{
    const struct schedule *s = &lab->schedule;
    const struct traffic_progress *p = &lab->progress;
    struct errmsg why;

    if (s->state != SCHEDULE_RECOVERING || s->taken == lab->revived_at || !lab->feeds ||
        s->options.output == NULL || lab->o->verdict.reference != NULL ||
        p->committed_ms - MAX(p->output_ms, s->since_ms) < pace_patience_ms(&lab->pace) ||
        !lab_has_stalled(lab, &lab->stall))
        return;
    lab->revived_at = s->taken;
    if (!lab_inject(lab, &(struct trap){.fault.kind = FAULT_STOP_APP}, &why))
        lab_timeline_event(lab->timeline, "lab", "stop-app did not succeed: %s", why.text);
}

void lab_schedule_follow(struct lab *lab)
{
    check_commits(lab);
    revive(lab);

    struct feeder_state feed = lab->feeds ? feeder_state(lab->feeder) : (struct feeder_state){0};
    struct wire *w = relay_lock(lab->nodes.relay);
    struct schedule_view v = view(lab, w, feed.remaining);
    struct schedule_order order = schedule_next(&lab->schedule, &v);
    bool may_feed = feed.remaining > 0 && !feed.is_busy && order.action != SCHEDULE_ARM;
    int64_t count = may_feed ? schedule_feed(&lab->schedule, &v) : 0;
    struct trap *trap = wire_trap(w, lab->scheduled_trap);

    if (order.action == SCHEDULE_DISARM && trap != NULL) {
        lab_timeline_event(lab->timeline, "lab", "no request has set off %s",
                           fault_name(trap->fault.kind));
        wire_disarm(w, trap);
    }
    relay_unlock(lab->nodes.relay);
    if (order.action == SCHEDULE_ARM)
        take_step(lab, &order);
    if (feed.has_failed)
        errmsg_set(&lab->doubt, "the lab could not write the input: %s", feed.why.text);
    else if (count > 0)
        feeder_write(lab->feeder, count);
}

void lab_schedule_start(struct lab *lab)
{
    const struct lab_options *o = lab->o;
    struct schedule_options options = {
        o->seed, o->has_default_faults, o->faults, o->skipped, o->fault_count, o->skipped_count,
        .has_verdict = o->verdict.input != NULL,
        /* In a lab that is up, a fault by hand may come at any time. */
        .spreads_input = o->spreads_input || !o->is_run, .has_command = o->command[0] != NULL,
        .nodes = o->nodes, .output = o->verdict.output};

    if (o->feed != NULL) {
        lab->feeds = options.is_fed = feed_remaining(o->feed) > 0;
        lab->feeder = feeder_new(o->feed, &lab_admin(lab, LAB_REQUEST_MS)->bootstrap);
    }
    for (int32_t i = 0; i < o->fault_count; i++) {
        struct fault f = o->faults[i];

        if (schedule_leaves_out(&f)) {
            f.for_ms = schedule_duration_ms(&f);
            lab_arm(lab, &f);
        }
    }
    schedule_init(&lab->schedule, &options, clock_now_ms());
    lab_schedule_follow(lab);
}
