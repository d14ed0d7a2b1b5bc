/* broker/replicas/truncation_order.h -- carries out the truncation that `link reverse --truncate`
 * has ordered in the image (V4 in broker/links/link_reverse.h).
 *
 * Thread: the pool, in the order of the transitions.
 */
#ifndef FLUXMQ_BROKER_TRUNCATION_ORDER_H
#define FLUXMQ_BROKER_TRUNCATION_ORDER_H

#include "broker/context/node_context.h"

/* Call it before the replica gets `state`, which comes from `i`. If it returns false, the replica
 * has been left without a leader and must not get the state. Call it again later. */
MUST_USE bool truncation_order_obey(struct node *n, const struct image *i, struct replica *r,
                                    const struct partition_state *state);

#endif
