/* broker/commands/group_reset.h -- `fluxmq group reset`. */
#ifndef FLUXMQ_BROKER_COMMANDS_GROUP_RESET_H
#define FLUXMQ_BROKER_COMMANDS_GROUP_RESET_H

#include "broker/cli/command.h"
#include "broker/client/groups.h"

/* Adds what each --topic TOPIC[:0,1] names to the list, and sorts it. */
MUST_USE bool groups_read_topics(struct cli *cli, struct partition_list *out);

/* `fluxmq group reset`. */
int groups_run_reset(struct cli *cli);

#endif
