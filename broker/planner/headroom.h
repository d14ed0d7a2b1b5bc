/* broker/planner/headroom.h -- which replicas a node's disks have space for, during a plan.
 *
 * HR1  Space that a move will free is never given away, so any subset of a plan's moves fits.
 * HR2  A move that only evens out cannot reverse one that has relieved a disk.
 *
 * A *share* is a fraction of the node's capacity.
 *
 * Pure. Ownership: borrows the node.
 */
#ifndef FLUXMQ_BROKER_PLANNER_HEADROOM_H
#define FLUXMQ_BROKER_PLANNER_HEADROOM_H

#include "broker/planner/layout.h"

struct headroom {
    const struct layout_node *node;
    int64_t horizon_seconds;
    /* These include the moves that are running. */
    int64_t arriving_bytes, arriving_rate, leaving_bytes;
};

/* The share that is free when all moves have ended. It is 1 if the space is unknown. */
double headroom_share(const struct headroom *h);
/* How many more bytes must leave so that the disks are not about to fill, or 0. */
int64_t headroom_shortfall_bytes(const struct headroom *h);

/* These return the size of the largest replica that the node can take. A negative result means that
 * it can take none. */
int64_t headroom_at_most(const struct headroom *h);
/* It leaves a margin, and space for the writes of its replicas and for `write_rate` more. */
int64_t headroom_safely(const struct headroom *h, int64_t write_rate);
/* It leaves so much that no write rate makes the node need relief. */
int64_t headroom_amply(const struct headroom *h);
int64_t headroom_for_relief(const struct headroom *h, const struct headroom *from);
int64_t headroom_for_evening(const struct headroom *h, const struct headroom *from);

#endif
