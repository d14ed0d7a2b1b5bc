#include "broker/http/http_listener.h"

#include <errno.h>
#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <event2/bufferevent_ssl.h>
#include <event2/event.h>
#include <event2/http.h>
#include <event2/listener.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "protocol/base/check.h"

#define BACKLOG          1024
#define ACCEPT_RETRY_US  100000
#define JOINED_BYTES_MAX 8192
#define DRAIN_STEP_MS    10

/* ---- responses ---- */

static void on_body_sent(const void *body, size_t size, void *to_free)
{
    (void)body;
    (void)size;
    free(to_free);
}

void http_respond(struct evhttp_request *r, int status, const char *content_type, const void *body,
                  size_t size, void *to_free)
{
    struct evkeyvalq *headers = evhttp_request_get_output_headers(r);
    struct bufferevent *buffers =
        evhttp_connection_get_bufferevent(evhttp_request_get_connection(r));
    char length[24];

    (void)snprintf(length, sizeof length, "%zu", size);
    (void)evhttp_add_header(headers, "Content-Type", content_type);
    (void)evhttp_add_header(headers, "Content-Length", length);
    if (size == 0 || evhttp_request_get_command(r) == EVHTTP_REQ_HEAD)
        free(to_free);
    else
        CHECK(evbuffer_add_reference(evhttp_request_get_output_buffer(r), body, size, on_body_sent,
                                     to_free) == 0);
    evhttp_send_reply(r, status, NULL, NULL);
    /* With TLS, the headers and the body would each take a record and a system call. */
    if (bufferevent_openssl_get_ssl(buffers) != NULL && size <= JOINED_BYTES_MAX)
        (void)evbuffer_pullup(bufferevent_get_output(buffers), -1);
}

/* ---- the port ---- */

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

static void note_address(struct http_listener *l, struct evconnlistener *listener)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } address = {0};
    socklen_t size = sizeof address;

    CHECK(getsockname(evconnlistener_get_fd(listener), &address.any, &size) == 0);
    if (address.any.sa_family == AF_INET6) {
        l->port = ntohs(address.v6.sin6_port);
        l->is_loopback = IN6_IS_ADDR_LOOPBACK(&address.v6.sin6_addr);
    } else {
        l->port = ntohs(address.v4.sin_port);
        l->is_loopback = ntohl(address.v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
    }
}

static enum err fail(const struct http_listener *l, const char *reason, struct errmsg *why)
{
    errmsg_set(why, "%s %s:%d: %s", l->options.title, l->options.host, l->options.port, reason);
    return ERR_IO;
}

/* One socket takes both families, whatever net.ipv6.bindv6only says. */
static struct evconnlistener *listen_on_both_families(const struct http_listener *l)
{
    const struct sockaddr_in6 any = {.sin6_family = AF_INET6,
                                     .sin6_port = htons((uint16_t)l->options.port)};
    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    struct evconnlistener *listener = NULL;

    if (fd < 0)
        return NULL;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
    if (setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &(int){0}, sizeof(int)) == 0 &&
        bind(fd, (const struct sockaddr *)&any, sizeof any) == 0)
        listener = evconnlistener_new(l->base, NULL, NULL,
                                      LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC, BACKLOG, fd);
    if (listener == NULL)
        (void)close(fd);
    return listener;
}

static struct evconnlistener *listen_on(const struct http_listener *l, struct errmsg *why)
{
    const struct http_listener_options *o = &l->options;
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    struct evconnlistener *listener = o->host[0] == '\0' ? listen_on_both_families(l) : NULL;
    char service[16];

    if (listener != NULL)
        return listener;
    (void)snprintf(service, sizeof service, "%d", o->port);
    if (getaddrinfo(o->host[0] != '\0' ? o->host : "0.0.0.0", service, &hints, &found) != 0) {
        errmsg_set(why, "%s %s:%d: cannot resolve the host; check %s", o->title, o->host, o->port,
                   o->key);
        return NULL;
    }
    listener = evconnlistener_new_bind(
        l->base, NULL, NULL, LEV_OPT_CLOSE_ON_FREE | LEV_OPT_CLOSE_ON_EXEC | LEV_OPT_REUSEABLE,
        BACKLOG, found->ai_addr, (int)found->ai_addrlen);

    if (listener == NULL)
        (void)fail(l, strerror(errno), why);
    freeaddrinfo(found);
    return listener;
}

/* ---- the thread ---- */

