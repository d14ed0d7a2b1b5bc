/* raft-meta/quorum/feed_choice.c -- see feed_choice.h. */
#include "raft-meta/quorum/feed_choice.h"

#include "protocol/base/bytes.h"

enum merit { FOLLOWS = 1, SHARES_RACK = 2, IS_NEAR = 4, IS_CURRENT = 8 };

static unsigned merit_of(const struct feed_candidate *c, uint64_t shortest_ns)
{
    bool is_near =
        c->round_trip_ns <= shortest_ns || c->round_trip_ns - shortest_ns <= FEED_NEAR_NS;

    return (c->is_current ? IS_CURRENT : 0u) | (is_near ? IS_NEAR : 0u) |
           (c->shares_rack ? SHARES_RACK : 0u) | (c->leads ? 0u : FOLLOWS);
}

int32_t feed_choose(const struct feed_candidate *candidates, int count, struct feed_rank rank)
{
    uint64_t shortest_ns = UINT64_MAX;
    unsigned best = 0, equals = 0;

    for (int i = 0; i < count; i++) {
        if (candidates[i].is_current)
            shortest_ns = MIN(shortest_ns, candidates[i].round_trip_ns);
    }
    for (int i = 0; i < count; i++)
        best = MAX(best, merit_of(&candidates[i], shortest_ns));
    for (int i = 0; i < count; i++)
        equals += merit_of(&candidates[i], shortest_ns) == best;
    if (equals == 0)
        return -1;

    unsigned turn = ((best & SHARES_RACK) != 0 ? rank.in_rack : rank.in_cluster) % equals;
    int32_t chosen = -1;

    for (unsigned k = 0; k <= turn; k++) {
        int32_t next = INT32_MAX;

        for (int i = 0; i < count; i++) {
            if (candidates[i].node_id > chosen && merit_of(&candidates[i], shortest_ns) == best)
                next = MIN(next, candidates[i].node_id);
        }
        chosen = next;
    }
    return chosen;
}
