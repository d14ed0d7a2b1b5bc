#include "broker/os/http_client.h"

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/event.h>
#include <event2/http.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <time.h>

#define HEADER_BYTES_MAX (64 * 1024)
#define TICK_US          50000 /* how often the deadline and the cancellation are checked */
#define HOST_BYTES_MAX   256

struct attempt {
    const struct http_call *call;
    const struct evhttp_uri *uri;
    char host[HOST_BYTES_MAX]; /* without the brackets of an IPv6 address */
    int port;
    bool has_tls;
    int64_t deadline_ms;
    struct event_base *base;
    const char *failure;
    bool is_certificate_refused; /* then `failure` is OpenSSL's reason */
    struct http_result *result;
};

static int64_t now_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static bool is_over(const struct attempt *a)
{
    return now_ms() >= a->deadline_ms ||
           (a->call->cancelled != NULL && atomic_load(a->call->cancelled));
}

static void on_tick(evutil_socket_t fd, short events, void *ctx)
{
    struct attempt *a = ctx;

    (void)fd;
    (void)events;
    if (!is_over(a))
        return;
    a->failure = "the server did not respond in time";
    (void)event_base_loopbreak(a->base);
}

static void on_error(enum evhttp_request_error error, void *ctx)
{
    struct attempt *a = ctx;

    if (error == EVREQ_HTTP_DATA_TOO_LONG)
        a->failure = "the response is longer than 1 MiB";
    else if (error == EVREQ_HTTP_INVALID_HEADER)
        a->failure = "the response is not HTTP";
}

static void on_response(struct evhttp_request *r, void *ctx)
{
    struct attempt *a = ctx;

    (void)event_base_loopbreak(a->base);
    if (r == NULL || evhttp_request_get_response_code(r) == 0)
        return;

    struct evbuffer *body = evhttp_request_get_input_buffer(r);

    a->result->status = evhttp_request_get_response_code(r);
    a->result->size = evbuffer_get_length(body);
    a->result->body = xcalloc(1, a->result->size + 1);
    (void)evbuffer_remove(body, a->result->body, a->result->size);
}

static bool send_request(struct attempt *a, struct evhttp_connection *connection)
{
    struct evhttp_request *r = evhttp_request_new(on_response, a);
    const char *path = evhttp_uri_get_path(a->uri), *query = evhttp_uri_get_query(a->uri);
    const char *form = a->call->form;
    char host[HOST_BYTES_MAX + sizeof "[]:65535"], *target = NULL;

    CHECK(r != NULL);
    CHECK(asprintf(&target, "%s%s%s", path != NULL && path[0] != '\0' ? path : "/",
                   query != NULL ? "?" : "", query != NULL ? query : "") >= 0);
    if (evhttp_uri_get_port(a->uri) >= 0)
        (void)snprintf(host, sizeof host, "%s:%d", evhttp_uri_get_host(a->uri), a->port);
    else
        (void)snprintf(host, sizeof host, "%s", evhttp_uri_get_host(a->uri));
    evhttp_request_set_error_cb(r, on_error);

    struct evkeyvalq *headers = evhttp_request_get_output_headers(r);

    (void)evhttp_add_header(headers, "Host", host);
    (void)evhttp_add_header(headers, "Accept", "application/json");
    (void)evhttp_add_header(headers, "Cache-Control", "no-cache");
    (void)evhttp_add_header(headers, "Connection", "close");
    (void)evhttp_add_header(headers, "User-Agent", "fluxmq");
    if (a->call->authorization != NULL)
        (void)evhttp_add_header(headers, "Authorization", a->call->authorization);
    if (form != NULL) {
        (void)evhttp_add_header(headers, "Content-Type", "application/x-www-form-urlencoded");
        (void)evbuffer_add(evhttp_request_get_output_buffer(r), form, strlen(form));
    }

    int failed =
        evhttp_make_request(connection, r, form != NULL ? EVHTTP_REQ_POST : EVHTTP_REQ_GET, target);

    free(target);
    return failed == 0;
}

static struct bufferevent *open_transport(const struct attempt *a)
{
    if (!a->has_tls)
        return bufferevent_socket_new(a->base, -1, BEV_OPT_CLOSE_ON_FREE);

