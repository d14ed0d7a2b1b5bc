/* tests/sim/world/journal_watch.h -- checks the journal's invariants on a machine's disk, without
 * waiting for a crash (storage/log/log_journal.h).
 *
 * It asks replay_model.h what the worst power failure would leave, and compares that with the logs'
 * durable ends, the checkpoints and the runs. The simulator's README lists the checks.
 *
 * It looks when a segment, a checkpoint or the journal loses bytes or a name, at a crash, and every
 * 50 ms while the disk is in use. It changes no trace. After a flipped bit, it leaves the disk
 * alone.
 */
#ifndef FLUXMQ_TESTS_SIM_JOURNAL_WATCH_H
#define FLUXMQ_TESTS_SIM_JOURNAL_WATCH_H

#include "tests/sim/world/disk_sim.h"
#include "tests/sim/world/durable_ends.h"

struct journal_watch;

/* It borrows the disk, and the ends that were noted at the last crash. */
struct journal_watch *journal_watch_new(struct disk *d, int machine,
                                        const struct durable_ends *at_crash);
void journal_watch_free(struct journal_watch *w);
/* The node's logs are open. NULL: a clean stop begins, which frees them. */
void journal_watch_set_logs(struct journal_watch *w, const struct log_manager *logs);
/* The process is about to die. */
void journal_watch_on_crash(struct journal_watch *w);
/* Whether a replay could find a run of this log. */
bool journal_watch_has_runs(const struct journal_watch *w, const struct uuid *topic_id,
                            int32_t partition);

#endif
