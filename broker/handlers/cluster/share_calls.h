/* broker/handlers/cluster/share_calls.h -- admits the share calls of other brokers, which travel in
 * the tag OWN_TAG_SHARE of DescribeCluster.
 *
 * As for a follower's Fetch, the caller needs the inter-broker listener and a broker's token. No
 * ACL is needed, and none replaces the token.
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_SHARE_CALLS_H
#define FLUXMQ_BROKER_HANDLERS_SHARE_CALLS_H

#include "broker/network/request.h"

/* If the request has the tag, it takes the request over and returns true. Acknowledgements wait for
 * these calls, so the response does not describe the cluster, as those of own_calls.h do. */
bool share_calls_take(struct request *r);

#endif
