/* broker/commands/recover.h -- makes a stopped node the only voter of its cluster, from its own
 * metadata log (`fluxmq repair --sole-voter`) or from a backup (`fluxmq metadata restore`).
 *
 * cli_recover_plan() locks the directory and changes nothing. cli_recover_apply() carries the plan
 * out. raft-meta/fsm/recovery.h says what the new metadata is.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_RECOVER_H
#define FLUXMQ_BROKER_COMMANDS_RECOVER_H

#include <stdio.h>

#include "broker/cluster/voter_recovery.h"
#include "broker/cluster/voter_repair.h"

MUST_USE bool cli_recover_plan(struct voter_recovery *r, struct errmsg *why);
/* Prints what the plan keeps, and what may be lost. */
void cli_recover_print_plan(const struct voter_recovery *r, FILE *out);
MUST_USE bool cli_recover_apply(struct voter_recovery *r, struct errmsg *why);
void cli_recover_print_next_steps(const struct voter_recovery *r, FILE *out);

/* voter_repair_run(). If root calls it, the new files belong to the owner of the old ones. */
MUST_USE bool cli_recover_repair(struct voter_repair *r, struct errmsg *why);

/* Runs `fluxmq repair --sole-voter`, and returns its exit code. */
int cli_recover_sole_voter(const char *directory, bool yes);

#endif
