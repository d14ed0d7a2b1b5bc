#include "broker/lab/schedule.h"

#include <stdio.h>

enum {
    REVIEW_FROM_MS = 10000,
    SUITE_GAP_MS = 1000,
    BACKOFF_MS_MAX = 10000, /* librdkafka forgets its backoff after a quiet time of this length */
    HOLD_MS_MAX = 25000,    /* below the clients' timeout for a request */
    SPREAD_MS = 6500,
    ENDING_MS = 5000, /* for the last input and the check */
    MILD_STEP_MS =
        25000,      /* for one mild step and the last step, apart from the application's pace */
    STEP_MS = 2000, /* the input is spread as if each step took at least this long */
    FEED_MS = 100,
    FEED_MS_MAX = 1500,
};

#define NO_TIME  "the deadline was too near; raise --deadline"
#define NO_INPUT "the input was used up; give the lab more records"

/* ---- the plan ---- */

/* SplitMix64. */
static uint64_t draw(struct schedule *s)
{
    uint64_t z = s->random += 0x9e3779b97f4a7c15U;

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9U;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebU;
    return z ^ (z >> 31);
}

bool schedule_leaves_out(const struct fault *f)
{
    return f->api != NULL || f->nth > 0 || f->when != FAULT_ANY_TIME || f->error != ERR_NONE ||
           f->topic[0] != '\0' || f->client_id[0] != '\0';
}

int64_t schedule_duration_ms(const struct fault *f)
{
    for (const struct step *step = steps; step < steps + steps_count; step++)
        if (f->for_ms == 0 && !fault_is_on_wire(f) && step->kind == f->kind)
            return step->for_ms;
    return f->for_ms;
}

static bool skips(const struct fault *f, const struct step *step)
{
    return f->kind == step->kind && (f->error == ERR_NONE || f->error == step->error);
}

bool schedule_can_skip(const struct fault *f)
{
    struct fault aim = *f;

    aim.error = ERR_NONE;
    if (schedule_leaves_out(&aim) || f->node != 0 || f->for_ms != 0 || f->by_ms != 0)
        return false;
    for (const struct step *step = steps; step < steps + steps_count; step++)
        if (skips(f, step))
            return true;
    return false;
}

static bool is_wanted(const struct schedule_options *o, const struct step *step,
                      const struct fault *chosen)
{
    bool has_sink = o->has_verdict && o->output == NULL;

    if (chosen != NULL ? chosen->kind != step->kind || schedule_leaves_out(chosen)
                       : (step->flags & STEP_OPTIONAL) != 0)
        return false;
    if ((step->flags & STEP_SINK_ONLY) != 0 && !has_sink)
        return false;
    if (o->has_verdict)
        return (step->flags & STEP_SUITE_ONLY) == 0;
    return (step->flags & STEP_RIDDEN_OUT) != 0 || (chosen != NULL && !fault_is_on_wire(chosen));
}

static const char *why_never(const struct schedule_options *o, const struct step *step)
{
    for (int32_t i = 0; i < o->skipped_count; i++)
        if (skips(&o->skipped[i], step))
            return "--skip-faults names it";
    if (!o->has_command && fault_hits_app(&(struct fault){.kind = step->kind}))
        return "the lab has no command";
    return o->nodes < fault_nodes_min(step->kind) ? "it needs more nodes" : NULL;
}

static void plan(struct schedule *s, const struct fault *chosen)
{
    for (const struct step *step = steps; step < steps + steps_count; step++) {
        uint64_t random = draw(s);
        const char *reason = why_never(&s->options, step);

        if (!is_wanted(&s->options, step, chosen))
            continue;
        CHECK(s->step_count < SCHEDULE_STEPS_MAX);
        s->steps[s->step_count++] = (struct schedule_step){step,
                                                           chosen,
                                                           random,
                                                           .is_done = reason != NULL,
                                                           .is_moot = reason != NULL,
                                                           .reason = reason};
    }
}

static void begin_next_round(struct schedule *s)
{
    for (struct schedule_step *p = s->steps; p < s->steps + s->step_count; p++) {
        p->random = draw(s);
        p->is_done = p->is_moot;
    }
    s->taken_before_round = s->taken;
}

void schedule_init(struct schedule *s, const struct schedule_options *o, int64_t now_ms)
{
    *s = (struct schedule){.options = *o,
                           .random = (uint64_t)o->seed,
                           .began_ms = now_ms,
                           .since_ms = now_ms,
                           .patience_from_ms = now_ms};
    if (o->has_defaults)
        plan(s, NULL);
    for (int32_t i = 0; i < o->fault_count; i++)
        plan(s, &o->faults[i]);
}

