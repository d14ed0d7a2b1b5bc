/* broker/moves/runner.h -- carries out a plan, and shows its progress.
 *
 * Thread: one. Calls block, but return soon after interrupt_is_pending() has become true.
 */
#ifndef FLUXMQ_BROKER_MOVES_RUNNER_H
#define FLUXMQ_BROKER_MOVES_RUNNER_H

#include "broker/cli/command.h"
#include "broker/moves/throttles.h"

/* Runs the steps that copy data, at most `moves_max` at a time, and then removes the throttles.
 * After a failure or an interrupt, it first cancels its unfinished moves, because they would
 * otherwise go on at full speed. */
MUST_USE bool move_runner_copy(struct cli *cli, const struct plan *plan,
                               const struct move_throttles *throttles, int32_t moves_max);
/* Reorders the replica lists, and elects the preferred leaders. It waits for a replica that is not
 * in sync, and fails when no election has succeeded for `a->timeout_ms`. */
MUST_USE bool move_runner_elect(struct admin *a, const struct plan *plan);
/* Asks for confirmation unless there is nothing to do, and then does both of the above. `throttles`
 * is NULL for a plan that copies nothing. `deed` is that of cli_confirm(). */
MUST_USE bool move_runner_confirm_and_run(struct cli *cli, const struct plan *plan,
                                          const struct move_throttles *throttles, int32_t moves_max,
                                          const char *deed);
/* Cancels the reassignments of all steps. One that has ended meanwhile is no failure. */
MUST_USE bool move_runner_cancel(struct admin *a, const struct plan *plan);

#endif
