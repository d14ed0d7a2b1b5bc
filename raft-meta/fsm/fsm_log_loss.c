#include "raft-meta/fsm/fsm_log_loss.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/groups/group.h"

struct reported_loss {
    struct topic_partition place; /* first, for the comparison */
    struct log_loss loss;
    /* Groups may have read records of older epochs that this log lacks. */
    bool epochs_are_ambiguous;
    int32_t first_lost_epoch;
    int64_t base_end_offset;
};

bool log_report_is_valid(const MetaPartitionChange__LogReport *r)
{
    return r->last_epoch >= -1 && 0 <= r->start_offset && r->start_offset <= r->high_watermark &&
           r->high_watermark <= r->end_offset && 0 <= r->base_end_offset &&
           r->base_end_offset <= r->end_offset;
}

/* ---- what the last known members confirm ----
 *
 * If a group has committed in a later leader epoch than that of the new leader's last record, there
 * are two explanations. Either the partition was quiet, or a later leader has replaced the end of
 * this log with other records, and the group has read those. The epoch that a client names cannot
 * decide that, because it may be stale. Nor can the high watermark, whose checkpoint may be old.
 *
 * The other logs can decide it:
 *  1. A group reads only committed records, and the replica that left the ISR and the ELR last had
 *     all of them.
 *  2. A crash takes only the end of a log (S7, S14). So wherever that replica still has a record
 *     that a group has passed, it is the one that the group has read.
 *  3. If two logs end in the same leader epoch, they are equal up to the end of the shorter one.
 * So if that replica's log ends in the same epoch as the leader's, a group skips nothing by staying
 * at or below both ends.
 *
 * A disk that was restored from a snapshot breaks step 2. So the other last known members must
 * confirm the log too. Only a replica that was out of sync before is left out, because it may lag.
 */

/* Step 1 needs a leader whose log the groups have been moved to. That is missing after a recovery,
 * a restore or a claim, and after an election whose leader has failed before its report. */
static bool groups_follow_members(const struct partition_image *p)
{
    bool is_reported = p->recovering_epoch == 0;

    for (int16_t k = 0; k < p->loss_count; k++)
        is_reported = is_reported || (p->losses[k].leader_epoch >= p->recovering_epoch &&
                                      p->losses[k].last_epoch != LOSS_OF_CLAIM);
    return is_reported && p->leader_recovery == LEADER_RECOVERED;
}

static bool was_out_of_sync(const struct last_known_end *e)
{
    return e->broker_epoch == ENDS_NOT_AWAITED || e->reached == ENDS_NOT_AWAITED;
}

/* Of a whole log, `reached` says no more than the end does. */
struct last_known_end log_loss_reported_end(const struct image *i,
                                            const struct last_known_end *before,
                                            struct last_known_end reported)
{
    if (image_feature(i, "fluxmq.version") >= CONFIRMED_LOG_LEVEL && was_out_of_sync(before) &&
        reported.reached <= reported.end_offset)
        reported.reached = ENDS_NOT_AWAITED;
    return reported;
}

bool log_loss_confirm(const struct image *i, const struct partition_image *p,
                      struct last_known_end *out)
{
    if (image_feature(i, "fluxmq.version") < CONFIRMED_LOG_LEVEL || !partition_is_lost(p) ||
        !groups_follow_members(p) || MUTANT(653))
        return false;

    const struct last_known_end *last = &p->last_known_ends[p->last_known_elr_count - 1];

    /* Without a broker epoch, no later election takes this for the leader's own report. */
    *out = (struct last_known_end){
        .broker_epoch = -1, .last_epoch = last->last_epoch, .end_offset = last->end_offset};
    for (const struct last_known_end *e = p->last_known_ends; e <= last; e++) {
        if (was_out_of_sync(e))
            continue;
        if (e->broker_epoch < 0 || e->last_epoch != out->last_epoch)
            return false;
        out->end_offset = MIN(out->end_offset, e->end_offset);
    }
    return !was_out_of_sync(last) && out->last_epoch >= 0 && out->end_offset > 0;
}

