/* broker/commands/node_log_level.h -- `fluxmq node log-level`. */
#ifndef FLUXMQ_BROKER_COMMANDS_NODE_LOG_LEVEL_H
#define FLUXMQ_BROKER_COMMANDS_NODE_LOG_LEVEL_H

#include "broker/cli/command.h"

int node_log_level(struct cli *cli);

#endif
