#include "broker/share/share_pace.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/env.h"
#include "protocol/base/mutant.h"

#define LOCK_FRACTION 4
#define GROWTH_MAX    4
/* The weight of a measurement in the average, in eighths. */
#define EIGHTHS    8
#define WEIGHT_MAX 6
/* A member with shorter polls than this fraction of the lock time soon regains its paced size. */
#define BULK_FRACTION 16
/* With up to so many records, a short poll may be luck. */
#define TRIAL_SIZE_MAX 8
/* With so many records, the times of single jobs even out. */
#define KEPT_SIZE_MIN 64
/* A failed trial multiplies the pause by one of these. */
#define PAUSE_FACTOR      2
#define PAUSE_FACTOR_LATE 16

int32_t share_pace_limit(const struct share_pace *p)
{
    return p->paced == 0 ? INT32_MAX : MAX(p->paced, p->bulk);
}

void share_pace_restart(struct share_pace *p, int32_t lock_ms, uint64_t now_ns)
{
    p->paced = 1;
    p->restarted_ns = now_ns;
    if (elapsed_ns(now_ns, p->since_ns) >= ns_of_ms(lock_ms) && !MUTANT(400))
        p->bulk = 0;
}

void share_pace_on_delivery(struct share_pace *p, uint64_t now_ns)
{
    p->since_ns = now_ns;
}

static void end_bulk(struct share_pace *p, int32_t count, int32_t pause_factor)
{
    p->bulk = 0;
    if (count > 1 && count <= TRIAL_SIZE_MAX)
        p->pause_left = p->pause = MIN(MAX(p->pause, 1), INT32_MAX / pause_factor) * pause_factor;
}

/* Doubling can triple the extra time, which must fit into the lock time. */
static void adapt_bulk(struct share_pace *p, int32_t count, uint64_t took_ns, uint64_t lock_ns)
{
    if (p->poll_ns == 0)
        p->poll_ns = took_ns;
    if (count == 1 || took_ns < p->poll_ns)
        p->poll_ns = (3 * p->poll_ns + took_ns) / 4;

    uint64_t extra_ns = elapsed_ns(took_ns, p->poll_ns);
    uint64_t spare_ns = p->poll_ns < lock_ns ? lock_ns - p->poll_ns : UINT64_MAX; /* it renews */
    bool is_trial = count <= TRIAL_SIZE_MAX;
    bool is_bound_by_size = extra_ns > (is_trial ? p->poll_ns / 2 : p->poll_ns);

    p->pause_left = MAX(p->pause_left - 1, 0);
    if (took_ns < lock_ns / BULK_FRACTION)
        p->bulk = 0;
    else if (is_trial && is_bound_by_size && count == p->bulk)
        end_bulk(p, count, PAUSE_FACTOR);
    else if (extra_ns > spare_ns / 4 * 3)
        p->bulk /= 2;
    else if (!is_bound_by_size && extra_ns < spare_ns / 3 && count >= share_pace_limit(p) &&
             p->pause_left == 0)
        p->bulk = 2 * count;
    else if (count >= KEPT_SIZE_MIN)
        p->bulk = MAX(p->bulk, count);
    if (!is_trial && !is_bound_by_size && !MUTANT(401))
        p->pause = 0;
}

/* A measurement weighs more the more records it has, so one quick job does not enlarge the next
 * delivery much. If a long poll was slower than the average, it alone sets the next size. */
static void adapt_paced(struct share_pace *p, int32_t count, uint64_t took_ns, uint64_t lock_ns)
{
    uint64_t target_ns = MAX(lock_ns / LOCK_FRACTION, (uint64_t)1);
    uint64_t record_ns = MIN(took_ns / (uint64_t)count, lock_ns);
    uint64_t weight = MIN((uint64_t)count, (uint64_t)WEIGHT_MAX);
    uint64_t most = MIN((uint64_t)GROWTH_MAX * (uint64_t)share_pace_limit(p), (uint64_t)INT32_MAX);

    /* After a restart, the average may be that of much quicker jobs. */
    if (p->paced == 1 && record_ns > p->record_ns)
        weight = EIGHTHS;
    p->record_ns = (p->record_ns * (EIGHTHS - weight) + record_ns * weight) / EIGHTHS;
    if (took_ns < target_ns / 2 || record_ns < p->record_ns)
        record_ns = p->record_ns;
    p->paced = (int32_t)MAX(MIN(target_ns / MAX(record_ns, (uint64_t)1), most), (uint64_t)1);
}

void share_pace_on_finished(struct share_pace *p, int64_t records, bool has_lost_locks,
                            int32_t lock_ms, uint64_t now_ns)
{
    if (records <= 0 || p->since_ns == 0)
        return;

    int32_t count = (int32_t)MIN(records, (int64_t)INT32_MAX / 2);
    uint64_t took_ns = elapsed_ns(now_ns, p->since_ns);
    uint64_t lock_ns = ns_of_ms(lock_ms);

    if (has_lost_locks) /* `count` may be a part of its delivery */
        end_bulk(p, MAX(count, p->bulk), PAUSE_FACTOR_LATE);
    else
        adapt_bulk(p, count, took_ns, lock_ns);
    adapt_paced(p, count, took_ns, lock_ns);
    p->since_ns = now_ns;
}
