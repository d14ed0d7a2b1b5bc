/* broker/os/env_uv_connect.c -- loop_connect() on libuv. host_dial.h makes the decisions. */
#include "broker/os/env_uv_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "broker/os/env_uv_resolver.h"
#include "broker/os/host_dial.h"

/* ---- a connection whose address no answer has confirmed yet ---- */

struct address_review {
    struct resolver *resolver;
    struct resolver_watch watch;
    struct host_dial dial;
    struct loop_timer timer;
    int fd; /* the stream's */
};

static void on_review(struct loop_timer *t)
{
    struct address_review *v = CONTAINER_OF(t, struct address_review, timer);
    uint64_t now_ns = monotonic_ns();

    (void)resolver_lock(v->resolver);

    enum host_dial_review result = host_dial_review(&v->dial, now_ns);

    resolver_unlock(v->resolver);
    if (result == HOST_DIAL_UNCONFIRMED)
        loop_timer_set(t, now_ns + HOST_DIAL_RETRY_NS);
    else if (result == HOST_DIAL_MOVED) /* the stream's owner sees its end, and connects again */
        (void)shutdown(v->fd, SHUT_RDWR);
}

/* Returns NULL if the address is confirmed. */
static struct address_review *review_new(struct resolver *r, struct host_dial *dial, int fd)
{
    struct address_review *v = NULL;

    (void)resolver_lock(r);
    if (host_dial_review(dial, monotonic_ns()) != HOST_DIAL_CONFIRMED) {
        v = xmalloc(sizeof *v);
        *v = (struct address_review){.resolver = r, .dial = *dial, .fd = fd};
        resolver_watch(r, &v->watch, dial->name->text);
    }
    resolver_unlock(r);
    return v;
}

void env_uv_review_start(struct address_review *v, struct loop *loop)
{
    if (v == NULL)
        return;
    loop_timer_init(&v->timer, loop, on_review);
    loop_timer_set(&v->timer, monotonic_ns() + HOST_DIAL_RETRY_NS);
}

void env_uv_review_stop(struct address_review *v)
{
    if (v == NULL || v->timer.loop == NULL)
        return;
    loop_timer_stop(&v->timer);
    v->timer.loop = NULL;
}

void env_uv_review_free(struct address_review *v)
{
    if (v == NULL)
        return;
    env_uv_review_stop(v);
    (void)resolver_lock(v->resolver);
    resolver_unwatch(&v->watch);
    resolver_unlock(v->resolver);
    free(v);
}

/* ---- connecting ---- */

struct attempt {
    struct connecting *c; /* NULL: it has ended, and only waits for the watch's message */
    struct uv_env_loop *loop;
    struct resolver *resolver;
    struct resolver_watch watch;
    struct host_dial dial;
    struct loop_timer timer;
    struct sockaddr_storage to;
    int port;
    int fd;          /* -1: none */
    uv_poll_t *poll; /* while the socket connects */
};

static void on_poll_closed(uv_handle_t *h)
{
    free(h);
}

/* libuv lets go of the descriptor at once, and of the handle later. */
static void stop_polling(struct attempt *a)
{
    if (a->poll != NULL)
        uv_close((uv_handle_t *)a->poll, on_poll_closed);
    a->poll = NULL;
}

static void close_socket(struct attempt *a)
{
    stop_polling(a);
    if (a->fd >= 0)
        close(a->fd);
    a->fd = -1;
}

static void attempt_free(struct attempt *a)
{
    struct uv_env_loop *l = a->loop;

    free(a);
    env_uv_attempt_over(l);
}

/* Returns whether the caller must free the attempt. Otherwise on_wake() does. */
static bool detach(struct attempt *a)
{
    a->c->attempt = NULL;
    a->c = NULL;
    close_socket(a);
    loop_timer_stop(&a->timer);
    (void)resolver_lock(a->resolver);
    resolver_unwatch(&a->watch);
    resolver_unlock(a->resolver);
    return !a->watch.is_posted;
}

