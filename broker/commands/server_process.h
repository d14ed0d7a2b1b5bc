/* broker/commands/server_process.h -- runs a node as this process. */
#ifndef FLUXMQ_BROKER_COMMANDS_SERVER_PROCESS_H
#define FLUXMQ_BROKER_COMMANDS_SERVER_PROCESS_H

#include "broker/cli/command.h"
#include "broker/config/config.h"

/* The sources of a configuration that are not on the command line. It borrows `hostname`. */
struct config_arguments server_surroundings(char hostname[256]);
/* Returns the exit code when the node has stopped. It prints its own errors. */
int server_process_run(const struct cli_program *program, const struct config_arguments *sources,
                       bool only_prints_config);

#endif