static void on_stop(evutil_socket_t fd, short events, void *ctx)
{
    const struct timeval step = {.tv_usec = DRAIN_STEP_MS * 1000L};
    struct http_listener *l = ctx;

    (void)fd;
    (void)events;
    l->is_stopping = true;
    if (l->drained_ms >= l->options.drain_ms || !http_connections_any_responds(l->connections)) {
        (void)event_base_loopbreak(l->base);
        return;
    }
    l->drained_ms += DRAIN_STEP_MS;
    CHECK(evtimer_add(l->drain, &step) == 0);
}

static void *serve(void *ctx)
{
    struct http_listener *l = ctx;

    (void)pthread_setname_np(pthread_self(), l->options.thread_name);
    (void)event_base_dispatch(l->base);
    return NULL;
}

/* libevent would write a line to standard error for some of the things that clients do. */
static void drop_log_line(int severity, const char *text)
{
    (void)severity;
    (void)text;
}

static void set_up(struct http_listener *l, struct evconnlistener *listener)
{
    const struct http_listener_options *o = &l->options;
    const int on = 1;

    note_address(l, listener);
    /* Connections inherit it. With TLS, a body would wait for the acknowledgement of its headers.
     */
    (void)setsockopt(evconnlistener_get_fd(listener), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    l->http = evhttp_new(l->base);
    l->stop = event_new(l->base, l->stop_fd, EV_READ, on_stop, l);
    l->drain = evtimer_new(l->base, on_stop, l);
    CHECK(l->http != NULL && l->stop != NULL && l->drain != NULL);
    CHECK(event_add(l->stop, NULL) == 0);
    CHECK(evhttp_bind_listener(l->http, listener) != NULL);
    evconnlistener_set_error_cb(listener, on_accept_failed);
    evhttp_set_timeout(l->http, o->idle_s);
    evhttp_set_max_headers_size(l->http, o->header_bytes_max);
    evhttp_set_max_body_size(l->http, o->body_bytes_max);
    if (o->reads_refused_body)
        CHECK(evhttp_set_flags(l->http, EVHTTP_SERVER_LINGERING_CLOSE) == 0);
    evhttp_set_allowed_methods(l->http, UINT16_MAX); /* on_request() refuses the others */
    evhttp_set_gencb(l->http, o->on_request, o->ctx);
    l->connections = http_connections_new(l->base, l->http, &o->connections);
}

/* libevent changes a socket's events several times for each request. With the changelist, only the
 * result reaches the kernel. That is safe because no descriptor is duplicated. */
static struct event_base *base_new(void)
{
    struct event_config *config = event_config_new();

    CHECK(config != NULL &&
          event_config_set_flag(config, EVENT_BASE_FLAG_EPOLL_USE_CHANGELIST) == 0);

    struct event_base *base = event_base_new_with_config(config);

    event_config_free(config);
    return base;
}

enum err http_listener_init(struct http_listener *l, const struct http_listener_options *o,
                            struct errmsg *why)
{
    struct evconnlistener *listener = NULL;

    event_set_log_callback(drop_log_line);
    *l = (struct http_listener){.options = *o, .stop_fd = eventfd(0, EFD_CLOEXEC)};
    l->base = l->stop_fd >= 0 ? base_new() : NULL;
    if (l->base == NULL)
        (void)fail(l, strerror(errno), why);
    else
        listener = listen_on(l, why);
    if (listener == NULL) {
        http_listener_deinit(l);
        return ERR_IO;
    }
    set_up(l, listener);
    return ERR_NONE;
}

enum err http_listener_start(struct http_listener *l, struct errmsg *why)
{
    if (pthread_create(&l->thread, NULL, serve, l) != 0)
        return fail(l, "cannot start a thread", why);
    return ERR_NONE;
}

void http_listener_stop(struct http_listener *l)
{
    CHECK(eventfd_write(l->stop_fd, 1) == 0);
    CHECK(pthread_join(l->thread, NULL) == 0);
}

void http_listener_close(struct http_listener *l)
{
    if (l->http == NULL)
        return;
    evhttp_free(l->http);
    l->http = NULL;
}

void http_listener_deinit(struct http_listener *l)
{
    if (l->connections != NULL) {
        http_listener_close(l);
        http_connections_free(l->connections);
        event_free(l->stop);
        event_free(l->drain);
    }
    if (l->base != NULL)
        event_base_free(l->base);
    if (l->stop_fd >= 0)
        close(l->stop_fd);
}
