/* broker/schemas/schema_plain.h -- records as the JSON that a program sees, in which a field has
 * the same path in every format.
 *
 * Unlike schema_decode(), it drops what only the encoding needs, so its JSON may not encode again.
 * The errors are the same.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_BROKER_SCHEMA_PLAIN_H
#define FLUXMQ_BROKER_SCHEMA_PLAIN_H

#include "broker/schemas/schema.h"

MUST_USE enum err schema_plain_decode(const struct schema *s, struct bytes payload,
                                      struct buffer *out, struct errmsg *why);

/* ---- for a schema of one format ---- */

/* The value of a union has no wrapper, and logical types are as in avro_readable.h. */
MUST_USE enum err schema_plain_avro(const struct schema *s, struct bytes payload,
                                    struct buffer *out, struct errmsg *why);
/* A field has its declared name. A scalar without presence is written even if it is unset. */
MUST_USE enum err schema_plain_protobuf(const struct schema *s, struct bytes payload,
                                        struct buffer *out, struct errmsg *why);

#endif
