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
    return w->acknowledged >= w->awaited;
}

static void add(struct feed_window *w, struct feed_window_response r)
{
    CHECK(feed_window_is_open(w));
    w->in_flight[w->sent++ % FEED_WINDOW_RESPONSES] = r;
    w->in_flight_bytes += r.bytes;
}

void feed_window_on_sent(struct feed_window *w, size_t bytes, uint64_t now_ns)
{
    add(w, (struct feed_window_response){bytes, now_ns, true});
    w->awaited = w->sent;
    w->awaited_ns = now_ns;
}

bool feed_window_on_sent_lazily(struct feed_window *w, size_t bytes, uint64_t now_ns)
{
    bool skips = w->sent > 0 && w->sent + 1 - w->awaited < FEED_ACK_RESPONSES &&
                 w->in_flight_bytes + bytes < FEED_WINDOW_BYTES_MIN / 2 &&
                 elapsed_ns(now_ns, w->awaited_ns) < FEED_ACK_NS;

    if (skips)
        add(w, (struct feed_window_response){bytes, now_ns, false});
    else
        feed_window_on_sent(w, bytes, now_ns);
    return skips;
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
        if (r.is_awaited && round_trip_ns - w->shortest_round_trip_ns > FEED_QUEUE_NS)
            w->limit_bytes -= MIN(r.bytes, w->limit_bytes) / 2;
        else if (w->in_flight_bytes >= w->limit_bytes / 4)
            w->limit_bytes += r.bytes;
        w->in_flight_bytes -= r.bytes;
    }
    w->limit_bytes = MIN(w->limit_bytes, MIN(share_bytes, FEED_WINDOW_BYTES_MAX));
    w->limit_bytes = MAX(w->limit_bytes, FEED_WINDOW_BYTES_MIN);
}
