#include "broker/commands/schema_call.h"

#include <stdarg.h>

#include "broker/client/router.h"
#include "broker/text/words.h"

static bool is_unavailable(int status)
{
    return status == 503;
}

static enum err call_patiently(void *ctx, const struct registry_request *q, struct arena *arena,
                               struct registry_reply *out, struct errmsg *why)
{
    struct registry_client once = registry_client_of_admin(ctx);
    struct admin_retry retry = admin_retry_begin(ctx);
    enum err e;

    do
        e = once.call(ctx, q, arena, out, why);
    while (e == ERR_NONE && is_unavailable(out->status) && admin_retry(&retry));
    return e;
}

struct registry_client schema_call_client(struct admin *a)
{
    return (struct registry_client){call_patiently, a};
}

bool schema_call_was_unavailable(const struct admin *a)
{
    return a->failure == EXIT_UNREACHABLE || a->error_code == ERR_REQUEST_TIMED_OUT;
}

bool schema_call_fail(struct admin *a, enum err e, const struct errmsg *why, const char *deed)
{
    if (e == ERR_CLOSED) /* the admin client has recorded it */
        admin_fail(a, a->failure, "%s", why->text);
    else
        admin_fail(a, EXIT_FINDING, "cannot %s: %s", deed, why->text);
    return false;
}

bool schema_call(struct admin *a, struct registry_request q, struct registry_reply *out,
                 const char *deed_fmt, ...)
{
    struct registry_client client = schema_call_client(a);
    struct errmsg why;
    char deed[300];
    va_list arguments;
    enum err e = registry_client_ask(&client, &q, a->arena, out, &why);

    if (e == ERR_NONE)
        return true;
    va_start(arguments, deed_fmt);
    (void)vsnprintf(deed, sizeof deed, deed_fmt, arguments);
    va_end(arguments);
    schema_call_fail(a, e, &why, deed);
    if (out->status >= 500)
        a->error_code = ERR_REQUEST_TIMED_OUT;
    return false;
}

const char *schema_call_escape(struct admin *a, struct str subject)
{
    struct str escaped = registry_client_escape(a->arena, subject);

    admin_need_memory(!str_is_null(escaped));
    return escaped.ptr;
}

struct str schema_call_setting(struct admin *a, const char *route, struct str subject)
{
    return subject.len > 0 ? admin_printf(a, "%s/%s", route, schema_call_escape(a, subject))
                           : str_from(route);
}

void schema_call_name_nearest(struct admin *a, struct str subject)
{
    struct nearest nearest = {.typed = subject};
    struct registry_reply all;

    if (schema_call(a, (struct registry_request){.method = "GET", .target = STR_LIT("/subjects")},
                    &all, "list the subjects"))
        for (int32_t i = 0; i < all.json->count; i++)
            if (all.json->children[i].kind == JSON_NODE_STRING)
                nearest_offer(&nearest, all.json->children[i].text);
    admin_fail(a, EXIT_FINDING, "subject %.*s does not exist%s", MIN(subject.len, 200), subject.ptr,
               nearest.found ? nearest_hint(&nearest)
                             : "; `fluxmq schema list` shows the subjects");
}

bool schema_call_version(struct admin *a, struct str subject, int32_t version, bool takes_deleted,
                         struct registry_schema *out)
{
    const char *number = version < 0 ? "latest" : admin_printf(a, "%d", version).ptr;
    struct registry_request q = {.method = "GET",
                                 .target = admin_printf(a, "/subjects/%s/versions/%s%s",
                                                        schema_call_escape(a, subject), number,
                                                        takes_deleted ? "?deleted=true" : "")};
    struct registry_reply reply;
    struct errmsg why;

    if (!schema_call(a, q, &reply, "get version %s of subject %.*s", number, STR_ARG(subject))) {
        if (reply.error_code == SCHEMA_CALL_NO_SUBJECT)
            schema_call_name_nearest(a, subject);
        return false;
    }

    enum err e = registry_schema_read(reply.json, a->arena, out, &why);

    return e == ERR_NONE || schema_call_fail(a, e, &why, "read the schema");
}

bool schema_call_version_flag(struct cli *cli, const char *name, int32_t *out)
{
    struct str text = str_from(cli_flag(cli, name));

    *out = -1;
    if (str_is_null(text) || str_eq_lit(text, "latest") || (parse_int32(text, out) && *out > 0))
        return true;
    admin_fail(cli->admin, EXIT_USAGE, "%s: found \"%.100s\", expected a number from 1, or latest",
               name, text.ptr);
    return false;
}

void schema_call_begin_body(const struct registry_schema *s, struct buffer *out)
{
    buffer_printf(out, "{\"schemaType\":\"%s\",\"schema\":", schema_format_name(s->format));
    buffer_add_json_string(out, s->text);
    buffer_add_text(out, ",\"references\":[");
    for (int32_t i = 0; i < s->reference_count; i++) {
        buffer_add_text(out, i > 0 ? ",{\"name\":" : "{\"name\":");
        buffer_add_json_string(out, s->references[i].name);
        buffer_add_text(out, ",\"subject\":");
        buffer_add_json_string(out, s->references[i].subject);
        buffer_printf(out, ",\"version\":%d}", s->references[i].version);
    }
    buffer_add_char(out, ']');
}
