#include "broker/lab/schedule.h"

#include <stdio.h>

enum {
    AUTO_COMMIT_MS = 5000,               /* the clients' default */
    PATIENCE_MS = AUTO_COMMIT_MS + 1500, /* for a request of an application that is connected */
    MILD_UNTIL_MS = 35000,               /* the default round then leaves out its mild steps */
    REVIEW_FROM_MS = 20000,
    SUITE_GAP_MS = 1000,
    STEP_MS = 2000, /* the input is spread as if each step took this long */
    FEED_MS = 100,
    FEED_MS_MAX = 1500,
};

/* A row aims at an API's key, or at one of these. */
enum { AT_WORK = -1, AT_COMMIT = -2, AT_OFFSETS = -3, AT_HEARTBEAT = -4 };

enum row_flag {
    RIDDEN_OUT = 1, /* clients hide it from the application */
    SETTLES = 2,    /* its damage lasts only if the application commits before the next fault */
    HOLDS = 4,      /* the request waits until a commit could have overtaken it */
    NEEDS_WORK = 8, /* see struct fault */
    REORDERS = 16,  /* later batches may overtake the failed one, whatever the application does */
    SUITE_ONLY = 32,
};

/* For a verdict, the seed orders the steps within each stage. The steps that show most in the least
 * time come first, because an application may be slow to restart or have little input. */
enum stage { CHEAP, HARSH, FURTHER, MILD };

static const struct schedule_row {
    enum stage stage;
    enum fault_kind kind;
    int aim;
    enum fault_moment when;
    unsigned flags;
    int32_t for_ms;
    enum err error;
} rows[] = {
    {CHEAP, FAULT_LOST_RESPONSE, AT_WORK, FAULT_AFTER, RIDDEN_OUT | SUITE_ONLY, 0, 0},
    {CHEAP, FAULT_LOST_RESPONSE, API_PRODUCE, FAULT_AFTER, 0, 0, 0},
    {CHEAP, FAULT_ERROR, API_PRODUCE, FAULT_AFTER, RIDDEN_OUT, 0, 0},
    {CHEAP, FAULT_ABORTED_INPUT, API_PRODUCE, FAULT_BEFORE, 0, 0, 0},
    {HARSH, FAULT_KILL_APP, API_PRODUCE, FAULT_BEFORE, HOLDS, 0, 0},
    {HARSH, FAULT_KILL_APP, AT_COMMIT, FAULT_BEFORE, 0, 0, 0},
    {HARSH, FAULT_KILL_APP, AT_COMMIT, FAULT_AFTER, 0, 0, 0},
    {HARSH, FAULT_ERROR, API_PRODUCE, FAULT_BEFORE, SETTLES | REORDERS, 0,
     ERR_UNKNOWN_SERVER_ERROR},
    {HARSH, FAULT_REBALANCE, AT_HEARTBEAT, FAULT_BEFORE, SETTLES | NEEDS_WORK, 0, 0},
    {FURTHER, FAULT_ERROR, API_HEARTBEAT, FAULT_BEFORE, SETTLES | NEEDS_WORK, 0,
     ERR_REBALANCE_IN_PROGRESS},
    {FURTHER, FAULT_REBALANCE, AT_OFFSETS, FAULT_BEFORE, SETTLES, 0, 0},
    {FURTHER, FAULT_LOST_RESPONSE, AT_COMMIT, FAULT_AFTER, 0, 0, 0},
    {FURTHER, FAULT_FENCE_PRODUCER, API_END_TXN, FAULT_BEFORE, SETTLES, 0, 0},
    /* These two last longer than a node's session, so that its partitions get other leaders. */
    {FURTHER, FAULT_ISOLATE, AT_WORK, FAULT_BEFORE, RIDDEN_OUT, 5000, 0},
    {MILD, FAULT_PAUSE, AT_WORK, FAULT_AFTER, RIDDEN_OUT, 4000, 0},
    {MILD, FAULT_KILL, AT_WORK, FAULT_AFTER, RIDDEN_OUT, 1000, 0},
    {MILD, FAULT_STOP, AT_WORK, FAULT_AFTER, RIDDEN_OUT, 500, 0},
    {MILD, FAULT_ERROR, AT_WORK, FAULT_BEFORE, RIDDEN_OUT, 0, 0},
    {MILD, FAULT_DELAY, AT_WORK, FAULT_BEFORE, RIDDEN_OUT, 1000, 0},
    {MILD, FAULT_MOVE_LEADER, AT_WORK, FAULT_BEFORE, RIDDEN_OUT, 0, 0},
    {MILD, FAULT_MOVE_COORDINATOR, AT_COMMIT, FAULT_BEFORE, RIDDEN_OUT, 0, 0},
    {MILD, FAULT_ROLLING_RESTART, AT_WORK, FAULT_AFTER, RIDDEN_OUT, 0, 0},
};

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
    for (size_t r = 0; r < ARRAY_COUNT(rows); r++)
        if (f->for_ms == 0 && !fault_is_on_wire(f) && rows[r].kind == f->kind)
            return rows[r].for_ms;
    return f->for_ms;
}

