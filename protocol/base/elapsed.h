/* protocol/base/elapsed.h -- the time between two readings of the monotonic clock.
 *
 * A `now_ns` that was passed in, cached for a turn of the loop, or read before a lock was taken can
 * be older than the timestamp that it is compared with. A plain subtraction then wraps to 584
 * years, and every timeout seems to have expired. So use elapsed_ns() unless the clock is read in
 * the same expression, on the thread that wrote the timestamp.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_BASE_ELAPSED_H
#define FLUXMQ_BASE_ELAPSED_H

#include <stdint.h>

/* Returns 0 if `then_ns` is later than `now_ns`. A timestamp that was dated back to before the
 * clock's zero has wrapped, and still gives its true age. */
static inline uint64_t elapsed_ns(uint64_t now_ns, uint64_t then_ns)
{
    uint64_t difference = now_ns - then_ns;

    return difference <= INT64_MAX ? difference : 0;
}

#endif
