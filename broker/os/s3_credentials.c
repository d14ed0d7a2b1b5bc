#include "broker/os/s3_credentials.h"

#include <pthread.h>
#include <stdlib.h>

#include "broker/os/clock.h"
#include "broker/os/s3_key_source.h"

#define WAIT_MS        5    /* between two looks at another thread's fetch */
#define RENEWAL_MS_MAX 5000 /* of a fetch while the old keys are usable */

struct s3_credentials {
    struct s3_key_source *source; /* NULL for static keys */
    int64_t (*unix_ms)(void);
    pthread_mutex_t lock;
    struct s3_keys keys;
    int64_t renewal_ms, usable_until_ms; /* since 1970 */
    bool is_fetching;
};

enum step { STEP_USE, STEP_RENEW, STEP_FETCH, STEP_WAIT };

enum err s3_credentials_new(const struct s3_credentials_settings *settings,
                            struct s3_credentials **out, struct errmsg *why)
{
    struct s3_credentials *c = xcalloc(1, sizeof *c);
    const char *failure;

    CHECK(pthread_mutex_init(&c->lock, NULL) == 0);
    c->unix_ms = settings->unix_ms != NULL ? settings->unix_ms : clock_unix_ms;
    if (settings->kind == S3_CREDENTIALS_STATIC) {
        failure = s3_keys_set(&c->keys, settings->access_key_id, settings->secret_access_key, NULL);
        c->renewal_ms = c->usable_until_ms = INT64_MAX;
    } else {
        failure = s3_key_source_new(settings, &c->source);
    }
    if (failure != NULL) {
        errmsg_set(why, "%s", failure);
        s3_credentials_free(c);
        return ERR_CONFIG;
    }
    *out = c;
    return ERR_NONE;
}

void s3_credentials_free(struct s3_credentials *c)
{
    if (c == NULL)
        return;
    s3_key_source_free(c->source);
    s3_keys_wipe(&c->keys);
    CHECK(pthread_mutex_destroy(&c->lock) == 0);
    free(c);
}

static enum step next_step(struct s3_credentials *c, struct s3_keys *out)
{
    int64_t now_ms = c->unix_ms();
    enum step step;

    CHECK(pthread_mutex_lock(&c->lock) == 0);
    if (now_ms >= c->usable_until_ms)
        step = c->is_fetching ? STEP_WAIT : STEP_FETCH;
    else
        step = c->is_fetching || now_ms < c->renewal_ms ? STEP_USE : STEP_RENEW;
    c->is_fetching |= step == STEP_FETCH || step == STEP_RENEW;
    *out = c->keys;
    CHECK(pthread_mutex_unlock(&c->lock) == 0);
    return step;
}

/* Keys that seem to have expired on arrival are used for a moment too. If this machine's clock is
 * wrong, the store will say so. `keys` is NULL after a failure. */
static void end_fetch(struct s3_credentials *c, const struct s3_keys *keys)
{
    int64_t now_ms = c->unix_ms();

    CHECK(pthread_mutex_lock(&c->lock) == 0);
    c->is_fetching = false;
    c->renewal_ms = now_ms + S3_CREDENTIALS_PAUSE_MS;
    if (keys != NULL) {
        int64_t margin_ms = MIN((keys->expiry_ms - now_ms) / 2, (int64_t)S3_CREDENTIALS_MARGIN_MS);

        c->keys = *keys;
        c->usable_until_ms = MAX(keys->expiry_ms, c->renewal_ms);
        c->renewal_ms = MAX(keys->expiry_ms - margin_ms, c->renewal_ms);
    }
    CHECK(pthread_mutex_unlock(&c->lock) == 0);
}

/* `out` changes only on success. */
static enum s3_status fetch(struct s3_credentials *c, struct http_limit limit, struct s3_keys *out,
                            struct s3_failure *f)
{
    struct s3_keys keys;
    enum s3_status status = s3_key_source_fetch(c->source, &limit, &keys, f);

    end_fetch(c, status == S3_OK ? &keys : NULL);
    if (status == S3_OK)
        *out = keys;
    s3_keys_wipe(&keys);
    return status;
}

/* A source that hangs must leave the request time to use the old keys. */
static void renew(struct s3_credentials *c, struct http_limit limit, struct s3_keys *out)
{
    int64_t now_ms = clock_now_ms();
    struct s3_failure ignored;

    limit.deadline_ms = now_ms + MIN((limit.deadline_ms - now_ms) / 2, (int64_t)RENEWAL_MS_MAX);
    (void)fetch(c, limit, out, &ignored);
}

enum s3_status s3_credentials_get(struct s3_credentials *c, const struct http_limit *limit,
                                  struct s3_keys *out, struct s3_failure *f)
{
    enum step step;

    while ((step = next_step(c, out)) == STEP_WAIT) {
        if (http_limit_is_cancelled(limit))
            return s3_failure_set(f, S3_CANCELLED, "the request was cancelled");
        if (http_limit_is_over(limit)) {
            (void)s3_failure_set(f, S3_NO_CREDENTIALS,
                                 "the source of the credentials did not respond in time");
            f->is_transient = true;
            return f->status;
        }
        clock_sleep_ms(WAIT_MS);
    }
    if (step == STEP_RENEW)
        renew(c, *limit, out);
    return step == STEP_FETCH ? fetch(c, *limit, out, f) : S3_OK;
}

bool s3_credentials_discard(struct s3_credentials *c, const struct s3_keys *keys)
{
    if (c->source == NULL)
        return false;
    CHECK(pthread_mutex_lock(&c->lock) == 0);
    /* Another thread may have replaced them already. */
    if (strcmp(keys->access_key_id, c->keys.access_key_id) == 0 &&
        strcmp(keys->token, c->keys.token) == 0)
        c->usable_until_ms = 0;
    CHECK(pthread_mutex_unlock(&c->lock) == 0);
    return true;
}
