/* storage/tools/epoch_descent.h -- finds the batch whose leader epoch is wrong, from its
 * neighbours.
 *
 * No CRC covers a leader epoch, and a log with one segment has no leader-epoch-checkpoint. If an
 * epoch is lower than the one before it, either it is too low or that one is too high.
 *
 * This is a core. Thread: one at a time. A zeroed struct has seen no batch.
 */
#ifndef FLUXMQ_STORAGE_EPOCH_DESCENT_H
#define FLUXMQ_STORAGE_EPOCH_DESCENT_H

#include <stdbool.h>
#include <stdint.h>

struct epoch_place {
    int64_t segment_base;
    uint64_t position;
    int64_t offset; /* where the log ends if it is truncated before this batch */
    int32_t epoch;
};

struct epoch_descent {
    uint64_t count;
    /* The two batches of the first descent, and the epochs around them. */
    struct epoch_place high, low;
    int32_t epoch_before, epoch_after;
    bool has_high, has_after;
    int32_t last_epoch;
};

/* Show it each batch in order. Returns the epoch of the previous batch, or -1. */
int32_t epoch_descent_see(struct epoch_descent *d, struct epoch_place batch);

/* Needs a descent. Returns the first batch that may be wrong. Its epoch is the true one, or -1 if
 * the neighbours allow several explanations. */
struct epoch_place epoch_descent_suspect(const struct epoch_descent *d);

#endif
