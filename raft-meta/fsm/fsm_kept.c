#include "raft-meta/fsm/fsm_kept.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/export_topic_id.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_group.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/fsm/fsm_purge_floor.h"
#include "raft-meta/fsm/kept_victims.h"
#include "raft-meta/fsm/tier_state.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/share_table.h"
#include "raft-meta/image/tier_table_edit.h"
#include "raft-meta/image/txn_table.h"

#define KEEP_MS_MAX (INT64_MAX / 4)
/* A report adds at most so much to the state of a partition. */
#define MEASURE_BYTES_MAX 24
/* kept_hide_borrower() looks for the quotes. */
#define BORROWED_TEXT                                                                              \
    "The restored topic '%.*s' reads these records in the bucket. Delete it first."

static bool measures_topics(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= KEPT_SIZES_LEVEL;
}

/* NULL if the topic is not tiered, or only borrows its folder. */
static const struct uuid *own_folder(const struct image *i, const struct uuid *topic_id)
{
    const struct tier_topic *tiered = tier_table_topic(image_tiers(i), topic_id);

    return tiered != NULL && !tier_topic_borrows(tiered) ? &tiered->folder : NULL;
}

/* ---- the state of a topic ---- */

static int32_t *copy_ids(const int32_t *a, int16_t a_count, const int32_t *b, int16_t b_count)
{
    int32_t *ids = xcalloc((size_t)(a_count + b_count) + 1, sizeof *ids);

    for (int k = 0; k < a_count + b_count; k++)
        ids[k] = k < a_count ? a[k] : b[k - a_count];
    return ids;
}

static bool lacks_markers(const struct image *i, const struct topic_partition *place)
{
    const struct due_markers *due = txn_table_due(image_txns(i), place);

    return due != NULL && due_markers_next(due, due_markers_replicated(due)) != NULL;
}

static MetaKeptState__Partition *partition_state(const struct image *i, const struct topic_image *t,
                                                 int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);
    MetaKeptState__Partition *m = xmalloc(sizeof *m);
    /* KP4: a member of the ELR may have missed the deletion that a purge has followed. */
    bool trusts_elr = p->isr_count == 0 || kept_table_purge_count(image_kept(i), &t->id) == 0;
    int16_t elr_count = (int16_t)(trusts_elr ? p->elr_count : 0);

    meta_kept_state__partition__init(m);
    m->n_replicas = (size_t)p->replica_count;
    m->replicas = copy_ids(p->replicas, p->replica_count, NULL, 0);
    m->n_complete = (size_t)p->isr_count + (size_t)elr_count;
    m->complete = copy_ids(p->isr, p->isr_count, p->elr, elr_count);
    m->leader = p->leader;
    m->leader_epoch = p->leader_epoch;
    m->lacks_markers = lacks_markers(i, &(struct topic_partition){t->id, partition});
    m->writable_epoch = fsm_kept_writable_epoch(i, &t->id, partition);
    if (measures_topics(i)) {
        m->n_adding = (size_t)p->adding_count;
        m->adding = copy_ids(p->adding, p->adding_count, NULL, 0);
        m->n_removing = (size_t)p->removing_count;
        m->removing = copy_ids(p->removing, p->removing_count, NULL, 0);
    }
    if (own_folder(i, &t->id) != NULL) {
        struct tier_partition tier = tier_table_partition(image_tiers(i), &t->id, partition);

        m->tier = xmalloc(sizeof *m->tier);
        tier_state_write(&tier, m->tier);
    }
    return m;
}

