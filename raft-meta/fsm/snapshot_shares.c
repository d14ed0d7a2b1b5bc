#include "raft-meta/fsm/snapshot_shares.h"

#include <stdlib.h>

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/image/share_table.h"

/* Each record repeats the group's id. At this size, that costs a partition at most 9 bytes. */
#define PARTITIONS_PER_RECORD 4096

struct record {
    MetaSnapshotShares body;
    struct uuid topic;
    MetaSnapshotShares__Partition partitions[PARTITIONS_PER_RECORD];
    MetaSnapshotShares__Partition *pointers[PARTITIONS_PER_RECORD];
};

/* Returns the first share partition that is left for the next record, or NULL. */
static const struct share_image *fill_record(struct record *r, const struct share_table *t,
                                             struct str group, const struct share_image *share)
{
    r->topic = share->place.topic;
    meta_snapshot_shares__init(&r->body);
    r->body.group = proto_borrow(group);
    r->body.topic_id = binary_of(&r->topic);
    r->body.first_added = share_table_first_added(t, group, &r->topic);
    r->body.partitions = r->pointers;
    while (share != NULL && uuid_eq(&share->place.topic, &r->topic) &&
           r->body.n_partitions < PARTITIONS_PER_RECORD) {
        MetaSnapshotShares__Partition *p = &r->partitions[r->body.n_partitions];
        const struct share_drops drops = share_table_drops(t, group, &share->place);

        meta_snapshot_shares__partition__init(p);
        p->partition = share->place.partition;
        p->state_epoch = share->state_epoch;
        p->base_offset = share->base_offset;
        p->base_leader_epoch = share->base_leader_epoch;
        p->was_reset = share->was_reset;
        p->imported_epoch = share->imported_epoch;
        p->is_copied = share->copy.is_copied;
        p->safe_offset_plus_one =
            share->copy.has_safe_offset ? (uint64_t)share->copy.safe_offset + 1 : 0;
        p->drop_count = drops.count;
        p->first_dropped_offset = drops.first_offset;
        p->last_dropped_offset = drops.last_offset;
        r->pointers[r->body.n_partitions++] = p;
        share = share_table_next(t, group, &share->place);
    }
    return share;
}

void snapshot_shares_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                         void *ctx)
{
    const struct share_table *t = image_shares(i);
    const struct share_lost_epochs *lost;
    MetaSnapshotRecord out = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotLostEpochs epochs = META_SNAPSHOT_LOST_EPOCHS__INIT;

    out.body_case = META_SNAPSHOT_RECORD__BODY_LOST_EPOCHS;
    out.lost_epochs = &epochs;
    for (int32_t rank = 0; (lost = share_table_lost(t, rank)) != NULL; rank++) {
        epochs.after = lost->after;
        epochs.before = lost->before;
        put(ctx, &out);
    }
    if (t->count == 0)
        return;

    struct record *r = xmalloc(sizeof *r);

    out.body_case = META_SNAPSHOT_RECORD__BODY_SHARES;
    out.shares = &r->body;
    for (struct str group = STR_NULL; !str_is_null(group = share_table_next_group(t, group));) {
        for (const struct share_image *share = share_table_next(t, group, NULL); share != NULL;) {
            share = fill_record(r, t, group, share);
            put(ctx, &out);
        }
    }
    free(r);
}

static const char *take_shares(struct image *i, const MetaSnapshotShares *m)
{
    struct share_table *t = image_edit_shares(i);
    struct uuid id;
    const struct topic_image *topic =
        proto_uuid(&m->topic_id, &id) ? image_topic_by_id(i, &id) : NULL;

    if (topic == NULL || m->group.len == 0 || m->group.len > GROUP_ID_MAX || m->first_added < 0)
        return "share partitions have an invalid topic or group";
    for (size_t k = 0; k < m->n_partitions; k++) {
        const MetaSnapshotShares__Partition *p = m->partitions[k];
        const struct share_image share = {
            .place = {id, p->partition},
            .state_epoch = p->state_epoch,
            .base_offset = p->base_offset,
            .base_leader_epoch = p->base_leader_epoch,
            .was_reset = p->was_reset != 0,
            .imported_epoch = p->imported_epoch,
            .copy = {.safe_offset = (int64_t)(MAX(p->safe_offset_plus_one, (uint64_t)1) - 1),
                     .is_copied = p->is_copied != 0,
                     .has_safe_offset = p->safe_offset_plus_one != 0}};
        const struct share_drops drops = {p->drop_count, p->first_dropped_offset,
                                          p->last_dropped_offset};

        if (topic_partition(topic, p->partition) == NULL || p->base_offset < 0 ||
            p->base_leader_epoch < 0 || share.copy.safe_offset < 0 ||
            (drops.count != 0 && !share_drops_are_valid(&drops)))
            return "a share partition is invalid";
        if (t->count >= SHARE_PARTITIONS_MAX)
            return "there are too many share partitions";
        share_table_put(t, proto_bytes_view(&m->group), &share, m->first_added);
        if (drops.count > 0)
            share_table_put_drops(t, proto_bytes_view(&m->group), &share.place, drops);
    }
    return NULL;
}

const char *snapshot_shares_take(struct image *i, const MetaSnapshotRecord *r)
{
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_SHARES)
        return take_shares(i, r->shares);
    share_table_add_lost(image_edit_shares(i),
                         (struct share_lost_epochs){r->lost_epochs->after, r->lost_epochs->before});
    return NULL;
}
