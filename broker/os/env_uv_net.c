/* broker/os/env_uv_net.c -- streams and listeners on libuv. */
#include "broker/os/env_uv_internal.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include "protocol/base/descriptors.h"
#include "storage/format/loans.h"
#include "storage/os/disk_posix.h"

#define IOVECS_MAX       64
#define SMALL_BYTES_MAX  ((size_t)16 * 1024) /* of files, in one sendmsg */
#define JOINED_BYTES_MAX ((size_t)4000)
#define SENDFILE_BYTES_MAX                                                                         \
    (1u << 20) /* one call's share, so that one reader cannot hold a worker */
#define SEND_BYTES_PER_CALL ((size_t)4 << 20)
/* For how long a range that was in the page cache is taken to be still there. */
#define WARM_NS           100000000u
#define PEER_TEXT_MAX     (INET6_ADDRSTRLEN + 16)
#define ACCEPTS_PER_EVENT 64
#define ACCEPT_RETRY_NS   100000000u
#define SILENCE_MS        3000 /* of another machine */

/* ---- streams ---- */

struct uv_stream {
    struct stream stream;
    uv_poll_t poll;
    int fd;
    bool attached;
    unsigned asked; /* by stream_want() */
    int wanted;     /* libuv's event bits now started */
    /* A response may wait long for a slow reader, and the kernel may evict its pages meanwhile.
     * They are then loaded on the pool, because the loop must not wait for the disk. */
    struct job load;
    struct iobuf *loading; /* NULL: no load is under way */
    bool is_closed;        /* during a load, which then frees the stream */
    struct {
        const struct file *file; /* only compared */
        uint64_t from, to, until_ns;
    } warm;                        /* the range that is being loaded, or was last found in memory */
    struct address_review *review; /* may be NULL */
    char peer[PEER_TEXT_MAX], host[INET6_ADDRSTRLEN];
};

static struct uv_stream *stream_of(const struct stream *s)
{
    return CONTAINER_OF((struct stream *)(uintptr_t)s, struct uv_stream, stream);
}

static void on_poll(uv_poll_t *h, int status, int events)
{
    struct uv_stream *s = h->data;
    struct uv_env_loop *l = loop_of(s->stream.loop);
    unsigned e = 0;

    turn_enter(l);
    if (status < 0)
        e |= STREAM_HANGUP;
    if (events & (UV_READABLE | UV_DISCONNECT))
        e |= STREAM_READABLE;
    if (events & UV_WRITABLE)
        e |= STREAM_WRITABLE;
    s->stream.on_event(&s->stream, e);
}

static void uv_stream_attach(struct stream *stream)
{
    struct uv_stream *s = stream_of(stream);

    CHECK(uv_poll_init(&loop_of(stream->loop)->uv, &s->poll, s->fd) == 0);
    s->poll.data = s;
    s->attached = true;
    env_uv_review_start(s->review, stream->loop);
}

static void uv_stream_want(struct stream *stream, unsigned events)
{
    struct uv_stream *s = stream_of(stream);
    int wanted = ((events & STREAM_READABLE) ? UV_READABLE : 0) |
                 ((events & STREAM_WRITABLE) && s->loading == NULL ? UV_WRITABLE : 0);

    s->asked = events;
    if (wanted == s->wanted)
        return;
    s->wanted = wanted;
    if (wanted == 0)
        uv_poll_stop(&s->poll);
    else
        CHECK(uv_poll_start(&s->poll, wanted, on_poll) == 0);
}

static enum err uv_stream_read(struct stream *stream, void *p, size_t size, size_t *n_read)
{
    struct uv_stream *s = stream_of(stream);
    ssize_t n;

    do
        n = recv(s->fd, p, size, 0);
    while (n < 0 && errno == EINTR);
    if (n < 0)
        return errno == EAGAIN || errno == EWOULDBLOCK ? ERR_AGAIN : ERR_CLOSED;
    *n_read = (size_t)n;
    return ERR_NONE;
}

/* How many bytes at the front of a file's slice are in memory. If none are, `warm` names the range
 * to load. */
