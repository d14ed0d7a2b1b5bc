/* broker/cli/status_rights.h -- whether the principal of `fluxmq status` may see the whole cluster.
 *
 * A node leaves hidden topics out of a listing without an error. Without this check, a cluster with
 * offline partitions would look well to a principal that cannot see them.
 */
#ifndef FLUXMQ_BROKER_STATUS_RIGHTS_H
#define FLUXMQ_BROKER_STATUS_RIGHTS_H

#include "broker/cli/cli_client.h"

/* False if a right is missing or the node does not respond; `why` says which. If only the right to
 * see transactions is missing, it says so on standard error and returns true. */
bool status_check_rights(struct cli_client *c, struct arena *a, struct errmsg *why);

#endif
