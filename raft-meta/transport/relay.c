/* raft-meta/transport/relay.c -- see relay.h. */
#include "raft-meta/transport/relay.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define READ_BYTES ((size_t)16 << 10)
#define PEER_BYTES 64
#define RETRY_MS   60000

struct relays {
    struct loop *home, *away; /* `away` is NULL until the thread has started */
    struct logger *logger;
    struct stream_layer *layer;
    stream_detach_fn *detach;
    uint64_t retry_ns; /* after the system has refused the thread */
    int count;
};

struct relay {
    struct stream stream;
    struct relays *all;
    char peer[PEER_BYTES], host[PEER_BYTES];
    struct message notice, end; /* run at home */
    struct message work;        /* runs on the socket's loop */
    unsigned wanted;            /* only for the home loop */

    struct mutex lock;
    struct loop *loop GUARDED_BY(lock), *target GUARDED_BY(lock); /* of the socket */
    struct ioqueue inbox GUARDED_BY(lock), outbox GUARDED_BY(lock);
    size_t unsent_bytes GUARDED_BY(lock); /* in `outbox` and `sending` */
    bool is_blocked GUARDED_BY(lock);     /* the last send was refused in part */
    bool has_ended GUARDED_BY(lock), is_closed GUARDED_BY(lock);
    bool notice_is_posted GUARDED_BY(lock), work_is_posted GUARDED_BY(lock);

    /* Only the socket's loop uses the rest. */
    struct stream *socket;
    struct ioqueue sending;
    bool is_leaving, is_pinned;
};

static struct relay *relay_of(const struct stream *s)
{
    return CONTAINER_OF((struct stream *)(uintptr_t)s, struct relay, stream);
}

/* Unlocks, and has the socket's loop look at the relay if `wakes` is true. */
static void unlock_and_work(struct relay *r, bool wakes) RELEASE(r->lock)
{
    struct loop *loop = wakes && !r->work_is_posted ? r->loop : NULL;

    r->work_is_posted = r->work_is_posted || wakes;
    mutex_unlock(&r->lock);
    if (loop != NULL)
        loop_post(loop, &r->work);
}

/* The same for the home loop. */
static void unlock_and_notify(struct relay *r, bool wakes) RELEASE(r->lock)
{
    bool posts = wakes && !r->notice_is_posted && !r->is_closed;

    r->notice_is_posted = r->notice_is_posted || posts;
    mutex_unlock(&r->lock);
    if (posts)
        loop_post(r->stream.loop, &r->notice);
}

/* ---- on the socket's loop ---- */

/* Sends what waits, and hands `input` to the home loop. */
static void exchange(struct relay *r, struct bytes input, bool has_ended)
{
    size_t before = r->sending.bytes_total;

    if (before > 0 && stream_send(r->socket, &r->sending) == ERR_CLOSED)
        has_ended = true;

    size_t sent = before - r->sending.bytes_total;

    mutex_lock(&r->lock);
    ioqueue_push_copy(&r->inbox, input.ptr, (size_t)input.len);
    r->unsent_bytes -= sent;
    r->has_ended = r->has_ended || has_ended;

    unsigned events = (r->inbox.bytes_total < RELAY_BYTES_MAX ? STREAM_READABLE : 0u) |
                      (r->sending.bytes_total > 0 ? STREAM_WRITABLE : 0u);

    if (r->has_ended)
        events = 0;
    unlock_and_notify(r, input.len > 0 || has_ended || (sent > 0 && r->is_blocked));
    stream_want(r->socket, events);
}

static void on_socket_event(struct stream *socket, unsigned events)
{
    struct relay *r = socket->ctx;
    uint8_t input[READ_BYTES];
    enum err e = ERR_AGAIN;
    size_t size = 0;

    if (r->is_leaving)
        return;
    if ((events & (STREAM_READABLE | STREAM_HANGUP)) != 0)
        e = stream_read(socket, input, sizeof input, &size);
    exchange(r, (struct bytes){input, e == ERR_NONE ? (int32_t)size : 0},
             e != ERR_AGAIN && (e != ERR_NONE || size == 0));
}

static void on_work(struct message *m);

