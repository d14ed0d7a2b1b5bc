/* broker/lab/lab_watch.c -- watches the nodes, and the application's progress. */
#include "broker/lab/lab_internal.h"

#include <poll.h>
#include <unistd.h>

#include "broker/lab/verdict_core.h"
#include "broker/os/interrupt.h"

#define REVIEW_SHARE  5 /* reviews take at most a fifth of the time */
#define ASK_MS        250
#define QUIET_MS      1000
#define LONG_QUIET_MS 6000

struct admin *lab_admin(struct lab *lab, int64_t timeout_ms)
{
    nodes_connect(&lab->nodes, &lab->admin);
    arena_reset(&lab->arena);
    lab->admin.timeout_ms = timeout_ms;
    lab->admin.why.text[0] = '\0';
    return &lab->admin;
}

void lab_observe(struct lab *lab)
{
    const struct wire *w = relay_lock(lab->nodes.relay);

    lab->progress = w->traffic.progress;
    lab->groups = w->traffic.groups;
    lab->transactional_ids = w->traffic.transactional_ids;
    lab->disturbed_ms = MAX(lab->disturbed_ms, w->last_fault_ms);
    relay_unlock(lab->nodes.relay);
}

void lab_announce_faults(struct lab *lab)
{
    while (lab->o->on_fault != NULL) {
        json_t *fault = lab_timeline_fault_json(lab->timeline, lab->announced + 1);

        if (fault == NULL)
            return;
        lab->o->on_fault(lab->o->ctx, fault);
        lab->announced++;
        json_decref(fault);
    }
}

static void watch_nodes(struct lab *lab)
{
    struct lab_nodes *all = &lab->nodes;
    int32_t running = 0;
    struct errmsg words;

    for (struct lab_node *n = all->v; n < all->v + all->n; n++) {
        bool is_expected = n->fault_number != 0 || (all->relay == NULL && lab->is_up);

        if (nodes_poll(all, n) && !is_expected) {
            nodes_last_words(n, &words);
            errmsg_set(&lab->doubt, "node %d has ended by itself: %s", n->id, words.text);
        }
        running += n->process.pid != 0 || n->fault_number != 0;
    }
    if (running == 0 && lab->doubt.text[0] == '\0')
        errmsg_set(&lab->doubt, "every node has ended by itself");
}

static bool has_stdin_closed(void)
{
    struct pollfd p = {STDIN_FILENO, POLLIN, 0};
    char ignored[4096];

    return poll(&p, 1, 0) > 0 && read(STDIN_FILENO, ignored, sizeof ignored) <= 0;
}

bool lab_tick(struct lab *lab)
{
    clock_sleep_ms(LAB_TICK_MS);
    watch_nodes(lab);
    lab_announce_faults(lab);
    if (lab->o->ends_with_stdin && !lab->has_stdin_closed && has_stdin_closed())
        lab->is_interrupted = lab->has_stdin_closed = true;
    lab->is_interrupted |= interrupt_is_pending();
    return !lab->is_interrupted && lab->doubt.text[0] == '\0' && clock_now_ms() < lab->deadline_ms;
}

bool lab_await_whole(struct lab *lab)
{
    int64_t end_ms = clock_now_ms() + LAB_PATIENCE_MS;

    while (lab_tick(lab) && clock_now_ms() < end_ms) {
        int32_t ready = 0;

        for (int32_t i = 0; i < lab->nodes.n; i++)
            ready += lab->nodes.v[i].route.is_ready;
        if (ready < lab->nodes.n)
            continue;
        if (lab->nodes.relay == NULL || calls_is_whole(lab_admin(lab, LAB_REQUEST_MS), ready))
            return true;
        clock_sleep_ms(LAB_TICK_MS);
    }
    return false;
}

struct probe {
    bool is_broken;
    int64_t missing; /* -1: not known */
};

static struct probe probe_output(struct lab *lab, const struct verdict_options *v)
{
    json_t *check = verdict_run(lab_admin(lab, LAB_REQUEST_MS), v, lab->timeline, false, NULL);
    const json_t *missing = json_object_get(check, "missing");
    struct probe p = {json_array_size(json_object_get(check, "failures")) > 0,
                      json_is_integer(missing) ? json_integer_value(missing) : -1};

    json_decref(check);
    return p;
}

bool lab_is_promise_broken(struct lab *lab, bool awaits_commit)
{
    const struct verdict_options *v = &lab->o->verdict;
    int64_t began_ms = clock_now_ms();
    bool is_committed = false;

    if (began_ms < lab->review_ms && !awaits_commit)
        return false;

    struct probe p = probe_output(lab, v);

    lab->review_ms = began_ms + REVIEW_SHARE * (clock_now_ms() - began_ms);
    awaits_commit &= (v->forbidden & 1U << ANOMALY_LOST) != 0;
    while (awaits_commit && !p.is_broken && p.missing > 0 && !is_committed &&
           clock_now_ms() - began_ms < LONG_QUIET_MS && lab_tick(lab)) {
        lab_observe(lab);
        is_committed = !feeder_state(lab->feeder).is_busy &&
                       calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input,
                                     v->output) == BACKLOG_NONE;
        clock_sleep_ms(is_committed ? QUIET_MS : ASK_MS);
        p = probe_output(lab, v);
    }
    return p.is_broken || (is_committed && p.missing > 0);
}

/* LB7: silence alone proves nothing, because the application may be slow. Either its commits cover
 * the input, or nothing is missing in the output. */
bool lab_has_caught_up(struct lab *lab, const struct verdict_options *v)
{
    const struct traffic_progress *p = &lab->progress;
    int64_t now_ms = clock_now_ms();
    bool is_finished = lab->app.is_finished;

    lab_observe(lab);

    int64_t active_ms = MAX(MAX(p->output_ms, p->fetched_ms), lab->app.started_ms);
    bool is_long_quiet = is_finished || now_ms - MAX(active_ms, lab->disturbed_ms) >= LONG_QUIET_MS;

    if (lab->feeds && feeder_state(lab->feeder).remaining > 0)
        return false;
    if (!is_finished && (now_ms - active_ms < QUIET_MS || now_ms - lab->asked_ms < ASK_MS ||
                         lab->app.restart_ms != 0))
        return false;
    /* A command that writes its own input may only be pausing, or still starting. */
    if (lab->o->is_run && !lab->feeds && !is_finished &&
        (p->fetched_ms == 0 || !is_long_quiet || now_ms - p->produced_ms < LONG_QUIET_MS))
        return false;
    lab->asked_ms = now_ms;

    enum backlog backlog =
        calls_backlog(lab_admin(lab, LAB_REQUEST_MS), &lab->groups, v->input, v->output);

    if (is_long_quiet && backlog == BACKLOG_NONE)
        return true;
    if (is_finished && !lab->feeds && backlog == BACKLOG_UNCOMMITTED)
        return true;
    /* With a backlog, the application may yet repeat the records that it has not committed. */
    if (backlog == BACKLOG_SOME && !is_long_quiet)
        return false;
    if (!is_finished && lab->probed_ms > MAX(active_ms, p->committed_ms) &&
        now_ms - lab->probed_ms < LONG_QUIET_MS)
        return false;

    bool is_whole = probe_output(lab, v).missing == 0;

    lab->probed_ms = clock_now_ms();
    return is_whole;
}
