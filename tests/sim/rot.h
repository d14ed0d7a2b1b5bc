/* tests/sim/rot.h -- every copy of a partition is damaged in another batch, and all must heal.
 *
 * The oracle is not told of the damage, so it allows no loss.
 */
#ifndef FLUXMQ_TESTS_SIM_ROT_H
#define FLUXMQ_TESTS_SIM_ROT_H

#include "tests/sim/workloads/client.h"

/* It runs on the driver before the clients start, and returns when the cluster has recovered. */
void rot_run(struct client *c);
/* At the end of a run without disk faults, no node has taken a torn write for damage (S18).
 * Without flipped bits, each start has also replayed all that was durable (JN1 and JN5). */
void rot_check_torn_writes(struct run *r);

#endif
