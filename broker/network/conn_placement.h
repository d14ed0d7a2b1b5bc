/* broker/network/conn_placement.h -- decides which worker serves a connection. It is a core.
 *
 * If a request waits for another connection, as a Fetch waits for a Produce, a second worker costs
 * a wake-up for each such wait. So the busy connections are kept on the first few workers. Their
 * number is the *width*. A *load* is CPU time, in microseconds for each second.
 *
 * Rules
 *  WP1  A new connection goes to the worker with the fewest, among those that are neither stalled
 *       nor busier than both LOAD_LIGHT and the mean.
 *  WP2  Up to a node's load of LOAD_LIGHT, the width is 1. Above that it is in proportion to
 *       the load, and a load of a quarter of the cores gets all workers.
 *  WP3  The width is all workers if hardly any request waits, because packing then saves nothing.
 *       So it is if a worker lacks memory for requests, because each has its own share.
 *  WP4  The width grows at once. It shrinks only if a load that is a third higher would have
 *       fitted for some seconds. That time doubles if the width had to grow again soon.
 *  WP5  A busy connection outside the width moves to the least loaded worker inside it. One inside
 *       moves there only if that clearly evens out the two workers.
 *  WP6  On an idle node, nothing moves and the width stays.
 */
#ifndef FLUXMQ_BROKER_CONN_PLACEMENT_H
#define FLUXMQ_BROKER_CONN_PLACEMENT_H

#include <stdbool.h>
#include <stdint.h>

#define LOAD_CORE  INT64_C(1000000) /* the load that fills one core */
#define LOAD_LIGHT (LOAD_CORE * 2 / 5)
#define LOAD_IDLE  (LOAD_CORE / 100)
/* About the CPU time of waking another worker. */
#define LOAD_OF_WAIT_US 20

#define CONN_PLACEMENT_PATIENCE_NS_MIN UINT64_C(3000000000)
#define CONN_PLACEMENT_PATIENCE_NS_MAX UINT64_C(96000000000)

struct conn_placement {
    int workers, cores, width;
    uint64_t patience_ns;
    uint64_t too_wide_since_ns; /* 0: the load needs the width */
    uint64_t shrunk_ns;         /* 0: the last change was no shrinking */
};

/* The sums over all workers. */
struct conn_placement_totals {
    int64_t load;
    int64_t wait_load; /* LOAD_OF_WAIT_US for each request that has waited */
    bool lacks_memory;
};

struct conn_placement_worker {
    int64_t load;
    int connections;
    bool is_stalled; /* its current turn has taken long */
};

/* `cores` is how many the process may use. */
void conn_placement_init(struct conn_placement *p, int workers, int cores);
/* Returns the width, or 0 if the node is idle. */
int conn_placement_update(struct conn_placement *p, const struct conn_placement_totals *t,
                          uint64_t now_ns);

/* Returns the index of the worker for a new connection. */
int conn_placement_of_new(const struct conn_placement_worker *workers, int count);
/* Returns the index of the worker for a busy connection that causes `load` on the worker `from`. */
int conn_placement_of_busy(const struct conn_placement_worker *workers, int width, int from,
                           int64_t load);

#endif
