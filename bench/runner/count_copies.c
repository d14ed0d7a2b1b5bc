/* bench/runner/count_copies.c -- a library for LD_PRELOAD that counts the bytes that a server
 * copies.
 *
 * The file $COUNT_COPIES_DIR/PID has three 64-bit numbers, which bench/runner/counts.py reads. The
 * first counts what the read, write, receive and send calls have copied, and the second what
 * memcpy() and memmove() have. sendfile() copies nothing, so it is not here. The third counts the
 * zeros with which a log creates its pages, because they are no copy of a record.
 */
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

struct counters {
    _Atomic uint64_t by_kernel, by_user, zeros;
};

static struct counters before_start, *counters = &before_start;

__attribute__((constructor)) static void map_counters(void)
{
    const char *directory = getenv("COUNT_COPIES_DIR");
    char path[PATH_MAX];
    void *map;
    int fd;

    if (directory == NULL)
        return;
    snprintf(path, sizeof path, "%s/%d", directory, (int)getpid());
    fd = open(path, O_CREAT | O_TRUNC | O_RDWR, 0600);
    map = mmap(NULL, sizeof *counters, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED || ftruncate(fd, sizeof *counters) != 0) {
        perror(path);
        exit(1);
    }
    close(fd);
    counters = map;
}

/* Other libraries may call a function before the constructor has run. */
static void *next(void *_Atomic *found, const char *name)
{
    if (*found == NULL)
        *found = dlsym(RTLD_NEXT, name);
    return *found;
}

static _Atomic uint64_t *counter_of_pwrite(const uint8_t *p, size_t n)
{
    return n > 0 && p[0] == 0 && memcmp(p, p + 1, n - 1) == 0 ? &counters->zeros
                                                              : &counters->by_kernel;
}

/* Defines the function `name`, which calls the C library's and adds `bytes` to the counter. */
#define COUNT(counter, bytes, type, name, parameters, ...)                                         \
    type name parameters;                                                                          \
    type name parameters                                                                           \
    {                                                                                              \
        static void *_Atomic found;                                                                \
        type result = ((__typeof__(name) *)next(&found, #name))(__VA_ARGS__);                      \
                                                                                                   \
        *(counter) += (bytes);                                                                     \
        return result;                                                                             \
    }
#define BY_CALL(counter, ...) COUNT(counter, result > 0 ? (size_t)result : 0, ssize_t, __VA_ARGS__)
#define BY_KERNEL(...)        BY_CALL(&counters->by_kernel, __VA_ARGS__)
#define BY_PWRITE(...)        BY_CALL(counter_of_pwrite(p, n), __VA_ARGS__)
#define BY_USER(...)          COUNT(&counters->by_user, n, void *, __VA_ARGS__)

BY_USER(memcpy, (void *to, const void *from, size_t n), to, from, n)
BY_USER(memmove, (void *to, const void *from, size_t n), to, from, n)
BY_USER(__memcpy_chk, (void *to, const void *from, size_t n, size_t room), to, from, n, room)
BY_USER(__memmove_chk, (void *to, const void *from, size_t n, size_t room), to, from, n, room)

BY_KERNEL(read, (int fd, void *p, size_t n), fd, p, n)
BY_KERNEL(__read_chk, (int fd, void *p, size_t n, size_t room), fd, p, n, room)
BY_KERNEL(readv, (int fd, const struct iovec *v, int n), fd, v, n)
BY_KERNEL(pread, (int fd, void *p, size_t n, off_t at), fd, p, n, at)
BY_KERNEL(pread64, (int fd, void *p, size_t n, off64_t at), fd, p, n, at)
BY_KERNEL(__pread_chk, (int fd, void *p, size_t n, off_t at, size_t room), fd, p, n, at, room)
BY_KERNEL(preadv, (int fd, const struct iovec *v, int n, off_t at), fd, v, n, at)
BY_KERNEL(preadv2, (int fd, const struct iovec *v, int n, off_t at, int flags), fd, v, n, at, flags)
BY_KERNEL(write, (int fd, const void *p, size_t n), fd, p, n)
BY_KERNEL(writev, (int fd, const struct iovec *v, int n), fd, v, n)
BY_PWRITE(pwrite, (int fd, const void *p, size_t n, off_t at), fd, p, n, at)
BY_PWRITE(pwrite64, (int fd, const void *p, size_t n, off64_t at), fd, p, n, at)
BY_KERNEL(pwritev, (int fd, const struct iovec *v, int n, off_t at), fd, v, n, at)
BY_KERNEL(pwritev2, (int fd, const struct iovec *v, int n, off_t at, int flags), fd, v, n, at,
          flags)
BY_KERNEL(recv, (int fd, void *p, size_t n, int flags), fd, p, n, flags)
BY_KERNEL(__recv_chk, (int fd, void *p, size_t n, size_t room, int flags), fd, p, n, room, flags)
BY_KERNEL(recvmsg, (int fd, struct msghdr *m, int flags), fd, m, flags)
BY_KERNEL(send, (int fd, const void *p, size_t n, int flags), fd, p, n, flags)
BY_KERNEL(sendmsg, (int fd, const struct msghdr *m, int flags), fd, m, flags)
