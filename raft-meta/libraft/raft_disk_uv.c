/* raft-meta/libraft/raft_disk_uv.c -- see raft_disk_uv.h. */
#include "raft-meta/libraft/raft_disk_uv.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <raft/uv.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "raft-meta/libraft/raft_files.h"

/* Two of them are made ahead; small ones keep a small disk usable, and a start after a crash, which
 * reads what was made ahead, short. An entry that is larger gets a segment of its own size. */
#define SEGMENT_BYTES (1u << 20)

/* The front of raft_uv's own struct, as 0.15.0 has it. */
struct uv_front {
    struct raft_io *io;
    struct uv_loop_s *loop;
    char dir[894];
    struct raft_uv_transport *transport;
    struct raft_tracer *tracer;
    raft_id id;
    int state;
    bool compresses_snapshots;
    bool errored;
};

struct raft_disk_uv {
    struct raft_io io;
    struct raft_uv_transport transport;
    struct raft_tracer tracer;
    char *dir_end;        /* the last letter of raft_uv's directory */
    struct raft_io plain; /* raft_uv's functions, of those that `io` has others for */
    struct env *env;
    char *dir;
    bool marked; /* the log was loaded, and has only grown since */
};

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

long syscall(long number, ...)
{
    long a[6], result;
    va_list ap;

    va_start(ap, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(ap, long);
    va_end(ap);
    result = dispatch(number, a);
    if (result < 0 && result > -4096) {
        errno = (int)-result;
        return -1;
    }
    return result;
}

static enum err check_aio(struct errmsg *why)
{
    (void)why;
    return ERR_NONE;
}

#else

/* On other processors libraft's calls go straight to the kernel. */
static enum err check_aio(struct errmsg *why)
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

/* ---- the null transport ---- */

static int null_init(struct raft_uv_transport *t, raft_id id, const char *address)
{
    (void)t;
    (void)id;
    (void)address;
    return 0;
}

static int null_listen(struct raft_uv_transport *t, raft_uv_accept_cb cb)
{
    (void)t;
    (void)cb;
    return 0;
}

static int null_connect(struct raft_uv_transport *t, struct raft_uv_connect *request, raft_id id,
                        const char *address, raft_uv_connect_cb cb)
{
    (void)t;
    (void)request;
    (void)id;
    (void)address;
    (void)cb;
    return RAFT_NOCONNECTION;
}

static void null_close(struct raft_uv_transport *t, raft_uv_transport_close_cb cb)
{
    cb(t);
}

/* ---- failures that raft_uv keeps to itself ----
 *
 * When it cannot close or cut a segment it sets a flag that it never reads, and goes on. A segment
 * that stays open while a later one is closed, or a snapshot removes the one before it, is read in
 * the wrong place at the next start. So raft_uv loses its directory with the first such failure:
 * what it would rename, remove or create from then on fails, and what is open it may write.
 */

static void take_directory_away(struct raft_disk_uv *d)
{
    __atomic_store_n(d->dir_end, '\1', __ATOMIC_RELAXED);
}

/* On libuv's pool, before raft_uv goes on to the snapshot or the segment that waits for this. */
static void on_trace(struct raft_tracer *t, const char *file, int line, const char *message)
{
    static const char could_not_close[] = "truncate segment ";

    (void)line;
    if (strstr(file, "uv_finalize.c") != NULL &&
        strncmp(message, could_not_close, sizeof could_not_close - 1) == 0)
        take_directory_away(t->impl);
}

bool raft_disk_uv_has_failed(struct raft_disk_uv *d)
{
    if (!((const struct uv_front *)d->io.impl)->errored)
        return false;
    take_directory_away(d);
    return true;
}

static bool look_behind(struct raft_disk_uv *d, const struct uv_loop_s *loop, const char *dir)
{
    struct uv_front *f = d->io.impl;

    d->tracer = (struct raft_tracer){.impl = d, .enabled = true, .emit = on_trace};
    raft_uv_set_tracer(&d->io, &d->tracer);
    if (f->io != &d->io || f->loop != loop || strcmp(f->dir, dir) != 0 ||
        f->transport != &d->transport || f->tracer != &d->tracer || f->errored)
        return false;
    d->dir_end = f->dir + strlen(dir) - 1;
    return true;
}

/* ---- where the closed segments end: raft_files_mark_end() ---- */

/* Loading closes every segment that was open. */
static int load_and_mark(struct raft_io *io, raft_term *term, raft_id *voted_for,
                         struct raft_snapshot **snapshot, raft_index *start,
                         struct raft_entry *entries[], size_t *count)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);
    int rv = d->plain.load(io, term, voted_for, snapshot, start, entries, count);

    d->marked = rv == 0;
    if (d->marked)
        raft_files_mark_end(d->env, d->dir);
    return rv;
}

