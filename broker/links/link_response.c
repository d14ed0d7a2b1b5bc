#include "broker/links/link_response.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/links/link_frames.h"
#include "protocol/base/utf8.h"
#include "protocol/wire/frame.h"

/* A struct of the codec is at most this much larger than its bytes on the wire. */
#define DECODED_FACTOR    64
#define DECODED_BYTES_MIN ((size_t)256 << 10)

void link_call_release(struct link_call *call)
{
    link_frames_return(call->frames, call->frame, call->frame_capacity);
    call->frames = NULL;
    arena_deinit(&call->arena);
    call->arena = (struct arena){0};
    call->frame = NULL;
    call->frame_size = 0;
    call->response = NULL;
}

bool link_response_decode(struct link_call *call, int32_t correlation_id, uint8_t *frame,
                          size_t size, struct errmsg *why)
{
    const struct api_desc *api = api_find(call->api_key);
    size_t bound = api->key == API_FETCH ? LINK_DECODED_FETCH_BYTES_MAX : LINK_DECODED_BYTES_MAX;
    size_t head = 0, body = 0;
    int32_t id = 0;

    call->frame = frame;
    call->frame_size = size;
    arena_init(&call->arena, MIN(DECODED_BYTES_MIN + size * DECODED_FACTOR, bound));

    void *response = arena_alloc(&call->arena, api->response->size);
    enum err e = response_header_read(api, call->version, frame, size, &id, &head);

    CHECK(response != NULL);
    if (e == ERR_NONE && id == correlation_id)
        e = codec_decode(api->response, call->version, frame + head, size - head, &call->arena,
                         response, &body);
    if (e == ERR_NONE && id == correlation_id && body == size - head) {
        call->response = response;
        return true;
    }
    errmsg_set(why, "its response to %s version %d %s; check that this is a Kafka listener",
               api->name, call->version,
               e == ERR_TOO_LARGE ? "has too many entries" : "is malformed");
    return false;
}

int32_t link_response_throttle_ms(const struct link_call *call)
{
    const struct codec_struct *d = api_find(call->api_key)->response;
    int32_t ms = 0;

    for (int i = 0; i < d->field_count; i++)
        if (strcmp(d->fields[i].name, "throttleTimeMs") == 0)
            memcpy(&ms, (const char *)call->response + d->fields[i].offset, sizeof ms);
    return MIN(MAX(ms, 0), LINK_THROTTLE_MS_MAX);
}

void link_response_explain_length(const uint8_t length[4], size_t bytes_max, struct errmsg *why)
{
    if ((length[0] == 0x15 || length[0] == 0x16) && length[1] == 3) /* a record of TLS */
        errmsg_set(why, "its listener uses TLS; give the link a file (--source-config) with "
                        "security.protocol=SSL or SASL_SSL");
    else if (memcmp(length, "HTTP", 4) == 0)
        errmsg_set(why, "it is an HTTP server; give the port of a Kafka listener");
    else
        errmsg_set(why,
                   "its response claims %u bytes, and the limit is %zu; check that this is a Kafka "
                   "listener",
                   load_be32(length), bytes_max);
}

/* ---- versions ---- */

void link_versions_take(struct link_versions *v, const struct api_versions_response *r)
{
    memset(v->min, 0, sizeof v->min);
    memset(v->max, -1, sizeof v->max);
    for (int32_t i = 0; i < r->api_keys.n; i++) {
        const struct api_versions_response_api_version *api = &r->api_keys.v[i];

        if (api->api_key >= 0 && api->api_key < LINK_API_KEYS) {
            v->min[api->api_key] = api->min_version;
            v->max[api->api_key] = api->max_version;
        }
    }
}

bool link_versions_choose(const struct link_versions *v, struct link_call *call, struct errmsg *why)
{
    const struct api_desc *api = api_find(call->api_key);
    int low = MAX(call->version_min, api->version_min);
    int high = MIN(call->version_max, api->version_max_stable);
    int their_low = v->min[api->key], their_high = v->max[api->key];

    if (MIN(high, their_high) >= MAX(low, their_low)) {
        call->version = (int16_t)MIN(high, their_high);
        return true;
    }
    if (their_high < 0)
        errmsg_set(why,
                   "it does not offer %s; use the listener of a broker of Apache Kafka 3.1 or "
                   "later, or of fluxmq",
                   api->name);
    else
        errmsg_set(why, "it has versions %d to %d of %s, and a link needs one from %d to %d; %s",
                   their_low, their_high, api->name, low, high,
                   their_high < low ? "upgrade it to Apache Kafka 3.1 or later" : "upgrade fluxmq");
    return false;
}

/* ---- brokers ---- */

static bool is_host(struct str host)
{
    for (int32_t i = 0; i < host.len; i++) {
        char c = host.ptr[i];

        if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') && !(c >= '0' && c <= '9') &&
            (c == '\0' || strchr(".-_:%", c) == NULL))
            return false;
    }
    return host.len > 0 && host.len < 256;
}

bool link_brokers_take(struct link_brokers *b, const struct metadata_response *r,
                       struct str cluster_id, struct errmsg *why)
{
    if (cluster_id.len > 0 && !str_eq(r->cluster_id, cluster_id)) {
        char found[64], expected[64];

        (void)utf8_escape(r->cluster_id.len > 0 ? r->cluster_id : STR_LIT("without an id"),
                          UTF8_PLAIN, found, sizeof found);
        (void)utf8_escape(cluster_id, UTF8_PLAIN, expected, sizeof expected);
        errmsg_set(why,
                   "it belongs to the cluster %s, but the link copies from the cluster %s; correct "
                   "the address, or fail the link over if its source is gone",
                   found, expected);
        return false;
    }

    int room = MIN(MAX(r->brokers.n, 1), LINK_BROKERS_MAX);
    struct link_brokers next = {.v = xcalloc((size_t)room, sizeof *next.v)};

    for (int32_t i = 0; i < r->brokers.n && next.count < room; i++) {
        const struct metadata_response_metadata_response_broker *from = &r->brokers.v[i];

        if (from->node_id < 0 || !is_host(from->host) || from->port < 1 || from->port > 65535)
            continue;

        struct link_broker *to = &next.v[next.count++];

        to->id = from->node_id;
        to->port = from->port;
        memcpy(to->host, from->host.ptr, (size_t)from->host.len);
    }
    free(next.count > 0 ? b->v : next.v);
    if (next.count > 0)
        *b = next;
    return true;
}

const struct link_broker *link_brokers_find(const struct link_brokers *b, int32_t id)
{
    for (int i = 0; i < b->count; i++)
        if (b->v[i].id == id)
            return &b->v[i];
    return NULL;
}
