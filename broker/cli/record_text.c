#include "broker/cli/record_text.h"

#include <ctype.h>
#include <stdlib.h>

#include "broker/cli/output.h"
#include "broker/text/rows.h"
#include "broker/text/units.h"
#include "broker/text/words.h"
#include "protocol/base/base64.h"

static struct str as_text(struct bytes b)
{
    return (struct str){(const char *)b.ptr, b.len};
}

/* ---- reading JSON ---- */

static bool read_bytes(const json_t *object, const char *name, struct arena *arena,
                       struct bytes *out, struct errmsg *why)
{
    const json_t *value = json_object_get(object, name);
    const json_t *encoding =
        json_object_get(object, name[0] == 'k' ? "key_encoding" : "value_encoding");
    struct str text = row_text(object, name);

    *out = BYTES_NULL;
    if (value == NULL || json_is_null(value))
        return true;
    if (str_is_null(text)) {
        errmsg_set(why, "\"%s\" must be a string or null", name);
        return false;
    }
    if (encoding != NULL &&
        (!json_is_string(encoding) || strcmp(json_string_value(encoding), "base64") != 0 ||
         text.len % 4 != 0 || !base64_decode(arena, text, out))) {
        errmsg_set(why, "\"%s_encoding\" must be \"base64\", and \"%s\" must then be base64", name,
                   name);
        return false;
    }
    if (encoding != NULL)
        return true;

    uint8_t *copy = arena_alloc(arena, (size_t)text.len + 1);

    if (copy == NULL) {
        errmsg_set(why, "\"%s\" is too large", name);
        return false;
    }
    *out = (struct bytes){copy, text.len};
    memcpy(copy, text.ptr, (size_t)text.len);
    return true;
}

/* A mistyped "value" must not become a tombstone, so unknown members are refused. */
static bool has_only(json_t *object, const char *members, struct errmsg *why)
{
    if (!json_is_object(object) || json_object_get(object, "value") == NULL) {
        errmsg_set(why,
                   "expected an object with \"value\", such as {\"key\":\"a\",\"value\":\"b\"}");
        return false;
    }
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        struct nearest nearest = {.typed = str_from(json_object_iter_key(at))};

        nearest_offer_words(&nearest, members);
        if (!nearest.found || !str_eq(nearest.best, nearest.typed)) {
            errmsg_set(why, "a record has no member \"%.100s\"%s", nearest.typed.ptr,
                       nearest_hint(&nearest));
            return false;
        }
    }
    return true;
}

static bool read_headers(json_t *list, struct arena *arena, struct outgoing_record *out,
                         struct errmsg *why)
{
    size_t count = json_array_size(list);

    if (count <= RECORD_TEXT_HEADERS_MAX)
        out->headers = arena_array(arena, count + 1, sizeof *out->headers);
    if ((list != NULL && !json_is_array(list)) || out->headers == NULL) {
        errmsg_set(why, "\"headers\" must be an array of at most %d objects",
                   RECORD_TEXT_HEADERS_MAX);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        json_t *header = json_array_get(list, i);
        struct bytes key;

        if (!has_only(header, "key key_encoding value value_encoding", why) ||
            !read_bytes(header, "key", arena, &key, why) ||
            !read_bytes(header, "value", arena, &out->headers[i].value, why))
            return false;
        if (key.len < 0) {
            errmsg_set(why, "a header needs a \"key\"");
            return false;
        }
        out->headers[out->header_count++].key = as_text(key);
    }
    return true;
}

bool record_text_read_json(struct str line, struct arena *arena, struct outgoing_record *out,
                           struct errmsg *why)
{
    json_error_t syntax;
    json_t *object = json_loadb(line.len > 0 ? line.ptr : "", (size_t)line.len,
                                JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, &syntax);
    const json_t *timestamp = json_object_get(object, "timestamp");
    const json_t *partition = json_object_get(object, "partition");
    json_int_t index = json_is_integer(partition) ? json_integer_value(partition) : -1;

    *out = (struct outgoing_record){
        .partition = index >= 0 && index <= INT32_MAX ? (int32_t)index : -1,
        .timestamp = json_is_integer(timestamp) ? json_integer_value(timestamp) : -1};
    if (object == NULL) {
        errmsg_set(why, "not valid JSON at column %d: %s", syntax.column, syntax.text);
        return false;
    }

    bool ok = has_only(object,
                       "topic partition offset timestamp key key_encoding value value_encoding "
                       "headers",
                       why) &&
              read_bytes(object, "key", arena, &out->key, why) &&
              read_bytes(object, "value", arena, &out->value, why) &&
              read_headers(json_object_get(object, "headers"), arena, out, why);

    if (ok && timestamp != NULL && (!json_is_integer(timestamp) || out->timestamp < -1)) {
        errmsg_set(why, "\"timestamp\" must be milliseconds since 1970");
        ok = false;
    }
    json_decref(object);
    return ok;
}

/* ---- writing JSON ---- */