static MetaKeptState__Shares *shares_state(const struct share_table *table,
                                           const struct topic_image *t, struct str group)
{
    MetaKeptState__Shares *m = xmalloc(sizeof *m);
    size_t most = (size_t)t->partition_count;

    meta_kept_state__shares__init(m);
    proto_set_bytes(&m->group, group.ptr, (size_t)group.len);
    m->first_added = share_table_first_added(table, group, &t->id);
    m->partitions = xcalloc(most, sizeof *m->partitions);
    m->base_offsets = xcalloc(most, sizeof *m->base_offsets);
    m->base_leader_epochs = xcalloc(most, sizeof *m->base_leader_epochs);
    for (const struct share_image *share =
             share_table_next(table, group, &(struct topic_partition){t->id, -1});
         share != NULL && uuid_eq(&share->place.topic, &t->id) && m->n_partitions < most;
         share = share_table_next(table, group, &share->place)) {
        m->partitions[m->n_partitions++] = share->place.partition;
        m->base_offsets[m->n_base_offsets++] = share->base_offset;
        m->base_leader_epochs[m->n_base_leader_epochs++] = share->base_leader_epoch;
    }
    return m;
}

static void add_configs(const struct image *i, const struct topic_image *t, MetaKeptState *m)
{
    const struct config_entry *entries;
    int32_t count;

    if (!image_config_entries(i, CONFIG_TOPIC, t->name, &entries, &count))
        return;
    m->configs = (MetaKeptState__Config **)xcalloc((size_t)count + 1, sizeof *m->configs);
    for (int32_t k = 0; k < count; k++) {
        MetaKeptState__Config *c = m->configs[m->n_configs++] = xmalloc(sizeof *c);

        meta_kept_state__config__init(c);
        c->key = proto_str(entries[k].key);
        c->value = proto_str(entries[k].value);
    }
}

static void add_shares(const struct image *i, const struct topic_image *t, MetaKeptState *m)
{
    const struct share_table *table = image_shares(i);

    for (struct str group = share_table_next_group_of(table, &t->id, STR_NULL); !str_is_null(group);
         group = share_table_next_group_of(table, &t->id, group)) {
        if ((m->n_shares & (m->n_shares - 1)) == 0) /* the list is full at each power of two */
            m->shares = (MetaKeptState__Shares **)xrealloc(
                (void *)m->shares, (2 * m->n_shares + 1) * sizeof *m->shares);
        m->shares[m->n_shares++] = shares_state(table, t, group);
    }
}

/* Frees the state. The caller frees the bytes. */
static uint8_t *pack_and_free(MetaKeptState *m, size_t *size)
{
    uint8_t *bytes = xmalloc(meta_kept_state__get_packed_size(m) + 1);

    *size = meta_kept_state__pack(m, bytes);
    meta_kept_state__free_unpacked(m, NULL);
    return bytes;
}

bool fsm_kept_stores_lineage(const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= KEPT_OWNERS_LEVEL;
}

/* The caller frees the bytes. */
static uint8_t *pack_state(const struct image *i, const struct topic_image *t, uint64_t deleter,
                           size_t *size)
{
    const struct lineage lineage = lineage_of(i, &t->id);
    const struct uuid *folder = own_folder(i, &t->id);
    MetaKeptState *m = xmalloc(sizeof *m);

    meta_kept_state__init(m);
    add_configs(i, t, m);
    add_shares(i, t, m);
    m->partitions =
        (MetaKeptState__Partition **)xcalloc((size_t)t->partition_count, sizeof *m->partitions);
    for (int32_t p = 0; p < t->partition_count; p++)
        m->partitions[m->n_partitions++] = partition_state(i, t, p);
    if (folder != NULL)
        proto_set_bytes(&m->folder, folder->b, sizeof folder->b);
    if (kept_table_origin(image_kept(i), &t->id) != NULL && fsm_kept_stores_lineage(i))
        proto_set_bytes(&m->lineage, lineage.ids, lineage_size(&lineage));
    m->deleter = deleter;
    return pack_and_free(m, size);
}

static bool are_valid_shares(const MetaKeptState__Shares *m, int32_t partition_count)
{
    bool is_valid = m->group.len > 0 && m->group.len <= GROUP_ID_MAX && m->first_added >= 0 &&
                    m->n_base_offsets == m->n_partitions &&
                    m->n_base_leader_epochs == m->n_partitions;

    for (size_t k = 0; is_valid && k < m->n_partitions; k++)
        is_valid = m->partitions[k] >= 0 && m->partitions[k] < partition_count &&
                   m->base_offsets[k] >= 0 && m->base_leader_epochs[k] >= 0;
    return is_valid;
}

