/* broker/replicas/tier_order.h -- holds a new leader back until its log continues the bucket (TS5).
 *
 * As in truncation_order.h, a transition only holds the replica back, and the work follows in
 * slices. The log and the image alone say what is left to do, so a crash may interrupt any step.
 * If the log lacks transaction markers, the manifest is read first. Nothing else needs the store.
 *
 * Thread: the pool, in the order of the transitions, unless a function says otherwise.
 */
#ifndef FLUXMQ_BROKER_TIER_ORDER_H
#define FLUXMQ_BROKER_TIER_ORDER_H

#include "broker/context/node_context.h"

struct tier_orders;

/* Any thread. `on_due` runs on the meta thread, and must have tier_orders_obey() called soon. */
struct tier_orders *tier_orders_new(struct node *n, void (*on_due)(struct node *n));
void tier_orders_free(struct tier_orders *o);

/* `state` makes this node the leader. Returns true if the replica must get it without a leader
 * instead, and tier_orders_obey() must follow. */
bool tier_orders_hold(struct tier_orders *o, const struct image *i, struct replica *r,
                      const struct partition_state *state);

/* Works for one slice of time, and calls `tell` for each replica that may lead now. Returns true if
 * it must be called again at once. */
bool tier_orders_obey(struct tier_orders *o, const struct image *i,
                      void (*tell)(struct node *n, const struct image *i,
                                   const struct topic_image *t, int32_t partition));

/* Meta thread, once a second. It reads manifests, and repeats what has failed. */
void tier_orders_tick(struct tier_orders *o);
/* Meta thread. Runs `over` there when no manifest is being read. Cancel the bucket first. */
void tier_orders_end(struct tier_orders *o, struct message *over);

#endif
