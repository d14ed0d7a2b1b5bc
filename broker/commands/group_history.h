/* broker/commands/group_history.h -- `fluxmq group history` and `fluxmq group rewind`. */
#ifndef FLUXMQ_BROKER_COMMANDS_GROUP_HISTORY_H
#define FLUXMQ_BROKER_COMMANDS_GROUP_HISTORY_H

#include "broker/cli/command.h"

int groups_run_history(struct cli *cli);
int groups_run_rewind(struct cli *cli);

#endif
