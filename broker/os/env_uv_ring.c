/* broker/os/env_uv_ring.c -- see env_uv_ring.h. */
#include "broker/os/env_uv_ring.h"

#include <errno.h>
#include <linux/io_uring.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "broker/os/env_uv_internal.h"

/* For a single stream the ordinary system call is cheaper. */
#define STREAMS_MIN 2
#define SLICES_MAX  8 /* of one send */
/* A kernel that has both is Linux 5.7 or later, which also has the three operations below. */
#define FEATURES_NEEDED (IORING_FEAT_SINGLE_MMAP | IORING_FEAT_FAST_POLL)

struct ring {
    struct stream_batch batch;
    int (*socket_of)(const struct stream *s);
    int fd;
    struct io_uring_params layout;
    uint8_t *queues; /* the mapped submission and completion queues */
    size_t queues_size;
    struct io_uring_sqe *entries; /* mapped */
    unsigned prepared;            /* entries behind the submission queue's tail */
    struct msghdr messages[STREAM_BATCH_MAX];
    struct iovec slices[STREAM_BATCH_MAX][SLICES_MAX];
    uint8_t received[STREAM_BATCH_MAX][STREAM_BATCH_BYTES];
};

static struct ring *ring_of(struct stream_batch *b)
{
    return CONTAINER_OF(b, struct ring, batch);
}

/* ---- the queues ---- */

static _Atomic unsigned *word_at(const struct ring *r, uint32_t offset)
{
    return (_Atomic unsigned *)(void *)(r->queues + offset);
}

/* The queue is empty between two calls, and has room for STREAM_BATCH_MAX entries. */
static void prepare(struct ring *r, const struct io_uring_sqe *entry)
{
    unsigned tail = atomic_load(word_at(r, r->layout.sq_off.tail));

    r->entries[(tail + r->prepared++) % r->layout.sq_entries] = *entry;
}

static long enter(const struct ring *r, unsigned submit, unsigned await)
{
    return syscall(SYS_io_uring_enter, r->fd, submit, await, IORING_ENTER_GETEVENTS, NULL, 0);
}

/* Returns how many operations the kernel has taken. If it is short of memory, it takes fewer than
 * all. The others are withdrawn, and their transfers keep the size 0. */
static unsigned submit(struct ring *r)
{
    _Atomic unsigned *tail = word_at(r, r->layout.sq_off.tail);
    unsigned first = atomic_load(tail);

    atomic_store(tail, first + r->prepared);
    (void)enter(r, r->prepared, r->prepared);
    r->prepared = 0;

    unsigned head = atomic_load(word_at(r, r->layout.sq_off.head));

    atomic_store(tail, head);
    return head - first;
}

/* Runs what was prepared, and sets the size of each transfer that succeeded. */
static void run(struct ring *r, struct stream_transfer *transfers)
{
    const struct io_uring_cqe *completions = (void *)(r->queues + r->layout.cq_off.cqes);
    _Atomic unsigned *head = word_at(r, r->layout.cq_off.head);
    unsigned next = atomic_load(head), left = r->prepared > 0 ? submit(r) : 0;

    while (left > 0) {
        if (next == atomic_load(word_at(r, r->layout.cq_off.tail))) {
            CHECK(enter(r, 0, 1) >= 0 || errno == EINTR);
            continue;
        }

        const struct io_uring_cqe *c = &completions[next % r->layout.cq_entries];

        transfers[c->user_data].size = (size_t)MAX(c->res, 0);
        atomic_store_explicit(head, ++next, memory_order_release);
        left--;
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
        if (fd >= 0 && count >= STREAMS_MIN)
            prepare(r, &(struct io_uring_sqe){.opcode = IORING_OP_RECV,
                                              .fd = fd,
                                              .addr = (uintptr_t)r->received[i],
                                              .len = STREAM_BATCH_BYTES,
                                              .msg_flags = MSG_DONTWAIT,
                                              .user_data = (unsigned)i});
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

    bool single = out->count == 1;

    prepare(r, &(struct io_uring_sqe){
                   .opcode = single ? IORING_OP_SEND : IORING_OP_SENDMSG,
                   .fd = fd,
                   .addr = single ? (uintptr_t)slices[0].iov_base : (uintptr_t)&r->messages[i],
                   .len = single ? (uint32_t)slices[0].iov_len : 1,
                   .msg_flags = MSG_DONTWAIT | MSG_NOSIGNAL,
                   .user_data = (unsigned)i,
               });
}

static void ring_send(struct stream_batch *b, struct stream_transfer *transfers, int count)
{
    struct ring *r = ring_of(b);

    CHECK(count <= STREAM_BATCH_MAX);
    for (int i = 0; i < count; i++) {
        int fd = r->socket_of(transfers[i].stream);

        transfers[i].size = 0;
        if (fd >= 0 && count >= STREAMS_MIN)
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

    if (r->entries != NULL)
        (void)munmap(r->entries, r->layout.sq_entries * sizeof *r->entries);
    if (r->queues != NULL)
        (void)munmap(r->queues, r->queues_size);
    if (r->fd >= 0)
        (void)close(r->fd);
    free(r);
}

static void *map_part(const struct ring *r, size_t size, off_t part)
{
    void *p = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_POPULATE, r->fd, part);

    return p != MAP_FAILED ? p : NULL;
}

/* If this returns false, errno has the reason. */
static bool set_up(struct ring *r)
{
    struct io_uring_params *p = &r->layout;

    r->fd = (int)syscall(SYS_io_uring_setup, STREAM_BATCH_MAX, p);
    if (r->fd < 0)
        return false;
    if ((p->features & FEATURES_NEEDED) != FEATURES_NEEDED) {
        errno = ENOSYS;
        return false;
    }
    r->queues_size = MAX(p->sq_off.array + p->sq_entries * sizeof(unsigned),
                         p->cq_off.cqes + p->cq_entries * sizeof(struct io_uring_cqe));
    r->queues = map_part(r, r->queues_size, IORING_OFF_SQ_RING);
    if (r->queues != NULL)
        r->entries = map_part(r, p->sq_entries * sizeof *r->entries, IORING_OFF_SQES);
    if (r->entries == NULL)
        return false;
    for (unsigned i = 0; i < p->sq_entries; i++) /* each place of the queue has its own entry */
        atomic_store(word_at(r, p->sq_off.array) + i, i);
    return true;
}

enum err env_uv_ring_new_for(int (*socket_of)(const struct stream *s), struct stream_batch **out,
                             struct errmsg *why)
{
    struct ring *r = xcalloc(1, sizeof *r);

    r->batch = (struct stream_batch){ring_receive, ring_send, ring_destroy};
    r->socket_of = socket_of;
    if (!set_up(r)) {
        errmsg_set(why, "io_uring cannot be set up: %s", strerror(errno));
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
