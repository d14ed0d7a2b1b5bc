#include "broker/replicas/kept_rules.h"

#include "broker/context/node_context.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/tier_table.h"
#include "storage/log/log_keep.h"
#include "storage/log/log_link.h"

/* ---- keeping ---- */

int64_t kept_rules_keep_ms(const struct config *c, const struct image *i)
{
    return image_feature(i, "fluxmq.version") >= KEPT_TOPICS_LEVEL
               ? config_number(c, i, KEPT_RETENTION_KEY)
               : 0;
}

/* Kafka Streams and ksqlDB delete the records of these topics as soon as they have read them. */
static bool is_purged_routinely(struct str topic)
{
    const struct str suffix = STR_LIT("-repartition");

    return topic.len >= suffix.len &&
           str_eq((struct str){topic.ptr + topic.len - suffix.len, suffix.len}, suffix);
}

struct keep_order kept_rules_order(const struct config *c, const struct image *i,
                                   const struct topic_image *t)
{
    return (struct keep_order){.keep_ms =
                                   is_purged_routinely(t->name) ? 0 : kept_rules_keep_ms(c, i),
                               .purge_count = kept_table_purge_count(image_kept(i), &t->id)};
}

static bool has_id(const int32_t *ids, int16_t count, int32_t id)
{
    while (count > 0 && ids[count - 1] != id)
        count--;
    return count > 0;
}

/* KP4: a replica that is behind may still have records that were purged. */
static struct replica *find_complete(struct node *n, const struct topic_image *t, int32_t partition)
{
    const struct partition_image *p = topic_partition(t, partition);
    int32_t me = n->config->node_id;

    return has_id(p->isr, p->isr_count, me) || has_id(p->elr, p->elr_count, me)
               ? replica_manager_find(n->replicas, &t->id, partition)
               : NULL;
}

void kept_rules_follow_retention(struct node *n, const struct image *before,
                                 const struct image *after, const struct topic_image *t)
{
    struct keep_order order = kept_rules_order(n->config, after, t);
    struct topic_settings was, next;

    /* If the two images are several commands apart, a purge between them may have come last. */
    if (order.keep_ms == 0 || before == NULL || image_topic_by_id(before, &t->id) == NULL ||
        kept_table_purge_count(image_kept(before), &t->id) != order.purge_count ||
        mirror_is_read_only(link_table_mirror(image_links(after), &t->id)))
        return;
    config_topic_settings(n->config, before, t->name, &was);
    config_topic_settings(n->config, after, t->name, &next);
    for (int32_t p = 0; p < t->partition_count && log_retention_is_shorter(&next.log, &was.log);
         p++) {
        struct replica *r = find_complete(n, t, p);
        struct tier_partition tier = tier_table_partition(image_tiers(after), &t->id, p);
        struct replica_view v;

        if (r == NULL)
            continue;
        replica_look(r, &v);
        order.from_offset = tier_partition_limit(&tier); /* the bucket has those below it */
        order.below_offset = v.high_watermark;
        log_keep_from_retention(replica_log(r), &next.log, &was.log, order);
        replica_unref(r);
    }
}

int64_t kept_rules_prepare_entry(struct node *n, const struct image *i, const struct uuid *topic_id,
                                 int32_t partition)
{
    if (kept_table_topic(image_kept(i), topic_id) == NULL)
        return -1;

    struct replica *r = replica_manager_find(n->replicas, topic_id, partition);
    struct replica_view v = {.high_watermark = 0};

    if (r != NULL)
        replica_look(r, &v);
    if (r != NULL && v.role == PARTITION_LEADER)
        log_note_last_leader(replica_log(r));
    replica_unref(r);
    return MAX(v.high_watermark, INT64_C(0));
}

/* ---- restoring ---- */

static const struct origin_partition *read_origin(const struct image *i,
                                                  const struct topic_image *t, int32_t partition,
                                                  struct log_origin *out)
{
    const struct topic_origin *o = kept_table_origin(image_kept(i), &t->id);

    if (o == NULL || partition >= o->partition_count)
        return NULL;

    const struct origin_partition *p = &o->partitions[partition];

    *out = (struct log_origin){.source = o->source,
                               .is_range = o->is_range,
                               .is_copy = o->is_copy && !MUTANT(473),
                               .only_kept = kept_pending_origin(i, t, partition) == NULL,
                               .purge_count = o->purge_count,
                               .first_epoch = p->first_epoch,
                               .start_offset = p->start_offset,
                               .end_offset = p->end_offset};
    return p;
}

/* A broker that was down during the restore still takes its replica of a deleted topic. It then
 * copies nothing, and salvages what it has beyond the leader's log (F14). */
bool kept_rules_origin(const struct image *i, const struct topic_image *t, int32_t partition,
                       struct log_origin *out)
{
    return read_origin(i, t, partition, out) != NULL && !(out->is_range && out->only_kept) &&
           (!out->is_copy || kept_can_be_copied(i, &out->source));
}

void kept_rules_begin_log(const struct image *i, const struct topic_image *t, struct log *l)
{
    struct log_origin origin;
    const struct origin_partition *p = read_origin(i, t, log_identity(l)->partition, &origin);

    if (p == NULL)
        return;
    log_start_at_origin(l, &origin);
    if (p->writable_epoch > 0)
        log_link_set(l, p->writable_epoch);
}

/* ---- reviewing ---- */

uint64_t kept_rules_purge_stamp(const struct image *i)
{
    const struct kept_table *t = image_kept(i);
    int32_t count = deleted_topics_count(&t->purged);
    uint64_t stamp = 1;

    if (count > 0)
        stamp = hash_bytes(stamp, deleted_topics_at(&t->purged, count - 1), sizeof(struct uuid));
    for (const struct topic_purges *p = kept_table_purges_next(t, NULL); p != NULL;
         p = kept_table_purges_next(t, &p->id))
        stamp = hash_bytes(stamp + (uint64_t)p->count, &p->id, sizeof p->id);
    return stamp;
}

bool kept_review_has_new_purge(const struct kept_review *last, const struct image *i)
{
    const struct kept_table *now = image_kept(i);

    return last->table.purges.root != now->purges.root ||
           last->table.purged.by_age.root != now->purged.by_age.root;
}

bool kept_review_is_due(struct kept_review *last, const struct image *i, uint64_t entry_changes)
{
    if (entry_changes == last->entry_changes && kept_table_same(&last->table, image_kept(i)))
        return false;
    kept_table_drop(&last->table);
    *last = (struct kept_review){kept_table_share(image_kept(i)), entry_changes};
    return true;
}

void kept_review_deinit(struct kept_review *last)
{
    kept_table_drop(&last->table);
}
