/* tests/sim/early_topic.h -- a topic that was created before the other brokers had registered. */
#ifndef FLUXMQ_TESTS_SIM_EARLY_TOPIC_H
#define FLUXMQ_TESTS_SIM_EARLY_TOPIC_H

#include "tests/sim/run.h"

/* FG1 and FG2, across an election of the controller. Healing must be at its default. */
void early_topic_drill(struct run *r);

#endif
