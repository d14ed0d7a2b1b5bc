/* broker/cli/command.h -- one run of a command: its options and its result.
 *
 * A command that fails returns `admin->failure`, and cli_run() prints the sentence that was
 * recorded with it. A command that can do without a result just goes on, because nothing is printed
 * if it returns EXIT_OK.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_COMMAND_H
#define FLUXMQ_BROKER_CLI_COMMAND_H

#include <jansson.h>

#include "broker/cli/options.h"
#include "broker/client/admin.h"
#include "broker/client/settings.h"

/* A library that is part of the binary. The version is that of its package, if it has one. */
struct cli_library {
    const char *name, *version;
};

/* What only main() knows. */
struct cli_program {
    int argc;
    char **argv; /* with the program's name */
    const char *commit;
    const struct cli_library *libraries; /* the last one has no name */
};

struct cli {
    const struct cli_program *program;
    const struct cli_command *command;
    struct cli_options options;
    const char *profile;  /* the one in use, or NULL */
    struct str addresses; /* the bootstrap servers as they were written */
    struct consumer_settings unused;
    bool json;
    json_t *result; /* owned; with --json, it is printed when the command returns */
    struct admin
        *admin; /* it connects at its first request, and holds the memory and the failure */
};

/* Runs a command. program->argv[1] is its name. */
int cli_run(const struct cli_command *command, const struct cli_program *program);

/* Prints the recorded failure now, for a command that goes on with its next argument. Returns the
 * exit code. */
int cli_report(struct cli *cli);

/* The value of a flag, or NULL. The parser has checked numbers and choices. */
const char *cli_flag(const struct cli *cli, const char *name);
bool cli_has(const struct cli *cli, const char *name);
int64_t cli_number(const struct cli *cli, const char *name, int64_t otherwise);
/* These leave `*out` alone if the flag was not given, and fail with EXIT_USAGE if its value is
 * wrong. broker/text/units.h has the syntax. */
MUST_USE bool cli_flag_duration(struct cli *cli, const char *name, int64_t *out);
MUST_USE bool cli_flag_bytes(struct cli *cli, const char *name, int64_t *out);
MUST_USE bool cli_flag_time(struct cli *cli, const char *name, int64_t *out);
/* Fails with EXIT_USAGE if more than one of these flags, separated by spaces, was given. */
MUST_USE bool cli_at_most_one(struct cli *cli, const char *names);
/* Kafka's console tools take --property KEY=VALUE. The first function fails with EXIT_USAGE if a
 * key is not among `known`, which are separated by spaces. The second returns a value, or NULL. */
MUST_USE bool cli_check_properties(struct cli *cli, const char *known);
const char *cli_property(const struct cli *cli, const char *key);
struct str cli_operand(const struct cli *cli, int index);
/* Fails with EXIT_USAGE if a name that is to be stored is not what it looks like. */
MUST_USE bool cli_check_new_name(struct cli *cli, const char *what, struct str name);

/* Call this after printing the plan. Returns true with --yes, or if the user agrees on a terminal.
 * Otherwise the command returns `admin->failure`, which is EXIT_OK for --dry-run and else
 * EXIT_FINDING. `deed` completes "Add --yes to ...", as in "delete these topics". */
MUST_USE bool cli_confirm(struct cli *cli, const char *deed);
/* The same for a change that needs confirmation only if it is destructive. */
MUST_USE bool cli_confirm_if(struct cli *cli, bool is_destructive, const char *deed);

#endif
