/* raft-meta/fsm/fsm_group.c -- who coordinates groups, and what they decide.
 *
 * Coordinators judge; the state machine only asks whether it is still theirs to judge [H7]: a
 * deposed one changes nothing any more, whatever it had on its way.
 */
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"

#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_group_parts.h"
#include "raft-meta/fsm/stale_position.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/fsm/topic_readers.h"
#include "raft-meta/image/share_table.h"

#define GROUPS_BYTES_MAX (512ll << 20) /* of group_table.bytes */
/* Abandoned groups leave this much free, below that limit and below the budget's marks (GR7). */
#define GROUPS_RESERVE_BYTES (128ll << 20)
#define BUDGET_RESERVE_BYTES (64ll << 20)
/* More than one item of a command can add to the image's usage. */
#define ITEM_USAGE_MAX (32 * (int64_t)COMMAND_BYTES_MAX)

/* ---- coordinators ---- */

static void give_shard(struct fsm_step *s, int32_t shard, int32_t node)
{
    struct group_shard *at = &image_edit_groups(s->after)->shards[shard];

    if (at->node == node)
        return;
    at->node = node;
    at->epoch++;
    s->coordinators_changed = true;
}

/* The live node with the fewest shards, or with the most; the least id among equals. */
static int32_t pick(const struct fsm_step *s, bool most, int32_t *count)
{
    const struct group_table *t = image_groups(s->after);
    int32_t best = -1;

    for (const struct broker_image *b = image_broker_next(s->after, -1); b != NULL;
         b = image_broker_next(s->after, b->id)) {
        int32_t held = 0;

        if (!broker_is_active(s->after, b->id))
            continue;
        for (int32_t i = 0; i < GROUP_SHARDS; i++)
            held += t->shards[i].node == b->id ? 1 : 0;
        if (best < 0 || (most ? held > *count : held < *count)) {
            best = b->id;
            *count = held;
        }
    }
    return best;
}

void settle_coordinators(struct fsm_step *s)
{
    struct group_shard *shards = image_edit_groups(s->after)->shards;
    int32_t least = 0, most = 0;

    if (image_feature(s->after, "fluxmq.version") < GROUPS_LEVEL)
        return;
    for (int32_t i = 0; i < GROUP_SHARDS; i++) {
        if (shards[i].node >= 0 && !broker_is_active(s->after, shards[i].node))
            give_shard(s, i, -1);
    }
    for (int32_t i = 0; i < GROUP_SHARDS; i++) {
        if (shards[i].node < 0)
            give_shard(s, i, pick(s, false, &least));
    }
    for (;;) {
        int32_t to = pick(s, false, &least), from = pick(s, true, &most), i = 0;

        if (most - least <= 1)
            return;
        while (shards[i].node != from)
            i++;
        give_shard(s, i, to);
    }
}

enum err fsm_check_coordinator(const struct fsm_step *s, int32_t node, struct str group,
                               int32_t epoch)
{
    const struct group_shard *shard = &image_groups(s->after)->shards[group_shard_of(group)];

    if ((shard->node != node || shard->epoch != epoch) && !MUTANT(16))
        return ERR_NOT_COORDINATOR;
    return group.len <= GROUP_ID_MAX ? ERR_NONE : ERR_NOT_COORDINATOR;
}

/* ---- what they decide ---- */

static struct bytes view(const ProtobufCBinaryData *b)
{
    return (struct bytes){b->data, (int32_t)b->len};
}

static enum err change_group(struct fsm_step *s, int32_t node, const MetaGroupChange *c)
{
    struct str id = proto_view(c->group);
    struct group_table *t = image_edit_groups(s->after);
    enum err e = fsm_check_coordinator(s, node, id, c->coordinator_epoch);

