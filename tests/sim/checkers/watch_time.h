/* tests/sim/checkers/watch_time.h -- checks cluster time (raft-meta/image/cluster_time.h) against
 * virtual time.
 *
 * Whatever the wall clocks do [H40]:
 *   - Cluster time never gains on virtual time. If it did, offsets would expire early.
 *   - Without other faults, cluster time does not fall behind. If it did, expiry would stall.
 *   - Without other faults, a group's state carries the time at which it was stored. Retention of
 *     an empty group's offsets counts from that time.
 */
#ifndef FLUXMQ_TESTS_SIM_WATCH_TIME_H
#define FLUXMQ_TESTS_SIM_WATCH_TIME_H

#include "raft-meta/image/image.h"
#include "tests/sim/run.h"

/* Zeroed, it has seen nothing. Its memory goes with the run. */
struct time_watch {
    struct image *last; /* the newest image so far; a reference */
    uint64_t last_ns;   /* when that was last seen to be the newest */
    int64_t lead_ms;    /* cluster time minus virtual time, at the last command without faults */
    uint64_t lead_ns;   /* when `lead_ms` was taken; 0: never */
};

/* `newest` is the image with the highest index among the nodes that can be looked at now. */
void time_watch_look(struct time_watch *t, struct run *r, struct image *newest);

#endif
