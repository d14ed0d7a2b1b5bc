/* tests/support/preload/old_kernel.c -- gives a process the answers of Linux 4.18 without AIO.
 *
 * A seccomp filter refuses the system calls and flags that came later, whichever library uses them.
 * The functions below change two answers that a filter cannot, and note the fallbacks (notes.h).
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include <dirent.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/utsname.h>

#include "tests/support/preload/notes.h"

#define FIRST_LATER_CALL   424 /* pidfd_send_signal of Linux 5.1, on x86-64 and on ARM */
#define CACHESTAT          451
#define FIRST_LATER_ADVICE MADV_COLD
#define LATER_RWF_FLAGS    (~(unsigned)(RWF_HIPRI | RWF_DSYNC | RWF_SYNC | RWF_NOWAIT | RWF_APPEND))
#define DESCRIPTORS        "/proc/self/fd"

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))

#define RETURN(action)               BPF_STMT(BPF_RET | BPF_K, (action))
#define IF(test, value, n)           BPF_JUMP(BPF_JMP | (test) | BPF_K, (value), 0, (n))
#define REFUSE_IF(test, value, code) IF(test, value, 1), RETURN(SECCOMP_RET_ERRNO | (code))
#define REFUSE_ARGUMENT(call, index, test, value, code)                                            \
    IF(BPF_JEQ, call, 4), LOAD(args[index]), REFUSE_IF(test, value, code), RETURN(SECCOMP_RET_ALLOW)

__attribute__((constructor)) static void install_filter(void)
{
    struct sock_filter code[] = {
        LOAD(nr),
        REFUSE_IF(BPF_JGE, FIRST_LATER_CALL, ENOSYS),
        REFUSE_IF(BPF_JEQ, SYS_io_setup, ENOSYS),
        REFUSE_ARGUMENT(SYS_madvise, 2, BPF_JGE, FIRST_LATER_ADVICE, EINVAL),
        REFUSE_ARGUMENT(SYS_preadv2, 5, BPF_JSET, LATER_RWF_FLAGS, EOPNOTSUPP),
        REFUSE_ARGUMENT(SYS_pwritev2, 5, BPF_JSET, LATER_RWF_FLAGS, EOPNOTSUPP),
        RETURN(SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof code / sizeof code[0], code};

    if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) != 0 ||
        prctl(PR_SET_SECCOMP, (long)SECCOMP_MODE_FILTER, &program) != 0) {
        perror("cannot install the seccomp filter");
        _exit(1);
    }
}

/* Before Linux 6.2, this directory's size is not the number of descriptors. */
static int without_count(int result, const char *path, struct stat *out)
{
    if (result == 0 && strcmp(path, DESCRIPTORS) == 0)
        out->st_size = 0;
    return result;
}

/* The C library gives its functions and parameters reserved names. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name, bugprone-reserved-identifier,
 * cert-dcl37-c, cert-dcl51-cpp) */
int stat(const char *path, struct stat *out)
{
    return without_count(fstatat(AT_FDCWD, path, out, 0), path, out);
}

/* This is stat() in a program that was linked against a glibc before 2.33. */
int __xstat(int version, const char *path, struct stat *out);
int __xstat(int version, const char *path, struct stat *out)
{
    (void)version;
    return stat(path, out);
}

DIR *opendir(const char *path)
{
    if (strcmp(path, DESCRIPTORS) == 0)
        note("descriptors listed");
    return REAL(opendir)(path);
}

int uname(struct utsname *out)
{
    int result = REAL(uname)(out);

    (void)snprintf(out->release, sizeof out->release, "4.18.0");
    return result;
}

int syncfs(int fd)
{
    note("syncfs");
    return REAL(syncfs)(fd);
}

/* Notes the sync of a partition's first segment. */
int fdatasync(int fd)
{
    char link[64], path[PATH_MAX] = "", event[NAME_MAX];

    (void)snprintf(link, sizeof link, DESCRIPTORS "/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 &&
        strstr(path, "/00000000000000000000.log") != NULL) {
        *strrchr(path, '/') = '\0';
        (void)snprintf(event, sizeof event, "%.200s synced", strrchr(path, '/') + 1);
        note(event);
    }
    return REAL(fdatasync)(fd);
}

int madvise(void *p, size_t size, int advice)
{
    int result = REAL(madvise)(p, size, advice);

    if (result != 0 && errno == EINVAL && advice == MADV_POPULATE_WRITE)
        note("MADV_POPULATE_WRITE refused");
    return result;
}

long syscall(long number, ...)
{
    long a[6];
    va_list args;

    va_start(args, number);
    for (int i = 0; i < 6; i++)
        a[i] = va_arg(args, long);
    va_end(args);

    long result = REAL(syscall)(number, a[0], a[1], a[2], a[3], a[4], a[5]);

    if (result < 0 && errno == ENOSYS && number == CACHESTAT)
        note("cachestat refused");
    return result;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name, bugprone-reserved-identifier,
 * cert-dcl37-c, cert-dcl51-cpp) */