    if (e != ERR_NONE)
        return e;
    if (fsm_change_mixes_kinds(s->after, c))
        return ERR_GROUP_ID_NOT_FOUND;
    if (c->only_if_unused && share_table_next(image_shares(s->after), id, NULL) != NULL)
        return ERR_NONE;
    if (c->part != 0) {
        e = group_parts_apply(t, id, c);
        link_positions_follow_members(s, id);
        if (e == ERR_NONE)
            topic_readers_on_change(s, c);
        return e;
    }
    if (c->forget) {
        group_table_remove(t, id);
        share_table_remove_group(image_edit_shares(s->after), id);
    }
    for (size_t i = 0; i < c->n_removed; i++)
        group_table_remove_record(t, id, view(&c->removed[i]));
    if (c->anew)
        group_table_clear_records(t, id);
    for (size_t i = 0; i < c->n_records; i++)
        group_table_put_record(t, id, view(&c->records[i]->key), view(&c->records[i]->value));
    link_positions_follow_members(s, id);
    topic_readers_on_change(s, c);
    return ERR_NONE;
}

static struct str text_of(const ProtobufCBinaryData *b)
{
    return (struct str){(const char *)b->data, (int32_t)b->len};
}

static bool topic_is_whole(const MetaCommitOffsets__Topic *t)
{
    return t->n_offsets == t->n_partitions && t->n_leader_epochs == t->n_partitions &&
           (t->n_metadata == t->n_partitions || t->n_metadata == 0);
}

static bool has_offset(const struct group_table *t, struct str group,
                       const struct topic_partition *place)
{
    const struct group_image *g = group_table_find(t, group);
    struct committed_offset ignored;

    return g != NULL && group_image_offset(g, place, &ignored);
}

/* A commit supersedes the pending offsets that were written before it, so that their transactions
 * cannot rewind it (P6). */
static void put_committed(struct group_table *t, struct group_image *g,
                          const struct topic_partition *place, const struct committed_offset *o,
                          uint64_t order)
{
    group_table_put_offset(t, g, place, o);
    if (!MUTANT(46))
        group_table_supersede_pending(t, g, place, order);
}

/* With `like`, the offsets become pending. */
static void commit_topic(struct fsm_step *s, const MetaCommitOffsets *c,
                         const MetaCommitOffsets__Topic *t, const struct pending_offset *like)
{
    int64_t now_ms = image_time_ms(s->after);
    struct group_table *groups = image_edit_groups(s->after);
    struct group_image *g = NULL; /* made only for what it commits */
    const struct topic_image *topic;
    struct topic_partition place;

    if (!proto_uuid(&t->topic_id, &place.topic))
        return;
    topic = image_topic_by_id(s->after, &place.topic);
    for (size_t i = 0; topic != NULL && i < t->n_partitions; i++) {
        struct committed_offset o = {
            .offset = t->offsets[i],
            .leader_epoch = t->leader_epochs[i],
            .commit_ms = now_ms,
            .expire_ms = c->retention_ms >= 0 ? now_ms + c->retention_ms : 0,
            .metadata = t->n_metadata > 0 ? text_of(&t->metadata[i]) : STR_EMPTY,
        };

        place.partition = t->partitions[i];

        const struct partition_image *p = topic_partition(topic, place.partition);

        if (p == NULL || o.metadata.len > OFFSET_METADATA_MAX ||
            (c->adopted && has_offset(groups, proto_view(c->group), &place)))
            continue;

        struct committer from =
            stale_position_committer(s->after, proto_view(c->group), &place, p, o.leader_epoch);

        from.has_begun_anew = c->follows_fetch || like != NULL;
        stale_position_place_commit(s->after, p, &from, &o);
        if (g == NULL)
            g = group_table_make(groups, proto_view(c->group));
        if (like != NULL) {
            struct pending_offset pending = *like;

            pending.place = place;
            pending.value = o;
            group_table_put_pending(groups, g, &pending);
        } else {
            put_committed(groups, g, &place, &o, UINT64_MAX);
        }
    }
}

/* What has been deleted meanwhile has no offset any more, and nobody can tell the difference: the
 * commit came before. What is adopted came before all that a coordinator here has decided. */
static enum err commit_offsets(struct fsm_step *s, int32_t node, const MetaCommitOffsets *c)
{
    struct str id = proto_view(c->group);
    enum err e = c->adopted ? ERR_NONE : fsm_check_coordinator(s, node, id, c->coordinator_epoch);

