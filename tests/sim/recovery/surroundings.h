/* tests/sim/recovery/surroundings.h -- failures around a settled cluster, which it must outlast
 * without an operator. */
#ifndef FLUXMQ_TESTS_SIM_SURROUNDINGS_H
#define FLUXMQ_TESTS_SIM_SURROUNDINGS_H

#include "tests/sim/recovery/rescue.h"

/* Lets the name server fail or uses up a quota, if the plan has that. The cluster is settled again
 * afterwards. */
void surroundings_fail(struct rescue *r);

#endif
