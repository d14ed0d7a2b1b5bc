/* broker/http/http_connections.h -- bounds on the connections of the HTTP listener.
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

#define HTTP_CONNECTIONS_MAX 64

struct event_base;
struct evhttp;
struct evhttp_request;
struct http_connections;
struct tls_listeners;

struct http_connections *http_connections_new(struct event_base *base, struct evhttp *http,
                                              struct tls_listeners *tls);
/* Call it after evhttp_free(), which closes the connections. */
void http_connections_free(struct http_connections *all);

/* Until the response has been sent, the request's connection is the last to be replaced. */
void http_connections_on_request(struct http_connections *all, struct evhttp_request *request);

/* For a request that gets its response later. Its connection may close meanwhile, so the caller
 * keeps the ticket that this returns, and not the request. */
uint64_t http_connections_defer(struct http_connections *all, struct evhttp_request *request);
bool http_connections_is_deferred(struct http_connections *all, uint64_t ticket);
/* Returns the request, to which the caller must respond at once, or NULL if it is gone. */
struct evhttp_request *http_connections_resume(struct http_connections *all, uint64_t ticket);

#endif
