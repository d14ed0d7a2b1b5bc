/* broker/config/config_tls.h -- the rules between the TLS keys and the listeners.
 *
 * Nothing here reads a certificate. broker/tls does that when the node starts.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_CONFIG_TLS_H
#define FLUXMQ_BROKER_CONFIG_TLS_H

#include "broker/config/config.h"

/* The name of metrics.listener in keys such as listener.name.metrics.ssl.keystore.location. */
#define CONFIG_METRICS_LISTENER "METRICS"

/* controller.plaintext.mode: what a controller listener with TLS allows while a cluster moves to
 * it. */
enum controller_plaintext {
    CONTROLLER_PLAINTEXT_OFF,
    CONTROLLER_PLAINTEXT_ACCEPT,  /* it accepts both, and connects with TLS */
    CONTROLLER_PLAINTEXT_CONNECT, /* it accepts both, and connects without TLS */
};

enum controller_plaintext config_controller_plaintext(const struct config *c);
bool config_metrics_uses_tls(const struct config *c);
bool config_tls_allows_kernel(const struct config *c);
/* ssl.client.auth of a listener. As in Kafka (KIP-684), only an SSL listener `inherits` the key
 * without a prefix. */
struct str config_tls_client_auth(const struct config *c, const char *listener, bool inherits);

/* Whether every connection between the controller listeners is authenticated by certificates, so
 * that cluster.secret is not needed. */
bool config_tls_authenticates_peers(const struct config *c);
/* Whether the owner of a valid certificate may use the controller listener. If the certificate is
 * the only proof and there is an authorizer, `user` must be in super.users. `user` may be NULL. */
bool config_tls_admits_peer(const struct config *c, const char *user);

/* Whether kafka-configs may set this key for one listener. */
bool config_tls_key_is_dynamic(const struct config_key *k);

/* A step of config_load(), after the listeners are resolved. Returns ERR_CONFIG. */
MUST_USE enum err config_resolve_tls(const struct config *c, struct errmsg *why);

#endif
