#include "broker/lab/relay.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "broker/lab/ports.h"
#include "broker/lab/process.h"
#include "broker/os/clock.h"
#include "protocol/wire/frame.h"

enum {
    LINKS_MAX = RELAY_CONNECTIONS_MAX + 300, /* the rest is for the nodes */
    LISTENERS = LAB_NODES_MAX * LANES,
    RETRY_MS = 5,     /* while a frame waits */
    LOOKUP_MS = 500,  /* between two attempts to find a connection's origin */
    LINGER_MS = 1000, /* for the requests in flight behind a lost response */
};

enum { CALLER, NODE };

/* What has been read from one end, for the other. */
struct flow {
    uint8_t length[FRAME_LENGTH_SIZE];
    uint8_t *data;
    size_t size, received, sent;
    int64_t trap, until_ms;
};

struct link {
    enum relay_lane lane;
    int fds[2];
    struct flow flows[2];
    int node, origin; /* indexes; the origin is -1 until it is known */
    int64_t lookup_ms;
    bool is_closed;
    bool is_half_closed; /* an HTTP client has sent everything, and may still read */
    struct wire_session session;
};

struct relay {
    uv_thread_t thread;
    uv_mutex_t lock; /* the thread holds it, except in poll() */
    int wake;
    bool stops;
    struct wire *wire;
    struct relay_node nodes[LAB_NODES_MAX];
    int listeners[LISTENERS];
    int64_t now_ms, accept_ms;
    size_t large_bytes[2];
    size_t link_count;
    struct link *links[LINKS_MAX];
    struct pollfd polled[1 + LISTENERS + 2 * LINKS_MAX];
};

/* ---- frames ---- */

static size_t charge_of(size_t size)
{
    return size > RELAY_SMALL_BYTES ? size - FRAME_LENGTH_SIZE : 0;
}

static bool flow_allocate(struct relay *r, struct link *l, int from, size_t size)
{
    if (r->large_bytes[from] + charge_of(size) > RELAY_BYTES_MAX)
        return false;
    r->large_bytes[from] += charge_of(size);
    l->flows[from].data = xmalloc(size);
    l->flows[from].size = size;
    return true;
}

static void flow_clear(struct relay *r, struct link *l, int from)
{
    r->large_bytes[from] -= charge_of(l->flows[from].size);
    free(l->flows[from].data);
    l->flows[from] = (struct flow){0};
}

static bool is_whole(const struct flow *f)
{
    return f->data != NULL && f->received == f->size;
}

static void respond(struct relay *r, struct link *l, const struct ioqueue *response)
{
    struct flow *f = &l->flows[NODE];

    flow_clear(r, l, CALLER);
    flow_clear(r, l, NODE);
    l->is_closed |= !flow_allocate(r, l, NODE, response->bytes_total);
    for (size_t i = 0; f->data != NULL && i < response->count; i++) {
        const struct ioslice *s = ioqueue_at(response, i);

        memcpy(f->data + f->received, s->buf->ptr + s->offset, s->len);
        f->received += s->len;
    }
}

static void on_frame(struct relay *r, struct link *l, int from)
{
    struct flow *f = &l->flows[from];
    struct bytes frame = {f->data + FRAME_LENGTH_SIZE, (int32_t)(f->size - FRAME_LENGTH_SIZE)};
    struct wire_decision d = from == CALLER
                                 ? wire_on_request(r->wire, &l->session, frame, r->now_ms)
                                 : wire_on_response(r->wire, &l->session, frame, r->now_ms);

    l->is_closed |= d.closes;
    if (d.response.bytes_total > 0) {
        respond(r, l, &d.response);
        f = &l->flows[NODE];
    }
    f->trap = d.trap;
    f->until_ms = d.until_ms;
    if (d.drops)
        flow_clear(r, l, from);
    ioqueue_deinit(&d.response);
}

/* The bytes that recv() or send() has moved. */
static size_t moved(struct link *l, ssize_t result)
{
    l->is_closed |= result == 0 || (result < 0 && errno != EAGAIN && errno != EINTR);
    return result > 0 ? (size_t)result : 0;
}

