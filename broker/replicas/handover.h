/* broker/replicas/handover.h -- lets the successor of a live leader catch up before it leads (R30).
 *
 * The image moves a leadership in one step. If the old leader may have acknowledged records that
 * its successor lacks, both put off that step:
 *
 *  1. The old leader refuses appends, and goes on serving Fetch requests in its old epoch.
 *  2. When the successor has fetched the whole log, the old leader resigns.
 *  3. The successor's next Fetch is refused, and it begins to lead.
 *
 * To the other nodes, this looks like an image that arrives late, so it is always safe.
 *
 * Thread: the job of transitions.h, which waits with the delta for at most HANDOVER_NS.
 */
#ifndef FLUXMQ_BROKER_HANDOVER_H
#define FLUXMQ_BROKER_HANDOVER_H

#include "broker/config/topic_settings_cache.h"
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
/* Whether the successor of a planned change may lack acknowledged records. Any thread. */
bool handover_is_needed(const struct leader_change *c, const struct topic_settings *s);

/* This node's open handovers of one delta. It begins zeroed. */
struct handovers {
    struct handover *v;
    size_t count;
};

/* Adds the partitions of the topic that this node gives up or takes over in that way. */
void handovers_add_topic(struct handovers *h, const struct node *n,
                         struct topic_settings_cache *settings, const struct image *before,
                         const struct image *after, const struct uuid *topic_id);
/* Removes those that are complete, and calls `resign` for each of them that this node has led.
 * Returns true if none is left. */
bool handovers_advance(struct handovers *h, const struct image *after,
                       void (*resign)(const struct image *i, struct replica *r));
void handovers_deinit(struct handovers *h);

#endif
