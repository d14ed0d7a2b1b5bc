#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1 /* fallocate, preadv2, OFD locks */
#endif
#include "storage/os/disk_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/btrfs.h>
#include <linux/magic.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <time.h>
#include <unistd.h>

#include "protocol/base/descriptors.h"
#include "storage/os/disk_gate.h"
#include "storage/os/disk_listing.h"
#include "storage/os/disk_pages.h"
#include "protocol/base/reserve_file.h"
#include "protocol/base/untimed_file.h"

#define MEMCPY_BELOW_BYTES  ((size_t)32 << 10)
#define MAP_BYTES_MAX       ((uint64_t)64 << 20) /* a larger step is written by pwrite */
#define WINDOWS_MAX         3                    /* the one before, the current, the next */
#define PROBE_EVERY_BYTES   ((uint64_t)128 << 10)
#define FRESH_BYTES         ((uint64_t)64 << 10)
#define FRESH_NS            UINT64_C(2000000000)
#define PROBES_MAX          64
#define LOAD_CHUNK_BYTES    ((size_t)64 << 10)
#define LOAD_CHUNKS_MAX     32 /* of one read */
#define FILLER_BYTES        ((size_t)1 << 20)
#define DESCRIPTOR_PAUSE_US 10000

/* When a small step is mapped; see is_dense(). */
#define DENSE_WRITE_BYTES_MAX ((uint64_t)4 << 10)
#define DENSE_FROM_BYTES      ((uint64_t)64 << 10)
#define DENSE_DESCRIPTORS_MAX 4096

/* See may_map_again(). */
#define MANY_MAPPINGS        1024
#define PAUSE_PER_MAPPING_NS UINT64_C(100000)

/* See write_zeros(). In a larger step, the kernel's read-ahead makes large folios by itself. */
#define FOLIO_BYTES           ((uint64_t)32 << 10)
#define ZEROED_STEP_BYTES_MAX ((uint64_t)2 << 20)

/* See create_last_folio(). A longer write has few small folios for its size. */
#define LAST_FOLIO_BYTES              ((uint64_t)64 << 10)
#define LAST_FOLIO_WRITE_BYTES_MAX    ((size_t)512 << 10)
#define LAST_FOLIO_UNSYNCED_BYTES_MIN ((uint64_t)1 << 20)

/* One mapped step of a file. Views hold it, so that it stays mapped while they are out (S2). */
struct window {
    atomic_int refs;
    struct env *env;
    uint8_t *base;
    uint64_t begin, end;   /* file offsets; begin is a page boundary */
    uint64_t prepared_end; /* the pages below it were created; only the appender uses this */
    bool is_unpopulated;   /* it waits for file_populate() */
};

struct posix_file {
    struct file base;
    atomic_int refs;
    int fd;
    char *path; /* as it was opened, for messages */
    bool read_only, no_fallocate, is_reserving, is_appended_to, is_untimed, has_large_folios;
    atomic_bool kept_elsewhere; /* what was read of it is not in the page cache */
    atomic_bool counts_pages;   /* it was loaded, and cachestat() then saw its pages */
    _Atomic uint64_t size, ready_end;
    _Atomic uint64_t fresh_from,
        fresh_since_ns;                  /* what lies from there on was written since then */
    _Atomic(struct disk_gate *) gate;    /* NULL before the first preallocation */
    struct mutex lock;                   /* of the window table */
    struct window *windows[WINDOWS_MAX]; /* oldest first */
    atomic_int window_count;             /* may be read without the lock */
    uint8_t *cells; /* FILE_CELLS_BYTES_MAX of address space, in use up to ready_end; or NULL */
    /* What came since room was made last, by either way: decides whether the next step is mapped.
     */
    _Atomic uint64_t bytes_copied, bytes_pwritten, writes;
    /* The size at the last sync, and its growth since the sync before; UINT64_MAX: no sync yet. */
    _Atomic uint64_t synced_size, bytes_per_sync;
    _Atomic uint64_t mapped_ns; /* when its last step was mapped, or 0 */
};

struct posix_view {
    struct iobuf buf;
    struct window *window; /* NULL: a range of the file alone */
};

static const struct file_ops posix_file_ops;

static struct posix_file *posix(const struct file *f)
{
    return CONTAINER_OF(f, struct posix_file, base);
}

/* This clock is cheap enough for every write, and it leaves errno alone. */
static uint64_t coarse_ns(void)
{
    struct timespec t = {0};

    (void)clock_gettime(CLOCK_MONOTONIC_COARSE, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static void note_write(struct env *env, uint64_t began_ns, uint64_t bytes)
{
    if (bytes <= SLOW_CALL_BYTES_MAX)
        slow_calls_note(&env->slow_disk_calls, began_ns, coarse_ns(), false);
}

static void note_sync(struct env *env, uint64_t began_ns, uint64_t bytes)
{
    if (bytes <= SLOW_CALL_BYTES_MAX)
        slow_calls_note(&env->slow_disk_calls, began_ns, coarse_ns(), true);
}

static enum err err_of_errno(int code)
{
    switch (code) {
    case ENOENT:
    case ENOTDIR:
        return ERR_NOT_FOUND;
    case EEXIST:
        return ERR_EXISTS;
    case ENOSPC:
    case EDQUOT:
        return ERR_NO_SPACE;
    case EMFILE:
    case ENFILE:
        return ERR_NO_DESCRIPTORS;
    default:
        return ERR_IO;
    }
}

static enum err fail(struct errmsg *why, const char *what, const char *path)
{
    int code = errno;

    errmsg_set(why, "%s: %s: %s", path, what, strerror(code));
    return err_of_errno(code);
}

/* ---- stores into mapped pages ---- */

/* A page that was written back asks its file system again at the next store. One that has shut down
 * (xfs), or has no room for a new copy of the block (btrfs), answers with SIGBUS. */

/* Where this thread goes on when its store cannot be done; NULL: it does none. */
static _Thread_local sigjmp_buf *volatile escape;

static void on_bus_error(int number)
{
    if (escape != NULL)
        siglongjmp(*escape, 1);
    (void)signal(number, SIG_DFL); /* not ours: it ends the process as ever */
    (void)raise(number);
}

/* Before anything is mapped to be written. The signal is not blocked in its handler, which may not
 * return: so no store has to save and restore the mask. */
static void catch_bus_errors(void)
{
    struct sigaction action = {.sa_handler = on_bus_error, .sa_flags = SA_NODEFER};

    (void)sigemptyset(&action.sa_mask);
    (void)sigaction(SIGBUS, &action, NULL);
}

/* Eight bytes at a multiple of 8 go by one store. False: the file system refused; the caller writes
 * the same bytes by pwrite, which says why. */
static bool store_mapped(uint8_t *to, const void *from, size_t size)
{
    sigjmp_buf here;

    if (sigsetjmp(here, 0) != 0) {
        escape = NULL;
        return false;
    }
    escape = &here;
    atomic_signal_fence(memory_order_seq_cst); /* the compiler keeps the store between the two */
    if (size == sizeof(uint64_t) && (uintptr_t)to % size == 0) {
        uint64_t value;

        memcpy(&value, from, sizeof value);
        atomic_store_explicit((_Atomic uint64_t *)(void *)to, value, memory_order_release);
    } else {
        memcpy(to, from, size);
    }
    atomic_signal_fence(memory_order_seq_cst);
    escape = NULL;
    return true;
}

bool disk_posix_copy(void *to, const void *from, size_t size)
{
    return store_mapped(to, from, size);
}

/* ---- windows ---- */

static void window_unref(struct window *w)
{
    if (atomic_fetch_sub_explicit(&w->refs, 1, memory_order_acq_rel) != 1)
        return;
    (void)munmap(w->base, (size_t)(w->end - w->begin));
    w->env->mappings--;
    free(w);
}

static uint64_t page_floor(uint64_t offset)
{
    return offset & ~((uint64_t)sysconf(_SC_PAGESIZE) - 1);
}

/* The exchange is atomic and changes no byte, so it may run beside an appender's memcpy.
 * ThreadSanitizer cannot know that. */
#if __has_attribute(disable_sanitizer_instrumentation)
__attribute__((disable_sanitizer_instrumentation))
#endif
__attribute__((no_sanitize("thread"), noinline)) static void
touch_pages(uint8_t *p, size_t size)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);

    for (size_t at = 0; at < size; at += page)
        (void)__sync_val_compare_and_swap((volatile uint8_t *)p + at, 0, 0);
}

