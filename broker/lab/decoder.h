/* broker/lab/decoder.h -- turns keys and values into JSON, by the schemas of the lab's registry.
 *
 * It caches schemas by their ids, so a decoder must not outlive its cluster.
 *
 * Thread:    one. A call blocks while it asks the registry. A visitor of a scan may call it.
 * Ownership: it borrows `a`, but does not use its arena.
 */
#ifndef FLUXMQ_BROKER_LAB_DECODER_H
#define FLUXMQ_BROKER_LAB_DECODER_H

#include "broker/client/admin.h"
#include "broker/schemas/schema_frame.h"
#include "protocol/records/record_batch.h"

#define DECODER_JSON_BYTES_MAX ((size_t)16 << 20)

struct decoder;
struct schema;

struct decoder *decoder_new(struct admin *a);
void decoder_free(struct decoder *d);

/* Returns the value, or the key, as the JSON of schema_plain.h. The text lasts until the next call
 * with the same `is_key`. If the bytes have no framing, name no known schema or do not fit it, they
 * are returned as they are. */
struct bytes decoder_read(struct decoder *d, struct str topic, const struct record *r, bool is_key);
/* Call it after the last record. If the registry has failed, some records were not decoded. It then
 * records that in `a`, and returns false. */
MUST_USE bool decoder_was_served(struct decoder *d);

/* Returns NULL, or the schema that the value or the key names, which lasts until the next call. */
const struct schema *decoder_find(struct decoder *d, struct str topic, const struct record *r,
                                  bool is_key, struct schema_frame *frame);

#endif
