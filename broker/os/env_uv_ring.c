/* broker/os/env_uv_ring.c -- see env_uv_ring.h. */
#include "broker/os/env_uv_ring.h"

#include <errno.h>
#include <liburing.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include "broker/os/env_uv_internal.h"

/* For a single stream the ordinary system call is cheaper. */
#define STREAMS_MIN 2
#define SLICES_MAX  8 /* of one send */
#define SEND_FLAGS  (MSG_DONTWAIT | MSG_NOSIGNAL)

struct ring {
    struct stream_batch batch;
    int (*socket_of)(const struct stream *s);
    struct io_uring uring;
    bool is_open; /* false: `uring` could not be opened again, and no transfer is made */
    struct msghdr messages[STREAM_BATCH_MAX];
    struct iovec slices[STREAM_BATCH_MAX][SLICES_MAX];
    uint8_t received[STREAM_BATCH_MAX][STREAM_BATCH_BYTES];
};

static struct ring *ring_of(struct stream_batch *b)
{
    return CONTAINER_OF(b, struct ring, batch);
}

/* ---- the queues ---- */

/* Returns 0 or a negative errno. */
static int open_queues(struct ring *r)
{
    struct io_uring_params params = {.flags = 0};
    int result = io_uring_queue_init_params(STREAM_BATCH_MAX, &r->uring, &params);

    /* A kernel with this feature is Linux 5.7 or later, which has the operations that are used. */
    if (result == 0 && (params.features & IORING_FEAT_FAST_POLL) == 0) {
        io_uring_queue_exit(&r->uring);
        result = -ENOSYS;
    }
    r->is_open = result == 0;
    return result;
}

/* The queue is empty between two calls, and has room for STREAM_BATCH_MAX entries. */
static struct io_uring_sqe *next_entry(struct ring *r)
{
    struct io_uring_sqe *entry = io_uring_get_sqe(&r->uring);

    CHECK(entry != NULL);
    return entry;
}

/* Runs what was prepared, and sets the size of each transfer that succeeded. */
static void run(struct ring *r, struct stream_transfer *transfers)
{
    int prepared = r->is_open ? (int)io_uring_sq_ready(&r->uring) : 0;
    int taken = prepared > 0 ? io_uring_submit(&r->uring) : 0;

    for (int i = 0; i < taken; i++) {
        struct io_uring_cqe *completion = NULL;
        int result;

        do
            result = io_uring_wait_cqe(&r->uring, &completion);
        while (result == -EINTR);
        CHECK(result == 0);
        transfers[completion->user_data].size = (size_t)MAX(completion->res, 0);
        io_uring_cqe_seen(&r->uring, completion);
    }
    /* A kernel that is short of memory takes fewer than all. The others must never run, because the
     * caller now makes those transfers itself. */
    if (taken < prepared) {
        io_uring_queue_exit(&r->uring);
        (void)open_queues(r);
    }
}

/* ---- receiving and sending ---- */

static void ring_receive(struct stream_batch *b, struct stream_transfer *transfers, int count)
{
    struct ring *r = ring_of(b);

    CHECK(count <= STREAM_BATCH_MAX);
    for (int i = 0; i < count; i++) {
        int fd = r->socket_of(transfers[i].stream);

        transfers[i].in = r->received[i];
        transfers[i].size = 0;
        if (fd < 0 || count < STREAMS_MIN || !r->is_open)
            continue;

        struct io_uring_sqe *entry = next_entry(r);

        io_uring_prep_recv(entry, fd, r->received[i], STREAM_BATCH_BYTES, MSG_DONTWAIT);
        entry->user_data = (unsigned)i;
    }
    run(r, transfers);
}

/* A large output, or one with a range of a file, is left to stream_send(). */
static void prepare_send(struct ring *r, int i, int fd, const struct ioqueue *out)
{
    struct iovec *slices = r->slices[i];

    if (out->count == 0 || out->count > SLICES_MAX || out->bytes_total > STREAM_BATCH_BYTES)
        return;
    for (size_t k = 0; k < out->count; k++) {
        const struct ioslice *s = ioqueue_at(out, k);

        if (s->buf->ptr == NULL)
            return;
        slices[k] = (struct iovec){(void *)(uintptr_t)(s->buf->ptr + s->offset), s->len};
    }
    r->messages[i] = (struct msghdr){.msg_iov = slices, .msg_iovlen = out->count};

    struct io_uring_sqe *entry = next_entry(r);

    if (out->count == 1)
        io_uring_prep_send(entry, fd, slices[0].iov_base, slices[0].iov_len, SEND_FLAGS);
    else
        io_uring_prep_sendmsg(entry, fd, &r->messages[i], SEND_FLAGS);
    entry->user_data = (unsigned)i;
}

static void ring_send(struct stream_batch *b, struct stream_transfer *transfers, int count)
{
    struct ring *r = ring_of(b);

    CHECK(count <= STREAM_BATCH_MAX);
    for (int i = 0; i < count; i++) {
        int fd = r->socket_of(transfers[i].stream);

        transfers[i].size = 0;
        if (fd >= 0 && count >= STREAMS_MIN && r->is_open)
            prepare_send(r, i, fd, transfers[i].out);
    }
    run(r, transfers);
    for (int i = 0; i < count; i++)
        ioqueue_consume(transfers[i].out, transfers[i].size);
}

/* ---- lifecycle ---- */

static void ring_destroy(struct stream_batch *b)
{
    struct ring *r = ring_of(b);

    if (r->is_open)
        io_uring_queue_exit(&r->uring);
    free(r);
}

enum err env_uv_ring_new_for(int (*socket_of)(const struct stream *s), struct stream_batch **out,
                             struct errmsg *why)
{
    struct ring *r = xcalloc(1, sizeof *r);

    r->batch = (struct stream_batch){ring_receive, ring_send, ring_destroy};
    r->socket_of = socket_of;

    int result = open_queues(r);

    if (result != 0) {
        errmsg_set(why, "io_uring cannot be set up: %s", strerror(-result));
        ring_destroy(&r->batch);
        return ERR_IO;
    }
    *out = &r->batch;
    return ERR_NONE;
}

enum err env_uv_ring_new(struct stream_batch **out, struct errmsg *why)
{
    return env_uv_ring_new_for(env_uv_socket_of, out, why);
}
