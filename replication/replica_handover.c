#include "replication/replica_handover.h"

#include "replication/replica_internal.h"

bool replica_give_way(struct replica *r, int32_t successor)
{
    mutex_lock(&r->lock);

    bool is_done = replica_check_leader(r, -1) != ERR_NONE || replica_is_read_only(r);

    if (!is_done) {
        r->closed_epoch = partition_leader_epoch(r->partition);
        is_done = !r->is_appending && MAX(partition_follower_end(r->partition, successor),
                                          log_start_offset(r->log)) >= log_end_offset(r->log);
    }
    mutex_unlock(&r->lock);
    return is_done;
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
