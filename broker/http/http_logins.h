/* broker/http/http_logins.h -- verifies the Authorization headers of the schema registry's clients.
 *
 * HTTP sends the password with every request, and SCRAM is slow on purpose. So a header is verified
 * on another thread, and a valid one is remembered by its salted hash. Requests that have the same
 * header wait for one verification.
 *
 * Invariant: a remembered header is accepted only while its SCRAM credential is unchanged in this
 * node's image, or its token has not expired.
 *
 * Thread: the listener's, or another one while that does not run.
 */
#ifndef FLUXMQ_BROKER_HTTP_LOGINS_H
#define FLUXMQ_BROKER_HTTP_LOGINS_H

#include "broker/context/node_context.h"
#include "broker/http/http_listener.h"
#include "broker/security/http_credentials.h"

#define HTTP_LOGINS_REMEMBERED_MS  60000
#define HTTP_LOGINS_REMEMBERED_MAX 4096
/* Different headers that wait for their verification: of all clients, and of one address. */
#define HTTP_LOGINS_PENDING_MAX          256
#define HTTP_LOGINS_PENDING_PER_HOST_MAX 32

struct http_logins;

enum http_login_result {
    HTTP_LOGIN_ACCEPTED,
    HTTP_LOGIN_REFUSED,
    HTTP_LOGIN_BUSY, /* the client should try again */
};

/* It must respond to the request or defer it. `login` is NULL unless the login is accepted. */
typedef void http_login_fn(struct evhttp_request *r, enum http_login_result result,
                           const struct http_credentials *login, void *ctx);

struct http_logins *http_logins_new(struct node *n, struct http_listener *l, http_login_fn *done,
                                    void *ctx);
/* The listener must be closed, and the node must still exist. `all` may be NULL. */
void http_logins_stop(struct http_logins *all);
/* After the node has ended, because its metrics read the counters. `all` may be NULL. */
void http_logins_free(struct http_logins *all);
/* Calls done() now or later, unless the connection closes first. */
void http_logins_check(struct http_logins *all, struct evhttp_request *r, const char *header);
/* The value of WWW-Authenticate. */
const char *http_logins_challenge(const struct http_logins *all);

#endif
