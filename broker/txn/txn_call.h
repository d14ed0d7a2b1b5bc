/* broker/txn/txn_call.h -- a request's item for the state machine, on its way there and back.
 *
 * A transaction coordinator holds no state of its own. It proposes items from whichever worker has
 * the request, and they share that worker's next command (group_batch.h).
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_TXN_CALL_H
#define FLUXMQ_BROKER_TXN_CALL_H

#include "broker/groups/group_batch.h"
#include "broker/txn/txn_enrol.h"
#include "raft-meta/image/txn_table.h"

/* It lies in the request's arena. */
struct txn_call {
    struct group_ticket ticket; /* the caller fills the item's body */
    struct request *request;
    MetaTxnProducer producer;
};

/* Whether the cluster's feature level allows transactions. */
bool txn_is_enabled(const struct image *i);

/* If this node coordinates the id, it gives the epoch of the id's shard. The errors are
 * ERR_NOT_COORDINATOR, ERR_COORDINATOR_NOT_AVAILABLE, and ERR_INVALID_REQUEST for an empty id. */
MUST_USE enum err txn_check_coordinator(const struct node *n, const struct image *i, struct str id,
                                        int32_t *epoch);

/* It borrows the transactional id. */
void txn_producer_fill(MetaTxnProducer *out, const struct txn_producer *p,
                       int32_t coordinator_epoch);
void txn_call_init(struct txn_call *call, struct request *r, const struct txn_producer *p,
                   int32_t coordinator_epoch);
/* Makes `enrol` the call's item, with these partitions. False: the arena is used up. */
MUST_USE bool txn_call_enrol(struct txn_call *call, MetaTxnEnrol *enrol,
                             const struct topic_partition *partitions, int32_t count);
/* `done` gets the state machine's error, or one of those in group_batch.h. */
void txn_call_submit(struct txn_call *call, void (*done)(struct group_ticket *t, enum err e));

#endif
