/* broker/commands/record_decoder.h -- turns keys and values into JSON by their schemas, for
 * `fluxmq consume --decode`.
 *
 * Thread: one. A call blocks while it asks the registry.
 */
#ifndef FLUXMQ_BROKER_COMMANDS_RECORD_DECODER_H
#define FLUXMQ_BROKER_COMMANDS_RECORD_DECODER_H

#include "broker/cli/record_text.h"
#include "broker/commands/topic_contexts.h"

#define RECORD_DECODER_JSON_BYTES_MAX ((size_t)96 << 20) /* the longest line of `produce` */

struct record_decoder;

/* It borrows `contexts`, and uses their admin client. With `is_raw`, Avro's logical types have the
 * values of their underlying types. */
struct record_decoder *record_decoder_new(struct topic_contexts *contexts, bool decodes_keys,
                                          bool decodes_values, bool is_raw);
void record_decoder_free(struct record_decoder *d); /* `d` may be NULL */

/* Writes a record as record_text.h does. `format` is NULL for JSON. If a key or a value cannot be
 * decoded, it writes the bytes. The reason is then in the JSON, or else it is a warning. */
void record_decoder_write(struct record_decoder *d, FILE *out, const char *format, bool escapes,
                          struct str topic, int32_t partition, const struct record *r);

#endif
