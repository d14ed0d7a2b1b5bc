/* broker/http/http_connections.h -- bounds on the connections of an HTTP listener.
 *
 * libevent's HTTP server accepts any number of connections and buffers any amount of input. This
 * bounds both, and the bytes of unsent responses. A new connection is always accepted: at the
 * limit, it replaces the one that has been idle for longest. Idle connections therefore cannot keep
 * a health probe waiting.
 *
 * Thread: the HTTP thread, or another one while that does not run.
 */
#ifndef FLUXMQ_BROKER_HTTP_CONNECTIONS_H
#define FLUXMQ_BROKER_HTTP_CONNECTIONS_H

#include <stdbool.h>
#include <stdint.h>

#include "broker/config/ip_address.h"
#include "protocol/base/metrics.h"

#define HTTP_CONNECTIONS_MAX 64 /* of the metrics listener */
/* Of the requests that all connections are reading or have read. Above it, the connection that
 * holds the most is closed. */
#define HTTP_RECEIVED_BYTES_MAX (64U << 20)
#define HTTP_UNSENT_BYTES_MAX   (64U << 20) /* of all responses but the oldest and the newest */

struct event_base;
struct evhttp;
struct evhttp_connection;
struct evhttp_request;
struct http_connections;
struct principal;
struct tls_listeners;

struct http_connections_counts {
    struct counter open, accepted;
    struct counter replaced;   /* closed to admit a new connection */
    struct counter over_bytes; /* closed because of a limit of buffered bytes */
};

struct http_connections_options {
    int count_max;             /* at most UINT16_MAX */
    size_t input_bytes_max;    /* of what one connection has sent and libevent has not parsed */
    struct tls_listeners *tls; /* may be NULL */
    const char *name;          /* of the listener in `tls` */
    bool reports_tls_failures; /* to the log, the audit log and the metrics */
};

struct http_connections *http_connections_new(struct event_base *base, struct evhttp *http,
                                              const struct http_connections_options *o);
/* Call it after evhttp_free(), which closes the connections. */
void http_connections_free(struct http_connections *all);

/* Until the response has been sent, the request's connection is the last to be replaced. */
void http_connections_on_request(struct http_connections *all, struct evhttp_request *request);
bool http_connections_any_responds(const struct http_connections *all);
/* Any thread may read them. */
const struct http_connections_counts *http_connections_counts(const struct http_connections *all);

/* The client's address, as an ACL names it. It is empty if it is not known. */
const char *http_peer_host(struct evhttp_connection *connection, char out[IP_ADDRESS_SIZE]);
/* The owner of the client's certificate, or else User:ANONYMOUS. It lives as long as the
 * connection. Returns NULL if no rule of ssl.principal.mapping.rules applies to the certificate. */
struct principal *http_connections_principal(struct http_connections *all,
                                             struct evhttp_request *request);

/* For a request that gets its response later. Its connection may close meanwhile, so the caller
 * keeps the ticket that this returns, and not the request. */
uint64_t http_connections_defer(struct http_connections *all, struct evhttp_request *request);
bool http_connections_is_deferred(struct http_connections *all, uint64_t ticket);
/* Returns the request, to which the caller must respond at once unless it defers it again. Returns
 * NULL if it is gone. */
struct evhttp_request *http_connections_resume(struct http_connections *all, uint64_t ticket);

#endif
