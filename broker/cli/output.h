/* broker/cli/output.h -- what an admin command prints.
 *
 * A command builds its result once, as JSON in `a->result`, and prints tables from that. Tables
 * and admin_say() print nothing with --json. No function here lets a control character through, so
 * a name from the cluster cannot act on the terminal.
 *
 * Thread: one.
 */
#ifndef FLUXMQ_BROKER_CLI_OUTPUT_H
#define FLUXMQ_BROKER_CLI_OUTPUT_H

#include "broker/cli/command.h"

/* Prints a line on standard output, unless --json was given. */
void admin_say(const struct admin *a, const char *fmt, ...) PRINTF(2, 3);
/* Prints a line on standard error, after the command's name. */
void admin_warn(const struct admin *a, const char *fmt, ...) PRINTF(2, 3);

/* Prints an array of objects. `columns` has their keys, separated by spaces. The heading is the
 * key in capitals, or is given as in "SIZE=size_bytes". An array is joined by commas, and null or
 * nothing is "-". A number gets a unit if its key ends in "_bytes" or "_ms", and is shown as a
 * date if the key ends in "time_ms". */
void admin_print_table(const struct admin *a, const json_t *rows, const char *columns);
/* Prints one object in the same way, with a line for each key. */
void admin_print_fields(const struct admin *a, const json_t *object, const char *columns);

/* New JSON values, for "o" in json_pack(). A byte that is not UTF-8 becomes the text \xNN. The
 * null string and a negative number become null. */
json_t *admin_json_text(struct str text);
json_t *admin_json_count(int64_t number);
json_t *admin_json_ids(struct int32_array ids);
/* Appends json_pack(fmt, ...) to an array, and returns it, borrowed. */
json_t *admin_add_row(json_t *rows, const char *fmt, ...);
/* Sorts an array of objects by some keys, separated by spaces. */
void admin_sort_rows(json_t *rows, const char *keys);
/* A string member of an object, or the null string. */
struct str admin_row_text(const json_t *row, const char *key);

/* Writes the printable form of a text (protocol/base/utf8.h). */
void admin_write_text(FILE *out, struct str text);
/* Writes a value and a newline. */
void admin_write_json(FILE *out, const json_t *value, bool indents);

#endif
