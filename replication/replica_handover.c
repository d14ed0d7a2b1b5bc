#include "replication/replica_handover.h"

#include "replication/replica_internal.h"

/* Below the min ISR, no wait for the high watermark can end well. */
static bool has_served_writers(struct replica *r, int64_t end) REQUIRES(r->lock)
{
    if (!partition_under_min_isr(r->partition))
        return partition_high_watermark(r->partition) >= end;
    return !partition_has_in_sync_waits(r->partition) &&
           (!replica_counts_durable(r) || log_durable_end_offset(r->log) >= end);
}

bool replica_give_way(struct replica *r, int32_t successor)
{
    mutex_lock(&r->lock);

    bool is_done = replica_check_leader(r, -1) != ERR_NONE || replica_is_read_only(r);

    if (!is_done) {
        int64_t end = log_end_offset(r->log);

        r->closed_epoch = partition_leader_epoch(r->partition);
        is_done =
            !r->is_appending && has_served_writers(r, end) &&
            MAX(partition_follower_end(r->partition, successor), log_start_offset(r->log)) >= end;
        if (is_done) {
            r->handed_epoch = r->closed_epoch;
            r->is_handed_committed = !partition_under_min_isr(r->partition);
        }
    }
    mutex_unlock(&r->lock);
    return is_done;
}

bool replica_has_handed_over(struct replica *r, int16_t acks, int32_t leader_epoch)
{
    mutex_lock(&r->lock);

    bool has = r->handed_epoch == leader_epoch && (acks != -1 || r->is_handed_committed);

    mutex_unlock(&r->lock);
    return has;
}

bool replica_awaits_records_of(struct replica *r, int32_t leader)
{
    struct replica_following how;

    if (!replica_following(r, &how) || how.leader != leader)
        return false;
    mutex_lock(&r->lock);

    bool is_open = r->closed_epoch != how.leader_epoch;

    mutex_unlock(&r->lock);
    return is_open;
}

void replica_on_leader_gone(struct replica *r, int32_t leader_epoch)
{
    mutex_lock(&r->lock);
    if (partition_role(r->partition) == PARTITION_FOLLOWER)
        r->closed_epoch = leader_epoch;
    mutex_unlock(&r->lock);
}
