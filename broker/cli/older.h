/* broker/cli/older.h -- the subcommands of the binary; each returns the process's exit code.
 *
 *   0  ok    1  finding or refusal    2  usage or configuration    3  not reachable
 */
#ifndef FLUXMQ_BROKER_CLI_OLDER_H
#define FLUXMQ_BROKER_CLI_OLDER_H

#include <stdio.h>

#include "broker/client/admin.h"

void cli_print_program_help(FILE *out, void (*print_more_commands)(FILE *out));
/* Returns EXIT_USAGE if there is no such command. */
int cli_print_help(FILE *out, const char *command);

/* argv[0] is the subcommand's name. */
int cli_dump(int argc, char **argv);
int cli_verify(int argc, char **argv);
int cli_repair(int argc, char **argv);
int cli_health(int argc, char **argv);
/* `surroundings`: the environment and host name, as `fluxmq server` would see them. */
struct config_arguments;
int cli_format(int argc, char **argv, const struct config_arguments *surroundings);

/* "--name=value", or "--name value": the value of argv[i], and how many words that took; NULL: it
 * is another option. */
const char *older_option(int argc, char **argv, int i, const char *name, int *used);

#endif
