/* broker/config/config_registry.h -- the keys of the schema registry's HTTP listener.
 *
 * Invariant: the registry is never less protected than the node's other listeners by default. If
 * one of those uses TLS or SASL, or the node cannot tell, the operator must choose the protocol.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_REGISTRY_H
#define FLUXMQ_BROKER_CONFIG_REGISTRY_H

#include "broker/config/config.h"

/* The listener's name in the audit log, and in keys such as listener.name.registry.ssl.client.auth.
 */
#define CONFIG_REGISTRY_LISTENER "REGISTRY"

bool config_registry_uses_tls(const struct config *c);
/* Whether every client must show a password, a token or a certificate. */
bool config_registry_authenticates(const struct config *c);

/* A step of config_load(), after the listeners are resolved. It fills c->registry. Returns
 * ERR_CONFIG. */
MUST_USE enum err config_resolve_registry(struct config *c, struct errmsg *why);

#endif
