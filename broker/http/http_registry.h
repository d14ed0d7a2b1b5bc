/* broker/http/http_registry.h -- the REST API of the schema registry, on schema.registry.listener.
 *
 * This part does the transport and the authentication. It turns each request into a call of
 * broker/registry/registry.h, which has the routes and the authorization.
 *
 * Thread: the one that starts and stops the node.
 */
#ifndef FLUXMQ_BROKER_HTTP_REGISTRY_H
#define FLUXMQ_BROKER_HTTP_REGISTRY_H

#include "broker/context/node_context.h"

struct http_registry;

/* `descriptors` is the limit of the process, or 0. Returns ERR_IO, and then the process must end.
 */
MUST_USE enum err http_registry_start(struct node *n, int64_t descriptors,
                                      struct http_registry **out, struct errmsg *why);
/* Gives the calls in flight a moment to end, and closes the port and all connections. Call it
 * before node_stop(). `h` may be NULL. */
void http_registry_stop(struct http_registry *h);
/* Call it after node_free(), when the registry has finished every call. `h` may be NULL. */
void http_registry_free(struct http_registry *h);

#endif
