/* broker/schemas/schema_frame.h -- how a record names its schema, in Confluent's wire format.
 *
 * The frame is the byte 0 and a four-byte id, or the byte 1 and a GUID. It stands at the start of
 * the key or value, or in a header, which wins. For Protobuf, the indexes of the message type
 * follow the frame at either place.
 *
 * Thread: any; no state.
 */
#ifndef FLUXMQ_BROKER_SCHEMA_FRAME_H
#define FLUXMQ_BROKER_SCHEMA_FRAME_H

#include "protocol/base/buffer.h"

#define SCHEMA_KEY_HEADER   "__key_schema_id"
#define SCHEMA_VALUE_HEADER "__value_schema_id"
#define SCHEMA_FRAME_BYTES  5 /* with an id */

struct schema_frame {
    int32_t id; /* -1 if the frame has a GUID */
    struct uuid guid;
    struct bytes indexes; /* what follows the frame in a header */
    struct bytes data;    /* the key or value, without a frame */
};

/* `header` is the value of the last header of that name, or null. Returns false if there is no
 * frame. */
MUST_USE bool schema_frame_read(struct bytes header, struct bytes data, struct schema_frame *out);
/* The payload for schema.h. It lies in `scratch` if the header has indexes, and is null if it does
 * not fit there. */
struct bytes schema_frame_payload(const struct schema_frame *f, struct buffer *scratch);
void schema_frame_write(int32_t id, struct buffer *out);

/* A GUID's text has 36 characters, as in 123e4567-e89b-12d3-a456-426614174000. */
#define SCHEMA_GUID_TEXT_SIZE 37
void schema_guid_format(const struct uuid *guid, char out[SCHEMA_GUID_TEXT_SIZE]);
MUST_USE bool schema_guid_parse(struct str text, struct uuid *out);

#endif
