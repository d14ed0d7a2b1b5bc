#include "broker/commands/schema/schema_call.h"

#include <stdarg.h>

#include "broker/client/router.h"
#include "broker/text/words.h"

static bool is_unavailable(int status)
{
    return status == 503;
}

struct patient_call {
    struct admin *admin;
    bool was_lost; /* a copy of the request was sent, and got no response */
};

static enum err call_and_track(void *ctx, const struct registry_request *q, struct arena *arena,
                               struct registry_reply *out, struct errmsg *why)
{
    struct patient_call *c = ctx;
    struct registry_client once = registry_client_of_admin(c->admin);
    struct admin_retry retry = admin_retry_begin(c->admin);
    enum err e;

    do {
        e = once.call(once.ctx, q, arena, out, why);
        c->was_lost |= admin_was_resent(c->admin);
    } while (e == ERR_NONE && is_unavailable(out->status) && admin_retry(&retry));
    return e;
}

static enum err call_patiently(void *ctx, const struct registry_request *q, struct arena *arena,
                               struct registry_reply *out, struct errmsg *why)
{
    return call_and_track(&(struct patient_call){.admin = ctx}, q, arena, out, why);
}

/* Of the POST requests that the commands send, only a check changes nothing. */
static bool is_change(const struct registry_request *q)
{
    return strcmp(q->method, "GET") != 0 &&
           strncmp(q->target.ptr, "/compatibility/", strlen("/compatibility/")) != 0;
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
    struct patient_call call = {.admin = a};
    struct registry_client client = {call_and_track, &call};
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
    if (call.was_lost && is_change(&q) && (e == ERR_CLOSED || out->status >= 500))
        admin_fail(a, a->failure,
                   "the request to %.150s was not confirmed; the change may still be made, and is "
                   "safe to repeat (%.250s)",
                   deed, why.text);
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

static bool list_versions(struct admin *a, struct str subject, bool has_deleted,
                          struct registry_reply *out)
{
    struct registry_request q = {.method = "GET",
                                 .target = admin_printf(a, "/subjects/%s/versions?deleted=%s",
                                                        schema_call_escape(a, subject),
                                                        has_deleted ? "true" : "false")};

    return schema_call(a, q, out, "list the versions");
}

void schema_call_name_nearest(struct admin *a, struct str subject)
{
    struct nearest nearest = {.typed = subject};
    struct registry_reply all;
    int64_t last;

    if (list_versions(a, subject, true, &all) && all.json->count > 0 &&
        json_node_int64(&all.json->children[all.json->count - 1], &last)) {
        admin_fail(a, EXIT_FINDING,
                   "subject %.*s is soft-deleted; `fluxmq schema show` prints its last version "
                   "with --version %lld, and `fluxmq schema list` has it with --deleted",
                   MIN(subject.len, 200), subject.ptr, (long long)last);
        return;
    }
    if (schema_call(a, (struct registry_request){.method = "GET", .target = STR_LIT("/subjects")},
                    &all, "list the subjects"))
        for (int32_t i = 0; i < all.json->count; i++)
            if (all.json->children[i].kind == JSON_NODE_STRING)
                nearest_offer(&nearest, all.json->children[i].text);
    admin_fail(a, EXIT_FINDING, "subject %.*s does not exist%s", MIN(subject.len, 200), subject.ptr,
               nearest.found ? nearest_hint(&nearest)
                             : "; `fluxmq schema list` shows the subjects");
}

void schema_call_note_unknown(struct admin *a, struct str subject, const char *consequence)
{
    struct registry_reply reply;

    if (!list_versions(a, subject, false, &reply) && reply.error_code == SCHEMA_CALL_NO_SUBJECT) {
        schema_call_name_nearest(a, subject);
        admin_warn(a, "note: %s, because %s", consequence, a->why.text);
    }
    admin_fail(a, EXIT_OK, "%s", "");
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
