/* broker/handlers/cluster/traffic.h -- a node's traffic counters, for the web console's charts.
 *
 * If a DescribeCluster request has the tag OWN_TAG_TRAFFIC and its principal may describe the
 * cluster, the response has the same tag. Its value is this JSON, with totals since the start:
 *
 *     {"ms":MONOTONIC,"bytesIn":N,"bytesOut":N,"recordsIn":N,"produce":[[MICROSECONDS,COUNT],...]}
 *
 * `produce` has the buckets of the Produce latency that are not empty, each with its upper limit.
 */
#ifndef FLUXMQ_BROKER_TRAFFIC_H
#define FLUXMQ_BROKER_TRAFFIC_H

#include "broker/network/request.h"

/* Returns false if the request's arena is used up. */
MUST_USE bool traffic_add(struct request *r);

#endif
