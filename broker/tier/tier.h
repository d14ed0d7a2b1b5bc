/* broker/tier/tier.h -- the parts of tiered storage on one node.
 *
 * docs/internals/tiered-storage.md explains the design, and has the invariants.
 *
 * Thread: the meta thread. Any thread may read the fields, and the pointers do not change.
 */
#ifndef FLUXMQ_BROKER_TIER_H
#define FLUXMQ_BROKER_TIER_H

#include "broker/context/node_context.h"
#include "broker/tier/tier_bucket.h"

struct tier {
    struct tier_bucket *bucket;
    struct tier_keeper *keeper;
    atomic_int admin_jobs; /* of the calls of `fluxmq tier`; all workers change it */
    struct tier_reader *reader;
    struct message reader_over, *over; /* of tier_end() */
};

/* It owns the store from then on, and contacts nothing. The workers and the meta loop exist. */
struct tier *tier_new(struct node *n, struct object_store *store, const char *prefix);
/* These five accept NULL. */
void tier_start(struct tier *t);
void tier_on_delta(struct tier *t, const struct image_delta *delta);
/* Makes all running and later requests fail with S3_CANCELLED. It is the first step of a stop. */
void tier_cancel(struct tier *t);
/* Call it after tier_cancel(), once the workers have no request. It runs `over` on the meta thread
 * when no job and no proposal is left, which may be before it returns. */
void tier_end(struct tier *t, struct message *over);
void tier_free(struct tier *t);

#endif
