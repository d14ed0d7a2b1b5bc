#include "broker/replicas/fetcher_move.h"

#include "broker/network/worker.h"
#include "broker/replicas/peer_fetch.h"

/* ---- orders ---- */

void fetcher_move_post(struct fetcher_move *m, struct message *order)
{
    mutex_lock(&m->lock);
    atomic_fetch_add(&m->orders, 1);
    if (m->loop != NULL)
        loop_post(m->loop, order);
    else
        list_push_back(&m->held, &order->node);
    mutex_unlock(&m->lock);
}

void fetcher_move_end_order(struct fetcher_move *m)
{
    atomic_fetch_sub(&m->orders, 1);
}

/* Returns false if an order is on its way to the present loop. */
static bool hold_orders(struct fetcher_move *m)
{
    mutex_lock(&m->lock);

    bool has_none = atomic_load(&m->orders) == 0;

    if (has_none)
        m->loop = NULL;
    mutex_unlock(&m->lock);
    return has_none;
}

static void release_orders(struct fetcher_move *m)
{
    mutex_lock(&m->lock);
    m->loop = m->worker->loop;
    for (struct list_node *n; (n = list_pop_front(&m->held)) != NULL;)
        loop_post(m->loop, list_entry(n, struct message, node));
    mutex_unlock(&m->lock);
}

/* ---- the steps of a move, as in broker/network/conn_move.c ---- */

static void enter(struct fetcher_move *m, struct worker *w)
{
    m->worker = w;
    m->is_posted = false;
    movable_stay(&m->movable, loop_now_ns(w->loop));
    release_orders(m);
    peer_fetch_resume(m->fetch, w);
}

static void on_arrival(struct message *step)
{
    struct fetcher_move *m = CONTAINER_OF(step, struct fetcher_move, step);

    counter_add(&m->movable.destination->metrics.connections_moved, 1);
    enter(m, m->movable.destination);
}

static void on_stream_quiet(struct message *step)
{
    struct fetcher_move *m = CONTAINER_OF(step, struct fetcher_move, step);

    if (!peer_fetch_detach(m->fetch, m->worker->options.moves.detach)) {
        enter(m, m->worker);
        return;
    }
    step->run = on_arrival;
    loop_post(m->movable.destination->loop, step);
}

static void try_to_leave(struct message *step)
{
    struct fetcher_move *m = CONTAINER_OF(step, struct fetcher_move, step);

    if (m->is_closed || !peer_fetch_may_pause(m->fetch) || !hold_orders(m)) {
        m->is_posted = false;
        return;
    }
    peer_fetch_pause(m->fetch);
    movable_unlist(&m->movable);
    step->run = on_stream_quiet;
    loop_post(m->worker->loop, step);
}

static void try_soon(struct fetcher_move *m)
{
    if (m->is_posted)
        return;
    m->is_posted = true;
    m->step.run = try_to_leave;
    loop_post(m->worker->loop, &m->step);
}

/* A fetcher that cannot leave delays nothing. It gives up only when it has become idle. */
static void on_review(struct movable *movable, UNUSED bool is_new)
{
    struct fetcher_move *m = CONTAINER_OF(movable, struct fetcher_move, movable);

    if (movable->recent_work >= WORKER_LOAD_REQUEST_WORK / 4)
        try_soon(m);
    else if (!m->is_posted)
        movable_stay(movable, loop_now_ns(m->worker->loop));
}

void fetcher_move_count(struct fetcher_move *m, uint64_t work)
{
    if (m->worker != NULL)
        movable_count(&m->movable, &m->worker->load, work);
}

void fetcher_move_on_progress(struct fetcher_move *m)
{
    if (m->movable.destination != NULL)
        try_soon(m);
}

/* ---- lifecycle ---- */

void fetcher_move_init(struct fetcher_move *m, struct peer_fetch *f, struct loop *loop,
                       struct worker *w) NO_LOCK_CHECK
{
    *m = (struct fetcher_move){
        .fetch = f, .worker = w, .movable.on_review = on_review, .loop = loop};
    mutex_init(&m->lock, loop->env);
    list_init(&m->held);
}

void fetcher_move_close(struct fetcher_move *m)
{
    m->is_closed = true;
    movable_unlist(&m->movable);
}

void fetcher_move_deinit(struct fetcher_move *m)
{
    mutex_deinit(&m->lock);
}