bool schedule_needs(const struct schedule_step *step)
{
    return !step->is_moot && (step->step->stage != STAGE_MILD || step->chosen != NULL);
}

/* ---- the next step ---- */

static uint64_t rank_of(const struct schedule *s, const struct schedule_step *p)
{
    uint64_t stage = p->step->stage;

    /* If the application sets the pace, it may have ended before its next heartbeat. */
    if (!s->options.is_fed && (p->step->flags & STEP_NEEDS_WORK) != 0)
        stage = STAGE_MILD;
    return (s->options.has_verdict ? stage << 61 : 0) | p->random >> 3;
}

static const char *aim(const struct schedule *s, const struct schedule_step *p,
                       const struct schedule_view *v, struct fault *f)
{
    return step_aim(p->step, v->progress, s->options.output != NULL || !s->options.has_verdict, f);
}

/* A step that does not fit yet may fit once the application has been through its cycle. */
static int32_t steps_left(const struct schedule *s, const struct schedule_view *v)
{
    int32_t count = 0;
    struct fault f;

    for (const struct schedule_step *p = s->steps; p < s->steps + s->step_count; p++)
        count += !p->is_done && (!v->pace->is_known || aim(s, p, v, &f) == NULL);
    return count;
}

static struct fault make_fault(const struct schedule *s, const struct schedule_step *p,
                               const struct schedule_view *v)
{
    const struct step *step = p->step;
    struct fault f = p->chosen != NULL ? *p->chosen : (struct fault){.kind = step->kind};
    int64_t gap_ms = v->progress->commit_gap_ms;

    gap_ms = gap_ms > 0 ? gap_ms : v->pace->commit_ms;

    bool is_brisk = v->progress->committed_ms > 0 && gap_ms < 3 * (int64_t)FEED_MS;

    CHECK(aim(s, p, v, &f) == NULL);
    f.is_scheduled = true;
    f.error = step->error;
    f.fails_batch = (step->flags & STEP_FAILS_BATCH) != 0;
    f.for_ms = f.for_ms > 0 ? f.for_ms : step->for_ms;
    f.nth = 1;
    f.wish_until_ms = v->now_ms + pace_patience_ms(v->pace) / 2;
    /* An application that commits at once has hardly ever any uncommitted work at a heartbeat. */
    if ((step->flags & STEP_NEEDS_WORK) != 0)
        f.wish = is_brisk ? WISH_NONE : WISH_WORK;
    else if (f.error == ERR_MESSAGE_TOO_LARGE)
        f.wish = WISH_SINGLE_RECORD;
    else if (f.kind == FAULT_PAUSE_APP)
        f.wish = WISH_NO_TRANSACTION;
    else if (is_brisk && v->unfed > 100 && (step->flags & STEP_BURSTS) == 0)
        f.nth += (int32_t)(p->random % 3);
    if ((step->flags & STEP_LEADS) != 0)
        f.lead_ms = 1 + (int64_t)(p->random % 20);
    if (f.for_ms == 0 && (step->flags & STEP_HOLDS) != 0 &&
        v->progress->has_used[API_OFFSET_COMMIT])
        f.for_ms = MIN(gap_ms, (int64_t)HOLD_MS_MAX) + 300;
    if (s->options.output != NULL && f.api != NULL && f.api->key == API_PRODUCE)
        snprintf(f.topic, sizeof f.topic, "%s", s->options.output);
    return f;
}

/* After the step, the application must still catch up before the deadline. */
static bool has_time(const struct schedule *s, const struct schedule_step *p,
                     const struct schedule_view *v)
{
    const struct pace *pace = v->pace;
    int64_t needed_ms = ENDING_MS + pace->start_ms + pace->first_cycle_ms;

    if (!schedule_needs(p))
        needed_ms += MILD_STEP_MS + 4 * (pace->start_ms + pace_cycle_ms(pace));
    return !s->options.has_verdict || s->taken == 0 || v->deadline_ms - v->now_ms > needed_ms;
}

/* The first step that fits what the application has done so far, or NULL. */
static struct schedule_step *choose(struct schedule *s, const struct schedule_view *v)
{
    struct schedule_step *first = NULL;
    struct fault f;

    for (struct schedule_step *p = s->steps; p < s->steps + s->step_count; p++) {
        if (p->is_done || aim(s, p, v, &f) != NULL)
            continue;
        if (!has_time(s, p, v)) {
            p->is_done = true;
            p->reason = NO_TIME;
        } else if (first == NULL || rank_of(s, p) < rank_of(s, first)) {
            first = p;
        }
    }
    return first;
}

