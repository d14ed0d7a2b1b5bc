/* broker/status/salvage.h -- the salvage entries in the report of `fluxmq status`.
 *
 * If an entry may hold the last copy of a committed record, the cluster is not well. The replica of
 * a deleted topic, a directory of unknown origin and a node of an older release only get notes, so
 * they hold up no rolling upgrade. A moved replica is not reported.
 */
#ifndef FLUXMQ_BROKER_STATUS_SALVAGE_H
#define FLUXMQ_BROKER_STATUS_SALVAGE_H

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Adds the node's entries to `s->salvage`. A node of an older release adds none. */
MUST_USE bool status_salvage_ask(struct connection *c, struct status_node *node, struct arena *a,
                                 struct cluster_status *s, struct errmsg *why);

/* These do no I/O, and need a sorted list. They report at most `limit` topics that need attention,
 * and as many that do not. */
json_t *status_salvage_json(const struct cluster_status *s, int limit);
void status_salvage_print(const struct cluster_status *s, int limit, struct text *out);
/* The ids of the nodes whose release cannot list its entries, as a new array. */
json_t *status_salvage_unknown_nodes(const struct cluster_status *s);

#endif
