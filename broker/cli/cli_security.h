/* broker/cli/cli_security.h -- --command-config: how a command connects, from the properties file
 * of a Kafka client.
 *
 * Keys that have nothing to do with security are ignored, so the file of any client will do.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_SECURITY_H
#define FLUXMQ_BROKER_CLI_SECURITY_H

#include "broker/config/config_listener_keys.h"
#include "broker/config/properties.h"
#include "broker/config/sasl_settings.h"

/* Zeroed, it means plaintext. */
struct cli_security {
    struct properties properties;
    enum security_protocol protocol;
    struct tls_context *tls; /* NULL: the protocol has no TLS */
    /* If the protocol has SASL: */
    struct sasl_login_settings login;
    char *token; /* for OAUTHBEARER */
    struct arena arena;
};

/* Replaces what `s` holds. Returns ERR_CONFIG with "path: reason". */
MUST_USE enum err cli_security_load(struct cli_security *s, const char *path, struct errmsg *why);
void cli_security_deinit(struct cli_security *s);
/* The trimmed value of a key, or the null string if the file does not have it. */
struct str cli_security_value(const struct cli_security *s, const char *key);

#endif
