/* broker/commands/salvage_export.h -- `fluxmq salvage export`. */
#ifndef FLUXMQ_BROKER_COMMANDS_SALVAGE_EXPORT_H
#define FLUXMQ_BROKER_COMMANDS_SALVAGE_EXPORT_H

#include "broker/commands/salvage_choice.h"

/* Returns EXIT_OK only if it has read all entries and written all their records. An operator may
 * drop the entries next, so it syncs standard output if that is a file. */
int salvage_export(struct cli *cli, struct salvage_choice *c);

#endif