static const struct last_known_end *confirmation_of(const struct partition_image *p)
{
    return p->last_known_elr_count == 1 && p->last_known_elr[0] == p->leader &&
                   p->last_known_ends[0].broker_epoch == -1 && p->last_known_ends[0].end_offset > 0
               ? &p->last_known_ends[0]
               : NULL;
}

int64_t log_loss_confirmed_offset(const struct partition_image *p, int32_t last_epoch,
                                  int64_t end_offset)
{
    const struct last_known_end *e = confirmation_of(p);

    return e != NULL && e->last_epoch == last_epoch ? MIN(e->end_offset, end_offset) : 0;
}

/* ---- losses ---- */

/* This log has no record from after the `earlier` loss, so it may be the very log that was given up
 * then. Its high watermark says nothing about the records that groups have read since. */
static void undo_earlier_loss(struct reported_loss *n, const struct log_loss *earlier)
{
    bool is_same_epoch = earlier->last_epoch == n->loss.last_epoch;

    n->loss.shared_offset =
        MIN(n->loss.shared_offset, is_same_epoch ? earlier->end_offset : earlier->shared_offset);
    n->epochs_are_ambiguous = n->epochs_are_ambiguous || !is_same_epoch;
}

/* `earlier` is the first loss since this log's last record. A consumer from before it may have read
 * other records above its shared offset, and the new loss would not say so. */
static bool outlasts(const struct image *i, const struct log_loss *earlier,
                     const struct log_loss *l)
{
    return image_feature(i, "fluxmq.version") >= CONFIRMED_LOG_LEVEL &&
           earlier->last_epoch == l->last_epoch && earlier->shared_offset < earlier->end_offset;
}

/* The merged loss errs on the side of repeating records. */
static void merge_oldest(struct log_loss *list, int16_t *count)
{
    list[1].shared_offset = MIN(list[0].shared_offset, list[1].shared_offset);
    list[1].last_epoch = -1;
    list[1].time_ms = 0;
    memmove(list, list + 1, (size_t)(--*count) * sizeof *list);
}

static void add_loss(struct log_losses *all, const struct reported_loss *n)
{
    if ((all->count & (all->count - 1)) == 0) /* the list is full at each power of two */
        all->v = xrealloc(all->v, (2 * all->count + 1) * sizeof *all->v);
    all->v[all->count++] = *n;
}

void fsm_note_log_loss(struct fsm_step *s, const struct topic_partition *place,
                       const MetaPartitionChange__LogReport *r, struct log_losses *all)
{
    struct partition_image p =
        *topic_partition(image_topic_by_id(s->after, &place->topic), place->partition);
    struct reported_loss n = {.place = *place,
                              .loss = {.leader_epoch = p.leader_epoch,
                                       .last_epoch = r->last_epoch,
                                       .end_offset = r->end_offset,
                                       .time_ms = image_time_ms(s->after)},
                              .first_lost_epoch = p.first_lost_epoch,
                              .base_end_offset = r->base_end_offset};
    struct log_loss list[LOG_LOSSES_MAX + 1];
    int16_t count = 0;
    bool has_undone = false;

    n.loss.shared_offset =
        MAX(r->high_watermark, log_loss_confirmed_offset(&p, r->last_epoch, r->end_offset));
    if (confirmation_of(&p) != NULL)
        p.last_known_elr_count = 0;
    for (int16_t k = 0; k < p.loss_count; k++) {
        bool is_followed =
            p.losses[k].leader_epoch <= r->last_epoch || p.losses[k].last_epoch == LOSS_OF_CLAIM;

        if (is_followed || (!has_undone && outlasts(s->after, &p.losses[k], &n.loss)))
            list[count++] = p.losses[k];
        if (!is_followed)
            undo_earlier_loss(&n, &p.losses[k]);
        has_undone = has_undone || !is_followed;
    }
    /* A single replica has no other log to differ from. An offset below the start would make
     * consumers follow auto.offset.reset. */
    n.loss.shared_offset =
        p.replica_count == 1 ? r->end_offset : MAX(n.loss.shared_offset, r->start_offset);
    list[count++] = n.loss;
    if (count > LOG_LOSSES_MAX)
        merge_oldest(list, &count);
    p.losses = list;
    p.loss_count = count;
    p.first_lost_epoch = 0;
    partition_store(s, &place->topic, place->partition, &p);
    add_loss(all, &n);
}

