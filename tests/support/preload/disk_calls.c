/* disk_calls.c -- reports a process's file system calls to the disk model (disk_model.h).
 *
 * It is active if DISK_MODEL names a control file. Calls that the C library makes itself, as for
 * stdio, are not seen. fallocate() needs no wrapper, because preallocation writes no data. */
#define _GNU_SOURCE
#include "tests/support/preload/disk_model.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define AT_POSITION ((off_t)-1) /* in place of an offset: the descriptor's own position */

/* The function that this library hides. */
#define REAL(name)                                                                                 \
    ({                                                                                             \
        static _Atomic(void *) real;                                                               \
        if (real == NULL)                                                                          \
            real = dlsym(RTLD_NEXT, #name);                                                        \
        (__typeof__(&(name)))(void *)real;                                                         \
    })

static bool active;

/* Kernel AIO passes every wrapper. If io_setup() fails, the node writes its Raft log with pwritev()
 * on the same O_DSYNC descriptor instead (raft-meta/libraft/raft_aio.c, x86-64 only). */
static bool refuse_kernel_aio(void)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_setup, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {.len = sizeof rules / sizeof rules[0], .filter = rules};

    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

__attribute__((constructor)) static void start(void)
{
    const char *control_path = getenv("DISK_MODEL");

    if (control_path == NULL)
        return;
    if (!disk_open(control_path) || !refuse_kernel_aio()) {
        perror("the disk model cannot start");
        _exit(1);
    }
    active = true;
}

/* The node's own log, on the standard streams, is not on the modelled disk. */
static bool is_modelled(int fd, struct stat *st)
{
    return active && fd > STDERR_FILENO && fstat(fd, st) == 0 && S_ISREG(st->st_mode) &&
           st->st_nlink > 0;
}

/* ---- writes ---- */

static ssize_t after_write(int fd, off_t offset, ssize_t written)
{
    struct stat st;

    if (written <= 0 || !is_modelled(fd, &st))
        return written;

    uint64_t from = (uint64_t)(offset == AT_POSITION ? lseek(fd, 0, SEEK_CUR) - written : offset);
    int flags = fcntl(fd, F_GETFL);

    disk_on_write(&st, from, from + (uint64_t)written);
    if (flags & O_DSYNC)
        disk_sync(&st, from, from + (uint64_t)written);
    else if (flags & O_DIRECT)
        disk_write_back(&st, from, from + (uint64_t)written,
                        SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    return written;
}

ssize_t write(int fd, const void *p, size_t size)
{
    return after_write(fd, AT_POSITION, REAL(write)(fd, p, size));
}

ssize_t writev(int fd, const struct iovec *v, int count)
{
    return after_write(fd, AT_POSITION, REAL(writev)(fd, v, count));
}

ssize_t pwrite(int fd, const void *p, size_t size, off_t offset)
{
    return after_write(fd, offset, REAL(pwrite)(fd, p, size, offset));
}

ssize_t pwritev(int fd, const struct iovec *v, int count, off_t offset)
{
    return after_write(fd, offset, REAL(pwritev)(fd, v, count, offset));
}

int ftruncate(int fd, off_t size)
{
    struct stat st;

    if (size >= 0 && is_modelled(fd, &st))
        disk_on_truncate(&st, (uint64_t)size);
    return REAL(ftruncate)(fd, size);
}

/* The dirty pages of a deleted file are never written. */
static void before_delete(int directory, const char *path)
{
    struct stat st;

    if (active && fstatat(directory, path, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_nlink == 1)
        disk_on_delete(&st);
}

int unlink(const char *path)
{
    before_delete(AT_FDCWD, path);
    return REAL(unlink)(path);
}

int unlinkat(int directory, const char *path, int flags)
{
    before_delete(directory, path);
    return REAL(unlinkat)(directory, path, flags);
}

int rename(const char *from, const char *to)
{
    before_delete(AT_FDCWD, to);
    return REAL(rename)(from, to);
}

/* ---- mappings ---- */

void *mmap(void *hint, size_t size, int protection, int flags, int fd, off_t offset)
{
    void *p = REAL(mmap)(hint, size, protection, flags, fd, offset);
    struct stat st;

    if (p != MAP_FAILED && (flags & MAP_SHARED) && is_modelled(fd, &st))
        disk_on_map(&st, p, size, (uint64_t)offset, (protection & PROT_WRITE) != 0);
    return p;
}

int munmap(void *p, size_t size)
{
    if (active)
        disk_on_unmap(p);
    return REAL(munmap)(p, size);
}

int madvise(void *p, size_t size, int advice)
{
    if (active && advice == MADV_POPULATE_WRITE)
        disk_on_populate(p, size);
    return REAL(madvise)(p, size, advice);
}

/* ---- syncs ---- */

/* Returns whether the real call must follow. */
static bool sync_file(int fd, bool whole_disk)
{
    struct stat st;

    if (!active || fstat(fd, &st) != 0 || st.st_nlink == 0)
        return true;
    disk_sync(whole_disk ? NULL : &st, 0, DISK_FILE_END);
    return disk_passes_syncs();
}

int fsync(int fd)
{
    return sync_file(fd, false) ? REAL(fsync)(fd) : 0;
}

int fdatasync(int fd)
{
    return sync_file(fd, false) ? REAL(fdatasync)(fd) : 0;
}

int syncfs(int fd)
{
    return sync_file(fd, true) ? REAL(syncfs)(fd) : 0;
}

int msync(void *p, size_t size, int flags)
{
    if (!active || (flags & MS_SYNC) == 0)
        return REAL(msync)(p, size, flags);
    disk_sync_mapped(p, size);
    return disk_passes_syncs() ? REAL(msync)(p, size, flags) : 0;
}

int sync_file_range(int fd, off_t offset, off_t size, unsigned flags)
{
    struct stat st;

    if (offset < 0 || size < 0 || !is_modelled(fd, &st))
        return REAL(sync_file_range)(fd, offset, size, flags);
    disk_write_back(&st, (uint64_t)offset, size == 0 ? DISK_FILE_END : (uint64_t)(offset + size),
                    flags);
    return disk_passes_syncs() ? REAL(sync_file_range)(fd, offset, size, flags) : 0;
}

/* ---- reads ---- */

static size_t total_size(const struct iovec *v, int count)
{
    size_t size = 0;

    for (int i = 0; i < count; i++)
        size += v[i].iov_len;
    return size;
}

static void before_read(int fd, off_t offset, size_t size)
{
    struct stat st;

    if (!is_modelled(fd, &st))
        return;

    uint64_t from = (uint64_t)(offset == AT_POSITION ? lseek(fd, 0, SEEK_CUR) : offset);
    uint64_t to = MIN(from + size, (uint64_t)st.st_size);

    if (from < to)
        disk_read(&st, from, to);
}

ssize_t read(int fd, void *p, size_t size)
{
    before_read(fd, AT_POSITION, size);
    return REAL(read)(fd, p, size);
}

ssize_t pread(int fd, void *p, size_t size, off_t offset)
{
    before_read(fd, offset, size);
    return REAL(pread)(fd, p, size, offset);
}

ssize_t preadv(int fd, const struct iovec *v, int count, off_t offset)
{
    before_read(fd, offset, total_size(v, count));
    return REAL(preadv)(fd, v, count, offset);
}

/* The model alone decides whether a read would wait, so that it also works on tmpfs. */
ssize_t preadv2(int fd, const struct iovec *v, int count, off_t offset, int flags)
{
    struct stat st;

    if ((flags & RWF_NOWAIT) == 0 || offset < 0 || !is_modelled(fd, &st)) {
        before_read(fd, offset, total_size(v, count));
        return REAL(preadv2)(fd, v, count, offset, flags);
    }

    uint64_t to = MIN((uint64_t)offset + total_size(v, count), (uint64_t)st.st_size);

    if ((uint64_t)offset < to && !disk_is_cached(&st, (uint64_t)offset, to)) {
        errno = EAGAIN;
        return -1;
    }
    return REAL(preadv2)(fd, v, count, offset, flags & ~RWF_NOWAIT);
}

ssize_t sendfile(int to, int from, off_t *offset, size_t size)
{
    before_read(from, offset != NULL ? *offset : AT_POSITION, size);
    return after_write(to, AT_POSITION, REAL(sendfile)(to, from, offset, size));
}

/* On a 64-bit system, these are other names of the same functions. */
#define ALIAS(name, of) extern __typeof__(name)(name) __attribute__((alias(#of)))

ALIAS(pwrite64, pwrite);
ALIAS(pwritev64, pwritev);
ALIAS(ftruncate64, ftruncate);
ALIAS(mmap64, mmap);
ALIAS(pread64, pread);
ALIAS(preadv64, preadv);
ALIAS(preadv64v2, preadv2);
ALIAS(sendfile64, sendfile);