    struct bufferevent *b = bufferevent_openssl_socket_new(
        a->base, -1, a->call->open_tls(a->call->ctx, a->host), BUFFEREVENT_SSL_CONNECTING,
        BEV_OPT_CLOSE_ON_FREE | BEV_OPT_DEFER_CALLBACKS);

    /* Many servers close without TLS's own end. A truncated body is no valid JSON. */
    if (b != NULL)
        bufferevent_openssl_set_allow_dirty_shutdown(b, 1);
    return b;
}

static void note_refused_certificate(struct attempt *a, const SSL *ssl)
{
    if (SSL_get_verify_result(ssl) == X509_V_OK)
        return;
    a->is_certificate_refused = true;
    a->failure = X509_verify_cert_error_string(SSL_get_verify_result(ssl));
}

static void try_address(struct attempt *a, const struct addrinfo *to)
{
    const struct timeval interval = {.tv_usec = TICK_US};
    char address[NI_MAXHOST];

    if (getnameinfo(to->ai_addr, to->ai_addrlen, address, sizeof address, NULL, 0,
                    NI_NUMERICHOST) != 0)
        return;

    struct bufferevent *transport = open_transport(a);
    struct event *tick = event_new(a->base, -1, EV_PERSIST, on_tick, a);

    CHECK(transport != NULL && tick != NULL && event_add(tick, &interval) == 0);

    struct evhttp_connection *connection = evhttp_connection_base_bufferevent_new(
        a->base, NULL, transport, address, (uint16_t)a->port);

    CHECK(connection != NULL);
    evhttp_connection_set_max_headers_size(connection, HEADER_BYTES_MAX);
    evhttp_connection_set_max_body_size(connection, HTTP_CLIENT_BODY_BYTES_MAX);
    if (send_request(a, connection))
        (void)event_base_dispatch(a->base);
    if (a->has_tls)
        note_refused_certificate(a, bufferevent_openssl_get_ssl(transport));
    event_free(tick);
    evhttp_connection_free(connection);
    (void)event_base_loop(a->base, EVLOOP_NONBLOCK); /* the transport is freed by a callback */
    ERR_clear_error();
}

static void try_all_addresses(struct attempt *a)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found = NULL;
    int error = getaddrinfo(a->host, NULL, &hints, &found);

    if (error != 0) {
        a->failure = gai_strerror(error);
        return;
    }
    a->deadline_ms = now_ms() + a->call->timeout_ms;
    for (const struct addrinfo *to = found; to != NULL && a->result->body == NULL && !is_over(a);
         to = to->ai_next)
        try_address(a, to);
    freeaddrinfo(found);
}

static bool read_uri(struct attempt *a)
{
    const char *host = a->uri != NULL ? evhttp_uri_get_host(a->uri) : NULL;

    if (host == NULL || host[0] == '\0' || strlen(host) >= sizeof a->host ||
        evhttp_uri_get_scheme(a->uri) == NULL)
        return false;

    int brackets = host[0] == '[';

    (void)snprintf(a->host, sizeof a->host, "%.*s", (int)strlen(host) - 2 * brackets,
                   host + brackets);
    a->has_tls = strcasecmp(evhttp_uri_get_scheme(a->uri), "https") == 0;
    a->port = evhttp_uri_get_port(a->uri);
    if (a->port < 0)
        a->port = a->has_tls ? 443 : 80;
    return true;
}

enum err http_client_call(const struct http_call *call, struct http_result *out, struct errmsg *why)
{
    struct evhttp_uri *uri = evhttp_uri_parse(call->url);
    struct attempt a = {.call = call,
                        .uri = uri,
                        .base = event_base_new(),
                        .failure = "the connection was refused, or closed before the response",
                        .result = out};

    *out = (struct http_result){.body = NULL};
    if (a.base == NULL)
        a.failure = "too many files are open";
    else if (!read_uri(&a))
        a.failure = "the URL is malformed";
    else
        try_all_addresses(&a);
    if (a.base != NULL)
        event_base_free(a.base);
    if (uri != NULL)
        evhttp_uri_free(uri);
    if (out->body != NULL)
        return ERR_NONE;
    errmsg_set(why, "%s%s", a.is_certificate_refused ? "its certificate is refused: " : "",
               a.failure);
    return ERR_IO;
}

char *http_client_escape(const char *text)
{
    char *escaped = evhttp_uriencode(text, -1, 1);

    CHECK(escaped != NULL);
    return escaped;
}
