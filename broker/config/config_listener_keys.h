/* broker/config/config_listener_keys.h -- a listener's security protocol, and its own values of the
 * security keys and the connection limits.
 *
 * `listener.name.NAME.KEY` and `listener.name.NAME.MECHANISM.KEY` set KEY for one listener. KEY is
 * an ssl.* or sasl.* key, connections.max.reauth.ms, principal.builder.class, or a limit of
 * connections. The row of KEY in the key table decides the type, whether the value is a secret, and
 * whether it is refused.
 *
 * Thread: any. Results are borrowed from the configuration or the image.
 */
#ifndef FLUXMQ_BROKER_CONFIG_LISTENER_KEYS_H
#define FLUXMQ_BROKER_CONFIG_LISTENER_KEYS_H

#include "broker/config/config.h"

enum security_protocol { /* Kafka's numbers */
                         SECURITY_PLAINTEXT = 0,
                         SECURITY_SSL = 1,
                         SECURITY_SASL_PLAINTEXT = 2,
                         SECURITY_SASL_SSL = 3,
};

static inline bool security_protocol_has_tls(int protocol)
{
    return protocol == SECURITY_SSL || protocol == SECURITY_SASL_SSL;
}

static inline bool security_protocol_has_sasl(int protocol)
{
    return protocol == SECURITY_SASL_PLAINTEXT || protocol == SECURITY_SASL_SSL;
}

const char *security_protocol_name(int protocol);
/* Ignores case. Returns -1 if `name` is not a security protocol. */
int security_protocol_find(struct str name);

/* The value of listener.name.LISTENER.MECHANISM.KEY, or of listener.name.LISTENER.KEY if
 * `mechanism` is NULL. This broker's dynamic value comes first, unless `i` is NULL. Returns the
 * null string if the key is not set. Names are compared without regard to case. */
struct str config_listener_own_value(const struct config *c, const struct image *i,
                                     const char *listener, const char *mechanism, const char *key);
/* The value that is in force for a listener: the mechanism's own, else the listener's own, else the
 * broker's, else the default. */
struct str config_listener_value(const struct config *c, const struct image *i,
                                 const char *listener, const char *mechanism, const char *key);
/* "server.properties:12: listener.name.x.KEY" of the static value that is in force. */
const char *config_listener_where(const struct config *c, const char *listener,
                                  const char *mechanism, const char *key, char out[512]);

/* Whether the key is max.connections or max.connection.creation.rate. */
bool config_is_listener_limit(const struct config_key *k);
/* A listener's own value of such a key: this broker's dynamic one, else the cluster's, else the
 * static one, else INT32_MAX. It applies in addition to the key without a prefix. */
int64_t config_listener_limit(const struct config *c, const struct image *i, const char *listener,
                              const char *key);

/* If `name` is a key of one listener, returns the row of its KEY and sets *scope to "NAME" or
 * "NAME.MECHANISM". Otherwise returns NULL. */
const struct config_key *config_listener_key_find(struct str name, struct str *scope);

/* The name and the protocol by which this node reaches the controllers. A broker needs no
 * controller listener of its own for that. The name is empty if none is configured. */
const char *config_controller_name(const struct config *c);
int config_controller_protocol(const struct config *c);

#endif
