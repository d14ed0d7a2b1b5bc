/* sync_gate.c -- lets a test hold or fail the syncs of single partitions, and refuse new threads.
 *
 * SYNC_GATE names a directory, in which these files have a meaning:
 *
 *     TOPIC-N.hold     A sync of that partition's segments creates TOPIC-N.waits, and waits.
 *     TOPIC-N.fail     The sync then fails with EIO.
 *     journal.works    The journal is written as usual.
 *     journal.hold     A write of the journal waits.
 *     threads.fail     pthread_create() creates threads.refused, and fails.
 *
 * The syncs of segments do not reach the disk. By default, each write of a journal fails with EIO,
 * so that the partitions sync their own files. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&(name)))dlsym(RTLD_NEXT, #name))
#define POLL_US    20000

static bool gate_path(char out[PATH_MAX], const char *name, const char *suffix)
{
    const char *gate = getenv("SYNC_GATE");

    return gate != NULL && snprintf(out, PATH_MAX, "%s/%s.%s", gate, name, suffix) < PATH_MAX;
}

static bool exists(const char *name, const char *suffix)
{
    char path[PATH_MAX];

    return gate_path(path, name, suffix) && access(path, F_OK) == 0;
}

static void create(const char *name, const char *suffix)
{
    char path[PATH_MAX];

    if (gate_path(path, name, suffix))
        (void)mknod(path, S_IFREG | 0600, 0);
}

static bool path_has(int fd, const char *part, char path[PATH_MAX])
{
    char link[64];

    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, PATH_MAX - 1) >= 0 && strstr(path, part) != NULL;
}

ssize_t pwrite(int fd, const void *p, size_t size, off_t offset)
{
    char path[PATH_MAX] = "";

    if (!path_has(fd, "/fluxmq-journal", path))
        return REAL(pwrite)(fd, p, size, offset);
    while (exists("journal", "hold"))
        (void)usleep(POLL_US);
    if (exists("journal", "works"))
        return REAL(pwrite)(fd, p, size, offset);
    errno = EIO;
    return -1;
}

ssize_t pwrite64(int fd, const void *p, size_t size, off64_t offset)
{
    return pwrite(fd, p, size, offset);
}

int fdatasync(int fd)
{
    char path[PATH_MAX] = "";

    if (!path_has(fd, "0.log", path))
        return REAL(fdatasync)(fd);

    const char *partition = basename(dirname(path));

    while (exists(partition, "hold")) {
        create(partition, "waits");
        (void)usleep(POLL_US);
    }
    if (!exists(partition, "fail"))
        return 0;
    errno = EIO;
    return -1;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*routine)(void *),
                   void *arg)
{
    if (!exists("threads", "fail"))
        return REAL(pthread_create)(thread, attr, routine, arg);
    create("threads", "refused");
    return EAGAIN;
}
