/* broker/security/oauth_provider.h -- gets key sets and tokens from an OAuth provider or a file.
 *
 * Invariant: a message never repeats a token, a secret, or the query of a URL.
 * Thread: any that may block, so never a worker.
 */
#ifndef FLUXMQ_BROKER_OAUTH_PROVIDER_H
#define FLUXMQ_BROKER_OAUTH_PROVIDER_H

#include <stdatomic.h>

#include "broker/os/http_client.h"
#include "broker/security/jwt.h"

#define OAUTH_TOKEN_FILE_POLL_MS 5000 /* another program replaces the file */

/* Makes an HTTP call, with the JAAS options for TLS. It is tls_http_call(), which lies in a higher
 * folder. */
typedef enum err oauth_transport(const struct jaas_option *options, struct http_call call,
                                 struct http_result *out, struct errmsg *why);

bool oauth_is_file(const struct oauth_endpoint *e);

/* `env` and `cancelled` may be NULL, as in struct http_call. */
MUST_USE enum err oauth_fetch_keys(struct env *env, oauth_transport *transport,
                                   const struct oauth_endpoint *e, const atomic_bool *cancelled,
                                   struct jwt_keys **out, struct errmsg *why);
/* Uses the client credentials grant (RFC 6749, 4.4), or reads the file. The caller frees *out. */
MUST_USE enum err oauth_fetch_token(struct env *env, oauth_transport *transport,
                                    const struct sasl_login_settings *login,
                                    const atomic_bool *cancelled, char **out, struct errmsg *why);
/* The time after which a token that has just been fetched should be replaced. */
int64_t oauth_token_renewal_ms(const struct sasl_login_settings *login, const char *token,
                               int64_t now_unix_ms);

#endif
