/* broker/txn/txn_enrol.h -- enrols partitions for a Produce of the newer protocol (KIP-890).
 *
 * The enrolment joins the worker's next command, together with all others that come up meanwhile.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_TXN_ENROL_H
#define FLUXMQ_BROKER_TXN_ENROL_H

#include "broker/network/request.h"
#include "raft-meta/image/partition_set.h"

struct txn_producer {
    struct str transactional_id;
    int64_t id;
    int16_t epoch;
};

/* Enrols all of the partitions or none, and begins a transaction if none is ongoing. The arguments
 * are copied. `done` runs later on the same worker. With ERR_NONE, the worker's image has applied
 * the enrolment, but it may also have applied the end of the transaction. The errors are:
 *
 * - ERR_INVALID_PRODUCER_ID_MAPPING: the transactional id is unknown or has another producer id.
 * - ERR_PRODUCER_FENCED: it has another epoch.
 * - ERR_CONCURRENT_TRANSACTIONS: a partition has too many due markers, or the table is full.
 * - ERR_POLICY_VIOLATION: the transaction would have too many partitions.
 * - ERR_COORDINATOR_NOT_AVAILABLE: the outcome is unknown, and the client may retry.
 *
 * Returns false if the request's arena is used up. Then `done` does not run. */
MUST_USE bool txn_enrol_partitions(struct request *r, const struct txn_producer *producer,
                                   const struct topic_partition *partitions, int32_t count,
                                   void (*done)(struct request *r, enum err e));

#endif
