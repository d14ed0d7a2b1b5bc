/* raft-meta/fsm/fsm_link_offsets.c -- the groups' positions that a link copies (Y8, Y22). */
#include <string.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/fsm/link_positions.h"
#include "raft-meta/image/share_table.h"

/* Returns whether the offset was stored. */
static bool copy_offset(struct fsm_step *s, struct str group, const struct topic_partition *place,
                        int64_t offset, struct str metadata)
{
    struct group_table *t = image_edit_groups(s->after);
    const struct group_image *g = group_table_find(t, group);
    struct committed_offset old;
    bool has_old = g != NULL && group_image_offset(g, place, &old);
    bool is_safe = image_feature(s->after, "fluxmq.version") >= SAFE_LINKS_LEVEL; /* Y14 */

    if (has_old && !old.is_copied && !MUTANT(208)) { /* Y8: a local commit wins */
        if (!is_safe || offset < 0 || (!old.has_safe_offset && !fsm_group_may_grow(s, group)))
            return false;
        old.has_safe_offset = true;
        old.safe_offset = offset;
        group_table_put_offset(t, group_table_make(t, group), place, &old);
        return true;
    }
    if (offset < 0) {
        if (has_old)
            group_table_remove_offset(t, group, place);
        return has_old;
    }
    if (metadata.len > OFFSET_METADATA_MAX ||
        ((!has_old || metadata.len > old.metadata.len) && !fsm_group_may_grow(s, group)))
        return false;
    /* Y1: a foreign leader epoch would make consumers wait, or see a truncation. */
    group_table_put_offset(t, group_table_make(t, group), place,
                           &(struct committed_offset){.offset = offset,
                                                      .leader_epoch = -1,
                                                      .commit_ms = image_time_ms(s->after),
                                                      .metadata = metadata,
                                                      .is_copied = true,
                                                      .has_safe_offset = is_safe,
                                                      .safe_offset = offset});
    return true;
}

/* Kafka deletes a share group's offsets only by topic. Returns whether they are gone. */
static bool remove_shares(struct fsm_step *s, const struct group_image *g, const struct uuid *topic)
{
    const struct str group = group_image_id(g);
    struct topic_partition at = {*topic, -1};
    struct committed_offset o;

    while (link_position_next(s->after, g, &at, &o) && uuid_eq(&at.topic, topic))
        if (!o.is_copied)
            return false;
    share_table_remove(image_edit_shares(s->after), group, *topic);
    return true;
}

static bool may_add_share(const struct fsm_step *s, struct str group,
                          const struct topic_partition *place)
{
    const struct share_table *t = image_shares(s->after);

    return t->count < SHARE_PARTITIONS_MAX && fsm_group_may_grow(s, group) &&
           budget_allows(s->after, BUDGET_EXISTING_CLIENT_STATE,
                         share_table_growth(t, group, place));
}

/* Returns whether the start offset was stored. `is_busy` is link_group_is_busy(). */
static bool copy_start(struct fsm_step *s, struct str group, bool is_busy,
                       const struct topic_partition *place, int64_t offset)
{
    const struct group_image *g = group_table_find(image_groups(s->after), group);
    struct committed_offset o = {.is_copied = !is_busy};
    const bool has_old = g != NULL && link_position(s->after, g, place, &o);

    if (offset < 0)
        return g != NULL && !is_busy && remove_shares(s, g, &place->topic);
    if (!has_old && !may_add_share(s, group, place))
        return false;
    if (!fsm_is_share_group(s->after, group))
        fsm_put_empty_share_group(s, group);
    if (!has_old || (o.is_copied && !is_busy) || MUTANT(382)) /* Y8: local progress wins */
        o.offset = offset;
    o.has_safe_offset = true; /* Y14 */
    o.safe_offset = offset;
    (void)link_position_put(s, group_table_find(image_groups(s->after), group), place, &o);
    return true;
}

/* A share group that only a link has made goes with its last share partition. */
static void remove_unused_share_group(struct fsm_step *s, struct str group)
{
    if (fsm_is_share_group(s->after, group) &&
        share_table_next(image_shares(s->after), group, NULL) == NULL &&
        !link_group_has_had_members(group_table_find(image_groups(s->after), group)))
        group_table_remove(image_edit_groups(s->after), group);
}

static int32_t copy_topic(struct fsm_step *s, const MetaLinkOffsets__Group *g,
                          const MetaLinkOffsets__Topic *in)
{
    const struct str group = proto_view(g->id);
    const bool is_busy = link_group_is_busy(group_table_find(image_groups(s->after), group));
    struct topic_partition place;
    int32_t stored = 0;

    if (!proto_uuid(&in->topic_id, &place.topic) || fsm_running_mirror(s, &place.topic) == NULL ||
        in->n_offsets != in->n_partitions ||
        (in->n_metadata != 0 && in->n_metadata != in->n_partitions))
        return 0;

    const struct topic_image *topic = image_topic_by_id(s->after, &place.topic);

    for (size_t i = 0; i < in->n_partitions; i++) {
        place.partition = in->partitions[i];
        if (topic_partition(topic, place.partition) == NULL)
            continue;
        if (g->is_share)
            stored += copy_start(s, group, is_busy, &place, in->offsets[i]);
        else
            stored +=
                copy_offset(s, group, &place, in->offsets[i],
                            in->n_metadata > 0 ? proto_bytes_view(&in->metadata[i]) : STR_EMPTY);
    }
    return stored;
}

MetaOutcome *fsm_link_offsets(struct fsm_step *s, const MetaLinkOffsets *c)
{
    if (s->link == NULL)
        return outcome_new(ERR_INVALID_REQUEST, "Only a link's coordinator copies offsets.");

    MetaOutcome *o = outcome_new(ERR_NONE, NULL);

    for (size_t g = 0; g < c->n_groups; g++) {
        struct str id = proto_view(c->groups[g]->id);

        if (c->groups[g]->is_share ? id.len == 0 || fsm_is_non_share_group(s->after, id)
                                   : fsm_is_share_group(s->after, id))
            continue;
        for (size_t t = 0; id.len <= GROUP_ID_MAX && t < c->groups[g]->n_topics; t++)
            o->count += copy_topic(s, c->groups[g], c->groups[g]->topics[t]);
        if (c->groups[g]->is_share)
            remove_unused_share_group(s, id);
    }
    return o;
}

/* The offsets and the topics are both sorted, so each side skips what the other one lacks. */
void fsm_change_offsets(struct fsm_step *s, const struct uuid *topics, size_t count,
                        bool (*change)(const struct fsm_step *s, const struct topic_partition *p,
                                       struct committed_offset *o))
{
    struct group_table *t = image_edit_groups(s->after);

    for (const struct group_image *g = count > 0 ? group_table_next(t, STR_NULL) : NULL; g != NULL;
         g = group_table_next(t, group_image_id(g))) {
        struct topic_partition at = {topics[0], -1};
        struct committed_offset o;

        for (size_t k = 0; k < count && link_position_next(s->after, g, &at, &o);) {
            while (k < count && memcmp(&topics[k], &at.topic, sizeof at.topic) < 0)
                k++;
            if (k < count && !uuid_eq(&topics[k], &at.topic)) {
                at = (struct topic_partition){topics[k], -1};
            } else if (k < count && change(s, &at, &o)) {
                g = link_position_put(s, g, &at, &o);
            }
        }
    }
}
