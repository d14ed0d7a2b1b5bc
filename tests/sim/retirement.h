/* tests/sim/retirement.h -- outages of a partition's leader just as it retires a commit marker.
 *
 * Once a marker is retired, the quorum no longer knows its decision, so the next leader must find
 * it in its own log. A marker is normally replicated within a millisecond and retired seconds
 * later, and so faults at random times almost never fall between the two.
 */
#ifndef FLUXMQ_TESTS_SIM_RETIREMENT_H
#define FLUXMQ_TESTS_SIM_RETIREMENT_H

#include "tests/sim/run.h"

/* Runs on the driver, while transactions run in a cluster that has no other fault. */
void retirement_strike_leaders(struct run *r);

#endif