MetaKeptState *kept_state_unpack(const struct kept_topic *t)
{
    MetaKeptState *m = meta_kept_state__unpack(NULL, (size_t)t->state.len, t->state.ptr);
    bool is_valid = m != NULL && m->n_partitions == (size_t)t->partition_count &&
                    m->n_configs <= CONFIG_ENTRIES_MAX;

    for (size_t k = 0; is_valid && k < m->n_shares; k++)
        is_valid = are_valid_shares(m->shares[k], t->partition_count);
    for (size_t k = 0; is_valid && k < m->n_partitions; k++)
        is_valid = m->partitions[k]->writable_epoch >= 0 && m->partitions[k]->start_offset >= 0 &&
                   m->partitions[k]->end_offset >= m->partitions[k]->start_offset &&
                   (m->partitions[k]->tier != NULL) == (m->folder.len > 0);
    if (!is_valid && m != NULL)
        meta_kept_state__free_unpacked(m, NULL);
    return is_valid ? m : NULL;
}

static uint64_t replica_key(size_t partition, int32_t node)
{
    return (uint64_t)partition << 32 | (uint32_t)node;
}

static int compare_keys(const void *left, const void *right)
{
    const uint64_t *a = left, *b = right;

    return (*a > *b) - (*a < *b);
}

/* KP4: a replica outside the ELR may have missed a DeleteRecords. */
int32_t kept_state_former_leader(const MetaKeptState__Partition *was)
{
    return was->leader < 0 && was->n_complete > 0 ? was->complete[was->n_complete - 1]
                                                  : was->leader;
}

static enum kept_contents contents_of(const MetaKeptState__Partition *was)
{
    int64_t tiered_start = was->tier != NULL ? was->tier->start_offset : 0;
    int64_t tiered_end = was->tier != NULL ? was->tier->end_offset : 0;

    if (tiered_end > tiered_start || was->end_offset > MAX(was->start_offset, tiered_start))
        return KEPT_HAS_RECORDS;
    if (!was->is_measured)
        return KEPT_CONTENTS_UNKNOWN;
    return was->end_offset > 0 || tiered_end > 0 ? KEPT_EMPTIED : KEPT_NEVER_WRITTEN;
}

static enum kept_contents contents_of_topic(const MetaKeptState *state)
{
    enum kept_contents contents = KEPT_NEVER_WRITTEN;

    for (size_t p = 0; p < state->n_partitions; p++)
        contents = MAX(contents, contents_of(state->partitions[p]));
    return contents;
}

void fsm_kept_put_topic(struct image *i, struct kept_topic t)
{
    MetaKeptState *state = kept_state_unpack(&t);
    uint64_t *keys = xcalloc((size_t)t.state.len + 1, sizeof *keys); /* a node takes a byte */
    int32_t *reporters = xcalloc((size_t)t.partition_count, sizeof *reporters);
    int32_t *leader_epochs = xcalloc((size_t)t.partition_count, sizeof *leader_epochs);

    CHECK(state != NULL);
    (void)!lineage_read(state->lineage.data, state->lineage.len, &t.lineage);
    t.deleter = state->deleter;
    t.complete = keys;
    t.complete_count = 0;
    t.contents = contents_of_topic(state);
    t.reporters = reporters;
    t.awaited_count = 0;
    t.leader_epochs = leader_epochs;
    for (size_t p = 0; p < state->n_partitions; p++) {
        const MetaKeptState__Partition *was = state->partitions[p];

        reporters[p] = was->is_measured ? -1 : kept_state_former_leader(was);
        t.awaited_count += reporters[p] >= 0;
        leader_epochs[p] = was->leader_epoch;
        if (was->n_replicas == 1)
            keys[t.complete_count++] = replica_key(p, was->replicas[0]);
        for (size_t k = 0; was->n_replicas > 1 && k < was->n_complete; k++)
            keys[t.complete_count++] = replica_key(p, was->complete[k]);
    }
    qsort(keys, t.complete_count, sizeof *keys, compare_keys);
    kept_table_put_topic(image_edit_kept(i), &t);
    free(leader_epochs);
    free(reporters);
    free(keys);
    meta_kept_state__free_unpacked(state, NULL);
}