static size_t warm_bytes(struct uv_stream *s, const struct ioslice *sl)
{
    struct file *f = sl->buf->file;
    uint64_t from = sl->buf->file_offset + sl->offset, now_ns = loop_now_ns(s->stream.loop);
    size_t size = MIN(sl->len, (size_t)SENDFILE_BYTES_MAX);
    bool is_trusted = loans_state(sl->buf) == LOAN_TRUSTED;

    if (is_trusted && f == s->warm.file && from >= s->warm.from && from < s->warm.to &&
        now_ns < s->warm.until_ns)
        return MIN(size, (size_t)(s->warm.to - from));

    bool is_resident = is_trusted && file_resident(f, from, size);

    s->warm.file = f;
    s->warm.from = from;
    s->warm.to = from + size;
    s->warm.until_ns = is_resident ? now_ns + WARM_NS : 0;
    return is_resident ? size : 0;
}

/* On the pool. */
static void load(struct job *j)
{
    const struct uv_stream *s = CONTAINER_OF(j, struct uv_stream, load);

    loans_load(s->loading, s->warm.from, (size_t)(s->warm.to - s->warm.from));
}

static void on_loaded(struct job *j)
{
    struct uv_stream *s = CONTAINER_OF(j, struct uv_stream, load);
    struct uv_env_loop *l = loop_of(s->stream.loop);

    iobuf_unref(s->loading);
    s->loading = NULL;
    s->warm.until_ns = monotonic_ns() + WARM_NS;
    if (s->is_closed)
        free(s);
    else if (!uv_is_closing((uv_handle_t *)&s->poll))
        uv_stream_want(&s->stream, s->asked);
    env_uv_attempt_over(l);
}

static void begin_load(struct uv_stream *s, const struct ioslice *sl)
{
    s->loading = iobuf_ref(sl->buf);
    s->load.work = load;
    s->load.done = on_loaded;
    s->load.report_to = s->stream.loop;
    loop_of(s->stream.loop)->attempts++;
    uv_stream_want(&s->stream, s->asked);
    env_pool_submit_to(s->stream.loop->env, sl->buf->file->pool_set, JOB_READ, &s->load);
}

/* Where the slice's bytes are in memory: there already, or read into `room`, of which `used` bytes
 * are taken. NULL: it is for sendfile. */
static const uint8_t *slice_bytes(struct uv_stream *s, const struct ioslice *sl, uint8_t *room,
                                  size_t *used)
{
    struct file *f = sl->buf->file;
    uint8_t *copy = room + *used;
    size_t n = 0;

    if (sl->buf->ptr != NULL)
        return sl->buf->ptr + sl->offset;
    if (sl->len > SMALL_BYTES_MAX - *used || warm_bytes(s, sl) < sl->len ||
        file_read(f, sl->buf->file_offset + sl->offset, copy, sl->len, &n) != ERR_NONE ||
        n != sl->len)
        return NULL;
    *used += n;
    return copy;
}

/* Sends leading slices with one call, small ranges of files among them: a sendfile between two
 * sendmsg costs more than their copy, and a packet of its own, which wakes the peer once more.
 * -> -1 as sendmsg; 0: the first slice is for sendfile. */
static __attribute__((noinline)) ssize_t send_leading(struct uv_stream *s, const struct ioqueue *q)
{
    uint8_t room[SMALL_BYTES_MAX];
    struct iovec iov[IOVECS_MAX];
    const struct ioslice *sl;
    const uint8_t *bytes;
    size_t n = 0, used = 0;

    while (n < IOVECS_MAX && (sl = ioqueue_at(q, n)) != NULL &&
           (bytes = slice_bytes(s, sl, room, &used)) != NULL) {
        iov[n].iov_base = (void *)(uintptr_t)bytes;
        iov[n].iov_len = sl->len;
        n++;
    }
    if (n == 0)
        return 0;

    struct msghdr msg = {.msg_iov = iov, .msg_iovlen = n};
    bool more = ioqueue_at(q, n) != NULL;

    return sendmsg(s->fd, &msg, MSG_NOSIGNAL | (more ? MSG_MORE : 0));
}

/* Returns as send_leading(). For a short response, a copy costs less than the kernel's vector. */
static ssize_t send_memory(struct uv_stream *s, const struct ioqueue *q)
{
    const struct ioslice *sl = ioqueue_at(q, 0);
    uint8_t joined[JOINED_BYTES_MAX];
    size_t size = 0;

    if (q->count == 1 && sl->buf->ptr != NULL)
        return send(s->fd, sl->buf->ptr + sl->offset, sl->len, MSG_NOSIGNAL);
    if (q->bytes_total > sizeof joined)
        return send_leading(s, q);
    for (size_t i = 1; sl != NULL; sl = ioqueue_at(q, i++)) {
        if (sl->buf->file == NULL)
            memcpy(joined + size, sl->buf->ptr + sl->offset, sl->len);
        else if (sl->buf->ptr == NULL ||
                 !disk_posix_copy(joined + size, sl->buf->ptr + sl->offset, sl->len))
            return send_leading(s, q);
        size += sl->len;
    }
    return send(s->fd, joined, size, MSG_NOSIGNAL);
}

