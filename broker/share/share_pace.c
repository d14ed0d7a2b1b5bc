#include "broker/share/share_pace.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/env.h"

#define LOCK_FRACTION 4
/* The weight of a measurement in the average, in eighths. */
#define EIGHTHS    8
#define WEIGHT_MIN 1
#define WEIGHT_MAX 6
/* If a bulk size up to this one is finished too late, the member probably has long jobs. */
#define TRIAL_SIZE_MAX 4
#define PAUSE_MIN      64
#define PAUSE_FACTOR   8

static uint64_t target_ns(int32_t lock_ms)
{
    return ns_of_ms(lock_ms) / LOCK_FRACTION;
}

int32_t share_pace_limit(const struct share_pace *p, int32_t lock_ms)
{
    uint64_t limit = p->record_ns > 0 ? target_ns(lock_ms) / p->record_ns : INT32_MAX;

    return (int32_t)MAX(MIN(limit, (uint64_t)INT32_MAX), (uint64_t)MAX(p->bulk, 1));
}

void share_pace_restart(struct share_pace *p, int32_t lock_ms, uint64_t now_ns)
{
    p->record_ns = MAX(p->record_ns, target_ns(lock_ms));
    p->restarted_ns = now_ns;
    p->bulk = 0;
}

void share_pace_on_delivery(struct share_pace *p, uint64_t now_ns)
{
    p->since_ns = now_ns;
}

void share_pace_on_late(struct share_pace *p)
{
    if (p->is_on_trial) {
        p->pause = MAX(MIN(p->pause, INT32_MAX / PAUSE_FACTOR) * PAUSE_FACTOR, PAUSE_MIN);
        p->pause_left = p->pause;
    }
    p->pause_left = MAX(p->pause_left, 1);
    p->is_on_trial = false;
    p->bulk = 0;
}

static void measure_smallest(struct share_pace *p, int32_t count, uint64_t took_ns)
{
    if (p->smallest == 0 || count <= p->smallest / 2) {
        p->smallest = count;
        p->smallest_ns = took_ns;
    } else if (count <= p->smallest || took_ns < p->smallest_ns) {
        p->smallest_ns = (3 * p->smallest_ns + took_ns) / 4;
    }
}

/* A member that needs less than half the target time has no use for a bulk size, because its pace
 * doubles the delivery anyway. Doubling can triple the extra time, which must fit into the lock. */
static void adapt_bulk(struct share_pace *p, int32_t count, uint64_t took_ns, int32_t lock_ms)
{
    uint64_t extra_ns = elapsed_ns(took_ns, p->smallest_ns);
    uint64_t spare_ns = elapsed_ns(ns_of_ms(lock_ms), p->smallest_ns); /* 0: the member renews */
    bool is_bound_by_size = extra_ns > p->smallest_ns / 2;
    bool has_room = spare_ns == 0 || extra_ns < spare_ns / 3;
    bool doubles = has_room && count >= share_pace_limit(p, lock_ms);

    if (is_bound_by_size && extra_ns > spare_ns / 2)
        p->bulk /= 2;
    else if (!is_bound_by_size && took_ns > target_ns(lock_ms) / 2)
        p->bulk = doubles ? 2 * MIN(count, INT32_MAX / 2) : MAX(p->bulk, count);
    p->is_on_trial = p->bulk > 1 && p->bulk <= TRIAL_SIZE_MAX;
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

    if (p->pause_left > 0) {
        p->pause_left--;
    } else {
        measure_smallest(p, (int32_t)count, took_ns);
        adapt_bulk(p, (int32_t)count, took_ns, lock_ms);
    }
    weight = MAX(MIN(weight, (uint64_t)WEIGHT_MAX), (uint64_t)WEIGHT_MIN);
    p->record_ns = (p->record_ns * (EIGHTHS - weight) + record_ns * weight) / EIGHTHS;
    p->since_ns = now_ns;
}