/* ---- forgetting ---- */

/* KP4: a node that is down may have purged records in its replica, which would become a stray. If
 * the topic was restored, a later purge of the new topic could no longer find this id. */
static void forget(struct image *i, struct uuid id)
{
    struct kept_table *table = image_edit_kept(i);
    const struct kept_topic *t = kept_table_topic(table, &id);
    bool was_restored = t != NULL && !uuid_is_zero(&t->restored_as);

    if (kept_table_purge_count(table, &id) > 0 ||
        (was_restored && fsm_kept_stores_lineage(i) && !MUTANT(726)))
        deleted_topics_add(&table->purged, &id);
    kept_table_remove_topic(table, id);
    kept_table_remove_purges(table, id);
}

/* Whether a replica of the restored topic may still have to take its entry. */
static bool is_being_restored(const struct image *i, const struct kept_topic *kept)
{
    const struct topic_image *t = image_topic_by_id(i, &kept->restored_as);

    for (int32_t p = 0; t != NULL && p < t->partition_count; p++) {
        if (kept_pending_origin(i, t, p) != NULL)
            return true;
    }
    return false;
}

/* The first that expires by `time_ms` and may go, or NULL. */
static const struct kept_topic *first_to_go(const struct image *i, int64_t time_ms)
{
    const struct kept_topic *t;

    for (int32_t rank = 0;
         (t = kept_table_topic_by_expiry(image_kept(i), rank)) != NULL && t->expires_ms <= time_ms;
         rank++) {
        if (!is_being_restored(i, t))
            return t;
    }
    return NULL;
}

/* KP2 below level 21. */
static bool make_room(struct image *i, const struct kept_topic *added)
{
    struct kept_table *table = image_edit_kept(i);

    while (pmap_count(&table->topics) >= KEPT_TOPICS_MAX ||
           table->partition_count + added->partition_count > KEPT_PARTITIONS_MAX ||
           table->kept_bytes + usage_of_kept_topic(added) > KEPT_BYTES_MAX) {
        const struct kept_topic *old = first_to_go(i, INT64_MAX);

        if (old == NULL || usage_of_kept_topic(added) > KEPT_BYTES_MAX)
            return false;
        forget(i, old->id);
    }
    return true;
}

static bool exceeds_limits(const struct kept_table *t, enum kept_contents contents)
{
    const struct kept_sum *unknown = &t->unknown;

    if (contents == KEPT_CONTENTS_UNKNOWN)
        return unknown->topic_count > KEPT_UNKNOWN_TOPICS_MAX ||
               unknown->partition_count > KEPT_UNKNOWN_PARTITIONS_MAX ||
               unknown->bytes > KEPT_UNKNOWN_BYTES_MAX;
    return pmap_count(&t->topics) - unknown->topic_count > KEPT_TOPICS_MAX ||
           t->partition_count - unknown->partition_count > KEPT_PARTITIONS_MAX ||
           t->kept_bytes - unknown->bytes > KEPT_BYTES_MAX;
}

/* The records of a restored topic are in the new topic, so the old one counts as emptied. */
static enum kept_contents contents_left(const struct image *i, const struct kept_topic *t)
{
    return t->contents == KEPT_HAS_RECORDS && image_topic_by_id(i, &t->restored_as) != NULL
               ? KEPT_EMPTIED
               : t->contents;
}

