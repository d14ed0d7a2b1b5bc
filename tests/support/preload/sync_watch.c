/* sync_watch.c -- measures the syncs of a process, or replaces them with a wait. See sync_watch.py.
 *
 * SYNC_WATCH names a file, to which each sync appends the number of dirty bytes that it covers.
 * If SYNC_FAKE_MS is set, each sync takes that long, and neither it nor a write-back does any I/O.
 * A synchronous write, as to the Raft log or a journal, is real, and takes at least that long.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define REAL(name)    ((__typeof__(&(name)))dlsym(RTLD_NEXT, #name))
#define SYS_CACHESTAT 451
#define TO_THE_END    0

/* A node syncs a range by mapping it and calling msync() at once. */
static _Thread_local struct {
    void *address;
    int fd;
    off_t offset;
} last_mapping;
static _Thread_local uint64_t tree_bytes;

static uint64_t dirty_bytes(int fd, off_t offset, size_t size)
{
    uint64_t range[] = {(uint64_t)offset, size};
    struct {
        uint64_t cached, dirty, writeback, evicted, recently_evicted;
    } pages = {0};

    (void)syscall(SYS_CACHESTAT, fd, range, &pages, 0);
    return pages.dirty * (uint64_t)getpagesize();
}

static void record(uint64_t bytes)
{
    const char *path = getenv("SYNC_WATCH");
    int fd = path && bytes ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;

    if (fd >= 0) {
        dprintf(fd, "%llu\n", (unsigned long long)bytes);
        close(fd);
    }
}

static bool fake_sync(void)
{
    const char *ms = getenv("SYNC_FAKE_MS");

    if (ms)
        usleep((useconds_t)(1000 * strtol(ms, NULL, 10)));
    return ms != NULL;
}

static int sync_file(int fd, int (*real)(int))
{
    if (fake_sync())
        return 0;
    record(dirty_bytes(fd, 0, TO_THE_END));
    return real(fd);
}

int fsync(int fd)
{
    return sync_file(fd, REAL(fsync));
}

int fdatasync(int fd)
{
    return sync_file(fd, REAL(fdatasync));
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    const char *ms = getenv("SYNC_FAKE_MS");
    struct timespec end;

    (void)clock_gettime(CLOCK_MONOTONIC, &end);

    ssize_t written = syscall(SYS_pwritev, fd, parts, count, offset, 0);

    if (ms && written > 0 && (fcntl(fd, F_GETFL) & O_DSYNC)) {
        long ns = end.tv_nsec + 1000000 * strtol(ms, NULL, 10);

        end = (struct timespec){end.tv_sec + ns / 1000000000, ns % 1000000000};
        (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL);
    }
    return written;
}

ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t offset)
{
    return pwritev(fd, parts, count, offset);
}

ssize_t pwrite(int fd, const void *p, size_t size, off_t offset)
{
    return pwritev(fd, &(struct iovec){(void *)p, size}, 1, offset);
}

ssize_t pwrite64(int fd, const void *p, size_t size, off64_t offset)
{
    return pwrite(fd, p, size, offset);
}

int sync_file_range(int fd, off_t offset, off_t size, unsigned flags)
{
    return getenv("SYNC_FAKE_MS") ? 0 : REAL(sync_file_range)(fd, offset, size, flags);
}

/* The allocator maps memory before dlsym() can be called. */
void *mmap(void *address, size_t size, int protection, int flags, int fd, off_t offset)
{
    address = (void *)syscall(SYS_mmap, address, size, protection, flags, fd, offset);
    if (fd >= 0) {
        last_mapping.address = address;
        last_mapping.fd = fd;
        last_mapping.offset = offset;
    }
    return address;
}

void *mmap64(void *address, size_t size, int protection, int flags, int fd, off64_t offset)
{
    return mmap(address, size, protection, flags, fd, offset);
}

int msync(void *address, size_t size, int flags)
{
    if (flags & MS_SYNC) {
        if (fake_sync())
            return 0;
        record(address == last_mapping.address
                   ? dirty_bytes(last_mapping.fd, last_mapping.offset, size)
                   : size);
    }
    return REAL(msync)(address, size, flags);
}

static int add_file(const char *path, const struct stat *status, int kind)
{
    int fd = kind == FTW_F && status->st_size > 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    if (fd >= 0) {
        tree_bytes += dirty_bytes(fd, 0, TO_THE_END);
        close(fd);
    }
    return 0;
}

/* It counts the files under SYNC_WATCH_TREE. */
int syncfs(int fd)
{
    const char *tree = getenv("SYNC_WATCH_TREE");

    if (fake_sync())
        return 0;
    tree_bytes = 0;
    if (tree)
        (void)ftw(tree, add_file, 4);
    record(tree_bytes);
    return REAL(syncfs)(fd);
}
