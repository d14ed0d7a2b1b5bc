/* broker/cli/record_text.h -- records as the text that `consume` prints and `produce` reads.
 *
 * In JSON, a key or a value that is not UTF-8 is base64, and "key_encoding" or "value_encoding"
 * says so. A header has the same four members. What is written as JSON is read back unchanged.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_BROKER_CLI_RECORD_TEXT_H
#define FLUXMQ_BROKER_CLI_RECORD_TEXT_H

#include <jansson.h>
#include <stdio.h>

#include "broker/client/producer.h"

#define RECORD_TEXT_HEADERS_MAX 10000

/* Reads one JSON object. The record's bytes are put into the arena. */
MUST_USE bool record_text_read_json(struct str line, struct arena *arena,
                                    struct outgoing_record *out, struct errmsg *why);
/* A new JSON object. */
json_t *record_text_json(struct str topic, int32_t partition, const struct record *r);
/* Writes that object and a newline. */
void record_text_write_json(FILE *out, struct str topic, int32_t partition, const struct record *r);

/* A format has %t (topic), %p (partition), %o (offset), %T (time), %d (time in milliseconds), %k
 * (key), %v or %s (value), %h (headers) and %%, and the escapes \n, \r, \t, \\ and \xNN. */
MUST_USE bool record_text_check_format(const char *format, struct errmsg *why);
/* The format must have passed the check. With `escapes`, fields are in their printable form. */
void record_text_write(FILE *out, const char *format, bool escapes, struct str topic,
                       int32_t partition, const struct record *r);

/* A key separator has no escapes. Returns a note for the user if it seems to have one, or NULL. */
const char *record_text_separator_note(const char *separator);

#endif