static void read_frame(struct relay *r, struct link *l, int from)
{
    struct flow *f = &l->flows[from];
    int fd = l->fds[from];

    if (f->received < FRAME_LENGTH_SIZE)
        f->received +=
            moved(l, recv(fd, f->length + f->received, FRAME_LENGTH_SIZE - f->received, 0));
    if (f->received < FRAME_LENGTH_SIZE)
        return;
    if (f->data == NULL) {
        size_t size = load_be32(f->length);

        l->is_closed |= size == 0 || size > RELAY_BYTES_MAX;
        if (l->is_closed || !flow_allocate(r, l, from, FRAME_LENGTH_SIZE + size))
            return;
        memcpy(f->data, f->length, FRAME_LENGTH_SIZE);
    }
    f->received += moved(l, recv(fd, f->data + f->received, f->size - f->received, 0));
    if (is_whole(f))
        on_frame(r, l, from);
}

static void read_bytes(struct relay *r, struct link *l, int from)
{
    struct flow *f = &l->flows[from];

    CHECK(flow_allocate(r, l, from, RELAY_SMALL_BYTES));

    ssize_t result = recv(l->fds[from], f->data, f->size, 0);
    bool half_closes = result == 0 && from == CALLER && l->lane == LANE_REGISTRY &&
                       shutdown(l->fds[NODE], SHUT_WR) == 0;

    l->is_half_closed |= half_closes;
    f->size = f->received = half_closes ? 0 : moved(l, result);
    if (f->size == 0)
        flow_clear(r, l, from);
}

/* ---- connections ---- */

static bool is_between_nodes(enum relay_lane lane)
{
    return lane == LANE_BROKER || lane == LANE_CONTROLLER;
}

static bool is_cut(struct relay *r, struct link *l)
{
    int pids[LAB_NODES_MAX];
    bool is_any_cut = false;

    if (!is_between_nodes(l->lane)) {
        const struct trap *due = wire_due(r->wire, r->now_ms);

        /* The application counts as dead from the moment at which the fault has aimed. */
        return r->nodes[l->node].is_cut_from_clients ||
               (due != NULL && due->fault.kind == FAULT_KILL_APP &&
                (due->instance == l->session.instance || l->session.instance == 0));
    }
    for (int i = 0; i < LAB_NODES_MAX; i++) {
        pids[i] = r->nodes[i].pid;
        is_any_cut |= r->nodes[i].is_cut_from_nodes;
    }
    if (!is_any_cut || r->nodes[l->node].is_cut_from_nodes)
        return is_any_cut;
    if (l->origin < 0 && r->now_ms >= l->lookup_ms) {
        l->origin = port_find_peer(l->fds[CALLER], pids, LAB_NODES_MAX);
        l->lookup_ms = clock_now_ms() + LOOKUP_MS;
    }
    return l->origin < 0 || r->nodes[l->origin].is_cut_from_nodes;
}

static bool is_held(struct relay *r, const struct link *l, int from)
{
    const struct flow *f = &l->flows[from];

    if (l->lane == LANE_CLIENT && from == CALLER && is_whole(f) && !l->is_closed &&
        wire_holds_request(r->wire, &l->session, r->now_ms))
        return true;
    return r->now_ms < f->until_ms && (f->trap == 0 || wire_trap(r->wire, f->trap) != NULL);
}

static bool may_read(const struct link *l, int from)
{
    if (l->lane == LANE_CLIENT && from == CALLER &&
        (l->session.awaits_response || l->flows[NODE].received > 0))
        return false;
    return !is_whole(&l->flows[from]) && !(from == CALLER && l->is_half_closed);
}

static bool lacks_memory(const struct flow *f)
{
    return f->data == NULL && f->received == FRAME_LENGTH_SIZE;
}

/* Fills two entries for poll(). Returns whether the link also waits for something else. */
static bool link_watch(struct relay *r, struct link *l, struct pollfd *p)
{
    bool waits = false, is_stalled = is_cut(r, l);

    p[CALLER] = (struct pollfd){l->fds[CALLER], is_stalled ? POLLRDHUP : 0, 0};
    p[NODE] = (struct pollfd){l->fds[NODE], 0, 0};
    for (int from = CALLER; from <= NODE && !is_stalled; from++) {
        const struct flow *f = &l->flows[from];

        if (is_held(r, l, from) || lacks_memory(f))
            waits = true;
        else if (is_whole(f))
            p[!from].events |= POLLOUT;
        else if (may_read(l, from))
            p[from].events |= POLLIN;
    }
    if (waits && l->session.awaits_response)
        p[CALLER].events |= POLLRDHUP;
    if (l->is_half_closed && p[NODE].events == 0)
        p[NODE].fd = -1; /* poll() would report POLLHUP without a pause */
    return waits || is_stalled || l->session.closes_ms != 0;
}

