/* broker/handlers/cluster/dead_letter_configs.h -- authorizes a change of a group's dead letters,
 * and stores who has made it (SH9 in broker/share/dead_letter_rights.h).
 *
 * Thread: the request's worker.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_DEAD_LETTER_CONFIGS_H
#define FLUXMQ_BROKER_HANDLERS_DEAD_LETTER_CONFIGS_H

#include "broker/config/config.h"
#include "broker/network/request.h"

/* The operations must have passed config_check_alter(). It may append one, so `ops` needs room for
 * that. Errors: ERR_TOPIC_AUTHORIZATION_FAILED, ERR_INVALID_CONFIG, ERR_TOO_LARGE. */
MUST_USE enum err dead_letter_configs_admit(struct request *r, struct str group,
                                            struct config_op *ops, int32_t *count, bool replace_all,
                                            struct errmsg *why);

#endif
