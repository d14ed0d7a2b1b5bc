/* broker/status/rights.h -- whether the principal of `fluxmq status` may see the whole cluster.
 *
 * A node leaves hidden topics out of a listing without an error. Without this check, a cluster with
 * offline partitions would look well to a principal that cannot see them.
 */
#ifndef FLUXMQ_BROKER_STATUS_RIGHTS_H
#define FLUXMQ_BROKER_STATUS_RIGHTS_H

#include <stdio.h>

#include "broker/client/connection.h"

/* The message about missing rights starts with these words. */
#define STATUS_RIGHTS_MISSING "the principal of this connection lacks these rights: "

/* False if a right is missing or the node does not respond; `why` says which. If only the right to
 * see transactions is missing, it says so on `notes`, unless that is NULL, and returns true. */
bool status_check_rights(struct connection *c, struct arena *a, FILE *notes, struct errmsg *why);

#endif