    if (e != ERR_NONE)
        return e;
    for (size_t i = 0; i < c->n_topics; i++) {
        if (!topic_is_whole(c->topics[i]))
            return ERR_INVALID_REQUEST;
    }
    if (fsm_is_share_group(s->after, id))
        return ERR_GROUP_ID_NOT_FOUND;
    for (size_t i = 0; i < c->n_removed; i++) {
        const MetaCommitOffsets__Removed *r = c->removed[i];
        struct topic_partition place = {.partition = -1};

        if (!proto_uuid(&r->topic_id, &place.topic))
            continue;
        topic_readers_on_deletion(s, id, &place.topic);
        if (r->n_partitions == 0)
            group_table_remove_offset(image_edit_groups(s->after), id, &place);
        for (size_t p = 0; p < r->n_partitions; p++) {
            place.partition = MAX(r->partitions[p], 0);
            group_table_remove_offset(image_edit_groups(s->after), id, &place);
        }
    }
    for (size_t i = 0; i < c->n_topics; i++)
        commit_topic(s, c, c->topics[i], NULL);
    return ERR_NONE;
}

static int64_t groups_bytes_max(bool is_known)
{
    return is_known ? GROUPS_BYTES_MAX / 4 * 5 : GROUPS_BYTES_MAX;
}

static bool budget_allows_group(const struct image *i, bool is_known)
{
    return budget_allows(i, is_known ? BUDGET_EXISTING_CLIENT_STATE : BUDGET_NEW_CLIENT_STATE, 0);
}

bool fsm_group_may_grow(const struct fsm_step *s, struct str group)
{
    const struct group_table *t = image_groups(s->after);
    bool is_known = group_table_find(t, group) != NULL;

    return t->bytes < groups_bytes_max(is_known) && budget_allows_group(s->after, is_known);
}

bool fsm_groups_have_room(const struct image *i, int64_t bytes)
{
    return image_groups(i)->bytes + bytes <= groups_bytes_max(true) &&
           budget_allows(i, BUDGET_EXISTING_CLIENT_STATE, bytes);
}

int64_t fsm_groups_excess_bytes(const struct image *i)
{
    int64_t in_table = image_groups(i)->bytes - (GROUPS_BYTES_MAX - GROUPS_RESERVE_BYTES);
    int64_t in_image = BUDGET_RESERVE_BYTES - budget_room(i, BUDGET_NEW_CLIENT_STATE);

    return MAX(in_table, in_image);
}

enum err fsm_check_pending(const struct fsm_step *s, int32_t node, const MetaCommitOffsets *c)
{
    struct str id = proto_view(c->group);
    enum err e = fsm_check_coordinator(s, node, id, c->coordinator_epoch);

    if (e != ERR_NONE)
        return e;
    for (size_t i = 0; i < c->n_topics; i++) {
        if (!topic_is_whole(c->topics[i]))
            return ERR_INVALID_REQUEST;
    }
    if (fsm_is_share_group(s->after, id))
        return ERR_GROUP_ID_NOT_FOUND;
    if (c->adopted || c->retention_ms >= 0)
        return ERR_INVALID_REQUEST;
    return fsm_group_may_grow(s, id) ? ERR_NONE : ERR_GROUP_MAX_SIZE_REACHED;
}

void fsm_put_pending(struct fsm_step *s, const MetaCommitOffsets *c,
                     const struct pending_offset *like)
{
    for (size_t i = 0; i < c->n_topics; i++)
        commit_topic(s, c, c->topics[i], like);
}

void fsm_settle_pending(struct fsm_step *s, struct str group, int64_t producer_id, bool commit)
{
    struct group_table *t = image_edit_groups(s->after);
    struct pending_offset p;

    if (group_table_find(t, group) == NULL)
        return;
    for (struct group_image *g = group_table_make(t, group);
         group_image_pending_of(g, producer_id, &p);) {
        if (commit && image_topic_by_id(s->after, &p.place.topic) != NULL)
            put_committed(t, g, &p.place, &p.value, p.order);
        group_table_remove_pending(t, g, &p);
    }
    group_table_remove_if_empty(t, group);
}

