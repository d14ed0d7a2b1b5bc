/* broker/commands/partition_elect.h -- `fluxmq partition elect`: preferred and unclean elections.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_PARTITION_ELECT_H
#define FLUXMQ_BROKER_COMMANDS_PARTITION_ELECT_H

#include "broker/cli/command.h"

int partition_run_elect(struct cli *cli);

#endif