static bool is_wanted(const struct schedule_options *o, const struct schedule_row *row,
                      const struct fault *chosen)
{
    if (chosen != NULL && (chosen->kind != row->kind || schedule_leaves_out(chosen)))
        return false;
    if (o->nodes < fault_nodes_min(row->kind))
        return false;
    if (o->has_verdict)
        return (row->flags & (SUITE_ONLY | (o->checks_order ? REORDERS : 0))) == 0;
    return (row->flags & RIDDEN_OUT) != 0 || (chosen != NULL && !fault_is_on_wire(chosen));
}

static uint64_t rank_of(const struct schedule *s, const struct schedule_step *step)
{
    uint64_t stage = step->row->stage;

    /* If the application sets the pace, it may have ended before its next heartbeat. */
    if (!s->options.is_fed && (step->row->flags & NEEDS_WORK) != 0)
        stage = MILD;
    return (s->options.has_verdict ? stage << 62 : 0) | step->random >> 2;
}

static void plan_round(struct schedule *s)
{
    const struct schedule_options *o = &s->options;

    s->step_count = 0;
    for (int32_t f = 0; f < (o->faults != NULL ? o->fault_count : 1); f++) {
        for (size_t r = 0; r < ARRAY_COUNT(rows); r++) {
            struct schedule_step step = {&rows[r], o->faults != NULL ? &o->faults[f] : NULL,
                                         draw(s)};
            int32_t at = s->step_count;

            if (!is_wanted(o, step.row, step.chosen))
                continue;
            CHECK(s->step_count++ < SCHEDULE_STEPS_MAX);
            for (; at > 0 && rank_of(s, &s->steps[at - 1]) > rank_of(s, &step); at--)
                s->steps[at] = s->steps[at - 1];
            s->steps[at] = step;
        }
    }
}

void schedule_init(struct schedule *s, const struct schedule_options *o, int64_t now_ms)
{
    *s = (struct schedule){.options = *o,
                           .random = (uint64_t)o->seed,
                           .awaits_commit = true,
                           .began_ms = now_ms,
                           .since_ms = now_ms,
                           .patience_from_ms = now_ms};
    plan_round(s);
}

/* Finds the API by which this application does what the row aims at. */
static bool find_api(const struct schedule_row *row, const struct traffic_progress *p,
                     struct fault *f)
{
    const bool *has_used = p->has_used;
    int key = row->aim;

