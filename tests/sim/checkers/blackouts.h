/* tests/sim/checkers/blackouts.h -- checks that power failures alone never leave a partition with
 * synced writes to a last-known election.
 */
#ifndef FLUXMQ_TESTS_SIM_BLACKOUTS_H
#define FLUXMQ_TESTS_SIM_BLACKOUTS_H

#include "raft-meta/image/image.h"
#include "tests/sim/run.h"

/* It does nothing in a run in which a disk may fail, fill up or be replaced. */
void blackouts_check(const struct run *r, const struct topic_image *t, int32_t partition);

#endif
