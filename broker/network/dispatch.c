#include "broker/network/dispatch.h"

#include "broker/context/node_context.h"
#include "broker/network/authorize.h"
#include "broker/network/client_quota.h"
#include "broker/network/conn.h"
#include "broker/network/controller_clients.h"
#include "broker/network/request_pool.h"
#include "broker/network/worker.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/frame.h"
#include "raft-meta/image/group_table.h"

/* One request's memory beyond its frame: decoded arrays and the answer. What a client sends never
 * takes the answer's room: handlers count on small allocations. */
#define REQUEST_ARENA_BYTES_MAX (64u * 1024 * 1024)
#define ANSWER_ROOM_BYTES       (16u * 1024 * 1024)

#define LOGGED_CLIENT_ID_MAX 100

static handler_fn *handler_of(const struct worker *w, const struct api_desc *api)
{
    const struct api_table *t = w->options.apis;
    size_t key = (size_t)api->key;

    return key < t->count ? t->rows[key].handler : NULL;
}

void dispatch_check_table(const struct api_table *t)
{
    for (size_t key = 0; key < t->count; key++)
        CHECK(t->rows[key].handler == NULL ||
              authorize_rule_is_valid(&t->rows[key].rule, api_find((int16_t)key)));
}

bool dispatch_has(const struct worker *w, const struct api_desc *api)
{
    return handler_of(w, api) != NULL;
}

int16_t dispatch_version_min(const struct api_desc *api)
{
    return api->key == API_PRODUCE ? 0 : api->version_min;
}

bool request_is_produce(const struct request *r)
{
    return r->api->key == API_PRODUCE;
}

/* The request's body is version 0 and empty whatever came: only the refusal matters (KIP-511). */
static bool is_unknown_api_versions(const struct frame_header *h)
{
    return h->api != NULL && h->api->key == API_API_VERSIONS &&
           (h->api_version > h->api->version_max || h->api_version < h->api->version_min);
}

void dispatch_explain(struct refusal *why, const char *reason, const struct api_desc *api,
                      int16_t version, struct str client_id)
{
    struct str client = utf8_prefix(client_id, LOGGED_CLIENT_ID_MAX);

    why->kind = reason;
    why->api = api;
    if (str_is_null(client))
        errmsg_set(&why->text, "%s v%d without a client id: %s", api->name, version, reason);
    else
        errmsg_set(&why->text, "%s v%d from client \"%.*s\": %s", api->name, version,
                   STR_ARG(client), reason);
}

/* The client id where every current header has it, for an API whose header is not known. */
static struct str likely_client_id(const struct iobuf *frame)
{
    struct byte_reader in = {.ptr = frame->ptr + REQUEST_HEADER_MIN,
                             .end = frame->ptr + frame->len};
    int16_t length = take_int16(&in);
    const uint8_t *id = length >= 0 ? take_span(&in, (size_t)length) : NULL;

    return id != NULL ? (struct str){(const char *)id, length} : STR_NULL;
}

static bool is_refused(const struct worker *w, const struct listener_config *listener,
                       const struct frame_header *h, enum err header_err, const struct iobuf *frame,
                       struct refusal *why)
{
    const struct api_desc *api = h->api;
    struct errmsg detail;

    if (api == NULL) {
        struct str client = utf8_prefix(likely_client_id(frame), LOGGED_CLIENT_ID_MAX);

        *why = (struct refusal){.kind = "an API key that Kafka does not have"};
        errmsg_set(&why->text, "API key %d v%d from client \"%.*s\": Kafka 4 has no such API",
                   h->api_key, h->api_version, STR_ARG(client));
    } else if (header_err == ERR_MALFORMED) {
        dispatch_explain(why, "the request header cannot be decoded", api, h->api_version,
                         h->client_id);
    } else if (!dispatch_has(w, api)) {
        dispatch_explain(why,
                         "fluxmq does not implement this API (see docs/reference/compatibility.md)",
                         api, h->api_version, h->client_id);
    } else if (listener->controller && !controller_clients_may_call(api)) {
        dispatch_explain(why,
                         "the controller listener does not serve this API; connect to a broker",
                         api, h->api_version, h->client_id);
    } else if (!is_unknown_api_versions(h) &&
               (h->api_version < api->version_min || h->api_version > api->version_max_stable)) {
        errmsg_set(&detail, "this broker supports versions %d to %d; %s", api->version_min,
                   api->version_max_stable,
                   h->api_version < api->version_min ? "upgrade the client"
                                                     : "let the client negotiate versions");
        dispatch_explain(why, detail.text, api, h->api_version, h->client_id);
        why->kind = h->api_version < api->version_min ? "too old" : "too new";
    } else {
        return false;
    }
    return true;
}

