/* broker/commands/schema/import_source.h -- the options of `fluxmq schema import` that name its
 * source.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_IMPORT_SOURCE_H
#define FLUXMQ_BROKER_COMMANDS_IMPORT_SOURCE_H

#include "broker/cli/command.h"
#include "broker/client/registry_source.h"

/* Reads --from and the options that start with it. It fails with EXIT_USAGE. */
MUST_USE bool import_source_init(struct registry_source *s, struct cli *cli);
void import_source_deinit(struct registry_source *s);

#endif
