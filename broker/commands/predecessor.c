#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1 /* F_OFD_GETLK */
#endif
#include "broker/commands/predecessor.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define POLL_MS           10
#define LOOK_UP_WAIT_S    1
#define LOCKS_WAIT_MS     5000
#define LISTENERS_WAIT_MS 2000
#define METRICS_WAIT_MS   500 /* short, because another node may have this port for good */

/* Sleeps once and takes that from the budget. False: the budget is used up. */
static bool pause_within(int *budget_ms)
{
    if (*budget_ms <= 0)
        return false;
    *budget_ms -= POLL_MS;
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
    return true;
}

static bool is_locked(int fd)
{
    struct flock how = {.l_type = F_WRLCK, .l_whence = SEEK_SET};

    return fcntl(fd, F_OFD_GETLK, &how) == 0 && how.l_type != F_UNLCK;
}

static void *look_up_lock(void *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    if (fd >= 0)
        (void)close(fd);
    free(path);
    return NULL;
}

uint64_t find_silent_dirs(const struct config *c)
{
    pthread_t threads[CONFIG_DIRS_MAX];
    uint64_t asked = 0, silent = 0;
    struct timespec until = {0};

    for (int i = 0; c->log_dir_count > 1 && i < c->log_dir_count; i++) {
        char *path = xmalloc(PATH_MAX);

        (void)snprintf(path, PATH_MAX, "%s/.lock", c->log_dirs[i]);
        if (pthread_create(&threads[i], NULL, look_up_lock, path) == 0)
            asked |= UINT64_C(1) << i;
        else
            free(path);
    }
    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += LOOK_UP_WAIT_S;
    for (int i = 0; i < c->log_dir_count; i++) {
        if ((asked >> i & 1) == 0 || pthread_timedjoin_np(threads[i], NULL, &until) == 0)
            continue;
        (void)pthread_detach(threads[i]);
        silent |= UINT64_C(1) << i;
    }
    return silent;
}

/* False: the directory has never been used, so there is no previous process. */
static bool wait_for_lock(const char *dir, int *budget_ms, struct logger *logger)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof path, "%s/.lock", dir);

    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    if (fd < 0)
        return false;
    if (*budget_ms > 0 && is_locked(fd))
        log_info(logger, "main",
                 "%s is held by another process; waiting up to %d ms for that process to exit",
                 path, *budget_ms);
    while (is_locked(fd) && pause_within(budget_ms))
        ;
    (void)close(fd);
    return true;
}

/* The probe binds with SO_REUSEADDR and never listens, so it keeps no other socket from the port.
 */
static bool is_in_use(const struct addrinfo *addresses)
{
    bool in_use = false;

    for (const struct addrinfo *a = addresses; a != NULL && !in_use; a = a->ai_next) {
        int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0), one = 1;

        if (fd < 0)
            continue;
        (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
        in_use = bind(fd, a->ai_addr, a->ai_addrlen) != 0 && errno == EADDRINUSE;
        (void)close(fd);
    }
    return in_use;
}

static void wait_for_port(const char *host, int port, int *budget_ms, struct logger *logger)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV};
    struct addrinfo *found = NULL;
    char service[16];

    (void)snprintf(service, sizeof service, "%d", port);
    if (port <= 0 || getaddrinfo(host[0] != '\0' ? host : NULL, service, &hints, &found) != 0)
        return;
    if (*budget_ms > 0 && is_in_use(found))
        log_info(logger, "main", "port %d is in use; waiting up to %d ms for it to be released",
                 port, *budget_ms);
    while (is_in_use(found) && pause_within(budget_ms))
        ;
    freeaddrinfo(found);
}

void wait_for_predecessor(const struct config *c, uint64_t silent_dirs, struct logger *logger)
{
    int budget_ms = LOCKS_WAIT_MS;
    bool ran_before = wait_for_lock(c->metadata_log_dir, &budget_ms, logger);

    for (int i = 0; i < c->log_dir_count; i++)
        if ((silent_dirs >> i & 1) == 0)
            ran_before = wait_for_lock(c->log_dirs[i], &budget_ms, logger) || ran_before;
    if (!ran_before || budget_ms <= 0)
        return;
    /* The kernel closes the files of a process one by one, so a port may outlast the locks. */
    budget_ms = LISTENERS_WAIT_MS;
    for (int i = 0; i < c->listener_count; i++)
        wait_for_port(c->listeners[i].host, c->listeners[i].port, &budget_ms, logger);
    budget_ms = METRICS_WAIT_MS;
    wait_for_port(c->metrics_host, c->metrics_port, &budget_ms, logger);
}
