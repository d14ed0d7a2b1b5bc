/* broker/handlers/cluster/update_features.c -- UpdateFeatures: changes the level of a feature. */
#include "broker/context/features.h"
#include "broker/context/node_context.h"
#include "broker/handlers/cluster/admin.h"
#include "broker/handlers/handlers.h"

static const struct supported_feature *feature_find(const struct node *n, struct str name)
{
    for (int32_t i = 0; i < SUPPORTED_FEATURE_COUNT; i++)
        if (str_eq_lit(name, n->features[i].name))
            return &n->features[i];
    return NULL;
}

/* The handler state is the image by which the request was split into a command and the rest. */
static const struct implied_feature *implied_find(const struct request *r, struct str name)
{
    for (int32_t i = 0; i < IMPLIED_FEATURE_COUNT; i++)
        if (str_eq_lit(name, implied_features[i].name) &&
            !implied_is_adjustable(r->handler_state, &implied_features[i]))
            return &implied_features[i];
    return NULL;
}

/* An implied feature can only be set to the level that it has. Returns why not, or null. */
static struct str implied_refusal(struct request *r, const struct implied_feature *f, int16_t level)
{
    if (level == implied_level(request_image(r), f))
        return STR_NULL;

    struct str why = STR_LIT("fluxmq cannot disable this feature.");

    if (level < 0 || level > f->max)
        why = request_text(r, "The supported versions are 0-%d.", f->max);
    else if (level > 0 && level < f->max && implied_level(request_image(r), f) > 0)
        why = STR_LIT("fluxmq cannot lower this feature.");
    else if (level > 0)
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
        const struct implied_feature *implied = implied_find(r, u->feature);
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
    if (str_eq_lit(in->feature, TRANSACTION_VERSION))
        u->supported_max = TRANSACTION_VERSION_MAX;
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
    r->handler_state = request_keep_image(r);
    meta_command__init(command);
    meta_update_features__init(update);
    update->validate_only = in->validate_only;
    update->all_or_nothing = r->version >= 2;
    update->updates =
        arena_array(&r->arena, (size_t)in->feature_updates.n + 1, sizeof *update->updates);
    for (int32_t i = 0; i < in->feature_updates.n; i++) {
        const struct implied_feature *implied = implied_find(r, in->feature_updates.v[i].feature);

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
