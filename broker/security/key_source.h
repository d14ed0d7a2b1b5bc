/* broker/security/key_source.h -- the newest key set that verifies a listener's OAuth tokens.
 *
 * The set is fetched again every sasl.oauthbearer.jwks.endpoint.refresh.ms, and when a token names
 * a key that is not in it. A file is read again every KEY_SOURCE_FILE_POLL_MS. If a fetch fails,
 * the keys of the last good one stay in use.
 *
 * Invariant: every key set that is fetched replaces the one before, also if it has no usable key.
 * Otherwise a provider could not withdraw its last key.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BROKER_KEY_SOURCE_H
#define FLUXMQ_BROKER_KEY_SOURCE_H

#include "broker/security/oauth_provider.h"
#include "broker/security/refresher.h"

/* Tokens with unknown keys cause at most one fetch in this time. */
#define KEY_SOURCE_PAUSE_MS     1000
#define KEY_SOURCE_FILE_POLL_MS 1000

struct key_source {
    const struct sasl_server_settings *settings;
    struct env *env;
    struct logger *logger;
    oauth_transport *transport;
    struct refresher *refresher;
    struct mutex lock;
    struct jwt_keys *keys GUARDED_BY(lock);
};

/* A file must be readable now (ERR_CONFIG). A URL need not be reachable. */
MUST_USE enum err key_source_new(struct env *env, struct logger *logger, oauth_transport *transport,
                                 const struct sasl_server_settings *settings,
                                 struct key_source **out, struct errmsg *why);
/* `s` may be NULL. */
void key_source_free(struct key_source *s);
/* A reference to the keys, or NULL if no fetch has succeeded yet. */
struct jwt_keys *key_source_acquire(struct key_source *s);

#endif