/* As in a network that loses only the responses, the node first gets all that the client has sent.
 */
static bool has_drained(const struct relay *r, const struct link *l)
{
    char next;

    return r->now_ms >= l->session.closes_ms + LINGER_MS ||
           (r->now_ms >= l->session.closes_ms && !l->session.awaits_response &&
            l->flows[CALLER].received == 0 && recv(l->fds[CALLER], &next, 1, MSG_PEEK) <= 0);
}

static void link_serve(struct relay *r, struct link *l, const struct pollfd *p)
{
    /* After a half close, POLLHUP comes while the rest of the response is still unread. */
    int events = p[CALLER].revents | (l->is_half_closed ? 0 : p[NODE].revents);

    /* LB6: a request that waits in the relay is dropped if its sender gives up. */
    l->is_closed |= (events & (POLLRDHUP | POLLHUP | POLLERR)) != 0;
    for (int from = CALLER; from <= NODE && !l->is_closed; from++) {
        struct flow *f = &l->flows[from];
        bool reads = may_read(l, from) && ((p[from].revents & POLLIN) != 0 || lacks_memory(f));

        if ((!reads && !is_whole(f)) || is_cut(r, l))
            continue;
        if (reads && l->lane == LANE_CLIENT)
            read_frame(r, l, from);
        else if (reads)
            read_bytes(r, l, from);
        if (l->is_closed || !is_whole(f) || is_held(r, l, from))
            continue;
        f->sent +=
            moved(l, send(l->fds[!from], f->data + f->sent, f->size - f->sent, MSG_NOSIGNAL));
        if (f->sent == f->size)
            flow_clear(r, l, from);
    }
    l->is_closed |= l->session.closes_ms != 0 && has_drained(r, l);
}

static void remove_closed(struct relay *r)
{
    for (size_t i = r->link_count; i-- > 0;) {
        struct link *l = r->links[i];

        if (!l->is_closed && !r->stops)
            continue;
        for (int end = CALLER; end <= NODE; end++) {
            close(l->fds[end]);
            flow_clear(r, l, end);
        }
        free(l);
        r->links[i] = r->links[--r->link_count];
    }
}

static int healthy_node(const struct relay *r)
{
    for (int i = 0; i < LAB_NODES_MAX; i++)
        if (r->nodes[i].is_ready && !r->nodes[i].is_cut_from_clients)
            return i;
    return 0;
}

/* If only one instance runs, every client counts as that one, which saves the search in /proc. */
static int32_t find_instance(const struct relay *r, int caller)
{
    enum { PROCESSES_MAX = 256 };
    int leaders[LAB_INSTANCE_SLOTS] = {0}, pids[PROCESSES_MAX], numbers[PROCESSES_MAX];
    int32_t running = 0, last = 0;

    for (int32_t i = 1; i < LAB_INSTANCE_SLOTS; i++) {
        leaders[i] = r->wire->instances[i].pid;
        running += leaders[i] != 0;
        last = leaders[i] != 0 ? i : last;
    }
    if (running < 2)
        return last;

    int count = process_list(leaders, LAB_INSTANCE_SLOTS, pids, numbers, PROCESSES_MAX);
    int found = port_find_peer(caller, pids, count);

    return found >= 0 ? numbers[found] : 0;
}

static void accept_link(struct relay *r, int listener)
{
    enum relay_lane lane = (enum relay_lane)(listener % LANES);
    int node = lane == LANE_REGISTRY ? healthy_node(r) : listener / LANES;
    int caller = port_accept(r->listeners[listener]);
    size_t limit = is_between_nodes(lane) ? LINKS_MAX : RELAY_CONNECTIONS_MAX;

    if (caller < 0) {
        r->accept_ms = r->now_ms + RETRY_MS; /* the descriptors may be used up */
        return;
    }

    /* poll() fails if it gets more entries than the process may have descriptors. */
    bool can_poll = 1 + LISTENERS + 2 * (r->link_count + 1) <= (size_t)sysconf(_SC_OPEN_MAX);
    int fd = can_poll && r->link_count < limit ? port_connect(r->nodes[node].bound[lane]) : -1;

    if (fd < 0) {
        close(caller);
        return;
    }

    struct link *l = xmalloc(sizeof *l);

    *l = (struct link){lane, {caller, fd}, .node = node, .origin = -1, .session.node = node + 1};
    if (lane == LANE_CLIENT)
        l->session.instance = find_instance(r, caller);
    r->links[r->link_count++] = l;
}

