/* broker/os/s3_credentials.h -- the keys that all S3 clients of a process share, and their renewal.
 *
 * There is one source, without a fallback to another kind. No address has a default and no
 * environment variable is read, so only the configured URL is ever contacted. Nothing is fetched
 * before the first request.
 *
 * One caller at a time fetches new keys, S3_CREDENTIALS_MARGIN_MS before the old ones expire or
 * after half of their lifetime, whichever is later. Meanwhile, and if that fails, the old keys are
 * used.
 *
 * Thread:    any that may block.
 * Ownership: copies the strings of its settings. The `network` must outlive it.
 */
#ifndef FLUXMQ_BROKER_S3_CREDENTIALS_H
#define FLUXMQ_BROKER_S3_CREDENTIALS_H

#include "broker/os/http_session.h"
#include "broker/os/s3_failure.h"
#include "broker/os/s3_keys.h"

#define S3_CREDENTIALS_MARGIN_MS (5 * 60 * 1000)
#define S3_CREDENTIALS_PAUSE_MS  10000 /* between renewals while there are usable keys */

enum s3_credentials_kind {
    S3_CREDENTIALS_STATIC,
    S3_CREDENTIALS_WEB_IDENTITY,
    S3_CREDENTIALS_CONTAINER,
    S3_CREDENTIALS_INSTANCE, /* IMDSv2 only */
};

struct s3_credentials_settings {
    enum s3_credentials_kind kind;
    const char *access_key_id, *secret_access_key; /* static */
    /* Of STS, of the container's credentials, or of the instance metadata service without a path.
     */
    const char *url;
    /* Has the web identity token, or optionally the container's Authorization header. It is read
     * for each renewal, because the platform replaces it. */
    const char *token_file;
    const char *token;                   /* container: the header, if there is no file; optional */
    const char *role_arn, *session_name; /* web identity */
    struct http_network network;
    int64_t (*unix_ms)(void); /* NULL: clock_unix_ms() */
};

struct s3_credentials;

/* Returns ERR_CONFIG if a setting is missing or malformed. */
MUST_USE enum err s3_credentials_new(const struct s3_credentials_settings *settings,
                                     struct s3_credentials **out, struct errmsg *why);
void s3_credentials_free(struct s3_credentials *c); /* `c` may be NULL */

/* Copies the current keys. Returns S3_OK, S3_NO_CREDENTIALS or S3_CANCELLED. */
MUST_USE enum s3_status s3_credentials_get(struct s3_credentials *c, const struct http_limit *limit,
                                           struct s3_keys *out, struct s3_failure *f);
/* The store has refused these keys as expired. Returns false if the source cannot have others. */
bool s3_credentials_discard(struct s3_credentials *c, const struct s3_keys *keys);

#endif