    if (key == AT_WORK) {
        /* Only a leader that is cut off can acknowledge a record and lose it. */
        if (row->kind == FAULT_ISOLATE && has_used[API_PRODUCE])
            f->api = api_find(API_PRODUCE);
        return true;
    }
    if (key == AT_COMMIT)
        key = has_used[API_END_TXN] ? API_END_TXN : API_OFFSET_COMMIT;
    else if (key == AT_OFFSETS)
        key = has_used[API_TXN_OFFSET_COMMIT] ? API_TXN_OFFSET_COMMIT : API_OFFSET_COMMIT;
    else if (key == AT_HEARTBEAT && has_used[API_STREAMS_GROUP_HEARTBEAT])
        key = API_STREAMS_GROUP_HEARTBEAT;
    else if (key == AT_HEARTBEAT)
        key = has_used[API_JOIN_GROUP] ? API_HEARTBEAT : API_CONSUMER_GROUP_HEARTBEAT;
    f->api = api_find((int16_t)key);
    if (key == API_PRODUCE) /* only acks=all has an error after the append */
        return row->kind != FAULT_ERROR || row->when != FAULT_AFTER || p->has_acks_all;
    return has_used[key] || (key == API_HEARTBEAT && has_used[API_JOIN_GROUP]) ||
           (key == API_OFFSET_COMMIT && has_used[API_OFFSET_FETCH] && has_used[API_PRODUCE]);
}

static bool make_fault(const struct schedule_step *step, const struct schedule_view *v,
                       struct fault *f)
{
    const struct schedule_row *row = step->row;
    int64_t gap_ms = v->progress->commit_gap_ms > 0 ? v->progress->commit_gap_ms : AUTO_COMMIT_MS;
    bool is_brisk = gap_ms < 3 * (int64_t)FEED_MS;

    *f = step->chosen != NULL ? *step->chosen : (struct fault){.kind = row->kind};
    f->when = row->when;
    f->error = row->error;
    /* An application that commits at once has hardly ever any uncommitted work. */
    if ((row->flags & NEEDS_WORK) != 0 && !is_brisk)
        f->needs_work_until_ms = v->now_ms + PATIENCE_MS / 2;
    f->nth = is_brisk && v->unfed > 100 && (row->flags & NEEDS_WORK) == 0
                 ? 1 + (int32_t)(step->random % 3)
                 : 1;
    if (f->for_ms == 0)
        f->for_ms = row->for_ms;
    if (f->for_ms == 0 && (row->flags & HOLDS) != 0 && v->progress->has_used[API_OFFSET_COMMIT])
        f->for_ms = MIN(gap_ms, AUTO_COMMIT_MS) + 300;
    return find_api(row, v->progress, f);
}

static void enter(struct schedule *s, bool aims, int64_t now_ms)
{
    s->state = aims ? SCHEDULE_AIMING : SCHEDULE_RECOVERING;
    s->since_ms = s->patience_from_ms = now_ms;
    s->worked_ms = 0;
}

static enum schedule_review review_before(struct schedule *s, const struct schedule_row *row,
                                          const struct schedule_view *v)
{
    if (!s->options.is_fed || s->options.faults != NULL || v->now_ms - s->began_ms < REVIEW_FROM_MS)
        return REVIEW_NONE;
    if (row->stage < FURTHER || s->has_reviewed_loss)
        return REVIEW_OUTPUT;
    s->has_reviewed_loss = true;
    return REVIEW_LOSS;
}

/* Takes the first step that fits what the application has done so far. */
static bool take_step(struct schedule *s, const struct schedule_view *v,
                      struct schedule_order *order)
{
    struct fault *f = &order->fault;
    bool is_late = s->options.has_verdict && s->options.faults == NULL &&
                   v->now_ms - s->began_ms > MILD_UNTIL_MS;

    s->omitted = 0;
    for (int32_t i = 0; i < s->step_count; i++) {
        unsigned flags = s->steps[i].row->flags;

        if (!make_fault(&s->steps[i], v, f))
            continue;
        if (is_late && s->steps[i].row->stage == MILD) {
            s->omitted++;
            continue;
        }
        s->awaits_commit =
            (flags & SETTLES) != 0 && (v->progress->committed_ms > 0 || v->unfed == 0);
        if (s->options.has_verdict && f->api != NULL && f->api->key == API_PRODUCE)
            snprintf(f->topic, sizeof f->topic, "%s", s->options.output);
        order->review = review_before(s, s->steps[i].row, v);
        s->taken++;
        s->step_count--;
        memmove(&s->steps[i], &s->steps[i + 1], (size_t)(s->step_count - i) * sizeof *s->steps);
        return true;
    }
    return false;
}

