#include "broker/http/http_connections.h"

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/event.h>
#include <event2/http.h>
#include <openssl/err.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "broker/security/principal.h"
#include "broker/tls/tls_context.h"
#include "broker/tls/tls_listeners.h"
#include "protocol/base/check.h"
#include "protocol/base/hmap.h"

/* libevent allocates memory for each header and each chunk that it takes from the input. */
#define BYTES_PER_PIECE  128
#define TICKET_SLOT_BITS 16

struct slot {
    struct hmap_node by_connection;
    struct http_connections *all;
    struct evhttp_connection *connection; /* NULL: the slot is free */
    uint64_t last_use;
    bool is_responding;
    struct evhttp_request *deferred; /* its ticket is made of last_use */
    size_t received, unsent;         /* this connection's part of the sums */
    struct principal *principal;     /* NULL until it is asked for */
};

struct http_connections {
    struct http_connections_options options;
    struct slot *slots, *end;
    struct hmap by_connection;
    uint64_t uses;
    size_t received, unsent;
    struct http_connections_counts counts;
    /* libevent asks for a connection's buffers before it makes the connection. So the newest one
     * gets its slot afterwards: by the event, or when the next one is accepted. */
    struct bufferevent *newest;
    struct event *give_slot;
    struct event *bound_received; /* a connection cannot be freed while it reads */
};

static struct bufferevent *buffers_of(const struct slot *s)
{
    return evhttp_connection_get_bufferevent(s->connection);
}

static uint64_t hash_of(const struct http_connections *all, const struct evhttp_connection *c)
{
    uintptr_t address = (uintptr_t)c;

    return hmap_hash(&all->by_connection, &address, sizeof address);
}

/* A connection gets its slot before its first byte is read. */
static struct slot *slot_of_request(struct http_connections *all, struct evhttp_request *request)
{
    const struct evhttp_connection *c = evhttp_request_get_connection(request);

    for (struct hmap_node *n = hmap_first_with_hash(&all->by_connection, hash_of(all, c));;
         n = hmap_next_with_hash(n)) {
        CHECK(n != NULL);

        struct slot *s = CONTAINER_OF(n, struct slot, by_connection);

        if (s->connection == c)
            return s;
    }
}

/* ---- buffered bytes ---- */

static void set_received(struct slot *s, size_t bytes)
{
    s->all->received = s->all->received - s->received + bytes;
    s->received = bytes;
}

static void set_unsent(struct slot *s, size_t bytes)
{
    s->all->unsent = s->all->unsent - s->unsent + bytes;
    s->unsent = bytes;
}

/* The server goes on reading while a response waits to be sent. A client that sends without reading
 * is disconnected. */
