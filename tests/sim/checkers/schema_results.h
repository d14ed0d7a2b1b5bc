/* tests/sim/checkers/schema_results.h -- checks what the schema registry tells a client (SR4).
 *
 * A result must be true of a revision that is not older than any write that was acknowledged before
 * the call began. A successful read may be older if it is by id, or if its barrier may have failed.
 * A 404 may never be older. A write that is refused must have changed nothing.
 */
#ifndef FLUXMQ_TESTS_SIM_SCHEMA_RESULTS_H
#define FLUXMQ_TESTS_SIM_SCHEMA_RESULTS_H

#include "tests/sim/checkers/schema_history.h"

/* The call has its result, or its node has died. It must stay in memory. */
void schema_results_check(struct sim *s, struct schema_history *h, struct schema_call *c);

#endif
