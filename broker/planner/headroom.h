/* broker/planner/headroom.h -- which replicas a node's disks have space for, during a plan.
 *
 * The node's account (protocol/base/space_account.h) describes its disks now. This file adds the
 * moves that are running or planned, and the growth of the logs.
 *
 * HR1  Space that a move will free is never given away, so any subset of a plan's moves fits.
 * HR2  A move that only evens out cannot reverse one that has relieved a disk.
 * HR3  If the controller moves a replica for relief or for balance, the target keeps at least the
 *      shortest runway that any broker had. So the move brings no full disk and no eviction nearer.
 * HR4  If the controller adds a replica, or restores a lost one or the spread over racks, all
 *      replicas of the target can still grow by a third. A partition below its min ISR is the
 *      exception.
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
    /* Of the replicas that the node has or gets. A planned move does not lower them (HR1). */
    int64_t held_bytes, growth_rate;
};

/* How much growth a node's disks can take. Nothing says how the logs will grow, so there are two
 * estimates, and a move must satisfy both. */
struct runway {
    double seconds; /* if each log keeps its present rate of growth */
    double growth;  /* if all logs grow by the same fraction of their size */
};

/* A longer runway counts as this one, because so far ahead no estimate holds. */
#define RUNWAY_LONGEST   ((struct runway){.seconds = 86400, .growth = 4})
#define RUNWAY_OF_REPAIR ((struct runway){.growth = 1.0 / 3}) /* HR4 */

/* What a disk is relieved for. Each need is more pressing than the one before it. */
enum headroom_need {
    NEED_TO_KEEP_LAST_COPIES,
    NEED_TO_TAKE_WRITES, /* last copies count as free, because clients can write there */
    NEED_TO_TAKE_GROWTH, /* also, the writes to logs that retention keeps small do not count */
};

/* These three describe the disks when all moves have ended. */

/* The share that is free or disposable. It is 1 if the space is unknown. */
double headroom_share(const struct headroom *h);
/* How many more bytes must leave for that need, or 0. */
int64_t headroom_shortfall_bytes(const struct headroom *h, enum headroom_need need);
/* The shorter of `limit` and the node's runway until it is full, by each estimate. */
struct runway headroom_runway(const struct headroom *h, struct runway limit);

/* The others return the size of the largest replica that the node can take without evicting a last
 * copy (SA1). A negative result means that it can take none. `p` gives that replica's rates. */

int64_t headroom_at_most(const struct headroom *h);
/* It leaves a margin, and some space for writes. */
int64_t headroom_safely(const struct headroom *h, const struct layout_partition *p);
/* The node needs no relief afterwards (SA2), and keeps this runway. */
int64_t headroom_for_runway(const struct headroom *h, const struct layout_partition *p,
                            struct runway least);
/* It leaves so much that no write rate makes the node need relief. */
int64_t headroom_amply(const struct headroom *h);
int64_t headroom_for_relief(const struct headroom *h, const struct headroom *from);
int64_t headroom_for_evening(const struct headroom *h, const struct headroom *from);

/* The bytes that the controller's moves may still bring to one file system. A running move gets a
 * margin more, so that a move that was cancelled for space does not begin again at once. */
int64_t headroom_of_disk(const struct space_account *disk, bool is_under_min_isr, bool is_running);

#endif
