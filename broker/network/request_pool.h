/* broker/network/request_pool.h -- a worker keeps the memory of ended requests for the next ones.
 *
 * A spare request keeps the first block of its arena and a small ring for its output, which is
 * about 6 KiB in all. A small request then needs no allocation that takes a lock of the heap.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_REQUEST_POOL_H
#define FLUXMQ_BROKER_REQUEST_POOL_H

#include "broker/network/request.h"

#define REQUEST_POOL_SPARES_MAX 64

/* Sets `worker`, an empty `arena` and an empty `out`. All other fields are zero. */
MUST_USE struct request *request_pool_take(struct worker *w, size_t arena_bytes_max);
/* The request's arena must have been reset, and its output must be empty. */
void request_pool_put(struct request *r);
void request_pool_free(struct worker *w);

#endif
