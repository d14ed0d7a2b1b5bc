#include "broker/client/registry_client.h"

#include <ctype.h>

#include "broker/client/router.h"
#include "protocol/wire/own_tags.h"

#define HTTP_OK        200
#define HTTP_NOT_FOUND 404

static struct bytes bytes_of(struct str s)
{
    return s.len > 0 ? (struct bytes){(const uint8_t *)s.ptr, s.len}
                     : (struct bytes){(const uint8_t *)"", 0};
}

bool registry_client_wrap(const struct registry_request *q, struct arena *a,
                          struct describe_cluster_request *out)
{
    struct peer_registry_call call = {
        .method = str_from(q->method), .target = bytes_of(q->target), .body = bytes_of(q->body)};

    codec_init(&describe_cluster_request_desc, out);
    return !str_is_null(q->target) &&
           own_tag_put(a, &out->unknown_tags, OWN_TAG_REGISTRY, &peer_registry_call_desc, &call);
}

enum err registry_client_unwrap(const struct describe_cluster_response *r, struct arena *a,
                                struct registry_reply *out, struct errmsg *why)
{
    struct peer_registry_result result;

    if (!own_tag_get(a, r->unknown_tags, OWN_TAG_REGISTRY, &peer_registry_result_desc, &result)) {
        errmsg_set(why, "the node has no schema registry, because it runs an older release of "
                        "fluxmq or another broker; upgrade it, or connect to an upgraded node");
        return ERR_UNSUPPORTED_VERSION;
    }
    *out = (struct registry_reply){.status = result.status,
                                   .body = {(const char *)result.body.ptr, result.body.len}};
    return ERR_NONE;
}

static enum err too_large(struct errmsg *why)
{
    errmsg_set(why, "the call of the schema registry needs too much memory");
    return ERR_TOO_LARGE;
}

static enum err call_by_connection(void *ctx, const struct registry_request *q, struct arena *a,
                                   struct registry_reply *out, struct errmsg *why)
{
    struct describe_cluster_request request;

    if (!registry_client_wrap(q, a, &request))
        return too_large(why);

    const struct describe_cluster_response *r =
        connection_ask(ctx, API_DESCRIBE_CLUSTER, &request, a, why);

    return r != NULL ? registry_client_unwrap(r, a, out, why) : ERR_CLOSED;
}

/* The request that carries a call means nothing to the user. */
static void rename_request(struct errmsg *why)
{
    const char *name = api_find(API_DESCRIBE_CLUSTER)->name;
    const struct errmsg old = *why;
    const char *at = strstr(old.text, name);

    if (at != NULL)
        errmsg_set(why, "%.*sa call of the schema registry%.300s", (int)(at - old.text), old.text,
                   at + strlen(name));
}

static enum err call_by_admin(void *ctx, const struct registry_request *q, struct arena *a,
                              struct registry_reply *out, struct errmsg *why)
{
    struct admin *admin = ctx;
    struct arena *own = admin->arena;
    struct describe_cluster_request request;

    if (!registry_client_wrap(q, a, &request))
        return too_large(why);
    admin->arena = a;

    const struct describe_cluster_response *r =
        admin_ask(admin, TO_ANY_NODE, API_DESCRIBE_CLUSTER, &request);

    admin->arena = own;
    if (r != NULL)
        return registry_client_unwrap(r, a, out, why);
    rename_request(&admin->why);
    *why = admin->why;
    return ERR_CLOSED;
}

struct registry_client registry_client_of_connection(struct connection *c)
{
    return (struct registry_client){call_by_connection, c};
}

struct registry_client registry_client_of_admin(struct admin *a)
{
    return (struct registry_client){call_by_admin, a};
}

static enum err read_refusal(struct registry_reply *r, struct errmsg *why)
{
    const struct json_node *code = json_node_get(r->json, "error_code");
    const struct json_node *message = json_node_get(r->json, "message");
    int64_t number = 0;

    r->error_code =
        code != NULL && json_node_int64(code, &number) && number > 0 && number <= INT32_MAX
            ? (int32_t)number
            : r->status;
    if (message != NULL && message->kind == JSON_NODE_STRING && message->text.len > 0)
        errmsg_set(why, "%.*s", STR_ARG(message->text));
    else
        errmsg_set(why, "the response has the HTTP status %d", r->status);
    return r->status == HTTP_NOT_FOUND ? ERR_NOT_FOUND : ERR_INVALID_REQUEST;
}

enum err registry_client_ask(const struct registry_client *c, const struct registry_request *q,
                             struct arena *a, struct registry_reply *out, struct errmsg *why)
{
    struct errmsg cause;

    *out = (struct registry_reply){0};

    enum err e = c->call(c->ctx, q, a, out, why);

    if (e != ERR_NONE)
        return e;
    e = json_node_parse(a, out->body, 0, &out->json, &cause);
    if (e != ERR_NONE)
        out->json = NULL;
    if (out->status != HTTP_OK)
        return read_refusal(out, why);
    if (e != ERR_NONE)
        errmsg_set(why, "the registry's response cannot be read as JSON: %.400s", cause.text);
    return e;
}

struct str registry_client_escape(struct arena *a, struct str text)
{
    static const char DIGITS[] = "0123456789ABCDEF";
    char *escaped =
        text.len >= 0 && text.len < INT32_MAX / 3 ? arena_alloc(a, 3 * (size_t)text.len + 1) : NULL;
    /* A proxy would take the segments "." and ".." for steps in the path. */
    bool keeps_dots = !str_eq_lit(text, ".") && !str_eq_lit(text, "..");
    int32_t size = 0;

    if (escaped == NULL)
        return STR_NULL;
    for (int32_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.ptr[i];

        if ((c < 0x80 && isalnum(c)) || c == '-' || c == '_' || (c == '.' && keeps_dots)) {
            escaped[size++] = (char)c;
        } else {
            escaped[size++] = '%';
            escaped[size++] = DIGITS[c >> 4];
            escaped[size++] = DIGITS[c & 15];
        }
    }
    return (struct str){escaped, size};
}
