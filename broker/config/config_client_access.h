/* broker/config/config_client_access.h -- which clients the controller listener admits (KIP-919).
 *
 * Older releases admitted no client there, so a file without the key never fails because of the
 * settings for such clients, and no password in it becomes valid.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_CLIENT_ACCESS_H
#define FLUXMQ_BROKER_CONFIG_CLIENT_ACCESS_H

#include "broker/config/config.h"

#define CLIENT_ACCESS_KEY "controller.client.access"
/* The fluxmq.version from which `auto` admits clients. A new binary alone opens nothing. */
#define CLIENT_ACCESS_AUTO_LEVEL 20

struct sasl_source;

enum client_access {
    CLIENT_ACCESS_NONE,       /* also `auto` without a suitable login or without an authorizer */
    CLIENT_ACCESS_AUTO,       /* as the next, from CLIENT_ACCESS_AUTO_LEVEL on */
    CLIENT_ACCESS_AUTHORIZED, /* a login, and an explicit right to alter the cluster */
    CLIENT_ACCESS_ALL,        /* as on a client listener */
};

enum client_access config_client_access(const struct config *c);
/* For config_load(): checks the key, and reads the SASL settings of the controller listener `l`. */
MUST_USE enum err config_resolve_client_access(struct config *c, struct listener_config *l,
                                               const struct sasl_source *s, struct errmsg *why);

#endif