static void apply_limits_to(struct image *i, enum kept_contents contents)
{
    struct kept_victims *victims = kept_victims_new(pmap_count(&image_kept(i)->topics));
    const struct kept_topic *t;
    struct uuid id;

    for (int32_t rank = 0; (t = kept_table_topic_by_expiry(image_kept(i), rank)) != NULL; rank++) {
        if (contents_left(i, t) == contents && !is_being_restored(i, t))
            kept_victims_add(victims, t);
    }
    while (exceeds_limits(image_kept(i), contents) && kept_victims_take(victims, &id))
        forget(i, id);
    kept_victims_free(victims);
}

/* KP7 and KP10 */
void fsm_kept_apply_limits(struct image *i)
{
    for (enum kept_contents c = KEPT_NEVER_WRITTEN; measures_topics(i) && c <= KEPT_HAS_RECORDS;
         c++) {
        if (exceeds_limits(image_kept(i), c))
            apply_limits_to(i, c);
    }
}

MetaCommand *fsm_kept_expiry(const struct image *i, int64_t now_ms)
{
    if (first_to_go(i, now_ms) == NULL)
        return NULL;

    MetaCommand *c = xmalloc(sizeof *c);

    meta_command__init(c);
    c->body_case = META_COMMAND__BODY_FORGET_KEPT;
    c->forget_kept = xmalloc(sizeof *c->forget_kept);
    meta_forget_kept__init(c->forget_kept);
    return c;
}

/* ---- measuring (KP7) ---- */

/* A node with several disks may have an outdated copy too, so the highest end counts. */
static bool measure_partition(MetaKeptState *state, int32_t node, const MetaMeasureKept__Item *item)
{
    if (item->partition < 0 || (size_t)item->partition >= state->n_partitions ||
        item->start_offset < 0 || item->end_offset < item->start_offset)
        return false;

    MetaKeptState__Partition *was = state->partitions[item->partition];

    if (node != kept_state_former_leader(was) ||
        (was->is_measured && item->end_offset <= was->end_offset))
        return false;
    was->is_measured = true;
    was->start_offset = item->start_offset;
    was->end_offset = item->end_offset;
    return true;
}

/* The items are those of one topic. */
static void measure_topic(struct image *i, int32_t node, MetaMeasureKept__Item *const *items,
                          size_t count)
{
    struct uuid id;
    const struct kept_topic *kept =
        proto_uuid(&items[0]->topic_id, &id) ? kept_table_topic(image_kept(i), &id) : NULL;

    if (kept == NULL)
        return;

    struct kept_topic measured = *kept;
    MetaKeptState *state = kept_state_unpack(kept);
    bool has_changed = false;
    size_t size;

    CHECK(state != NULL); /* a snapshot is checked when it is read */
    for (size_t k = 0; k < count; k++)
        has_changed = measure_partition(state, node, items[k]) || has_changed;

    uint8_t *bytes = pack_and_free(state, &size);

    measured.state = (struct bytes){bytes, to_int32_checked((int64_t)size)};
    if (has_changed)
        fsm_kept_put_topic(i, measured);
    free(bytes);
}

/* KP4: a restore uses the former leader's entry up, so its report may never come. A later restore
 * may then find only a replica that has missed a DeleteRecords. */
void fsm_kept_note_restore(struct image *i, const struct kept_topic *t, const struct uuid *id,
                           const int64_t *start_offsets)
{
    struct kept_topic restored = *t;

    restored.restored_as = *id;
    if (!measures_topics(i) || MUTANT(725)) {
        kept_table_put_topic(image_edit_kept(i), &restored);
        return;
    }

    MetaKeptState *state = kept_state_unpack(t);
    size_t size;

    CHECK(state != NULL); /* a snapshot is checked when it is read */
    for (size_t p = 0; p < state->n_partitions; p++) {
        MetaKeptState__Partition *was = state->partitions[p];

        if (!was->is_measured)
            was->start_offset = was->end_offset = MAX(was->start_offset, start_offsets[p]);
    }

    uint8_t *bytes = pack_and_free(state, &size);

    restored.state = (struct bytes){bytes, to_int32_checked((int64_t)size)};
    fsm_kept_put_topic(i, restored);
    free(bytes);
}

