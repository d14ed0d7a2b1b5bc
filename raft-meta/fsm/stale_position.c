#include "raft-meta/fsm/stale_position.h"

#include "protocol/base/mutant.h"
#include "raft-meta/groups/group.h"
#include "raft-meta/image/share_table.h"

static bool may_be_stale(const struct image *i, const struct partition_image *p, int32_t epoch)
{
    const struct log_loss *last = p->loss_count > 0 ? &p->losses[p->loss_count - 1] : NULL;

    if (p->first_lost_epoch > 0)
        return true;
    return last != NULL &&
           (epoch <= 0 || (epoch < last->leader_epoch && log_loss_is_recent(i, last)));
}

static bool can_begin_generation(const struct image *i, const struct group_image *g)
{
    return group_stored_kind(g) == GROUP_CLASSIC ||
           (group_stored_kind(g) == GROUP_CONSUMER && log_loss_is_cautious(i) && !MUTANT(801));
}

struct committer stale_position_committer(const struct image *i, struct str group,
                                          const struct topic_partition *place,
                                          const struct partition_image *p, int32_t epoch)
{
    const struct group_image *g =
        may_be_stale(i, p, epoch) ? group_table_find(image_groups(i), group) : NULL;
    struct committer from = {.has_members = g != NULL && group_stored_member_count(g) > 0};
    struct group_summary generation;

    from.has_stored = g != NULL && group_image_offset(g, place, &from.stored);
    from.has_generation = from.has_members && epoch <= 0 && can_begin_generation(i, g) &&
                          group_stored_summary(g, &generation);
    from.generation_ms = from.has_generation ? generation.state_ms : 0;
    return from;
}

int64_t stale_position_commit_limit(const struct partition_image *p, const struct committer *from,
                                    int32_t epoch)
{
    int64_t limit = INT64_MAX;

    if (epoch > 0 || !from->has_generation || MUTANT(374))
        return limit;
    for (int16_t k = 0; k < p->loss_count; k++) {
        if (p->losses[k].time_ms >= from->generation_ms)
            limit = MIN(limit, p->losses[k].shared_offset);
    }
    limit = MAX(limit, INT64_C(0));
    return from->has_stored ? MAX(limit, from->stored.offset) : limit;
}

/* An adoption of log directories leaves no trace of a recovery except in its partitions. */
static bool has_recent_unknown_loss(const struct image *i, const struct partition_image *p)
{
    for (int16_t k = 0; k < p->loss_count; k++)
        if (p->losses[k].shared_offset == SHARED_UNKNOWN && log_loss_is_recent(i, &p->losses[k]))
            return true;
    return p->first_lost_epoch > 0;
}

/* Whether the commit may name records that an unknown loss has taken. A recovery ends every
 * membership, so only a consumer that assigns its partitions itself can have read those, and
 * only if it has kept its position. */
static bool may_predate_recovery(const struct image *i, const struct partition_image *p,
                                 const struct committer *from, int32_t epoch)
{
    return !from->has_members && !from->has_begun_anew && 0 <= epoch && epoch < p->jumped_epoch &&
           log_loss_is_cautious(i) &&
           (image_is_recently_recovered(i) || has_recent_unknown_loss(i, p)) && !MUTANT(783);
}

/* Whether `l` is the last loss, or the last reported log has a record from after it. */
static bool is_followed_by_log(const struct partition_image *p, const struct log_loss *l)
{
    const struct log_loss *last = &p->losses[p->loss_count - 1];

    return l == last || last->last_epoch >= l->leader_epoch;
}

static void follow_recent_losses(const struct image *i, const struct partition_image *p,
                                 int32_t epoch, bool predates_recovery, struct committed_offset *o)
{
    for (int16_t k = 0; k < p->loss_count && epoch >= 0 && !MUTANT(390); k++) {
        const struct log_loss *l = &p->losses[k];

        if (epoch >= l->leader_epoch || !log_loss_is_recent(i, l))
            continue;
        /* The consumer seems to have begun after the recovery. The records of older epochs still
         * end with the reported log, unless another log has replaced it, as after a claim. */
        if (l->shared_offset == SHARED_UNKNOWN && !predates_recovery && !MUTANT(796)) {
            if (is_followed_by_log(p, l) && !MUTANT(797))
                (void)log_loss_move_back(o, l->last_epoch, l->end_offset);
            continue;
        }
        /* If the log has a later epoch, only an earlier loss can have taken the records. */
        if (epoch == l->last_epoch)
            (void)log_loss_move_back(o, l->last_epoch, l->end_offset);
        else if (l->shared_offset == SHARED_UNKNOWN ||
                 (predates_recovery && l->leader_epoch >= p->jumped_epoch))
            (void)log_loss_move_back(o, l->last_epoch, 0);
        else if (epoch > l->last_epoch)
            (void)log_loss_move_back(o, l->last_epoch, l->shared_offset);
    }
}

/* The stored offset skips nothing. So a commit need not go below it, if it takes over the epochs on
 * which that offset depends. */
static void keep_stored(const struct committed_offset *stored, const struct committed_offset *asked,
                        struct committed_offset *o)
{
    if (asked->offset <= stored->offset)
        *o = *asked;
    else
        o->offset = stored->offset;
    o->leader_epoch = o->offset == stored->offset ? stored->leader_epoch : -1;
    o->partition_leader_epoch = log_loss_epoch_of(stored);
}

void stale_position_place_commit(const struct image *i, const struct partition_image *p,
                                 const struct committer *from, struct committed_offset *o)
{
    const int32_t epoch = o->leader_epoch;
    const struct committed_offset asked = *o;
    bool predates_recovery = may_predate_recovery(i, p, from, epoch);

    if (image_feature(i, "fluxmq.version") >= LOG_LOSS_LEVEL)
        o->partition_leader_epoch = p->leader_epoch;
    /* Before the first report after a recovery, no member has read a record (R26). It may repeat an
     * offset that a claim has moved back since. */
    if (p->first_lost_epoch > 0 &&
        (predates_recovery || (from->has_members && log_loss_is_cautious(i) && !MUTANT(794))))
        (void)log_loss_move_back(o, -1, 0);
    if (p->loss_count > 0)
        (void)log_loss_move_back(o, p->losses[p->loss_count - 1].last_epoch,
                                 stale_position_commit_limit(p, from, epoch));
    follow_recent_losses(i, p, epoch, predates_recovery, o);
    if (o->offset < asked.offset && from->has_stored && o->offset <= from->stored.offset &&
        log_loss_is_cautious(i) && !MUTANT(784))
        keep_stored(&from->stored, &asked, o);
    DCHECK(o->offset <= asked.offset);
}

/* If the log lacks the consumer's epoch, the two may differ before the end of the earlier epoch. A
 * follower then asks again, but a consumer does not. After a claim, the log may also have the
 * consumer's epoch with other records. */
int64_t stale_position_limit(const struct image *i, const struct partition_image *p, int32_t epoch,
                             bool log_has_epoch)
{
    int64_t limit = INT64_MAX;

    for (int16_t k = 0; k < p->loss_count && !MUTANT(391); k++) {
        const struct log_loss *l = &p->losses[k];

        if (epoch < l->leader_epoch && (!log_has_epoch || log_loss_is_recent_claim(i, l)))
            limit = MIN(limit, l->shared_offset);
    }
    return MAX(limit, INT64_C(0));
}
