/* broker/handlers/cluster/scrape.h -- a node's metrics in DescribeCluster, for
 * `fluxmq debug-bundle`. The HTTP listener is of no use to that command, because it listens on
 * loopback by default and its address is not advertised.
 *
 * If the request has the tag OWN_TAG_METRICS, the response has the same tag with the text of
 * /metrics. The principal needs Describe and DescribeConfigs on the cluster. While the metrics are
 * being collected for another request, the tag is empty, and the client asks again.
 *
 * Thread: the request's worker. The metrics are collected on the short pool. A node that stops
 * closes its logs and its quorum only after its last request has ended.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_SCRAPE_H
#define FLUXMQ_BROKER_HANDLERS_SCRAPE_H

#include "broker/network/request.h"

/* A longer text is left out. */
#define SCRAPE_BYTES_MAX ((size_t)64 << 20)

/* Sends the response, which is complete but for this tag. */
void scrape_and_send(struct request *r);

#endif
