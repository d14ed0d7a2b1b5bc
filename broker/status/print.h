/* broker/status/print.h -- the report of `fluxmq status`, as text or as JSON.
 *
 * Both list at most `limit` findings of each kind. They quote paths, host names and messages from
 * the nodes, so the caller must escape control characters before it writes to a terminal.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_STATUS_PRINT_H
#define FLUXMQ_BROKER_STATUS_PRINT_H

#include <jansson.h>

#include "broker/status/findings.h"

void status_print(const struct cluster_status *s, int limit, struct text *out);
/* Returns a new reference. */
json_t *status_json(const struct cluster_status *s, int limit);
/* Adds "version" and "highest_level" to a node's row. They are null if `m` is NULL or lacks them.
 */
void status_put_software(json_t *row, const struct peer_members_peer_member *m);

#endif