/* Makes the pages present and writable, so that a memcpy into them takes no fault. A fault can wait
 * for the journal. MADV_POPULATE_WRITE would lock the whole address space meanwhile, and so block
 * every thread that maps memory. */
static void populate(void *p, size_t size)
{
    sigjmp_buf here;

    if (sigsetjmp(here, 0) == 0) {
        escape = &here;
        touch_pages(p, size);
    }
    escape = NULL;
}

static enum err write_at(struct posix_file *f, uint64_t offset, const uint8_t *p, size_t size,
                         struct errmsg *why);

static uint64_t folio_ceiling(uint64_t offset)
{
    return (offset + FOLIO_BYTES - 1) & ~(FOLIO_BYTES - 1);
}

static const uint8_t zeros[LAST_FOLIO_BYTES];

/* Creates the pages of a mapped range. A fault would create one page, and call the file system for
 * it. A write creates a large folio, which then takes one fault and is written back as one.
 *
 * The range must hold no data, and no other thread may write to it. It reads as zeros already, so a
 * failure changes nothing. */
static void write_zeros(struct posix_file *f, uint64_t from, uint64_t end)
{
    struct errmsg ignored;

    CHECK(from >= atomic_load(&f->size));
    while (from < end) {
        uint64_t to = MIN(folio_ceiling(from + 1), end);

        if (write_at(f, from, zeros, (size_t)(to - from), &ignored) != ERR_NONE)
            return;
        from = to;
    }
}

/* Before a write of [offset, end), whose last byte lies in the window. */
static void window_prepare(struct posix_file *f, struct window *w, uint64_t offset, uint64_t end)
{
    if (offset < atomic_load(&f->size) || end <= w->prepared_end)
        return;

    uint64_t from = MAX(offset, w->prepared_end);

    w->prepared_end = MIN(folio_ceiling(end), w->end);
    write_zeros(f, from, w->prepared_end);
}

/* Maps [begin, end), which fallocate has made. Failure is no error: pwrite serves as well. */
static struct window *window_new(struct posix_file *f, uint64_t begin, uint64_t end)
{
    struct env *env = f->base.env;
    uint64_t from = page_floor(begin);

    if (end - from > MAP_BYTES_MAX || (env->mappings_max > 0 && env->mappings >= env->mappings_max))
        return NULL;
    catch_bus_errors();

    void *p =
        mmap(NULL, (size_t)(end - from), PROT_READ | PROT_WRITE, MAP_SHARED, f->fd, (off_t)from);

    if (p == MAP_FAILED)
        return NULL;

    /* A small step may take seconds to fill. Its folios come one at a time, so that a sync writes
     * less than one folio of zeros, and many logs do not create their pages at the same moment. */
    bool is_small = end - begin <= ZEROED_STEP_BYTES_MAX;

    if (is_small)
        (void)madvise(p, (size_t)(end - from), MADV_RANDOM);

    struct window *w = xmalloc(sizeof *w);

    env->mappings++;
    *w = (struct window){.refs = 1, .env = env, .base = p, .begin = from, .end = end};
    w->prepared_end = is_small ? begin : end;
    w->is_unpopulated = !is_small;
    return w;
}

/* Puts the new step behind the others; the oldest goes when nothing can be written to it any more.
 * Returns what must be released after the lock. */
static struct window *window_push(struct posix_file *f, struct window *w) REQUIRES(f->lock)
{
    struct window *gone = NULL;

    if (f->window_count == WINDOWS_MAX) {
        gone = f->windows[0];
        memmove(&f->windows[0], &f->windows[1], (WINDOWS_MAX - 1) * sizeof f->windows[0]);
        f->window_count--;
    }
    f->windows[f->window_count++] = w;
    return gone;
}

static void drop_windows(struct posix_file *f)
{
    struct window *gone[WINDOWS_MAX];

    mutex_lock(&f->lock);
    int count = f->window_count;

    memcpy(gone, f->windows, sizeof gone);
    f->window_count = 0;
    mutex_unlock(&f->lock);
    for (int i = 0; i < count; i++)
        window_unref(gone[i]);
}

/* The window that holds the whole range, with a reference; NULL when none does. */
static struct window *window_of(struct posix_file *f, uint64_t offset, size_t size)
{
    struct window *found = NULL;

    if (atomic_load_explicit(&f->window_count, memory_order_relaxed) == 0)
        return NULL;
    mutex_lock(&f->lock);
    for (int i = f->window_count - 1; i >= 0; i--) {
        struct window *w = f->windows[i];

        if (offset >= w->begin && offset + size <= w->end) {
            atomic_fetch_add_explicit(&w->refs, 1, memory_order_relaxed);
            found = w;
            break;
        }
    }
    mutex_unlock(&f->lock);
    return found;
}

/* ---- a file's life ---- */

/* The lowest free number is given out first: a high one says how many are open. */
static bool is_of_the_last(int fd)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY)
        return false;
    return fd >= descriptors_reserve_start((int64_t)limit.rlim_cur);
}

static void posix_await_descriptor(struct env *env)
{
    (void)env;
    (void)usleep(DESCRIPTOR_PAUSE_US);
}

static enum err posix_open(struct env *env, const char *path, unsigned flags, struct file **out,
                           struct errmsg *why)
{
    int how = O_CLOEXEC | ((flags & FILE_READ_ONLY) ? O_RDONLY : O_RDWR);
    struct stat st;
    int fd;

    if (flags & FILE_CREATE)
        how |= O_CREAT;
    if (flags & FILE_EXCLUSIVE)
        how |= O_EXCL;
    if (flags & FILE_TRUNCATE)
        how |= O_TRUNC;
    if (flags & FILE_DURABLE)
        how |= O_DSYNC;
    do {
        fd = open(path, how, 0644);
    } while (fd < 0 && errno == EINTR);
    if (fd < 0 && err_of_errno(errno) == ERR_NO_DESCRIPTORS)
        descriptors_note_shortage(env);
    if (fd < 0)
        return fail(why, "cannot be opened", path);
    if ((flags & FILE_HELD) && is_of_the_last(fd)) {
        descriptors_note_shortage(env);
        errmsg_set(why, "%s: too many files are open", path);
        (void)close(fd);
        return ERR_NO_DESCRIPTORS;
    }
    if (fstat(fd, &st) != 0) {
        enum err e = fail(why, "cannot be examined", path);

        (void)close(fd);
        return e;
    }
    if (!S_ISREG(st.st_mode)) {
        errmsg_set(why, "%s: is not a regular file", path);
        (void)close(fd);
        return ERR_IO;
    }