/* T4 of client_text.h: the APIs whose responses name the group, its members or its protocol. */
static bool echoes_text(const struct api_desc *api)
{
    switch (api->key) {
    case API_FIND_COORDINATOR:
    case API_JOIN_GROUP:
    case API_SYNC_GROUP:
    case API_LEAVE_GROUP:
    case API_OFFSET_FETCH:
    case API_DESCRIBE_GROUPS:
    case API_DELETE_GROUPS:
    case API_CONSUMER_GROUP_HEARTBEAT:
    case API_CONSUMER_GROUP_DESCRIBE:
    case API_DESCRIBE_TRANSACTIONS:
        return true;
    default:
        return false;
    }
}

/* T3 of client_text.h: a group that is listed under a shortened id can be named by it. */
static struct str expand_group_id(struct client_text *t, struct str shortened)
{
    const struct request *r = CONTAINER_OF(t, struct request, text);
    const struct group_table *groups = image_groups(request_image(r));

    for (const struct group_image *g = group_table_next(groups, STR_NULL); g != NULL;
         g = group_table_next(groups, group_image_id(g)))
        if (client_text_shortens_to(group_image_id(g), shortened))
            return group_image_id(g);
    return STR_NULL;
}

/* Burrow 1.2 reads the offset export, and sends ListOffsets version 0 without asking which versions
 * there are. The version is not advertised, so clients that negotiate never use it. */
static void admit_list_offsets_v0(const struct worker *w, struct frame_header *h)
{
    static const struct api_desc v0 = {.key = API_LIST_OFFSETS,
                                       .name = "ListOffsets",
                                       .request = &list_offsets_v0_request_desc,
                                       .response = &list_offsets_v0_response_desc,
                                       .flexible_from = INT16_MAX,
                                       .response_flexible_from = INT16_MAX,
                                       .listeners = API_ON_BROKER};

    if (h->api_key == API_LIST_OFFSETS && h->api_version == 0 &&
        config_value(w->node->config, NULL, "offsets.export.topic").len > 0)
        h->api = &v0;
}

struct request *dispatch_parse(struct conn *c, struct worker *w,
                               const struct listener_config *listener, struct iobuf *frame,
                               struct refusal *why)
{
    struct frame_header h = {0};
    enum err e = request_header_read(frame->ptr, frame->len, &h);

    admit_list_offsets_v0(w, &h);
    if (is_refused(w, listener, &h, e, frame, why)) {
        iobuf_unref(frame);
        return NULL;
    }

    struct request *r = request_pool_take(w, REQUEST_ARENA_BYTES_MAX - ANSWER_ROOM_BYTES);

    r->conn = c;
    r->home = w->node;
    r->api = h.api;
    r->version = h.api_version;
    r->correlation_id = h.correlation_id;
    r->client_id = h.client_id;
    r->text = (struct client_text){.echoes = echoes_text(h.api), .expand = expand_group_id};
    r->frame = frame;
    r->frame_bytes = frame->len;
    r->body_offset = h.used;
    r->listener = listener;
    r->received_ns = env_now_ns(w->node->env);
    loop_timer_init(&r->timer, w->loop, NULL);
    return r;
}

static bool decode(struct request *r, const char **reason)
{
    const struct codec_struct *d = r->api->request;
    size_t used, size = r->frame->len - r->body_offset;

    r->body = arena_alloc(&r->arena, d->size);
    CHECK(r->body != NULL);

    /* Bytes behind the last field are ignored, as Kafka does: librdkafka 2.0 sends one. */
    enum err e = codec_decode_request(d, r->version, r->frame->ptr + r->body_offset, size,
                                      &r->arena, &r->text, r->body, &used);

    r->arena.bytes_max = REQUEST_ARENA_BYTES_MAX;
    if (e == ERR_TOO_LARGE)
        *reason =
            "the decoded request exceeds 48 MiB or another limit in docs/reference/limits.md; name "
            "fewer topics or partitions in it";
    else if (e != ERR_NONE)
        *reason = "the request body cannot be decoded";
    return e == ERR_NONE;
}

void dispatch_serve(struct request *r)
{
    if (authorize_request(r))
        handler_of(r->worker, r->api)(r);
}

void dispatch_start(struct request *r)
{
    const char *reason = NULL;

    r->state = REQUEST_STARTED;
    r->started_ns = env_now_ns(r->home->env);
    r->queued_ns = r->started_ns - r->received_ns;
    if (r->api->key == API_API_VERSIONS && r->version > r->api->version_max) {
        handler_of(r->worker, r->api)(r); /* answers in version 0 and looks at no body */
        return;
    }
    if (!decode(r, &reason)) {
        request_reject(r, reason);
        return;
    }
    if (r->listener->controller && !controller_clients_admit(r))
        return;
    if (client_quota_begin(r, conn_quota_cache(r->conn)))
        client_quota_run(r, dispatch_serve);
}
