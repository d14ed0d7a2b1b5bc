/* tests/sim/sick_disks.h -- directories stall, relapse, turn slow and fill up in an otherwise
 * healthy cluster.
 *
 * tests/sim/README.md has the steps and their bounds.
 */
#ifndef FLUXMQ_TESTS_SIM_SICK_DISKS_H
#define FLUXMQ_TESTS_SIM_SICK_DISKS_H

#include "tests/sim/run.h"

/* It waits on a fiber of the driver, and returns when the cluster has recovered. */
void sick_disks_run(struct run *r);

#endif
