/* broker/cluster/unknown_txns.h -- aborts open transactions that the quorum does not know.
 *
 * If a log loses a marker after its retirement, as in an unclean election, no decision will end
 * that transaction, and the last stable offset would stand still for ever. The leader finds such a
 * transaction within a second. Its image may only be behind, so it looks again after a barrier.
 *
 * Thread: the meta thread, except for new and free.
 */
#ifndef FLUXMQ_BROKER_UNKNOWN_TXNS_H
#define FLUXMQ_BROKER_UNKNOWN_TXNS_H

#include "broker/context/node_context.h"

struct unknown_txns;

/* It observes the node's replica manager, which must have no replica yet. */
struct unknown_txns *unknown_txns_new(struct node *n);
void unknown_txns_free(struct unknown_txns *u);
/* After each round of replica_manager_tick(). */
void unknown_txns_tick(struct unknown_txns *u);
void unknown_txns_end(struct unknown_txns *u);

#endif
