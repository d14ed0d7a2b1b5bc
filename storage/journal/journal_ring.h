/* storage/journal/journal_ring.h -- the core that decides where the journal's next frame goes.
 *
 * Frames fill one extent after the other. An extent is *free* if a durable frame has a tail above
 * all of its frames (JN4). Runs never take the last free extent, and other entries never take the
 * last block. So once the logs are synced, a frame can always move the tail (JN7).
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_STORAGE_JOURNAL_RING_H
#define FLUXMQ_STORAGE_JOURNAL_RING_H

#include "storage/journal/journal_format.h"

struct journal_ring {
    size_t extent_bytes; /* it never changes */
    size_t used_bytes;   /* of the current extent */
    int count, current;
    uint64_t *newest; /* the sequence of each extent's newest frame, or 0 */
    uint64_t next;    /* the sequence of the next frame */
    uint64_t tail;    /* that of the newest durable frame */
};

/* Drops all extents. The sequences go on, and every earlier frame lies below the tail. */
void journal_ring_clear(struct journal_ring *r);
/* The file now has `count` extents. */
void journal_ring_extend(struct journal_ring *r, int count);
uint64_t journal_ring_file_bytes(const struct journal_ring *r, int count);
/* How many extents are free once `tail` is durable. */
int journal_ring_free_count(const struct journal_ring *r, uint64_t tail);
/* The greatest size of the next frame, if it has runs or else only releases. It may be 0. */
size_t journal_ring_room(const struct journal_ring *r, bool for_runs);
/* Returns the offset in the file of the next frame, whose padded size fits into the room. An empty
 * frame also fits if its tail frees an extent. */
uint64_t journal_ring_place(struct journal_ring *r, size_t size);

#endif
