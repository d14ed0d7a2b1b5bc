/* broker/commands/group_drops.h -- shows and clears the records that a share group has dropped. */
#ifndef FLUXMQ_BROKER_COMMANDS_GROUP_DROPS_H
#define FLUXMQ_BROKER_COMMANDS_GROUP_DROPS_H

#include "broker/cli/command.h"

/* `offsets` has the rows of share_offsets_describe(). Without drops, it prints nothing. */
void group_drops_print(struct cli *cli, struct str group, const json_t *offsets);
int group_drops_run_clear(struct cli *cli);

#endif
