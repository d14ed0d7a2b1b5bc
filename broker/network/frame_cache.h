/* broker/network/frame_cache.h -- a worker keeps its receive buffers for the next frames.
 *
 * New memory costs a page fault for each 4 KiB, and its release interrupts every core of the node.
 * The cache serves the requests that a worker reads, and the responses that its fetchers read.
 *
 * A *small* buffer has a power of two from 64 KiB to 2 MiB, and a *large* one a multiple of 2 MiB.
 *
 * Invariants
 *  RB1 The unused small buffers take at most `bytes_max`.
 *  RB2 The large buffers, used or not, take at most as much again. A frame that does not fit
 *      gets new memory, which is freed with it. So a client that announces large requests and
 *      does not send them cannot hold more resident memory than that.
 *  RB3 A buffer is freed when it has been unused for FRAME_CACHE_IDLE_TICKS ticks.
 *
 * Thread: the worker's, also for the last iobuf_unref() of a frame.
 */
#ifndef FLUXMQ_BROKER_FRAME_CACHE_H
#define FLUXMQ_BROKER_FRAME_CACHE_H

#include "protocol/base/iobuf.h"

#define FRAME_CACHE_SMALL_CLASSES 6
#define FRAME_CACHE_IDLE_TICKS    5
/* What one connection may fill while its log makes room, at the default of
 * connection.inflight.bytes.max, and the frames beside that. */
#define FRAME_CACHE_BYTES_MIN ((size_t)12 << 20)
#define FRAME_CACHE_BYTES_MAX ((size_t)64 << 20)

struct frame_buffer;

struct frame_cache {
    /* The unused buffers, the latest first. The last list has the large ones. */
    struct frame_buffer *unused[FRAME_CACHE_SMALL_CLASSES + 1];
    size_t small_bytes; /* of the unused ones */
    size_t large_bytes, bytes_max;
};

/* `bytes_max` is brought between FRAME_CACHE_BYTES_MIN and FRAME_CACHE_BYTES_MAX. */
void frame_cache_init(struct frame_cache *c, size_t bytes_max);
/* All its frames must have been released. */
void frame_cache_deinit(struct frame_cache *c);
/* Returns a frame of `size` bytes with one reference. If `c` is NULL, its memory is new. */
MUST_USE struct iobuf *frame_cache_take(struct frame_cache *c, size_t size);
/* The frame's bytes. They may be written as long as it has one reference. */
uint8_t *frame_cache_bytes(struct iobuf *frame);
/* How many bytes lie there, which may be more than the frame's size. */
size_t frame_cache_capacity(struct iobuf *frame);
/* Call it once a second. */
void frame_cache_tick(struct frame_cache *c);

#endif
