#include "broker/security/sasl_login.h"

#include <stdlib.h>

#include "broker/security/kerberos_login.h"
#include "broker/security/refresher.h"

/* While a credential changes, brokers give different salts for it. */
#define DERIVATIONS    4
#define TOKEN_PAUSE_MS 1000 /* at least this long between two fetches */
#define LOG_PAUSE_MS   60000

struct sasl_login {
    struct env *env;
    struct logger *logger;
    const struct sasl_login_settings *settings;
    oauth_transport *transport;
    struct refresher *refresher; /* NULL for PLAIN and GSSAPI */
    struct kerberos_login *kerberos;
    struct mutex lock;
    struct sasl_derivation derivations[DERIVATIONS] GUARDED_BY(lock);
    unsigned derivation_count GUARDED_BY(lock);
    char *token GUARDED_BY(lock);
    uint64_t next_log_ns GUARDED_BY(lock);
};

/* ---- SCRAM ---- */

bool sasl_derivation_fits(const struct sasl_derivation *d, struct bytes salt, int32_t iterations)
{
    return d->iterations == iterations && d->salt_bytes == salt.len &&
           memcmp(d->salt, salt.ptr, (size_t)salt.len) == 0;
}

static struct sasl_derivation *find_derivation(struct sasl_login *l, struct bytes salt,
                                               int32_t iterations) REQUIRES(l->lock)
{
    for (int i = 0; i < DERIVATIONS; i++) {
        struct sasl_derivation *d = &l->derivations[i];

        if (sasl_derivation_fits(d, salt, iterations))
            return d;
    }
    return NULL;
}

static bool derive(void *ctx, const atomic_bool *cancelled, int64_t *next_ms, struct errmsg *why)
{
    struct sasl_login *l = ctx;

    (void)cancelled;
    (void)why;
    for (int i = 0; i < DERIVATIONS; i++) {
        mutex_lock(&l->lock);

        struct sasl_derivation d = l->derivations[i];
        struct bytes salt = {d.salt, d.salt_bytes};

        mutex_unlock(&l->lock);
        if (d.iterations == 0 || d.is_done)
            continue;
        scram_keys_of_password((int32_t)l->settings->mechanism, str_from(l->settings->password),
                               salt, d.iterations, &d.keys);
        d.is_done = true;
        mutex_lock(&l->lock);
        if (find_derivation(l, salt, d.iterations) == &l->derivations[i])
            l->derivations[i] = d;
        mutex_unlock(&l->lock);
    }
    *next_ms = INT64_MAX;
    return true;
}

bool sasl_login_keys(struct sasl_login *l, struct bytes salt, int32_t iterations,
                     struct scram_keys *out)
{
    CHECK(salt.len <= SCRAM_SALT_BYTES_MAX && iterations > 0);
    mutex_lock(&l->lock);

    struct sasl_derivation *d = find_derivation(l, salt, iterations);
    bool is_new = d == NULL, is_done = d != NULL && d->is_done;

    if (is_done)
        *out = d->keys;
    if (is_new) {
        d = &l->derivations[l->derivation_count++ % DERIVATIONS];
        *d = (struct sasl_derivation){.salt_bytes = salt.len, .iterations = iterations};
        memcpy(d->salt, salt.ptr, (size_t)salt.len);
    }
    mutex_unlock(&l->lock);
    if (is_new)
        (void)refresher_hurry(l->refresher);
    return is_done;
}

/* ---- OAUTHBEARER ---- */

static void replace_token(struct sasl_login *l, char *token)
{
    mutex_lock(&l->lock);
    free(l->token);
    l->token = token;
    mutex_unlock(&l->lock);
}

static bool fetch_token(void *ctx, const atomic_bool *cancelled, int64_t *next_ms,
                        struct errmsg *why)
{
    struct sasl_login *l = ctx;
    char *token = NULL;

    if (oauth_fetch_token(l->env, l->transport, l->settings, cancelled, &token, why) != ERR_NONE)
        return false;
    *next_ms = MAX(oauth_token_renewal_ms(l->settings, token, env_unix_ms(l->env)),
                   (int64_t)TOKEN_PAUSE_MS);
    replace_token(l, token);
    return true;
}

bool sasl_login_token(struct sasl_login *l, char **out)
{
    mutex_lock(&l->lock);
    *out = l->token != NULL ? xstrdup(l->token) : NULL;
    mutex_unlock(&l->lock);
    return *out != NULL;
}

/* ---- the login ---- */

enum err sasl_login_new(struct env *env, struct logger *logger, oauth_transport *transport,
                        const struct sasl_login_settings *settings, struct sasl_login **out,
                        struct errmsg *why)
{
    struct sasl_login *l = xcalloc(1, sizeof *l);
    bool has_token = settings->mechanism == SASL_OAUTHBEARER;
    const struct refresher_options options = {
        .env = env,
        .logger = logger,
        .task = "fetch this node's OAuth token",
        .consequence = "without a valid token it cannot replicate, so it keeps trying",
        .backoff_ms = settings->token.backoff_ms,
        .backoff_max_ms = settings->token.backoff_max_ms,
        .hurry_pause_ms = has_token ? TOKEN_PAUSE_MS : 0,
        .run = has_token ? fetch_token : derive,
        .ctx = l};

    l->env = env;
    l->logger = logger;
    l->settings = settings;
    l->transport = transport;
    mutex_init(&l->lock, env);

    enum err e = ERR_NONE;

    if (settings->mechanism == SASL_GSSAPI)
        e = kerberos_login_new(&settings->kerberos, &l->kerberos, why);
    else if (settings->mechanism != SASL_PLAIN)
        e = refresher_new(&options, &l->refresher, why);
    if (e != ERR_NONE) {
        sasl_login_free(l);
        return e;
    }
    *out = l;
    return ERR_NONE;
}

void sasl_login_free(struct sasl_login *l)
{
    if (l == NULL)
        return;
    kerberos_login_unref(l->kerberos);
    refresher_free(l->refresher);
    replace_token(l, NULL);
    mutex_deinit(&l->lock);
    free(l);
}

const struct sasl_login_settings *sasl_login_settings(const struct sasl_login *l)
{
    return l->settings;
}

struct kerberos_login *sasl_login_kerberos(const struct sasl_login *l)
{
    return l->kerberos;
}

void sasl_login_failed(struct sasl_login *l, int32_t peer, const char *cause)
{
    uint64_t now_ns = env_now_ns(l->env);

    mutex_lock(&l->lock);

    bool is_due = now_ns >= l->next_log_ns;

    if (is_due)
        l->next_log_ns = after_ms(now_ns, LOG_PAUSE_MS);
    mutex_unlock(&l->lock);
    if (is_due)
        log_error(l->logger, "sasl",
                  "this node cannot log in at the inter-broker listener of node %d with %s: %s; "
                  "check this node's JAAS entry and that node's log (logged once a minute)",
                  peer, sasl_mechanism_name(l->settings->mechanism), cause);
    if (l->settings->mechanism == SASL_OAUTHBEARER)
        (void)refresher_hurry(l->refresher);
}
