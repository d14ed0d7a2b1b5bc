#include "broker/network/worker_load.h"

#include "broker/config/config_workers.h"
#include "broker/context/node_context.h"
#include "broker/network/worker.h"
#include "protocol/base/elapsed.h"

/* Each review replaces one part in so many of a smoothed value. */
#define SMOOTHING 4
/* Below this load, the worker's tick is often enough for reviews. */
#define QUIET_LOAD (LOAD_CORE / 500)
#define STALL_NS   UINT64_C(100000000)
/* A movable leaves the list about three seconds after its last request. */
#define RECENT_WORK_MIN (WORKER_LOAD_REQUEST_WORK / 32)

static void view_workers(const struct node *n, struct conn_placement_worker *out)
{
    uint64_t now_ns = env_now_ns(n->env);

    for (int i = 0; i < n->worker_count; i++) {
        const struct worker *w = n->workers[i];
        uint64_t began_ns = loop_turn_began_ns(w->loop);

        out[i] = (struct conn_placement_worker){
            .load = atomic_load(&w->load.load),
            .connections = atomic_load(&w->conn_count),
            .is_stalled = began_ns != 0 && elapsed_ns(now_ns, began_ns) >= STALL_NS};
    }
}

struct worker *worker_load_place(const struct node *n)
{
    struct conn_placement_worker view[WORKERS_MAX];

    view_workers(n, view);
    return n->workers[conn_placement_of_new(view, n->worker_count)];
}

/* ---- measuring ---- */

/* It adds a difference, because other workers may credit load meanwhile. */
static void smooth(_Atomic int64_t *load, uint64_t used_us, uint64_t period_us)
{
    int64_t measured = (int64_t)(MIN(used_us, period_us) * LOAD_CORE / period_us);

    atomic_fetch_add(load, (measured - atomic_load(load)) / SMOOTHING);
}

/* The thread that takes over after a blocked append has new clocks. */
static uint64_t advance(uint64_t *clock_ns, uint64_t now_ns)
{
    uint64_t passed_ns = now_ns >= *clock_ns ? now_ns - *clock_ns : now_ns;

    *clock_ns = now_ns;
    return passed_ns;
}

static uint64_t take_used_ns(struct worker *w)
{
    struct worker_load *l = &w->load;
    const struct move_options *o = &w->options.moves;
    uint64_t cpu_ns = advance(&l->cpu_ns, o->cpu_ns(w->node->env));
    uint64_t busy_ns = advance(&l->busy_ns, counter_get(&w->metrics.turns.sum_us) * 1000);

    if (busy_ns <= cpu_ns || o->delay_ns == NULL) {
        /* An older reading only makes the next delay seem longer, which adds no load. */
        return cpu_ns;
    }

    uint64_t delay_ns = o->delay_ns();

    if (delay_ns == 0)
        return cpu_ns;
    return MAX(cpu_ns, elapsed_ns(busy_ns, advance(&l->delay_ns, delay_ns)));
}

static void measure(struct worker *w, uint64_t now_ns)
{
    struct worker_load *l = &w->load;
    uint64_t period_us = elapsed_ns(now_ns, l->reviewed_ns) / 1000 + 1;

    smooth(&l->load, take_used_ns(w) / 1000, period_us);
    smooth(&l->wait_load, l->waits * LOAD_OF_WAIT_US, period_us);
    atomic_store(&l->lacks_memory, l->was_starved || !list_empty(&w->starved));
    l->waits = 0;
    l->was_starved = false;
    l->reviewed_ns = now_ns;
}

static void update_width(struct worker *w, uint64_t now_ns)
{
    const struct node *n = w->node;
    struct conn_placement_totals t = {0};
    int before = w->load.placement.width;

    for (int i = 0; i < n->worker_count; i++) {
        const struct worker_load *l = &n->workers[i]->load;

        t.load += atomic_load(&l->load);
        t.wait_load += atomic_load(&l->wait_load);
        t.lacks_memory = t.lacks_memory || atomic_load(&l->lacks_memory);
    }
    atomic_store(&w->load.width, conn_placement_update(&w->load.placement, &t, now_ns));
    if (w->load.placement.width != before)
        log_debug(n->logger, "conn", "busy connections now use %d of %d workers, at %.2f cores",
                  w->load.placement.width, n->worker_count, (double)t.load / LOAD_CORE);
}

