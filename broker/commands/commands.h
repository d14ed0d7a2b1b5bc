/* broker/commands/commands.h -- the list of admin commands. */
#ifndef FLUXMQ_BROKER_COMMANDS_COMMANDS_H
#define FLUXMQ_BROKER_COMMANDS_COMMANDS_H

#include "broker/cli/command.h"
#include "broker/text/units.h"

extern const struct admin_command admin_topic_command, admin_produce_command, admin_consume_command,
    admin_group_command, admin_config_command, admin_user_command, admin_acl_command,
    admin_quota_command, admin_txn_command, admin_quorum_command, admin_node_command,
    admin_cluster_command, admin_metadata_command, admin_debug_bundle_command;

/* In the order of `fluxmq --help`, with NULL at the end. */
extern const struct admin_command *const admin_commands[];

/* Returns NULL if `name` is NULL or names no admin command. */
const struct admin_command *admin_command_find(const char *name);
/* Prints their lines of `fluxmq --help`. */
void admin_commands_print(FILE *out);
/* Runs `fluxmq help COMMAND [SUBCOMMAND]`. `argv` has the words after the command. */
int admin_command_help(const struct admin_command *command, int argc, char **argv);
/* Says that there is no such command. The other commands have been offered to `nearest`. */
void admin_command_refuse(struct admin_nearest *nearest);

#endif
