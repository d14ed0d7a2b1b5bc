/* broker/handlers/cluster/own_calls.h -- the table of fluxmq's own calls, which travel in tagged
 * fields of DescribeCluster (protocol/wire/own_tags.h).
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_OWN_CALLS_H
#define FLUXMQ_BROKER_HANDLERS_OWN_CALLS_H

#include "broker/network/request.h"

/* Serves the first call of the table that the request has, if any, and sends the response. That may
 * happen later, so the response may borrow only from an image that the request keeps. */
void own_calls_serve_and_send(struct request *r);

#endif
