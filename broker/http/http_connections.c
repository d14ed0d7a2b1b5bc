#include "broker/http/http_connections.h"

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/event.h>
#include <event2/http.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "broker/tls/tls_context.h"
#include "broker/tls/tls_listeners.h"
#include "protocol/base/check.h"

/* If more connections are responding, one of those is replaced. So a new connection is not replaced
 * by the very next one before its request has been read. */
#define RESPONDING_MAX   (HTTP_CONNECTIONS_MAX - 16)
#define INPUT_BYTES_MAX  65536
#define UNSENT_BYTES_MAX (64U << 20) /* of all responses but the oldest and the newest */

struct slot {
    struct evhttp_connection *connection; /* NULL: the slot is free */
    uint64_t last_use;
    bool is_responding;
    struct evhttp_request *deferred; /* its ticket is last_use */
};

struct http_connections {
    struct slot slots[HTTP_CONNECTIONS_MAX];
    uint64_t uses;
    struct tls_listeners *tls; /* may be NULL */
    /* libevent asks for a connection's buffers before it makes the connection. So the newest one
     * gets its slot afterwards: by the event, or when the next one is accepted. */
    struct bufferevent *newest;
    struct event *give_slot;
};

static void on_close(struct evhttp_connection *connection, void *ctx)
{
    struct slot *s = ctx;

    (void)connection;
    /* If the connection has failed, libevent has detached the request and leaves it to us. */
    if (s->deferred != NULL && evhttp_request_get_connection(s->deferred) == NULL)
        evhttp_request_free(s->deferred);
    *s = (struct slot){0};
}

static bool goes_before(const struct slot *a, const struct slot *b)
{
    return a->is_responding != b->is_responding ? b->is_responding : a->last_use < b->last_use;
}

static struct slot *free_slot(struct http_connections *all)
{
    struct slot *first = &all->slots[0], *first_responding = NULL;
    int responding = 0;

    for (struct slot *s = all->slots; s < all->slots + HTTP_CONNECTIONS_MAX; s++) {
        if (goes_before(s, first)) /* a free slot goes before all others */
            first = s;
        if (s->is_responding && (responding++ == 0 || goes_before(s, first_responding)))
            first_responding = s;
    }
    if (first->connection != NULL && responding > RESPONDING_MAX)
        first = first_responding;
    if (first->connection != NULL)
        evhttp_connection_free(first->connection);
    return first;
}

static void give_slot(struct http_connections *all)
{
    void *connection = NULL;

    if (all->newest == NULL)
        return;
    /* The HTTP server has made the connection the argument of its callbacks. */
    bufferevent_getcb(all->newest, NULL, NULL, NULL, &connection);
    bufferevent_decref(all->newest);
    all->newest = NULL;
    if (connection == NULL)
        return;

    struct slot *s = free_slot(all);

    *s = (struct slot){.connection = connection, .last_use = ++all->uses};
    evhttp_connection_set_closecb(connection, on_close, s);
}

static void on_give_slot(evutil_socket_t fd, short events, void *ctx)
{
    (void)fd;
    (void)events;
    give_slot(ctx);
}

/* The server goes on reading while a response waits to be sent. A client that sends without reading
 * is disconnected. */