/* It runs behind the messages that the socket's layer had posted. A layer refuses to move a
 * connection that is in plaintext or has failed. */
static void on_leave(struct message *m)
{
    struct relay *r = CONTAINER_OF(m, struct relay, work);
    const struct relays *all = r->all;

    if (all->layer == NULL)
        r->socket = all->detach(r->socket);
    else
        r->is_pinned = !all->layer->detach(r->socket, all->detach);
    r->is_leaving = false;
    m->run = on_work;
    mutex_lock(&r->lock);
    if (!r->is_pinned)
        r->loop = r->target;
    r->work_is_posted = false;
    unlock_and_work(r, true);
}

static void on_work(struct message *m)
{
    struct relay *r = CONTAINER_OF(m, struct relay, work);

    mutex_lock(&r->lock);

    struct loop *loop = r->loop;
    bool closes = r->is_closed, leaves = !closes && !r->is_pinned && r->target != loop;

    ioqueue_splice(&r->sending, &r->outbox);
    r->work_is_posted = leaves;
    mutex_unlock(&r->lock);
    if (r->socket->loop == NULL)
        stream_attach(r->socket, loop, on_socket_event, r);
    exchange(r, (struct bytes){NULL, 0}, false);
    if (closes) {
        stream_close(r->socket);
        loop_post(r->stream.loop, &r->end);
    } else if (leaves) {
        r->is_leaving = true;
        stream_want(r->socket, 0);
        m->run = on_leave;
        loop_post(loop, m);
    }
}

/* ---- at home ---- */

static unsigned due_events(const struct relay *r) REQUIRES(r->lock)
{
    unsigned events = (r->inbox.bytes_total > 0 || r->has_ended ? STREAM_READABLE : 0u) |
                      (r->unsent_bytes < RELAY_BYTES_MAX || r->has_ended ? STREAM_WRITABLE : 0u);

    return r->is_closed ? 0 : events & r->wanted;
}

/* Events are level triggered. The relay outlives a close in the callback. */
static void on_notice(struct message *m)
{
    struct relay *r = CONTAINER_OF(m, struct relay, notice);

    mutex_lock(&r->lock);

    unsigned events = due_events(r);

    r->notice_is_posted = false;
    mutex_unlock(&r->lock);
    if (events == 0)
        return;
    r->stream.on_event(&r->stream, events);
    mutex_lock(&r->lock);
    unlock_and_notify(r, due_events(r) != 0);
}

static void on_end(struct message *m)
{
    struct relay *r = CONTAINER_OF(m, struct relay, end);

    mutex_lock(&r->lock);

    bool is_awaited = r->notice_is_posted;

    ioqueue_deinit(&r->inbox);
    ioqueue_deinit(&r->outbox);
    mutex_unlock(&r->lock);
    if (is_awaited) {
        loop_post(r->stream.loop, m);
        return;
    }
    r->all->count--;
    ioqueue_deinit(&r->sending);
    mutex_deinit(&r->lock);
    free(r);
}

static void relay_want(struct stream *s, unsigned events)
{
    struct relay *r = relay_of(s);

    if (events == r->wanted)
        return;
    r->wanted = events;
    mutex_lock(&r->lock);
    unlock_and_notify(r, due_events(r) != 0);
}

static enum err relay_read(struct stream *s, void *p, size_t size, size_t *n_read)
{
    struct relay *r = relay_of(s);

    *n_read = 0;
    mutex_lock(&r->lock);

    bool was_full = r->inbox.bytes_total >= RELAY_BYTES_MAX;
    enum err e = r->inbox.bytes_total > 0 ? ERR_NONE : r->has_ended ? ERR_CLOSED : ERR_AGAIN;

    while (*n_read < size && r->inbox.bytes_total > 0) {
        const struct ioslice *slice = ioqueue_at(&r->inbox, 0);
        size_t part = MIN(slice->len, size - *n_read);

        memcpy((uint8_t *)p + *n_read, slice->buf->ptr + slice->offset, part);
        ioqueue_consume(&r->inbox, part);
        *n_read += part;
    }
    unlock_and_work(r, was_full);
    return e;
}