static void on_input(struct evbuffer *input, const struct evbuffer_cb_info *change, void *ctx)
{
    /* Without a reset, a client that has filled the window would not learn of the close. */
    const struct linger reset = {.l_onoff = 1, .l_linger = 0};
    struct slot *s = ctx;

    set_received(s, s->received + change->n_added + (change->n_deleted > 0 ? BYTES_PER_PIECE : 0));
    if (s->all->received > HTTP_RECEIVED_BYTES_MAX)
        event_active(s->all->bound_received, 0, 0);
    if (change->n_added == 0 || evbuffer_get_length(input) <= s->all->options.input_bytes_max)
        return;
    (void)setsockopt(bufferevent_getfd(buffers_of(s)), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    if (shutdown(bufferevent_getfd(buffers_of(s)), SHUT_RDWR) == 0)
        counter_add(&s->all->counts.over_bytes, 1);
}

/* A body is freed only when all of it has been sent, so it counts until on_sent(). */
static void on_output(struct evbuffer *output, const struct evbuffer_cb_info *change, void *ctx)
{
    struct slot *s = ctx;

    (void)output;
    if (s->is_responding)
        set_unsent(s, s->unsent + change->n_added);
}

static void on_bound_received(evutil_socket_t fd, short events, void *ctx)
{
    struct http_connections *all = ctx;

    (void)fd;
    (void)events;
    while (all->received > HTTP_RECEIVED_BYTES_MAX) {
        struct slot *largest = all->slots;

        for (struct slot *s = all->slots; s < all->end; s++)
            if (s->received > largest->received)
                largest = s;
        counter_add(&all->counts.over_bytes, 1);
        evhttp_connection_free(largest->connection);
    }
}

/* A scrape of many groups is large. Clients that do not read theirs are disconnected, oldest first.
 * `spared` may be NULL. */
static void bound_unsent(struct http_connections *all, const struct slot *spared)
{
    while (all->unsent > HTTP_UNSENT_BYTES_MAX) {
        struct slot *oldest = NULL;

        for (struct slot *s = all->slots; s < all->end; s++)
            if (s != spared && s->unsent > 0 && (oldest == NULL || s->last_use < oldest->last_use))
                oldest = s;
        if (oldest == NULL || all->unsent - oldest->unsent <= HTTP_UNSENT_BYTES_MAX)
            return;
        counter_add(&all->counts.over_bytes, 1);
        evhttp_connection_free(oldest->connection);
    }
}

/* ---- clients ---- */

const char *http_peer_host(struct evhttp_connection *connection, char out[IP_ADDRESS_SIZE])
{
    char *text = NULL;
    ev_uint16_t port = 0;

    evhttp_connection_get_peer(connection, &text, &port);
    if (text == NULL) /* an IPv6 address may end with its interface */
        return "";
    return str_is_null(ip_address_canonical((struct str){text, (int32_t)strcspn(text, "%")}, out))
               ? ""
               : out;
}

static void report_tls_failure(const struct slot *s, const struct tls_failure *failure)
{
    const struct http_connections_options *o = &s->all->options;
    char host[IP_ADDRESS_SIZE];

    if (o->reports_tls_failures)
        tls_listeners_http_failed(o->tls, o->name, http_peer_host(s->connection, host), failure);
}

/* A client that only connects and leaves, as a probe does, has not failed. */
static void report_failed_handshake(const struct slot *s)
{
    SSL *ssl = bufferevent_openssl_get_ssl(buffers_of(s));

    if (ssl == NULL || SSL_is_init_finished(ssl) != 0)
        return;

    long verdict = SSL_get_verify_result(ssl);
    struct tls_failure failure = {.kind = NULL};

    for (unsigned long e; (e = bufferevent_get_openssl_error(buffers_of(s))) != 0;)
        if (ERR_GET_LIB(e) == ERR_LIB_SSL &&
            ERR_GET_REASON(e) != SSL_R_UNEXPECTED_EOF_WHILE_READING)
            failure.kind = ERR_reason_error_string(e);
    if (verdict != X509_V_OK)
        failure.kind = X509_verify_cert_error_string(verdict);
    if (failure.kind == NULL)
        return;
    errmsg_set(&failure.why, "the TLS handshake failed: %s", failure.kind);
    report_tls_failure(s, &failure);
}

struct principal *http_connections_principal(struct http_connections *all,
                                             struct evhttp_request *request)
{
    struct slot *s = slot_of_request(all, request);

    if (s->principal != NULL)
        return s->principal;

    SSL *ssl = bufferevent_openssl_get_ssl(buffers_of(s));
    struct tls_context *context = tls_listeners_http_context(all->options.tls, all->options.name);
    struct tls_failure failure = {.kind = NULL};
    char *user = NULL, text[IP_ADDRESS_SIZE];
    const char *host = http_peer_host(s->connection, text);

    if (context != NULL && !tls_context_user(context, ssl, &user, &failure))
        report_tls_failure(s, &failure);
    else
        s->principal =
            user != NULL ? principal_new(str_from(user), host) : principal_new_anonymous(host);
    tls_context_unref(context);
    free(user);
    return s->principal;
}

/* ---- slots ---- */

static void on_close(struct evhttp_connection *connection, void *ctx)
{
    struct slot *s = ctx;
    struct http_connections *all = s->all;

    (void)connection;
    report_failed_handshake(s);
    /* If the connection has failed, libevent has detached the request and leaves it to us. */
    if (s->deferred != NULL && evhttp_request_get_connection(s->deferred) == NULL)
        evhttp_request_free(s->deferred);
    (void)evbuffer_remove_cb(bufferevent_get_input(buffers_of(s)), on_input, s);
    (void)evbuffer_remove_cb(bufferevent_get_output(buffers_of(s)), on_output, s);
    set_received(s, 0);
    set_unsent(s, 0);
    principal_unref(s->principal);
    hmap_remove(&all->by_connection, &s->by_connection);
    atomic_store(&all->counts.open.value, all->by_connection.count);
    *s = (struct slot){0};
}

static bool goes_before(const struct slot *a, const struct slot *b)
{
    return a->is_responding != b->is_responding ? b->is_responding : a->last_use < b->last_use;
}

static struct slot *free_slot(struct http_connections *all)
{
    /* If more connections are responding, one of those is replaced. So a new connection is not
     * replaced by the very next one before its request has been read. */
    int responding_max = all->options.count_max - all->options.count_max / 4, responding = 0;
    struct slot *first = all->slots, *first_responding = NULL;

    for (struct slot *s = all->slots; s < all->end; s++) {
        if (s->connection == NULL)
            return s;
        if (goes_before(s, first))
            first = s;
        if (s->is_responding && (responding++ == 0 || goes_before(s, first_responding)))
            first_responding = s;
    }
    if (first_responding != NULL && responding > responding_max)
        first = first_responding;
    counter_add(&all->counts.replaced, 1);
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

    *s = (struct slot){.all = all, .connection = connection, .last_use = ++all->uses};
    hmap_insert(&all->by_connection, &s->by_connection, hash_of(all, connection));
    atomic_store(&all->counts.open.value, all->by_connection.count);
    counter_add(&all->counts.accepted, 1);
    CHECK(evbuffer_add_cb(bufferevent_get_input(buffers_of(s)), on_input, s) != NULL);
    CHECK(evbuffer_add_cb(bufferevent_get_output(buffers_of(s)), on_output, s) != NULL);
    evhttp_connection_set_closecb(connection, on_close, s);
}

static void on_give_slot(evutil_socket_t fd, short events, void *ctx)
{
    (void)fd;
    (void)events;
    give_slot(ctx);
}

static struct bufferevent *buffers_new(struct event_base *base,
                                       const struct http_connections_options *o)
{
    struct tls_context *context = tls_listeners_http_context(o->tls, o->name);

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
    struct bufferevent *buffers = buffers_new(base, &all->options);

    CHECK(buffers != NULL);
    give_slot(all);
    bufferevent_incref(buffers);
    all->newest = buffers;
    event_active(all->give_slot, 0, 0);
    return buffers;
}

/* ---- requests ---- */

static void on_sent(struct evhttp_request *request, void *ctx)
{
    struct slot *s = ctx;

    (void)request;
    s->is_responding = false;
    set_unsent(s, 0);
    set_received(s, evbuffer_get_length(bufferevent_get_input(buffers_of(s))));
}

void http_connections_on_request(struct http_connections *all, struct evhttp_request *request)
{
    struct slot *s = slot_of_request(all, request);

    bound_unsent(all, s);
    s->last_use = ++all->uses;
    s->is_responding = true;
    evhttp_request_set_on_complete_cb(request, on_sent, s);
}

bool http_connections_any_responds(const struct http_connections *all)
{
    for (const struct slot *s = all->slots; s < all->end; s++)
        if (s->is_responding)
            return true;
    return false;
}

uint64_t http_connections_defer(struct http_connections *all, struct evhttp_request *request)
{
    struct slot *s = slot_of_request(all, request);
    struct bufferevent *buffers = buffers_of(s);
    bufferevent_data_cb on_write = NULL;
    bufferevent_event_cb on_event = NULL;
    void *ctx = NULL;

    /* libevent ends the process if it reads in this state. Its response sets the callbacks anew. */
    (void)bufferevent_disable(buffers, EV_READ);
    bufferevent_getcb(buffers, NULL, &on_write, &on_event, &ctx);
    bufferevent_setcb(buffers, NULL, on_write, on_event, ctx);
    s->deferred = request;
    return s->last_use << TICKET_SLOT_BITS | (uint64_t)(s - all->slots);
}

static struct slot *slot_of(struct http_connections *all, uint64_t ticket)
{
    struct slot *s = &all->slots[ticket & ((1U << TICKET_SLOT_BITS) - 1)];

    return s->deferred != NULL && s->last_use == ticket >> TICKET_SLOT_BITS ? s : NULL;
}

bool http_connections_is_deferred(struct http_connections *all, uint64_t ticket)
{
    return slot_of(all, ticket) != NULL;
}

struct evhttp_request *http_connections_resume(struct http_connections *all, uint64_t ticket)
{
    bound_unsent(all, slot_of(all, ticket));

    struct slot *s = slot_of(all, ticket);
    struct evhttp_request *request = s != NULL ? s->deferred : NULL;

    if (s != NULL)
        s->deferred = NULL;
    return request;
}

/* ---- lifecycle ---- */

const struct http_connections_counts *http_connections_counts(const struct http_connections *all)
{
    return &all->counts;
}

struct http_connections *http_connections_new(struct event_base *base, struct evhttp *http,
                                              const struct http_connections_options *o)
{
    struct http_connections *all = xcalloc(1, sizeof *all);

    CHECK(o->count_max > 0 && o->count_max < 1 << TICKET_SLOT_BITS);
    all->options = *o;
    all->slots = xcalloc((size_t)o->count_max, sizeof *all->slots);
    all->end = all->slots + o->count_max;
    hmap_init(&all->by_connection, 0); /* clients do not choose the keys */
    all->give_slot = event_new(base, -1, 0, on_give_slot, all);
    all->bound_received = event_new(base, -1, 0, on_bound_received, all);
    CHECK(all->give_slot != NULL && all->bound_received != NULL);
    evhttp_set_bevcb(http, on_accept, all);
    return all;
}

void http_connections_free(struct http_connections *all)
{
    if (all->newest != NULL)
        bufferevent_decref(all->newest);
    event_free(all->give_slot);
    event_free(all->bound_received);
    hmap_deinit(&all->by_connection);
    free(all->slots);
    free(all);
}
