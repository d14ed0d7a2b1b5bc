/* raft-meta/transport/round_trip.h -- notices that a connection's pings keep returning late.
 *
 * A peer returns each ping, in order. One ping is timed at a time, so a single stall of either side
 * gives a single late sample. Late samples are only for reports. The shortest one tells an observer
 * how near a voter is.
 *
 * A pure core. A zeroed struct is a new peer. Units: `*_ns` are monotonic.
 */
#ifndef FLUXMQ_RAFT_META_ROUND_TRIP_H
#define FLUXMQ_RAFT_META_ROUND_TRIP_H

#include "protocol/base/elapsed.h"

#define ROUND_TRIP_SLOW_MS      500 /* more than between any two regions */
#define ROUND_TRIP_SLOW_SAMPLES 3
/* A link that flaps has timely pings between the late ones, so it takes this many to forget those.
 */
#define ROUND_TRIP_CALM_SAMPLES 6

struct round_trip {
    uint64_t sent, returned;
    uint64_t timed, timed_ns; /* the number of the ping that is timed, and when it was sent */
    uint64_t late, timely_in_a_row;
    int64_t last_late_ms;
    uint64_t shortest_ns; /* of this connection; 0: none yet */
};

static inline void round_trip_on_ping(struct round_trip *r, uint64_t now_ns)
{
    r->sent++;
    if (r->returned < r->timed)
        return;
    r->timed = r->sent;
    r->timed_ns = now_ns;
}

static inline void round_trip_on_return(struct round_trip *r, uint64_t now_ns)
{
    if (r->returned == r->sent)
        return;
    r->returned++;
    if (r->returned != r->timed)
        return;

    uint64_t took_ns = elapsed_ns(now_ns, r->timed_ns) + 1; /* never 0 */
    int64_t took_ms = (int64_t)(took_ns / 1000000);

    if (r->shortest_ns == 0 || took_ns < r->shortest_ns)
        r->shortest_ns = took_ns;
    if (took_ms >= ROUND_TRIP_SLOW_MS) {
        r->late++;
        r->last_late_ms = took_ms;
        r->timely_in_a_row = 0;
    } else if (++r->timely_in_a_row == ROUND_TRIP_CALM_SAMPLES) {
        r->late = 0;
    }
}

/* A bad link also breaks its connections, so the next one inherits the late samples. A ping that is
 * overdue counts as one of them. */
static inline void round_trip_on_close(struct round_trip *r, uint64_t now_ns)
{
    if (r->returned < r->timed) {
        r->returned = r->timed - 1;
        round_trip_on_return(r, now_ns);
    }
    r->returned = r->sent;
    r->shortest_ns = 0;
}

/* Returns the last late round trip if the connection is slow, and otherwise 0. */
static inline int64_t round_trip_slow_ms(const struct round_trip *r)
{
    return r->late >= ROUND_TRIP_SLOW_SAMPLES ? r->last_late_ms : 0;
}

#endif
