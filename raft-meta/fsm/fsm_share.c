#include "raft-meta/fsm/fsm_share.h"

#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_share_drops.h"
#include "raft-meta/fsm/group_change.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_kind.h"
#include "raft-meta/image/share_table.h"

/* ---- groups ---- */

static const uint8_t share_group_key[] = {GROUP_RECORD_SHARE};
#define SHARE_GROUP_KEY ((struct bytes){share_group_key, sizeof share_group_key})

bool fsm_is_share_group(const struct image *i, struct str group)
{
    const struct group_image *g = group_table_find(image_groups(i), group);

    return g != NULL && group_stored_kind(g) == GROUP_SHARE;
}

bool fsm_is_non_share_group(const struct image *i, struct str group)
{
    const struct group_image *g = group_table_find(image_groups(i), group);
    struct topic_partition place = TOPIC_PARTITION_FIRST;
    struct committed_offset committed;
    struct pending_offset pending;
    struct group_summary summary;

    return g != NULL && group_stored_kind(g) != GROUP_SHARE &&
           (group_stored_summary(g, &summary) || group_image_offset_next(g, &place, &committed) ||
            group_image_pending_next(g, NULL, &pending));
}

bool fsm_change_mixes_kinds(const struct image *i, const MetaGroupChange *c)
{
    const struct str group = proto_view(c->group);

    if (c->forget)
        return false;
    if (fsm_is_share_group(i, group))
        return group_change_stores(c, GROUP_RECORD_CLASSIC) ||
               group_change_stores(c, GROUP_RECORD_CONSUMER);
    return group_change_is_of_share_group(c) && fsm_is_non_share_group(i, group);
}

/* An empty value is a group without members. */
void fsm_put_empty_share_group(struct fsm_step *s, struct str group)
{
    group_table_put_record(image_edit_groups(s->after), group, SHARE_GROUP_KEY,
                           (struct bytes){(const uint8_t *)"", 0});
}

/* ---- what brokers propose ---- */

/* It has no state epoch, so it cannot pass in AdvanceShares. */
static bool is_valid_import(const MetaShareBases__Item *item)
{
    return item->state_epoch == 0 && item->base_leader_epoch >= 0 &&
           item->group.len <= GROUP_ID_MAX &&
           memchr(item->group.data, '\0', item->group.len) == NULL;
}

/* Fills all of `out` except for its state epoch. */
static enum err read_item(const struct image *i, int32_t node, const MetaShareBases__Item *item,
                          struct share_image *out)
{
    *out = (struct share_image){
        .place.partition = item->partition,
        .base_offset = item->base_offset,
        .base_leader_epoch =
            item->base_leader_epoch >= 0 ? item->base_leader_epoch : item->leader_epoch,
    };
    if (!proto_uuid(&item->topic_id, &out->place.topic) || item->group.len == 0 ||
        item->base_offset < 0)
        return ERR_INVALID_REQUEST;

    const struct topic_image *t = image_topic_by_id(i, &out->place.topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, item->partition) : NULL;

    if (p == NULL)
        return ERR_UNKNOWN_TOPIC_OR_PARTITION;
    if (item->leader_epoch == SHARE_IMPORT_EPOCH)
        return is_valid_import(item) ? ERR_NONE : ERR_INVALID_REQUEST;
    if (p->leader != node || p->leader_epoch != item->leader_epoch)
        return ERR_FENCED_LEADER_EPOCH;
    return ERR_NONE;
}

static void put_share(struct fsm_step *s, struct str group, const struct share_image *share)
{
    share_table_put(image_edit_shares(s->after), group, share,
                    image_topic_by_id(s->after, &share->place.topic)->partition_count);
}

static bool may_add(const struct image *i, struct str group, const struct topic_partition *place)
{
    const struct share_table *t = image_shares(i);

    return t->count < SHARE_PARTITIONS_MAX &&
           budget_allows(i, BUDGET_EXISTING_CLIENT_STATE, share_table_growth(t, group, place));
}

static bool predates_recovery(const struct share_table *t, const struct share_image *share)
{
    const int32_t count = pmap_count(&t->lost);

    return count > 0 && share->state_epoch <= share_table_lost(t, count - 1)->after;
}

/* An import counts as a reset, so another replica's copy does not take the group back again. Only a
 * copy that knows of a later reset does. */
static bool yields_to_import(const struct share_table *t, const struct share_image *old,
                             uint64_t imported_epoch)
{
    if (predates_recovery(t, old))
        return old->state_epoch < imported_epoch;
    return !old->was_reset || (old->imported_epoch != 0 && old->imported_epoch < imported_epoch);
}

/* SH4: a consumer that came before the import may have started too late, so its share partition
 * goes back. */
