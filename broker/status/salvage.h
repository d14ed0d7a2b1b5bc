/* broker/status/salvage.h -- the salvage entries in the report of `fluxmq status`.
 *
 * If an entry may hold the last copy of a committed record, the cluster is not well. A directory
 * that a node has only found, such as a stray of an earlier release, gets a note, so that it holds
 * up no rolling upgrade. A moved or deleted replica is not reported.
 */
#ifndef FLUXMQ_BROKER_STATUS_SALVAGE_H
#define FLUXMQ_BROKER_STATUS_SALVAGE_H

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Adds the node's entries to `s->salvage`. A node of an older release adds none. */
MUST_USE bool status_salvage_ask(struct connection *c, int32_t node, struct arena *a,
                                 struct cluster_status *s, struct errmsg *why);

/* These do no I/O, and need a sorted list. They report at most `limit` topics that need attention,
 * and as many that do not. */
json_t *status_salvage_json(const struct cluster_status *s, int limit);
void status_salvage_print(const struct cluster_status *s, int limit, struct text *out);

#endif
