#include "broker/client/import_calls.h"

#include <stdio.h>

void import_calls_begin_body(const struct registry_schema *s, struct buffer *out)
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

static void add_member(struct buffer *body, const char *key, struct str json)
{
    if (str_is_null(json))
        return;
    buffer_printf(body, ",\"%s\":", key);
    buffer_add_str(body, json);
}

static struct str target_of(struct arena *a, const char *route, struct str name, const char *rest)
{
    struct str escaped = registry_client_escape(a, name);

    return str_is_null(escaped)
               ? STR_NULL
               : arena_printf(a, "%s%s%s%s", route, name.len > 0 ? "/" : "", escaped.ptr, rest);
}

struct registry_request import_calls_add(struct arena *a, const struct copied_version *v,
                                         struct buffer *body)
{
    const struct registry_schema *s = &v->schema;

    buffer_truncate(body, 0);
    import_calls_begin_body(s, body);
    buffer_printf(body, ",\"id\":%d,\"version\":%d", s->id, s->version);
    if (!str_is_null(s->guid)) /* the plan has checked its characters */
        buffer_printf(body, ",\"guid\":\"%.*s\"", STR_ARG(s->guid));
    add_member(body, "metadata", v->metadata);
    add_member(body, "ruleSet", v->rule_set);
    buffer_add_char(body, '}');
    return (struct registry_request){"POST", target_of(a, "/subjects", s->subject, "/versions"),
                                     buffer_str(body)};
}

struct registry_request import_calls_soft_delete(struct arena *a, const struct registry_schema *s)
{
    char rest[32];

    (void)snprintf(rest, sizeof rest, "/versions/%d", s->version);
    return (struct registry_request){"DELETE", target_of(a, "/subjects", s->subject, rest),
                                     STR_NULL};
}

struct str import_calls_config_body(struct arena *a, const struct copied_scope *s)
{
    if (str_is_null(s->level))
        return s->config;
    return arena_printf(a, "{\"compatibility\":\"%.*s\"%s%.*s", STR_ARG(s->level),
                        str_is_null(s->config) ? "}" : ",", MAX(s->config.len - 1, 0),
                        str_is_null(s->config) ? "" : s->config.ptr + 1);
}

void import_calls_config(struct arena *a, const struct import_scope *s,
                         struct registry_request *removal, struct registry_request *put)
{
    struct str target = target_of(a, "/config", s->now.name, "");
    struct str body = import_calls_config_body(a, &s->wanted);
    bool removes = !str_is_null(s->now.config) || str_is_null(s->wanted.level);

    *removal = (struct registry_request){removes ? "DELETE" : NULL, target, STR_NULL};
    *put = (struct registry_request){str_is_null(body) ? NULL : "PUT", target, body};
}
