#include "raft-meta/fsm/fsm_log_loss.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_internal.h"
#include "raft-meta/image/tier_table.h"

struct reported_loss {
    struct topic_partition place; /* first, for the comparison */
    struct log_loss loss;
    /* Groups may have read records of older epochs that this log lacks. */
    bool epochs_are_ambiguous;
    /* The rest describes the first report after a recovery. Otherwise `first_lost_epoch` is 0. */
    int32_t first_lost_epoch, base_last_epoch;
    int64_t base_end_offset;
    int64_t unknown_fork_offset; /* for a group whose epoch the log lacks; INT64_MAX: none */
};

bool log_loss_awaits_report(const struct image *i, const struct partition_image *p)
{
    return p->leader_recovery == LEADER_RECOVERING &&
           image_feature(i, "fluxmq.version") >= LOG_LOSS_LEVEL;
}

bool log_report_is_valid(const MetaPartitionChange__LogReport *r)
{
    return r->last_epoch >= -1 && 0 <= r->start_offset && r->start_offset <= r->high_watermark &&
           r->high_watermark <= r->end_offset && 0 <= r->base_end_offset &&
           r->base_end_offset <= r->end_offset && r->base_last_epoch >= -1;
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

/* ---- the partition's list of losses ---- */

bool log_losses_are_valid(const struct partition_image *p)
{
    int64_t epoch = 0;

    for (int16_t k = 0; k < p->loss_count; k++) {
        const struct log_loss *l = &p->losses[k];

        if (l->leader_epoch < epoch || l->last_epoch < LOSS_OF_CLAIM ||
            l->shared_offset < SHARED_UNKNOWN || l->shared_offset > l->end_offset ||
            (l->last_epoch == LOSS_OF_CLAIM && l->shared_offset != l->end_offset))
            return false;
        epoch = l->leader_epoch;
    }
    return p->loss_count <= LOG_LOSSES_MAX && epoch <= p->leader_epoch &&
           p->recovering_epoch <= p->leader_epoch && p->first_lost_epoch <= p->jumped_epoch &&
           p->jumped_epoch <= p->leader_epoch;
}

/* Whether the log of `l` has no record from after the `earlier` loss. */
static bool is_undone(const struct log_loss *earlier, const struct log_loss *l)
{
    return earlier->leader_epoch > l->last_epoch && earlier->last_epoch != LOSS_OF_CLAIM;
}

/* This log may be the very log that the `earlier` loss has given up. Its high watermark then says
 * nothing about the records that groups have read since. */
static void undo_earlier_loss(struct reported_loss *n, const struct log_loss *earlier)
{
    bool is_same_epoch = earlier->last_epoch == n->loss.last_epoch;

    n->loss.shared_offset =
        MIN(n->loss.shared_offset, is_same_epoch ? earlier->end_offset : earlier->shared_offset);
    n->epochs_are_ambiguous = n->epochs_are_ambiguous || !is_same_epoch;
}

/* Merges the oldest two losses, and errs on the side of repeating records. A recent claim stays,
 * because running consumers need it (stale_position_limit()). */
static void shorten(const struct image *i, struct log_loss *list, int16_t *count)
{
    int16_t k = 0;

    if (*count <= LOG_LOSSES_MAX)
        return;
    while (log_loss_is_cautious(i) && k + 1 < *count && !MUTANT(792) &&
           (log_loss_is_recent_claim(i, &list[k]) || log_loss_is_recent_claim(i, &list[k + 1])))
        k++;
    k = k + 1 < *count ? k : 0;
    list[k + 1].shared_offset =
        MAX(MIN(list[k].shared_offset, list[k + 1].shared_offset), INT64_C(0));
    list[k + 1].last_epoch = -1;
    if (!log_loss_is_cautious(i) || MUTANT(793))
        list[k + 1].time_ms = 0; /* so it moves no late commit */
    memmove(list + k, list + k + 1, (size_t)(--*count - k) * sizeof *list);
}

/* Fills `list` with the losses that the partition stores from now on, and returns their number.
 * Consumers that still run need them, and those may be older than every stored offset. */
static int16_t list_losses(const struct image *i, const struct partition_image *p,
                           const struct reported_loss *n, struct log_loss *list)
{
    bool is_cautious = log_loss_is_cautious(i);
    struct log_loss l = n->loss;
    int16_t count = 0;

    if (is_cautious && n->first_lost_epoch > 0 && !MUTANT(791))
        l.shared_offset = SHARED_UNKNOWN;
    /* An undone loss still matters if it shares less than the new one. */
    for (int16_t k = 0; k < p->loss_count; k++)
        if (!is_undone(&p->losses[k], &l) ||
            (is_cautious && p->losses[k].shared_offset < l.shared_offset && !MUTANT(786)))
            list[count++] = p->losses[k];
    if (is_cautious && n->epochs_are_ambiguous && !MUTANT(787))
        l.last_epoch = -1;
    list[count++] = l;
    shorten(i, list, &count);
    return count;
}

/* ---- a report or a claim ---- */

static void add_loss(struct log_losses *all, const struct reported_loss *n)
{
    if ((all->count & (all->count - 1)) == 0) /* the list is full at each power of two */
        all->v = xrealloc(all->v, (2 * all->count + 1) * sizeof *all->v);
    all->v[all->count++] = *n;
}

/* The lowest offset to which a report moves a group. Below the log's start, a consumer would follow
 * auto.offset.reset, or would read the image's manifest, which every leader continues (TS5). But
 * after a recovery, the log may start above that manifest's end until a claim fills the gap. */
static int64_t floor_of(const struct image *i, const struct topic_partition *place,
                        int64_t start_offset)
{
    const struct tier_table *t = image_tiers(i);
    struct tier_owner owner = tier_table_owner(t);

    if (!log_loss_is_cautious(i) || tier_table_topic(t, &place->topic) == NULL ||
        !owner.is_stored || !uuid_is_zero(&owner.token) || MUTANT(795))
        return start_offset;

    struct tier_partition known = tier_table_partition(t, &place->topic, place->partition);

    return MIN(start_offset, tier_partition_limit(&known));
}

/* Lost metadata may have had an unclean election. The records of the lost epochs then follow that
 * loss, so a group's offset is safe only within the epochs of the recovery's base. */
static void note_recovery(const struct image *i, const struct partition_image *p,
                          const MetaPartitionChange__LogReport *r, int64_t floor,
                          struct reported_loss *n)
{
    n->first_lost_epoch = p->first_lost_epoch;
    n->base_last_epoch = r->base_last_epoch;
    n->base_end_offset = r->base_end_offset;
    n->unknown_fork_offset = INT64_MAX;
    if (!log_loss_is_cautious(i))
        return;
    if (r->base_last_epoch < 0) /* Those epochs end before the local log, if anywhere. */
        n->base_end_offset = MIN(r->base_end_offset, floor);
    /* That election may also have committed this log's last records, so the high watermark does
     * not show where the log leaves the one that the group has read. */
    if (p->replica_count > 1 && !MUTANT(788))
        n->unknown_fork_offset = floor;
}

void fsm_note_log_loss(struct fsm_step *s, const struct topic_partition *place,
                       const MetaPartitionChange__LogReport *r, struct log_losses *all)
{
    struct partition_image p =
        *topic_partition(image_topic_by_id(s->after, &place->topic), place->partition);
    int64_t floor = floor_of(s->after, place, r->start_offset);
    struct reported_loss n = {.place = *place,
                              .loss = {.leader_epoch = p.leader_epoch,
                                       .last_epoch = r->last_epoch,
                                       .end_offset = r->end_offset,
                                       .time_ms = image_time_ms(s->after)}};
    struct log_loss list[LOG_LOSSES_MAX + 1];

    note_recovery(s->after, &p, r, floor, &n);
    n.loss.shared_offset =
        MAX(r->high_watermark, log_loss_confirmed_offset(&p, r->last_epoch, r->end_offset));
    if (confirmation_of(&p) != NULL)
        p.last_known_elr_count = 0;
    for (int16_t k = 0; k < p.loss_count; k++)
        if (is_undone(&p.losses[k], &n.loss))
            undo_earlier_loss(&n, &p.losses[k]);
    /* A single replica has no other log to differ from. */
    n.loss.shared_offset = p.replica_count == 1 ? r->end_offset : MAX(n.loss.shared_offset, floor);
    DCHECK(floor <= n.loss.shared_offset && n.loss.shared_offset <= r->end_offset);
    p.loss_count = list_losses(s->after, &p, &n, list);
    p.losses = list;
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
    shorten(s->after, list, &p.loss_count);
    p.losses = list;
    partition_store(s, &place->topic, place->partition, &p);
}

/* ---- moving the groups ---- */

bool log_loss_move_back(struct committed_offset *o, int64_t last_epoch, int64_t end)
{
    if (o->offset <= end || MUTANT(380))
        return false;
    o->offset = end;
    o->leader_epoch = -1;
    o->partition_leader_epoch = (int32_t)MAX(last_epoch, (int64_t)0);
    o->metadata = STR_EMPTY; /* It has described the later position. */
    o->safe_offset = MIN(o->safe_offset, end);
    return true;
}

static bool rewind_offset(const struct reported_loss *r, struct committed_offset *o)
{
    bool has_epoch =
        (log_loss_epoch_of(o) <= r->loss.last_epoch && !r->epochs_are_ambiguous) || MUTANT(375);
    int64_t end = has_epoch ? r->loss.end_offset : r->loss.shared_offset;

    /* A commit since the recovery may be older than an unknown loss too. */
    if (r->first_lost_epoch > 0 && !MUTANT(379) &&
        !(MUTANT(785) && o->partition_leader_epoch >= r->first_lost_epoch))
        end = MIN(end, r->base_end_offset);
    /* Only the client's own epoch counts here, or groups would repeat whole quiet partitions. */
    if (r->first_lost_epoch > 0 && r->base_last_epoch < o->leader_epoch &&
        o->leader_epoch < r->first_lost_epoch)
        end = MIN(end, r->unknown_fork_offset);
    return log_loss_move_back(o, r->loss.last_epoch, end);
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

int64_t log_loss_shared_offset(const struct partition_image *p, int32_t epoch)
{
    int64_t offset = INT64_MAX;
    bool is_reported = p->recovering_epoch <= epoch;

    for (int16_t k = 0; k < p->loss_count; k++) {
        if (p->losses[k].leader_epoch > epoch)
            offset = MIN(offset, p->losses[k].shared_offset);
        is_reported = is_reported || p->losses[k].leader_epoch >= p->recovering_epoch;
    }
    return is_reported && p->jumped_epoch <= epoch && epoch <= p->leader_epoch
               ? MAX(offset, INT64_C(0))
               : 0;
}
