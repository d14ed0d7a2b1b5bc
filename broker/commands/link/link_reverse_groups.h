/* broker/commands/link/link_reverse_groups.h -- the groups that a truncating reversal cannot
 * rewind. */
#ifndef FLUXMQ_BROKER_COMMANDS_LINK_REVERSE_GROUPS_H
#define FLUXMQ_BROKER_COMMANDS_LINK_REVERSE_GROUPS_H

#include "broker/cli/output.h"

/* Adds to the plan each group that has offsets in the topics which stay writable (Y14). Their names
 * are the keys of `topics`. If the groups cannot be read, the plan says so. */
void link_reverse_groups_print(struct cli *cli, const json_t *topics);

#endif
