/* broker/schemas/avro_decode.c -- reads Avro's binary encoding, to validate it or to print JSON.
 *
 * Validation is the same walk without an output, and allocates nothing.
 */
#include <math.h>
#include <stdarg.h>
#include <stdio.h>

#include "broker/schemas/avro_logical.h"
#include "broker/schemas/avro_number.h"
#include "broker/schemas/avro_time.h"
#include "broker/schemas/avro_type.h"
#include "broker/schemas/schema_plain.h"

/* Nulls and empty records take no bytes, so six bytes can claim billions of them. The fields and
 * elements of a payload are therefore limited by its size. */
#define VALUES_BASE     512
#define VALUES_PER_BYTE 16

struct decoder {
    const uint8_t *at, *end;
    int64_t values_left;
    int depth;
    struct buffer *out; /* NULL when validating */
    bool is_readable, is_plain, has_decimals;
    enum err error;
    struct errmsg *why;
    struct avro_path path;
};

static bool read_value(struct decoder *d, const struct avro_type *t);

/* `fmt` continues the sentence "The field x ". Returns false. */
__attribute__((cold))
PRINTF(3, 4) static bool fail(struct decoder *d, enum err e, const char *fmt, ...)
{
    va_list args;

    d->error = e;
    va_start(args, fmt);
    (void)vsnprintf(d->why->text, sizeof d->why->text, fmt, args);
    va_end(args);
    return false;
}

static inline void emit(struct decoder *d, const char *text)
{
    if (d->out != NULL)
        buffer_add_text(d->out, text);
}

static inline void emit_key(struct decoder *d, struct str key)
{
    if (d->out != NULL) {
        buffer_add_json_string(d->out, key);
        buffer_add_char(d->out, ':');
    }
}

/* ---- primitives ---- */

static bool read_long_varint(struct decoder *d, size_t size_max, int64_t *out)
{
    size_t left = (size_t)(d->end - d->at), size = varint64_read(d->at, MIN(left, size_max), out);

    if (size == 0)
        return fail(d, ERR_MALFORMED, "%s",
                    left < size_max ? "is cut off by the end of the data"
                                    : "has a number that is too long for its type");
    d->at += size;
    return true;
}

static inline bool read_varint(struct decoder *d, size_t size_max, int64_t *out)
{
    if (d->at == d->end || *d->at >= 0x80)
        return read_long_varint(d, size_max, out);
    *out = (*d->at >> 1) ^ -(*d->at & 1);
    d->at++;
    return true;
}

static inline bool read_span(struct decoder *d, int64_t size, struct str *out)
{
    if (size < 0 || size > d->end - d->at)
        return fail(d, ERR_MALFORMED, "needs %lld bytes, and the data has %td left",
                    (long long)size, d->end - d->at);
    *out = (struct str){(const char *)d->at, (int32_t)size};
    d->at += size;
    return true;
}

static inline bool read_bytes(struct decoder *d, struct str *out)
{
    int64_t size = 0;

    return read_varint(d, VARINT64_MAX, &size) && read_span(d, size, out);
}

static bool read_string(struct decoder *d)
{
    struct str text = STR_EMPTY;

    if (!read_bytes(d, &text))
        return false;
    if (!utf8_is_valid(text))
        return fail(d, ERR_MALFORMED, "is not valid UTF-8");
    if (d->out != NULL)
        buffer_add_json_string(d->out, text);
    return true;
}

/* In JSON, each byte is the character with its number. Only printable ASCII is left unescaped. */
static void emit_bytes(struct decoder *d, struct str bytes)
{
    static const char hex[] = "0123456789ABCDEF";

    if (d->out == NULL)
        return;
    buffer_add_char(d->out, '"');
    for (int32_t i = 0; i < bytes.len && !d->out->overflowed; i++) {
        uint8_t c = (uint8_t)bytes.ptr[i];

        if (c == '"' || c == '\\')
            buffer_add(d->out, (char[]){'\\', (char)c}, 2);
        else if (c >= 0x20 && c < 0x7f)
            buffer_add_char(d->out, (char)c);
        else
            buffer_add(d->out, (char[]){'\\', 'u', '0', '0', hex[c >> 4], hex[c & 15]}, 6);
    }
    buffer_add_char(d->out, '"');
}

