#include "raft-meta/fsm/snapshot_links.h"

#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_link.h"
#include "raft-meta/fsm/fsm_link_findings.h"
#include "raft-meta/image/image_edit.h"

#define PARTITIONS_PER_RECORD 128

struct sink {
    void (*put)(void *ctx, const MetaSnapshotRecord *r);
    void *ctx;
};

/* A NUL follows each text of the table. */
static char *text_of(struct str s)
{
    return (char *)proto_borrow(s).data;
}

static void put_notes(const struct sink *to, const struct link_table *t, struct str link)
{
    for (struct str kind = STR_EMPTY; (kind = link_notes_next_kind(t, link, kind)).len > 0;) {
        const struct link_notes notes = link_notes_find(t, link, kind);
        MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
        struct arena a;

        arena_init(&a, SIZE_MAX / 2); /* LINK_NOTES_MAX bounds the list */
        r.body_case = META_SNAPSHOT_RECORD__BODY_LINK_NOTES;
        r.link_notes = link_notes_to_proto(&a, link, kind, &notes);
        to->put(to->ctx, &r);
        arena_deinit(&a);
    }
}

static void put_link(const struct sink *to, const struct link_image *l)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotLink m = META_SNAPSHOT_LINK__INIT;
    MetaLinkSettings settings = META_LINK_SETTINGS__INIT;

    settings.source = text_of(l->settings.source);
    settings.source_config = text_of(l->settings.source_config);
    settings.topics = text_of(l->settings.topics);
    settings.groups = text_of(l->settings.groups);
    settings.excluded_topics = text_of(l->settings.excluded_topics);
    settings.excluded_groups = text_of(l->settings.excluded_groups);
    settings.schema_source = text_of(l->settings.schema_source);
    settings.copies_acls = l->settings.copies_acls;
    settings.copies_schemas = l->settings.copies_schemas;
    settings.throttle = l->settings.throttle;
    m.name = text_of(l->name);
    m.id = l->id;
    m.revision = l->revision;
    m.settings = &settings;
    m.source_cluster_id = text_of(l->source_cluster_id);
    m.paused = l->is_paused;
    m.is_taken_over = l->is_taken_over;
    m.source_mirrors_us = l->source_mirrors_us;
    m.offsets_unix_ms = l->offsets_unix_ms;
    r.body_case = META_SNAPSHOT_RECORD__BODY_LINK;
    r.link = &m;
    to->put(to->ctx, &r);
}

static void put_mirror(const struct sink *to, const struct mirror_image *mirror)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotMirror m = META_SNAPSHOT_MIRROR__INIT;

    m.topic_id = binary_of(&mirror->topic_id);
    m.link = text_of(mirror->link);
    m.source_topic_id = binary_of(&mirror->source_topic_id);
    m.state = (int32_t)mirror->state;
    m.reason = text_of(mirror->reason);
    m.promotion = mirror->promotion;
    m.deadline_ms = mirror->deadline_ms;
    m.is_failover = mirror->is_failover;
    m.has_caught_up = mirror->has_caught_up;
    m.caught_up_unix_ms = mirror->caught_up_unix_ms;
    m.sealed_unix_ms = mirror->sealed_unix_ms;
    m.reversed_unix_ms = mirror->reversed_unix_ms;
    m.former_link = text_of(mirror->former_link);
    r.body_case = META_SNAPSHOT_RECORD__BODY_MIRROR;
    r.mirror = &m;
    to->put(to->ctx, &r);
}

static void put_partitions(const struct sink *to, const struct image *i, const struct uuid *id)
{
    MetaSnapshotMirrorPartitions__Partition items[PARTITIONS_PER_RECORD];
    MetaSnapshotMirrorPartitions__Partition *list[PARTITIONS_PER_RECORD];
    MetaSnapshotMirrorPartitions m = META_SNAPSHOT_MIRROR_PARTITIONS__INIT;
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    int32_t count = image_topic_by_id(i, id)->partition_count;

    m.topic_id = binary_of(id);
    m.partitions = list;
    r.body_case = META_SNAPSHOT_RECORD__BODY_MIRROR_PARTITIONS;
    r.mirror_partitions = &m;
    for (int32_t index = 0; index < count; index++) {
        struct mirror_partition p = link_table_partition(image_links(i), id, index);

        if (!mirror_partition_is_new(&p)) {
            MetaSnapshotMirrorPartitions__Partition *item = &items[m.n_partitions];

            meta_snapshot_mirror_partitions__partition__init(item);
            item->partition = index;
            item->source_epoch = p.source_epoch;
            item->source_epoch_offset = p.source_epoch_offset;
            item->previous_source_epoch = p.previous_source_epoch;
            item->cut = p.cut;
            item->source_end = p.source_end;
            item->skipped_offsets = p.skipped_offsets;
            item->skipped_end = p.skipped_end;
            item->copied_below_epoch = p.copied_below_epoch;
            item->needs_proof = p.needs_proof;
            item->has_aborted = p.has_aborted;
            item->writable_epoch = p.writable_epoch;
            item->truncation_epoch = p.truncation_epoch;
            item->truncation_offset = p.truncation_offset;
            list[m.n_partitions++] = item;
        }
        if (m.n_partitions == PARTITIONS_PER_RECORD || (m.n_partitions > 0 && index == count - 1)) {
            to->put(to->ctx, &r);
            m.n_partitions = 0;
        }
    }
}