static ssize_t send_file(struct uv_stream *s, const struct ioslice *sl)
{
    size_t size = warm_bytes(s, sl);

    if (size == 0 && loans_state(sl->buf) == LOAN_DAMAGED) {
        errno = EIO;
        return -1;
    }
    if (size == 0) {
        begin_load(s, sl);
        errno = EAGAIN;
        return -1;
    }

    ssize_t n = disk_posix_send(sl->buf->file, s->fd, sl->buf->file_offset + sl->offset, size);

    if (n == 0) { /* the file is shorter than what was published: never send something else */
        errno = EIO;
        return -1;
    }
    return n;
}

static enum err uv_stream_send(struct stream *stream, struct ioqueue *q)
{
    struct uv_stream *s = stream_of(stream);
    const struct ioslice *sl;
    size_t before = q->bytes_total;

    while ((sl = ioqueue_at(q, 0)) != NULL) {
        if (s->loading != NULL || before - q->bytes_total >= SEND_BYTES_PER_CALL)
            return ERR_AGAIN;

        ssize_t n = send_memory(s, q);

        if (n == 0)
            n = send_file(s, sl);
        if (n >= 0)
            ioqueue_consume(q, (size_t)n);
        else if (errno == EAGAIN || errno == EWOULDBLOCK)
            return ERR_AGAIN;
        else if (errno != EINTR)
            return ERR_CLOSED;
    }
    return ERR_NONE;
}

static const char *uv_stream_peer(const struct stream *stream)
{
    return stream_of(stream)->peer;
}

static const char *uv_stream_peer_host(const struct stream *stream)
{
    return stream_of(stream)->host;
}

static void on_stream_closed(uv_handle_t *h)
{
    struct uv_stream *s = h->data;

    if (s->fd >= 0)
        close(s->fd);
    s->is_closed = true;
    if (s->loading == NULL)
        free(s);
}

static void uv_stream_close(struct stream *stream)
{
    struct uv_stream *s = stream_of(stream);

    env_uv_review_free(s->review);
    if (s->attached) {
        uv_close((uv_handle_t *)&s->poll, on_stream_closed);
    } else {
        close(s->fd);
        free(s);
    }
}

static const struct stream_ops uv_stream_ops = {
    .attach = uv_stream_attach,
    .want = uv_stream_want,
    .read = uv_stream_read,
    .send = uv_stream_send,
    .peer = uv_stream_peer,
    .peer_host = uv_stream_peer_host,
    .close = uv_stream_close,
};

/* libuv forgets the descriptor at once, but needs the old handle's memory until a later turn. */
struct stream *env_uv_stream_detach(struct stream *stream)
{
    struct uv_stream *old = stream_of(stream), *s = xcalloc(1, sizeof *s);

    CHECK(stream->ops == &uv_stream_ops && old->attached);
    s->stream.ops = &uv_stream_ops;
    s->fd = old->fd;
    memcpy(s->peer, old->peer, sizeof s->peer);
    memcpy(s->host, old->host, sizeof s->host);
    s->review = old->review;
    env_uv_review_stop(s->review);
    old->review = NULL;
    old->fd = -1;
    uv_stream_close(stream);
    return &s->stream;
}

int env_uv_socket_of(const struct stream *s)
{
    return s->ops == &uv_stream_ops ? stream_of(s)->fd : -1;
}

bool env_uv_socket_is_full(int socket)
{
    return poll(&(struct pollfd){.fd = socket, .events = POLLOUT}, 1, 0) == 0;
}

static const void *address_of(const struct sockaddr_storage *s)
{
    return s->ss_family == AF_INET6
               ? (const void *)&((const struct sockaddr_in6 *)(const void *)s)->sin6_addr
               : (const void *)&((const struct sockaddr_in *)(const void *)s)->sin_addr;
}

/* Both ends have one address: the peer is on this machine. */
static bool is_local(int fd, const struct sockaddr_storage *from)
{
    struct sockaddr_storage own;
    socklen_t size = sizeof own;
    size_t bytes = from->ss_family == AF_INET6 ? sizeof(struct in6_addr) : sizeof(struct in_addr);

    return getsockname(fd, (struct sockaddr *)&own, &size) == 0 &&
           own.ss_family == from->ss_family &&
           memcmp(address_of(&own), address_of(from), bytes) == 0;
}