enum kept_contents fsm_kept_contents_after(const struct kept_topic *t, const MetaMeasureKept *c)
{
    MetaKeptState *state = kept_state_unpack(t);
    struct uuid id;

    CHECK(state != NULL); /* a snapshot is checked when it is read */
    for (size_t k = 0; t->awaited_count > 0 && k < c->n_items; k++) {
        if (proto_uuid(&c->items[k]->topic_id, &id) && uuid_eq(&id, &t->id))
            (void)measure_partition(state, c->node, c->items[k]);
    }

    enum kept_contents contents = contents_of_topic(state);

    meta_kept_state__free_unpacked(state, NULL);
    return contents;
}

MetaOutcome *fsm_measure_kept(struct fsm_step *s, const MetaMeasureKept *c)
{
    if (c->node < 0)
        return outcome_new(ERR_INVALID_REQUEST, "The command is malformed.");
    for (size_t first = 0, end = 0; first < c->n_items; first = end) {
        while (end < c->n_items && str_eq(proto_bytes_view(&c->items[end]->topic_id),
                                          proto_bytes_view(&c->items[first]->topic_id)))
            end++;
        measure_topic(s->after, c->node, c->items + first, end - first);
    }
    fsm_kept_apply_limits(s->after);
    return outcome_new(ERR_NONE, NULL);
}

/* ---- purging (KP4) ---- */

/* TS12: a restore that has been acknowledged keeps its records, so a borrower holds a purge up. A
 * copy does not, because the owner may have no right to delete it (KP9). The purge then closes the
 * folder to restores, and the folder is emptied when its last borrower is deleted. */
static struct str holder_of(const struct image *i, const struct uuid *folder)
{
    const struct tier_topic *b = tier_table_borrower_next(image_tiers(i), folder, NULL);

    while (b != NULL && b->is_copy)
        b = tier_table_borrower_next(image_tiers(i), folder, b);
    return b != NULL ? image_topic_by_id(i, &b->topic_id)->name : STR_NULL;
}

static void empty_folder(struct image *i, const struct uuid *folder)
{
    const struct tier_retired *retired = tier_table_retired(image_tiers(i), folder);
    char name[256];

    if (retired == NULL || retired->is_being_emptied || !str_is_null(holder_of(i, folder)))
        return;

    struct tier_retired emptied = *retired;

    emptied.topic.ptr = memcpy(name, retired->topic.ptr, (size_t)retired->topic.len);
    emptied.is_being_emptied = true;
    tier_table_put_retired(image_edit_tiers(i), &emptied);
}

static void purge_one(struct image *i, struct uuid id)
{
    const struct kept_topic *kept = kept_table_topic(image_kept(i), &id);
    MetaKeptState *state = kept != NULL ? kept_state_unpack(kept) : NULL;
    struct uuid folder;

    if (state != NULL && proto_uuid(&state->folder, &folder))
        empty_folder(i, &folder);
    if (state != NULL)
        meta_kept_state__free_unpacked(state, NULL);
    forget(i, id);
    deleted_topics_add(&image_edit_kept(i)->purged, &id);
}

static const struct kept_topic *restored_as(const struct kept_table *table, const struct uuid *id)
{
    const struct kept_topic *t = kept_table_topic_next(table, NULL);

    while (t != NULL && !uuid_eq(&t->restored_as, id))
        t = kept_table_topic_next(table, &t->id);
    return t;
}

/* A replica that has missed a restore still has the records under an earlier id. */
static void purge_deleted(struct image *i, struct uuid id)
{
    purge_one(i, id);
    for (const struct kept_topic *t; !MUTANT(471) && (t = restored_as(image_kept(i), &id)) != NULL;
         purge_one(i, id))
        id = t->id;
}

static void purge_source(struct image *i, const struct topic_image *t)
{
    const struct topic_origin *origin = kept_table_origin(image_kept(i), &t->id);

    if (origin != NULL && !origin->is_range && (!origin->is_copy || MUTANT(474)) &&
        image_topic_was_deleted(i, &origin->source))
        purge_deleted(i, origin->source);
}

