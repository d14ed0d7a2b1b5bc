/* raft-meta/fsm/fsm_cluster.c -- the cluster itself: its formation, features and producer ids. */
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_tier_topic.h"

#include "raft-meta/fsm/fsm_schema.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/txn_table.h"

#define FEATURE_NAME_MAX       255
#define FEATURES_FINALIZED_MAX 64
#define PRODUCER_ID_BLOCK      1000
#define PRODUCER_ID_BLOCK_MAX  1000000

/* ---- FormCluster ---- */

/* SH4. If a repair has kept no entry, its base has no cluster time to count the day after the
 * recovery from. The cluster then forms again, and that day begins here. */
static void note_empty_base(struct image *i)
{
    if (raft_id_generation(image_next_raft_id(i)) > 0 &&
        image_feature(i, "fluxmq.version") >= CAUTIOUS_REWIND_LEVEL)
        image_edit_shares(i)->recovery =
            (struct share_recovery){.base_ms = 0, .until_ms = image_time_ms(i) + SHARE_RECOVERY_MS};
}

MetaOutcome *fsm_form_cluster(struct fsm_step *s, const MetaFormCluster *c)
{
    struct str id = proto_view(c->cluster_id), old = image_cluster_id(s->after);
    MetaOutcome *o;

    if (old.len > 0 && !str_eq(old, id))
        return outcome_new(ERR_INCONSISTENT_CLUSTER_ID,
                           "Expected cluster ID %.*s, but got cluster ID %.*s", STR_ARG(old),
                           STR_ARG(id));
    if (id.len <= 0 || id.len > CLUSTER_ID_MAX || c->n_features > FEATURES_FINALIZED_MAX ||
        c->n_configs > CONFIG_ENTRIES_MAX)
        return outcome_new(ERR_INVALID_REQUEST, "The cluster cannot be formed like this.");
    if (old.len == 0) {
        image_set_cluster_id(s->after, id);
        for (size_t i = 0; i < c->n_features; i++) {
            struct str name = proto_view(c->features[i]->name);

            if (name.len > 0 && name.len <= FEATURE_NAME_MAX && c->features[i]->level > 0 &&
                c->features[i]->level <= INT16_MAX)
                image_put_feature(s->after, name, (int16_t)c->features[i]->level);
        }
        for (size_t i = 0; i < c->n_configs; i++)
            image_put_config(s->after, CONFIG_BROKER, STR_EMPTY, proto_view(c->configs[i]->key),
                             proto_view(c->configs[i]->value));
        if (c->n_configs > 0)
            step_config_changed(s, CONFIG_BROKER, STR_EMPTY);
        if (c->users != NULL && image_feature(s->after, "fluxmq.version") >= SECURITY_LEVEL)
            meta_outcome__free_unpacked(fsm_alter_users(s, c->users), NULL);
        image_set_features_epoch(s->after, (int64_t)s->index);
        s->features_changed = true;
        note_empty_base(s->after);
    }
    o = outcome_new(ERR_NONE, NULL);
    o->value = image_features_epoch(s->after);
    return o;
}

/* ---- features ---- */

/* Every node that knows TRANSACTIONS_LEVEL knows all its levels, without registering them. */
static bool is_transaction_version(const struct fsm_step *s, const char *name)
{
    return str_eq_lit(proto_view(name), TRANSACTION_VERSION) &&
           image_feature(s->after, "fluxmq.version") >= TRANSACTIONS_LEVEL;
}

static int16_t level_of(const struct fsm_step *s, const char *name)
{
    if (is_transaction_version(s, name))
        return txn_table_version(image_txns(s->after));
    return image_feature(s->after, name);
}

static void set_level(struct fsm_step *s, const char *name, int16_t level)
{
    if (str_eq_lit(proto_view(name), "fluxmq.version") && level >= SCHEMA_SCOPES_LEVEL &&
        level_of(s, name) < SCHEMA_SCOPES_LEVEL)
        fsm_split_schema_settings(s->after);
    if (is_transaction_version(s, name))
        image_edit_txns(s->after)->versions_disabled =
            (int16_t)(TRANSACTION_VERSION_MAX - MIN(level, TRANSACTION_VERSION_MAX));
    else
        image_put_feature(s->after, proto_view(name), level);
}

