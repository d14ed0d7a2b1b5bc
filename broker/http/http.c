#include "broker/http/http.h"

#include <errno.h>
#include <event2/buffer.h>
#include <event2/event.h>
#include <event2/http.h>
#include <event2/listener.h>
#include <netdb.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "broker/config/config_console.h"
#include "broker/config/config_tls.h"
#include "broker/context/in_sync.h"
#include "broker/http/http_connections.h"
#include "broker/http/http_console.h"
#include "broker/http/http_scrapes.h"
#include "broker/network/worker.h"

#define CONNECTION_IDLE_S 10
#define HEADER_BYTES_MAX  16384
#define BODY_BYTES_MAX    16384
#define BACKLOG           1024
#define ACCEPT_RETRY_US   100000

struct http_server {
    struct node *node;
    struct event_base *base;
    struct evhttp *http;
    struct http_connections *connections;
    struct http_scrapes *scrapes;
    struct http_console *console; /* NULL until its first request */
    bool is_loopback;
    int stop_fd; /* once it is readable, it stays so */
    struct event *stop;
    pthread_t thread;
    int port;
};

/* ---- requests ---- */

static void answer(struct evhttp_request *r, int status, const char *type, const char *text,
                   size_t size)
{
    struct evkeyvalq *headers = evhttp_request_get_output_headers(r);
    char length[24];

    (void)snprintf(length, sizeof length, "%zu", size);
    (void)evhttp_add_header(headers, "Content-Type", type);
    (void)evhttp_add_header(headers, "Content-Length", length);
    if (evhttp_request_get_command(r) != EVHTTP_REQ_HEAD)
        CHECK(evbuffer_add(evhttp_request_get_output_buffer(r), text, size) == 0);
    evhttp_send_reply(r, status, NULL, NULL);
}

static void answer_text(struct evhttp_request *r, int status, const char *text)
{
    answer(r, status, "text/plain; charset=utf-8", text, strlen(text));
}

/* The console is made when it is first asked for, so it costs an idle node nothing. */
static void answer_console(struct http_server *s, struct evhttp_request *r, const char *path)
{
    if (s->console == NULL) {
        const struct console_options options = {.node = s->node,
                                                .authorizer =
                                                    s->node->workers[0]->options.authorizer,
                                                .is_loopback = s->is_loopback,
                                                .cancel_fd = s->stop_fd};

        s->console = http_console_new(s->base, s->connections, &options);
    }
    http_console_serve(s->console, r, path);
}

static void answer_in_sync(struct http_server *s, struct evhttp_request *r)
{
    struct errmsg why;
    char line[sizeof why.text + 1];

    if (in_sync_now(s->node, &why)) {
        answer_text(r, HTTP_OK, "in sync\n");
        return;
    }
    (void)snprintf(line, sizeof line, "%s\n", why.text);
    answer_text(r, HTTP_SERVUNAVAIL, line);
}

static void on_request(struct evhttp_request *r, void *ctx)
{
    struct http_server *s = ctx;
    enum evhttp_cmd_type method = evhttp_request_get_command(r);
    bool only_reads = method == EVHTTP_REQ_GET || method == EVHTTP_REQ_HEAD;
    const char *path = evhttp_uri_get_path(evhttp_request_get_evhttp_uri(r));

    http_connections_on_request(s->connections, r);
    if (path == NULL)
        path = "";
    if ((only_reads || method == EVHTTP_REQ_POST) && console_owns_path(path))
        answer_console(s, r, path);
    else if (!only_reads)
        answer_text(r, HTTP_BADMETHOD, "GET only\n");
    else if (strcmp(path, "/metrics") == 0)
        http_scrapes_serve(s->scrapes, r);
    else if (strcmp(path, "/live") == 0)
        answer_text(r, HTTP_OK, "live\n");
    else if (strcmp(path, "/in-sync") == 0)
        answer_in_sync(s, r);
    else if (strcmp(path, "/ready") != 0)
        answer_text(r, HTTP_NOTFOUND, "try /metrics, /live, /ready or /in-sync\n");
    else if (node_is_ready(s->node))
        answer_text(r, HTTP_OK, "ready\n");
    else
        answer_text(r, HTTP_SERVUNAVAIL, "not ready\n");
}

/* ---- the listener ---- */

static void on_accept_again(evutil_socket_t fd, short events, void *listener)
{
    (void)fd;
    (void)events;
    (void)evconnlistener_enable(listener);
}

/* Without a free file descriptor, accept() fails at once and the listener stays readable. */
static void on_accept_failed(struct evconnlistener *listener, void *ctx)
{
    const struct timeval pause = {.tv_usec = ACCEPT_RETRY_US};

    (void)ctx;
    if (event_base_once(evconnlistener_get_base(listener), -1, EV_TIMEOUT, on_accept_again,
                        listener, &pause) == 0)
        (void)evconnlistener_disable(listener);
}

