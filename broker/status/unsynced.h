/* broker/status/unsynced.h -- the topics that have opted out of synced writes. That is an
 * operator's choice, so the cluster still counts as well.
 */
#ifndef FLUXMQ_BROKER_STATUS_UNSYNCED_H
#define FLUXMQ_BROKER_STATUS_UNSYNCED_H

#include <jansson.h>

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Adds a candidate to `s->unsynced`, which the caller frees. */
void status_unsynced_take_topic(struct cluster_status *s, struct str topic);
/* Keeps the candidates whose flush.messages is set above 1. It returns false, with `why`, if the
 * node has not responded. */
bool status_unsynced_ask(struct connection *c, struct arena *a, struct cluster_status *s,
                         struct errmsg *why);

void status_unsynced_print(const struct cluster_status *s, int limit, struct text *t);
/* Returns a new object. */
json_t *status_unsynced_json(const struct cluster_status *s, int limit);

#endif
