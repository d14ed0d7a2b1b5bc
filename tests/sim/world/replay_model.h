/* tests/sim/world/replay_model.h -- how far a log would be recovered after the worst power failure.
 *
 * That failure keeps no unsynced page, size or name. The model only reads the volume, so it costs
 * no virtual time and draws no random number.
 */
#ifndef FLUXMQ_TESTS_SIM_REPLAY_MODEL_H
#define FLUXMQ_TESTS_SIM_REPLAY_MODEL_H

#include "tests/sim/world/journal_model.h"
#include "tests/sim/world/volume.h"

/* Returns the end offset of a partition directory, after a replay of its saved runs and of `runs`.
 * Returns 0 if its topic id may be lost. */
int64_t replay_model_end(const struct inode *folder, const struct model_run *runs, size_t count);
/* Whether a replay of the run would write bytes that this partition directory no longer has. */
bool replay_model_revives(const struct inode *folder, const struct model_run *run);

#endif