static void emit_binary(struct decoder *d, const struct avro_type *t, struct str bytes)
{
    if (!d->is_readable || (t->logical.len <= 0 && !t->is_called_decimal)) {
        emit_bytes(d, bytes);
        return;
    }
    d->has_decimals |= t->precision > 0;
    if (avro_logical_print(t, bytes, d->out))
        return;

    bool is_wrapped = avro_logical_needs_wrapper(t, bytes);

    emit(d, is_wrapped ? "{\"raw\":" : "");
    emit_bytes(d, bytes);
    emit(d, is_wrapped ? "}" : "");
}

static bool read_binary(struct decoder *d, const struct avro_type *t)
{
    struct str bytes = STR_EMPTY;

    if (!(t->kind == AVRO_FIXED ? read_span(d, t->count, &bytes) : read_bytes(d, &bytes)))
        return false;
    if (d->out != NULL)
        emit_binary(d, t, bytes);
    return true;
}

static bool read_boolean(struct decoder *d)
{
    struct str byte = STR_EMPTY;

    if (!read_span(d, 1, &byte))
        return false;
    if ((uint8_t)byte.ptr[0] > 1)
        return fail(d, ERR_MALFORMED, "is a boolean, but has the byte %d", (uint8_t)byte.ptr[0]);
    emit(d, byte.ptr[0] == 1 ? "true" : "false");
    return true;
}

static void emit_integer(struct decoder *d, const struct avro_type *t, int64_t value)
{
    const struct avro_time *time = d->is_readable ? avro_time_of(t->logical) : NULL;

    if (time == NULL || !avro_time_print(time, value, d->out))
        buffer_printf(d->out, "%lld", (long long)value);
}

static inline bool read_integer(struct decoder *d, const struct avro_type *t)
{
    bool is_int = t->kind == AVRO_INT;
    int64_t value = 0;

    if (!read_varint(d, is_int ? VARINT32_MAX : VARINT64_MAX, &value))
        return false;
    if (is_int && value != (int32_t)value)
        return fail(d, ERR_MALFORMED, "is an int, but has the value %lld", (long long)value);
    if (d->out != NULL)
        emit_integer(d, t, value);
    return true;
}

/* As in Java, NaN and the infinities are strings. */
static void emit_real(struct buffer *out, struct str bytes)
{
    char text[AVRO_NUMBER_SIZE];
    float narrow = 0;
    double value = 0;
    bool is_float = bytes.len == sizeof narrow;

    if (is_float) {
        memcpy(&narrow, bytes.ptr, sizeof narrow);
        value = narrow;
    } else {
        memcpy(&value, bytes.ptr, sizeof value);
    }
    avro_number_format(value, is_float, text);
    if (isfinite(value))
        buffer_add_text(out, text);
    else
        buffer_add_json_string(out, str_from(text));
}

static inline bool read_real(struct decoder *d, int64_t size)
{
    struct str bytes = STR_EMPTY;

    if (!read_span(d, size, &bytes))
        return false;
    if (d->out != NULL)
        emit_real(d->out, bytes);
    return true;
}

/* ---- other types ---- */

static inline bool read_position(struct decoder *d, const struct avro_type *t, int64_t *out)
{
    if (!read_varint(d, VARINT32_MAX, out))
        return false;
    if (*out < 0 || *out >= t->count)
        return fail(d, ERR_MALFORMED, "has the index %lld, but its %s has only %d %s",
                    (long long)*out, t->kind == AVRO_ENUM ? "enum" : "union", t->count,
                    t->kind == AVRO_ENUM ? "symbols" : "branches");
    return true;
}

