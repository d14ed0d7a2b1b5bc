#include "broker/os/clock.h"

#include <poll.h>
#include <time.h>

static int64_t read_clock_ms(clockid_t clock)
{
    struct timespec t;

    (void)clock_gettime(clock, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

int64_t clock_now_ms(void)
{
    return read_clock_ms(CLOCK_MONOTONIC);
}

int64_t clock_unix_ms(void)
{
    return read_clock_ms(CLOCK_REALTIME);
}

void clock_sleep_ms(int64_t ms)
{
    if (ms > 0)
        (void)poll(NULL, 0, (int)MIN(ms, (int64_t)INT32_MAX));
}