void fsm_note_fork(struct fsm_step *s, const struct topic_partition *place, int64_t offset,
                   bool epochs_are_shared, struct log_losses *all)
{
    struct partition_image p =
        *topic_partition(image_topic_by_id(s->after, &place->topic), place->partition);
    struct reported_loss n = {.place = *place,
                              .loss = {.leader_epoch = p.leader_epoch,
                                       .last_epoch = LOSS_OF_CLAIM,
                                       .end_offset = offset,
                                       .shared_offset = offset,
                                       .time_ms = image_time_ms(s->after)}};
    struct log_loss list[LOG_LOSSES_MAX + 1];

    add_loss(all, &n);
    if (!epochs_are_shared)
        return;
    for (int16_t k = 0; k < p.loss_count; k++)
        list[k] = p.losses[k];
    list[p.loss_count++] = n.loss;
    if (p.loss_count > LOG_LOSSES_MAX)
        merge_oldest(list, &p.loss_count);
    p.losses = list;
    partition_store(s, &place->topic, place->partition, &p);
}

/* Returns whether the offset was beyond `end`. It then depends on no epoch that the log lacks. */
static bool move_back(struct committed_offset *o, const struct log_loss *l, int64_t end)
{
    if (o->offset <= end || MUTANT(380))
        return false;
    o->offset = end;
    o->leader_epoch = -1;
    o->partition_leader_epoch = (int32_t)MAX(l->last_epoch, (int64_t)0);
    o->metadata = STR_EMPTY; /* It has described the later position. */
    o->safe_offset = MIN(o->safe_offset, end);
    return true;
}

static bool rewind_offset(const struct reported_loss *r, struct committed_offset *o)
{
    int32_t epoch = MAX(o->leader_epoch, o->partition_leader_epoch);
    bool has_epoch = (epoch <= r->loss.last_epoch && !r->epochs_are_ambiguous) || MUTANT(375);
    int64_t end = has_epoch ? r->loss.end_offset : r->loss.shared_offset;

    /* The lost metadata may have had a loss too, and the records of its epochs followed that. A
     * commit since the recovery may be older than that loss as well. */
    if (r->first_lost_epoch > 0 && !MUTANT(379))
        end = MIN(end, r->base_end_offset);
    return move_back(o, &r->loss, end);
}

static int compare_places(const void *a, const void *b)
{
    return topic_partition_cmp(a, b);
}

