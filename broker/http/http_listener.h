/* broker/http/http_listener.h -- one port, with libevent's HTTP server on a thread of its own.
 *
 * The metrics (http.h) and the schema registry (http_registry.h) each have one.
 *
 * Thread: the one that made it. on_request() runs on the listener's thread.
 */
#ifndef FLUXMQ_BROKER_HTTP_LISTENER_H
#define FLUXMQ_BROKER_HTTP_LISTENER_H

#include <pthread.h>

#include "broker/http/http_connections.h"
#include "protocol/base/err.h"

struct http_listener_options {
    const char *title; /* for errors: "metrics listener" */
    const char *key;   /* the configuration key of the address */
    const char *thread_name;
    const char *host; /* an address, or a name that resolves to one; empty for all addresses */
    int port;
    int idle_s;
    int header_bytes_max, body_bytes_max;
    /* Whether a body that is too large is read and dropped before the 413 is sent. Otherwise a
     * client that is still sending may see only a reset. */
    bool reads_refused_body;
    int drain_ms; /* how long a stop waits for the responses that are due */
    struct http_connections_options connections;
    void (*on_request)(struct evhttp_request *r, void *ctx);
    void *ctx;
};

struct http_listener {
    struct http_listener_options options;
    struct event_base *base;
    struct http_connections *connections;
    int port; /* as bound */
    bool is_loopback;
    bool is_stopping; /* only for the listener's thread */
    int stop_fd;      /* once it is readable, it stays so */
    /* Private: */
    struct evhttp *http;
    struct event *stop, *drain;
    int drained_ms;
    pthread_t thread;
};

/* Binds the port. Returns ERR_IO, and then the listener needs no http_listener_deinit(). */
MUST_USE enum err http_listener_init(struct http_listener *l, const struct http_listener_options *o,
                                     struct errmsg *why);
MUST_USE enum err http_listener_start(struct http_listener *l, struct errmsg *why);
/* Ends the thread. The connections stay open. */
void http_listener_stop(struct http_listener *l);
/* Closes the port and the connections. It may be called before http_listener_deinit(). */
void http_listener_close(struct http_listener *l);
void http_listener_deinit(struct http_listener *l);

/* Sends a response on the listener's thread, and leaves the body out for a HEAD. `to_free` is freed
 * when the body has been sent. If it is NULL, the body must be a constant. */
void http_respond(struct evhttp_request *r, int status, const char *content_type, const void *body,
                  size_t size, void *to_free);

#endif
