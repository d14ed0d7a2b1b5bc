/* broker/commands/schema_show.h -- `fluxmq schema list` and `fluxmq schema show`. */
#ifndef FLUXMQ_BROKER_COMMANDS_SCHEMA_SHOW_H
#define FLUXMQ_BROKER_COMMANDS_SCHEMA_SHOW_H

#include "broker/cli/command.h"

extern const struct cli_flag schema_list_flags[], schema_show_flags[];

int schema_list_run(struct cli *cli);
int schema_show_run(struct cli *cli);

#endif
