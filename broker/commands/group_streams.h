/* broker/commands/group_streams.h -- what `fluxmq group describe` shows of a streams group, beyond
 * what it shows of a consumer group. */
#ifndef FLUXMQ_BROKER_COMMANDS_GROUP_STREAMS_H
#define FLUXMQ_BROKER_COMMANDS_GROUP_STREAMS_H

#include "broker/cli/command.h"
#include "broker/client/groups.h"

/* Adds the problems, the epochs, the topology and the settings to the group's description. */
void group_streams_add_to_group(struct admin *a, const struct group_view *g, json_t *group);
/* Adds the process, the endpoint and the tasks to the row of `g->members[index]`. */
void group_streams_add_to_member(struct admin *a, const struct group_view *g, int32_t index,
                                 json_t *row);

void group_streams_print_problems(struct cli *cli, const json_t *group);
/* Prints the tables of the topology, the members, their tasks and the settings. */
void group_streams_print_tables(struct cli *cli, const json_t *group);

#endif
