/* broker/tls/tls_context.h -- one set of certificates and TLS options, for both ends of
 * connections.
 *
 * A reload makes a new context. A connection keeps what it was opened with.
 *
 * Sessions are never resumed, so every connection is checked against the current trust store.
 *
 * Thread: a context never changes and is reference-counted, so any thread may use it.
 */
#ifndef FLUXMQ_BROKER_TLS_CONTEXT_H
#define FLUXMQ_BROKER_TLS_CONTEXT_H

#include <openssl/ssl.h>
#include <stdatomic.h>

#include "broker/tls/tls_settings.h"

struct tls_context {
    atomic_int references;
    SSL_CTX *ssl;
    STACK_OF(X509) * chain;     /* its own certificate first; empty if it has none */
    STACK_OF(X509) * trusted;   /* the certificates of the trust store */
    STACK_OF(X509) * untrusted; /* the issuers of keys in the trust store, which are not trusted */
    struct principal_rules *rules;
    /* The same settings with the key for outgoing connections, or NULL if one key has both roles.
     */
    struct tls_context *dialer;
    bool verifies_host, has_trust_store;
    /* A server has asked for the certificate. This is the only field that changes. */
    atomic_bool was_asked;
};

/* Returns ERR_CONFIG if OpenSSL's configuration file leaves it without its algorithms. */
MUST_USE enum err tls_context_check_library(struct errmsg *why);
/* The files of `s` must have been read. Returns ERR_CONFIG with the key that is at fault. */
MUST_USE enum err tls_context_new(const struct tls_settings *s, struct tls_context **out,
                                  struct errmsg *why);
/* The same, but with the keys and the chains of `other` in place of a key store. */
MUST_USE enum err tls_context_new_with_key_of(const struct tls_settings *s,
                                              const struct tls_context *other,
                                              struct tls_context **out, struct errmsg *why);
/* Makes a new context refuse every certificate. No other thread may have it yet. */
void tls_context_trust_nothing(struct tls_context *c);
/* A context for a client of the listeners that are configured like `listener`. It trusts the trust
 * store and the chain of `listener`. It has no certificate, so it cannot pass for the node. */
struct tls_context *tls_context_new_client_of(const struct tls_context *listener);
struct tls_context *tls_context_ref(struct tls_context *c);
void tls_context_unref(struct tls_context *c); /* `c` may be NULL */

/* NULL if the context has no certificate of its own. */
X509 *tls_context_certificate(const struct tls_context *c);

/* The context whose certificate outgoing connections show. It lives as long as `c`. */
const struct tls_context *tls_context_dialer(const struct tls_context *c);

/* Why a handshake or a connection failed. */
struct tls_failure {
    const char *kind; /* a constant text, the same for repeats */
    struct errmsg why;
    char subject[256]; /* of the peer's certificate, if it was refused */
};

/* A new connection without a BIO. `dialed_host` is NULL on the accepting side. `failure` is where a
 * refused certificate is noted, and must live as long as the connection. It may be NULL. */
SSL *tls_context_open(struct tls_context *c, const char *dialed_host, struct tls_failure *failure);
/* Completes `failure` after a call on `ssl` has failed. It must run on the thread of that call. */
void tls_explain_failure(SSL *ssl, struct tls_failure *failure);
/* The user that the peer's certificate maps to, or NULL if the peer sent none. The caller frees it.
 * Returns false, with `failure`, if no rule applies. */
MUST_USE bool tls_context_user(const struct tls_context *c, SSL *ssl, char **user,
                               struct tls_failure *failure);

#endif
