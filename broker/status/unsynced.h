/* broker/status/unsynced.h -- the topics whose writes are not synced, because they have opted out
 * or the cluster is below feature level 22. Both are an operator's choice, so the cluster still
 * counts as well.
 */
#ifndef FLUXMQ_BROKER_STATUS_UNSYNCED_H
#define FLUXMQ_BROKER_STATUS_UNSYNCED_H

#include <jansson.h>

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Adds a candidate to `s->unsynced`, which the caller frees. */
void status_unsynced_take_topic(struct cluster_status *s, struct str topic);
/* Whether a topic with this description of flush.messages is unsynced. */
bool status_unsynced_judge(struct cluster_status *s,
                           const struct describe_configs_response_describe_configs_result *r);
/* Keeps the candidates whose flush.messages is above 1. It returns false, with `why`, if the
 * node has not responded. */
bool status_unsynced_ask(struct connection *c, struct arena *a, struct cluster_status *s,
                         struct errmsg *why);

void status_unsynced_print(const struct cluster_status *s, int limit, struct text *t);
/* Returns a new object. */
json_t *status_unsynced_json(const struct cluster_status *s, int limit);

#endif