    if (flags & FILE_DURABLE) /* a file system without direct writes is only slower */
        (void)fcntl(fd, F_SETFL, O_DIRECT);

    struct posix_file *f = xcalloc(1, sizeof *f);

    f->base = (struct file){.ops = &posix_file_ops, .env = env};
    f->refs = 1;
    f->fd = fd;
    f->path = xstrdup(path);
    f->read_only = (flags & FILE_READ_ONLY) != 0;
    f->is_reserving = (flags & FILE_RESERVING) != 0;
    f->is_untimed = (flags & FILE_UNTIMED) != 0;
    f->size = (uint64_t)st.st_size;
    f->ready_end = f->synced_size = (uint64_t)st.st_size;
    f->bytes_per_sync = UINT64_MAX;
    mutex_init(&f->lock, env);
    *out = &f->base;
    return ERR_NONE;
}

static void posix_ref(struct file *file)
{
    atomic_fetch_add_explicit(&posix(file)->refs, 1, memory_order_relaxed);
}

static void posix_unref(struct file *file)
{
    struct posix_file *f = posix(file);

    if (atomic_fetch_sub_explicit(&f->refs, 1, memory_order_acq_rel) != 1)
        return;
    drop_windows(f);
    if (f->cells != NULL)
        (void)munmap(f->cells, FILE_CELLS_BYTES_MAX);
    (void)close(f->fd);
    disk_gate_free(f->gate);
    mutex_deinit(&f->lock);
    free(f->path);
    free(f);
}

static bool posix_is_shared(const struct file *file)
{
    return atomic_load_explicit(&posix(file)->refs, memory_order_relaxed) > 1;
}

static uint64_t posix_size(const struct file *file)
{
    return atomic_load_explicit(&posix(file)->size, memory_order_acquire);
}

static uint64_t posix_ready_end(const struct file *file)
{
    return atomic_load_explicit(&posix(file)->ready_end, memory_order_acquire);
}

/* ---- growing ---- */

static int allocate(struct posix_file *f, int mode, uint64_t begin, uint64_t end)
{
    struct disk_gate *gate = f->gate;
    int r;

    disk_gate_begin_write(gate);
    do {
        r = fallocate(f->fd, mode, (off_t)begin, (off_t)(end - begin));
    } while (r != 0 && errno == EINTR);
    disk_gate_end_write(gate);
    return r;
}

/* Large batches go by pwrite, which needs no mapping: to populate one for them would zero every
 * page for nothing (measured: half of the CPU of such a load). So small ones must have been seen: a
 * new segment's first step is either too small to map or as long as one large batch. */
static bool is_written_in_small_pieces(struct posix_file *f)
{
    uint64_t copied = atomic_exchange_explicit(&f->bytes_copied, 0, memory_order_relaxed);
    uint64_t pwritten = atomic_exchange_explicit(&f->bytes_pwritten, 0, memory_order_relaxed);

    return copied > 0 && pwritten / 4 <= copied;
}

static uint64_t unsynced_bytes(const struct posix_file *f)
{
    uint64_t size = atomic_load(&f->size);

    return size - MIN(size, atomic_load(&f->synced_size));
}

/* A sync writes a mapped step's populated zeros, and after that a whole folio of up to megabytes
 * for each store into it. So a step is mapped only if it is likely to be full before the next sync.
 */
static bool fills_between_syncs(const struct posix_file *f, uint64_t step_bytes)
{
    return MAX(atomic_load(&f->bytes_per_sync), unsynced_bytes(f)) >= step_bytes;
}

/* Whether so many writes share a folio that it costs less than their system calls. A log that
 * is still short keeps a file that ends with its last record. Descriptors are numbered from the
 * lowest free one, so the bound on the number also bounds the process's mappings. */
static bool is_dense(struct posix_file *f, uint64_t begin)
{
    uint64_t writes = atomic_exchange_explicit(&f->writes, 0, memory_order_relaxed);
    uint64_t bytes = atomic_load(&f->bytes_copied) + atomic_load(&f->bytes_pwritten);

    return bytes <= writes * DENSE_WRITE_BYTES_MAX && begin >= DENSE_FROM_BYTES &&
           f->fd < DENSE_DESCRIPTORS_MAX;
}

/* All mappings of the process share a lock, and each release interrupts the other cores. So if
 * there are many, a step is mapped only if that `saves_much`. A file then also pauses between two
 * steps, the longer the more mappings there are. All files together thus map at most 10,000 steps a
 * second, and need no shared counter for it. */
static bool may_map_again(const struct posix_file *f, bool saves_much)
{
    int64_t mappings = f->base.env->mappings;
    uint64_t mapped_ns = atomic_load(&f->mapped_ns);

    if (mappings < MANY_MAPPINGS)
        return true;
    return saves_much &&
           (mapped_ns == 0 || coarse_ns() >= mapped_ns + (uint64_t)mappings * PAUSE_PER_MAPPING_NS);
}

/* Takes the space that fallocate has not. The bytes are random, so that they cannot be compressed.
 */
static enum err write_filler(struct posix_file *f, uint64_t begin, uint64_t end, struct errmsg *why)
{
    struct stat st;
    enum err e = ERR_NONE;

    if (fstat(f->fd, &st) == 0 && (uint64_t)st.st_blocks * 512 >= end)
        return ERR_NONE;

    uint8_t *filler = xmalloc(FILLER_BYTES);

    env_random(f->base.env, filler, FILLER_BYTES);
    for (uint64_t at = begin; e == ERR_NONE && at < end; at += FILLER_BYTES)
        e = write_at(f, at, filler, (size_t)MIN(end - at, FILLER_BYTES), why);
    free(filler);
    return e == ERR_NONE ? file_sync(&f->base, why) : e;
}

/* Linux of this version or a later one. */
static bool kernel_is(long version, long patchlevel)
{
    struct utsname system;
    char *end;

    if (uname(&system) != 0)
        return false;

    long first = strtol(system.release, &end, 10);
    long second = *end == '.' ? strtol(end + 1, NULL, 10) : 0;

    return first > version || (first == version && second >= patchlevel);
}

bool disk_posix_has_large_folios(int fd)
{
    struct statfs s;

    return fstatfs(fd, &s) == 0 && (((uint32_t)s.f_type == XFS_SUPER_MAGIC && kernel_is(6, 6)) ||
                                    ((uint32_t)s.f_type == EXT4_SUPER_MAGIC && kernel_is(6, 16)));
}

/* With relatime, the first read after each append would write the access time to the inode, and
 * could wait for the journal. Only the file's owner may turn that off, so a failure is ignored. */
static void prepare_for_appends(struct posix_file *f)
{
    if (f->is_appended_to)
        return;
    (void)fcntl(f->fd, F_SETFL, O_NOATIME);
    f->gate = disk_gate_new(f->fd);
    f->has_large_folios = disk_posix_has_large_folios(f->fd);
    f->is_appended_to = true;
}

static enum err posix_ready(struct file *file, uint64_t end, struct errmsg *why)
{
    struct posix_file *f = posix(file);
    uint64_t begin = posix_ready_end(file);

    if (end <= begin)
        return ERR_NONE;
    prepare_for_appends(f);

