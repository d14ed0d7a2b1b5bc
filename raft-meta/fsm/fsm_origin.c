#include "raft-meta/fsm/fsm_origin.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/fsm_purge_floor.h"
#include "raft-meta/fsm/fsm_share.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/share_table.h"

#define EPOCH_MAX (1 << 30) /* see recovery_epoch_above() */

bool origin_is_valid(const MetaOrigin *m, size_t count)
{
    struct uuid source;
    struct errmsg why;
    bool is_valid = proto_uuid(&m->source, &source) && !uuid_is_zero(&source) &&
                    !topic_name_is_bad(proto_view(m->source_name), &why) && count > 0 &&
                    m->n_start_offsets == count && m->n_end_offsets == count &&
                    m->n_epochs == count && m->purge_count >= 0;

    for (size_t p = 0; is_valid && p < count; p++)
        is_valid =
            m->start_offsets[p] >= 0 && m->epochs[p] >= -1 &&
            (m->end_offsets[p] >= m->start_offsets[p] || (m->end_offsets[p] == -1 && !m->is_range));
    return is_valid;
}

/* The deleted topic that this restores, or NULL. */
static const struct kept_topic *kept_source(const struct image *i, const MetaOrigin *m)
{
    struct uuid source;

    return !m->is_range && proto_uuid(&m->source, &source)
               ? kept_table_topic(image_kept(i), &source)
               : NULL;
}

static bool shares_fit(const struct image *i, const struct kept_topic *kept)
{
    MetaKeptState *state = kept_state_unpack(kept);
    size_t count = (size_t)image_shares(i)->count;

    CHECK(state != NULL); /* a snapshot is checked when it is read */
    for (size_t k = 0; k < state->n_shares; k++)
        count += state->shares[k]->n_partitions;
    meta_kept_state__free_unpacked(state, NULL);
    return count <= SHARE_PARTITIONS_MAX;
}

static const char *refusal_of(const struct image *i, const MetaOrigin *m, size_t partition_count)
{
    const struct kept_topic *kept = kept_source(i, m);
    struct uuid source;

    if (!origin_is_valid(m, partition_count) || !proto_uuid(&m->source, &source))
        return "A restore needs a source, an assignment, and offsets for each partition.";
    for (size_t p = 0; p < partition_count; p++) {
        if (m->epochs[p] > EPOCH_MAX)
            return "The leader epochs of the records are too high.";
    }
    /* KP4 */
    if (deleted_topics_has(&image_kept(i)->purged, &source) ||
        (m->is_range && m->purge_count != kept_table_purge_count(image_kept(i), &source)))
        return "The records have been purged.";
    if (m->is_copy && !kept_can_be_copied(i, &source))
        return "The records are no longer kept.";
    if (kept != NULL && image_topic_by_id(i, &kept->restored_as) != NULL)
        return "The topic has been restored already.";
    if (kept != NULL && partition_count != (size_t)kept->partition_count)
        return "The deleted topic had another number of partitions.";
    if (kept != NULL && !shares_fit(i, kept))
        return "The cluster would have too many share partitions. Delete unused share groups "
               "first.";
    return NULL;
}

bool fsm_origin_admits_topic(const struct fsm_step *s, const MetaCreateTopics__Topic *t,
                             MetaItemOutcome *item)
{
    const char *refusal = t->origin == NULL ? NULL
                          : s->link != NULL ? "A restore cannot create a mirror."
                                            : refusal_of(s->after, t->origin, t->n_manual);

    if (refusal != NULL)
        item_set(item, ERR_INVALID_REQUEST, "%s", refusal);
    return refusal == NULL;
}

bool fsm_origin_ignores_cordons(const struct fsm_step *s, const MetaCreateTopics__Topic *t)
{
    return t->origin != NULL && image_feature(s->after, "fluxmq.version") >= KEPT_SIZES_LEVEL;
}

/* ---- partitions ---- */

/* Of equal logs, the last member is elected. The former leader has the best high watermark, from
 * which the groups go on (Q48). */
static void await_logs(struct fsm_step *s, const struct uuid *id, int32_t partition, int32_t epoch,
                       int32_t former_leader)
{
    struct partition_image p = *topic_partition(image_topic_by_id(s->after, id), partition);
    int32_t last =
        contains(p.replicas, p.replica_count, former_leader) ? former_leader : p.replicas[0];
    struct last_known_end ends[REPLICAS_MAX];
    int32_t members[REPLICAS_MAX];

    p.last_known_elr_count = 0;
    for (int16_t k = 0; k < p.replica_count; k++) {
        ends[k] = (struct last_known_end){.broker_epoch = -1};
        if (p.replicas[k] != last)
            members[p.last_known_elr_count++] = p.replicas[k];
    }
    members[p.last_known_elr_count++] = last;
    p.last_known_elr = members;
    p.last_known_ends = ends;
    p.leader = -1;
    p.isr_count = 0;
    p.leader_epoch = p.recovering_epoch = epoch;
    p.durable = false;
    image_put_partition(s->after, id, partition, &p);
}

