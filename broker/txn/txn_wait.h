/* broker/txn/txn_wait.h -- requests that wait until the transaction table meets a condition.
 *
 * Thread: the worker's, except for txn_waits_wake().
 */
#ifndef FLUXMQ_BROKER_TXN_WAIT_H
#define FLUXMQ_BROKER_TXN_WAIT_H

#include <stdatomic.h>

#include "protocol/base/env.h"
#include "protocol/base/list.h"
#include "raft-meta/image/txn_table.h"

struct worker;

/* Of one worker. */
struct txn_waits {
    struct worker *worker;
    struct list waiting;
    struct message wake;
    bool is_watching;       /* `wants_wake` is set, or `wake` is on its way */
    atomic_bool wants_wake; /* the next change of the table posts `wake` */
    bool closed;
};

struct txn_wait {
    bool (*is_met)(struct txn_wait *w, const struct txn_table *t);
    /* ERR_NONE, or ERR_CONCURRENT_TRANSACTIONS if the time is over or the node stops. */
    void (*done)(struct txn_wait *w, enum err e);
    struct list_node node;
    struct loop_timer timer;
};

void txn_waits_init(struct txn_waits *waits, struct worker *w);
/* Ends all waits, and every later one at once. */
void txn_waits_close(struct txn_waits *waits);
/* Call it after an image with another table has been published. Any thread. */
void txn_waits_wake(struct txn_waits *waits);

/* If the condition is met already, `done` runs before this returns. */
void txn_wait_start(struct txn_waits *waits, struct txn_wait *w, int32_t timeout_ms);

#endif
