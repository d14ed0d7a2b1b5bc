/* broker/commands/schema/schema_indexes.h -- `fluxmq schema indexes`: finds the Protobuf schemas
 * whose messages are counted differently by different clients. */
#ifndef FLUXMQ_BROKER_COMMANDS_SCHEMA_INDEXES_H
#define FLUXMQ_BROKER_COMMANDS_SCHEMA_INDEXES_H

#include "broker/cli/command.h"
#include "broker/client/registry_schema.h"

extern const struct cli_flag schema_indexes_flags[];

int schema_indexes_run(struct cli *cli);
/* Whether Java and protoc disagree on a message of this schema, whose references are in the
 * cluster. It returns false if it cannot tell. */
bool schema_indexes_disagree(struct admin *a, const struct registry_schema *s);

#endif
