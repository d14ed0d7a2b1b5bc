/* broker/network/worker_load.h -- measures a worker's load, and moves work as conn_placement.h
 * decides.
 *
 * A *movable* is a connection or a follower's fetcher. In a *review*, four times a second while it
 * is busy, a worker reads its CPU time and divides it among its movables by the work that they have
 * counted. It then gives destinations to some of them. Each movable leaves when it can.
 *
 * A worker can also be held up by page faults and writes that wait for the disk. So if its turns,
 * less its waits for a core, have taken longer than its CPU time, that time is its load.
 *
 * Workers publish their loads in atomics, and worker 0 also the width. So a review takes no lock,
 * and waits for no other worker. The load of a movable is credited to its destination at once,
 * which keeps several workers from choosing the same one.
 *
 * Thread: the worker's, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_WORKER_LOAD_H
#define FLUXMQ_BROKER_WORKER_LOAD_H

#include "broker/network/conn_placement.h"
#include "protocol/base/env.h"
#include "protocol/base/stream_layer.h"

#define WORKER_LOAD_REVIEW_NS UINT64_C(250000000)
/* For so long a movable stays after it has arrived, or has given up a move. */
#define WORKER_LOAD_STAY_NS   UINT64_C(1000000000)
#define WORKER_LOAD_MOVES_MAX 1024 /* of one review */
/* Work is counted in bytes. A request costs about as much CPU time as this many. */
#define WORKER_LOAD_REQUEST_WORK 16384

struct node;
struct worker;

struct move_options {
    stream_detach_fn *detach;            /* NULL: nothing moves */
    uint64_t (*cpu_ns)(struct env *env); /* of the calling thread */
    int cores;                           /* that the process may use */
    /* For how long the calling thread has waited for a core, or 0 if unknown. It may be NULL. */
    uint64_t (*delay_ns)(void);
};

struct movable {
    struct list_node node; /* in its worker's `active` while it has worked lately */
    uint64_t work;         /* since the last review */
    uint64_t recent_work;  /* a decaying sum */
    uint64_t stays_until_ns;
    struct worker *destination; /* NULL: it stays */
    bool is_pinned;
    /* Each review calls it while there is a destination. `is_new` holds for the first call. It must
     * not leave or end inside the call. */
    void (*on_review)(struct movable *m, bool is_new);
};

struct worker_load {
    struct list active;
    uint64_t waits;   /* requests that have waited for replicas or records since the last review */
    bool was_starved; /* since then, a connection has waited for the worker's share of memory */
    uint64_t cpu_ns, busy_ns, delay_ns; /* at the last review */
    uint64_t reviewed_ns;               /* 0: nothing moves */
    struct loop_timer timer;
    struct message start;
    struct conn_placement placement; /* only worker 0 uses it, and `width` */
    _Atomic int width;
    _Atomic int64_t load, wait_load;
    atomic_bool lacks_memory;
    _Atomic int departures; /* connections that have left, and have not arrived yet */
};

/* Before the worker's loop exists. */
void worker_load_init(struct worker *w);
/* Begins the reviews. Call it when all workers exist, from any thread. */
void worker_load_start(struct worker *w);
/* Once a second. */
void worker_load_tick(struct worker *w);
void worker_load_stop(struct worker *w);
/* The worker for a new connection (WP1). Any thread. */
struct worker *worker_load_place(const struct node *n);

static inline void movable_count(struct movable *m, struct worker_load *l, uint64_t work)
{
    m->work += work;
    if (!list_linked(&m->node))
        list_push_back(&l->active, &m->node);
}

/* It has arrived, or gives up its destination. */
static inline void movable_stay(struct movable *m, uint64_t now_ns)
{
    m->destination = NULL;
    m->stays_until_ns = now_ns + WORKER_LOAD_STAY_NS;
}

/* It leaves its worker, or ends. */
static inline void movable_unlist(struct movable *m)
{
    if (list_linked(&m->node))
        list_remove(&m->node);
}

#endif
