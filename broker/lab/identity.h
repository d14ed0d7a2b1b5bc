/* broker/lab/identity.h -- what identifies a record: its key, a header or a field of its value.
 *
 * Only JSON is read here. The caller turns Avro and Protobuf into that, with decoder.h.
 *
 * Thread: any; no state and no I/O.
 */
#ifndef FLUXMQ_BROKER_LAB_IDENTITY_H
#define FLUXMQ_BROKER_LAB_IDENTITY_H

#include "protocol/base/buffer.h"
#include "protocol/records/record_batch.h"

struct identity {
    enum { IDENTITY_KEY, IDENTITY_HEADER, IDENTITY_JSON } kind;
    const char *name; /* of the header or the field; it points into the parsed text */
};

/* The key of the record that cannot be parsed. Its value contains this too. */
#define IDENTITY_SPOILED "fluxmq-lab-bad-input"

/* Parses "key", "header:NAME" or "field:NAME". Dots in a field's name lead into nested objects.
 * "json:", "avro:" and "protobuf:" mean the same as "field:". */
MUST_USE bool identity_parse(const char *text, struct identity *out, struct errmsg *why);

/* The bytes of the record that hold its identity, or null. A JSON string has its quotes. The value
 * may have Confluent's framing, and is not validated beyond what leads to the field. If the
 * value lacks the field, order_id and orderId stand for each other, as in Protobuf's JSON, and the
 * wrappers of Avro's unions are skipped. */
struct str identity_locate(const struct identity *id, const struct record *r);
/* The JSON itself if it is a string or a number, or else the same for its first member, or null. */
struct str identity_locate_first(struct bytes json);
/* The identity in the form that is compared, or null. In JSON, 7, 7.0, "7" and "\u0037" are equal,
 * because an application may encode the record again. It points into the record or `scratch`. */
struct str identity_read(const struct identity *id, const struct record *r, struct buffer *scratch);
/* Appends a replacement for what identity_locate() has returned. It is made from `number`, and has
 * the same shape: a number, a UUID, binary or text. */
void identity_invent(const struct identity *id, struct str old, uint32_t number,
                     struct buffer *out);
/* Appends a JSON string with as many characters as `old`, whose first four are made from `number`.
 * If `old` is no string or is too short, it appends nothing and returns false. */
MUST_USE bool identity_overwrite(struct str old, uint32_t number, struct buffer *out);

/* Whether this is the record that cannot be parsed, or has its key or its value somewhere. */
bool identity_is_spoiled(const struct record *r);

#endif
