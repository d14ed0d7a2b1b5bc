/* broker/cli/options.h -- the tables that describe a command, and the parser that reads a
 * command line by them. help.c prints --help from the same tables, and the man pages and the
 * shell completion are made from --help.
 *
 * Thread:    any; no state and no I/O.
 * Ownership: parsed options point into argv and into the arena.
 */
#ifndef FLUXMQ_BROKER_CLI_OPTIONS_H
#define FLUXMQ_BROKER_CLI_OPTIONS_H

#include <stdio.h>

#include "protocol/base/arena.h"
#include "protocol/base/err.h"

struct cli;

/* A list of flags ends with a zeroed one. */
struct cli_flag {
    const char *name;    /* "--partitions" */
    const char *value;   /* its value in the help, "N"; NULL: the flag takes no value */
    const char *help;    /* one phrase, which the help wraps */
    const char *aliases; /* other spellings, separated by spaces: "-p --num-partitions" */
    const char *choices; /* if not NULL, the value must be one of these words, in any case */
    int64_t min, max;    /* if max is above 0, the value must be a whole number in this range */
    bool repeats;        /* otherwise a second, different value is an error */
    /* If not NULL, the value is optional. The next word is the value only if it has this text. */
    const char *optional_with;
};

/* A list of actions ends with a zeroed one. */
struct cli_action {
    const char *name;     /* "create"; NULL for the only action of a command such as `produce` */
    const char *aliases;  /* separated by spaces */
    const char *operands; /* for the usage line: "TOPIC..." */
    int operands_min, operands_max; /* a maximum of -1 means any number */
    const char *operand_flag;       /* as Kafka's tools name the operand: "--topic"; or NULL */
    const char *summary;            /* a phrase for the list of actions */
    const char *description;        /* paragraphs, which the help wraps */
    const char *examples;           /* command lines, each with a newline at its end */
    const struct cli_flag *flags;   /* besides the common ones; may be NULL */
    bool confirms;                  /* it has --yes and --dry-run, and calls cli_confirm() */
    int (*run)(struct cli *cli);    /* returns the exit code */
};

struct cli_command {
    const char *name, *summary;
    const struct cli_action *actions;
    bool is_local;          /* it needs no cluster, and lacks the common flags */
    bool last_value_wins;   /* a flag that is given twice is no error */
    const char *exit_codes; /* for the help, if they are not the usual ones */
};

/* --bootstrap, --command-config, -X, --profile, --timeout and --json; and --yes and --dry-run. */
extern const struct cli_flag cli_common_flags[], cli_confirm_flags[];

struct cli_option {
    const struct cli_flag *flag;
    const char *value; /* "" if the flag takes none; a choice is spelled as in the table */
};

struct cli_options {
    const struct cli_action *action; /* NULL: none was named */
    bool wants_help;
    const char **operands;
    int operand_count;
    struct cli_option *given; /* in the order of the command line */
    int given_count;
    int given_before_operands; /* how many of them precede the first operand */
};

/* Parses the words after the command's name. Flags may stand anywhere, and `--` ends them.
 * If it returns false, `why` names the mistake and the nearest valid choice. */
MUST_USE bool cli_options_parse(const struct cli_command *command, int argc, char **argv,
                                struct arena *arena, struct cli_options *out, struct errmsg *why);

/* The value of a flag, "" for a flag without one, or NULL if the flag was not given. */
const char *cli_options_value(const struct cli_options *o, const char *name);
/* The next value of a flag that repeats, or NULL after the last. `*at` starts at 0. */
const char *cli_options_next(const struct cli_options *o, const char *name, int *at);

/* Prints the help of an action, or that of the whole command if `action` is NULL. */
void cli_help_print(FILE *out, const struct cli_command *command, const struct cli_action *action);

#endif
