/* tests/sim/aging.h -- records with last month's timestamps stay for retention.ms, and no longer.
 *
 * They are not deleted early (AG1), also if their only replica restarts. A move to another broker
 * does not begin their time again (AG3), and neither does the restart.
 */
#ifndef FLUXMQ_TESTS_SIM_AGING_H
#define FLUXMQ_TESTS_SIM_AGING_H

#include "tests/sim/workloads/client.h"

/* The nodes must check their retention and store the ages often. */
void aging_adapt_plan(struct plan *p);
/* It waits, on a fiber of the driver, and needs a cluster without other faults. */
void aging_run(struct client *c);

#endif
