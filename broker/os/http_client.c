#include "broker/os/http_client.h"

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/event.h>
#include <event2/http.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <time.h>

#include "broker/os/env_uv_resolver.h"

#define TICK_US        50000 /* how often the deadline and the cancellation are checked */
#define HOST_BYTES_MAX 256
#define TOO_LATE       "the server did not respond in time"

struct attempt {
    const struct http_call *call;
    struct evhttp_uri *uri;    /* changes with each redirect */
    char host[HOST_BYTES_MAX]; /* without the brackets of an IPv6 address */
    int port;
    bool has_tls;
    int64_t deadline_ms;
    struct event_base *base;
    const char *failure;
    bool is_certificate_refused; /* then `failure` is OpenSSL's reason */
    bool may_have_other_scheme;
    struct http_reader reader;
};

static int64_t now_ms(void)
{
    struct timespec t;

    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static bool is_over(const void *attempt)
{
    const struct attempt *a = attempt;

    return (a->deadline_ms != 0 && now_ms() >= a->deadline_ms) ||
           (a->call->cancelled != NULL && atomic_load(a->call->cancelled));
}

static void on_tick(evutil_socket_t fd, short events, void *ctx)
{
    struct attempt *a = ctx;

    (void)fd;
    (void)events;
    if (!is_over(a))
        return;
    a->failure = TOO_LATE;
    (void)event_base_loopbreak(a->base);
}

static void on_readable(struct bufferevent *transport, void *ctx)
{
    struct attempt *a = ctx;

    if (!http_reader_feed(&a->reader, bufferevent_get_input(transport)))
        (void)event_base_loopbreak(a->base);
}

static void on_event(struct bufferevent *transport, short events, void *ctx)
{
    struct attempt *a = ctx;

    a->may_have_other_scheme |= !a->has_tls && (events & BEV_EVENT_CONNECTED) != 0;
    if ((events & (BEV_EVENT_EOF | BEV_EVENT_ERROR)) == 0)
        return;
    if (http_reader_feed(&a->reader, bufferevent_get_input(transport)) &&
        (events & BEV_EVENT_EOF) != 0 && a->reader.status != 0)
        http_reader_end(&a->reader);
    (void)event_base_loopbreak(a->base);
}

/* The URL's parser has refused blanks and line breaks. */
static void write_request(const struct attempt *a, struct evbuffer *out)
{
    const char *path = evhttp_uri_get_path(a->uri), *query = evhttp_uri_get_query(a->uri);
    const char *form = a->call->form;

    (void)evbuffer_add_printf(out, "%s %s%s%s HTTP/1.1\r\nHost: %s", form != NULL ? "POST" : "GET",
                              path != NULL && path[0] != '\0' ? path : "/",
                              query != NULL ? "?" : "", query != NULL ? query : "",
                              evhttp_uri_get_host(a->uri));
    if (evhttp_uri_get_port(a->uri) >= 0)
        (void)evbuffer_add_printf(out, ":%d", a->port);
    /* Some providers, such as Kubernetes, serve keys only as application/jwk-set+json. */
    (void)evbuffer_add_printf(out, "\r\nAccept: application/json%s\r\n",
                              form != NULL ? "" : ", application/jwk-set+json, */*;q=0.1");
    (void)evbuffer_add_printf(
        out, "Cache-Control: no-cache\r\nConnection: close\r\nUser-Agent: fluxmq\r\n");
    if (a->call->authorization != NULL)
        (void)evbuffer_add_printf(out, "Authorization: %s\r\n", a->call->authorization);
    if (form != NULL)
        (void)evbuffer_add_printf(
            out, "Content-Type: application/x-www-form-urlencoded\r\nContent-Length: %zu\r\n",
            strlen(form));
    (void)evbuffer_add_printf(out, "\r\n%s", form != NULL ? form : "");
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

static bool is_hello_unanswered(const SSL *ssl)
{
    return BIO_number_written(SSL_get_wbio(ssl)) > 0 && SSL_get_peer_cert_chain(ssl) == NULL;
}

static void try_address(struct attempt *a, const char *address)
{
    struct sockaddr_storage to;
    socklen_t size = resolver_socket_address(address, a->port, &to);
    const struct timeval interval = {.tv_usec = TICK_US};
    struct bufferevent *transport = open_transport(a);
    struct event *tick = event_new(a->base, -1, EV_PERSIST, on_tick, a);

    CHECK(transport != NULL && tick != NULL && event_add(tick, &interval) == 0);
    if (bufferevent_socket_connect(transport, (const struct sockaddr *)&to, (int)size) == 0) {
        /* Otherwise the request after a TLS handshake waits 40 ms for a delayed ACK. */
        (void)setsockopt(bufferevent_getfd(transport), IPPROTO_TCP, TCP_NODELAY, &(int){1},
                         sizeof(int));
        bufferevent_setcb(transport, on_readable, NULL, on_event, a);
        write_request(a, bufferevent_get_output(transport));
        if (bufferevent_enable(transport, EV_READ | EV_WRITE) == 0)
            (void)event_base_dispatch(a->base);
    }
    if (a->reader.stage == HTTP_READER_FAILED)
        a->failure = a->reader.failure;
    if (a->has_tls)
        note_refused_certificate(a, bufferevent_openssl_get_ssl(transport));
    a->may_have_other_scheme |=
        a->has_tls && is_hello_unanswered(bufferevent_openssl_get_ssl(transport));
    event_free(tick);
    bufferevent_free(transport);
    (void)event_base_loop(a->base, EVLOOP_NONBLOCK); /* the transport is freed by a callback */
    ERR_clear_error();
}

/* Returns whether a->reader has a response. */
static bool try_all_addresses(struct attempt *a)
{
    struct resolver_query q = {
        .env = a->call->env, .host = a->host, .is_cancelled = is_over, .ctx = a};
    bool is_answered = false;

    a->failure = resolver_find(&q);
    if (a->failure != NULL)
        return false;
    if (a->deadline_ms == 0)
        a->deadline_ms = now_ms() + a->call->timeout_ms;
    a->failure =
        is_over(a) ? TOO_LATE : "the connection was refused, or closed before the response";
    for (int i = 0; i < q.count && !is_answered && !is_over(a); i++) {
        http_reader_deinit(&a->reader);
        http_reader_init(&a->reader);
        a->reader.body_bytes_max = MAX(a->call->body_bytes_max, HTTP_CLIENT_BODY_BYTES_MAX);
        try_address(a, q.addresses[i].text);
        is_answered = a->reader.stage == HTTP_READER_DONE;
    }
    free(q.addresses);
    return is_answered;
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

/* ---- redirects ---- */

/* Only 307 and 308 ask for the same POST again. */
static bool is_redirected(const struct attempt *a)
{
    int status = a->reader.status;

    return a->call->follows_redirects && a->reader.location != NULL &&
           (status == 307 || status == 308 ||
            (a->call->form == NULL && status >= 301 && status <= 303));
}

static void resolve_path(struct evhttp_uri *to, const struct evhttp_uri *base)
{
    const char *path = evhttp_uri_get_path(to), *base_path = evhttp_uri_get_path(base);
    const char *slash = strrchr(base_path, '/');
    char *joined = NULL;

    if (path[0] == '/')
        return;
    CHECK(asprintf(&joined, "%.*s/%s", slash != NULL ? (int)(slash - base_path) : 0, base_path,
                   path) >= 0);
    (void)evhttp_uri_set_path(to, path[0] == '\0' ? base_path : joined);
    free(joined);
}

/* Returns NULL if the reference is malformed. */
static struct evhttp_uri *resolve(const char *reference, const struct evhttp_uri *base)
{
    struct evhttp_uri *to = evhttp_uri_parse(reference);

    if (to == NULL || evhttp_uri_get_scheme(to) != NULL)
        return to;
    (void)evhttp_uri_set_scheme(to, evhttp_uri_get_scheme(base));
    if (evhttp_uri_get_host(to) == NULL) {
        (void)evhttp_uri_set_host(to, evhttp_uri_get_host(base));
        (void)evhttp_uri_set_port(to, evhttp_uri_get_port(base));
        resolve_path(to, base);
    }
    return to;
}

/* As in Java, a redirect must keep the scheme. */
static bool follow_redirect(struct attempt *a)
{
    const struct attempt from = *a;
    bool has_secret = a->call->form != NULL || a->call->authorization != NULL;

    a->uri = resolve(a->reader.location, from.uri);
    a->failure = NULL;
    if (!read_uri(a))
        a->failure = "it redirects to a malformed URL";
    else if (strcasecmp(evhttp_uri_get_scheme(a->uri), evhttp_uri_get_scheme(from.uri)) != 0)
        a->failure = "it redirects to a URL with another scheme; configure the final URL";
    else if (has_secret && (strcasecmp(a->host, from.host) != 0 || a->port != from.port))
        a->failure = "it redirects the client's secret to another server; configure the final URL";
    evhttp_uri_free(from.uri);
    return a->failure == NULL;
}

static bool get_response(struct attempt *a)
{
    for (int redirects = 0; try_all_addresses(a); redirects++) {
        a->is_certificate_refused = false; /* that was at another address */
        if (!is_redirected(a))
            return true;
        a->failure = "it redirects too many times";
        if (redirects == HTTP_CLIENT_REDIRECTS_MAX || !follow_redirect(a))
            break;
    }
    return false;
}

enum err http_client_call(const struct http_call *call, struct http_result *out, struct errmsg *why)
{
    struct attempt a = {.call = call, .uri = evhttp_uri_parse(call->url), .base = event_base_new()};

    *out = (struct http_result){.body = NULL};
    http_reader_init(&a.reader);
    if (a.base == NULL) {
        a.failure = "too many files are open";
    } else if (!read_uri(&a)) {
        a.failure = "the URL is malformed";
    } else if (get_response(&a)) {
        out->status = a.reader.status;
        out->size = evbuffer_get_length(a.reader.body);
        out->body = xcalloc(1, out->size + 1);
        (void)evbuffer_remove(a.reader.body, out->body, out->size);
    }
    out->is_malformed = a.reader.stage == HTTP_READER_FAILED;
    out->is_certificate_refused = a.is_certificate_refused;
    out->may_have_other_scheme = a.may_have_other_scheme && a.reader.status == 0;
    http_reader_deinit(&a.reader);
    if (a.base != NULL)
        event_base_free(a.base);
    if (a.uri != NULL)
        evhttp_uri_free(a.uri);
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
