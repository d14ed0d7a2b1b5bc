/* broker/client/security.h -- the TLS and SASL of a connection, from the settings of a client.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLIENT_SECURITY_H
#define FLUXMQ_BROKER_CLIENT_SECURITY_H

#include <stdatomic.h>

#include "broker/config/config_listener_keys.h"
#include "broker/config/sasl_settings.h"

/* How a client differs if it runs inside a node, as those of the web console do. */
struct client_inside {
    int cancel_fd; /* once it is readable, every wait fails */
    int answer_ms; /* replaces CLIENT_ANSWER_MS */
    /* A node in a container may be unable to reach its own advertised address. So a connection to
     * that address goes to the bound one. */
    const char *advertised_host, *bound_host;
    int advertised_port, bound_port;
    /* If it returns true, a connection to the address fails at once with `why`. It may be NULL. */
    bool (*is_unreachable)(void *ctx, const char *host, int port, struct errmsg *why);
    void *ctx;
};

struct client_settings;

struct client_token {
    char *text;
    int64_t renew_unix_ms; /* INT64_MAX: it was given, and cannot be fetched again */
    struct errmsg failure; /* of the last fetch; empty if that succeeded */
};

/* Zeroed, it means plaintext. */
struct client_security {
    const struct client_settings *settings; /* borrowed; NULL inside a node */
    enum security_protocol protocol;
    int32_t reserved_port;   /* the nodes' inter.broker.reserved.port, to try first; 0: none */
    struct tls_context *tls; /* NULL: the protocol has no TLS */
    /* If the protocol has SASL: */
    struct sasl_login_settings login;
    struct client_token *token; /* for OAUTHBEARER; in the arena, or borrowed inside a node */
    struct sasl_derivation *key_cache; /* in the arena; NULL inside a node */
    struct kerberos_login *kerberos;   /* for GSSAPI */
    struct arena arena;
    const struct client_inside *inside; /* borrowed; NULL for a command */
    struct env *env;                    /* for the node's host cache; NULL in a command */
    const atomic_bool *cancelled;       /* borrowed; it ends the fetch of a token; may be NULL */
};

/* Replaces what `s` holds. Returns ERR_CONFIG with the reason. */
MUST_USE enum err client_security_load(struct client_security *s,
                                       const struct client_settings *settings, struct errmsg *why);
/* The same, but it leaves the first fetch of a token to client_security_token(), which then returns
 * NULL if it has failed. */
MUST_USE enum err client_security_load_without_token(struct client_security *s,
                                                     const struct client_settings *settings,
                                                     struct errmsg *why);
void client_security_deinit(struct client_security *s);
/* The token for the next login, or NULL for another mechanism. If it is near its end, a new one is
 * fetched first. If that fails, the old one is returned, because it may still be valid. */
const char *client_security_token(const struct client_security *s);
/* A login has failed. The next one gets a new token. If the last fetch has failed, its cause is
 * added to `why`. */
void client_security_login_failed(const struct client_security *s, struct errmsg *why);

#endif
