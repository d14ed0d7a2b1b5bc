/* tests/sim/checkers/healing_rules.h -- checks HL1 to HL5 at each command that any node applies,
 * and tells the oracle of the moves. It does not use the product's own conditions.
 */
#ifndef FLUXMQ_TESTS_SIM_HEALING_RULES_H
#define FLUXMQ_TESTS_SIM_HEALING_RULES_H

#include "tests/sim/run.h"
#include "tests/sim/world/volume.h"

#define HEALING_TIMEOUT_MS 3000

void healing_rules_observe(struct run *r);
/* The index of the last entry by which healing has changed a partition, or 0. */
uint64_t healing_rules_last_move(void);
/* HL6: until the next call, healing must add no replica to this node while its small disk is nearly
 * full. 0 is no node. */
void healing_rules_expect_full(int node, const struct volume *v);

#endif
