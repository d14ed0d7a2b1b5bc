/* tests/sim/checkers/healing_rules.h -- checks HL1 to HL5 and HL9 at each command that any node
 * applies, and HL4 and HL8 at each round. It tells the oracle of the moves, and does not use the
 * product's own conditions.
 */
#ifndef FLUXMQ_TESTS_SIM_HEALING_RULES_H
#define FLUXMQ_TESTS_SIM_HEALING_RULES_H

#include "broker/healing/round.h"
#include "tests/sim/run.h"
#include "tests/sim/world/volume.h"

#define HEALING_TIMEOUT_MS 3000

void healing_rules_observe(struct run *r);
/* The index of the last entry by which healing has changed a partition, or 0. */
uint64_t healing_rules_last_move(void);
/* HL6: until the next call, healing must add no replica to this node while its small disk is nearly
 * full. 0 is no node. */
void healing_rules_expect_full(int node, const struct volume *v);
/* HL10: until the next call, healing must add no replica to this node soon after it has cancelled a
 * move there. 0 is no node. */
void healing_rules_expect_avoided(int node);
/* HL11: until the next call, no follower can fetch from this node. 0 is no node. */
void healing_rules_expect_faulty_leader(int node);
/* How many moves to the node healing has cancelled. */
int healing_rules_cancelled_moves(int node);
/* Checks a round that has been decided. `memory` identifies its controller, and `is_first` says
 * that the memory was empty. */
void healing_rules_check_round(const struct healing_round *r, const struct healing_memory *memory,
                               bool is_first);

#endif
