/* broker/replicas/handover.h -- lets a live leader finish its work before another one leads (R30).
 *
 * The image moves a leadership in one step. The successor may lack acknowledged records then. And a
 * Produce that waits would fail although its batch stays, so that a producer without idempotence
 * would write it twice. So the old leader, its ISR and the successor put off that step:
 *
 *  1. The old leader refuses appends, and goes on serving Fetch requests in its old epoch.
 *  2. When the successor has the whole log, and no Produce needs to wait, the old leader resigns.
 *  3. The next Fetch of each of the others is refused, and they take the step.
 *
 * To the other nodes, this looks like an image that arrives late, so it is always safe.
 *
 * Thread: the job of transitions.h, which waits with the delta for at most HANDOVER_NS.
 */
#ifndef FLUXMQ_BROKER_HANDOVER_H
#define FLUXMQ_BROKER_HANDOVER_H

#include "broker/context/node_context.h"
#include "replication/replica_manager.h"

#define HANDOVER_NS UINT64_C(2000000000)

/* One partition in the images before and after a delta. */
struct leader_change {
    const struct image *before, *after;
    const struct partition_image *old, *new;
};

/* Whether the leadership moves, and the old leader is still able to serve its log. Any thread. */
bool handover_is_planned(const struct leader_change *c);

/* This node's open handovers of one delta. It begins zeroed. */
struct handovers {
    struct handover *v;
    size_t count;
};

/* Adds the partitions of the topic that this node leads, follows or takes over in that way. */
void handovers_add_topic(struct handovers *h, const struct node *n, const struct image *before,
                         const struct image *after, const struct uuid *topic_id);
/* Removes those that are complete, and calls `resign` for each of them that this node has led.
 * Returns true if none is left. */
bool handovers_advance(struct handovers *h, const struct image *after,
                       void (*resign)(const struct image *i, struct replica *r));
void handovers_deinit(struct handovers *h);

#endif
