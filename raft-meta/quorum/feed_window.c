/* raft-meta/quorum/feed_window.c -- see feed_window.h. */
#include "raft-meta/quorum/feed_window.h"

#include "protocol/base/bytes.h"
#include "protocol/base/check.h"
#include "protocol/base/elapsed.h"

void feed_window_init(struct feed_window *w)
{
    *w = (struct feed_window){.limit_bytes = FEED_WINDOW_BYTES_MIN,
                              .shortest_round_trip_ns = UINT64_MAX};
}

bool feed_window_is_open(const struct feed_window *w)
{
    return w->in_flight_bytes < w->limit_bytes && w->sent - w->acknowledged < FEED_WINDOW_RESPONSES;
}

bool feed_window_is_empty(const struct feed_window *w)
{
    return w->sent == w->acknowledged;
}

void feed_window_on_sent(struct feed_window *w, size_t bytes, uint64_t now_ns)
{
    CHECK(feed_window_is_open(w));
    w->in_flight[w->sent++ % FEED_WINDOW_RESPONSES] = (struct feed_window_response){bytes, now_ns};
    w->in_flight_bytes += bytes;
}

void feed_window_on_received(struct feed_window *w, uint64_t received, size_t share_bytes,
                             uint64_t now_ns)
{
    CHECK(received <= w->sent);
    while (w->acknowledged < received) {
        struct feed_window_response r = w->in_flight[w->acknowledged++ % FEED_WINDOW_RESPONSES];
        uint64_t round_trip_ns = elapsed_ns(now_ns, r.sent_ns);

        w->shortest_round_trip_ns = MIN(w->shortest_round_trip_ns, round_trip_ns);
        /* A window that is hardly used says nothing about the link, so it does not grow. */
        if (round_trip_ns - w->shortest_round_trip_ns > FEED_QUEUE_NS)
            w->limit_bytes -= MIN(r.bytes, w->limit_bytes) / 2;
        else if (w->in_flight_bytes >= w->limit_bytes / 4)
            w->limit_bytes += r.bytes;
        w->in_flight_bytes -= r.bytes;
    }
    w->limit_bytes = MIN(w->limit_bytes, MIN(share_bytes, FEED_WINDOW_BYTES_MAX));
    w->limit_bytes = MAX(w->limit_bytes, FEED_WINDOW_BYTES_MIN);
}
