/* raft-meta/quorum/feed_window.h -- how much a voter may send to an observer before the observer
 * acknowledges it.
 *
 * The window must cover the link's round trip, or the distance would limit the transfer. It must
 * not be much larger, because heartbeat responses share the connection and wait behind the bytes
 * in flight. So it grows while acknowledgements come within FEED_QUEUE_NS of the shortest round
 * trip, and shrinks when they come later. That also follows an observer that is slow to decode.
 *
 * Small responses may go without an acknowledgement of their own, because a later one covers them.
 * Invariant: while the window is closed, an acknowledgement is awaited.
 *
 * Thread: one at a time. It is a core, and does no I/O.
 */
#ifndef FLUXMQ_RAFT_META_FEED_WINDOW_H
#define FLUXMQ_RAFT_META_FEED_WINDOW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define FEED_WINDOW_BYTES_MIN ((size_t)64 << 10)
#define FEED_WINDOW_BYTES_MAX ((size_t)8 << 20)
#define FEED_WINDOW_RESPONSES 64
#define FEED_QUEUE_NS         100000000u
/* An acknowledgement is asked for at least this often, in responses and in time. */
#define FEED_ACK_RESPONSES 16
#define FEED_ACK_NS        1000000000u

struct feed_window {
    size_t limit_bytes, in_flight_bytes;
    uint64_t sent, acknowledged;  /* counts of responses */
    uint64_t awaited, awaited_ns; /* the last response that must be acknowledged, and its time */
    uint64_t shortest_round_trip_ns;
    struct feed_window_response {
        size_t bytes;
        uint64_t sent_ns;
        bool is_awaited;
    } in_flight[FEED_WINDOW_RESPONSES];
};

void feed_window_init(struct feed_window *w);
/* Whether another response may be sent. It may be of any size. */
bool feed_window_is_open(const struct feed_window *w);
/* Whether no acknowledgement is awaited. */
bool feed_window_is_empty(const struct feed_window *w);
/* The window must be open. */
void feed_window_on_sent(struct feed_window *w, size_t bytes, uint64_t now_ns);
/* The same for an observer that can skip acknowledgements. Returns whether it may skip this one. */
bool feed_window_on_sent_lazily(struct feed_window *w, size_t bytes, uint64_t now_ns);
/* The observer has the first `received` responses, which must not exceed `sent`. `share_bytes` is
 * this observer's share of the voter's memory. The window stays within it, but never falls below
 * FEED_WINDOW_BYTES_MIN. */
void feed_window_on_received(struct feed_window *w, uint64_t received, size_t share_bytes,
                             uint64_t now_ns);

#endif