/* `was` is NULL unless the source is a deleted topic. */
static struct origin_partition begin_partition(struct fsm_step *s, const struct topic_origin *o,
                                               const MetaOrigin *m, int32_t p,
                                               const MetaKeptState__Partition *was)
{
    int32_t present = topic_partition(image_topic_by_id(s->after, &o->id), p)->leader_epoch;
    int32_t seen = MAX(m->epochs[p], was != NULL ? MIN(was->leader_epoch, EPOCH_MAX) : 0);
    struct origin_partition out = {
        .start_offset = m->start_offsets[p],
        .end_offset = m->end_offsets[p],
        .first_epoch = MAX(present, recovery_epoch_above(0, seen)),
        .writable_epoch =
            was != NULL ? was->writable_epoch : fsm_kept_writable_epoch(s->after, &o->source, p)};

    if (was != NULL && was->tier != NULL && was->tier->start_offset > out.start_offset) {
        out.start_offset = was->tier->start_offset;
        out.end_offset = out.end_offset < 0 ? -1 : MAX(out.end_offset, out.start_offset);
    }
    await_logs(s, &o->id, p, out.first_epoch, was != NULL ? kept_state_former_leader(was) : -1);
    return out;
}

/* ---- groups ---- */

/* The source of a copy keeps its offsets, for the owner's restore (KP9). */
static void restore_offsets(struct group_table *table, const struct topic_origin *origin)
{
    const struct uuid *from = &origin->source, *to = &origin->id;

    for (const struct group_image *g = group_table_next(table, STR_NULL); g != NULL;) {
        struct topic_partition all = {*from, -1}, at = all;
        struct group_image *own = NULL;
        struct committed_offset o;

        while (group_image_offset_next(g, &at, &o) && uuid_eq(&at.topic, from)) {
            char *metadata = proto_str(o.metadata); /* the change may free the original */

            if (own == NULL)
                g = own = group_table_make(table, group_image_id(g));
            o.metadata.ptr = metadata;
            o.is_copied = false;
            group_table_put_offset(table, own, &(struct topic_partition){*to, at.partition}, &o);
            free(metadata);
        }

        struct str id = group_image_id(g);
        char *copy = proto_str(id);

        id.ptr = copy;
        if (own != NULL && !origin->is_copy)
            group_table_remove_offset(table, id, &all);
        g = group_table_next(table, id);
        free(copy);
    }
}

/* SH4: the state topic has nothing under the new id, so delivery resumes at the base offsets. */
static void restore_shares(struct fsm_step *s, const MetaKeptState__Shares *m,
                           const struct uuid *id)
{
    const struct str group = proto_bytes_view(&m->group);

    if (fsm_is_non_share_group(s->after, group))
        return;
    for (size_t k = 0; k < m->n_partitions; k++)
        share_table_put(image_edit_shares(s->after), group,
                        &(struct share_image){.place = {*id, m->partitions[k]},
                                              .state_epoch = s->index,
                                              .base_offset = m->base_offsets[k],
                                              .base_leader_epoch = m->base_leader_epochs[k]},
                        m->first_added);
    if (!fsm_is_share_group(s->after, group))
        fsm_put_empty_share_group(s, group);
}

static void restore_groups(struct fsm_step *s, const struct topic_origin *o,
                           const MetaKeptState *state)
{
    if (MUTANT(417))
        return;
    restore_offsets(image_edit_groups(s->after), o);
    for (size_t k = 0; k < state->n_shares; k++)
        restore_shares(s, state->shares[k], &o->id);
}

void fsm_origin_on_topic(struct fsm_step *s, const MetaCreateTopics__Topic *t,
                         const struct uuid *id)
{
    const MetaOrigin *m = t->origin;

    if (m == NULL)
        return;

    const struct kept_topic *kept = kept_source(s->after, m);
    MetaKeptState *state = kept != NULL ? kept_state_unpack(kept) : NULL;
    struct origin_partition *partitions = xcalloc(t->n_manual, sizeof *partitions);
    struct topic_origin origin = {.id = *id,
                                  .source_name = proto_view(m->source_name),
                                  .is_range = m->is_range != 0,
                                  .is_copy = m->is_copy != 0,
                                  .purge_count = m->purge_count,
                                  .partition_count = (int32_t)t->n_manual,
                                  .partitions = partitions};

    CHECK(proto_uuid(&m->source, &origin.source));
    if (fsm_kept_stores_lineage(s->after))
        origin.lineage = lineage_after(lineage_of(s->after, &origin.source), &origin);
    for (int32_t p = 0; p < origin.partition_count; p++)
        partitions[p] =
            begin_partition(s, &origin, m, p, state != NULL ? state->partitions[p] : NULL);
    kept_table_put_origin(image_edit_kept(s->after), &origin);
    fsm_purge_floor_inherit(s->after, id, &origin.source);
    free(partitions);
    if (state == NULL)
        return;

    /* Under another name, a reader's copy would add to the lag of other users' groups. */
    if (!origin.is_copy || str_eq(proto_view(t->name), kept->name))
        restore_groups(s, &origin, state);
    if (!origin.is_copy)
        fsm_kept_note_restore(s->after, kept, id, m->start_offsets);
    meta_kept_state__free_unpacked(state, NULL);
}
