/* broker/txn/txn_expiry.h -- aborts transactions that have timed out, and forgets idle ids.
 *
 * One worker of each node walks over the image, a part in each turn, and proposes what is due among
 * the ids that the node coordinates. Ages are measured in cluster time (cluster_time.h), so neither
 * a wall clock nor a change of the coordinator shortens or restarts a timeout.
 *
 * If the ids are about to use up their room, the walk also evicts some that have not expired
 * (txn_eviction.h).
 *
 * Thread: that worker's.
 */
#ifndef FLUXMQ_BROKER_TXN_EXPIRY_H
#define FLUXMQ_BROKER_TXN_EXPIRY_H

struct worker;
struct txn_expiry;

/* Call it on the worker. */
struct txn_expiry *txn_expiry_new(struct worker *w);
void txn_expiry_close(struct txn_expiry *e);
void txn_expiry_free(struct txn_expiry *e); /* after the worker's batch is idle; `e` may be NULL */

#endif