static void on_input(struct evbuffer *input, const struct evbuffer_cb_info *change, void *ctx)
{
    /* Without a reset, a client that has filled the window would not learn of the close. */
    const struct linger reset = {.l_onoff = 1, .l_linger = 0};

    if (change->n_added == 0 || evbuffer_get_length(input) <= INPUT_BYTES_MAX)
        return;
    (void)setsockopt(bufferevent_getfd(ctx), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    (void)shutdown(bufferevent_getfd(ctx), SHUT_RDWR);
}

static struct bufferevent *buffers_new(struct event_base *base, struct tls_listeners *tls)
{
    struct tls_context *context = tls_listeners_metrics_context(tls);

    if (context == NULL)
        return bufferevent_socket_new(base, -1, 0);

    SSL *ssl = tls_context_open(context, NULL, NULL);

    tls_context_unref(context);
    return bufferevent_openssl_socket_new(base, -1, ssl, BUFFEREVENT_SSL_ACCEPTING,
                                          BEV_OPT_CLOSE_ON_FREE);
}

static struct bufferevent *on_accept(struct event_base *base, void *ctx)
{
    struct http_connections *all = ctx;
    struct bufferevent *buffers = buffers_new(base, all->tls);

    CHECK(buffers != NULL);
    CHECK(evbuffer_add_cb(bufferevent_get_input(buffers), on_input, buffers) != NULL);
    give_slot(all);
    bufferevent_incref(buffers);
    all->newest = buffers;
    event_active(all->give_slot, 0, 0);
    return buffers;
}

static void on_sent(struct evhttp_request *request, void *ctx)
{
    (void)request;
    ((struct slot *)ctx)->is_responding = false;
}

static size_t unsent_bytes(const struct slot *s)
{
    if (!s->is_responding)
        return 0;
    return evbuffer_get_length(
        bufferevent_get_output(evhttp_connection_get_bufferevent(s->connection)));
}

/* A scrape of many groups is large. Clients that do not read theirs are disconnected, oldest first.
 */
static void bound_unsent(struct http_connections *all)
{
    for (;;) {
        struct slot *oldest = NULL;
        size_t unsent = 0;

        for (struct slot *s = all->slots; s < all->slots + HTTP_CONNECTIONS_MAX; s++) {
            unsent += unsent_bytes(s);
            if (unsent_bytes(s) > 0 && (oldest == NULL || s->last_use < oldest->last_use))
                oldest = s;
        }
        if (oldest == NULL || unsent - unsent_bytes(oldest) <= UNSENT_BYTES_MAX)
            return;
        evhttp_connection_free(oldest->connection);
    }
}

void http_connections_on_request(struct http_connections *all, struct evhttp_request *request)
{
    bound_unsent(all);
    for (int i = 0; i < HTTP_CONNECTIONS_MAX; i++) {
        struct slot *s = &all->slots[i];

        if (s->connection != evhttp_request_get_connection(request))
            continue;
        s->last_use = ++all->uses;
        s->is_responding = true;
        evhttp_request_set_on_complete_cb(request, on_sent, s);
    }
}

uint64_t http_connections_defer(struct http_connections *all, struct evhttp_request *request)
{
    struct evhttp_connection *connection = evhttp_request_get_connection(request);
    struct bufferevent *buffers = evhttp_connection_get_bufferevent(connection);
    struct slot *s = all->slots;
    bufferevent_data_cb on_write = NULL;
    bufferevent_event_cb on_event = NULL;
    void *ctx = NULL;

    while (s->connection != connection) /* it got its slot before its first byte was read */
        CHECK(++s < all->slots + HTTP_CONNECTIONS_MAX);
    /* libevent ends the process if it reads in this state. Its response sets the callbacks anew. */
    (void)bufferevent_disable(buffers, EV_READ);
    bufferevent_getcb(buffers, NULL, &on_write, &on_event, &ctx);
    bufferevent_setcb(buffers, NULL, on_write, on_event, ctx);
    s->deferred = request;
    return s->last_use;
}

static struct slot *slot_of(struct http_connections *all, uint64_t ticket)
{
    for (struct slot *s = all->slots; s < all->slots + HTTP_CONNECTIONS_MAX; s++)
        if (s->deferred != NULL && s->last_use == ticket)
            return s;
    return NULL;
}

bool http_connections_is_deferred(struct http_connections *all, uint64_t ticket)
{
    return slot_of(all, ticket) != NULL;
}

struct evhttp_request *http_connections_resume(struct http_connections *all, uint64_t ticket)
{
    bound_unsent(all);

    struct slot *s = slot_of(all, ticket);
    struct evhttp_request *request = s != NULL ? s->deferred : NULL;

    if (s != NULL)
        s->deferred = NULL;
    return request;
}

struct http_connections *http_connections_new(struct event_base *base, struct evhttp *http,
                                              struct tls_listeners *tls)
{
    struct http_connections *all = xcalloc(1, sizeof *all);

    all->tls = tls;
    all->give_slot = event_new(base, -1, 0, on_give_slot, all);
    CHECK(all->give_slot != NULL);
    evhttp_set_bevcb(http, on_accept, all);
    return all;
}

void http_connections_free(struct http_connections *all)
{
    if (all->newest != NULL)
        bufferevent_decref(all->newest);
    event_free(all->give_slot);
    free(all);
}
