#include "raft-meta/fsm/link_positions.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_share_drops.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/groups/group_kind.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/share_table.h"

bool link_copies_shares(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= LINKED_SHARES_LEVEL;
}

/* `share` may be NULL. */
static bool take_share(const struct image *i, const struct share_image *share,
                       struct committed_offset *out)
{
    if (share == NULL || !link_copies_shares(i))
        return false;
    *out = (struct committed_offset){.offset = share->base_offset,
                                     .leader_epoch = -1,
                                     .metadata = STR_EMPTY,
                                     .is_copied = share->copy.is_copied,
                                     .has_safe_offset = share->copy.has_safe_offset,
                                     .safe_offset = share->copy.safe_offset};
    return true;
}

/* No group has both committed offsets and share partitions. */
bool link_position(const struct image *i, const struct group_image *g,
                   const struct topic_partition *place, struct committed_offset *out)
{
    return group_image_offset(g, place, out) ||
           take_share(i, share_table_find(image_shares(i), group_image_id(g), place), out);
}

bool link_position_next(const struct image *i, const struct group_image *g,
                        struct topic_partition *at, struct committed_offset *out)
{
    if (group_image_offset_next(g, at, out))
        return true;

    const struct share_image *share = share_table_next(image_shares(i), group_image_id(g), at);

    if (!take_share(i, share, out))
        return false;
    *at = share->place;
    return true;
}

bool link_group_is_busy(const struct group_image *g)
{
    return group_stored_kind(g) == GROUP_SHARE && group_stored_member_count(g) > 0;
}

/* A share group that a command has created has one record, which is empty. */
bool link_group_has_had_members(const struct group_image *g)
{
    const uint8_t key = GROUP_RECORD_SHARE;

    return group_stored_kind(g) == GROUP_SHARE
               ? group_image_record(g, (struct bytes){&key, 1}).len > 0 || link_group_is_busy(g)
               : group_image_record_count(g) > 0;
}

bool link_owns_share_group(const struct image *i, struct str link, struct str group)
{
    const struct share_table *t = image_shares(i);
    bool reads_mirror = false;

    for (const struct share_image *share = share_table_next(t, group, NULL); share != NULL;
         share = share_table_next(t, group, &share->place)) {
        const struct mirror_image *m = link_table_mirror(image_links(i), &share->place.topic);

        if (!share->copy.is_copied)
            return false;
        reads_mirror = reads_mirror || (mirror_is_running(m) && str_eq(m->link, link));
    }
    return reads_mirror && !link_group_is_busy(group_table_find(image_groups(i), group));
}

bool link_may_add_group_configs(const struct image *i, struct str group)
{
    return link_copies_shares(i) && group_table_find(image_groups(i), group) == NULL;
}

static void put_share(struct fsm_step *s, struct str group, const struct topic_partition *place,
                      const struct committed_offset *o)
{
    struct share_table *t = image_edit_shares(s->after);
    const struct share_image *old = share_table_find(t, group, place);
    struct share_image share = old != NULL ? *old : (struct share_image){.place = *place};
    /* The state topic may be ahead of the base offset. A copy is not, so its state begins anew. */
    const bool is_reset = old == NULL || old->base_offset != o->offset ||
                          (o->is_copied && !old->copy.is_copied && !MUTANT(381));

    if (is_reset) {
        const struct topic_image *topic = image_topic_by_id(s->after, &place->topic);

        share.state_epoch = s->index;
        /* SH6: if the offset may stem from the old one, only the old epoch can show a loss. */
        if (old == NULL || o->offset > old->base_offset)
            share.base_leader_epoch = topic_partition(topic, place->partition)->leader_epoch;
        share.base_offset = o->offset;
        share.was_reset = true;
        share.imported_epoch = 0;
    }
    share.copy = (struct share_copy){.safe_offset = o->has_safe_offset ? o->safe_offset : 0,
                                     .is_copied = o->is_copied,
                                     .has_safe_offset = o->has_safe_offset};
    /* SH4: the link may have missed a partition of the topic, so all of them count as added. */
    share_table_put(t, group, &share, 0);
    if (is_reset)
        fsm_drops_on_reset(s, group, &share);
}

const struct group_image *link_position_put(struct fsm_step *s, const struct group_image *g,
                                            const struct topic_partition *place,
                                            const struct committed_offset *o)
{
    if (group_stored_kind(g) == GROUP_SHARE) {
        put_share(s, group_image_id(g), place, o);
        return g;
    }

    struct group_table *t = image_edit_groups(s->after);
    struct group_image *own = group_table_make(t, group_image_id(g));

    group_table_put_offset(t, own, place, o);
    return own;
}

static int32_t member_count(const struct group_image *g)
{
    return g != NULL ? group_stored_member_count(g) : 0;
}

/* Members from before a reversal do not count, because they may only be waiting to time out. */
void link_positions_follow_members(struct fsm_step *s, struct str group)
{
    const struct group_image *g = group_table_find(image_groups(s->after), group);
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    struct committed_offset o;

    if (link_table_count(image_links(s->after)) == 0 || group_stored_kind(g) != GROUP_SHARE ||
        member_count(g) <= member_count(group_table_find(image_groups(s->before), group)))
        return;
    while (link_position_next(s->after, g, &at, &o)) {
        if (o.is_copied) {
            o.is_copied = false;
            put_share(s, group, &at, &o);
        }
    }
}
