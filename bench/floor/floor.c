/* bench/floor/floor.c -- a server that does the least that a Kafka broker can do for a Produce.
 *
 *   floor PORT DIRECTORY
 *
 * It checks each batch's CRC, decompresses it and appends it as it came. It does not look at the
 * records, and has no segments, index files, replicas, quotas or metrics. One thread reads from
 * every connection that is ready, syncs once if a topic needs it, and then sends the responses. It
 * blocks while it sends, so it is only for the benchmark's own clients, and it listens only on
 * loopback.
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

#include "bench/floor/floor_requests.h"
#include "bench/load/raw_client.h"

#define FRAME_MAX  ((size_t)8 << 20)
#define READ_SIZE  ((size_t)256 << 10)
#define EVENTS_MAX 256
#define SLICES_MAX 256

struct client {
    int fd;
    bool has_ended;
    struct ioqueue output;
    size_t input_size;
    uint8_t input[FRAME_MAX + READ_SIZE];
};

/* A large frame is read up to its end and no further, so that it is never moved in the buffer. */
static size_t next_read_size(const struct client *c)
{
    size_t frame = c->input_size >= 4 ? 4 + (size_t)load_be32(c->input) : 0;

    return frame > READ_SIZE / 4 ? frame - c->input_size : READ_SIZE;
}

static bool read_requests(struct floor *f, struct client *c)
{
    ssize_t n = recv(c->fd, c->input + c->input_size, next_read_size(c), 0);
    size_t at = 0;

    if (n <= 0)
        return false;
    c->input_size += (size_t)n;
    while (c->input_size - at >= 4) {
        size_t size = load_be32(c->input + at);

        if (size > FRAME_MAX)
            return false;
        if (c->input_size - at - 4 < size)
            break;
        if (!floor_answer(f, c->input + at + 4, size, &c->output))
            return false;
        at += 4 + size;
    }
    c->input_size -= at;
    if (at > 0)
        memmove(c->input, c->input + at, c->input_size);
    return true;
}

static ssize_t send_front(const struct client *c)
{
    const struct ioslice *s = ioqueue_at(&c->output, 0);
    struct iovec slices[SLICES_MAX];
    struct msghdr message = {.msg_iov = slices};

    if (s->buf->ptr == NULL) {
        off_t position = (off_t)(s->buf->file_offset + s->offset);

        return sendfile(c->fd, ((const struct floor_range *)s->buf)->fd, &position, s->len);
    }
    while (message.msg_iovlen < c->output.count && message.msg_iovlen < SLICES_MAX) {
        s = ioqueue_at(&c->output, message.msg_iovlen);
        if (s->buf->ptr == NULL)
            return sendmsg(c->fd, &message, MSG_MORE);
        slices[message.msg_iovlen++] =
            (struct iovec){(void *)(uintptr_t)(s->buf->ptr + s->offset), s->len};
    }
    return sendmsg(c->fd, &message, 0);
}

static void send_responses(struct client *c)
{
    while (!c->has_ended && c->output.count > 0) {
        ssize_t n = send_front(c);

        if (n > 0)
            ioqueue_consume(&c->output, (size_t)n);
        else
            c->has_ended = true;
    }
    if (c->has_ended) {
        close(c->fd);
        ioqueue_deinit(&c->output);
        free(c);
    }
}

static void accept_client(int poller, int listener)
{
    struct epoll_event event = {.events = EPOLLIN};
    int fd = accept(listener, NULL, NULL), on = 1;
    struct client *c;

    if (fd < 0)
        return;
    event.data.ptr = c = xmalloc(sizeof *c);
    c->fd = fd;
    c->has_ended = false;
    c->input_size = 0;
    ioqueue_init(&c->output);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event) != 0)
        fail("cannot poll a connection");
}

static int listen_on(int port)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;

    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || listen(fd, 1024) != 0)
        fail("cannot listen on port %d", port);
    return fd;
}

int main(int argc, char **argv)
{
    static struct floor f;
    struct epoll_event events[EVENTS_MAX] = {{.events = EPOLLIN}};
    int poller = epoll_create1(0), listener;

    if (argc != 3)
        fail("usage: floor PORT DIRECTORY");
    f.port = (int)strtol(argv[1], NULL, 10);
    f.directory = argv[2];
    arena_init(&f.arena, FRAME_MAX);
    signal(SIGPIPE, SIG_IGN);
    listener = listen_on(f.port);
    if (epoll_ctl(poller, EPOLL_CTL_ADD, listener, &events[0]) != 0)
        fail("cannot poll the listener");
    for (;;) {
        int count = epoll_wait(poller, events, EVENTS_MAX, -1);

        for (int i = 0; i < count; i++) {
            struct client *c = events[i].data.ptr;

            if (c == NULL)
                accept_client(poller, listener);
            else
                c->has_ended = !read_requests(&f, c);
        }
        floor_sync(&f);
        for (int i = 0; i < count; i++)
            if (events[i].data.ptr != NULL)
                send_responses(events[i].data.ptr);
    }
}
