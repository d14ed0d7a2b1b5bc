/* bench/floor/floor.c -- a server that does the least that a replicated Kafka broker can do.
 *
 *   floor ID DIRECTORY KEY_STORE PORT...
 *
 * There is one port for each node of the cluster, and ID counts them from 1. KEY_STORE is a PEM
 * file for TLS, or "-" for plaintext.
 *
 * A leader checks each batch's CRC, decompresses it and appends it as it came. Its followers fetch
 * the batch, check its CRC and append it. When all replicas have it, a producer with acks=all gets
 * its response and waiting consumers get the batch. The floor does not look at the records, and has
 * no segments, index files, producer state, elections or quotas.
 *
 * One thread reads from every connection that is ready, syncs once if a topic needs it, and then
 * sends. It trusts its clients, so it is only for the benchmarks, and it listens only on loopback.
 */
#include "bench/floor/floor.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "bench/floor/floor_fetch.h"
#include "bench/floor/floor_follower.h"
#include "bench/floor/floor_requests.h"
#include "bench/load/raw_client.h"

#define EVENTS_MAX      256
#define DIAL_TIMEOUT_US UINT64_C(60000000)

struct node {
    int poller, listener, timer;
    uint64_t timer_us; /* when the timer fires */
    struct floor_tls_context *tls;
    struct floor floor;
};

static void poll_for(const struct node *n, int operation, int fd, uint32_t events, void *owner)
{
    struct epoll_event event = {.events = events, .data.ptr = owner};

    if (epoll_ctl(n->poller, operation, fd, &event) != 0)
        fail("cannot poll a descriptor: %s", strerror(errno));
}

static void add_connection(struct node *n, int fd, bool is_to_leader)
{
    struct floor_connection *c = xcalloc(1, sizeof *c);

    c->floor = &n->floor;
    c->is_to_leader = is_to_leader;
    list_node_init(&c->in_touched);
    list_node_init(&c->in_holding);
    floor_stream_init(&c->stream, fd, n->tls ? floor_tls_new(n->tls, fd, is_to_leader) : NULL);
    poll_for(n, EPOLL_CTL_ADD, fd, EPOLLIN, c);
    if (is_to_leader)
        floor_follower_start(c);
}

static void remove_connection(struct floor_connection *c)
{
    if (list_linked(&c->in_holding))
        list_remove(&c->in_holding);
    floor_fetch_forget_connection(c);
    floor_stream_deinit(&c->stream);
    free(c->holds);
    free(c);
}

static void send_output(const struct node *n, struct floor_connection *c)
{
    struct floor_stream *s = &c->stream;
    size_t size = c->hold_count > 0 ? c->holds->position - s->sent : s->output.bytes_total;
    int error = c->has_ended ? EPIPE : floor_stream_send(s, size);

    if (error != 0 && error != EAGAIN) {
        remove_connection(c);
    } else if (c->is_blocked != (error == EAGAIN)) {
        c->is_blocked = error == EAGAIN;
        poll_for(n, EPOLL_CTL_MOD, s->fd, c->is_blocked ? EPOLLIN | EPOLLOUT : EPOLLIN, c);
    }
}

/* A timeout of epoll_wait() would start a timer for each sleep. This one is rarely set. */
static void set_timer(struct node *n)
{
    uint64_t us = n->floor.deadline_us;
    struct itimerspec when = {.it_value = {(time_t)(us / 1000000), (long)(us % 1000000 * 1000)}};

    if (us < n->timer_us) {
        CHECK(timerfd_settime(n->timer, TFD_TIMER_ABSTIME, &when, NULL) == 0);
        n->timer_us = us;
    }
}

static void send_all(struct node *n)
{
    struct floor *f = &n->floor;

    floor_sync(f);
    floor_release_holds(f);
    floor_fetch_answer_due(f);
    list_for_each_safe (touched, &f->touched) {
        list_remove(touched);
        send_output(n, list_entry(touched, struct floor_connection, in_touched));
    }
    set_timer(n);
}