/* Returns the first loss that is not before `place`, or NULL. */
static const struct reported_loss *first_from(const struct log_losses *all,
                                              const struct topic_partition *place)
{
    size_t low = 0, high = all->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (topic_partition_cmp(&all->v[middle].place, place) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low < all->count ? &all->v[low] : NULL;
}

/* Returns the group, which a change has replaced. Each sorted list skips what the other lacks. */
static const struct group_image *rewind_committed(struct group_table *t,
                                                  const struct group_image *g,
                                                  const struct log_losses *all)
{
    struct topic_partition at = TOPIC_PARTITION_FIRST;
    const struct reported_loss *r;
    struct group_image *own = NULL;
    struct committed_offset o;

    while (group_image_offset_next(g, &at, &o) && (r = first_from(all, &at)) != NULL) {
        if (topic_partition_cmp(&r->place, &at) != 0) {
            at = (struct topic_partition){r->place.topic, r->place.partition - 1};
        } else if (rewind_offset(r, &o)) {
            if (own == NULL)
                g = own = group_table_make(t, group_image_id(g));
            group_table_put_offset(t, own, &at, &o);
        }
    }
    return g;
}

static const struct group_image *rewind_pending(struct group_table *t, const struct group_image *g,
                                                const struct log_losses *all)
{
    struct pending_offset p;

    for (bool more = group_image_pending_next(g, NULL, &p); more && !MUTANT(376);
         more = group_image_pending_next(g, &p, &p)) {
        const struct reported_loss *r = first_from(all, &p.place);

        if (r == NULL || topic_partition_cmp(&r->place, &p.place) != 0 ||
            !rewind_offset(r, &p.value))
            continue;

        struct group_image *own = group_table_make(t, group_image_id(g));

        group_table_put_pending(t, own, &p);
        g = own;
    }
    return g;
}

void fsm_rewind_to_losses(struct fsm_step *s, struct log_losses *all)
{
    if (all->count == 0)
        return;

    struct group_table *t = image_edit_groups(s->after);

    qsort(all->v, all->count, sizeof *all->v, compare_places);
    for (const struct group_image *g = group_table_next(t, STR_NULL); g != NULL;
         g = group_table_next(t, group_image_id(g)))
        g = rewind_pending(t, rewind_committed(t, g, all), all);
    free(all->v);
    *all = (struct log_losses){.v = NULL};
}

int64_t log_loss_commit_limit(const struct image *i, struct str group,
                              const struct topic_partition *place, const struct partition_image *p,
                              int32_t epoch)
{
    const struct group_image *g =
        p->loss_count > 0 && epoch <= 0 ? group_table_find(image_groups(i), group) : NULL;
    int64_t limit = INT64_MAX;
    struct group_summary generation;
    struct committed_offset stored;

    if (g == NULL || group_stored_kind(g) != GROUP_CLASSIC || group_stored_member_count(g) == 0 ||
        !group_stored_summary(g, &generation) || MUTANT(374))
        return limit;
    for (int16_t k = 0; k < p->loss_count; k++) {
        if (p->losses[k].time_ms >= generation.state_ms)
            limit = MIN(limit, p->losses[k].shared_offset);
    }
    return group_image_offset(g, place, &stored) ? MAX(limit, stored.offset) : limit;
}

void fsm_place_commit(const struct image *i, const struct partition_image *p, int64_t limit,
                      struct committed_offset *o)
{
    int32_t epoch = o->leader_epoch;

    if (image_feature(i, "fluxmq.version") >= LOG_LOSS_LEVEL)
        o->partition_leader_epoch = p->leader_epoch;
    if (p->loss_count > 0)
        (void)move_back(o, &p->losses[p->loss_count - 1], limit);
    /* The log has all that is left of the epochs before its last one. */
    for (int16_t k = 0; k < p->loss_count && epoch >= 0 && !MUTANT(390); k++) {
        const struct log_loss *l = &p->losses[k];

        if (l->last_epoch <= epoch && epoch < l->leader_epoch &&
            l->time_ms >= image_time_ms(i) - LATE_COMMIT_MS)
            (void)move_back(o, l, epoch == l->last_epoch ? l->end_offset : l->shared_offset);
    }
}

int64_t log_loss_fork_offset(const struct image *i, const struct partition_image *p, int32_t epoch)
{
    int64_t offset = INT64_MAX;

    for (int16_t k = 0; k < p->loss_count; k++) {
        const struct log_loss *l = &p->losses[k];

        if (l->last_epoch == LOSS_OF_CLAIM && epoch < l->leader_epoch &&
            l->time_ms >= image_time_ms(i) - LATE_COMMIT_MS)
            offset = MIN(offset, l->shared_offset);
    }
    return offset;
}

int64_t log_loss_shared_offset(const struct partition_image *p, int32_t epoch)
{
    int64_t offset = INT64_MAX;
    bool is_reported = p->recovering_epoch <= epoch;

    for (int16_t k = 0; k < p->loss_count; k++) {
        if (p->losses[k].leader_epoch > epoch)
            offset = MIN(offset, p->losses[k].shared_offset);
        is_reported = is_reported || p->losses[k].leader_epoch >= p->recovering_epoch;
    }
    return is_reported && p->jumped_epoch <= epoch && epoch <= p->leader_epoch ? offset : 0;
}
