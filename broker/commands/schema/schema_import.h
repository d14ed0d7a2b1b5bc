/* broker/commands/schema/schema_import.h -- `fluxmq schema import`: reads both registries, carries
 * out an import_plan.h, and verifies the result.
 *
 * A subject is in IMPORT mode only while the command changes it. The command keeps no state. After
 * a crash, the next run finds the modes that differ from the source's, and corrects them.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_SCHEMA_IMPORT_H
#define FLUXMQ_BROKER_COMMANDS_SCHEMA_IMPORT_H

#include "broker/cli/command.h"

extern const struct cli_flag schema_import_flags[];

int schema_import_run(struct cli *cli);

#endif