    /* An unmapped step leaves the file's size alone: it then ends with its last record. */
    uint64_t step = end - begin;
    bool dense = is_dense(f, begin);
    bool map = is_written_in_small_pieces(f) &&
               (step > DISK_STEP_UNMAPPED_BYTES || (dense && step == DISK_STEP_UNMAPPED_BYTES)) &&
               fills_between_syncs(f, step) && !f->no_fallocate && !f->is_reserving &&
               may_map_again(f, dense || step > ZEROED_STEP_BYTES_MAX);

    if (!f->no_fallocate && allocate(f, map ? 0 : FALLOC_FL_KEEP_SIZE, begin, end) != 0) {
        if (errno != EOPNOTSUPP && errno != ENOSYS)
            return fail(why, "cannot be extended", f->path);
        /* No fallocate here: pwrite alone, which tells of a full disk by itself. */
        f->no_fallocate = true;
        map = false;
    }

    enum err e = f->is_reserving ? write_filler(f, begin, end, why) : ERR_NONE;

    if (e != ERR_NONE)
        return e;
    if (map) {
        struct window *w = window_new(f, begin, end);
        struct window *gone = NULL;

        if (w != NULL) {
            atomic_store(&f->mapped_ns, coarse_ns());
            mutex_lock(&f->lock);
            gone = window_push(f, w);
            mutex_unlock(&f->lock);
        }
        if (gone != NULL)
            window_unref(gone);
    }
    atomic_store_explicit(&f->ready_end, end, memory_order_release);
    return ERR_NONE;
}

static void posix_ready_unallocated(struct file *file, uint64_t end)
{
    prepare_for_appends(posix(file));
    atomic_store_explicit(&posix(file)->ready_end, end, memory_order_release);
}

static void posix_populate(struct file *file)
{
    uint64_t end = posix_ready_end(file);
    struct window *w = end > 0 ? window_of(posix(file), end - 1, 1) : NULL;

    if (w == NULL)
        return;
    if (w->is_unpopulated)
        populate(w->base, (size_t)(w->end - w->begin));
    w->is_unpopulated = false;
    window_unref(w);
}

/* ---- cells ---- */

/* The address space is reserved once, so that cells never move: what lies beyond the file's end is
 * not touched, and the file is extended by fallocate before it is. */
static enum err posix_make_cells(struct file *file, uint64_t end, struct errmsg *why)
{
    struct posix_file *f = posix(file);
    uint64_t begin = posix_size(file);

    if (end > begin && allocate(f, 0, begin, end) != 0)
        return fail(why, "cannot be extended", f->path);
    if (f->cells == NULL) {
        catch_bus_errors();

        void *p =
            mmap(NULL, FILE_CELLS_BYTES_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, f->fd, (off_t)0);

        if (p == MAP_FAILED)
            return fail(why, "cannot be mapped", f->path);
        f->cells = p;
    }
    if (end > begin) {
        populate(f->cells + page_floor(begin), (size_t)(end - page_floor(begin)));
        atomic_store_explicit(&f->size, end, memory_order_release);
        atomic_store_explicit(&f->ready_end, end, memory_order_release);
    }
    return ERR_NONE;
}

/* ---- writing ---- */

static enum err write_at(struct posix_file *f, uint64_t offset, const uint8_t *p, size_t size,
                         struct errmsg *why)
{
    struct disk_gate *gate = f->gate;

    while (size > 0) {
        disk_gate_begin_write(gate);

        uint64_t began_ns = coarse_ns();
        ssize_t n = pwrite(f->fd, p, size, (off_t)offset);

        disk_gate_end_write(gate);
        note_write(f->base.env, began_ns, size);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return fail(why, "write failed", f->path);
        if (n == 0) {
            errno = EIO;
            return fail(why, "write failed", f->path);
        }
        p += n;
        offset += (uint64_t)n;
        size -= (size_t)n;
    }
    return ERR_NONE;
}

static enum err posix_store(struct file *file, uint64_t offset, uint64_t value, struct errmsg *why)
{
    struct posix_file *f = posix(file);

    DCHECK(offset % sizeof value == 0 && offset < posix_size(file));
    return store_mapped(f->cells + offset, &value, sizeof value)
               ? ERR_NONE
               : write_at(f, offset, (const uint8_t *)&value, sizeof value, why);
}

/* Every append calls this, so it has its own guard and does not pay for store_mapped(). */
static enum err posix_store_two(struct file *file, uint64_t offset, uint64_t value,
                                uint64_t next_offset, uint64_t next_value, struct errmsg *why)
{
    sigjmp_buf here;

    DCHECK((offset | next_offset) % sizeof value == 0 &&
           MAX(offset, next_offset) < posix_size(file));
    if (sigsetjmp(here, 0) != 0) {
        escape = NULL;

        enum err e = posix_store(file, offset, value, why);

        return e == ERR_NONE ? posix_store(file, next_offset, next_value, why) : e;
    }

    _Atomic uint64_t *words = (_Atomic uint64_t *)(void *)posix(file)->cells;

    escape = &here;
    atomic_signal_fence(memory_order_seq_cst);
    atomic_store_explicit(&words[offset / sizeof value], value, memory_order_release);
    atomic_store_explicit(&words[next_offset / sizeof value], next_value, memory_order_release);
    atomic_signal_fence(memory_order_seq_cst);
    escape = NULL;
    return ERR_NONE;
}

static void note_fresh(struct posix_file *f, uint64_t offset)
{
    uint64_t now_ns = coarse_ns();

    if (now_ns < atomic_load(&f->fresh_since_ns) + FRESH_NS / 2)
        return;
    atomic_store(&f->fresh_from, offset);
    atomic_store(&f->fresh_since_ns, now_ns);
}

/* A write that ends between two aligned addresses creates ever smaller folios at its end, and the
 * next write begins with small ones. Each folio costs CPU time when it is created, sent and written
 * back. So the last 64 KiB of an append are first created as one folio of zeros. A sync would write
 * those zeros, so this is done only for a file that grows much between syncs. */
static void create_last_folio(struct posix_file *f, uint64_t offset, size_t size)
{
    uint64_t from = (offset + size) & ~(LAST_FOLIO_BYTES - 1);
    struct errmsg ignored;

    if (f->has_large_folios && !f->is_reserving && size <= LAST_FOLIO_WRITE_BYTES_MAX &&
        from >= MAX(offset, atomic_load(&f->size)) &&
        from + LAST_FOLIO_BYTES <= atomic_load(&f->ready_end) &&
        unsynced_bytes(f) >= LAST_FOLIO_UNSYNCED_BYTES_MIN)
        (void)write_at(f, from, zeros, LAST_FOLIO_BYTES, &ignored);
}

static enum err posix_write(struct file *file, uint64_t offset, const void *p, size_t size,
                            struct errmsg *why)
{
    struct posix_file *f = posix(file);
    struct window *w = NULL;
    uint64_t end = offset + size;
    bool copied = false;

    if (size > 0 && size < MEMCPY_BELOW_BYTES && end <= posix_ready_end(file))
        w = window_of(f, end - 1, 1);
    if (w != NULL) {
        window_prepare(f, w, offset, end);
        copied = offset >= w->begin && store_mapped(w->base + (offset - w->begin), p, size);
        window_unref(w);
    }
    if (copied) {
        atomic_fetch_add_explicit(&f->bytes_copied, size, memory_order_relaxed);
    } else {
        if (size >= MEMCPY_BELOW_BYTES)
            create_last_folio(f, offset, size);

        enum err e = write_at(f, offset, p, size, why);

        if (e != ERR_NONE)
            return e;
        /* A small one that found no window wants one next time. */
        atomic_fetch_add_explicit(size < MEMCPY_BELOW_BYTES ? &f->bytes_copied : &f->bytes_pwritten,
                                  size, memory_order_relaxed);
    }