static void finish(struct attempt *a, enum err e)
{
    struct connecting *c = a->c;
    struct stream *s = NULL;

    if (e == ERR_NONE) {
        s = env_uv_dialed_stream(a->fd, &a->to, review_new(a->resolver, &a->dial, a->fd));
        a->fd = -1;
    }

    bool is_unused = detach(a);

    c->done(c, e, s);
    if (is_unused)
        attempt_free(a);
}

static void fail_address(struct attempt *a, int error)
{
    bool lacks_family = a->to.ss_family == AF_INET6 &&
                        (error == EADDRNOTAVAIL || error == EAFNOSUPPORT || error == ENETUNREACH);

    close_socket(a);
    if (lacks_family)
        host_dial_on_result(&a->dial, ERR_NOT_FOUND);
    else
        host_dial_on_result(&a->dial, error == ECONNREFUSED ? ERR_REFUSED : ERR_CLOSED);
}

static void drive(struct attempt *a);

static void on_writable(uv_poll_t *h, int status, int events)
{
    struct attempt *a = h->data;
    int error = 0;
    socklen_t size = sizeof error;

    (void)events;
    turn_enter(a->loop);
    stop_polling(a);
    if (getsockopt(a->fd, SOL_SOCKET, SO_ERROR, &error, &size) != 0 || (status < 0 && error == 0))
        error = ECONNRESET;
    if (error != 0)
        fail_address(a, error);
    else
        host_dial_on_result(&a->dial, ERR_NONE);
    drive(a);
}

static void open_socket(struct attempt *a)
{
    socklen_t size = resolver_socket_address(a->dial.address.text, a->port, &a->to);

    close_socket(a);
    a->fd = socket(a->to.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (a->fd < 0 ||
        (connect(a->fd, (const struct sockaddr *)&a->to, size) != 0 && errno != EINPROGRESS)) {
        fail_address(a, errno);
        return;
    }
    a->poll = xmalloc(sizeof *a->poll);
    CHECK(uv_poll_init(&a->loop->uv, a->poll, a->fd) == 0);
    a->poll->data = a;
    CHECK(uv_poll_start(a->poll, UV_WRITABLE, on_writable) == 0);
}

static void drive(struct attempt *a)
{
    struct host_dial_step step;

    do {
        (void)resolver_lock(a->resolver);
        step = host_dial_poll(&a->dial, monotonic_ns());
        resolver_unlock(a->resolver);
        if (step.action == HOST_DIAL_CONNECT)
            open_socket(a);
    } while (step.action == HOST_DIAL_CONNECT);
    if (step.action == HOST_DIAL_WAIT)
        loop_timer_set(&a->timer, step.wake_ns);
    else
        finish(a, step.err);
}

static void on_timer(struct loop_timer *t)
{
    drive(CONTAINER_OF(t, struct attempt, timer));
}

static void on_wake(struct message *m)
{
    struct attempt *a = CONTAINER_OF(m, struct attempt, watch.message);

    (void)resolver_lock(a->resolver);
    a->watch.is_posted = false;
    resolver_unlock(a->resolver);
    if (a->c != NULL)
        drive(a);
    else
        attempt_free(a);
}

void env_uv_connect(struct loop *loop, struct connecting *c)
{
    struct attempt *a = c->attempt = xmalloc(sizeof *a);

    *a = (struct attempt){.c = c,
                          .loop = loop_of(loop),
                          .resolver = env_uv_resolver(loop->env),
                          .watch = {.loop = loop, .message.run = on_wake},
                          .port = c->port,
                          .fd = -1};
    a->loop->attempts++;
    loop_timer_init(&a->timer, loop, on_timer);
    loop_timer_set(&a->timer, 0); /* done() must not run inside this call */

    struct host_cache *cache = resolver_lock(a->resolver);

    resolver_watch(a->resolver, &a->watch, c->host);
    host_dial_begin(&a->dial, cache, a->watch.name, c->deadline_ns, monotonic_ns());
    resolver_unlock(a->resolver);
}

void env_uv_connect_cancel(struct loop *loop, struct connecting *c)
{
    struct attempt *a = c->attempt;

    (void)loop;
    if (detach(a))
        attempt_free(a);
}
