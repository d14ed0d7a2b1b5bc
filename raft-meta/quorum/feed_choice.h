/* raft-meta/quorum/feed_choice.h -- which voter an observer should follow.
 *
 * Each of these preferences outranks the later ones: a voter that is current, one that is near, one
 * in the observer's rack, and a follower. Observers take turns among equally good voters, in the
 * order of their node ids. So they spread evenly, whatever their ids are.
 *
 * Thread: any. It is a core without state.
 */
#ifndef FLUXMQ_RAFT_META_FEED_CHOICE_H
#define FLUXMQ_RAFT_META_FEED_CHOICE_H

#include <stdbool.h>
#include <stdint.h>

/* A voter is near if its round trip exceeds the shortest one by no more than this. */
#define FEED_NEAR_NS 2000000u

struct feed_candidate {
    int32_t node_id;
    bool is_current; /* it is unfenced and not stopping, and its metadata disk is healthy */
    bool shares_rack, leads;
    uint64_t round_trip_ns; /* the shortest that was measured; UINT64_MAX: none yet */
};

/* How many observers have a lower node id than the one that chooses. */
struct feed_rank {
    uint32_t in_cluster, in_rack;
};

/* Returns -1 if `count` is 0. The order of the candidates does not matter. */
int32_t feed_choose(const struct feed_candidate *candidates, int count, struct feed_rank rank);

#endif