static bool has_recovered(struct schedule *s, const struct schedule_view *v)
{
    const struct traffic_progress *p = v->progress;
    int64_t work_ms = s->options.has_verdict ? p->produced_ms : MAX(p->produced_ms, p->fetched_ms);

    /* If the lab sets the pace, it first watches one whole cycle of the application. */
    if (s->taken == 0 && v->unfed == 0)
        return true;
    /* If input is scarce, the next fault hits the retry of the same records. */
    if (s->options.has_verdict && !s->awaits_commit && v->unfed < 3 * (int64_t)s->step_count)
        return true;
    if (s->worked_ms == 0 && work_ms > s->since_ms)
        s->worked_ms = work_ms;
    if (!s->options.has_verdict)
        return s->worked_ms > 0 && v->now_ms - s->since_ms >= SUITE_GAP_MS;
    return s->worked_ms > 0 && (!s->awaits_commit || p->committed_ms >= s->worked_ms);
}

struct schedule_order schedule_next(struct schedule *s, const struct schedule_view *v)
{
    struct schedule_order order = {0};

    if (s->state == SCHEDULE_OVER)
        return order;
    if (v->progress->polled_ms < v->started_ms)
        s->patience_from_ms = v->now_ms; /* it is still starting */

    bool is_overdue = v->now_ms - s->patience_from_ms > PATIENCE_MS;

    if (s->state == SCHEDULE_AIMING && v->is_armed) {
        if (!is_overdue)
            return order;
        order.action = SCHEDULE_DISARM;
        s->awaits_commit = false;
        s->state = SCHEDULE_RECOVERING;
        if (s->options.has_verdict && v->unfed == 0 && v->progress->produced_ms < s->since_ms)
            s->state = SCHEDULE_OVER; /* it has run out of work */
    } else if (s->state == SCHEDULE_AIMING || (v->is_disturbed && s->taken > 0)) {
        enter(s, false, v->now_ms);
    } else if (has_recovered(s, v) || is_overdue) {
        if (take_step(s, v, &order)) {
            order.action = SCHEDULE_ARM;
            enter(s, true, v->now_ms);
        } else if (!s->options.has_verdict) {
            if (s->taken > s->taken_before_round)
                plan_round(s);
            s->taken_before_round = s->taken;
        } else if (s->taken > 0 || is_overdue || (s->step_count == 0 && !v->awaits_aimed)) {
            s->state = SCHEDULE_OVER;
        }
    }
    return order;
}

int64_t schedule_feed(struct schedule *s, const struct schedule_view *v)
{
    const struct traffic_progress *p = v->progress;
    int64_t waited_ms = MIN(v->now_ms - s->fed_ms, FEED_MS_MAX);
    int64_t count =
        v->unfed * MIN(waited_ms, 5 * FEED_MS) / ((s->step_count + 2) * (int64_t)STEP_MS);

    if (s->state == SCHEDULE_OVER)
        return v->unfed;
    /* A consumer that starts at the end of the topic must not miss the first records. */
    if (p->polled_ms < v->started_ms && (s->fed_ms > 0 || p->first_request_ms == 0 ||
                                         v->now_ms - p->first_request_ms < PATIENCE_MS))
        return 0;
    if (waited_ms < FEED_MS)
        return 0;
    /* If records are scarce, each phase of a step gets one, and more only if it needs them. */
    if (count == 0 && (v->is_disturbed || (s->fed_ms > s->since_ms && waited_ms < FEED_MS_MAX)))
        return 0;
    s->fed_ms = v->now_ms;
    return MAX(count, 1);
}