static enum err import_start(struct fsm_step *s, struct str group, struct share_image share)
{
    const struct share_table *t = image_shares(s->after);
    const struct share_image *old = share_table_find(t, group, &share.place);
    const bool is_new_group = group_table_find(image_groups(s->after), group) == NULL;

    if (fsm_is_non_share_group(s->after, group))
        return ERR_GROUP_ID_NOT_FOUND;
    if (old != NULL && !yields_to_import(t, old, share.imported_epoch))
        return ERR_NONE;
    if ((old == NULL && !may_add(s->after, group, &share.place)) ||
        (is_new_group && !fsm_group_may_grow(s, group)))
        return ERR_GROUP_MAX_SIZE_REACHED;
    if (old != NULL) {
        const struct topic_image *topic = image_topic_by_id(s->after, &share.place.topic);

        share.base_offset = MIN(share.base_offset, old->base_offset);
        /* SH6: only the imported epoch shows whether the offset is of another log. Below level 20,
         * it stays only if it is above the leader's. */
        if (share.imported_epoch == 0 &&
            share.base_leader_epoch <= topic_partition(topic, share.place.partition)->leader_epoch)
            share.base_leader_epoch = MIN(share.base_leader_epoch, old->base_leader_epoch);
    }
    share.state_epoch = s->index;
    share.was_reset = true;
    put_share(s, group, &share);
    if (is_new_group)
        fsm_put_empty_share_group(s, group);
    return ERR_NONE;
}

static enum err create(struct fsm_step *s, const MetaShareBases__Item *item,
                       struct share_image share)
{
    const struct share_table *t = image_shares(s->after);
    const struct str group = proto_bytes_view(&item->group);
    const int32_t first_added = share_table_first_added(t, group, &share.place.topic);

    if (item->leader_epoch == SHARE_IMPORT_EPOCH) {
        share.imported_epoch = item->imported_epoch;
        return import_start(s, group, share);
    }
    if (!fsm_is_share_group(s->after, group))
        return ERR_GROUP_ID_NOT_FOUND;
    if (share_table_find(t, group, &share.place) != NULL)
        return ERR_NONE;
    if (!may_add(s->after, group, &share.place))
        return ERR_GROUP_MAX_SIZE_REACHED;
    /* SH4: all records of an added partition are newer than the group's start in the topic. */
    if (first_added >= 0 && share.place.partition >= first_added) {
        share.base_offset = 0;
        /* Y22: a link that follows the topic's other partitions may replace this one too. */
        share.copy.is_copied =
            share_table_next(t, group, &(struct topic_partition){share.place.topic, -1})
                ->copy.is_copied;
    }
    share.state_epoch = s->index;
    put_share(s, group, &share);
    return ERR_NONE;
}

static enum err advance(struct fsm_step *s, const MetaShareBases__Item *item,
                        struct share_image share)
{
    const struct str group = proto_bytes_view(&item->group);
    const struct share_image *old = share_table_find(image_shares(s->after), group, &share.place);

    if (old == NULL || old->state_epoch != item->state_epoch)
        return ERR_FENCED_STATE_EPOCH;
    share.state_epoch = old->state_epoch;
    share.was_reset = old->was_reset;
    share.imported_epoch = old->imported_epoch;
    share.copy = old->copy;
    put_share(s, group, &share);
    return ERR_NONE;
}

static MetaOutcome *apply_items(struct fsm_step *s, int32_t node, const MetaShareBases *c,
                                enum err (*apply)(struct fsm_step *, const MetaShareBases__Item *,
                                                  struct share_image))
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    for (size_t k = 0; k < c->n_items; k++) {
        struct share_image share;
        enum err e = read_item(s->after, node, c->items[k], &share);

        if (e == ERR_NONE)
            e = apply(s, c->items[k], share);
        if (e == ERR_NONE)
            continue;
        if (o->n_items == 0)
            outcome_set_items(o, c->n_items);
        o->items[k]->error = e;
    }
    return o;
}

MetaOutcome *fsm_create_shares(struct fsm_step *s, int32_t node, const MetaShareBases *c)
{
    return apply_items(s, node, c, create);
}

MetaOutcome *fsm_advance_shares(struct fsm_step *s, int32_t node, const MetaShareBases *c)
{
    return apply_items(s, node, c, advance);
}

/* ---- new topics ---- */

static bool chooses_later_start(const struct image *i, struct str group)
{
    struct str reset;

    return image_config_get(i, CONFIG_GROUP, group, STR_LIT("share.auto.offset.reset"), &reset) &&
           !str_eq_lit(reset, "earliest");
}