static void purge_folder(struct image *i, const struct topic_image *t, struct uuid folder)
{
    struct purged_partition *partitions = xcalloc((size_t)t->partition_count, sizeof *partitions);

    for (int32_t p = 0; p < t->partition_count; p++) {
        struct tier_partition tier = tier_table_partition(image_tiers(i), &t->id, p);

        partitions[p] = (struct purged_partition){tier.start_offset, tier.generation};
    }
    kept_table_put_purges(image_edit_kept(i),
                          &(struct topic_purges){.id = folder,
                                                 .partition_count = t->partition_count,
                                                 .partitions = partitions});
    free(partitions);
}

static void purge_records(struct image *i, const struct topic_image *t)
{
    const struct uuid *folder = own_folder(i, &t->id);
    struct topic_purges purges = kept_table_purges(image_kept(i), &t->id);

    purges.count += purges.count < INT32_MAX && !MUTANT(415);
    kept_table_put_purges(image_edit_kept(i), &purges);
    if (folder != NULL)
        purge_folder(i, t, *folder);
    purge_source(i, t);
}

static struct str holder_of_kept(const struct image *i, const struct kept_topic *kept)
{
    MetaKeptState *state = kept_state_unpack(kept);
    struct uuid folder;

    CHECK(state != NULL); /* a snapshot is checked when it is read */

    bool is_tiered = proto_uuid(&state->folder, &folder);

    meta_kept_state__free_unpacked(state, NULL);
    return is_tiered ? holder_of(i, &folder) : STR_NULL;
}

static MetaOutcome *purge(struct image *i, const struct uuid *id, const MetaForgetKept *c)
{
    const struct topic_image *t = image_topic_by_id(i, id);
    const struct kept_topic *kept = kept_table_topic(image_kept(i), id);

    for (int32_t p = 0; t != NULL && p < t->partition_count; p++) {
        if (kept_pending_origin(i, t, p) != NULL)
            return outcome_new(ERR_INVALID_REQUEST, "The topic is still being restored.");
    }
    if (kept != NULL && is_being_restored(i, kept))
        return outcome_new(ERR_INVALID_REQUEST, "The topic is being restored.");

    struct str borrower = kept != NULL ? holder_of_kept(i, kept)
                          : t == NULL  ? holder_of(i, id)
                                       : STR_NULL;

    if (!str_is_null(borrower))
        return outcome_new(ERR_POLICY_VIOLATION, BORROWED_TEXT, STR_ARG(borrower));

    MetaOutcome *refusal = t != NULL ? fsm_purge_floor_raise(i, t, c) : NULL;

    if (refusal != NULL)
        return refusal;
    if (t != NULL)
        purge_records(i, t);
    else if (tier_table_retired(image_tiers(i), id) != NULL)
        empty_folder(i, id);
    else if (kept != NULL || image_topic_was_deleted(i, id))
        purge_deleted(i, *id);
    else
        return outcome_new(ERR_UNKNOWN_TOPIC_ID, "The cluster knows no topic with this id.");
    return outcome_new(ERR_NONE, NULL);
}

bool kept_topic_was_in_sync(const struct kept_topic *t, int32_t partition, int32_t node)
{
    const uint64_t key = replica_key((size_t)partition, node);

    return bsearch(&key, t->complete, t->complete_count, sizeof key, compare_keys) != NULL;
}

bool fsm_kept_missed_purge(const struct image *i, const struct uuid *id, int32_t partition,
                           int32_t node)
{
    const struct kept_topic *kept = kept_table_topic(image_kept(i), id);

    if (kept == NULL || partition < 0 || partition >= kept->partition_count ||
        kept_table_purge_count(image_kept(i), id) == 0 || MUTANT(470))
        return false;
    return !kept_topic_was_in_sync(kept, partition, node);
}

