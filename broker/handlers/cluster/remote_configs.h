/* broker/handlers/cluster/remote_configs.h -- a change of another node's configs, which a client
 * sends to the controller listener (KIP-919). That node may be down.
 *
 * The controller knows neither the node's listeners nor its directories. So it refuses the keys of
 * listeners, and cordoned.log.dirs can only lose entries.
 */
#ifndef FLUXMQ_BROKER_REMOTE_CONFIGS_H
#define FLUXMQ_BROKER_REMOTE_CONFIGS_H

#include "broker/config/config.h"
#include "broker/network/request.h"

/* Whether a change of this resource is such a change. */
bool remote_configs_match(const struct request *r, int8_t type, struct str name);
/* As config_check_alter() for an incremental change. It replaces `name` by the stored spelling. */
MUST_USE enum err remote_configs_check(struct request *r, struct str *name, struct config_op *ops,
                                       int32_t count, struct errmsg *why);

#endif
