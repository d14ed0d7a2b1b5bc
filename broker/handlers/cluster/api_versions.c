/* broker/handlers/cluster/api_versions.c -- ApiVersions: what this node can do. */
#include "broker/context/node_context.h"
#include "broker/network/controller_clients.h"
#include "broker/network/dispatch.h"
#include "broker/context/features.h"
#include "broker/handlers/handlers.h"

static void fill_range(struct api_versions_response_api_version *out, const struct api_desc *a)
{
    out->api_key = a->key;
    out->min_version = dispatch_version_min(a);
    out->max_version = a->version_max_stable;
}

/* KIP-511: in version 0, so that any client can read it, with the one range that helps. */
static void answer_unsupported(struct request *r)
{
    struct api_versions_response *out = request_response(r);

    out->error_code = err_to_wire(ERR_UNSUPPORTED_VERSION);
    REQUEST_ARRAY(r, out->api_keys, 1, api_versions_response_api_version);
    fill_range(&out->api_keys.v[0], r->api);
    r->version = 0;
    request_send(r);
}

/* KIP-1242: a client that reached the wrong node is told to look for the cluster again. */
static enum err check_destination(const struct request *r, const struct api_versions_request *in)
{
    if (r->version < 5)
        return ERR_NONE;
    if (!str_is_null(in->cluster_id) && !str_eq(in->cluster_id, image_cluster_id(request_image(r))))
        return ERR_REBOOTSTRAP_REQUIRED;
    if (in->node_id >= 0 && in->node_id != r->home->config->node_id)
        return ERR_REBOOTSTRAP_REQUIRED;
    return ERR_NONE;
}

/* KIP-511: [a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])? */
static bool software_text_ok(struct str s)
{
    for (int32_t i = 0; i < s.len; i++) {
        char c = s.ptr[i];
        bool alphanumeric =
            (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');

        if (!alphanumeric && ((c != '-' && c != '.') || i == 0 || i == s.len - 1))
            return false;
    }
    return s.len > 0;
}

/* Both arrays have space for them behind their `n` entries. */
static void add_implied_features(const struct request *r, struct api_versions_response *out)
{
    for (int32_t i = 0; i < IMPLIED_FEATURE_COUNT; i++) {
        struct str name = str_from(implied_features[i].name);
        int16_t level = implied_level(request_image(r), &implied_features[i]);

        /* Before v4, clients fail on a range that starts at 0, so Kafka leaves it out too. */
        if (r->version >= 4)
            out->supported_features.v[out->supported_features.n++] =
                (struct api_versions_response_supported_feature_key){
                    .name = name, .max_version = implied_features[i].max};
        if (level > 0)
            out->finalized_features.v[out->finalized_features.n++] =
                (struct api_versions_response_finalized_feature_key){
                    .name = name, .min_version_level = level, .max_version_level = level};
    }
}

static void fill_features(struct request *r, struct api_versions_response *out)
{
    const struct image *image = request_image(r);
    const struct supported_feature *supported = r->home->features;
    const struct feature_image *finalized = NULL;
    int32_t n = image_features(image, &finalized);

    REQUEST_ARRAY(r, out->supported_features, SUPPORTED_FEATURE_COUNT + IMPLIED_FEATURE_COUNT,
                  api_versions_response_supported_feature_key);
    for (int32_t i = 0; i < SUPPORTED_FEATURE_COUNT; i++) {
        out->supported_features.v[i].name = str_from(supported[i].name);
        out->supported_features.v[i].min_version = supported[i].min;
        out->supported_features.v[i].max_version = supported[i].max;
    }
    REQUEST_ARRAY(r, out->finalized_features, n + IMPLIED_FEATURE_COUNT,
                  api_versions_response_finalized_feature_key);
    for (int32_t i = 0; i < n; i++) {
        if (!arena_str(&r->arena, finalized[i].name, &out->finalized_features.v[i].name)) {
            request_overflow(r);
            return;
        }
        out->finalized_features.v[i].max_version_level = finalized[i].level;
        out->finalized_features.v[i].min_version_level = finalized[i].level;
    }
    out->supported_features.n = SUPPORTED_FEATURE_COUNT;
    out->finalized_features.n = n;
    add_implied_features(r, out);
    out->finalized_features_epoch = image_features_epoch(image);
    request_send(r);
}

void handle_api_versions(struct request *r)
{
    const struct api_versions_request *in = r->body;
    struct api_versions_response *out;
    bool is_controller = r->listener->controller;
    bool is_admitted =
        !is_controller || controller_clients_refusal(r->worker, r->principal) == NULL;
    int32_t n = 0;

    if (r->version > r->api->version_max || r->version < r->api->version_min) {
        answer_unsupported(r);
        return;
    }
    out = request_response(r);
    if (r->version >= 3 && !(software_text_ok(in->client_software_name) &&
                             software_text_ok(in->client_software_version))) {
        out->error_code = err_to_wire(ERR_INVALID_REQUEST);
        request_send(r);
        return;
    }
    out->error_code = err_to_wire(is_admitted ? check_destination(r, in) : ERR_NONE);
    if (out->error_code != ERR_NONE) {
        request_send(r);
        return;
    }
    /* fill_range() sets every field, so zeroes serve as well as the costlier defaults. */
    REQUEST_ARRAY_PLAIN(r, out->api_keys, (int32_t)api_count);
    for (size_t i = 0; i < api_count; i++) {
        const struct api_desc *api = api_at(i);

        if (dispatch_has(r->worker, api) && (!is_controller || controller_clients_may_call(api)))
            fill_range(&out->api_keys.v[n++], api);
    }
    out->api_keys.n = n;
    if (is_admitted)
        fill_features(r, out);
    else
        request_send(r); /* CC2 */
}
