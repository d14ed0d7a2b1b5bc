/* broker/share/share_store_service.h -- ends a worker's share client and share server, and on
 * worker 0 the node's stores. Each of them starts by itself, at its first use. */
#ifndef FLUXMQ_BROKER_SHARE_STORE_SERVICE_H
#define FLUXMQ_BROKER_SHARE_STORE_SERVICE_H

#include "broker/network/worker.h"

extern const struct worker_service share_store_service;

#endif
