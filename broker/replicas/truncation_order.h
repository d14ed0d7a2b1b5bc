/* broker/replicas/truncation_order.h -- carries out the truncations that `link reverse --truncate`
 * has ordered in the image (RV4 in broker/links/link_reverse.h).
 *
 * A transition only holds such a replica back. The truncations follow in slices, between the other
 * transitions, so that thousands of them do not delay the leaders of other topics.
 *
 * Thread: the pool, in the order of the transitions.
 */
#ifndef FLUXMQ_BROKER_TRUNCATION_ORDER_H
#define FLUXMQ_BROKER_TRUNCATION_ORDER_H

#include "broker/context/node_context.h"

/* Whether the replica must still be truncated. Until then, it may neither lead nor follow. */
bool truncation_order_is_due(const struct image *i, struct replica *r);

enum truncation_progress { TRUNCATIONS_DONE, TRUNCATIONS_FAILED, TRUNCATIONS_LEFT };
/* Truncates for one slice of time. Before and after each truncation it calls `tell`, which must
 * give the replica its state, and that without a leader while its order is due. */
enum truncation_progress truncation_order_obey(struct node *n, const struct image *i,
                                               void (*tell)(struct node *n, const struct image *i,
                                                            const struct topic_image *t,
                                                            int32_t partition));

#endif
