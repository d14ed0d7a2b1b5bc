/* raft-meta/quorum/stalled_log.c -- see stalled_log.h. */
#include "raft-meta/quorum/stalled_log.h"

#include "raft-meta/fsm/demotion.h"
#include "raft-meta/quorum/raft_node_internal.h"

#define STALLED_MS 1000u
#define HUNG_MS    10000u
/* No snapshot can be taken while the feed keeps the image ahead of the log. So if one is due, the
 * feed waits this long instead. Otherwise a disk that is always slow would never compact its log.
 */
#define STALLED_BEFORE_SNAPSHOT_MS 10000u

static bool has_waited(const struct raft_node *n, uint64_t ms)
{
    return n->guard != NULL && guard_disk_wait_ms(n->guard) >= ms;
}

bool stalled_log_lacks_space(const struct raft_node *n)
{
    return n->space != NULL && raft_space_is_low(n->space);
}

bool stalled_log_needs_feed(const struct raft_node *n)
{
    bool snapshot_is_due = n->raft.snapshot.threshold != SNAPSHOT_NEVER;

    /* It may have to refuse all entries (G24). A snapshot that fits frees space, and goes first. */
    if (stalled_log_lacks_space(n) &&
        (!snapshot_is_due || !raft_space_fits_snapshot(n->space, n->snapshot_bytes)))
        return true;
    /* Otherwise its own demotion and the commits of its groups would wait for its disk. */
    if (!snapshot_is_due && (n->disks.metadata_stall_ms >= STALLED_MS ||
                             metadata_directory_state(n->image, n->o.node_id) != DIRECTORY_HEALTHY))
        return true;
    return has_waited(n, snapshot_is_due ? STALLED_BEFORE_SNAPSHOT_MS : STALLED_MS);
}

bool stalled_log_is_behind(const struct raft_node *n)
{
    return has_waited(n, STALLED_MS) &&
           MAX(node_applied(n), counter_get(&n->controller_index)) > n->raft.last_applied;
}

uint64_t stalled_log_reported_index(const struct raft_node *n)
{
    uint64_t index = image_index(n->image);

    return n->guard != NULL && stalled_log_lacks_space(n) && members_is_settled(n)
               ? MIN(index, (uint64_t)n->raft.last_applied)
               : index;
}

uint64_t stalled_log_hung_ns(const struct raft_node *n)
{
    return has_waited(n, HUNG_MS) ? guard_disk_wait_ms(n->guard) * 1000000 : 0;
}
