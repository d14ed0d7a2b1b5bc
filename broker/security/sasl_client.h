/* broker/security/sasl_client.h -- the client's side of one authentication, as Kafka's frames.
 *
 * The caller alternates sasl_client_send() and sasl_client_receive() until sasl_client_is_done().
 * It uses SaslHandshake 1 and SaslAuthenticate 1, which Kafka has had since 2.2.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_SASL_CLIENT_H
#define FLUXMQ_BROKER_SASL_CLIENT_H

#include "broker/security/sasl_login.h"
#include "protocol/base/iobuf.h"

/* All its requests have this id, so that their responses can be told from the caller's. */
#define SASL_CLIENT_CORRELATION_ID INT32_MAX

struct sasl_client;

/* For a node: it takes keys and tokens from `login`, and never blocks. `host` is the broker's name.
 */
struct sasl_client *sasl_client_new(struct sasl_login *login, const char *host);
/* For a command: it derives keys itself. `token` is borrowed, and needed only for OAUTHBEARER.
 * `cache` is borrowed and may be NULL. With it, a command runs PBKDF2 once for all its connections.
 * It must be used with the same settings each time. */
struct sasl_client *sasl_client_new_blocking(const struct sasl_login_settings *settings,
                                             const char *token, struct sasl_derivation *cache);
/* A blocking client needs this for GSSAPI. `cancelled` may be NULL, and ends a wait for the KDC. */
void sasl_client_use_kerberos(struct sasl_client *c, struct kerberos_login *login, const char *host,
                              const atomic_bool *cancelled);
/* `c` may be NULL. */
void sasl_client_free(struct sasl_client *c);

/* Appends the next request. ERR_AGAIN: the login does not have its secret yet, so call it again
 * later. Any other error ends the authentication. */
MUST_USE enum err sasl_client_send(struct sasl_client *c, struct ioqueue *out, struct errmsg *why);
/* Takes a response without its length. Error: ERR_SASL_AUTHENTICATION_FAILED. */
MUST_USE enum err sasl_client_receive(struct sasl_client *c, struct bytes frame,
                                      struct errmsg *why);
bool sasl_client_awaits_response(const struct sasl_client *c);
bool sasl_client_is_done(const struct sasl_client *c);
/* Whether the server has refused the credentials, or Kerberos gives no ticket for them. */
bool sasl_client_was_refused(const struct sasl_client *c);
/* Once it is done: the time after which the server demands a new authentication. 0: never. */
int64_t sasl_client_session_ms(const struct sasl_client *c);

#endif
