/* broker/tier/tier_quota.h -- keeps a node's uploads within their quota.
 *
 * An upload is charged after it has ended, and may be far larger than the quota of a window. So the
 * debt is kept until it is paid. The window only says how much may go at once after a pause.
 *
 * This is a core. Thread: any.
 */
#ifndef FLUXMQ_BROKER_TIER_QUOTA_H
#define FLUXMQ_BROKER_TIER_QUOTA_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "protocol/base/check.h"

struct tier_quota {
    uint64_t burst_ns;
    _Atomic int64_t bytes_per_second; /* 0: no limit */
    _Atomic uint64_t paid_ns;         /* when the uploads so far are paid for */
};

/* Another limit cancels the debt. INT64_MAX is no limit. */
static inline void tier_quota_set_limit(struct tier_quota *q, int64_t bytes_per_second)
{
    int64_t limit = bytes_per_second == INT64_MAX ? 0 : bytes_per_second;

    if (atomic_exchange(&q->bytes_per_second, limit) != limit)
        atomic_store(&q->paid_ns, 0);
}

static inline bool tier_quota_is_used_up(struct tier_quota *q, uint64_t now_ns)
{
    return atomic_load(&q->bytes_per_second) > 0 && now_ns < atomic_load(&q->paid_ns);
}

/* `bytes` is the size of one object, so it is below 2 GiB. */
static inline void tier_quota_charge(struct tier_quota *q, size_t bytes, uint64_t now_ns)
{
    int64_t limit = atomic_load(&q->bytes_per_second);
    uint64_t paid_ns = atomic_load(&q->paid_ns), next_ns;

    if (limit <= 0)
        return;
    do {
        next_ns = MAX(paid_ns, now_ns - MIN(now_ns, q->burst_ns)) +
                  bytes * UINT64_C(1000000000) / (uint64_t)limit;
        next_ns = MIN(next_ns, (uint64_t)INT64_MAX);
    } while (!atomic_compare_exchange_weak(&q->paid_ns, &paid_ns, next_ns));
}

#endif