/* BBR, where it is the system's default, spaces what is sent by a timer. Inside one machine there
 * is no queue to spare, and the timers cost half of what a large Fetch costs (measured). */
static void send_unpaced(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, "reno", sizeof "reno" - 1);
}

/* TCP sends into a link that has fallen silent again and again, each time after twice as long, and
 * notices for as long as the silence lasted that it is over. A new connection is there at once. */
static void notice_silence(int fd)
{
    int second = 1, most_ms = SILENCE_MS;

    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &second, sizeof second);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &second, sizeof second);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &most_ms, sizeof most_ms);
}

/* An IPv4 address is one also where IPv6 carries it. -> its port */
int env_uv_address_text(const struct sockaddr *at, char out[INET6_ADDRSTRLEN])
{
    if (at->sa_family == AF_INET6) {
        const struct sockaddr_in6 *a = (const void *)at;
        bool mapped = IN6_IS_ADDR_V4MAPPED(&a->sin6_addr);

        inet_ntop(mapped ? AF_INET : AF_INET6, &a->sin6_addr.s6_addr[mapped ? 12 : 0], out,
                  INET6_ADDRSTRLEN);
        return ntohs(a->sin6_port);
    }

    const struct sockaddr_in *a = (const void *)at;

    inet_ntop(AF_INET, &a->sin_addr, out, INET6_ADDRSTRLEN);
    return ntohs(a->sin_port);
}

static struct stream *stream_new(int fd, const struct sockaddr_storage *from)
{
    struct uv_stream *s = xcalloc(1, sizeof *s);
    int one = 1;

    s->stream.ops = &uv_stream_ops;
    s->fd = fd;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);
    if (is_local(fd, from))
        send_unpaced(fd);

    int port = env_uv_address_text((const void *)from, s->host);

    (void)snprintf(s->peer, sizeof s->peer, strchr(s->host, ':') != NULL ? "[%s]:%d" : "%s:%d",
                   s->host, port);
    return &s->stream;
}

struct stream *env_uv_dialed_stream(int fd, const struct sockaddr_storage *to,
                                    struct address_review *review)
{
    notice_silence(fd);

    struct stream *s = stream_new(fd, to);

    stream_of(s)->review = review;
    return s;
}

/* ---- listeners ---- */

struct uv_listener {
    struct listener listener;
    uv_poll_t poll;
    struct loop *loop;
    struct loop_timer retry; /* out of descriptors: accept again a little later */
    int fd, port;
    bool for_clients;
    void (*on_accept)(void *ctx, struct stream *s);
    void (*on_refuse)(void *ctx);
    void *ctx;
};

static struct uv_listener *listener_of(const struct listener *l)
{
    return CONTAINER_OF((struct listener *)(uintptr_t)l, struct uv_listener, listener);
}

/* The first descriptor number that this listener's connections may not have [H41]. */
static int64_t descriptors_end(const struct uv_listener *l)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY)
        return INT64_MAX;
    return l->for_clients ? descriptors_reserve_start((int64_t)limit.rlim_cur)
                          : descriptors_peers_end((int64_t)limit.rlim_cur);
}

static void on_connection(uv_poll_t *h, int status, int events)
{
    struct uv_listener *l = h->data;

    (void)events;
    turn_enter(loop_of(l->loop));
    if (status < 0)
        return;
    /* on_accept() may pause the listener. */
    for (int i = 0; i < ACCEPTS_PER_EVENT && uv_is_active((uv_handle_t *)&l->poll); i++) {
        struct sockaddr_storage from;
        socklen_t size = sizeof from;
        int fd = accept4(l->fd, (struct sockaddr *)&from, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (fd < 0) {
            if (errno == EINTR || errno == ECONNABORTED)
                continue;
            if (errno == EMFILE || errno == ENFILE)
                descriptors_note_shortage(l->loop->env);
            if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
                uv_poll_stop(&l->poll); /* level triggered: it would spin */
                loop_timer_set(&l->retry, monotonic_ns() + ACCEPT_RETRY_NS);
            }
            return;
        }
        if (fd < descriptors_end(l)) {
            l->on_accept(l->ctx, stream_new(fd, &from));
        } else {
            descriptors_note_shortage(l->loop->env);
            if (l->on_refuse != NULL)
                l->on_refuse(l->ctx);
            close(fd);
        }
    }
}

