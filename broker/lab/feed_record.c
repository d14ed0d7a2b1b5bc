#include "broker/lab/feed_record.h"

#include "broker/schemas/avro_readable.h"
#include "broker/schemas/schema_plain.h"
#include "broker/text/words.h"

#define KEYS            16
#define CODED_BYTES_MAX ((size_t)16 << 20)

static struct bytes bytes_of(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

void feed_record_init(struct feed_record *f, struct identity identity)
{
    *f = (struct feed_record){.identity = identity, .topic_count = 1};
    buffer_init(&f->text, INT32_MAX);
    buffer_init(&f->json, CODED_BYTES_MAX);
    buffer_init(&f->encoded, CODED_BYTES_MAX);
}

void feed_record_deinit(struct feed_record *f)
{
    buffer_deinit(&f->encoded);
    buffer_deinit(&f->json);
    buffer_deinit(&f->text);
}

static void begin(struct feed_record *f, int64_t number)
{
    buffer_truncate(&f->text, 0);
    (void)snprintf(f->number, sizeof f->number, "%lld", (long long)number);
    f->headers[0] =
        (struct record_header){str_from(f->identity.name), bytes_of(str_from(f->number))};
    f->record = (struct outgoing_record){
        .key = f->identity.kind == IDENTITY_KEY ? f->headers[0].value : BYTES_NULL,
        .headers = f->headers,
        .header_count = f->identity.kind == IDENTITY_HEADER,
        .timestamp = RECORD_NO_TIMESTAMP};
}

void feed_record_make(struct feed_record *f, int64_t number)
{
    const char *path = f->identity.kind == IDENTITY_JSON ? f->identity.name : "id";
    struct str rest = str_from(path), first = {path, (int32_t)strcspn(path, ".")}, name;
    const char *quote = (f->shape & FEED_QUOTED) != 0 ? "\"" : "";
    int depth = 0;

    begin(f, number);
    (void)snprintf(f->key, sizeof f->key, "key-%d",
                   (int)(((number - 1) / f->topic_count + 1) % KEYS));
    for (; words_split(&rest, '.', &name); depth++) {
        buffer_add_char(&f->text, '{');
        buffer_add_json_string(&f->text, name);
        buffer_add_char(&f->text, ':');
    }
    buffer_printf(&f->text, "%s%s%s", quote, f->number, quote);
    while (--depth > 0)
        buffer_add_char(&f->text, '}');
    if (!str_eq_lit(first, "id") && (f->shape & FEED_NO_ID) == 0)
        buffer_printf(&f->text, ",\"id\":%s", f->number);
    if (!str_eq_lit(first, "key") && (f->shape & FEED_NO_KEY) == 0)
        buffer_printf(&f->text, ",\"key\":\"%s\"", f->key);
    if (!str_eq_lit(first, "amount") && (f->shape & FEED_NO_AMOUNT) == 0)
        buffer_printf(&f->text, ",\"amount\":%d", (int)(number * 37 % 100) + 1);
    buffer_add_char(&f->text, '}');
    f->record.value = buffer_bytes(&f->text);
    if (f->identity.kind != IDENTITY_KEY)
        f->record.key = bytes_of(str_from(f->key));
}

bool feed_record_parse(struct feed_record *f, struct str line, int64_t number)
{
    struct str rest = line, key;

    begin(f, number);
    if (words_split(&rest, '\t', &key) && key.len < line.len) {
        f->record.key = bytes_of(key);
        line = rest;
    }
    f->record.value = bytes_of(line);
    return f->identity.kind != IDENTITY_JSON ||
           !str_is_null(
               identity_read(&f->identity, &(struct record){.value = f->record.value}, &f->text));
}

bool feed_record_encode(struct feed_record *f, const struct schema *s, int32_t id,
                        struct errmsg *why)
{
    struct str json = {(const char *)f->record.value.ptr, f->record.value.len};

    buffer_truncate(&f->encoded, 0);
    schema_frame_write(id, &f->encoded);
    if (avro_readable_encode(s, STR_EMPTY, json, &(struct avro_input){0}, &f->encoded, why) !=
        ERR_NONE)
        return false;
    if (f->encoded.overflowed)
        errmsg_set(why, "The record is longer than %zu bytes.", CODED_BYTES_MAX);
    f->record.value = buffer_bytes(&f->encoded);
    return !f->encoded.overflowed;
}

/* ---- imitation ---- */

static bool copy(struct feed_record *f, const struct record *r)
{
    struct bytes rest = r->headers;

    if (r->header_count > FEED_HEADERS_MAX)
        return false;
    f->record = (struct outgoing_record){r->key, r->value, f->headers, r->header_count,
                                         .timestamp = RECORD_NO_TIMESTAMP};
    for (int32_t i = 0; i < r->header_count; i++)
        CHECK(record_header_next(&rest, &f->headers[i].key, &f->headers[i].value));
    return true;
}

/* Writes `whole` to `f->text`, with a new identity in place of `old`. */
static void replace(struct feed_record *f, const struct identity *id, struct bytes whole,
                    struct str old, uint32_t number, bool keeps_size)
{
    size_t before = (size_t)(old.ptr - (const char *)whole.ptr);

    buffer_truncate(&f->text, 0);
    buffer_add(&f->text, whole.ptr, before);
    if (!keeps_size || !identity_overwrite(old, number, &f->text))
        identity_invent(id, old, number, &f->text);
    buffer_add(&f->text, old.ptr + old.len, (size_t)(whole.len - old.len) - before);
}

bool feed_record_imitate(struct feed_record *f, const struct record *r, uint32_t number)
{
    struct str old = identity_locate(&f->identity, r);
    struct bytes *holder = f->identity.kind == IDENTITY_KEY ? &f->record.key : &f->record.value;

    if (str_is_null(old) || !copy(f, r))
        return false;
    for (int32_t i = 0; i < r->header_count; i++)
        if (f->identity.kind == IDENTITY_HEADER && str_eq_lit(f->headers[i].key, f->identity.name))
            holder = &f->headers[i].value;
    replace(f, &f->identity, *holder, old, number, false);
    *holder = buffer_bytes(&f->text);
    return true;
}

/* Appends the encoding of `f->json`, with a new identity, to `f->encoded`. */
static bool encode_anew(struct feed_record *f, const struct schema *s, struct str message,
                        uint32_t number)
{
    struct identity field = {IDENTITY_JSON, f->identity.name};
    struct bytes json = buffer_bytes(&f->json);
    struct str old = f->identity.kind == IDENTITY_KEY
                         ? identity_locate_first(json)
                         : identity_locate(&field, &(struct record){.value = json});
    size_t start = f->encoded.size;
    struct errmsg why;

    /* Avro's `fixed` and Protobuf's base64 take no suffix. */
    for (int keeps_size = 0; keeps_size < 2 && !str_is_null(old); keeps_size++) {
        replace(f, &field, json, old, number, keeps_size == 1);
        if (avro_readable_encode(s, message, buffer_str(&f->text), &(struct avro_input){0},
                                 &f->encoded, &why) == ERR_NONE &&
            !f->encoded.overflowed)
            return true;
        buffer_truncate(&f->encoded, start);
    }
    return false;
}

/* A Protobuf payload starts with a count, and with that many indexes of its message. */
static struct bytes skip_indexes(struct bytes payload)
{
    int32_t count = 0, index;
    size_t size = (size_t)payload.len, at = varint32_read(payload.ptr, size, &count);

    for (int32_t i = 0; i < count && at < size; i++)
        at += varint32_read(payload.ptr + at, size - at, &index);
    return (struct bytes){payload.ptr + at, (int32_t)(size - at)};
}

bool feed_record_imitate_framed(struct feed_record *f, const struct record *r,
                                const struct schema *s, const struct schema_frame *frame,
                                uint32_t number)
{
    struct bytes *holder = f->identity.kind == IDENTITY_KEY ? &f->record.key : &f->record.value;
    struct buffer joined, message;
    struct errmsg why;
    bool is_done = false;

    if (!copy(f, r))
        return false;
    buffer_init(&joined, CODED_BYTES_MAX);
    buffer_init(&message, SCHEMA_TEXT_BYTES_MAX);
    buffer_truncate(&f->encoded, 0);
    buffer_add(&f->encoded, holder->ptr, (size_t)(holder->len - frame->data.len));

    struct bytes payload = schema_frame_payload(frame, &joined);
    bool is_protobuf = schema_format_of(s) == SCHEMA_PROTOBUF;
    bool is_named = payload.len >= 0 && (!is_protobuf || schema_record_name(s, payload, &message));

    /* If a value fits several branches of a union, only the form with wrappers encodes. */
    for (int is_wrapped = 0; is_wrapped < 2 && is_named && !is_done; is_wrapped++) {
        buffer_truncate(&f->json, 0);

        enum err e = is_wrapped == 1 ? avro_readable_decode(s, payload, &f->json, NULL, &why)
                                     : schema_plain_decode(s, payload, &f->json, &why);

        is_done =
            e == ERR_NONE && !f->json.overflowed && encode_anew(f, s, buffer_str(&message), number);
    }
    *holder = buffer_bytes(&f->encoded);
    if (is_done && is_protobuf && frame->indexes.len > 0) /* the header has them */
        *holder = skip_indexes(*holder);
    buffer_deinit(&message);
    buffer_deinit(&joined);
    return is_done;
}

void feed_record_spoil(struct feed_record *f)
{
    begin(f, 0);
    f->record.key = f->headers[0].value = bytes_of(STR_LIT(IDENTITY_SPOILED));
    /* UTF-8 never has these bytes, and they are no byte order mark, so no parser guesses UTF-16. */
    f->record.value = bytes_of(STR_LIT("\xff\xff" IDENTITY_SPOILED "\xff"));
}