    note_fresh(f, offset);
    atomic_fetch_add_explicit(&f->writes, 1, memory_order_relaxed);
    if (end > posix_size(file))
        atomic_store_explicit(&f->size, end, memory_order_release);
    if (end > posix_ready_end(file))
        atomic_store_explicit(&f->ready_end, end, memory_order_release);
    return ERR_NONE;
}

/* ---- reading ---- */

static void release_view(struct iobuf *b)
{
    struct posix_view *v = CONTAINER_OF(b, struct posix_view, buf);

    if (v->window != NULL)
        window_unref(v->window);
    file_unref(b->file);
    free(v);
}

static enum err posix_view(struct file *file, uint64_t offset, size_t size, struct iobuf **out)
{
    struct posix_file *f = posix(file);

    if (offset + size > posix_size(file))
        return ERR_IO;

    struct posix_view *v = xmalloc(sizeof *v);

    v->window = window_of(f, offset, size);
    v->buf = (struct iobuf){
        .refs = 1,
        .len = size,
        .ptr = v->window != NULL ? v->window->base + (offset - v->window->begin) : NULL,
        .file = file_ref(file),
        .file_offset = offset,
        .release = release_view,
    };
    *out = &v->buf;
    return ERR_NONE;
}

/* These two are the way around a blocked gate. The first returns NULL if it fails. */
static uint8_t *map_range(int fd, uint64_t offset, size_t size)
{
    size_t lead = (size_t)(offset - page_floor(offset));
    uint8_t *p = mmap(NULL, lead + size, PROT_READ, MAP_SHARED, fd, (off_t)(offset - lead));

    if (p == MAP_FAILED)
        return NULL;
    (void)madvise(p, lead + size, MADV_RANDOM); /* read-ahead could wait for the disk */
    return p + lead;
}

static void unmap_range(uint8_t *p, uint64_t offset, size_t size)
{
    size_t lead = (size_t)(offset - page_floor(offset));

    (void)munmap(p - lead, lead + size);
}

/* Returns as pread(). */
static ssize_t read_at(struct posix_file *f, uint8_t *to, size_t size, uint64_t offset)
{
    struct disk_gate *gate = f->gate;

    if (disk_gate_begin_read(gate)) {
        ssize_t n = pread(f->fd, to, size, (off_t)offset);

        disk_gate_end_read(gate);
        return n;
    }
    catch_bus_errors();

    uint8_t *mapped = map_range(f->fd, offset, size);
    bool is_copied = mapped != NULL && store_mapped(to, mapped, size);

    if (mapped != NULL)
        unmap_range(mapped, offset, size);
    return is_copied ? (ssize_t)size : pread(f->fd, to, size, (off_t)offset);
}

ssize_t disk_posix_send(struct file *f, int socket, uint64_t offset, size_t size)
{
    struct disk_gate *gate = f->ops == &posix_file_ops ? atomic_load(&posix(f)->gate) : NULL;
    int fd = f->ops->descriptor(f);
    bool has_gate = disk_gate_begin_read(gate);
    uint8_t *mapped = has_gate ? NULL : map_range(fd, offset, size);
    ssize_t n = mapped != NULL ? send(socket, mapped, size, MSG_NOSIGNAL)
                               : sendfile(socket, fd, &(off_t){(off_t)offset}, size);

    if (has_gate)
        disk_gate_end_read(gate);
    if (mapped != NULL)
        unmap_range(mapped, offset, size);
    return n;
}

static enum err posix_read(struct file *file, uint64_t offset, void *p, size_t size, size_t *n_read)
{
    struct posix_file *f = posix(file);
    uint64_t end = posix_size(file);
    size_t done = 0;

    size = offset >= end ? 0 : (size_t)MIN((uint64_t)size, end - offset);
    while (done < size) {
        ssize_t n = read_at(f, (uint8_t *)p + done, size - done, offset + done);

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return err_of_errno(errno);
        if (n == 0)
            break; /* cut from outside: the caller sees a short read */
        done += (size_t)n;
    }
    *n_read = done;
    return ERR_NONE;
}

/* For file systems without RWF_NOWAIT. */
static bool resident_by_mincore(int fd, uint64_t offset, size_t size)
{
    uint64_t from = page_floor(offset);
    size_t span = (size_t)(offset - from) + size;
    size_t page = (size_t)sysconf(_SC_PAGESIZE), pages = (span + page - 1) / page;
    void *p = mmap(NULL, span, PROT_READ, MAP_SHARED, fd, (off_t)from);

    if (p == MAP_FAILED)
        return false;

    unsigned char *there = xmalloc(pages);
    bool all = mincore(p, span, there) == 0;

    for (size_t i = 0; all && i < pages; i++)
        all = (there[i] & 1) != 0;
    free(there);
    (void)munmap(p, span);
    return all;
}

/* 1: reading this byte would not wait; 0: it would; -1: the file system cannot tell. */
static int probe(int fd, uint64_t at)
{
    char byte;
    struct iovec v = {.iov_base = &byte, .iov_len = 1};
    ssize_t n = preadv2(fd, &v, 1, (off_t)at, RWF_NOWAIT);

    if (n < 0 && errno == EOPNOTSUPP)
        return -1;
    return n == 1;
}

/* Whether the page cache has all pages of the range, which may still be on their way from the disk.
 * Unlike probe(), this starts no read. False also if the kernel does not say. */
static bool has_all_pages(int fd, uint64_t offset, size_t size)
{
    struct page_counts pages;
    uint64_t span = offset + size - page_floor(offset);

    return disk_pages_count(fd, offset, size, &pages) &&
           pages.cached * (uint64_t)sysconf(_SC_PAGESIZE) >= span;
}

/* Whether the bytes from `offset` on have just been written, and are not synced yet. */
static bool is_recent(const struct posix_file *f, uint64_t offset)
{
    return offset >= atomic_load(&f->synced_size) && offset >= atomic_load(&f->fresh_from) &&
           coarse_ns() < atomic_load(&f->fresh_since_ns) + FRESH_NS;
}

/* The last bytes that were written, and not synced yet, count as resident, as a mapped step does.
 * That saves each follower and each consumer at the tail two system calls for each partition.
 * After some time, the kernel may have written and evicted them. */
static bool is_fresh(const struct posix_file *f, uint64_t offset)
{
    return offset + FRESH_BYTES >= atomic_load(&f->size) && is_recent(f, offset);
}

static bool posix_resident(struct file *file, uint64_t offset, size_t size)
{
    struct posix_file *f = posix(file);

    if (is_fresh(f, offset))
        return true;

    uint64_t every = MAX(PROBE_EVERY_BYTES, (uint64_t)size / PROBES_MAX);
    struct window *w = window_of(f, offset, size);
    int there = 1;

    if (w != NULL) {
        window_unref(w);
        return true;
    }
    /* A probe that misses reads a few pages out of order, and the kernel then stops reading ahead
     * in large pieces. So a file that had to be loaded is asked in a way that reads nothing. */
    if (size > 0 && atomic_load_explicit(&f->counts_pages, memory_order_relaxed) &&
        !has_all_pages(f->fd, offset, size))
        return false;

    struct disk_gate *gate = f->gate;

    if (!disk_gate_begin_read(gate)) /* a probe would only report the inode's lock */
        return resident_by_mincore(f->fd, offset, size);

    /* Of pages that have just been written, the kernel evicts the oldest first. */
    size_t span = is_recent(f, offset) ? MIN(size, (size_t)1) : size;

    for (uint64_t at = 0; there == 1 && at < span; at += every)
        there = probe(f->fd, offset + at);
    if (there == 1 && span > 1 && page_floor(offset + span - 1) != page_floor(offset))
        there = probe(f->fd, offset + span - 1);
    disk_gate_end_read(gate);
    if (there >= 0)
        return there == 1;
    return atomic_load_explicit(&f->kept_elsewhere, memory_order_relaxed) ||
           resident_by_mincore(f->fd, offset, size);
}

