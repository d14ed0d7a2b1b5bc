/* broker/handlers/cluster/catch_up.h -- lets a client wait until this node acts on a change.
 *
 * If a DescribeCluster request has the tag OWN_TAG_CATCH_UP, the node first applies all that the
 * quorum has committed, and lets its replicas follow. The response then has the same tag with one
 * byte, which is 1. If the quorum does not respond in time, the byte is 0. The call tells nothing
 * about the cluster, so it needs no right.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_CATCH_UP_H
#define FLUXMQ_BROKER_HANDLERS_CATCH_UP_H

#include "broker/network/request.h"

/* Sends the response, which is complete but for this tag. */
void catch_up_and_send(struct request *r);

#endif
