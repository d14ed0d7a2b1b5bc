/* tests/sim/checkers/rewinds.h -- checks Q48 on every node that applies a leader's report.
 *
 * It also checks that no group goes back below the end of a log that all replicas have reported.
 * skips.h checks against the records that a group which stays skips none.
 */
#ifndef FLUXMQ_TESTS_SIM_REWINDS_H
#define FLUXMQ_TESTS_SIM_REWINDS_H

#include "protocol/base/bytes.h"
#include "raft-meta/image/image.h"
#include "tests/sim/world/sim.h"

/* Begins a run, and forgets the one before. */
void rewinds_observe(struct sim *s);
/* Whether a loss has moved an offset of the partition to this value. The groups' workload commits
 * serial numbers, so such an offset names no commit. */
bool rewinds_have_given(struct str topic, int32_t partition, int64_t offset);

#endif
