/* tests/sim/links/mirror_checks.h -- the checks that compare whole logs of the two sites.
 *
 * They wait until the logs can be read and have arrived, so they also check liveness.
 */
#ifndef FLUXMQ_TESTS_SIM_MIRROR_CHECKS_H
#define FLUXMQ_TESTS_SIM_MIRROR_CHECKS_H

#include "tests/sim/links/site_client.h"

/* Call it when all topics are promoted, and before the clients move. */
void mirror_checks_after_move(struct site_client *a);
/* Call it when the faults and the clients have ended. */
void mirror_checks_at_end(struct site_client *a);

#endif
