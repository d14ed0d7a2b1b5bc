/* broker/commands/kept_loss.h -- names, in the plan of a decommission, the kept deletions whose
 * last copies would leave the cluster.
 *
 * As in salvage_loss.h, nothing here fails or blocks the command. It sets two fields of the result.
 * "kept_deletions" has the rows, or is null if the cluster cannot be asked.
 * "kept_deletions_unknown" has the leaving nodes that may keep more than the rows say.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_KEPT_LOSS_H
#define FLUXMQ_BROKER_COMMANDS_KEPT_LOSS_H

#include "broker/cli/command.h"

/* A later call prints only the deletions that are new since the previous one. */
void kept_loss_of_nodes(struct cli *cli, struct int32_array nodes);

#endif
