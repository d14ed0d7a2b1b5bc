/* tests/fuzz/protobuf_record_fuzz.c -- any bytes as a Protobuf record with its message indexes, and
 * as the JSON of one.
 *
 * The JSON of a valid record must encode to a record, and from then on the JSON must not change.
 */
#include "broker/schemas/schema.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char IMPORT[] =
    "message Old { required int32 id = 1; repeated E es = 2; map<bool, E> by = 3;"
    "  repeated group G = 4 { optional Old old = 1; } optional float f = 5; extensions 9 to 20; }"
    "extend Old { repeated sint64 more = 9; } enum E { A = 1; B = -1; }";
static const char TEXT[] =
    "syntax = 'proto3'; import 'i'; import 'google/protobuf/any.proto';"
    "import 'google/protobuf/struct.proto'; import 'google/protobuf/wrappers.proto';"
    "import 'google/protobuf/timestamp.proto'; import 'google/protobuf/duration.proto';"
    "import 'google/protobuf/field_mask.proto';"
    "message M { M m = 1; Old old = 2; string a_text = 3; optional bytes b = 4;"
    "  repeated double ds = 5; map<sint32, M> ms = 6; oneof o { uint64 u = 7; N n = 8; }"
    "  google.protobuf.Any any = 9; google.protobuf.Value v = 10; google.protobuf.Timestamp t = 11;"
    "  google.protobuf.Duration d = 12; google.protobuf.FieldMask k = 13;"
    "  repeated google.protobuf.BoolValue w = 14; message N { sfixed32 x = 1; } }";

/* Returns false if `json` is not that of a record. */
static bool encode_and_decode(const struct schema *s, struct str name, struct str json,
                              struct buffer *out)
{
    struct buffer record;
    struct errmsg why;

    buffer_init(&record, 1 << 24);

    enum err e = schema_encode(s, name, json, &record, &why);

    if (e == ERR_NONE)
        CHECK(schema_decode(s, buffer_bytes(&record), out, &why) != ERR_MALFORMED);
    buffer_deinit(&record);
    return e != ERR_MALFORMED;
}

static const struct schema *the_schema(void)
{
    static struct schema *s;
    const struct schema_import import = {STR_LIT("i"), str_from(IMPORT)};
    const struct schema_source source = {SCHEMA_PROTOBUF, str_from(TEXT), &import, 1};
    struct errmsg why;

    CHECK(s != NULL || schema_parse(&source, &s, &why) == ERR_NONE);
    return s;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct schema *s = the_schema();
    const struct bytes payload = {data, (int32_t)size};
    struct buffer name, json[3];
    struct errmsg why;

    buffer_init(&name, 100);
    for (int i = 0; i < 3; i++)
        buffer_init(&json[i], 1 << 24);
    if (schema_validate(s, payload, &why) != ERR_NONE) {
        (void)encode_and_decode(s, STR_EMPTY, (struct str){(const char *)data, payload.len},
                                &json[0]);
    } else if (schema_decode(s, payload, &json[0], &why) == ERR_NONE) {
        CHECK(schema_record_name(s, payload, &name));
        for (int i = 1; i < 3 && json[i - 1].size > 0; i++)
            CHECK(encode_and_decode(s, buffer_str(&name), buffer_str(&json[i - 1]), &json[i]));
        CHECK(json[2].size == 0 || str_eq(buffer_str(&json[1]), buffer_str(&json[2])));
    }
    for (int i = 0; i < 3; i++)
        buffer_deinit(&json[i]);
    buffer_deinit(&name);
    return 0;
}
