#include "broker/security/key_source.h"

#include <stdlib.h>

/* `former` is NULL after the first fetch. */
static void log_change(const struct key_source *s, const struct jwt_keys *former,
                       const struct jwt_keys *keys)
{
    bool was_empty = former != NULL && jwt_keys_count(former) == 0;

    if (jwt_keys_count(keys) == 0 && !was_empty)
        log_warn(s->logger, "sasl",
                 "the key set at sasl.oauthbearer.jwks.endpoint.url has no signing key, so every "
                 "OAuth token is refused; expected RSA with at least %d bits, EC on P-256, P-384 "
                 "or P-521, or Ed25519 or Ed448, whose `use` and `key_ops` allow verifying",
                 JWT_RSA_BITS_MIN);
    else if (jwt_keys_count(keys) > 0 && was_empty)
        log_info(s->logger, "sasl", "the key set for OAuth tokens has a signing key again");
}

static bool fetch(void *ctx, const atomic_bool *cancelled, int64_t *next_ms, struct errmsg *why)
{
    struct key_source *s = ctx;
    struct jwt_keys *keys = NULL;

    if (oauth_fetch_keys(s->env, s->transport, &s->settings->jwks, cancelled, &keys, why) !=
        ERR_NONE)
        return false;
    mutex_lock(&s->lock);

    struct jwt_keys *former = s->keys;

    s->keys = keys;
    mutex_unlock(&s->lock);
    log_change(s, former, keys);
    jwt_keys_unref(former);
    *next_ms = s->settings->jwks_refresh_ms;
    if (oauth_is_file(&s->settings->jwks))
        *next_ms = MIN(*next_ms, (int64_t)KEY_SOURCE_FILE_POLL_MS);
    return true;
}

enum err key_source_new(struct env *env, struct logger *logger, oauth_transport *transport,
                        const struct sasl_server_settings *settings, struct key_source **out,
                        struct errmsg *why)
{
    struct key_source *s = xcalloc(1, sizeof *s);
    const struct refresher_options options = {
        .env = env,
        .logger = logger,
        .task = "fetch the keys that verify OAuth tokens",
        .consequence =
            "until a retry succeeds, only tokens of the keys fetched before are accepted",
        .backoff_ms = settings->jwks.backoff_ms,
        .backoff_max_ms = settings->jwks.backoff_max_ms,
        .hurry_pause_ms = KEY_SOURCE_PAUSE_MS,
        .run = fetch,
        .ctx = s};
    struct errmsg reason;
    int64_t unused_ms;
    enum err e = ERR_CONFIG;

    s->settings = settings;
    s->env = env;
    s->logger = logger;
    s->transport = transport;
    mutex_init(&s->lock, env);
    if (oauth_is_file(&settings->jwks) && !fetch(s, NULL, &unused_ms, &reason))
        errmsg_set(why, "sasl.oauthbearer.jwks.endpoint.url: %.450s", reason.text);
    else
        e = refresher_new(&options, &s->refresher, why);
    if (e != ERR_NONE) {
        key_source_free(s);
        return e;
    }
    *out = s;
    return ERR_NONE;
}

void key_source_free(struct key_source *s)
{
    if (s == NULL)
        return;
    refresher_free(s->refresher);
    mutex_lock(&s->lock);
    jwt_keys_unref(s->keys);
    mutex_unlock(&s->lock);
    mutex_deinit(&s->lock);
    free(s);
}

struct jwt_keys *key_source_acquire(struct key_source *s)
{
    mutex_lock(&s->lock);

    struct jwt_keys *keys = s->keys != NULL ? jwt_keys_ref(s->keys) : NULL;

    mutex_unlock(&s->lock);
    return keys;
}