/* It takes no more than it has room for, so that the caller sees the socket's progress, and its
 * urgent frames can still overtake others. */
static enum err relay_send(struct stream *s, struct ioqueue *q)
{
    struct relay *r = relay_of(s);

    mutex_lock(&r->lock);
    while (!r->has_ended && q->bytes_total > 0 && r->unsent_bytes < RELAY_BYTES_MAX) {
        const struct ioslice *slice = ioqueue_at(q, 0);
        size_t part = MIN(slice->len, RELAY_BYTES_MAX - r->unsent_bytes);

        ioqueue_push(&r->outbox, iobuf_ref(slice->buf), slice->offset, part);
        ioqueue_consume(q, part);
        r->unsent_bytes += part;
    }
    r->is_blocked = q->bytes_total > 0;

    enum err e = r->has_ended ? ERR_CLOSED : r->is_blocked ? ERR_AGAIN : ERR_NONE;

    unlock_and_work(r, r->outbox.bytes_total > 0);
    return e;
}

static const char *relay_peer(const struct stream *s)
{
    return relay_of(s)->peer;
}

static const char *relay_peer_host(const struct stream *s)
{
    return relay_of(s)->host;
}

static void relay_close(struct stream *s)
{
    struct relay *r = relay_of(s);

    mutex_lock(&r->lock);
    r->is_closed = true;
    unlock_and_work(r, true);
}

/* A relay is attached from its beginning. */
static const struct stream_ops relay_ops = {
    .want = relay_want,
    .read = relay_read,
    .send = relay_send,
    .peer = relay_peer,
    .peer_host = relay_peer_host,
    .close = relay_close,
};

static struct relay *relay_new(struct relays *all, struct stream *socket)
{
    struct relay *r = xcalloc(1, sizeof *r);

    r->stream = *socket;
    r->stream.ops = &relay_ops;
    r->all = all;
    (void)snprintf(r->peer, sizeof r->peer, "%s", stream_peer(socket));
    (void)snprintf(r->host, sizeof r->host, "%s", stream_peer_host(socket));
    r->notice.run = on_notice;
    r->end.run = on_end;
    r->work.run = on_work;
    mutex_init(&r->lock, all->home->env);
    mutex_lock(&r->lock);
    r->loop = r->target = all->home;
    mutex_unlock(&r->lock);
    r->socket = socket;
    socket->on_event = on_socket_event;
    socket->ctx = r;
    all->count++;
    return r;
}

static bool start_thread(struct relays *all)
{
    struct env *env = all->home->env;
    struct errmsg why;

    if (all->away != NULL || env_now_ns(env) < all->retry_ns)
        return all->away != NULL;
    if (env_loop_new(env, "fluxmq-feed", NULL, NULL, &all->away, &why) == ERR_NONE)
        return true;
    all->away = NULL;
    all->retry_ns = after_ms(env_now_ns(env), RETRY_MS);
    log_warn(all->logger, "peer",
             "cannot start the thread that sends metadata to observers, so the quorum's own thread "
             "does it: %s. Check the limits on threads and open files",
             why.text);
    return false;
}

struct stream *relay_move(struct relays *all, struct stream *s, bool away)
{
    if (s->ops != &relay_ops && (!away || !start_thread(all)))
        return s;

    struct relay *r = s->ops == &relay_ops ? relay_of(s) : relay_new(all, s);
    struct loop *target = away ? all->away : all->home;

    mutex_lock(&r->lock);

    bool moves = r->target != target;

    r->target = target;
    unlock_and_work(r, moves);
    return &r->stream;
}

struct relays *relays_new(struct loop *home, struct logger *logger, struct stream_layer *layer,
                          stream_detach_fn *detach)
{
    struct relays *all = xmalloc(sizeof *all);

    *all = (struct relays){.home = home, .logger = logger, .layer = layer, .detach = detach};
    return all;
}

bool relays_are_busy(const struct relays *all)
{
    return all->count > 0;
}

void relays_free(struct relays *all)
{
    CHECK(all->count == 0);
    if (all->away != NULL)
        env_loop_stop(all->away);
    free(all);
}