static bool read_enum(struct decoder *d, const struct avro_type *t)
{
    int64_t position = 0;

    if (!read_position(d, t, &position))
        return false;
    if (d->out != NULL)
        buffer_add_json_string(d->out, t->symbols[position]);
    return true;
}

static bool read_union(struct decoder *d, const struct avro_type *t)
{
    int64_t position = 0;

    if (!read_position(d, t, &position))
        return false;

    const struct avro_type *branch = t->branches[position];

    if (d->out == NULL || d->is_plain || branch->kind == AVRO_NULL)
        return read_value(d, branch);
    emit(d, "{");
    emit_key(d, branch->full_name);
    if (!read_value(d, branch))
        return false;
    emit(d, "}");
    return true;
}

static inline bool spend(struct decoder *d, uint64_t values)
{
    if (values > (uint64_t)d->values_left)
        return fail(d, ERR_TOO_LARGE, "has more values than the limit of %d, plus %d for each byte",
                    VALUES_BASE, VALUES_PER_BYTE);
    d->values_left -= (int64_t)values;
    return true;
}

static inline bool check_output(struct decoder *d)
{
    return d->out == NULL || !d->out->overflowed ||
           fail(d, ERR_TOO_LARGE, "makes the JSON longer than %zu bytes", d->out->size_max);
}

static bool read_record(struct decoder *d, const struct avro_type *t)
{
    if (!spend(d, (uint64_t)t->count))
        return false;
    emit(d, "{");
    for (int32_t i = 0; i < t->count; i++) {
        if (i > 0)
            emit(d, ",");
        emit_key(d, t->fields[i].name);
        if (!read_value(d, t->fields[i].type) || !check_output(d)) {
            avro_path_add_field(&d->path, t->fields[i].name);
            return false;
        }
    }
    emit(d, "}");
    return true;
}

static bool read_element(struct decoder *d, const struct avro_type *t, int64_t index)
{
    struct str key = STR_NULL;

    if (index > 0)
        emit(d, ",");
    if (t->kind == AVRO_MAP) {
        if (!read_bytes(d, &key))
            return false;
        if (!utf8_is_valid(key))
            return fail(d, ERR_MALFORMED, "has a key that is not valid UTF-8");
        emit_key(d, key);
    }
    if (read_value(d, t->element) && check_output(d))
        return true;
    if (t->kind == AVRO_MAP)
        avro_path_add_key(&d->path, key);
    else
        avro_path_add_index(&d->path, index);
    return false;
}

/* If the count of a block is negative, the block's size in bytes follows it. */
static bool read_block(struct decoder *d, const struct avro_type *t, int64_t count, int64_t *index)
{
    uint64_t elements = count < 0 ? 0 - (uint64_t)count : (uint64_t)count;
    int64_t size = 0;

    if ((count < 0 && !read_varint(d, VARINT64_MAX, &size)) || !spend(d, elements))
        return false;

    const uint8_t *start = d->at;

    for (; elements > 0; elements--) {
        if (!read_element(d, t, (*index)++))
            return false;
    }
    if (count < 0 && size != d->at - start)
        return fail(d, ERR_MALFORMED, "has a block of %td bytes that claims to have %lld",
                    d->at - start, (long long)size);
    return true;
}

static bool read_blocks(struct decoder *d, const struct avro_type *t)
{
    int64_t count = 0, index = 0;

    emit(d, t->kind == AVRO_MAP ? "{" : "[");
    do {
        if (!read_varint(d, VARINT64_MAX, &count) || !read_block(d, t, count, &index))
            return false;
    } while (count != 0);
    emit(d, t->kind == AVRO_MAP ? "}" : "]");
    return true;
}

static bool read_nested(struct decoder *d, const struct avro_type *t)
{
    if (++d->depth > SCHEMA_DEPTH_MAX)
        return fail(d, ERR_TOO_LARGE, "is nested deeper than %d levels", SCHEMA_DEPTH_MAX);

    bool is_valid = t->kind == AVRO_RECORD ? read_record(d, t) : read_blocks(d, t);

    d->depth--;
    return is_valid;
}

