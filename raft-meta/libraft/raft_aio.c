/* raft-meta/libraft/raft_aio.c -- see raft_aio.h. */
#include "raft-meta/libraft/raft_aio.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "protocol/base/check.h"
#include "raft-meta/libraft/raft_no_space.h"

/* ---- io_destroy off the loop ----
 *
 * raft_uv makes a kernel AIO context to probe the disk at each start and for each segment, and
 * destroys it on the loop. io_destroy() waits for an RCU grace period: measured 44 ms, which was
 * most of the time from exec to serving, and a stall of the meta loop at every new segment.
 * libraft reaches it through syscall(), whose definition here comes before libc's: that one call
 * is made on a thread of its own. The context is idle by then (raft_uv has reaped its last event),
 * and its number is not used again before it is gone.
 */
#if defined(__x86_64__)

static long raw_syscall(long n, const long a[6])
{
    register long r10 __asm__("r10") = a[3];
    register long r8 __asm__("r8") = a[4];
    register long r9 __asm__("r9") = a[5];
    long result;

    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(n), "D"(a[0]), "S"(a[1]), "d"(a[2]), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
    return result;
}

static void *destroy_context(void *context)
{
    const long a[6] = {(long)(intptr_t)context};

    (void)raw_syscall(SYS_io_destroy, a);
    return NULL;
}

static bool destroy_elsewhere(long context)
{
    pthread_attr_t attr;
    pthread_t thread;
    bool ok = pthread_attr_init(&attr) == 0 &&
              pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED) == 0 &&
              pthread_create(&thread, &attr, destroy_context, (void *)(intptr_t)context) == 0;

    (void)pthread_attr_destroy(&attr);
    return ok;
}

/* ---- without kernel AIO ----
 *
 * A seccomp filter, a sandbox or a used-up fs.aio-max-nr can make io_setup() fail, and raft_uv has
 * no other way to write. It then gets a context of ours, which refuses every write that must not
 * block. raft_uv answers that as it does on tmpfs and ZFS: it submits the write again on libuv's
 * pool and waits there. That write is a plain pwritev().
 *
 * Invariant: a write is as durable as with kernel AIO. raft_uv opens its segments with O_DSYNC, and
 * the result that it gets is that of a pwritev() that has returned.
 *
 * raft_uv has one write at a time in a context, and collects it on the thread that submitted it.
 */

/* The kernel's contexts are page-aligned addresses, so the lowest bit tells ours apart. */
#define PLAIN_CONTEXT_BIT 1L

struct plain_context {
    struct io_event event;
    bool has_event;
};

static long plain_submit(struct plain_context *c, long count, struct iocb *const *requests)
{
    if (count != 1 || c->has_event)
        return -EINVAL;

    const struct iocb *r = requests[0];
    long result = -EAGAIN;

    if ((r->aio_flags & IOCB_FLAG_RESFD) != 0)
        return -EAGAIN; /* from the loop, after the kernel has given earlier contexts */
    if ((r->aio_rw_flags & RWF_NOWAIT) == 0) {
        if (r->aio_lio_opcode != IOCB_CMD_PWRITEV || r->aio_rw_flags != 0)
            return -EINVAL;
        do
            result = pwritev((int)r->aio_fildes, (const struct iovec *)(uintptr_t)r->aio_buf,
                             (int)r->aio_nbytes, r->aio_offset);
        while (result < 0 && errno == EINTR);
        result = result < 0 ? -errno : result;
    }
    c->event = (struct io_event){.data = r->aio_data, .obj = (uintptr_t)r, .res = result};
    c->has_event = true;
    return 1;
}

/* io_submit(), io_getevents() or io_destroy() on a context of ours. */
static long plain_call(long number, const long a[6])
{
    struct plain_context *c = (struct plain_context *)(intptr_t)(a[0] & ~PLAIN_CONTEXT_BIT);

    if (number == SYS_io_submit)
        return plain_submit(c, a[1], (struct iocb *const *)(intptr_t)a[2]);
    if (number == SYS_io_destroy) {
        free(c);
        return 0;
    }
    if (!c->has_event)
        return -EINVAL;
    *(struct io_event *)(intptr_t)a[3] = c->event;
    c->has_event = false;
    return 1;
}

static long dispatch(long number, const long a[6])
{
    bool has_context =
        number == SYS_io_submit || number == SYS_io_getevents || number == SYS_io_destroy;

    if (has_context && (a[0] & PLAIN_CONTEXT_BIT) != 0)
        return plain_call(number, a);
    if (number == SYS_io_destroy && destroy_elsewhere(a[0]))
        return 0;

    long result = raw_syscall(number, a);

    if (number != SYS_io_setup || result == 0 || result == -EFAULT || result == -EINVAL)
        return result;
    *(aio_context_t *)(intptr_t)a[1] =
        (uintptr_t)xcalloc(1, sizeof(struct plain_context)) | PLAIN_CONTEXT_BIT;
    return 0;
}

/* ---- a write that lacks space ----
 *
 * A large entry extends its segment, and some file systems need space for every write. If the
 * result is EAGAIN, raft_uv submits the write again on libuv's pool, where it can wait
 * (raft_no_space.h).
 */
static void repeat_if_no_space(struct io_event *event)
{
    const struct iocb *r = (const struct iocb *)(uintptr_t)event->obj;
    const struct iovec *v = (const struct iovec *)(uintptr_t)r->aio_buf;
    int fd = (int)r->aio_fildes;
    int64_t size = 0;

    if (r->aio_lio_opcode != IOCB_CMD_PWRITEV)
        return;
    for (uint64_t i = 0; i < r->aio_nbytes; i++)
        size += (int64_t)v[i].iov_len;
    for (unsigned pauses = 0;
         event->res == -ENOSPC || event->res == -EDQUOT || (event->res > 0 && event->res < size);) {
        if ((r->aio_flags & IOCB_FLAG_RESFD) != 0) {
            event->res = -EAGAIN;
            return;
        }
        if (!raft_no_space_awaited_fd(ENOSPC, fd, &pauses))
            return;

        ssize_t written = pwritev(fd, v, (int)r->aio_nbytes, r->aio_offset);

        event->res = written < 0 ? -errno : written;
    }
}

/* Like libc's, it reads six arguments however many were passed. The sixth is on the stack. */
__attribute__((no_sanitize("address"))) long syscall(long number, ...)
{
    long a[6], result;
    va_list ap;

    va_start(ap, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(ap, long);
    va_end(ap);
    result = dispatch(number, a);
    for (long i = 0; number == SYS_io_getevents && i < result; i++)
        repeat_if_no_space((struct io_event *)(intptr_t)a[3] + i);
    if (result < 0 && result > -4096) {
        errno = (int)-result;
        return -1;
    }
    return result;
}

enum err raft_aio_check(struct errmsg *why)
{
    (void)why;
    return ERR_NONE;
}

#else

/* On other processors libraft's calls go straight to the kernel. */
enum err raft_aio_check(struct errmsg *why)
{
    aio_context_t context = 0;

    if (syscall(SYS_io_setup, 1, &context) == 0) {
        (void)syscall(SYS_io_destroy, context);
        return ERR_NONE;
    }
    errmsg_set(why, "the metadata log needs kernel AIO, and io_setup failed (%s): %s",
               strerror(errno),
               errno == EAGAIN ? "raise the sysctl fs.aio-max-nr on the host"
                               : "allow io_setup, io_submit, io_getevents and io_destroy in the "
                                 "seccomp profile or sandbox, on a kernel with CONFIG_AIO");
    return ERR_IO;
}

#endif
