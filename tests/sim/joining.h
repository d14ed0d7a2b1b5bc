/* tests/sim/joining.h -- a leader loses the answer to the proposal that adds a follower to its ISR.
 *
 * The proposal may have been committed, so the follower may be elected. The leader must therefore
 * not advance the high watermark without that follower (R7). Random faults do not get there: a node
 * repeats an unanswered proposal until it stops, and the follower must also stay silent for longer
 * than replica.lag.time.max.ms. So this scene arranges both.
 */
#ifndef FLUXMQ_TESTS_SIM_JOINING_H
#define FLUXMQ_TESTS_SIM_JOINING_H

#include "tests/sim/workloads/client.h"

/* Call it before the clients and faults begin. It returns when the cluster is healed again. */
void joining_lose_answer(struct client *c);

#endif
