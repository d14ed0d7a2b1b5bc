/* raft-meta/quorum/feed_run.h -- builds responses from entries that are encoded once.
 *
 * A *run* is the consecutive entries of one response. The encodings of recent entries lie one after
 * the other in a cache of shared buffers. So a run is usually one slice, and is not copied for each
 * observer. Committed entries never change, so their index is the cache's key.
 *
 * Thread: one at a time. The frames may go to any thread.
 */
#ifndef FLUXMQ_RAFT_META_FEED_RUN_H
#define FLUXMQ_RAFT_META_FEED_RUN_H

#include "protocol/base/bytes.h"
#include "protocol/base/iobuf.h"

#define FEED_CACHE_ENTRIES 512
/* The cache is emptied when it has taken this much since it was last empty. */
#define FEED_CACHE_BYTES_MAX ((size_t)4 << 20)

struct peer_feed;

/* A zeroed struct is empty. */
struct feed_cache {
    struct feed_cached {
        uint64_t index;
        struct ioslice bytes; /* no buffer: the slot is free */
    } slots[FEED_CACHE_ENTRIES];
    struct iobuf *buffer; /* takes the next encodings */
    uint8_t *space;       /* its first byte */
    size_t used_bytes, taken_bytes;
};

/* A zeroed struct is empty. */
struct feed_run {
    struct ioqueue encoded;
    struct ioslice last; /* follows `encoded`, and may still grow */
    int32_t count;
};

void feed_cache_clear(struct feed_cache *c);
/* `commands` is null if the entry has nothing for the state machine. */
void feed_run_add(struct feed_run *r, struct feed_cache *c, uint64_t index, struct bytes commands);
/* Appends the frame of `m` with the run as its entries, and frees the run, which must not be empty.
 * `m` must have no entries and no snapshot piece. */
void feed_run_finish(struct feed_run *r, const struct peer_feed *m, struct ioqueue *out);

#endif