/* ZFS has a cache of its own, of which neither way tells: a reader that waited until the bytes are
 * in memory would wait for ever. Once such a file is known, all of it counts as there, and a thread
 * may have to wait for its disk. So it is not taken for one because a page went by chance. */
static bool is_kept_elsewhere(int fd, uint64_t at)
{
    char byte;

    for (int i = 0; i < 3; i++) {
        if (probe(fd, at) >= 0 || pread(fd, &byte, 1, (off_t)at) != 1 ||
            resident_by_mincore(fd, at, 1))
            return false;
    }
    return true;
}

/* Reads the start of the range and drops the bytes. One large read lets the disk work on all of it
 * at once, and every chunk of it goes to the same scratch buffer. Returns as preadv(). */
static ssize_t read_and_drop(int fd, uint64_t offset, uint64_t size, void *scratch)
{
    struct iovec chunks[LOAD_CHUNKS_MAX];
    int count = 0;

    for (uint64_t at = 0; at < size && count < LOAD_CHUNKS_MAX; at += LOAD_CHUNK_BYTES)
        chunks[count++] = (struct iovec){scratch, (size_t)MIN(size - at, LOAD_CHUNK_BYTES)};
    return preadv(fd, chunks, count, (off_t)offset);
}

/* Plain reads let the kernel read ahead into large folios. POSIX_FADV_WILLNEED would bring single
 * pages, which cost far more CPU time to read and to send. */
static enum err posix_load(struct file *file, uint64_t offset, size_t size)
{
    struct posix_file *f = posix(file);
    uint8_t *scratch = xmalloc(LOAD_CHUNK_BYTES);
    uint64_t at = offset, end = MIN(offset + size, posix_size(file));
    enum err e = ERR_NONE;

    while (e == ERR_NONE && at < end) {
        ssize_t n = read_and_drop(f->fd, at, end - at, scratch);

        if (n == 0)
            break; /* truncated from outside: the next read is short, and reports it */
        if (n > 0)
            at += (uint64_t)n;
        else if (errno != EINTR)
            e = err_of_errno(errno);
    }
    free(scratch);
    if (e != ERR_NONE)
        return e;
    if (is_kept_elsewhere(f->fd, offset))
        atomic_store_explicit(&f->kept_elsewhere, true, memory_order_relaxed);
    /* What was just read must count as resident. On overlayfs, cachestat() sees no page at all. */
    if (at > offset)
        atomic_store_explicit(&f->counts_pages, has_all_pages(f->fd, offset, (size_t)(at - offset)),
                              memory_order_relaxed);
    return ERR_NONE;
}

/* ---- durability ---- */

static enum err posix_sync(struct file *file, struct errmsg *why)
{
    struct posix_file *f = posix(file);
    uint64_t began_ns = coarse_ns();
    int r;

    atomic_store(&f->bytes_per_sync, unsynced_bytes(f));
    atomic_store(&f->synced_size, posix_size(file));
    do {
        r = fdatasync(f->fd);
    } while (r != 0 && errno == EINTR);
    if (!f->is_untimed)
        note_sync(file->env, began_ns, atomic_load(&f->bytes_per_sync));
    return r == 0 ? ERR_NONE : fail(why, "fdatasync failed", f->path);
}

static enum err sync_range(struct posix_file *f, uint64_t offset, uint64_t end, struct errmsg *why)
{
    uint64_t began_ns = coarse_ns();
    int r = disk_pages_sync(f->fd, offset, end - offset);

    note_sync(f->base.env, began_ns, end - offset);
    return r == 0 ? ERR_NONE : fail(why, "msync failed", f->path);
}

static enum err posix_sync_from(struct file *file, uint64_t offset, struct errmsg *why)
{
    return sync_range(posix(file), offset, posix_size(file), why);
}

static enum err posix_sync_until(struct file *file, uint64_t end, struct errmsg *why)
{
    struct posix_file *f = posix(file);

    atomic_store(&f->bytes_per_sync, unsynced_bytes(f));
    atomic_store(&f->synced_size, end);
    return sync_range(f, 0, end, why);
}

/* Write-back write-protects mapped pages one by one, each with a TLB flush on every core that runs
 * the process. Dropping the range's page table entries first costs one flush. The pages stay in the
 * page cache, and a reader of the window maps them again. */
static void unmap_written(struct posix_file *f, uint64_t offset, uint64_t end)
{
    struct window *windows[WINDOWS_MAX];

    mutex_lock(&f->lock);
    int count = f->window_count;

    for (int i = 0; i < count; i++) {
        windows[i] = f->windows[i];
        atomic_fetch_add_explicit(&windows[i]->refs, 1, memory_order_relaxed);
    }
    mutex_unlock(&f->lock);
    for (int i = 0; i < count; i++) {
        struct window *w = windows[i];
        uint64_t from = MAX(page_floor(offset), w->begin), to = page_floor(MIN(end, w->end));

        if (from < to)
            (void)madvise(w->base + (from - w->begin), (size_t)(to - from), MADV_DONTNEED);
        window_unref(w);
    }
}

static enum err posix_write_back(struct file *file, uint64_t offset, uint64_t size,
                                 struct errmsg *why)
{
    struct posix_file *f = posix(file);

    unmap_written(f, offset, offset + size);
    return disk_pages_write_back(f->fd, offset, size) == 0
               ? ERR_NONE
               : fail(why, "sync_file_range failed", f->path);
}

