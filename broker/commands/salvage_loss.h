/* broker/commands/salvage_loss.h -- names, in the plan of another command, the salvage entries that
 * the command would make unavailable. Moved and deleted replicas do not count.
 *
 * These functions never fail, so an entry or a silent broker does not block that command. They set
 * "salvage_entries" in its result, to null if the cluster cannot be asked.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_SALVAGE_LOSS_H
#define FLUXMQ_BROKER_COMMANDS_SALVAGE_LOSS_H

#include "broker/cli/command.h"

/* `cli->result` has a row for each of the topics in `m`. */
void salvage_loss_of_topics(struct cli *cli, const struct metadata_response *m);
void salvage_loss_of_nodes(struct cli *cli, struct int32_array nodes);

#endif
