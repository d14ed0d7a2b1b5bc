/* broker/status/streams_groups.h -- the streams groups whose members get no tasks. That is a
 * problem of their applications, so the cluster still counts as well.
 */
#ifndef FLUXMQ_BROKER_STATUS_STREAMS_GROUPS_H
#define FLUXMQ_BROKER_STATUS_STREAMS_GROUPS_H

#include <jansson.h>

#include "broker/client/connection.h"
#include "broker/status/findings.h"

/* Adds the node's groups to `s->unready_groups`, which stays sorted and which the caller frees. A
 * node that has no streams groups, or that refuses, adds none. It returns false if the node has not
 * responded. */
bool status_streams_ask(struct connection *c, struct arena *a, struct cluster_status *s);

void status_streams_print(const struct cluster_status *s, int limit, struct text *t);
/* Returns a new object. */
json_t *status_streams_json(const struct cluster_status *s, int limit);

#endif