static void posix_sync_begin(struct file *file)
{
    (void)sync_file_range(posix(file)->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
}

/* And only of file systems of one device that report what they could not write back: overlayfs, for
 * one, does not pass on what went wrong below it. */
static bool file_system_tells_errors(int fd)
{
    static const uint32_t known[] = {EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC,
                                     F2FS_SUPER_MAGIC, TMPFS_MAGIC};
    struct statfs s;

    if (fstatfs(fd, &s) != 0)
        return false;
    for (size_t i = 0; i < ARRAY_COUNT(known); i++) {
        if ((uint32_t)s.f_type == known[i])
            return true;
    }
    return false;
}

static enum err posix_sync_all(struct file *file, struct errmsg *why)
{
    int r;

    /* Linux tells of failed writes through syncfs() from 5.8 on. */
    if (!kernel_is(5, 8) || !file_system_tells_errors(posix(file)->fd))
        return ERR_NOT_FOUND;
    do {
        r = syncfs(posix(file)->fd);
    } while (r != 0 && errno == EINTR);
    return r == 0 ? ERR_NONE : fail(why, "its file system cannot be synced", posix(file)->path);
}

/* The kernel keeps an error of write-back in the inode for whoever opens the file next (from 4.17
 * on), as long as the inode is in memory. Asking for a byte that is being written back collects it.
 */
static enum err posix_ask_errors(struct file *file, struct errmsg *why)
{
    if (sync_file_range(posix(file)->fd, 0, 1, SYNC_FILE_RANGE_WAIT_BEFORE) == 0)
        return ERR_NONE;
    (void)fail(why, "an earlier write did not reach the disk", posix(file)->path);
    return ERR_IO;
}

static enum err cut_to(struct posix_file *f, uint64_t size, struct errmsg *why)
{
    uint64_t began_ns = coarse_ns();
    struct disk_gate *gate = f->gate;
    int r;

    disk_gate_begin_write(gate);
    do {
        r = ftruncate(f->fd, (off_t)size);
    } while (r != 0 && errno == EINTR);
    disk_gate_end_write(gate);
    note_write(f->base.env, began_ns, 0);
    return r == 0 ? ERR_NONE : fail(why, "truncate failed", f->path);
}

/* The windows go first: a page beyond the new end must not be reachable through one. What views
 * still hold lies below the size and stays valid. */
static enum err posix_trim(struct file *file, struct errmsg *why)
{
    struct posix_file *f = posix(file);
    uint64_t size = posix_size(file);

    if (f->read_only)
        return ERR_NONE;
    atomic_store_explicit(&f->ready_end, size, memory_order_release);
    drop_windows(f);
    return cut_to(f, size, why);
}

static enum err posix_truncate(struct file *file, uint64_t size, struct errmsg *why)
{
    struct posix_file *f = posix(file);

    drop_windows(f);

    enum err e = cut_to(f, size, why);

    if (e == ERR_NONE) {
        atomic_store_explicit(&f->size, size, memory_order_release);
        atomic_store_explicit(&f->ready_end, size, memory_order_release);
    }
    return e;
}

static int posix_descriptor(struct file *file)
{
    return posix(file)->fd;
}

static const struct file_ops posix_file_ops = {
    .ref = posix_ref,
    .unref = posix_unref,
    .size = posix_size,
    .ready = posix_ready,
    .ready_unallocated = posix_ready_unallocated,
    .populate = posix_populate,
    .ready_end = posix_ready_end,
    .write = posix_write,
    .view = posix_view,
    .read = posix_read,
    .resident = posix_resident,
    .load = posix_load,
    .sync = posix_sync,
    .sync_from = posix_sync_from,
    .sync_until = posix_sync_until,
    .write_back = posix_write_back,
    .sync_begin = posix_sync_begin,
    .sync_all = posix_sync_all,
    .ask_errors = posix_ask_errors,
    .make_cells = posix_make_cells,
    .store = posix_store,
    .store_two = posix_store_two,
    .trim = posix_trim,
    .truncate = posix_truncate,
    .descriptor = posix_descriptor,
    .is_shared = posix_is_shared,
};

/* ---- directories ---- */

static enum err posix_mkdir(struct env *env, const char *path, struct errmsg *why)
{
    char part[PATH_MAX];
    size_t size = strlen(path);

    (void)env;
    if (size >= sizeof part) {
        errno = ENAMETOOLONG;
        return fail(why, "cannot be created", path);
    }
    memcpy(part, path, size + 1);
    for (size_t i = 1; i <= size; i++) {
        if (part[i] != '/' && part[i] != '\0')
            continue;

        char was = part[i];

        part[i] = '\0';
        if (mkdir(part, 0755) != 0 && errno != EEXIST)
            return fail(why, "cannot be created", part);
        if (access(part, F_OK) != 0 && errno == ENOENT) {
            errmsg_set(why,
                       "%s: is a symbolic link whose target is missing; mount the disk or correct "
                       "the link",
                       part);
            return ERR_NOT_FOUND;
        }
        part[i] = was;
    }

    struct stat st;

    if (stat(path, &st) != 0)
        return fail(why, "cannot be created", path);
    if (!S_ISDIR(st.st_mode)) {
        errmsg_set(why, "%s: is not a directory", path);
        return ERR_EXISTS;
    }
    return ERR_NONE;
}

static enum err posix_rename(struct env *env, const char *from, const char *to, struct errmsg *why)
{
    (void)env;
    return rename(from, to) == 0 ? ERR_NONE : fail(why, "cannot be renamed", from);
}

static enum err posix_link(struct env *env, const char *from, const char *to, struct errmsg *why)
{
    (void)env;
    if (linkat(AT_FDCWD, from, AT_FDCWD, to, AT_SYMLINK_FOLLOW) != 0)
        return fail(why, "cannot be linked", from);
    return ERR_NONE;
}

static enum err posix_unlink(struct env *env, const char *path, struct errmsg *why)
{
    (void)env;
    return unlink(path) == 0 ? ERR_NONE : fail(why, "cannot be removed", path);
}

static enum err posix_rmdir(struct env *env, const char *path, struct errmsg *why)
{
    (void)env;
    return rmdir(path) == 0 ? ERR_NONE : fail(why, "cannot be removed", path);
}

static enum err posix_dir_sync(struct env *env, const char *path, struct errmsg *why)
{
    uint64_t began_ns = coarse_ns();
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), r;

    if (fd < 0)
        return fail(why, "cannot be opened", path);
    do {
        r = fsync(fd);
    } while (r != 0 && errno == EINTR);
    note_sync(env, began_ns, 0);

    enum err e = r == 0 ? ERR_NONE : fail(why, "fsync failed", path);

    (void)close(fd);
    return e;
}

static enum err posix_dir_scan(struct env *env, const char *path, struct dir_scan *scan,
                               struct errmsg *why)
{
    int code = disk_listing_scan(path, scan);

    (void)env;
    if (code == E2BIG) {
        errmsg_set(why, "%s: more than %u entries", path, LIST_ENTRIES_MAX);
        return ERR_TOO_LARGE;
    }
    errno = code;
    return code == 0 ? ERR_NONE : fail(why, "cannot be listed", path);
}

static enum err posix_dir_list(struct env *env, const char *path,
                               void (*fn)(void *ctx, const struct dir_entry *e), void *ctx,
                               struct errmsg *why)
{
    return posix_dir_scan(env, path, &(struct dir_scan){.on_entry = fn, .ctx = ctx}, why);
}

static enum err posix_space(struct env *env, const char *path, struct disk_space *out,
                            struct errmsg *why)
{
    struct statvfs s;

    (void)env;
    if (statvfs(path, &s) != 0)
        return fail(why, "cannot be examined", path);
    out->total_bytes = (uint64_t)s.f_blocks * s.f_frsize;
    out->free_bytes = (uint64_t)s.f_bavail * s.f_frsize;
    return ERR_NONE;
}

/* ---- which page cache it is ---- */

#define BOOT_ID_FILE "/proc/sys/kernel/random/boot_id"

/* The first line of a small file of the kernel's, without its end. */
static bool read_line(const char *path, char *out, size_t size)
{
    FILE *f = fopen(path, "re");
    bool ok = f != NULL && fgets(out, (int)size, f) != NULL;

    if (f != NULL)
        (void)fclose(f);
    if (ok)
        out[strcspn(out, "\n")] = '\0';
    return ok;
}

static bool read_boot_id(struct uuid *out)
{
    char text[40];
    size_t digits = 0;

    if (!read_line(BOOT_ID_FILE, text, sizeof text))
        return false;
    for (const char *p = text; *p != '\0'; p++) {
        const char *const hex = "0123456789abcdef";
        const char *digit = strchr(hex, *p);

        if (*p == '-')
            continue;
        if (digit == NULL || digits == 2 * sizeof out->b)
            return false;
        out->b[digits / 2] = (uint8_t)(out->b[digits / 2] << 4 | (digit - hex));
        digits++;
    }
    return digits == 2 * sizeof out->b;
}

