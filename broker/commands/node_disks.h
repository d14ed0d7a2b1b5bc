/* broker/commands/node_disks.h -- `fluxmq node disks` and `fluxmq node move-replicas`. */
#ifndef FLUXMQ_BROKER_COMMANDS_NODE_DISKS_H
#define FLUXMQ_BROKER_COMMANDS_NODE_DISKS_H

#include "broker/cli/command.h"

int node_disks(struct cli *cli);
int node_move_replicas(struct cli *cli);

#endif