static void on_accept_retry(struct loop_timer *t)
{
    struct uv_listener *l = CONTAINER_OF(t, struct uv_listener, retry);

    CHECK(uv_poll_start(&l->poll, UV_READABLE, on_connection) == 0);
}

static void uv_listener_pause(struct listener *listener, bool paused)
{
    struct uv_listener *l = listener_of(listener);

    if (paused)
        uv_poll_stop(&l->poll);
    else
        CHECK(uv_poll_start(&l->poll, UV_READABLE, on_connection) == 0);
}

static int uv_listener_port(const struct listener *l)
{
    return listener_of(l)->port;
}

static void on_listener_closed(uv_handle_t *h)
{
    struct uv_listener *l = h->data;

    close(l->fd);
    free(l);
}

static void uv_listener_close(struct listener *l)
{
    loop_timer_stop(&listener_of(l)->retry);
    uv_close((uv_handle_t *)&listener_of(l)->poll, on_listener_closed);
}

static const struct listener_ops uv_listener_ops = {
    .port = uv_listener_port,
    .pause = uv_listener_pause,
    .close = uv_listener_close,
};

/* All addresses, both families, by one socket where IPv6 exists. */
static int listen_socket(const struct addrinfo *a, int backlog)
{
    int one = 1, zero = 0;
    int fd = socket(a->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (a->ai_family == AF_INET6)
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &zero, sizeof zero);
    if (bind(fd, a->ai_addr, a->ai_addrlen) != 0 || listen(fd, backlog) != 0) {
        int saved = errno;

        close(fd);
        errno = saved;
        return -1;
    }
    return fd;
}

static int bound_port(int fd)
{
    struct sockaddr_storage at;
    socklen_t size = sizeof at;

    if (getsockname(fd, (struct sockaddr *)&at, &size) != 0)
        return 0;
    return at.ss_family == AF_INET6 ? ntohs(((struct sockaddr_in6 *)(void *)&at)->sin6_port)
                                    : ntohs(((struct sockaddr_in *)(void *)&at)->sin_port);
}

static bool all_addresses(const char *host)
{
    return host[0] == '\0' || strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

enum err env_uv_listen(struct loop *loop, const struct listen_options *o, struct listener **out,
                       struct errmsg *why)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    struct addrinfo *found = NULL;
    bool any = all_addresses(o->host);
    char port[16];
    int fd = -1;

    (void)snprintf(port, sizeof port, "%d", o->port);

    int rv = getaddrinfo(any ? "::" : o->host, port, &hints, &found);

    if (rv != 0 && any)
        rv = getaddrinfo("0.0.0.0", port, &hints, &found);
    if (rv != 0) {
        errmsg_set(why, "%s:%d: cannot resolve the host: %s", o->host, o->port, gai_strerror(rv));
        return ERR_IO;
    }
    /* A name with addresses of both families stands for the older one, as in Java: its clients try
     * no other. */
    for (const struct addrinfo *a = found; a != NULL && fd < 0; a = a->ai_next)
        fd = a->ai_family == AF_INET ? listen_socket(a, o->backlog) : -1;
    for (const struct addrinfo *a = found; a != NULL && fd < 0; a = a->ai_next)
        fd = a->ai_family != AF_INET ? listen_socket(a, o->backlog) : -1;
    freeaddrinfo(found);
    if (fd < 0 && any && errno == EAFNOSUPPORT &&
        getaddrinfo("0.0.0.0", port, &hints, &found) == 0) {
        fd = listen_socket(found, o->backlog);
        freeaddrinfo(found);
    }
    if (fd < 0) {
        errmsg_set(why, "%s:%d: cannot listen: %s", any ? "*" : o->host, o->port, strerror(errno));
        return ERR_IO;
    }

    struct uv_listener *l = xcalloc(1, sizeof *l);

    l->listener.ops = &uv_listener_ops;
    l->loop = loop;
    l->fd = fd;
    l->port = bound_port(fd);
    l->for_clients = o->for_clients;
    l->on_accept = o->on_accept;
    l->on_refuse = o->on_refuse;
    l->ctx = o->ctx;
    CHECK(uv_poll_init(&loop_of(loop)->uv, &l->poll, fd) == 0);
    l->poll.data = l;
    loop_timer_init(&l->retry, loop, on_accept_retry);
    CHECK(uv_poll_start(&l->poll, UV_READABLE, on_connection) == 0);
    *out = &l->listener;
    return ERR_NONE;
}