void fsm_share_start_topic(struct fsm_step *s, struct str group, const struct topic_image *t)
{
    const struct share_image share = {.place = {t->id, 0},
                                      .state_epoch = s->index,
                                      .base_leader_epoch = topic_partition(t, 0)->leader_epoch};

    /* A mirror may begin above 0, and a start below the log's is reported as a loss. */
    if ((s->link != NULL && !chooses_later_start(s->after, group)) || MUTANT(955))
        return;
    /* All partitions count as added (SH4), so their leaders create the other share partitions. */
    if (may_add(s->after, group, &share.place))
        share_table_put(image_edit_shares(s->after), group, &share, 0);
}

/* ---- what operators ask for ---- */

static bool is_well_formed(const MetaAlterShares *c)
{
    for (size_t k = 0; k < c->n_resets; k++) {
        const MetaAlterShares__Reset *r = c->resets[k];

        if (r->topic_id.len != sizeof(struct uuid) || r->n_offsets != r->n_partitions)
            return false;
        for (size_t p = 0; p < r->n_offsets; p++) {
            if (r->offsets[p] < 0)
                return false;
        }
    }
    for (size_t k = 0; k < c->n_deleted_topics; k++) {
        if (c->deleted_topics[k].len != sizeof(struct uuid))
            return false;
    }
    return c->group[0] != '\0' && strlen(c->group) <= GROUP_ID_MAX;
}

/* Returns the refusal, or NULL. */
static MetaOutcome *check_group(const struct fsm_step *s, const MetaAlterShares *c)
{
    const struct str group = proto_view(c->group);
    const struct group_image *g = group_table_find(image_groups(s->after), group);

    if (g == NULL && c->n_resets == 0)
        return outcome_new(ERR_GROUP_ID_NOT_FOUND, "The group does not exist.");
    if (g == NULL)
        return fsm_group_may_grow(s, group) ? NULL
                                            : outcome_new(ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
    if (group_stored_kind(g) != GROUP_SHARE)
        return outcome_new(ERR_GROUP_ID_NOT_FOUND, "The group is not a share group.");
    if (group_stored_member_count(g) > 0)
        return outcome_new(ERR_NON_EMPTY_GROUP,
                           "The group is not empty. Stop its consumers first.");
    return NULL;
}

/* If the topic has been deleted meanwhile, the result is as if the reset had come first. */
static void reset_topic(struct fsm_step *s, struct str group, const MetaAlterShares__Reset *r)
{
    struct share_image share = {.state_epoch = s->index, .was_reset = true};

    CHECK(proto_uuid(&r->topic_id, &share.place.topic));

    const struct topic_image *t = image_topic_by_id(s->after, &share.place.topic);

    for (size_t k = 0; t != NULL && k < r->n_partitions; k++) {
        const struct partition_image *p = topic_partition(t, r->partitions[k]);

        if (p == NULL)
            continue;
        share.place.partition = r->partitions[k];
        share.base_offset = r->offsets[k];
        share.base_leader_epoch = p->leader_epoch;
        put_share(s, group, &share);
        fsm_drops_on_reset(s, group, &share);
    }
}

/* Returns the refusal, or NULL. */
static MetaOutcome *check_growth(const struct image *i, const struct share_table *before)
{
    if (image_shares(i)->count > SHARE_PARTITIONS_MAX)
        return outcome_new(ERR_POLICY_VIOLATION,
                           "The cluster would have more than %d share partitions. Delete unused "
                           "share groups first.",
                           SHARE_PARTITIONS_MAX);
    if (image_shares(i)->bytes > before->bytes && !budget_allows(i, BUDGET_NEW_CLIENT_STATE, 0))
        return outcome_new(ERR_POLICY_VIOLATION, BUDGET_REFUSAL);
    return NULL;
}

MetaOutcome *fsm_alter_shares(struct fsm_step *s, const MetaAlterShares *c)
{
    const struct str group = proto_view(c->group);
    struct share_table *t = image_edit_shares(s->after);
    MetaOutcome *refusal = is_well_formed(c)
                               ? check_group(s, c)
                               : outcome_new(ERR_INVALID_REQUEST, "The command is malformed.");

    if (refusal != NULL)
        return refusal;

    struct share_table before = share_table_share(t);

    for (size_t k = 0; k < c->n_deleted_topics; k++) {
        struct uuid topic;

        CHECK(proto_uuid(&c->deleted_topics[k], &topic));
        share_table_remove(t, group, topic);
    }
    for (size_t k = 0; k < c->n_resets; k++)
        reset_topic(s, group, c->resets[k]);
    refusal = check_growth(s->after, &before);
    if (refusal != NULL) {
        share_table_drop(t);
        *t = before;
        return refusal;
    }
    share_table_drop(&before);
    if (!fsm_is_share_group(s->after, group))
        fsm_put_empty_share_group(s, group);
    return outcome_new(ERR_NONE, NULL);
}