/* The refusal of one update, in Kafka's words; false when it may be. */
static bool feature_refused(const struct fsm_step *s, int32_t node,
                            const MetaUpdateFeatures__Update *u, MetaItemOutcome *item)
{
    struct str name = proto_view(u->name);
    int16_t current = level_of(s, u->name);
    const char *problem = NULL;
    struct errmsg why;

    if (u->upgrade_type < 1 || u->upgrade_type > 3) {
        problem = "The controller does not support the given upgrade type.";
    } else if (u->level < 0) {
        problem = "A feature version cannot be less than 0.";
    } else if (name.len == 0 || name.len > FEATURE_NAME_MAX || u->supported_max <= 0) {
        errmsg_set(&why, "Local controller %d does not support this feature.", node);
        problem = why.text;
    } else if (u->level > INT16_MAX || u->level < u->supported_min || u->level > u->supported_max) {
        errmsg_set(&why, "Local controller %d only supports versions %d-%d", node, u->supported_min,
                   u->supported_max);
        problem = why.text;
    } else if (u->level < current && u->upgrade_type == 1) {
        problem = "Can't downgrade the version of this feature without setting the upgrade type "
                  "to either safe or unsafe downgrade.";
    } else if (u->level > current && u->upgrade_type != 1) {
        problem = "Can't downgrade to a newer version.";
    } else if (u->level < current && str_eq_lit(name, "fluxmq.version")) {
        /* Snapshots that older software reads would leave it out. */
        problem = "The metadata may hold what the older version does not know.";
    } else if (str_eq_lit(name, "fluxmq.version") && current < BUDGET_LEVEL &&
               u->level >= BUDGET_LEVEL && !budget_may_begin(s->after)) {
        problem = "The metadata is too large for the size budget of that level. Delete unused "
                  "topics, groups or transactional ids first.";
    }
    for (const struct broker_image *b = image_broker_next(s->after, -1);
         problem == NULL && b != NULL; b = image_broker_next(s->after, b->id)) {
        int32_t min = 0, max = is_transaction_version(s, u->name) ? TRANSACTION_VERSION_MAX : 0;

        for (int32_t f = 0; f < b->feature_count; f++) {
            if (str_eq(b->features[f].name, name)) {
                min = b->features[f].min;
                max = b->features[f].max;
            }
        }
        if (u->level >= min && u->level <= max)
            continue;

        const char *role = b->controller_only ? "Controller" : "Broker";

        if (max == 0)
            errmsg_set(&why, "%s %d does not support this feature.", role, b->id);
        else
            errmsg_set(&why, "%s %d only supports versions %d-%d", role, b->id, min, max);
        problem = why.text;
    }
    if (problem == NULL)
        return false;
    item_set(item, ERR_INVALID_UPDATE_VERSION, "Invalid update version %d for feature %.*s. %s",
             u->level, STR_ARG(name), problem);
    return true;
}

MetaOutcome *fsm_update_features(struct fsm_step *s, int32_t node, const MetaUpdateFeatures *c)
{
    const struct feature_image *finalized;
    MetaOutcome *o;
    bool refused = false, changed = false;
    int16_t old_level = image_feature(s->after, "fluxmq.version");

    if (c->n_updates > FEATURES_FINALIZED_MAX ||
        image_features(s->after, &finalized) + (int32_t)c->n_updates > 2 * FEATURES_FINALIZED_MAX)
        return outcome_new(ERR_INVALID_REQUEST, "Too many features.");
    o = outcome_new(ERR_NONE, NULL);
    outcome_set_items(o, c->n_updates);
    for (size_t i = 0; i < c->n_updates; i++) {
        proto_set_str(&o->items[i]->name, proto_view(c->updates[i]->name));
        if (feature_refused(s, node, c->updates[i], o->items[i])) {
            refused = true;
            if (o->error == ERR_NONE && c->all_or_nothing) {
                o->error = o->items[i]->error;
                proto_set_str(&o->message, proto_view(o->items[i]->message));
            }
        }
    }
    for (size_t i = 0; i < c->n_updates && !(refused && c->all_or_nothing); i++) {
        const MetaUpdateFeatures__Update *u = c->updates[i];

        if (o->items[i]->error != ERR_NONE || level_of(s, u->name) == u->level)
            continue;
        set_level(s, u->name, (int16_t)u->level);
        changed = true;
    }
    if (changed) {
        image_set_features_epoch(s->after, (int64_t)s->index);
        s->features_changed = true;
        settle_coordinators(s);
        fsm_tier_on_features(s, old_level);
    }
    o->value = image_features_epoch(s->after);
    return o;
}

/* ---- producer ids ---- */

MetaOutcome *fsm_allocate_producer_ids(struct fsm_step *s, const MetaAllocateProducerIds *c)
{
    MetaOutcome *o = check_broker_epoch(s, c->node, c->broker_epoch);
    int32_t count = c->count > 0 ? c->count : PRODUCER_ID_BLOCK;
    int64_t next = image_next_producer_id(s->after);

    if (o != NULL)
        return o;
    if (count > PRODUCER_ID_BLOCK_MAX || next > INT64_MAX - count)
        return outcome_new(ERR_UNKNOWN_SERVER_ERROR,
                           "The block of producer ids is too large, or there are none left.");
    image_set_next_producer_id(s->after, next + count);
    o = outcome_new(ERR_NONE, NULL);
    o->value = next;
    o->count = count;
    return o;
}

/* Q37 */
MetaOutcome *fsm_reserve_ids(struct fsm_step *s, const MetaReserveIds *c)
{
    struct schema_table *t = image_edit_schemas(s->after);
    struct id_blocks lost;

    if (image_feature(s->after, "fluxmq.version") < RESERVED_IDS_LEVEL ||
        !id_blocks_load(&lost, c->lost_schema_blocks.data, c->lost_schema_blocks.len))
        return outcome_new(ERR_INVALID_REQUEST, "These ids cannot be reserved.");
    image_set_next_producer_id(s->after,
                               MAX(image_next_producer_id(s->after), c->producer_id_floor));
    t->id_floor = MAX(t->id_floor, c->schema_id_floor);
    (void)id_blocks_merge(&t->lost_blocks, &lost);
    return outcome_new(ERR_NONE, NULL);
}
