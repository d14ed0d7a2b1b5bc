/* broker/cluster/address_warnings.h -- warnings about an advertised address that leads clients to
 * another node. They change nothing: only the operator knows which address is right.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_BROKER_ADDRESS_WARNINGS_H
#define FLUXMQ_BROKER_ADDRESS_WARNINGS_H

#include "broker/context/node_context.h"

/* Warns if, with this delta, another unfenced broker has come to share an advertised address with
 * this process, which has the given incarnation. */
void warn_of_shared_addresses(const struct node *n, const struct uuid *incarnation,
                              const struct image_delta *delta);

/* Call it on a restored copy before it registers, while the image has the original's registration.
 * Warns of each listener that advertises the same address as the original did. */
void warn_of_original_addresses(struct node *n);

#endif
