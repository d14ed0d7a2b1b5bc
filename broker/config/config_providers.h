/* broker/config/config_providers.h -- config providers in the properties of a client. */
#ifndef FLUXMQ_BROKER_CONFIG_PROVIDERS_H
#define FLUXMQ_BROKER_CONFIG_PROVIDERS_H

#include "broker/config/properties.h"
#include "protocol/base/arena.h"
#include "broker/config/config.h"

/* Replaces the placeholders in `p` by the providers that `all` declares, with the variables and
 * files of `a`. The new value lies in the arena. As in Java, "${...}" stays text if it names
 * no provider, but the usual names env, file and directory must be declared. Error: ERR_CONFIG. */
MUST_USE enum err config_resolve_client_value(const struct properties *all, struct property *p,
                                              const struct config_arguments *a, struct arena *arena,
                                              struct errmsg *why);

#endif
