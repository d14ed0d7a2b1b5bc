#include "broker/share/share_pace.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/env.h"

#define LOCK_FRACTION 4
/* The weight of a measurement in the average, in eighths. */
#define EIGHTHS    8
#define WEIGHT_MIN 1
#define WEIGHT_MAX 6

static uint64_t target_ns(int32_t lock_ms)
{
    return ns_of_ms(lock_ms) / LOCK_FRACTION;
}

int32_t share_pace_limit(const struct share_pace *p, int32_t lock_ms)
{
    uint64_t limit = p->record_ns > 0 ? target_ns(lock_ms) / p->record_ns : INT32_MAX;

    return (int32_t)MAX(MIN(limit, (uint64_t)INT32_MAX), (uint64_t)1);
}

void share_pace_restart(struct share_pace *p, int32_t lock_ms, uint64_t now_ns)
{
    p->record_ns = MAX(p->record_ns, target_ns(lock_ms));
    p->restarted_ns = now_ns;
}

void share_pace_on_delivery(struct share_pace *p, uint64_t now_ns)
{
    p->since_ns = now_ns;
}

/* A measurement weighs more the nearer it came to the limit or to the target time. So one quick job
 * does not enlarge the next delivery much, and one short pause does not shrink it much. */
void share_pace_on_finished(struct share_pace *p, int64_t records, int32_t lock_ms, uint64_t now_ns)
{
    if (records <= 0 || p->since_ns == 0)
        return;

    uint64_t count = (uint64_t)MIN(records, (int64_t)INT32_MAX);
    uint64_t took_ns = elapsed_ns(now_ns, p->since_ns);
    uint64_t record_ns = MIN(took_ns / count, ns_of_ms(lock_ms));
    uint64_t by_size = EIGHTHS * count / (uint64_t)share_pace_limit(p, lock_ms);
    uint64_t by_time = EIGHTHS * took_ns / MAX(target_ns(lock_ms), (uint64_t)1);
    uint64_t weight = MAX(by_size, by_time);

    weight = MAX(MIN(weight, (uint64_t)WEIGHT_MAX), (uint64_t)WEIGHT_MIN);
    p->record_ns = (p->record_ns * (EIGHTHS - weight) + record_ns * weight) / EIGHTHS;
    p->since_ns = now_ns;
}
