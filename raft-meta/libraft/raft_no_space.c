/* raft-meta/libraft/raft_no_space.c -- see raft_no_space.h. */
#include "raft-meta/libraft/raft_no_space.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "protocol/base/mutant.h"

#define RAFT_DIRECTORY     "/fluxmq-raft"
#define PAUSES_PER_WARNING 1000
#define FIRST_DESCRIPTORS  1024 /* the locks of the data directories are among these */
#define SMALL_FILE_BYTES   4096 /* the term and the vote, or the description of a snapshot */

static bool is_no_space(int code)
{
    return (code == ENOSPC || code == EDQUOT) && !MUTANT(239);
}

static bool ends_in_raft_directory(const char *path, size_t size)
{
    size_t name = strlen(RAFT_DIRECTORY);

    return size >= name && memcmp(path + size - name, RAFT_DIRECTORY, name) == 0;
}

/* The warning goes straight to standard error, because libraft's calls lead to no logger. */
bool raft_no_space_awaited(int code, const char *path, unsigned *pauses)
{
    char ballast[PATH_MAX + 16];
    const char *slash = strrchr(path, '/');
    size_t size = strlen(path);

    if (slash != NULL && !ends_in_raft_directory(path, size))
        size = (size_t)(slash - path);
    if (!is_no_space(code) || !ends_in_raft_directory(path, size) || size >= PATH_MAX)
        return false;
    (void)snprintf(ballast, sizeof ballast, "%.*s.ballast", (int)size, path);
    if (++*pauses % RAFT_SPACE_PAUSES_PER_RELEASE == 0)
        (void)unlink(ballast);
    if (*pauses % PAUSES_PER_WARNING == 0)
        (void)fprintf(stderr,
                      "fluxmq: the metadata log is waiting for disk space for %s. Free some space, "
                      "or raise the disk quota\n",
                      path);
    uv_sleep(RAFT_SPACE_PAUSE_MS);
    return true;
}

/* The path is empty if it cannot be told. */
static const char *path_of(int fd, char out[PATH_MAX])
{
    char link[64];
    int code = errno;

    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);

    ssize_t size = readlink(link, out, PATH_MAX - 1);

    out[size > 0 ? size : 0] = '\0';
    errno = code;
    return out;
}

/* If fluxmq-raft is a symbolic link, the path of a descriptor has only the link's target. This
 * replaces such a path with the link, which lies beside a lock file that the process holds. */
static void replace_with_link(char path[PATH_MAX])
{
    char link[PATH_MAX + sizeof RAFT_DIRECTORY], target[PATH_MAX];
    int code = errno;

    for (int fd = 0; fd < FIRST_DESCRIPTORS; fd++) {
        char *name = strrchr(path_of(fd, link), '/');

        if (name == NULL || strcmp(name, "/.lock") != 0)
            continue;
        memcpy(name, RAFT_DIRECTORY, sizeof RAFT_DIRECTORY);

        size_t size = realpath(link, target) != NULL ? strlen(target) : 0;

        if (size > 0 && strlen(link) < PATH_MAX && strncmp(path, target, size) == 0 &&
            (path[size] == '/' || path[size] == '\0')) {
            memcpy(path, link, strlen(link) + 1);
            break;
        }
    }
    errno = code;
}

bool raft_no_space_awaited_fd(int code, int fd, unsigned *pauses)
{
    char path[PATH_MAX];

    if (!is_no_space(code))
        return false;
    (void)path_of(fd, path);
    replace_with_link(path);
    return raft_no_space_awaited(code, path, pauses);
}

/* Copies what a failed sync could lose, and returns its size, or -1 if that is not possible. An
 * open segment is written only with O_DSYNC. */
static ssize_t copy_unsynced(int fd, char out[SMALL_FILE_BYTES])
{
    char path[PATH_MAX];
    struct stat st;

    if (fstat(fd, &st) != 0)
        return -1;
    if (S_ISDIR(st.st_mode))
        return 0;

    const char *name = strrchr(path_of(fd, path), '/');

    if (name != NULL && strncmp(name, "/open-", strlen("/open-")) == 0)
        return 0;

    int reader = st.st_size <= SMALL_FILE_BYTES ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    if (reader < 0)
        return -1;

    ssize_t size = pread(reader, out, SMALL_FILE_BYTES, 0);

    (void)close(reader);
    return size == st.st_size ? size : -1;
}

static int sync_with(int (*call)(uv_loop_t *, uv_fs_t *, uv_file, uv_fs_cb), uv_loop_t *loop,
                     uv_fs_t *request, uv_file fd, uv_fs_cb cb)
{
    char copy[SMALL_FILE_BYTES];
    ssize_t size = copy_unsynced(fd, copy);
    int result = call(loop, request, fd, cb);

    for (unsigned pauses = 0; size >= 0 && raft_no_space_awaited_fd(-result, fd, &pauses);) {
        ssize_t written = size > 0 ? pwrite(fd, copy, (size_t)size, 0) : 0;

        if (written < 0)
            result = -errno;
        else if (written == size)
            result = call(loop, request, fd, cb);
    }
    return result;
}

