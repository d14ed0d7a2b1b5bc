/* broker/handlers/partitions/waiter.h -- a request that waits for replicas: register, then check
 * again.
 *
 * The purgatory is a wait list in each replica (replica_wait) plus a timer on the request's
 * worker; this ties the two to one request. Replicas wake from any thread; several wake-ups that
 * come together are one message to the worker, and the request ends only when none is under way.
 *
 * Thread: the request's worker, but for what happens inside a wake-up.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_WAITER_H
#define FLUXMQ_BROKER_HANDLERS_WAITER_H

#include <stdatomic.h>

#include "broker/network/request.h"
#include "replication/replica_manager.h"

struct waiter;

/* One partition that is waited for. */
struct waiter_entry {
    struct replica_wait wait;
    struct replica *replica; /* borrowed: the handler's arena holds it */
    struct waiter *waiter;
    _Atomic bool woken; /* since it was last watched */
    bool watched;
};

struct waiter {
    struct request *request;
    struct waiter_entry *entries;
    int32_t count;
    void (*check)(struct request *r);  /* something has moved */
    void (*expire)(struct request *r); /* the deadline has passed */
    void (*after)(struct request *r);  /* what follows waiter_stop() */
    _Atomic bool posted;               /* a message is on its way to the worker */
    uint64_t began_ns;
    /* waiter_stop() adds the wait to this time of the request, which is `waited_ns` unless the
     * handler changes it. If it is NULL, the wait counts as this node's own time. */
    uint64_t *counts_as;
};

/* Memory from the request's arena; false when its budget is used up. */
MUST_USE bool waiter_init(struct waiter *w, struct request *r, int32_t count,
                          void (*check)(struct request *r), void (*expire)(struct request *r));
/* From now on `check` runs when entry i's replica has reached `offset` (replica_wait) or has
 * changed. Having registered, the caller looks again: it may have been so already. He need not
 * where replica_moves(), which is returned, is still what it was when he looked. */
uint64_t waiter_watch(struct waiter *w, int32_t i, struct replica *replica, int64_t offset);
/* The same for what `how` says, but for wake(). */
uint64_t waiter_watch_for(struct waiter *w, int32_t i, struct replica *replica,
                          const struct replica_wait *how);
/* Whether entry i was woken (or never watched); clears it. */
bool waiter_take_woken(struct waiter *w, int32_t i);
void waiter_unwatch(struct waiter *w, int32_t i);
/* Runs `check` in another turn of the worker. */
void waiter_check_later(struct waiter *w);
void waiter_set_deadline(struct waiter *w, uint64_t deadline_ns);
/* Unregisters everything, stops the timer, and runs `after`: now, or when the message that is on
 * its way has come. */
void waiter_stop(struct waiter *w, void (*after)(struct request *r));

/* The waiter of a request: handler_state begins with it. */
static inline struct waiter *waiter_of(struct request *r)
{
    return r->handler_state;
}

#endif