/* Returns the recent work of all movables. */
static uint64_t update_recent_work(struct worker_load *l)
{
    uint64_t total = 0;

    list_for_each_safe (n, &l->active) {
        struct movable *m = list_entry(n, struct movable, node);

        m->recent_work += m->work - m->recent_work / SMOOTHING;
        if (m->destination != NULL)
            continue; /* its load has been credited to the destination */
        if (m->recent_work < RECENT_WORK_MIN)
            list_remove(n);
        else
            total += m->recent_work;
    }
    return total;
}

/* ---- moving ---- */

static void send_to(struct worker *w, struct movable *m, struct conn_placement_worker *view, int to,
                    int64_t load)
{
    m->destination = w->node->workers[to];
    view[w->index].load -= load;
    view[to].load += load;
    atomic_fetch_sub(&w->load.load, load);
    atomic_fetch_add(&m->destination->load.load, load);
    m->on_review(m, true);
}

/* Returns whether a movable has a destination. */
static bool place_movables(struct worker *w, int width, uint64_t now_ns)
{
    struct conn_placement_worker view[WORKERS_MAX];
    uint64_t total_work = update_recent_work(&w->load);
    bool is_moving = false;
    int moves = 0;

    view_workers(w->node, view);

    double load_of_work = (double)MAX(view[w->index].load, INT64_C(0)) / (double)(total_work + 1);

    list_for_each (n, &w->load.active) {
        struct movable *m = list_entry(n, struct movable, node);

        if (m->destination != NULL) {
            m->on_review(m, false);
        } else if (m->work > 0 && !m->is_pinned && now_ns >= m->stays_until_ns &&
                   moves < WORKER_LOAD_MOVES_MAX) {
            int64_t load = (int64_t)((double)m->recent_work * load_of_work);
            int to = conn_placement_of_busy(view, width, w->index, load);

            if (to != w->index) {
                send_to(w, m, view, to, load);
                moves++;
            }
        }
        m->work = 0;
        is_moving = is_moving || m->destination != NULL;
    }
    return is_moving;
}

static void review(struct loop_timer *t)
{
    struct worker *w = CONTAINER_OF(t, struct worker, load.timer);
    uint64_t now_ns = env_now_ns(w->node->env);

    measure(w, now_ns);
    if (w->index == 0)
        update_width(w, now_ns);

    int width = atomic_load(&w->node->workers[0]->load.width);

    if (place_movables(w, width, now_ns) || atomic_load(&w->load.load) >= QUIET_LOAD ||
        (w->index == 0 && width > 0))
        loop_timer_set(t, now_ns + WORKER_LOAD_REVIEW_NS);
}

/* ---- lifecycle ---- */

static void on_start(struct message *m)
{
    struct worker *w = CONTAINER_OF(m, struct worker, load.start);
    struct worker_load *l = &w->load;

    conn_placement_init(&l->placement, w->node->worker_count, w->options.moves.cores);
    loop_timer_init(&l->timer, w->loop, review);
    (void)take_used_ns(w);
    l->reviewed_ns = env_now_ns(w->node->env);
}

void worker_load_init(struct worker *w)
{
    list_init(&w->load.active);
    w->load.start.run = on_start;
}

void worker_load_start(struct worker *w)
{
    if (w->options.moves.detach != NULL && w->node->worker_count > 1)
        loop_post(w->loop, &w->load.start);
}

void worker_load_tick(struct worker *w)
{
    if (w->load.reviewed_ns != 0 && !loop_timer_is_set(&w->load.timer))
        review(&w->load.timer);
}

void worker_load_stop(struct worker *w)
{
    if (w->load.reviewed_ns != 0)
        loop_timer_stop(&w->load.timer);
    w->load.reviewed_ns = 0;
}