static int unmark(struct raft_disk_uv *d)
{
    struct errmsg why;

    if (d->marked && raft_files_unmark_end(d->env, d->dir, &why) != ERR_NONE) {
        (void)snprintf(d->io.errmsg, sizeof d->io.errmsg, "%.*s", (int)sizeof d->io.errmsg - 1,
                       why.text);
        return RAFT_IOERR;
    }
    d->marked = false;
    return 0;
}

static int unmark_and_truncate(struct raft_io *io, raft_index index)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);
    int rv = unmark(d);

    return rv != 0 ? rv : d->plain.truncate(io, index);
}

/* No trailing entries: it is installed, in the place of the whole log. */
static int unmark_and_put(struct raft_io *io, unsigned trailing, struct raft_io_snapshot_put *put,
                          const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct raft_disk_uv *d = CONTAINER_OF(io, struct raft_disk_uv, io);
    int rv = trailing == 0 ? unmark(d) : 0;

    return rv != 0 ? rv : d->plain.snapshot_put(io, trailing, put, snapshot, cb);
}

/* ---- the disk ---- */

/* The log and the snapshots hold SCRAM keys. libraft makes its files private, but a segment that
 * was truncated or repaired is not. A directory that belongs to another user stays as it is. */
static void make_private(const char *dir)
{
    struct stat status;

    if (stat(dir, &status) == 0 && (status.st_mode & (S_IRWXG | S_IRWXO)) != 0)
        (void)chmod(dir, status.st_mode & (S_ISGID | S_IRWXU));
}

enum err raft_disk_uv_new(struct env *env, struct uv_loop_s *loop, const char *dir,
                          struct raft_disk_uv **out, struct errmsg *why)
{
    *out = NULL;
    if (check_aio(why) != ERR_NONE)
        return ERR_IO;
    make_private(dir);

    struct raft_disk_uv *d = xcalloc(1, sizeof *d);
    int rv;

    d->transport = (struct raft_uv_transport){
        .init = null_init, .listen = null_listen, .connect = null_connect, .close = null_close};
    rv = raft_uv_init(&d->io, loop, dir, &d->transport);
    if (rv != 0) {
        errmsg_set(why, "%s: %s (%s)", dir, raft_strerror(rv), d->io.errmsg);
        free(d);
        return ERR_IO;
    }
    if (!look_behind(d, loop, dir)) {
        errmsg_set(why, "the linked libraft is not 0.15.0, so its disk failures could not be "
                        "detected. Build fluxmq with libraft 0.15.0");
        raft_disk_uv_free(d);
        return ERR_CONFIG;
    }
    d->env = env;
    d->dir = xstrdup(dir);
    d->plain = d->io;
    d->io.load = load_and_mark;
    d->io.truncate = unmark_and_truncate;
    d->io.snapshot_put = unmark_and_put;
    d->io.version = 2; /* 0.15.0 has asynchronous work and forgets to say so */
    raft_uv_set_segment_size(&d->io, SEGMENT_BYTES);
    raft_uv_set_auto_recovery(&d->io, false); /* it moves on past a corrupt segment */
    /* Plain, so that `fluxmq verify` reads what is there; our own hashes guard it. */
    (void)raft_uv_set_snapshot_compression(&d->io, false);
    *out = d;
    return ERR_NONE;
}

struct raft_io *raft_disk_uv_io(struct raft_disk_uv *d)
{
    return &d->io;
}

void raft_disk_uv_free(struct raft_disk_uv *d)
{
    if (d->marked && !raft_disk_uv_has_failed(d))
        raft_files_mark_end(d->env, d->dir);
    raft_uv_close(&d->io);
    free(d->dir);
    free(d);
}