/* The linker prescribes these names. */
/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
int __real_posix_fallocate(int fd, off_t offset, off_t size);
int __wrap_posix_fallocate(int fd, off_t offset, off_t size);
ssize_t __real_write(int fd, const void *p, size_t size);
ssize_t __wrap_write(int fd, const void *p, size_t size);
int __real_uv_fs_write(uv_loop_t *loop, uv_fs_t *request, uv_file fd, const uv_buf_t bufs[],
                       unsigned count, int64_t offset, uv_fs_cb cb);
int __wrap_uv_fs_write(uv_loop_t *loop, uv_fs_t *request, uv_file fd, const uv_buf_t bufs[],
                       unsigned count, int64_t offset, uv_fs_cb cb);
int __real_uv_fs_rename(uv_loop_t *loop, uv_fs_t *request, const char *from, const char *to,
                        uv_fs_cb cb);
int __wrap_uv_fs_rename(uv_loop_t *loop, uv_fs_t *request, const char *from, const char *to,
                        uv_fs_cb cb);
int __real_uv_fs_ftruncate(uv_loop_t *loop, uv_fs_t *request, uv_file fd, int64_t size,
                           uv_fs_cb cb);
int __wrap_uv_fs_ftruncate(uv_loop_t *loop, uv_fs_t *request, uv_file fd, int64_t size,
                           uv_fs_cb cb);
int __real_uv_fs_fsync(uv_loop_t *loop, uv_fs_t *request, uv_file fd, uv_fs_cb cb);
int __wrap_uv_fs_fsync(uv_loop_t *loop, uv_fs_t *request, uv_file fd, uv_fs_cb cb);
int __real_uv_fs_fdatasync(uv_loop_t *loop, uv_fs_t *request, uv_file fd, uv_fs_cb cb);
int __wrap_uv_fs_fdatasync(uv_loop_t *loop, uv_fs_t *request, uv_file fd, uv_fs_cb cb);

__attribute__((used)) int __wrap_posix_fallocate(int fd, off_t offset, off_t size)
{
    for (unsigned pauses = 0;;) {
        int code = __real_posix_fallocate(fd, offset, size);

        if (!raft_no_space_awaited_fd(code, fd, &pauses))
            return code;
    }
}

__attribute__((used)) ssize_t __wrap_write(int fd, const void *p, size_t size)
{
    for (unsigned pauses = 0;;) {
        ssize_t written = __real_write(fd, p, size);

        if (written >= 0 || !raft_no_space_awaited_fd(errno, fd, &pauses))
            return written;
    }
}

/* libuv drops the error after a partial write, so that counts as a lack of space. */
__attribute__((used)) int __wrap_uv_fs_write(uv_loop_t *loop, uv_fs_t *request, uv_file fd,
                                             const uv_buf_t bufs[], unsigned count, int64_t offset,
                                             uv_fs_cb cb)
{
    size_t size = 0;

    for (unsigned i = 0; i < count; i++)
        size += bufs[i].len;
    for (unsigned pauses = 0;; uv_fs_req_cleanup(request)) {
        int result = __real_uv_fs_write(loop, request, fd, bufs, count, offset, cb);
        bool is_partial = result > 0 && (size_t)result < size && offset >= 0;

        if (!raft_no_space_awaited_fd(is_partial ? ENOSPC : -result, fd, &pauses))
            return result;
    }
}

__attribute__((used)) int __wrap_uv_fs_rename(uv_loop_t *loop, uv_fs_t *request, const char *from,
                                              const char *to, uv_fs_cb cb)
{
    for (unsigned pauses = 0;; uv_fs_req_cleanup(request)) {
        int result = __real_uv_fs_rename(loop, request, from, to, cb);

        if (!raft_no_space_awaited(-result, to, &pauses))
            return result;
    }
}

__attribute__((used)) int __wrap_uv_fs_ftruncate(uv_loop_t *loop, uv_fs_t *request, uv_file fd,
                                                 int64_t size, uv_fs_cb cb)
{
    for (unsigned pauses = 0;; uv_fs_req_cleanup(request)) {
        int result = __real_uv_fs_ftruncate(loop, request, fd, size, cb);

        if (!raft_no_space_awaited_fd(-result, fd, &pauses))
            return result;
    }
}

__attribute__((used)) int __wrap_uv_fs_fsync(uv_loop_t *loop, uv_fs_t *request, uv_file fd,
                                             uv_fs_cb cb)
{
    return sync_with(__real_uv_fs_fsync, loop, request, fd, cb);
}

__attribute__((used)) int __wrap_uv_fs_fdatasync(uv_loop_t *loop, uv_fs_t *request, uv_file fd,
                                                 uv_fs_cb cb)
{
    return sync_with(__real_uv_fs_fdatasync, loop, request, fd, cb);
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