static bool read_value(struct decoder *d, const struct avro_type *t)
{
    switch (t->kind) {
    case AVRO_NULL:
        emit(d, "null");
        return true;
    case AVRO_BOOLEAN:
        return read_boolean(d);
    case AVRO_INT:
    case AVRO_LONG:
        return read_integer(d, t);
    case AVRO_FLOAT:
    case AVRO_DOUBLE:
        return read_real(d, t->kind == AVRO_FLOAT ? 4 : 8);
    case AVRO_BYTES:
    case AVRO_FIXED:
        return read_binary(d, t);
    case AVRO_STRING:
        return read_string(d);
    case AVRO_ENUM:
        return read_enum(d, t);
    case AVRO_UNION:
        return read_union(d, t);
    default:
        return read_nested(d, t);
    }
}

static bool read_payload(struct decoder *d, const struct avro_type *root)
{
    /* If the whole schema is "bytes", Confluent's serializers write no length. */
    if (root->kind == AVRO_BYTES) {
        emit_binary(d, root, (struct str){(const char *)d->at, (int32_t)(d->end - d->at)});
        return check_output(d);
    }
    if (!read_value(d, root) || !check_output(d))
        return false;
    return d->at == d->end || fail(d, ERR_MALFORMED, "is followed by %td more %s", d->end - d->at,
                                   d->end - d->at == 1 ? "byte" : "bytes");
}

/* If `has_decimals` is NULL, logical types have the values of their underlying types. */
static enum err decode(const struct schema *s, struct bytes payload, struct buffer *out,
                       bool *has_decimals, bool is_plain, struct errmsg *why)
{
    if (payload.len <= 0)
        payload = (struct bytes){(const uint8_t *)"", 0};

    struct decoder d = {.at = payload.ptr,
                        .end = payload.ptr + payload.len,
                        .values_left = VALUES_BASE + (int64_t)VALUES_PER_BYTE * payload.len,
                        .out = out,
                        .is_readable = has_decimals != NULL,
                        .is_plain = is_plain,
                        .why = why};

    if (!read_payload(&d, avro_schema_of(s)->root))
        avro_path_explain(&d.path, why);
    if (has_decimals != NULL)
        *has_decimals = d.has_decimals;
    return d.error;
}

enum err avro_decode(const struct schema *s, struct bytes payload, struct buffer *out,
                     struct errmsg *why)
{
    return decode(s, payload, out, NULL, false, why);
}

enum err schema_plain_avro(const struct schema *s, struct bytes payload, struct buffer *out,
                           struct errmsg *why)
{
    bool has_decimals = false;

    return decode(s, payload, out, &has_decimals, true, why);
}

enum err avro_readable_decode(const struct schema *s, struct bytes payload, struct buffer *out,
                              bool *has_decimals, struct errmsg *why)
{
    bool found = false;
    enum err e = s->format == SCHEMA_AVRO ? decode(s, payload, out, &found, false, why)
                                          : schema_decode(s, payload, out, why);

    if (has_decimals != NULL)
        *has_decimals = found;
    return e;
}

enum err avro_validate(const struct schema *s, struct bytes payload, struct errmsg *why)
{
    return avro_decode(s, payload, NULL, why);
}

/* If the schema is a union, the payload's branch gives the name. */
bool avro_record_name(const struct schema *s, struct bytes payload, struct buffer *out)
{
    const struct avro_type *t = avro_schema_of(s)->root;
    int32_t position = 0;

    if (t->kind == AVRO_UNION) {
        if (payload.len <= 0 || varint32_read(payload.ptr, (size_t)payload.len, &position) == 0 ||
            position < 0 || position >= t->count)
            return false;
        t = t->branches[position];
    }
    if (avro_is_named(t))
        buffer_add_str(out, t->full_name);
    return avro_is_named(t);
}
