/* bench/profile/stepped_clock.c -- gives a node a clock that moves only when it is told to.
 *
 * stepped_clock.py builds it into a library for LD_PRELOAD. STEPPED_CLOCK names a folder, in which
 * the file `now` holds the time. Each event loop makes a FIFO there, and gets a byte through it
 * whenever the time has changed.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* Each word has seconds in its upper half and nanoseconds in its lower half. Reading the clock then
 * takes no division, and about as many instructions as it does in the C library. */
struct now {
    _Atomic uint64_t monotonic, wall;
};

static const char *folder;
static struct now *now;

static void require(int holds, const char *path)
{
    if (!holds) {
        perror(path);
        abort();
    }
}

__attribute__((constructor)) static void map_time(void)
{
    char path[PATH_MAX];

    folder = getenv("STEPPED_CLOCK");
    require(folder != NULL, "STEPPED_CLOCK");
    (void)snprintf(path, sizeof path, "%s/now", folder);

    int fd = open(path, O_RDONLY | O_CLOEXEC);

    require(fd >= 0, path);
    now = mmap(NULL, sizeof *now, PROT_READ, MAP_SHARED, fd, 0);
    require(now != MAP_FAILED, path);
    (void)close(fd);
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): libc uses reserved names. */

/* The clocks of CPU time follow the monotonic clock, because they also depend on the load. */
int clock_gettime(clockid_t clock, struct timespec *out)
{
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    uint64_t word = atomic_load(is_wall ? &now->wall : &now->monotonic);

    *out = (struct timespec){.tv_sec = (time_t)(word >> 32), .tv_nsec = (uint32_t)word};
    return 0;
}

static int64_t monotonic_ms(void)
{
    uint64_t word = atomic_load(&now->monotonic);

    return (int64_t)((word >> 32) * 1000 + (uint32_t)word / 1000000);
}

/* ---- event loops ---- */

static int fifo_of_thread(void)
{
    static _Thread_local int fd = -1;
    char path[PATH_MAX];

    if (fd < 0) {
        (void)snprintf(path, sizeof path, "%s/%d.fifo", folder, (int)gettid());
        (void)mkfifo(path, 0600);
        fd = open(path, O_RDWR | O_NONBLOCK | O_CLOEXEC);
        require(fd >= 0, path);
    }
    return fd;
}

/* How often this loop runs depends on timing, so callgrind.py leaves it out of the counts by name.
 * It never fails with EINTR, because libuv learns of signals through a pipe. */
int stepped_clock_wait(int epoll_fd, struct epoll_event *events, int count_max, int timeout_ms);

__attribute__((noinline)) int stepped_clock_wait(int epoll_fd, struct epoll_event *events,
                                                 int count_max, int timeout_ms)
{
    struct pollfd fds[] = {{.fd = epoll_fd, .events = POLLIN},
                           {.fd = fifo_of_thread(), .events = POLLIN}};
    int64_t until_ms = timeout_ms < 0 ? INT64_MAX : monotonic_ms() + timeout_ms;
    char bytes[64];

    for (;;) {
        long count = syscall(SYS_epoll_pwait, epoll_fd, events, count_max, 0, NULL, 0L);

        if (count != 0 || monotonic_ms() >= until_ms)
            return (int)count;
        if (poll(fds, 2, -1) > 0 && fds[1].revents != 0)
            require(read(fds[1].fd, bytes, sizeof bytes) > 0, folder);
    }
}

int epoll_wait(int epoll_fd, struct epoll_event *events, int count_max, int timeout_ms)
{
    return stepped_clock_wait(epoll_fd, events, count_max, timeout_ms);
}

/* ---- other threads ----
 *
 * Their waits never time out. The watchdog therefore never takes a slow append for a blocked one,
 * and idle threads do not end. */

int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
                           const struct timespec *until)
{
    (void)until;
    return pthread_cond_wait(cond, mutex);
}

int sem_timedwait(sem_t *sem, const struct timespec *until)
{
    (void)until;
    return sem_wait(sem);
}

int sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *until)
{
    (void)clock;
    return sem_timedwait(sem, until);
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
