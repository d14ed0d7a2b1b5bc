/* broker/client/endpoint.h -- DescribeCluster for the commands that can also ask a controller
 * listener (KIP-919). There, the response lists the voters in place of the brokers. */
#ifndef FLUXMQ_BROKER_CLIENT_ENDPOINT_H
#define FLUXMQ_BROKER_CLIENT_ENDPOINT_H

#include "broker/client/connection.h"

bool endpoint_is_controller(const struct connection *c);
/* As connection_ask(), and sets the endpoint type of `q`. A controller's refusal is a failure. */
const struct describe_cluster_response *endpoint_describe(struct connection *c,
                                                          struct describe_cluster_request *q,
                                                          struct arena *a, struct errmsg *why);
/* As connections_open(), for the other commands. An opening of a controller listener fails. */
void endpoint_open_brokers(const struct client_security *security, struct connection_opening *v,
                           int count, int grace_ms, int answer_ms);

#endif
