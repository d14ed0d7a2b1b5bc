/* broker/lab/feeder.h -- writes the input on its own thread, because a fault may block it.
 *
 * Thread: the main thread.
 */
#ifndef FLUXMQ_BROKER_LAB_FEEDER_H
#define FLUXMQ_BROKER_LAB_FEEDER_H

#include "broker/lab/feed.h"

struct feeder;

struct feeder_state {
    int64_t remaining; /* records that have not been acknowledged */
    bool is_busy, has_failed;
    bool is_aborting;  /* feeder_abort() or feeder_spoil() has not ended */
    int32_t aborted;   /* the result of the last feed_abort() or feed_spoil() */
    const char *topic; /* to which that has written */
    struct errmsg why;
};

/* It borrows `feed`. */
struct feeder *feeder_new(struct feed *feed, const struct node_addresses *nodes);
/* It interrupts the process's waits (os/interrupt.h), so call it when the lab ends. */
void feeder_free(struct feeder *f);

/* These return at once. */
void feeder_write(struct feeder *f, int64_t count);
/* Call neither of these two while `is_aborting`. */
void feeder_abort(struct feeder *f);
void feeder_spoil(struct feeder *f);
struct feeder_state feeder_state(struct feeder *f);

#endif