static void turn(struct relay *r)
{
    struct pollfd *listening = r->polled + 1, *linked = listening + LISTENERS;
    bool waits = r->now_ms < r->accept_ms;
    eventfd_t wakes;

    r->polled[0] = (struct pollfd){r->wake, POLLIN, 0};
    for (int i = 0; i < LISTENERS; i++)
        listening[i] = (struct pollfd){waits ? -1 : r->listeners[i], POLLIN, 0};
    for (size_t i = 0; i < r->link_count; i++)
        waits |= link_watch(r, r->links[i], linked + 2 * i);
    uv_mutex_unlock(&r->lock);
    poll(r->polled, 1 + LISTENERS + 2 * r->link_count, waits ? RETRY_MS : -1);
    uv_mutex_lock(&r->lock);
    r->now_ms = clock_now_ms();
    if (r->polled[0].revents != 0)
        eventfd_read(r->wake, &wakes);
    for (size_t i = 0; i < r->link_count; i++)
        link_serve(r, r->links[i], linked + 2 * i);
    for (int i = 0; i < LISTENERS; i++)
        if (listening[i].revents != 0 && r->listeners[i] >= 0)
            accept_link(r, i);
    remove_closed(r);
}

static void run(void *arg)
{
    struct relay *r = arg;

    uv_mutex_lock(&r->lock);
    while (!r->stops)
        turn(r);
    uv_mutex_unlock(&r->lock);
}

/* ---- the other thread ---- */

struct relay *relay_new(struct wire *wire)
{
    int wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);

    if (wake < 0)
        return NULL;

    struct relay *r = xcalloc(1, sizeof *r);

    r->wake = wake;
    r->wire = wire;
    for (int i = 0; i < LISTENERS; i++)
        r->listeners[i] = -1;
    CHECK(uv_mutex_init(&r->lock) == 0);
    CHECK(uv_thread_create(&r->thread, run, r) == 0);
    return r;
}

struct wire *relay_lock(struct relay *r)
{
    uv_mutex_lock(&r->lock);
    return r->wire;
}

void relay_unlock(struct relay *r)
{
    uv_mutex_unlock(&r->lock);
}

static void unlock_and_wake(struct relay *r)
{
    uv_mutex_unlock(&r->lock);
    eventfd_write(r->wake, 1);
}

void relay_free(struct relay *r)
{
    relay_lock(r);
    r->stops = true;
    unlock_and_wake(r);
    uv_thread_join(&r->thread);
    for (int i = 0; i < LISTENERS; i++)
        if (r->listeners[i] >= 0)
            close(r->listeners[i]);
    close(r->wake);
    uv_mutex_destroy(&r->lock);
    free(r);
}

bool relay_set_node(struct relay *r, int32_t id, const struct relay_node *node)
{
    bool is_set = true;

    relay_lock(r);
    r->nodes[id - 1] = *node;
    for (int lane = 0; lane < LANES; lane++) {
        int *fd = &r->listeners[(id - 1) * LANES + lane];
        bool listens = node->pid != 0 || lane == LANE_REGISTRY;

        if (listens && *fd < 0) {
            *fd = port_listen(node->advertised[lane]);
            is_set &= *fd >= 0;
        } else if (!listens && *fd >= 0) {
            shutdown(*fd, SHUT_RDWR); /* poll() would keep it listening */
            close(*fd);
            *fd = -1;
        }
    }
    for (size_t i = 0; i < r->link_count; i++) {
        struct link *l = r->links[i];

        l->is_closed |= l->node == id - 1 && node->pid == 0;
    }
    unlock_and_wake(r);
    return is_set;
}

void relay_drop_clients(struct relay *r, int32_t instance)
{
    relay_lock(r);
    for (size_t i = 0; i < r->link_count; i++) {
        struct link *l = r->links[i];

        l->is_closed |=
            l->lane == LANE_CLIENT && (l->session.instance == instance || l->session.instance == 0);
    }
    unlock_and_wake(r);
}
