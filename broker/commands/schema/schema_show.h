/* broker/commands/schema/schema_show.h -- `fluxmq schema list` and `fluxmq schema show`. */
#ifndef FLUXMQ_BROKER_COMMANDS_SCHEMA_SHOW_H
#define FLUXMQ_BROKER_COMMANDS_SCHEMA_SHOW_H

#include "broker/cli/command.h"
#include "broker/client/registry_schema.h"

extern const struct cli_flag schema_list_flags[], schema_show_flags[];

int schema_list_run(struct cli *cli);
int schema_show_run(struct cli *cli);

/* Visits all versions of `subject`, or of all subjects if that is null, with the soft-deleted ones.
 * Both this and `visit` return false after they have recorded a failure. */
MUST_USE bool schema_list_visit(struct cli *cli, struct str subject,
                                bool (*visit)(struct cli *cli, const struct registry_schema *s,
                                              void *ctx),
                                void *ctx);

#endif
