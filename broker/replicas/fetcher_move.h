/* broker/replicas/fetcher_move.h -- moves a follower's fetcher between workers, with its
 * connection.
 *
 * The fetcher is a movable of broker/network/worker_load.h. It leaves when it has no append, no
 * truncation and no order under way. Its Fetch stays outstanding, and the response waits in the
 * socket. Orders that are given meanwhile follow the fetcher, so they keep their order.
 *
 * Thread: the fetcher's loop, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_FETCHER_MOVE_H
#define FLUXMQ_BROKER_FETCHER_MOVE_H

#include "broker/network/worker_load.h"

struct peer_fetch;

struct fetcher_move {
    struct peer_fetch *fetch;
    struct worker *worker; /* NULL: it never moves */
    struct movable movable;
    struct message step;
    bool is_posted, is_closed;
    _Atomic int orders; /* that are posted and have not ended */
    struct mutex lock;
    struct loop *loop GUARDED_BY(lock); /* NULL while it moves */
    struct list held GUARDED_BY(lock);  /* the orders since then */
};

/* These two may be called on any thread. `w` may be NULL, and otherwise `loop` is its loop. */
void fetcher_move_init(struct fetcher_move *m, struct peer_fetch *f, struct loop *loop,
                       struct worker *w);
void fetcher_move_deinit(struct fetcher_move *m);

/* Runs `order` on the fetcher's loop. It must end with fetcher_move_end_order(). Any thread. */
void fetcher_move_post(struct fetcher_move *m, struct message *order);
void fetcher_move_end_order(struct fetcher_move *m);
void fetcher_move_count(struct fetcher_move *m, uint64_t work);
/* Something has ended, so the fetcher may now be able to leave. */
void fetcher_move_on_progress(struct fetcher_move *m);
void fetcher_move_close(struct fetcher_move *m);

#endif
