/* broker/tier/tier_fork.h -- finds where a claimed history leaves the one that groups have read.
 *
 * A claim can give an offset to another record than the one that a group has read there. The state
 * machine then moves the groups back to the *fork* (Q48).
 *
 * Thread: any. It does no I/O.
 */
#ifndef FLUXMQ_BROKER_TIER_FORK_H
#define FLUXMQ_BROKER_TIER_FORK_H

#include "broker/tier/tier_compare.h"
#include "broker/tier/tier_merge.h"

struct tier_fork {
    int64_t offset;         /* from here on, groups may have read other records; -1: nowhere */
    bool epochs_are_shared; /* the two histories may use the same epochs for different records */
};

/* `log` is NULL unless this node leads the partition, and has compared its log. */
struct tier_fork tier_fork_find(const struct partition_image *p, const struct tier_merge *m,
                                const struct tier_comparison *log);

#endif
