/* tests/sim/checkers/group_positions.h -- checks GR6 and GR7 in every kind of run.
 *
 * Each command that adds partitions is checked for GR6. No run lasts a week, so for GR7 each look
 * of a node at a group's offsets is repeated as if a month had passed. That result is only checked.
 */
#ifndef FLUXMQ_TESTS_SIM_GROUP_POSITIONS_H
#define FLUXMQ_TESTS_SIM_GROUP_POSITIONS_H

#include "tests/sim/world/sim.h"

void group_positions_observe(struct sim *s);

#endif
