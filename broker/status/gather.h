/* broker/status/gather.h -- the report of `fluxmq status --json`, for other parts of the program.
 *
 * Thread: any that may block.
 */
#ifndef FLUXMQ_BROKER_STATUS_GATHER_H
#define FLUXMQ_BROKER_STATUS_GATHER_H

#include "broker/client/connection.h"
#include "storage/format/checkpoint.h"

/* Appends the report to `out`, with at most `limit` findings of each kind. It prints nothing.
 * Returns false, with `why`, if no node responds or if the principal lacks a right. */
MUST_USE bool cli_status_json(const struct client_security *security,
                              const struct node_addresses *addresses, int limit, struct text *out,
                              struct errmsg *why);

#endif
