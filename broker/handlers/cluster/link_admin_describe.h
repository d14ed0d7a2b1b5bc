/* broker/handlers/cluster/link_admin_describe.h -- what one node knows of the links.
 *
 * Thread: the pool.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_LINK_ADMIN_DESCRIBE_H
#define FLUXMQ_BROKER_HANDLERS_LINK_ADMIN_DESCRIBE_H

#include "broker/network/request.h"

/* Fills `out->links` for `list`, `describe` or `mirrors`. A link or a topic that does not exist is
 * left out. Returns false if the request's arena is used up. */
MUST_USE bool link_admin_describe(struct request *r, const struct image *i,
                                  const struct peer_link_call *call, struct peer_link_result *out);

#endif
