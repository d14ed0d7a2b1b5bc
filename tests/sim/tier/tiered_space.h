/* tests/sim/tier/tiered_space.h -- checks a node whose small disk is filled by tiered topics.
 *
 *  SP9  A log directory does not stay full while a log has a segment that it may evict.
 *
 * tiered.h checks that an eviction keeps TS3.
 */
#ifndef FLUXMQ_TESTS_SIM_TIERED_SPACE_H
#define FLUXMQ_TESTS_SIM_TIERED_SPACE_H

#include <stdbool.h>
#include <stdint.h>

struct run;

/* Begin with zeros. */
struct tiered_space {
    uint64_t since_ns; /* since when the disk is full and has evictable segments; 0: it is not */
    int64_t ends_sum;  /* of their end offsets, which falls when a log has evicted its last one */
    bool has_evicted;
};

/* Call it several times a second. `is_undisturbed`: no other fault keeps the node from deleting. */
void tiered_space_check(struct tiered_space *s, struct run *r, int node, bool is_undisturbed);

#endif
