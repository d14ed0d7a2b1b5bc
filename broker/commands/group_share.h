/* broker/commands/group_share.h -- what `fluxmq group describe` shows of a share group. */
#ifndef FLUXMQ_BROKER_COMMANDS_GROUP_SHARE_H
#define FLUXMQ_BROKER_COMMANDS_GROUP_SHARE_H

#include "broker/cli/command.h"
#include "broker/client/groups.h"

/* Returns a new description without the list of members, or NULL. It has all keys of a consumer
 * group's description, so that a script can read both. */
json_t *group_share_describe(struct admin *a, const struct group_view *g);
void group_share_print(struct cli *cli, const json_t *group);

#endif
