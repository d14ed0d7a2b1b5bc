/* broker/network/conn_turns.c -- shares a busy worker's time between its connections (C5).
 *
 * Once a turn is long, three kinds of step wait for a later turn: starting a request, reading a
 * large frame and sending a large output. The waiting connections are in a fair queue, by the
 * expected cost of their step. So a small Produce does not wait behind a burst of large responses.
 */
#include "broker/network/conn_internal.h"

#include "broker/context/node_context.h"

/* A step of at most this size costs little more than its system call, and does not wait. */
#define SMALL_BYTES ((size_t)16 * 1024)
/* Streams end a call after about this much, and moving a byte takes about a nanosecond. */
#define STEP_BYTES_MAX ((size_t)2 << 20)

void conn_postpone(struct conn *c, uint64_t cost_ns)
{
    struct worker *w = c->worker;

    if (conn_is_postponed(c))
        return;
    fair_queue_push(&w->postponed, &c->postponed_node, cost_ns);
    worker_run_postponed_soon(w);
}

/* A follower never waits, because producers wait for it and the number of followers is bounded. */
static bool postpones(struct conn *c, uint64_t cost_ns)
{
    if (c->is_follower || !worker_turn_is_long(c->worker))
        return false;
    conn_postpone(c, cost_ns);
    return true;
}

static bool has_large_output(const struct conn *c)
{
    return !c->blocked && c->out.bytes_total > SMALL_BYTES;
}

bool conn_postpones_start(struct conn *c)
{
    return postpones(c, c->start_cost_ns);
}

bool conn_postpones_read(struct conn *c)
{
    size_t rest = c->frame != NULL ? c->frame->len - c->frame_have : 0;

    if (rest <= SMALL_BYTES || !postpones(c, MIN(rest, STEP_BYTES_MAX)))
        return false;
    c->read_is_postponed = true;
    return true;
}

bool conn_postpones_send(struct conn *c)
{
    return has_large_output(c) && postpones(c, MIN(c->out.bytes_total, STEP_BYTES_MAX));
}

static void serve(struct conn *c)
{
    struct env *env = c->worker->node->env;

    if (has_large_output(c) && !conn_flush(c))
        return;
    if (c->read_is_postponed) {
        c->read_is_postponed = false;
        conn_receive(c);
        return;
    }

    uint64_t began_ns = env_now_ns(env);

    conn_pump(c, true);
    /* The estimate rises slowly, because the kernel may have run other threads meanwhile. */
    c->start_cost_ns =
        MIN(env_now_ns(env) - began_ns, 2 * MAX(c->start_cost_ns, FAIR_QUEUE_COST_MIN_NS));
}

void conn_run_postponed(struct worker *w)
{
    struct heap_node *n;

    while ((n = fair_queue_pop(&w->postponed)) != NULL) {
        serve(CONTAINER_OF(n, struct conn, postponed_node));
        if (worker_turn_is_long(w))
            break;
    }
    if (fair_queue_count(&w->postponed) > 0)
        worker_run_postponed_soon(w);
}
