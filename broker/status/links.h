/* broker/status/links.h -- the cluster links in the report of `fluxmq status`.
 *
 * A link is not well if it cannot do its job without an operator. Lag alone, a pause and a source
 * that has gone after the promotion are only reported, so they hold up no rolling restart.
 */
#ifndef FLUXMQ_BROKER_STATUS_LINKS_H
#define FLUXMQ_BROKER_STATUS_LINKS_H

#include <jansson.h>

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Adds what the node knows to `s->links`. A node without links, or a silent one, adds nothing. */
void status_links_ask(struct connection *c, struct arena *a, struct cluster_status *s);

/* These do no I/O, and list at most `limit` findings of each link. */
bool status_links_are_well(const struct cluster_status *s);
json_t *status_links_json(const struct cluster_status *s, int limit);
void status_links_print(const struct cluster_status *s, int limit, struct text *out);

#endif
