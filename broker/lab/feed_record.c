#include "broker/lab/feed_record.h"

#include "broker/text/words.h"

#define KEYS 16

static struct bytes bytes_of(struct str s)
{
    return (struct bytes){(const uint8_t *)s.ptr, s.len};
}

void feed_record_init(struct feed_record *f, struct identity identity)
{
    *f = (struct feed_record){.identity = identity};
    buffer_init(&f->text, INT32_MAX);
}

void feed_record_deinit(struct feed_record *f)
{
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
    int depth = 0;

    begin(f, number);
    (void)snprintf(f->key, sizeof f->key, "key-%d", (int)(number % KEYS));
    for (; words_split(&rest, '.', &name); depth++) {
        buffer_add_char(&f->text, '{');
        buffer_add_json_string(&f->text, name);
        buffer_add_char(&f->text, ':');
    }
    buffer_add_text(&f->text, f->number);
    while (--depth > 0)
        buffer_add_char(&f->text, '}');
    if (!str_eq_lit(first, "id"))
        buffer_printf(&f->text, ",\"id\":%s", f->number);
    if (!str_eq_lit(first, "key"))
        buffer_printf(&f->text, ",\"key\":\"%s\"", f->key);
    if (!str_eq_lit(first, "amount"))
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

bool feed_record_imitate(struct feed_record *f, const struct record *r, uint32_t number)
{
    struct str old = identity_locate(&f->identity, r);
    struct bytes rest = r->headers,
                 *holder = f->identity.kind == IDENTITY_KEY ? &f->record.key : &f->record.value;

    if (str_is_null(old) || r->header_count > FEED_HEADERS_MAX)
        return false;
    begin(f, number);
    f->record.key = r->key;
    f->record.value = r->value;
    f->record.header_count = r->header_count;
    for (int32_t i = 0; i < r->header_count; i++) {
        CHECK(record_header_next(&rest, &f->headers[i].key, &f->headers[i].value));
        if (f->identity.kind == IDENTITY_HEADER && str_eq_lit(f->headers[i].key, f->identity.name))
            holder = &f->headers[i].value;
    }

    size_t before = (size_t)(old.ptr - (const char *)holder->ptr);

    buffer_add(&f->text, holder->ptr, before);
    identity_invent(&f->identity, old, number, &f->text);
    buffer_add(&f->text, old.ptr + old.len, (size_t)(holder->len - old.len) - before);
    *holder = buffer_bytes(&f->text);
    return true;
}

void feed_record_spoil(struct feed_record *f)
{
    begin(f, 0);
    f->record.key = f->headers[0].value = bytes_of(STR_LIT(IDENTITY_SPOILED));
    /* UTF-8 never has these bytes, and they are no byte order mark, so no parser guesses UTF-16. */
    f->record.value = bytes_of(STR_LIT("\xff\xff" IDENTITY_SPOILED "\xff"));
}