static void set_bytes(json_t *object, const char *name, struct str bytes)
{
    json_t *text =
        bytes.len <= 0 ? json_of_text(bytes) : json_stringn(bytes.ptr, (size_t)bytes.len);

    if (text != NULL) {
        json_object_set_new(object, name, text);
        return;
    }

    char *encoded = xmalloc(BASE64_TEXT_SIZE(bytes.len));

    (void)base64_write((struct bytes){(const uint8_t *)bytes.ptr, bytes.len}, encoded);
    json_object_set_new(object, name, json_string(encoded));
    json_object_set_new(object, name[0] == 'k' ? "key_encoding" : "value_encoding",
                        json_string("base64"));
    free(encoded);
}

json_t *record_text_json(struct str topic, int32_t partition, const struct record *r)
{
    json_t *object =
        json_pack("{so si sI sI}", "topic", json_of_text(topic), "partition", partition, "offset",
                  (json_int_t)r->offset, "timestamp", (json_int_t)r->timestamp);
    json_t *headers = json_array();
    struct bytes rest = r->headers, value;
    struct str key;

    set_bytes(object, "key", as_text(r->key));
    set_bytes(object, "value", as_text(r->value));
    while (record_header_next(&rest, &key, &value)) {
        json_t *header = rows_add(headers, "{}");

        set_bytes(header, "key", key);
        set_bytes(header, "value", as_text(value));
    }
    json_object_set_new(object, "headers", headers);
    return object;
}

void record_text_write_json(FILE *out, struct str topic, int32_t partition, const struct record *r)
{
    json_t *object = record_text_json(topic, partition, r);

    cli_write_json(out, object, false);
    json_decref(object);
}

/* ---- formats ---- */

const char *record_text_separator_note(const char *separator)
{
    const char *at = strchr(separator, '\\');

    if (at == NULL || !isalnum((unsigned char)at[1]))
        return NULL;
    return "the backslash in the key separator is an ordinary character; for a control character, "
           "use the shell's quoting, as in $'\\037'";
}

/* Returns the byte of the \xNN at `at`, or -1 if there is none. */
static int hex_escape_at(const char *at)
{
    if (at[0] != '\\' || at[1] != 'x' || !isxdigit((unsigned char)at[2]) ||
        !isxdigit((unsigned char)at[3]))
        return -1;
    return (int)strtol((const char[]){at[2], at[3], '\0'}, NULL, 16);
}

bool record_text_check_format(const char *format, struct errmsg *why)
{
    for (const char *at = format; (at = strpbrk(at, "%\\")) != NULL; at += 2) {
        if (at[1] != '\0' && strchr(*at == '%' ? "tpoTdkvsh%" : "nrt\\", at[1]) != NULL)
            continue;
        if (hex_escape_at(at) >= 0)
            continue;
        errmsg_set(why, "found \"%.2s\", expected one of %s", at,
                   *at == '%' ? "%t %p %o %T %d %k %v %h %%" : "\\n \\r \\t \\\\ \\xNN");
        return false;
    }
    return true;
}

/* Kafka's console consumer also prints "null". */
static void write_field(FILE *out, bool escapes, struct str text)
{
    if (str_is_null(text))
        fputs("null", out);
    else if (escapes)
        cli_write_text(out, text);
    else if (text.len > 0)
        fwrite(text.ptr, 1, (size_t)text.len, out);
}

static void write_headers(FILE *out, bool escapes, struct bytes rest)
{
    struct bytes value;
    struct str key;

    for (int i = 0; record_header_next(&rest, &key, &value); i++) {
        fputs(i > 0 ? "," : "", out);
        write_field(out, escapes, key);
        fputc('=', out);
        write_field(out, escapes, as_text(value));
    }
}

void record_text_write(FILE *out, const char *format, bool escapes, struct str topic,
                       int32_t partition, const struct record *r)
{
    char text[UNITS_TEXT_SIZE];

    for (const char *at = format; *at != '\0'; at++) {
        int byte = hex_escape_at(at);

        if (byte >= 0) {
            fputc(byte, out);
            at += 3;
            continue;
        }
        if (*at == '\\') {
            at++;
            fputc(*at == 'n' ? '\n' : *at == 'r' ? '\r' : *at == 't' ? '\t' : '\\', out);
            continue;
        }
        if (*at != '%') {
            fputc(*at, out);
            continue;
        }
        switch (*++at) {
        case 't':
            write_field(out, escapes, topic);
            break;
        case 'p':
            fprintf(out, "%d", partition);
            break;
        case 'o':
            fprintf(out, "%lld", (long long)r->offset);
            break;
        case 'T':
            fputs(units_format_time(r->timestamp, text), out);
            break;
        case 'd':
            fprintf(out, "%lld", (long long)r->timestamp);
            break;
        case 'k':
            write_field(out, escapes, as_text(r->key));
            break;
        case 'h':
            write_headers(out, escapes, r->headers);
            break;
        case '%':
            fputc('%', out);
            break;
        default:
            write_field(out, escapes, as_text(r->value));
        }
    }
}
