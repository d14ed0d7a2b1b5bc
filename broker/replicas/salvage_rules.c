/* broker/replicas/salvage_rules.c -- see salvage_rules.h. */
#include "broker/replicas/salvage_rules.h"

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/fsm/fsm_kept.h"
#include "raft-meta/fsm/recovery.h"
#include "raft-meta/image/kept_table.h"

static const struct partition_image *partition_of(const struct image *i,
                                                  const struct salvage_manifest *m)
{
    const struct topic_image *t = image_topic_by_id(i, &m->topic_id);

    return t != NULL && str_eq_lit(t->name, m->topic) ? topic_partition(t, m->partition) : NULL;
}

/* If every election since the log's last epoch was clean, the leader has its committed records. */
static bool is_continued(const struct partition_image *p, const struct salvage_manifest *m)
{
    return p != NULL && p->recovering_epoch <= m->last_epoch && m->last_epoch < p->leader_epoch;
}

/* If a follower is made again in another directory, no new epoch begins. The leader of the old
 * copy's last epoch then still leads, and has all its records. */
static bool is_replaced(const struct image *i, const struct salvage_manifest *m)
{
    const struct partition_image *p = partition_of(i, m);

    return is_continued(p, m) || (p != NULL && p->leader >= 0 && p->leader_epoch == m->last_epoch &&
                                  image_feature(i, "fluxmq.version") >= DIRECTORY_MOVES_LEVEL);
}

/* RR3: the leader after a later unclean election may lack what a repair has truncated. */
static bool may_have_more(const struct partition_image *p, const struct salvage_manifest *m)
{
    return p == NULL || p->recovering_epoch > MAX(m->last_epoch, 0);
}

static bool is_kept(const struct image *i, const struct salvage_manifest *m)
{
    return kept_table_topic(image_kept(i), &m->topic_id) != NULL;
}

/* An older backup can bring a deleted topic back, and a newer one can then delete it again. The
 * records that were written in between are later than the deletion, so it does not cover them. */
static bool is_later_than_deletion(const struct image *i, const struct salvage_manifest *m)
{
    const struct kept_topic *t = kept_table_topic(image_kept(i), &m->topic_id);

    return t != NULL && m->partition >= 0 &&
           (m->partition >= t->partition_count || m->last_epoch > t->leader_epochs[m->partition]);
}

static bool is_purged(const struct image *i, const struct salvage_manifest *m)
{
    return deleted_topics_has(&image_kept(i)->purged, &m->topic_id);
}

enum salvage_cause salvage_rules_stray_cause(const struct image *i, int32_t node_id,
                                             const struct salvage_manifest *m)
{
    const struct partition_image *p = partition_of(i, m);

    if (m->cause == SALVAGE_MOVED && is_replaced(i, m))
        return SALVAGE_MOVED;
    if (is_continued(p, m) && replica_directory(p, node_id) == NULL)
        return SALVAGE_MOVED;
    if (image_topic_by_id(i, &m->topic_id) != NULL)
        return SALVAGE_STRAY;
    if (is_later_than_deletion(i, m)) /* other causes would go when the kept topic expires */
        return SALVAGE_DELETED;
    if (is_kept(i, m) || is_purged(i, m)) /* the next review deletes a purged one */
        return SALVAGE_KEPT_TOPIC;
    if (image_topic_was_deleted(i, &m->topic_id))
        return SALVAGE_DELETED;

    /* Below this level, the topic was most likely deleted while the node was down, unless the
     * cluster was recovered. The entry then raises no alarm, and so it must not expire. */
    bool cannot_tell = image_feature(i, "fluxmq.version") < DELETED_TOPICS_LEVEL &&
                       raft_id_generation(image_next_raft_id(i)) == 0;

    return cannot_tell ? SALVAGE_FOUND : SALVAGE_STRAY;
}

static bool goes_with_topic(const struct image *before, const struct image *after,
                            const struct salvage_manifest *m)
{
    if (image_topic_by_id(after, &m->topic_id) != NULL)
        return false;
    if (before != NULL && image_topic_by_id(before, &m->topic_id) != NULL)
        return true;
    /* An operator may have put such a directory here to get a deleted topic back. */
    if (m->cause == SALVAGE_DELETED || m->cause == SALVAGE_FOUND)
        return false;
    if (is_later_than_deletion(after, m))
        return false;
    return image_topic_was_deleted(after, &m->topic_id) || MUTANT(212);
}

