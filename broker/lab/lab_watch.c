/* broker/lab/lab_watch.c -- watches the nodes, and the application's progress. */
#include "broker/lab/lab_internal.h"

#include <poll.h>
#include <unistd.h>

#include "broker/os/interrupt.h"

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
    lab->is_interrupted |=
        interrupt_is_pending() || (lab->o->ends_with_stdin && has_stdin_closed());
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

static bool is_output_whole(struct lab *lab, const struct verdict_options *v)
{
    json_t *check = verdict_run(lab_admin(lab, LAB_REQUEST_MS), v, lab->timeline, true, NULL);
    const json_t *lost = json_object_get(json_object_get(check, "counts"), "lost");
    bool is_whole = json_is_integer(lost) && json_integer_value(lost) == 0;

    json_decref(check);
    return is_whole;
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
    if (!is_finished && lab->probed_ms > MAX(active_ms, p->committed_ms))
        return false;
    lab->probed_ms = now_ms;
    return is_output_whole(lab, v);
}
