/* broker/cli/command.h -- one run of an admin command: its options, its memory and its failure.
 *
 * A function that fails records one sentence and an exit code here, and returns NULL or false. The
 * command then returns `a->failure`, and admin_run() prints the sentence. A command that can do
 * without the result just goes on, because nothing is printed if it returns EXIT_OK.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_COMMAND_H
#define FLUXMQ_BROKER_CLI_COMMAND_H

#include <jansson.h>

#include "broker/cli/options.h"
#include "broker/cli/older.h"
#include "broker/client/connection.h"

#define ADMIN_ARENA_BYTES_MAX ((size_t)2 << 30)

struct admin {
    const struct admin_command *command;
    struct admin_options options;
    bool json;
    int64_t timeout_ms;  /* for one request with its retries; a command may change it */
    int64_t response_ms; /* for one response; 0 means a little more than timeout_ms */
    /* Responses and ADMIN_ARRAY() go here. A loop that runs for long points this at an arena of
     * its own, and resets that. */
    struct arena *arena;

    struct cli_addresses bootstrap;
    struct cli_security security;
    struct admin_client *client; /* of admin_client.c */

    int failure;        /* the exit code of the last failure */
    int16_t error_code; /* of the last failure, if a node refused a request; otherwise 0 */
    struct errmsg why;
    json_t *result; /* owned; with --json, it is printed when the command returns */
};

/* Runs a command. argv[0] is its name. */
int admin_run(const struct admin_command *command, int argc, char **argv);

/* Records a failure, and returns `exit_code`. Names need no escaping, which printing does. */
int admin_fail(struct admin *a, int exit_code, const char *fmt, ...) PRINTF(3, 4);
/* Prints the recorded failure now, for a command that goes on with its next argument. Returns the
 * exit code. */
int admin_report(struct admin *a);

/* The value of a flag, or NULL. The parser has checked numbers and choices. */
const char *admin_flag(const struct admin *a, const char *name);
bool admin_has(const struct admin *a, const char *name);
int64_t admin_number(const struct admin *a, const char *name, int64_t otherwise);
/* These leave `*out` alone if the flag was not given, and fail with EXIT_USAGE if its value is
 * wrong. admin_text.h has the syntax. */
MUST_USE bool admin_flag_duration(struct admin *a, const char *name, int64_t *out);
MUST_USE bool admin_flag_bytes(struct admin *a, const char *name, int64_t *out);
MUST_USE bool admin_flag_time(struct admin *a, const char *name, int64_t *out);
/* Fails with EXIT_USAGE if more than one of these flags, separated by spaces, was given. */
MUST_USE bool admin_at_most_one(struct admin *a, const char *names);
/* Kafka's console tools take --property KEY=VALUE. The first function fails with EXIT_USAGE if a
 * key is not among `known`, which are separated by spaces. The second returns a value, or NULL. */
MUST_USE bool admin_check_properties(struct admin *a, const char *known);
const char *admin_property(const struct admin *a, const char *key);
struct str admin_operand(const struct admin *a, int index);

/* Call this after printing the plan. Returns true with --yes, or if the user agrees on a terminal.
 * Otherwise the command returns `a->failure`, which is EXIT_OK for --dry-run and else EXIT_FINDING.
 * `deed` completes "Add --yes to ...", as in "delete these topics". */
MUST_USE bool admin_confirm(struct admin *a, const char *deed);
/* The same for a change that needs confirmation only if it is destructive. */
MUST_USE bool admin_confirm_if(struct admin *a, bool is_destructive, const char *deed);

/* Zeroed memory in `a->arena`. If the arena is used up, these end the process with a message. */
void *admin_alloc(struct admin *a, size_t count, size_t size);
struct str admin_printf(struct admin *a, const char *fmt, ...) PRINTF(2, 3);
/* Gives a message's array `count` elements with the schema's defaults, and returns the first. */
#define ADMIN_ARRAY(a, field, count, struct_name)                                                  \
    (admin_need_memory(CODEC_ARRAY((a)->arena, field, count, struct_name)), (field).v)
void admin_need_memory(bool is_there);

#endif
