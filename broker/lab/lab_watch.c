/* broker/lab/lab_watch.c -- watches the nodes and the wire. */
#include "broker/lab/lab_internal.h"

#include <poll.h>
#include <unistd.h>

#include "broker/os/interrupt.h"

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
    lab->members = w->traffic.members;
    lab->groups = w->traffic.groups;
    lab->transactional_ids = w->traffic.transactional_ids;
    lab->progress.output_ms = MAX(lab->progress.output_ms, lab->changed_ms);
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

bool lab_tend(struct lab *lab)
{
    if (!lab_tick(lab))
        return false;
    if (lab->nodes.relay == NULL)
        return true;
    lab_tend_faults(lab);
    lab_observe(lab);
    lab_app_tend(lab);
    pace_observe(&lab->pace, &lab->progress, lab_app_state(lab).starting_ms, lab->disturbed_ms,
                 clock_now_ms());
    return true;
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
