/* protocol/base/purge_floor.h -- which records of a partition have been purged (KP4).
 *
 * After an unclean election, new records can have the offsets of purged ones. So an offset alone
 * does not identify a purged record.
 */
#ifndef FLUXMQ_BASE_PURGE_FLOOR_H
#define FLUXMQ_BASE_PURGE_FLOOR_H

#include <stdint.h>

#define PURGE_STEPS 2

/* A record is purged if it is below the offset, and its leader epoch is not above this one. */
struct purge_step {
    int64_t offset;
    int32_t leader_epoch;
};

/* Step 0 is the last purge. If an earlier purge had a higher offset, step 1 has that. Zeros mean
 * that nothing is purged. */
struct purge_floor {
    struct purge_step steps[PURGE_STEPS];
};

#endif