/* Below level 14, a partition that is added again after a recovery begins at epoch 0. If the stray
 * became a replica later, no leader could tell where the two logs differ. */
static bool reuses_epochs(const struct partition_image *p, const struct salvage_manifest *m)
{
    return p != NULL && p->leader_epoch < RECOVERY_EPOCH_JUMP && p->leader_epoch <= m->last_epoch;
}

bool salvage_rules_is_void(const struct image *i, const struct salvage_manifest *m)
{
    bool exists = image_topic_by_id(i, &m->topic_id) != NULL;

    if (!salvage_cause_is_kept(m->cause))
        return is_purged(i, m);
    return (!exists && !is_kept(i, m)) ||
           (m->cause == SALVAGE_KEPT_RECORDS &&
            m->purge_count < kept_table_purge_count(image_kept(i), &m->topic_id));
}

bool salvage_rules_missed_purge(const struct image *i, int32_t node_id,
                                const struct salvage_manifest *m)
{
    return m->cause != SALVAGE_KEPT_RECORDS &&
           fsm_kept_missed_purge(i, &m->topic_id, m->partition, node_id);
}

int64_t salvage_rules_unpurged_start(const struct image *i, const struct salvage_manifest *m)
{
    const struct purge_floor f = kept_table_floor(image_kept(i), &m->topic_id, m->partition);
    int64_t start = m->start_offset;

    for (const struct purge_step *s = f.steps; s < f.steps + PURGE_STEPS; s++) {
        if (m->last_epoch >= 0 && m->last_epoch <= s->leader_epoch)
            start = MAX(start, MIN(s->offset, m->end_offset));
    }
    return start;
}

/* Two logs that end in the same leader epoch are equal up to the end of the shorter one. */
int64_t salvage_rules_reused_offset(const struct image *i, const struct salvage_manifest *m)
{
    const struct partition_image *p = partition_of(i, m);
    int64_t offset = INT64_MAX;

    for (int16_t k = 0; p != NULL && k < p->loss_count; k++) {
        const struct log_loss *l = &p->losses[k];

        if (l->leader_epoch > m->last_epoch)
            offset = MIN(offset, l->last_epoch == m->last_epoch ? l->end_offset : l->shared_offset);
    }
    return offset < m->end_offset ? MAX(offset, INT64_C(0)) : -1;
}

enum salvage_review salvage_rules_review(const struct image *before, const struct image *after,
                                         const struct salvage_manifest *m)
{
    if (salvage_rules_is_void(after, m))
        return SALVAGE_NO_LONGER_KEPT;
    if (m->cause == SALVAGE_KEPT_RECORDS)
        return SALVAGE_UNCHANGED;
    /* If the topic exists, a recovery of the metadata has brought it back. */
    if (m->cause == SALVAGE_KEPT_TOPIC)
        return is_kept(after, m) ? SALVAGE_UNCHANGED : SALVAGE_MAY_BE_LAST_COPY;
    if (m->cause == SALVAGE_FOUND && m->partition >= 0 && is_kept(after, m))
        return SALVAGE_IS_KEPT_TOPIC;
    if (goes_with_topic(before, after, m))
        return SALVAGE_TOPIC_DELETED;
    if (m->cause == SALVAGE_MOVED && !is_replaced(after, m))
        return SALVAGE_MAY_BE_LAST_COPY;
    if (m->cause == SALVAGE_DAMAGED && may_have_more(partition_of(after, m), m))
        return SALVAGE_MAY_BE_LAST_COPY;
    /* A restore has brought the topic back. */
    if (m->cause == SALVAGE_DELETED && partition_of(after, m) != NULL)
        return SALVAGE_MAY_BE_LAST_COPY;
    if (m->cause == SALVAGE_STRAY && reuses_epochs(partition_of(after, m), m))
        return SALVAGE_SUPERSEDED;
    return SALVAGE_UNCHANGED;
}
