#include "broker/lab/decoder.h"

#include <stdlib.h>

#include "broker/client/schema_finder.h"
#include "broker/os/clock.h"
#include "broker/schemas/schema_plain.h"

#define SCHEMA_BYTES_MAX ((size_t)16 << 20)

struct decoder {
    struct admin *admin;
    struct schema_finder *finder;
    struct buffer payload, key, value;
    bool has_failed; /* the registry is then not asked again, because each call may take long */
    struct errmsg why;
};

struct decoder *decoder_new(struct admin *a)
{
    struct decoder *d = xmalloc(sizeof *d);

    *d = (struct decoder){.admin = a, .finder = schema_finder_new(SCHEMA_BYTES_MAX)};
    buffer_init(&d->payload, DECODER_JSON_BYTES_MAX);
    buffer_init(&d->key, DECODER_JSON_BYTES_MAX);
    buffer_init(&d->value, DECODER_JSON_BYTES_MAX);
    return d;
}

void decoder_free(struct decoder *d)
{
    buffer_deinit(&d->value);
    buffer_deinit(&d->key);
    buffer_deinit(&d->payload);
    schema_finder_free(d->finder);
    free(d);
}

const struct schema *decoder_find(struct decoder *d, struct str topic, const struct record *r,
                                  bool is_key, struct schema_frame *frame)
{
    struct bytes data = is_key ? r->key : r->value, rest = r->headers, header = BYTES_NULL, value;
    struct str name;

    while (record_header_next(&rest, &name, &value))
        if (str_eq_lit(name, is_key ? SCHEMA_KEY_HEADER : SCHEMA_VALUE_HEADER))
            header = value;
    if (data.len < 0 || !schema_frame_read(header, data, frame))
        return NULL;

    struct registry_client client = registry_client_of_admin(d->admin);
    struct schema_wanted wanted = {topic, is_key, frame, clock_now_ms()};
    struct found_schema found;
    struct errmsg why;
    enum err e =
        schema_finder_find(d->finder, d->has_failed ? NULL : &client, &wanted, &found, &why);

    if (e == ERR_CLOSED || e == ERR_INVALID_REQUEST) {
        d->has_failed = true;
        d->why = why;
    }
    return e == ERR_NONE ? found.schema : NULL;
}

struct bytes decoder_read(struct decoder *d, struct str topic, const struct record *r, bool is_key)
{
    struct bytes raw = is_key ? r->key : r->value;
    struct buffer *json = is_key ? &d->key : &d->value;
    struct schema_frame frame;
    const struct schema *s = decoder_find(d, topic, r, is_key, &frame);
    struct errmsg why;

    if (s == NULL)
        return raw;
    if (schema_format_of(s) == SCHEMA_JSON)
        return frame.data;

    struct bytes payload = schema_frame_payload(&frame, &d->payload);

    if (payload.len < 0)
        return raw;
    buffer_truncate(json, 0);
    if (schema_plain_decode(s, payload, json, &why) != ERR_NONE || json->overflowed)
        return raw;
    return buffer_bytes(json);
}

bool decoder_was_served(struct decoder *d)
{
    if (d->has_failed)
        admin_fail(d->admin, EXIT_FINDING, "%s", d->why.text);
    return !d->has_failed;
}
