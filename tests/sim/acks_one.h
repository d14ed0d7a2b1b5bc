/* tests/sim/acks_one.h -- a producer with acks=1 writes to one partition during single events.
 *
 * No acknowledged record is lost if the leader fails, even just after the follower's return, and
 * writes are accepted below the min ISR (R29). With acks.one.waits.for.isr=false, none is lost in a
 * clean stop, a preferred election or a reassignment (R30). A stalled follower delays a synced
 * write for at most 2 s. A stalled leader acknowledges nothing, and drops no follower (R31).
 */
#ifndef FLUXMQ_TESTS_SIM_ACKS_ONE_H
#define FLUXMQ_TESTS_SIM_ACKS_ONE_H

#include "tests/sim/workloads/client.h"

/* It waits, on a fiber of the driver, and needs a cluster without other faults. */
void acks_one_run(struct client *c);

#endif