static void enter(struct schedule *s, bool aims, int64_t now_ms)
{
    s->state = aims ? SCHEDULE_AIMING : SCHEDULE_RECOVERING;
    s->since_ms = s->patience_from_ms = now_ms;
    s->worked_ms = 0;
}

static struct schedule_order take(struct schedule *s, struct schedule_step *p,
                                  const struct schedule_view *v)
{
    s->current = p;
    s->taken++;
    s->awaits_commit = (p->step->flags & STEP_SETTLES) != 0 && v->progress->committed_ms > 0;
    s->bursts = (p->step->flags & STEP_BURSTS) != 0;
    p->is_done = true;
    p->attempts++;
    enter(s, true, v->now_ms);
    return (struct schedule_order){SCHEDULE_ARM,
                                   s->options.is_fed && s->options.has_defaults &&
                                       v->now_ms - s->began_ms >= REVIEW_FROM_MS,
                                   make_fault(s, p, v)};
}

/* ---- the end of a step ---- */

void schedule_miss(struct schedule *s, const char *reason, bool retries)
{
    struct schedule_step *p = s->current;

    if (p == NULL)
        return;
    s->current = NULL;
    s->awaits_commit = false;
    p->reason = reason;
    p->is_tried &= !s->options.has_verdict;
    if (retries && p->attempts == 1 && s->state != SCHEDULE_OVER) {
        p->is_done = false;
        p->random = UINT64_MAX;
    }
}

void schedule_end(struct schedule *s, const struct schedule_view *v, const char *reason)
{
    struct fault f;

    if (s->state == SCHEDULE_OVER)
        return;
    if (s->state == SCHEDULE_AIMING && s->current != NULL) {
        s->current->is_tried |= v->trap == TRAP_GONE;
        s->current->reason = reason;
    }
    for (struct schedule_step *p = s->steps; p < s->steps + s->step_count; p++) {
        const char *unfit = aim(s, p, v, &f);

        if (p->is_done)
            continue;
        p->is_done = true;
        p->is_moot = unfit != NULL && v->pace->is_known;
        p->reason = p->is_moot ? unfit : reason;
    }
    s->state = SCHEDULE_OVER;
}

/* The last time at which the application has shown that it works. */
static int64_t work_ms(const struct schedule *s, const struct traffic_progress *p)
{
    if (!s->options.has_verdict)
        return MAX(p->produced_ms, p->fetched_ms);
    if (s->options.output != NULL)
        return p->produced_ms;
    return p->committed_ms > 0 ? p->committed_ms : p->fetched_ms;
}

/* LB8: no time limit applies here, because a client's backoff can have any length. */
static bool has_recovered(struct schedule *s, const struct schedule_view *v)
{
    /* If the lab sets the pace, it first watches one whole cycle of the application. */
    if (s->taken == 0)
        return !s->options.is_fed || v->pace->is_known || steps_left(s, v) == 0;
    if (v->is_starting && s->options.has_verdict)
        return false;
    if (s->worked_ms == 0 && work_ms(s, v->progress) > s->since_ms)
        s->worked_ms = work_ms(s, v->progress);
    if (s->worked_ms == 0)
        return false;
    if (s->options.has_verdict)
        return !s->awaits_commit || (v->progress->committed_ms >= s->worked_ms && !v->is_behind);

    /* A client that needed long to return gets as long to work off what has piled up. */
    int64_t needed_ms = MIN(s->worked_ms - s->since_ms, (int64_t)BACKOFF_MS_MAX);

    return v->now_ms >= MAX(s->since_ms + SUITE_GAP_MS, s->worked_ms + needed_ms);
}

bool schedule_awaits_commits(const struct schedule *s)
{
    return s->state == SCHEDULE_RECOVERING && s->awaits_commit && s->options.is_fed;
}

/* Whether the application has had no work to show for as long as it could need. */
static bool is_out_of_work(const struct schedule *s, const struct schedule_view *v)
{
    const struct traffic_progress *p = v->progress;
    int64_t from_ms = MAX(MAX(s->patience_from_ms, s->fed_ms), MAX(p->produced_ms, p->fetched_ms));

    return s->options.has_verdict && v->unfed == 0 && (v->pace->is_known || s->taken > 0) &&
           v->now_ms - from_ms > pace_patience_ms(v->pace);
}

static struct schedule_order follow_trap(struct schedule *s, const struct schedule_view *v)
{
    /* A verdict depends on the step, so its request gets more time. */
    int64_t factor = s->options.has_verdict && s->current && schedule_needs(s->current) ? 3 : 1;