static void on_event(struct node *n, const struct epoll_event *event)
{
    if (event->data.ptr == &n->listener) {
        int fd = accept(n->listener, NULL, NULL);

        if (fd >= 0)
            add_connection(n, fd, false);
    } else if (event->data.ptr == &n->timer) {
        n->timer_us = UINT64_MAX;
        floor_fetch_on_deadline(&n->floor);
    } else {
        struct floor_connection *c = event->data.ptr;
        floor_frame_handler *handle = c->is_to_leader ? floor_follower_on_response : floor_answer;

        if (event->events != EPOLLOUT && !floor_stream_receive(&c->stream, handle, c))
            c->has_ended = true;
        floor_touch(c);
    }
}

static struct sockaddr_in loopback(int port)
{
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons((uint16_t)port),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static int listen_on(int port)
{
    struct sockaddr_in address = loopback(port);
    int fd = socket(AF_INET, SOCK_STREAM, 0), on = 1;

    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(fd, (struct sockaddr *)&address, sizeof address) != 0 || listen(fd, 1024) != 0)
        fail("cannot listen on port %d", port);
    return fd;
}

/* Waits until the other node has started. */
static int dial_node(int port)
{
    struct sockaddr_in address = loopback(port);

    for (uint64_t deadline_us = now_us() + DIAL_TIMEOUT_US; now_us() < deadline_us; usleep(5000)) {
        int fd = socket(AF_INET, SOCK_STREAM, 0);

        if (connect(fd, (struct sockaddr *)&address, sizeof address) == 0)
            return fd;
        close(fd);
    }
    fail("no node listens on port %d", port);
}

static struct floor_counters *map_counters(const char *directory)
{
    int folder = open(directory, O_DIRECTORY);
    int fd = openat(folder, "counters", O_CREAT | O_TRUNC | O_RDWR, 0600);
    struct floor_counters *counters =
        mmap(NULL, sizeof *counters, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (counters == MAP_FAILED || ftruncate(fd, sizeof *counters) != 0)
        fail("cannot create the file of counters in %s", directory);
    close(fd);
    close(folder);
    return counters;
}

static void start(struct node *n, int argc, char **argv)
{
    struct floor *f = &n->floor;

    f->node_count = argc - 4;
    f->id = argc > 1 ? (int32_t)strtol(argv[1], NULL, 10) : 0;
    if (f->id < 1 || f->id > f->node_count || f->node_count > FLOOR_NODES_MAX)
        fail("usage: floor ID DIRECTORY KEY_STORE PORT..., with at most %d ports", FLOOR_NODES_MAX);
    f->directory = argv[2];
    f->counters = map_counters(f->directory);
    f->reader_end = FLOOR_NODES_MAX;
    f->deadline_us = n->timer_us = UINT64_MAX;
    for (int32_t i = 0; i < f->node_count; i++)
        f->ports[i] = (int)strtol(argv[4 + i], NULL, 10);
    list_init(&f->touched);
    list_init(&f->holding);
    arena_init(&f->arena, FLOOR_FRAME_MAX);
    n->tls = strcmp(argv[3], "-") != 0 ? floor_tls_context_new(argv[3]) : NULL;
    n->poller = epoll_create1(0);
    n->listener = listen_on(f->ports[f->id - 1]);
    n->timer = timerfd_create(CLOCK_MONOTONIC, 0);
    poll_for(n, EPOLL_CTL_ADD, n->listener, EPOLLIN, &n->listener);
    poll_for(n, EPOLL_CTL_ADD, n->timer, EPOLLIN | EPOLLET, &n->timer);
    for (int32_t i = 0; i < f->node_count; i++)
        if (i + 1 != f->id)
            add_connection(n, dial_node(f->ports[i]), true);
}

int main(int argc, char **argv)
{
    static struct node n;
    struct epoll_event events[EVENTS_MAX];

    signal(SIGPIPE, SIG_IGN);
    start(&n, argc, argv);
    for (;;) {
        int count;

        send_all(&n);
        count = epoll_wait(n.poller, events, EVENTS_MAX, -1);
        for (int i = 0; i < count; i++)
            on_event(&n, &events[i]);
    }
}
