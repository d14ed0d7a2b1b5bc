/* broker/text/rows.h -- builds the rows of a result as JSON.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_TEXT_ROWS_H
#define FLUXMQ_BROKER_TEXT_ROWS_H

#include <jansson.h>

#include "protocol/wire/codec.h"

/* New JSON values, for "o" in json_pack(). A byte that is not UTF-8 becomes the text \xNN. The
 * null string and a negative number become null. */
json_t *json_of_text(struct str text);
json_t *json_of_count(int64_t number);
json_t *json_of_ids(struct int32_array ids);
/* Appends json_pack(fmt, ...) to an array, and returns it, borrowed. */
json_t *rows_add(json_t *rows, const char *fmt, ...);
/* Sorts an array of objects by some keys, separated by spaces. */
void rows_sort(json_t *rows, const char *keys);
/* A string member of an object, or the null string. */
struct str row_text(const json_t *row, const char *key);
/* The same of a value. */
struct str row_value_text(const json_t *value);

#endif
