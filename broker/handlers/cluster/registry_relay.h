/* broker/handlers/cluster/registry_relay.h -- passes a call of the schema registry's REST API from
 * DescribeCluster to the node's registry. The commands and the console use it.
 *
 * The request has a PeerRegistryCall in the tag OWN_TAG_REGISTRY, and the response has a
 * PeerRegistryResult in the same tag. The call needs no right on the cluster. The registry
 * authorizes it for the connection's principal, and writes the audit log.
 *
 * Thread: the request's worker. A large result is copied and encoded on the pool.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_REGISTRY_RELAY_H
#define FLUXMQ_BROKER_HANDLERS_REGISTRY_RELAY_H

#include "broker/network/request.h"

/* Adds the tag to the response, and sends that. */
void registry_relay_and_send(struct request *r);

#endif
