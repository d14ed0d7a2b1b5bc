/* broker/handlers/cluster/api_versions.c -- ApiVersions and UpdateFeatures: what this node can do.
 */
#include "broker/context/node_context.h"
#include "broker/network/dispatch.h"
#include "broker/context/features.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"

static const struct supported_feature *feature_find(const struct node *n, struct str name)
{
    for (int32_t i = 0; i < SUPPORTED_FEATURE_COUNT; i++)
        if (str_eq_lit(name, n->features[i].name))
            return &n->features[i];
    return NULL;
}

static const struct implied_feature *implied_find(struct str name)
{
    for (int32_t i = 0; i < IMPLIED_FEATURE_COUNT; i++)
        if (str_eq_lit(name, implied_features[i].name))
            return &implied_features[i];
    return NULL;
}

static int16_t implied_level(const struct image *image, const struct implied_feature *f)
{
    return image_feature(image, "fluxmq.version") >= f->since_level ? 1 : 0;
}

/* ---- ApiVersions ---- */

static int32_t advertised_count(const struct worker *w)
{
    int32_t n = 0;

    for (size_t i = 0; i < api_count; i++)
        n += dispatch_has(w, api_at(i));
    return n;
}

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

        /* Before v4, clients fail on a range that starts at 0, so Kafka leaves it out too. */
        if (r->version >= 4)
            out->supported_features.v[out->supported_features.n++] =
                (struct api_versions_response_supported_feature_key){.name = name,
                                                                     .max_version = 1};
        if (implied_level(request_image(r), &implied_features[i]) > 0)
            out->finalized_features.v[out->finalized_features.n++] =
                (struct api_versions_response_finalized_feature_key){
                    .name = name, .min_version_level = 1, .max_version_level = 1};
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
    out->error_code = err_to_wire(check_destination(r, in));
    if (out->error_code != ERR_NONE) {
        request_send(r);
        return;
    }
    REQUEST_ARRAY(r, out->api_keys, advertised_count(r->worker), api_versions_response_api_version);
    for (size_t i = 0; i < api_count; i++)
        if (dispatch_has(r->worker, api_at(i)))
            fill_range(&out->api_keys.v[n++], api_at(i));
    fill_features(r, out);
}

/* ---- UpdateFeatures ---- */

/* An implied feature can only be set to the level that it has. Returns why not, or null. */
static struct str implied_refusal(struct request *r, const struct implied_feature *f, int16_t level)
{
    if (level == implied_level(request_image(r), f))
        return STR_NULL;

    struct str why = STR_LIT("fluxmq cannot disable this feature.");

    if (level < 0 || level > 1)
        why = STR_LIT("The supported versions are 0-1.");
    else if (level == 1)
        why = request_text(r, "Upgrade fluxmq.version to %d, which enables it.", f->since_level);
    return request_text(r, "Invalid update version %d for feature %s. %.*s", level, f->name,
                        STR_ARG(why));
}

/* The command holds the updates of all features but the implied ones, in the request's order.
 * `o` is NULL if there was no command. */
static void send_results(struct request *r, const MetaOutcome *o)
{
    const struct update_features_request *in = r->body;
    struct update_features_response *out = r->response;
    size_t item = 0;

    out->error_message = STR_NULL;
    REQUEST_ARRAY(r, out->results, in->feature_updates.n,
                  update_features_response_updatable_feature_result);
    for (int32_t i = 0; i < out->results.n; i++) {
        const struct update_features_request_feature_update_key *u = &in->feature_updates.v[i];
        const struct implied_feature *implied = implied_find(u->feature);
        struct update_features_response_updatable_feature_result *result = &out->results.v[i];

        result->feature = u->feature;
        if (implied != NULL) {
            result->error_message = implied_refusal(r, implied, u->max_version_level);
            if (!str_is_null(result->error_message))
                result->error_code = err_to_wire(ERR_INVALID_UPDATE_VERSION);
        } else if (o != NULL) {
            result->error_code = err_to_wire((enum err)o->items[item]->error);
            result->error_message = admin_message(r, o->items[item++]->message);
        }
        if (r->version >= 2 && out->error_code == ERR_NONE) {
            out->error_code = result->error_code;
            out->error_message = result->error_message;
        }
    }
    if (r->version >= 2) /* these versions answer as a whole */
        out->results.n = 0;
    request_send(r);
}

static void on_features_updated(struct request *r)
{
    struct update_features_response *out = r->response;
    const MetaOutcome *o = r->proposal.outcome;
    enum err whole = admin_command_error(r);

    out->error_code = err_to_wire(whole);
    out->error_message = o != NULL ? admin_message(r, o->message) : STR_NULL;
    if (whole == ERR_NONE)
        send_results(r, o);
    else
        request_send(r);
}

static MetaUpdateFeatures__Update *update_of(
    struct request *r, const struct update_features_request_feature_update_key *in)
{
    const struct supported_feature *s = feature_find(r->home, in->feature);
    MetaUpdateFeatures__Update *u = arena_alloc(&r->arena, sizeof *u);

    if (u == NULL)
        return NULL;
    meta_update_features__update__init(u);
    u->name = admin_text(r, in->feature);
    u->level = in->max_version_level;
    u->upgrade_type = r->version == 0 ? (in->allow_downgrade ? 2 : 1) : in->upgrade_type;
    u->supported_min = s != NULL ? s->min : 0;
    u->supported_max = s != NULL ? s->max : 0;
    return u->name != NULL ? u : NULL;
}

void handle_update_features(struct request *r)
{
    const struct update_features_request *in = r->body;
    MetaCommand *command = arena_alloc(&r->arena, sizeof *command);
    MetaUpdateFeatures *update = arena_alloc(&r->arena, sizeof *update);
    bool refused = false;

    request_response(r);
    if (command == NULL || update == NULL) {
        request_overflow(r);
        return;
    }
    meta_command__init(command);
    meta_update_features__init(update);
    update->validate_only = in->validate_only;
    update->all_or_nothing = r->version >= 2;
    update->updates =
        arena_array(&r->arena, (size_t)in->feature_updates.n + 1, sizeof *update->updates);
    for (int32_t i = 0; i < in->feature_updates.n; i++) {
        const struct implied_feature *implied = implied_find(in->feature_updates.v[i].feature);

        if (implied != NULL) {
            refused |= in->feature_updates.v[i].max_version_level !=
                       implied_level(request_image(r), implied);
            continue;
        }

        MetaUpdateFeatures__Update *u =
            update->updates != NULL ? update_of(r, &in->feature_updates.v[i]) : NULL;

        if (u == NULL) {
            request_overflow(r);
            return;
        }
        update->updates[update->n_updates++] = u;
    }
    if (update->n_updates == 0 || (refused && update->all_or_nothing)) {
        send_results(r, NULL);
        return;
    }
    command->body_case = META_COMMAND__BODY_UPDATE_FEATURES;
    command->update_features = update;
    request_propose(r, command, in->timeout_ms, on_features_updated);
}
