/* tests/support/preload/quota.c -- a disk quota for one process, which statfs does not show.
 *
 * QUOTA_DIR is the directory whose files count. The size of the sparse file QUOTA_LIMIT is the
 * limit. QUOTA_AT says which calls report that it is used up:
 *
 *   allocate  fallocate and writes, with EDQUOT. Above the limit, open, mkdir and rename fail too.
 *   write     writes, with ENOSPC. The file system has no fallocate.
 *   sync      syncs and write-back, with EDQUOT. The written bytes stay readable.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&(name)))dlsym(RTLD_NEXT, #name))

static _Thread_local off_t used;

static const char *setting(const char *name)
{
    const char *value = getenv(name);

    return value != NULL ? value : "";
}

static bool is_at(const char *calls)
{
    return strcmp(setting("QUOTA_AT"), calls) == 0;
}

static int add(const char *path, const struct stat *st, int kind)
{
    (void)path;
    used += kind == FTW_F ? st->st_blocks * 512 : 0;
    return 0;
}

static bool exceeds(off_t bytes)
{
    struct stat limit;

    do { /* a directory may be removed during the walk */
        used = bytes;
    } while (ftw(setting("QUOTA_DIR"), add, 8) != 0 && errno == ENOENT);
    if (stat(setting("QUOTA_LIMIT"), &limit) != 0 || used <= limit.st_size)
        return false;
    errno = is_at("write") ? ENOSPC : EDQUOT;
    return true;
}

static bool refuses_growth(int fd, off_t end)
{
    struct stat st;

    return !is_at("sync") && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) &&
           end > st.st_blocks * 512 && exceeds(end - st.st_blocks * 512);
}

static bool refuses_name(const char *path)
{
    return is_at("allocate") && access(path, F_OK) != 0 && exceeds(0);
}

static bool refuses_sync(void)
{
    return is_at("sync") && exceeds(0);
}

/* The C library gives its parameters reserved names. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int fallocate(int fd, int mode, off_t at, off_t size)
{
    if (is_at("write")) {
        errno = EOPNOTSUPP;
        return -1;
    }
    return refuses_growth(fd, at + size) ? -1 : REAL(fallocate)(fd, mode, at, size);
}

int posix_fallocate(int fd, off_t at, off_t size)
{
    return refuses_growth(fd, at + size) ? errno : REAL(posix_fallocate)(fd, at, size);
}

ssize_t pwrite(int fd, const void *p, size_t size, off_t at)
{
    return refuses_growth(fd, at + (off_t)size) ? -1 : REAL(pwrite)(fd, p, size, at);
}

int open(const char *path, int flags, ...)
{
    va_list args;

    va_start(args, flags);

    int mode = (flags & O_CREAT) != 0 ? va_arg(args, int) : 0;

    va_end(args);
    return (flags & O_CREAT) != 0 && refuses_name(path) ? -1 : REAL(open)(path, flags, mode);
}

int mkdir(const char *path, mode_t mode)
{
    return refuses_name(path) ? -1 : REAL(mkdir)(path, mode);
}

int rename(const char *from, const char *to)
{
    return refuses_name(to) ? -1 : REAL(rename)(from, to);
}

int fsync(int fd)
{
    return refuses_sync() ? -1 : REAL(fsync)(fd);
}

int fdatasync(int fd)
{
    return refuses_sync() ? -1 : REAL(fdatasync)(fd);
}

int sync_file_range(int fd, off64_t at, off64_t size, unsigned flags)
{
    return refuses_sync() ? -1 : REAL(sync_file_range)(fd, at, size, flags);
}

int fallocate64(int fd, int mode, off64_t at, off64_t size) __attribute__((alias("fallocate")));
ssize_t pwrite64(int fd, const void *p, size_t size, off64_t at) __attribute__((alias("pwrite")));
int open64(const char *path, int flags, ...) __attribute__((alias("open")));
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
