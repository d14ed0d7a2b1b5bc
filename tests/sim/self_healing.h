/* tests/sim/self_healing.h -- runs with cluster.healing=on. tests/sim/README.md has the steps.
 *
 * All calls wait, on a fiber of the driver.
 */
#ifndef FLUXMQ_TESTS_SIM_SELF_HEALING_H
#define FLUXMQ_TESTS_SIM_SELF_HEALING_H

#include "tests/sim/workloads/client.h"

/* Turns healing on, and lets brokers vanish in an otherwise healthy cluster. */
void self_healing_begin(struct run *r);
/* HL7, after the clients have finished. It then lets an early topic grow, and turns healing off. */
void self_healing_settle(struct run *r);

#endif