static bool read_counter(const char *dir, const char *name, uint64_t *out)
{
    char path[PATH_MAX], text[32], *end;

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    if (!read_line(path, text, sizeof text))
        return false;
    *out = strtoull(text, &end, 10);
    return end != text && *end == '\0';
}

/* "/sys/fs/TYPE/DEVICE"; of btrfs, which may lie on several devices, "/sys/fs/btrfs/UUID". */
static bool find_super_block(const char *path, const char *type, dev_t device, char out[PATH_MAX])
{
    char link[PATH_MAX], at[64];
    struct btrfs_ioctl_fs_info_args info = {0};

    if (strcmp(type, "btrfs") == 0) {
        int fd = open(path, O_RDONLY | O_CLOEXEC);
        bool ok = fd >= 0 && ioctl(fd, BTRFS_IOC_FS_INFO, &info) == 0;
        int n = snprintf(out, PATH_MAX, "/sys/fs/btrfs/");

        if (fd >= 0)
            (void)close(fd);
        for (int i = 0; ok && i < 16; i++)
            n += snprintf(out + n, PATH_MAX - (size_t)n, "%s%02x",
                          i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "", info.fsid[i]);
        return ok;
    }
    (void)snprintf(at, sizeof at, "/sys/dev/block/%u:%u", major(device), minor(device));

    ssize_t n = readlink(at, link, sizeof link - 1);

    if (n <= 0)
        return false;
    link[n] = '\0';

    const char *name = strrchr(link, '/');

    return snprintf(out, PATH_MAX, "/sys/fs/%s/%s", type, name != NULL ? name + 1 : link) <
           PATH_MAX;
}

static bool name_file_system(uint32_t magic, struct disk_identity *out)
{
    static const struct {
        uint32_t magic;
        const char *type;
    } known[] = {{EXT4_SUPER_MAGIC, "ext4"},
                 {XFS_SUPER_MAGIC, "xfs"},
                 {BTRFS_SUPER_MAGIC, "btrfs"},
                 {TMPFS_MAGIC, "tmpfs"}};

    for (size_t i = 0; i < ARRAY_COUNT(known); i++) {
        if (known[i].magic == magic)
            (void)snprintf(out->file_system, sizeof out->file_system, "%s", known[i].type);
    }
    return out->file_system[0] != '\0';
}

/* The inode number of the super block's directory in sysfs: that directory lives exactly as long as
 * the super block, as its cached pages do, and such a number is never given twice in a boot (64-bit
 * systems, Linux 5.5). A tmpfs has no disk: what is there was never away. */
static bool name_super_block(const char *path, uint32_t magic, struct disk_identity *out)
{
    char sysfs[PATH_MAX];
    struct stat st;

    if (magic == TMPFS_MAGIC)
        return true;
    if (!find_super_block(path, out->file_system, (dev_t)out->device, sysfs) ||
        stat(sysfs, &st) != 0)
        return false;
    out->super_block = st.st_ino;
    /* A write-back that failed counts as a warning. */
    return magic != EXT4_SUPER_MAGIC || (read_counter(sysfs, "warning_count", &out->warnings) &&
                                         read_counter(sysfs, "errors_count", &out->errors));
}

static enum err cannot_identify(const char *path, const char *missing, struct errmsg *why)
{
    errmsg_set(why, "%s: cannot detect whether the page cache survives a restart; that needs %s",
               path, missing);
    return ERR_NOT_FOUND;
}

/* If only the kernel is too old, the result is ERR_NOT_FOUND, but `out` names the boot and the
 * disk. Its super block is then always 0, so no start takes the page cache for a new one before a
 * reboot, which DB4 requires. Any other failure leaves `out` empty. */
static enum err posix_identify(struct env *env, const char *path, struct disk_identity *out,
                               struct errmsg *why)
{
    struct disk_identity d = {.inode = 0};
    struct statvfs flags;
    struct statfs type;
    struct statx st;

    (void)env;
    *out = d;
    if (statfs(path, &type) != 0 || statvfs(path, &flags) != 0 ||
        statx(AT_FDCWD, path, 0, STATX_INO | STATX_BTIME, &st) != 0)
        return fail(why, "cannot be examined", path);
    d.read_only = (flags.f_flag & ST_RDONLY) != 0;
    d.device = makedev(st.stx_dev_major, st.stx_dev_minor);
    d.inode = st.stx_ino;
    d.born_ns = st.stx_btime.tv_sec * 1000000000 + st.stx_btime.tv_nsec;

    uint32_t magic = (uint32_t)type.f_type;

    if (sizeof(ino_t) < 8)
        return cannot_identify(path, "a 64-bit system", why);
    if ((st.stx_mask & STATX_BTIME) == 0)
        return cannot_identify(path, "a file system that reports creation times", why);
    if (!read_boot_id(&d.boot))
        return cannot_identify(path, BOOT_ID_FILE, why);
    if (!name_file_system(magic, &d))
        return cannot_identify(path, "ext4, xfs, btrfs or tmpfs", why);
    if (kernel_is(5, 5) && name_super_block(path, magic, &d)) {
        *out = d;
        return ERR_NONE;
    }

    bool is_ext4 = magic == EXT4_SUPER_MAGIC; /* it shows its count of warnings from 5.9 on */

    if (kernel_is(5, is_ext4 ? 9 : 5))
        return cannot_identify(path, "/sys/fs", why);
    *out = d;
    out->super_block = 0;
    return cannot_identify(path, is_ext4 ? "Linux 5.9 or later" : "Linux 5.5 or later", why);
}

/* ---- locks ---- */

/* An open-file-description lock: it excludes another process, Kafka's (which takes a POSIX lock)
 * and another node in this process alike. */
static enum err posix_lock(struct env *env, const char *path, struct file **out, struct errmsg *why)
{
    struct file *f;
    enum err e = posix_open(env, path, FILE_CREATE, &f, why);

    if (e != ERR_NONE && access(path, W_OK) != 0 && errno == EACCES)
        errmsg_set(why,
                   "%s: Permission denied; if another user has run the node, give the directory "
                   "back with chown -R",
                   path);
    if (e != ERR_NONE)
        return e;

    struct flock how = {.l_type = F_WRLCK, .l_whence = SEEK_SET};

    if (fcntl(posix(f)->fd, F_OFD_SETLK, &how) != 0) {
        if (errno == EAGAIN || errno == EACCES) {
            errmsg_set(why, "%s: locked by another process", path);
            e = ERR_EXISTS;
        } else {
            e = fail(why, "cannot be locked", path);
        }
        posix_unref(f);
        return e;
    }
    *out = f;
    return ERR_NONE;
}

const struct disk_ops disk_posix_ops = {
    .open = posix_open,
    .mkdir = posix_mkdir,
    .rename = posix_rename,
    .link = posix_link,
    .unlink = posix_unlink,
    .rmdir = posix_rmdir,
    .dir_sync = posix_dir_sync,
    .dir_list = posix_dir_list,
    .dir_scan = posix_dir_scan,
    .space = posix_space,
    .lock = posix_lock,
    .identify = posix_identify,
    .await_descriptor = posix_await_descriptor,
    .detach = disk_pages_detach,
    .matches_cache = disk_pages_match,
    .pause = disk_pages_pause,
};