MetaOutcome *fsm_forget_kept(struct fsm_step *s, const MetaForgetKept *c)
{
    struct uuid id;

    if (proto_uuid(&c->topic_id, &id))
        return purge(s->after, &id, c);
    if (c->topic_id.len > 0)
        return outcome_new(ERR_INVALID_REQUEST, "The command is malformed.");
    for (const struct kept_topic *t; (t = first_to_go(s->after, image_time_ms(s->after))) != NULL;)
        forget(s->after, t->id);
    return outcome_new(ERR_NONE, NULL);
}

/* ---- DeleteTopics ---- */

int32_t fsm_kept_writable_epoch(const struct image *i, const struct uuid *id, int32_t partition)
{
    const struct topic_origin *origin = kept_table_origin(image_kept(i), id);

    if (link_table_mirror(image_links(i), id) != NULL)
        return link_table_partition(image_links(i), id, partition).writable_epoch;
    return origin != NULL && partition < origin->partition_count
               ? origin->partitions[partition].writable_epoch
               : 0;
}

const char *fsm_kept_obstacle(const struct image *i, const struct topic_image *t)
{
    if (export_topic_id_matches(&t->id) || str_eq_lit(t->name, "__share_group_state"))
        return "it is an internal topic";
    /* Its log has the source's open transactions and producers, which only a failover settles. */
    if (mirror_is_read_only(link_table_mirror(image_links(i), &t->id)))
        return "it is a mirror";
    if (tier_table_topic(image_tiers(i), &t->id) != NULL && own_folder(i, &t->id) == NULL)
        return "it only borrows its records from the bucket";
    return t->partition_count > KEPT_PARTITIONS_MAX ? "it has too many partitions" : NULL;
}

bool fsm_kept_admits_deletion(const struct fsm_step *s, const struct topic_image *t,
                              const MetaDeleteTopics *c, MetaItemOutcome *item)
{
    const struct uuid *folder = c->purges ? own_folder(s->after, &t->id) : NULL;
    struct str borrower = folder != NULL ? holder_of(s->after, folder) : STR_NULL;

    if (!str_is_null(borrower))
        item_set(item, ERR_POLICY_VIOLATION, BORROWED_TEXT, STR_ARG(borrower));
    return str_is_null(borrower);
}

/* A topic that exceeds a limit by itself must not push the others out. */
static bool admit(struct image *i, const struct kept_topic *t)
{
    return measures_topics(i)
               ? usage_of_kept_topic(t) + (int64_t)MEASURE_BYTES_MAX * t->partition_count <=
                     KEPT_BYTES_MAX
               : make_room(i, t);
}

/* A purged topic is kept too, but only until it has been deleted and its folder is retired. */
void fsm_kept_on_topic_deletion(struct fsm_step *s, const struct topic_image *t,
                                const MetaDeleteTopics *c)
{
    if (c->purges)
        purge_source(s->after, t);
    if (!c->purges && (c->keep_ms <= 0 || fsm_kept_obstacle(s->after, t) != NULL))
        return;

    size_t size;
    uint8_t *state = pack_state(s->after, t, c->deleter, &size);
    int64_t now_ms = image_time_ms(s->after);
    struct kept_topic kept = {.id = t->id,
                              .name = t->name,
                              .partition_count = t->partition_count,
                              .deleted_ms = now_ms,
                              .expires_ms = MIN(now_ms, KEEP_MS_MAX) +
                                            MIN(MAX(c->keep_ms, INT64_C(0)), KEEP_MS_MAX),
                              .state = {state, to_int32_checked((int64_t)size)}};

    if (c->purges || admit(s->after, &kept))
        fsm_kept_put_topic(s->after, kept);
    free(state);
}

void fsm_kept_after_topic_deletion(struct fsm_step *s, const struct uuid *id,
                                   const MetaDeleteTopics *c)
{
    kept_table_remove_origin(image_edit_kept(s->after), *id);
    if (c->purges && !MUTANT(416))
        purge_deleted(s->after, *id);
    else if (kept_table_topic(image_kept(s->after), id) == NULL)
        forget(s->after, *id);
}
