/* broker/cluster/peer_names.h -- looks up the hosts of the cluster's nodes before they are needed.
 *
 * After a failure, a follower connects to a new leader, and a voter probes every endpoint of a
 * broker. These may be the first connections to those hosts, and the name server may have failed
 * together with the node.
 *
 * Thread: the loop's.
 */
#ifndef FLUXMQ_BROKER_PEER_NAMES_H
#define FLUXMQ_BROKER_PEER_NAMES_H

#include "broker/context/node_context.h"

/* Call it regularly. The host cache decides which names are due. */
void peer_names_refresh(const struct node *n, const struct image *i);
/* If a broker has registered, its names are looked up at once, because it may have moved. */
void peer_names_on_delta(const struct node *n, const struct image_delta *delta);

#endif
