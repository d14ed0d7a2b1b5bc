/* broker/handlers/cluster/link_admin_settings.h -- checks the settings that an operator gives a
 * link.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_HANDLERS_LINK_ADMIN_SETTINGS_H
#define FLUXMQ_BROKER_HANDLERS_LINK_ADMIN_SETTINGS_H

#include "protocol/base/err.h"
#include "protocol/wire/api.h"
#include "raft-meta/image/link_table.h"

#define LINK_SOURCE_ADDRESSES_MAX 64

/* Applies the call's settings to `s`, which holds the earlier ones or is zeroed, and checks the
 * result. The texts stay borrowed. `why` never quotes an address or a URL, because a wrong one may
 * hold a password. */
MUST_USE bool link_admin_settings_apply(const struct peer_link_call *call, struct link_settings *s,
                                        struct errmsg *why);

#endif
