#include "broker/schemas/schema_plain.h"

enum err schema_plain_decode(const struct schema *s, struct bytes payload, struct buffer *out,
                             struct errmsg *why)
{
    if (schema_format_of(s) == SCHEMA_AVRO)
        return schema_plain_avro(s, payload, out, why);
    if (schema_format_of(s) == SCHEMA_PROTOBUF)
        return schema_plain_protobuf(s, payload, out, why);
    return schema_decode(s, payload, out, why);
}
