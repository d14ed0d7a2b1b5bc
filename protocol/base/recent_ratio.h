/* protocol/base/recent_ratio.h -- the rates and averages that Kafka exports as gauges.
 *
 * Both totals start at 0 and only grow. The ratio covers the time since an earlier reading that is
 * at least 30 s old, or since the start if there is none. So a second scraper does not shorten the
 * window of the first, and nothing has to be done between scrapes. A zeroed struct is ready.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_BASE_RECENT_RATIO_H
#define FLUXMQ_BASE_RECENT_RATIO_H

#include <stdbool.h>
#include <stdint.h>

#include "protocol/base/elapsed.h"

#define RECENT_RATIO_WINDOW_NS 30000000000ull

struct ratio_reading {
    uint64_t at_ns;
    double numerator, denominator;
};

struct recent_ratio {
    struct ratio_reading older, newer;
};

/* Returns false if the denominator has not grown in the window. */
static inline bool recent_ratio_read(struct recent_ratio *r, struct ratio_reading now, double *out)
{
    if (elapsed_ns(now.at_ns, r->newer.at_ns) >= RECENT_RATIO_WINDOW_NS) {
        r->older = r->newer;
        r->newer = now;
    }
    if (now.denominator <= r->older.denominator)
        return false;
    *out = (now.numerator - r->older.numerator) / (now.denominator - r->older.denominator);
    return true;
}

#endif
