/* broker/config/config_console.h -- the keys of the web console.
 *
 * Thread: any. Results are borrowed from the configuration.
 */
#ifndef FLUXMQ_BROKER_CONFIG_CONSOLE_H
#define FLUXMQ_BROKER_CONFIG_CONSOLE_H

#include "broker/config/config.h"

/* `is_loopback` says whether the HTTP listener is bound to a loopback address. */
bool config_console_is_on(const struct config *c, bool is_loopback);

/* The listener through which the console reads the cluster, or NULL on a dedicated controller.
 *
 * Invariant: unless console.listener.name says otherwise, this is a listener that authenticates its
 * clients, if there is one. So a plaintext listener for replication never opens the console. */
const struct listener_config *config_console_listener(const struct config *c);
bool config_listener_requires_certificate(const struct config *c, const struct listener_config *l);

/* For config_load(). */
MUST_USE enum err config_check_console(const struct config *c, struct errmsg *why);
/* Such a listener can check no login that comes by HTTP. */
bool config_listener_has_only_kerberos(const struct config *c, const struct listener_config *l);

#endif
