#include "broker/lab/feed_schema.h"

#include <strings.h>

#include "broker/client/import_calls.h"
#include "broker/client/router.h"
#include "broker/os/text_file.h"

#define HTTP_UNAVAILABLE 503

static bool choose_format(const char *path, enum schema_format *out)
{
    const char *dot = strrchr(path, '.'), *extension = dot != NULL ? dot + 1 : "";

    if (strcasecmp(extension, "avsc") == 0)
        extension = "avro";
    else if (strcasecmp(extension, "proto") == 0)
        extension = "protobuf";
    return schema_format_parse(str_from(extension), out);
}

bool feed_schema_read(struct feed_schema *s, const char *path, struct arena *arena,
                      struct errmsg *why)
{
    struct schema_source source = {0};
    struct errmsg cause;

    if (!choose_format(path, &source.format)) {
        errmsg_set(why, "--input-schema: the name %.200s does not end in .avsc, .proto or .json",
                   path);
        return false;
    }
    if (!text_file_read_utf8(arena, path, SCHEMA_TEXT_BYTES_MAX, &source.text, &cause)) {
        errmsg_set(why, "cannot read --input-schema %.450s", cause.text);
        return false;
    }
    s->text = source.text;
    if (schema_parse(&source, &s->parsed, &cause) == ERR_NONE)
        return true;
    s->parsed = NULL;
    errmsg_set(why, "--input-schema %.100s is no valid %s schema%s: %.300s", path,
               schema_format_name(source.format),
               source.format == SCHEMA_JSON ? " (an Avro schema's name must end in .avsc)" : "",
               cause.text);
    return false;
}

bool feed_schema_register(struct feed_schema *s, struct admin *a, const char *topic)
{
    struct registry_client client = registry_client_of_admin(a);
    struct admin_retry retry = admin_retry_begin(a);
    struct str escaped = registry_client_escape(a->arena, str_from(topic));
    struct registry_reply reply;
    struct buffer body;
    struct errmsg why = {"the response has no id"};
    int64_t id = 0;
    enum err e;

    buffer_init(&body, INT32_MAX);
    import_calls_begin_body(
        &(struct registry_schema){.format = schema_format_of(s->parsed), .text = s->text}, &body);
    buffer_add_char(&body, '}');

    struct registry_request q = {"POST",
                                 admin_printf(a, "/subjects/%.*s-value/versions", STR_ARG(escaped)),
                                 buffer_str(&body)};

    do
        e = registry_client_ask(&client, &q, a->arena, &reply, &why);
    while (reply.status == HTTP_UNAVAILABLE && admin_retry(&retry));
    buffer_deinit(&body);

    const struct json_node *number = e == ERR_NONE ? json_node_get(reply.json, "id") : NULL;

    if (number != NULL && json_node_int64(number, &id) && id > 0 && id <= INT32_MAX) {
        s->id = (int32_t)id;
        return true;
    }
    admin_fail(a, reply.status / 100 == 4 ? EXIT_USAGE : EXIT_UNREACHABLE,
               "cannot register --input-schema as %s-value: %s", topic, why.text);
    return false;
}