/* GR7. The group may have committed since the leader looked, so each offset is compared again. */
static enum err remove_passed(struct fsm_step *s, const MetaCommitOffsets *c)
{
    const struct str id = proto_view(c->group);
    struct group_table *t = image_edit_groups(s->after);

    for (size_t i = 0; i < c->n_removed; i++) {
        if (c->removed[i]->n_log_starts != c->removed[i]->n_partitions)
            return ERR_INVALID_REQUEST;
    }
    for (size_t i = 0; i < c->n_removed; i++) {
        const MetaCommitOffsets__Removed *r = c->removed[i];
        struct topic_partition place;

        for (size_t p = 0; p < r->n_partitions && proto_uuid(&r->topic_id, &place.topic); p++) {
            const struct group_image *g = group_table_find(t, id);
            struct committed_offset o;

            place.partition = r->partitions[p];
            if (g != NULL && group_image_offset(g, &place, &o) &&
                (o.offset < r->log_starts[p] || MUTANT(936)) &&
                !group_image_offset_is_pending(g, &place))
                group_table_remove_offset(t, id, &place);
        }
    }
    return ERR_NONE;
}

static enum err apply_item(struct fsm_step *s, int32_t node, const MetaGroupBatch__Item *i)
{
    if (i->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE)
        return change_group(s, node, i->change);
    if (i->body_case == META_GROUP_BATCH__ITEM__BODY_COMMIT)
        return i->commit->by_leader ? remove_passed(s, i->commit)
                                    : commit_offsets(s, node, i->commit);
    return ERR_INVALID_REQUEST;
}

static bool is_known(const struct group_table *t, const MetaGroupBatch__Item *i)
{
    const char *id =
        i->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE ? i->change->group : i->commit->group;

    return group_table_find(t, proto_view(id)) != NULL;
}

/* Whether the table has grown from `before` to more than is allowed. */
static bool has_outgrown(const struct image *i, const struct group_table *before, bool is_known)
{
    const struct group_table *t = image_groups(i);

    if (t->bytes > before->bytes && t->bytes > groups_bytes_max(is_known))
        return true;
    return t->bytes + t->framing_bytes > before->bytes + before->framing_bytes &&
           !budget_allows_group(i, is_known);
}

/* Whoever makes groups without end is refused before the nodes run out of memory, and the groups
 * that are there have room left. */
enum err fsm_group_item(struct fsm_step *s, int32_t node, const MetaGroupBatch__Item *i)
{
    struct group_table *t = image_edit_groups(s->after), before;
    enum err e;

    if ((t->bytes <= GROUPS_BYTES_MAX - COMMAND_BYTES_MAX &&
         budget_allows(s->after, BUDGET_NEW_CLIENT_STATE, ITEM_USAGE_MAX)) ||
        (i->body_case != META_GROUP_BATCH__ITEM__BODY_CHANGE &&
         i->body_case != META_GROUP_BATCH__ITEM__BODY_COMMIT))
        return apply_item(s, node, i);
    before = group_table_share(t);
    e = apply_item(s, node, i);
    if (has_outgrown(s->after, &before, is_known(&before, i))) {
        group_table_drop(t);
        *t = before;
        if (i->body_case == META_GROUP_BATCH__ITEM__BODY_CHANGE && i->change->part != 0)
            group_parts_discard(t, proto_view(i->change->group));
        return ERR_GROUP_MAX_SIZE_REACHED;
    }
    group_table_drop(&before);
    return e;
}

MetaOutcome *fsm_group_batch(struct fsm_step *s, int32_t node, const MetaGroupBatch *c)
{
    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    for (size_t i = 0; i < c->n_items; i++) {
        enum err e = fsm_group_item(s, node, c->items[i]);

        if (e == ERR_NONE)
            continue;
        if (o->n_items == 0)
            outcome_set_items(o, c->n_items);
        o->items[i]->error = e;
    }
    return o;
}
