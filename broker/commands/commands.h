/* broker/commands/commands.h -- the list of admin commands. */
#ifndef FLUXMQ_BROKER_COMMANDS_COMMANDS_H
#define FLUXMQ_BROKER_COMMANDS_COMMANDS_H

#include "broker/cli/command.h"
#include "broker/text/words.h"

extern const struct cli_command topic_command, produce_command, consume_command, group_command,
    config_command, user_command, acl_command, quota_command, txn_command, quorum_command,
    node_command, cluster_command, metadata_command, debug_bundle_command, status_command;

/* In the order of `fluxmq --help`, with NULL at the end. */
extern const struct cli_command *const commands_all[];

/* Returns NULL if `name` is NULL or names no admin command. */
const struct cli_command *commands_find(const char *name);
/* Prints their lines of `fluxmq --help`. */
void commands_print(FILE *out);
/* Runs `fluxmq help COMMAND [SUBCOMMAND]`. `argv` has the words after the command. */
int commands_help(const struct cli_command *command, int argc, char **argv);
/* Says that there is no such command. The other commands have been offered to `nearest`. */
void commands_refuse(struct nearest *nearest);

#endif
