#include "raft-meta/image/cluster_time.h"

#include "protocol/base/check.h"
#include "protocol/base/mutant.h"

static int64_t to_ms(uint64_t ns)
{
    return (int64_t)(ns / 1000000U);
}

void cluster_time_follow(struct cluster_time *t, int64_t command_ms, uint64_t now_ns)
{
    /* The clock may go back here. A node that was cut off has counted time that the others, which
     * were down, have not. With its own count it would take their new commits for old ones. */
    atomic_store(&t->offset_ms, command_ms - to_ms(now_ns));
    t->record_due_ms = command_ms + CLUSTER_TIME_RECORD_INTERVAL_MS;
}

void cluster_time_lead(struct cluster_time *t, int64_t command_ms, uint64_t now_ns)
{
    if (cluster_time_age_ms(t, command_ms, now_ns) > CLUSTER_TIME_LATE_MS)
        t->record_due_ms = 0;
}

int64_t cluster_time_stamp(struct cluster_time *t, int64_t last_ms, uint64_t now_ns,
                           int64_t unix_ms)
{
    if (last_ms == 0 || MUTANT(40))
        cluster_time_follow(t, MAX(unix_ms, (int64_t)1), now_ns);

    int64_t now_ms = cluster_time_now_ms(t, now_ns);

    t->record_due_ms = now_ms + CLUSTER_TIME_RECORD_INTERVAL_MS;
    return now_ms;
}

bool cluster_time_needs_record(struct cluster_time *t, uint64_t now_ns)
{
    int64_t now_ms = cluster_time_now_ms(t, now_ns);

    if (now_ms < t->record_due_ms)
        return false;
    t->record_due_ms = now_ms + CLUSTER_TIME_RECORD_INTERVAL_MS;
    return true;
}

int64_t cluster_time_now_ms(const struct cluster_time *t, uint64_t now_ns)
{
    return to_ms(now_ns) + atomic_load(&t->offset_ms);
}

int64_t cluster_time_age_ms(const struct cluster_time *t, int64_t then_ms, uint64_t now_ns)
{
    return MAX(cluster_time_now_ms(t, now_ns) - then_ms, (int64_t)0);
}