    if (v->trap == TRAP_GONE) {
        if (s->current != NULL)
            s->current->is_tried = true;
        enter(s, false, v->now_ms);
    } else if (v->trap == TRAP_ARMED && is_out_of_work(s, v)) {
        schedule_end(s, v, NO_INPUT);
        return (struct schedule_order){.action = SCHEDULE_DISARM};
    } else if (v->trap == TRAP_ARMED &&
               v->now_ms - s->patience_from_ms > factor * pace_patience_ms(v->pace)) {
        schedule_miss(s, "no request has set it off", false);
        s->state = SCHEDULE_RECOVERING;
        return (struct schedule_order){.action = SCHEDULE_DISARM};
    }
    return (struct schedule_order){0};
}

/* Without steps, the input still trickles in while another fault may want to hit it. */
static bool lingers(const struct schedule *s, const struct schedule_view *v)
{
    int64_t waited_ms = v->now_ms - s->patience_from_ms;

    if (v->awaits_aimed)
        return waited_ms <= pace_patience_ms(v->pace) || (!v->pace->is_known && v->unfed > 0);
    return s->options.spreads_input && s->taken == 0 && waited_ms <= SPREAD_MS;
}

struct schedule_order schedule_next(struct schedule *s, const struct schedule_view *v)
{
    struct schedule_order none = {0};

    if (s->state == SCHEDULE_OVER)
        return none;
    if (v->is_starting)
        s->patience_from_ms = v->now_ms;
    if (s->state == SCHEDULE_AIMING)
        return follow_trap(s, v);
    if (v->is_disturbed && s->taken > 0) {
        enter(s, false, v->now_ms);
        return none;
    }

    bool is_spent = s->options.has_verdict && s->taken > 0 && steps_left(s, v) == 0;

    if (!has_recovered(s, v) && !(is_spent && v->unfed == 0)) {
        /* The next restart would repair a stalled partition, and so hide the bug. */
        if (v->is_behind && s->worked_ms > 0 &&
            v->now_ms - s->worked_ms > 3 * pace_patience_ms(v->pace) &&
            v->progress->committed_ms > s->worked_ms + 2 * pace_patience_ms(v->pace))
            schedule_end(s, v, "the application had stalled in one of its partitions");
        else if (is_out_of_work(s, v))
            schedule_end(s, v,
                         s->fed_ms - work_ms(s, v->progress) > pace_patience_ms(v->pace)
                             ? "the application had stalled"
                             : NO_INPUT);
        return none;
    }

    struct schedule_step *next = choose(s, v);
    bool may_end = v->pace->is_known || steps_left(s, v) == (next != NULL);

    if (next != NULL && (next->step->stage < STAGE_LAST || may_end || !s->options.has_verdict))
        return take(s, next, v);
    if (!s->options.has_verdict && s->taken > s->taken_before_round)
        begin_next_round(s);
    else if (s->options.has_verdict && may_end && !lingers(s, v))
        schedule_end(s, v, NO_INPUT);
    return none;
}

/* ---- the input ---- */

int64_t schedule_feed(struct schedule *s, const struct schedule_view *v)
{
    const struct traffic_progress *p = v->progress;
    const struct schedule_step *last = s->current;
    int64_t waited_ms = MIN(v->now_ms - s->fed_ms, (int64_t)FEED_MS_MAX);
    int64_t step_ms = MAX(MAX((int64_t)STEP_MS, pace_cycle_ms(v->pace)), v->now_ms - s->since_ms);
    int64_t shares = steps_left(s, v) + 2;
    int64_t count = v->unfed * waited_ms / (shares * step_ms);

    if (s->state == SCHEDULE_OVER)
        return v->unfed;
    /* The replacement of a paused instance gets the rest, so nothing repairs what that one does. */
    if (last != NULL && last->is_tried && last->step->stage == STAGE_LAST && !v->awaits_aimed &&
        shares == 2)
        return v->unfed;
    /* A consumer that starts at the end of the topic must not miss the first records. */
    if (v->is_starting &&
        (s->fed_ms > 0 || p->first_request_ms == 0 || v->now_ms - p->first_request_ms < SPREAD_MS))
        return 0;
    /* An application that is in a backoff or has stalled must not use the input up. */
    if (p->fetched_ms > 0 && s->fed_ms - p->fetched_ms > STEP_MS &&
        v->now_ms - s->fed_ms < pace_patience_ms(v->pace))
        return 0;
    if (s->bursts)
        count = v->unfed / shares;
    else if (waited_ms < FEED_MS)
        return 0;
    s->bursts = false;
    /* If records are scarce, each phase of a step gets one, and more only if it needs them. */
    if (count == 0 && (v->is_disturbed || (s->fed_ms > s->since_ms && waited_ms < FEED_MS_MAX)))
        return 0;
    s->fed_ms = v->now_ms;
    return MAX(count, 1);
}