static void note_address(struct http_server *s, struct evconnlistener *listener)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } address = {0};
    socklen_t size = sizeof address;

    CHECK(getsockname(evconnlistener_get_fd(listener), &address.any, &size) == 0);
    if (address.any.sa_family == AF_INET6) {
        s->port = ntohs(address.v6.sin6_port);
        s->is_loopback = IN6_IS_ADDR_LOOPBACK(&address.v6.sin6_addr);
    } else {
        s->port = ntohs(address.v4.sin_port);
        s->is_loopback = ntohl(address.v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    }
}

static struct evconnlistener *listen_on(struct event_base *base, const char *host, int port,
                                        struct errmsg *why)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    struct evconnlistener *listener;
    char service[16];

    (void)snprintf(service, sizeof service, "%d", port);
    if (getaddrinfo(host[0] != '\0' ? host : NULL, service, &hints, &found) != 0) {
        errmsg_set(why, "metrics listener %s:%d: cannot resolve the host; check metrics.listener",
                   host, port);
        return NULL;
    }
    listener = evconnlistener_new_bind(
        base, NULL, NULL, LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC | LEV_OPT_REUSEABLE,
        BACKLOG, found->ai_addr, (int)found->ai_addrlen);
    if (listener == NULL)
        errmsg_set(why, "metrics listener %s:%d: %s", host, port, strerror(errno));
    freeaddrinfo(found);
    return listener;
}

/* ---- the thread ---- */

static void on_stop(evutil_socket_t fd, short events, void *base)
{
    (void)fd;
    (void)events;
    (void)event_base_loopbreak(base);
}

static void *serve(void *ctx)
{
    struct http_server *s = ctx;

    (void)pthread_setname_np(pthread_self(), "fluxmq-http");
    (void)event_base_dispatch(s->base);
    return NULL;
}

/* libevent would write a line to standard error for some of the things that clients do. */
static void drop_log_line(int severity, const char *text)
{
    (void)severity;
    (void)text;
}

static void server_free(struct http_server *s)
{
    if (s->http != NULL) {
        http_console_free(s->console);
        http_scrapes_free(s->scrapes);
        evhttp_free(s->http);
        http_connections_free(s->connections);
        event_free(s->stop);
    }
    if (s->base != NULL)
        event_base_free(s->base);
    if (s->stop_fd >= 0)
        close(s->stop_fd);
    free(s);
}

static void set_up(struct http_server *s, struct evconnlistener *listener)
{
    note_address(s, listener);
    s->http = evhttp_new(s->base);
    s->stop = event_new(s->base, s->stop_fd, EV_READ, on_stop, s->base);
    CHECK(s->http != NULL && s->stop != NULL);
    CHECK(event_add(s->stop, NULL) == 0);
    CHECK(evhttp_bind_listener(s->http, listener) != NULL);
    evconnlistener_set_error_cb(listener, on_accept_failed);
    evhttp_set_timeout(s->http, CONNECTION_IDLE_S);
    evhttp_set_max_headers_size(s->http, HEADER_BYTES_MAX);
    evhttp_set_max_body_size(s->http, BODY_BYTES_MAX);
    evhttp_set_allowed_methods(s->http, UINT16_MAX); /* on_request() refuses the others */
    evhttp_set_gencb(s->http, on_request, s);
    s->connections = http_connections_new(s->base, s->http, s->node->tls);
    s->scrapes = http_scrapes_new(s->base, s->connections, s->node->metrics);
}

static void log_console(const struct http_server *s, const char *host)
{
    const struct config *c = s->node->config;

    if (config_console_is_on(c, s->is_loopback) && config_console_listener(c) != NULL)
        log_info(s->node->logger, "main",
                 strchr(host, ':') != NULL ? "web console on %s://[%s]:%d/"
                                           : "web console on %s://%s:%d/",
                 config_metrics_uses_tls(c) ? "https" : "http",
                 host[0] != '\0' ? host : "localhost", s->port);
}

enum err http_server_start(struct node *n, const char *host, int port, struct http_server **out,
                           struct errmsg *why)
{
    struct http_server *s = xcalloc(1, sizeof *s);
    struct evconnlistener *listener = NULL;

    event_set_log_callback(drop_log_line);
    s->node = n;
    s->stop_fd = eventfd(0, EFD_CLOEXEC);
    s->base = s->stop_fd >= 0 ? event_base_new() : NULL;
    if (s->base == NULL)
        errmsg_set(why, "metrics listener %s:%d: %s", host, port, strerror(errno));
    else
        listener = listen_on(s->base, host, port, why);
    if (listener != NULL) {
        set_up(s, listener);
        if (pthread_create(&s->thread, NULL, serve, s) == 0) {
            log_console(s, host);
            *out = s;
            return ERR_NONE;
        }
        errmsg_set(why, "metrics listener %s:%d: cannot start a thread", host, port);
    }
    server_free(s);
    return ERR_IO;
}

int http_server_port(const struct http_server *s)
{
    return s->port;
}

void http_server_stop(struct http_server *s)
{
    CHECK(eventfd_write(s->stop_fd, 1) == 0);
    CHECK(pthread_join(s->thread, NULL) == 0);
    server_free(s);
}
