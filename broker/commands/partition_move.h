/* broker/commands/partition_move.h -- the commands that give partitions other replicas:
 * `fluxmq partition move`, `moves` and `cancel`, and `fluxmq topic alter --replication-factor`. */
#ifndef FLUXMQ_BROKER_COMMANDS_PARTITION_MOVE_H
#define FLUXMQ_BROKER_COMMANDS_PARTITION_MOVE_H

#include "broker/cli/command.h"

int partition_run_move(struct cli *cli);
int partition_run_moves(struct cli *cli);
int partition_run_cancel(struct cli *cli);
int partition_run_set_factor(struct cli *cli);

#endif
