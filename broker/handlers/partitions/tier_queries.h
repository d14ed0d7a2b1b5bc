/* broker/handlers/partitions/tier_queries.h -- asks the bucket about the partitions of a request,
 * a few at a time.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_TIER_QUERIES_H
#define FLUXMQ_BROKER_TIER_QUERIES_H

#include "broker/network/request.h"
#include "broker/tier/tier_query.h"

#define TIER_QUERIES_MAX 64

struct tier_queries_slot;

/* It lives in the request's arena, and `handler_state` begins with it. */
struct tier_queries {
    int32_t count;
    uint64_t deadline_ns;
    /* Fills the question about item `i`, or returns false if there is none. It may lower the
     * query's deadline. */
    bool (*prepare)(struct request *r, int32_t i, struct tier_query *q);
    void (*take)(struct request *r, int32_t i, const struct tier_query *q);
    void (*done)(struct request *r);

    /* The rest starts as zeros. */
    struct tier_queries_slot *slots;
    int32_t next, running;
    bool is_posted;
};

/* If the client goes away, the deadline passes at once. */
void tier_queries_run(struct request *r);
/* When the bucket must have responded. `timeout_ms` is the request's own limit, or 0. */
uint64_t tier_queries_deadline_ns(const struct request *r, int32_t timeout_ms);

#endif
