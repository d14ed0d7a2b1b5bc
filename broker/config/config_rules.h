/* broker/config/config_rules.h -- rules that compare a resource's new entries with the stored ones.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_RULES_H
#define FLUXMQ_BROKER_CONFIG_RULES_H

#include "broker/config/config.h"

/* The rules of share groups, for entries that config_check_group() has accepted. Release 0.2.0
 * stored values that break them, so they apply only to values that change. */
MUST_USE enum err config_check_share_group(const struct config *c, const struct image *i,
                                           struct str group, const struct config_entry *entries,
                                           int32_t count, struct errmsg *why);
/* The same for streams groups. */
MUST_USE enum err config_check_streams_group(const struct config *c, const struct image *i,
                                             struct str group, const struct config_entry *entries,
                                             int32_t count, struct errmsg *why);

#endif
