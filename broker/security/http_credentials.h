/* broker/security/http_credentials.h -- checks the value of an HTTP Authorization header.
 *
 * Basic (RFC 7617) carries the name and the password of a PLAIN or SCRAM user. Bearer (RFC 6750)
 * carries an OAuth token. The users and the rules for tokens are those of a SASL listener.
 *
 * Invariant: a user that does not exist costs the same work as a wrong password.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_HTTP_CREDENTIALS_H
#define FLUXMQ_BROKER_HTTP_CREDENTIALS_H

#include "broker/security/jwt.h"
#include "broker/security/sasl_server.h"

struct http_credentials_source {
    const struct sasl_server_settings *settings; /* NULL: both SCRAM mechanisms, and no other */
    const struct user_table *users;
    const struct jwt_keys *keys; /* NULL if none have been fetched */
    int64_t now_unix_ms;
};

struct http_credentials {
    const char *cause;  /* NULL if they are valid; otherwise a constant for the log */
    const char *scheme; /* "Basic", "Bearer", or "HTTP" for any other */
    /* It is empty unless the user exists, because it may be a password in the wrong field. */
    char user[SASL_USER_BYTES_MAX + 1];
    char *group_list;       /* of a valid token, or NULL; the caller frees it */
    bool may_be_of_new_key; /* a newer key set might accept the token */
    bool lacks_keys;        /* the token could not be checked */
    /* What http_credentials_still_hold() compares: */
    enum sasl_mechanism mechanism;
    uint8_t stored_key[SCRAM_KEY_BYTES_MAX];
    int64_t expires_unix_ms;
};

/* This takes milliseconds, so the thread that serves requests must not call it. */
void http_credentials_verify(const struct http_credentials_source *s, struct str header,
                             struct http_credentials *out);
/* For valid credentials. Returns false if the token has expired, or if the SCRAM credential has
 * been deleted or replaced. */
bool http_credentials_still_hold(const struct http_credentials *c, const struct user_table *users,
                                 int64_t now_unix_ms);

#endif
