/* broker/commands/schema/schema_settings.h -- `fluxmq schema compatibility` and `fluxmq schema
 * mode`. */
#ifndef FLUXMQ_BROKER_COMMANDS_SCHEMA_SETTINGS_H
#define FLUXMQ_BROKER_COMMANDS_SCHEMA_SETTINGS_H

#include "broker/cli/command.h"

extern const struct cli_flag schema_compatibility_flags[], schema_mode_flags[];

int schema_compatibility_run(struct cli *cli);
int schema_mode_run(struct cli *cli);

#endif