static void put_deleted_mirror(const struct sink *to, const struct link_deleted_topic *t)
{
    MetaSnapshotRecord r = META_SNAPSHOT_RECORD__INIT;
    MetaSnapshotDeletedMirror m = META_SNAPSHOT_DELETED_MIRROR__INIT;

    m.source_topic_id = binary_of(&t->source_topic_id);
    m.name = text_of(t->name);
    m.source_cluster_id = text_of(t->source_cluster_id);
    m.index = t->index;
    m.cut_sum = t->cut_sum;
    r.body_case = META_SNAPSHOT_RECORD__BODY_DELETED_MIRROR;
    r.deleted_mirror = &m;
    to->put(to->ctx, &r);
}

void snapshot_links_put(const struct image *i, void (*put)(void *ctx, const MetaSnapshotRecord *r),
                        void *ctx)
{
    const struct link_table *t = image_links(i);
    const struct sink to = {put, ctx};

    for (const struct link_image *l = link_table_next(t, STR_NULL); l != NULL;
         l = link_table_next(t, l->name)) {
        put_link(&to, l);
        put_notes(&to, t, l->name);
    }
    for (const struct mirror_image *m = NULL;
         (m = link_table_mirror_next(t, STR_NULL, m)) != NULL;) {
        put_mirror(&to, m);
        put_partitions(&to, i, &m->topic_id);
    }
    for (const struct link_deleted_topic *d = NULL;
         (d = link_deletions_topic_next(&t->deletions, d)) != NULL;)
        put_deleted_mirror(&to, d);
}

static const char *take_link(struct image *i, const MetaSnapshotLink *m)
{
    struct link_image l = {.name = proto_view(m->name),
                           .id = m->id,
                           .revision = m->revision,
                           .settings = link_settings_from_proto(m->settings),
                           .source_cluster_id = proto_view(m->source_cluster_id),
                           .is_paused = m->paused,
                           .is_taken_over = m->is_taken_over,
                           .source_mirrors_us = m->source_mirrors_us,
                           .offsets_unix_ms = m->offsets_unix_ms};

    if (!link_name_is_valid(l.name) || link_settings_problem(&l.settings) != NULL)
        return "a cluster link is invalid";
    link_table_put_link(image_edit_links(i), &l);
    return NULL;
}

static const char *take_mirror(struct image *i, const MetaSnapshotMirror *m)
{
    struct mirror_image mirror = {.link = proto_view(m->link),
                                  .state = (enum mirror_state)m->state,
                                  .reason = proto_view(m->reason),
                                  .promotion = m->promotion,
                                  .deadline_ms = m->deadline_ms,
                                  .is_failover = m->is_failover,
                                  .has_caught_up = m->has_caught_up,
                                  .caught_up_unix_ms = m->caught_up_unix_ms,
                                  .sealed_unix_ms = m->sealed_unix_ms,
                                  .reversed_unix_ms = m->reversed_unix_ms,
                                  .former_link = proto_view(m->former_link)};

    if (!proto_uuid(&m->topic_id, &mirror.topic_id) ||
        !proto_uuid(&m->source_topic_id, &mirror.source_topic_id) || m->state < 0 ||
        m->state > MIRROR_FROZEN || image_topic_by_id(i, &mirror.topic_id) == NULL)
        return "a mirror is invalid, or has no topic";
    if (link_table_find(image_links(i), mirror.link) == NULL &&
        (mirror.link.len > 0 || mirror.state != MIRROR_PROMOTED))
        return "a mirror has no link";
    link_table_put_mirror(image_edit_links(i), &mirror);
    return NULL;
}

static const char *take_partitions(struct image *i, const MetaSnapshotMirrorPartitions *m)
{
    struct uuid id;

    if (!proto_uuid(&m->topic_id, &id) || link_table_mirror(image_links(i), &id) == NULL)
        return "partitions of a mirror come without the mirror";
    for (size_t k = 0; k < m->n_partitions; k++) {
        const MetaSnapshotMirrorPartitions__Partition *item = m->partitions[k];
        struct mirror_partition p = {.source_epoch = item->source_epoch,
                                     .previous_source_epoch = item->previous_source_epoch,
                                     .source_epoch_offset = item->source_epoch_offset,
                                     .cut = item->cut,
                                     .source_end = item->source_end,
                                     .skipped_offsets = item->skipped_offsets,
                                     .skipped_end = item->skipped_end,
                                     .copied_below_epoch = item->copied_below_epoch,
                                     .needs_proof = item->needs_proof,
                                     .has_aborted = item->has_aborted,
                                     .writable_epoch = item->writable_epoch,
                                     .truncation_epoch = item->truncation_epoch,
                                     .truncation_offset = item->truncation_offset};

        if (topic_partition(image_topic_by_id(i, &id), item->partition) == NULL)
            return "a mirror has a partition that its topic lacks";
        link_table_put_partition(image_edit_links(i), &id, item->partition, &p);
    }
    return NULL;
}

static const char *take_deleted_mirror(struct image *i, const MetaSnapshotDeletedMirror *m)
{
    struct link_deleted_topic t = {.name = proto_view(m->name),
                                   .source_cluster_id = proto_view(m->source_cluster_id),
                                   .index = m->index,
                                   .cut_sum = m->cut_sum};

    if (!proto_uuid(&m->source_topic_id, &t.source_topic_id))
        return "a deleted mirror has no topic id";
    link_deletions_put_topic(&image_edit_links(i)->deletions, &t);
    return NULL;
}

const char *snapshot_links_take(struct image *i, const MetaSnapshotRecord *r)
{
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_LINK)
        return take_link(i, r->link);
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_DELETED_MIRROR)
        return take_deleted_mirror(i, r->deleted_mirror);
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_LINK_NOTES)
        return link_notes_take_proto(image_edit_links(i), r->link_notes)
                   ? NULL
                   : "the findings of a cluster link are invalid";
    if (r->body_case == META_SNAPSHOT_RECORD__BODY_MIRROR)
        return take_mirror(i, r->mirror);
    return take_partitions(i, r->mirror_partitions);
}
