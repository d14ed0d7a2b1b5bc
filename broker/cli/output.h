/* broker/cli/output.h -- what a command prints.
 *
 * A command builds its result once, as JSON in `cli->result`, and prints tables from that. Tables
 * and cli_say() print nothing with --json. No function here lets a control character through, so
 * a name from the cluster cannot act on the terminal.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_OUTPUT_H
#define FLUXMQ_BROKER_CLI_OUTPUT_H

#include "broker/cli/command.h"

/* Prints a line on standard output, unless --json was given. */
void cli_say(const struct cli *cli, const char *fmt, ...) PRINTF(2, 3);
/* Prints a line on standard error, after the command's name. `ctx` is the struct cli. */
void cli_print_warning(void *ctx, const char *text);

/* Prints an array of objects. `columns` has their keys, separated by spaces. The heading is the
 * key in capitals, or is given as in "SIZE=size_bytes". An array is joined by commas, and null or
 * nothing is "-". A number gets a unit if its key ends in "_bytes" or "_ms", and is shown as a
 * date if the key ends in "time_ms". */
void cli_print_table(const struct cli *cli, const json_t *rows, const char *columns);
/* Prints one object in the same way, with a line for each key. */
void cli_print_fields(const struct cli *cli, const json_t *object, const char *columns);

/* Writes the printable form of a text (protocol/base/utf8.h). */
void cli_write_text(FILE *out, struct str text);
/* Writes JSON, or a part of it, with escapes for the control characters in its strings. */
void cli_write_json_text(FILE *out, const char *text);
/* Writes a value and a newline. */
void cli_write_json(FILE *out, const json_t *value, bool indents);

#endif
