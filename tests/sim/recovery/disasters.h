/* tests/sim/recovery/disasters.h -- the disasters, each with the steps that the guides give for it.
 */
#ifndef FLUXMQ_TESTS_SIM_DISASTERS_H
#define FLUXMQ_TESTS_SIM_DISASTERS_H

#include "tests/sim/recovery/rescue.h"

/* Draws one of the plan's disasters for the settled cluster. When this returns, all nodes have been
 * started again. */
void disaster_strike(struct rescue *r);

#endif
