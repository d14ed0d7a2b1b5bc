/* broker/txn/txn_service.h -- the transaction coordinator's part of each worker. */
#ifndef FLUXMQ_BROKER_TXN_SERVICE_H
#define FLUXMQ_BROKER_TXN_SERVICE_H

#include "broker/network/worker.h"
#include "broker/txn/txn_wait.h"

struct txn_coordinator {
    struct txn_waits waits;
    struct txn_expiry *expiry; /* only on worker 0 */
    uint64_t next_warning_ns;  /* about an InitProducerId that waits for a marker */
};

/* It needs group_service, which owns the worker's batch. */
extern const struct worker_service txn_service;

/* An image with another transaction table has been published. Any thread. */
void txn_service_on_image(struct node *n);

/* Every node reports the same figures: those of the whole cluster. */
void txn_metrics_register(struct node *n);

#endif
