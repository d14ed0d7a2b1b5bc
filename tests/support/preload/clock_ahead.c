/* tests/support/preload/clock_ahead.c -- lets days pass for a process, without changing its date.
 *
 * The file that CLOCK_AHEAD names holds the seconds to add to the monotonic clocks, as an int64_t.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE 1
#endif
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "tests/support/preload/notes.h"

static const _Atomic int64_t *ahead_s;

__attribute__((constructor)) static void map_file(void)
{
    const char *path = getenv("CLOCK_AHEAD");
    int fd = path != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *mapped = mmap(NULL, sizeof *ahead_s, PROT_READ, MAP_SHARED, fd, 0);

    if (fd < 0 || mapped == MAP_FAILED)
        abort();
    close(fd);
    ahead_s = mapped;
}

int clock_gettime(clockid_t id, struct timespec *t)
{
    int result = REAL(clock_gettime)(id, t);

    if (ahead_s != NULL &&
        (id == CLOCK_MONOTONIC || id == CLOCK_MONOTONIC_COARSE || id == CLOCK_BOOTTIME))
        t->tv_sec += *ahead_s;
    return result;
}
