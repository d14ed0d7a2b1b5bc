/* protocol/base/move_reason.h -- why replicas move. The planner chooses the reason, and the
 * metadata stores it. */
#ifndef FLUXMQ_PROTOCOL_MOVE_REASON_H
#define FLUXMQ_PROTOCOL_MOVE_REASON_H

#include <stdbool.h>

/* The most urgent first, apart from the last. Commands, snapshots and reports store these numbers.
 */
enum move_reason {
    MOVE_BY_OPERATOR = 0,
    MOVE_FOR_GONE_BROKER = 1,
    MOVE_FOR_LOST_REPLICA = 2,
    MOVE_FOR_FULL_DISK = 3,
    MOVE_FOR_RACKS = 4,
    MOVE_FOR_BYTES = 5,
    MOVE_FOR_TRAFFIC = 6,
    MOVE_FOR_COUNTS = 7,
    MOVE_FOR_FACTOR = 8, /* raft-meta/fsm/factor_growth.h */
    MOVE_REASONS
};

static inline bool move_reason_is_urgent(int reason)
{
    return reason >= MOVE_FOR_GONE_BROKER && reason <= MOVE_FOR_FULL_DISK;
}

#endif
