#include "replication/replica_tier.h"

#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "replication/replica_internal.h"
#include "storage/format/producer_state.h"
#include "storage/log/log_link.h"
#include "storage/log/log_salvage.h"

/* A marker may need a file of the log's state, a new segment and space in it, one after the other.
 */
#define MARKER_ATTEMPTS_MAX 4

static int64_t limit_of(const struct tier_facts *c)
{
    return MAX(c->start_offset, c->end_offset);
}

/* If a log has reached the epoch of the last unclean election, it continues the log of a leader
 * that has passed this check since, and so does the bucket. An epoch above the leader's is from
 * another recovery of the metadata. */
static bool may_differ(const struct log *l, const struct tier_facts *c)
{
    int32_t latest = MAX(log_latest_epoch(l), 0);

    return latest < c->recovering_epoch || latest > c->leader_epoch;
}

static bool has_other_epoch(const struct log *l, const struct tier_facts *c)
{
    if (c->end_epoch < 0 || c->start_offset >= c->end_offset || !may_differ(l, c))
        return false;
    if (log_start_offset(l) < c->end_offset) {
        int32_t epoch = log_leader_epoch_at(l, c->end_offset - 1);

        return epoch >= 0 && epoch != c->end_epoch;
    }

    /* The log no longer has that offset, but records that follow it cannot have a lower epoch. */
    int32_t latest = log_latest_epoch(l);

    return log_start_offset(l) < log_end_offset(l) && latest >= 0 && latest < c->end_epoch;
}

/* Each marker takes an offset above the tiered end. This also finds a log that has restarted there
 * and got only some of them. */
static bool is_too_short_for_markers(const struct log *l, const struct tier_facts *c)
{
    return log_end_offset(l) - c->end_offset < c->open_transactions;
}

static bool is_open_in_bucket(const struct producer_view *p, const struct tier_facts *c)
{
    return p->current_txn_start_offset >= 0 && p->current_txn_start_offset < c->end_offset;
}

struct tier_needs replica_tier_needs(struct replica *r, const struct tier_facts *c)
{
    struct tier_needs needs = {.mismatch = TIER_MISMATCH_NONE};
    struct producer_view oldest;
    struct log *l = r->log;

    if (log_offline_reason(l) != NULL)
        return needs;
    if (log_end_offset(l) < limit_of(c))
        needs.mismatch = MUTANT(325) ? TIER_MISMATCH_NONE : TIER_MISMATCH_SHORT;
    else if (has_other_epoch(l, c) && !MUTANT(326))
        needs.mismatch = TIER_MISMATCH_EPOCH;
    if (c->open_transactions > 0 && c->start_offset < c->end_offset && !c->has_foreign_txns)
        needs.markers = needs.mismatch != TIER_MISMATCH_NONE || is_too_short_for_markers(l, c) ||
                        (log_oldest_open(l, &oldest) && is_open_in_bucket(&oldest, c));
    return needs;
}

enum err replica_tier_restart(struct replica *r, const struct tier_facts *c)
{
    /* The cause's epoch is the same after a crash, so that a repetition finds its entry. */
    const struct salvage_order salvage = {.cause = SALVAGE_ELECTION,
                                          .cause_epoch = c->recovering_epoch};
    struct replica_cut cut = {.leader_epoch = c->leader_epoch,
                              .offset = limit_of(c),
                              .restart = true,
                              .salvage = may_differ(r->log, c) ? &salvage : NULL};
    /* No replica knows the producers at that offset. With an empty snapshot, the log does not wait
     * for them (F10). */
    uint8_t *none = producer_state_encode(&(struct producer_state){0}, &cut.producers_size);

    cut.producers = none;

    enum err e = replica_cut(r, &cut);

    free(none);
    return e;
}

static int by_producer_id(const void *key, const void *element)
{
    int64_t a = *(const int64_t *)key, b = ((const struct tier_result *)element)->producer_id;

    return (a > b) - (a < b);
}

/* The producer state cannot tell this, because a restarted log never saw the transactions begin. */
static enum err find_markers(struct log *l, const struct tier_facts *c,
                             const struct tier_result *results, int32_t count, bool *is_present)
{
    struct record_batch b;
    enum err e;

    for (int64_t offset = MAX(c->end_offset, log_start_offset(l));
         (e = log_link_read_batch(l, offset, NULL, &b)) == ERR_NONE;
         offset = record_batch_last_offset(&b) + 1) {
        const struct tier_result *found =
            bsearch(&b.producer_id, results, (size_t)count, sizeof *results, by_producer_id);

        if (found != NULL && record_batch_is_control(&b))
            is_present[found - results] = true;
    }
    return e == ERR_NOT_FOUND ? ERR_NONE : e;
}

static enum err append_marker(struct replica *r, int32_t leader_epoch, const struct log_marker *m)
{
    int64_t now_unix_ms = env_unix_ms(r->manager->options.env);
    enum err e = ERR_AGAIN;

    for (int i = 0; e == ERR_AGAIN && i < MARKER_ATTEMPTS_MAX; i++) {
        if (i > 0)
            log_link_make_room(r->log);

        int64_t end_before = replica_begin_appends(r);

        if (r->removed || r->cutting || partition_leader(r->partition) >= 0 ||
            partition_leader_epoch(r->partition) != leader_epoch ||
            partition_awaits_report(r->partition))
            e = ERR_FENCED_LEADER_EPOCH;
        else
            e = replica_append_marker(r, m, now_unix_ms);
        replica_end_appends(r, end_before);
    }
    return e;
}

/* The marker repeats the producer's last serial, so that it stands for no decision (R15). If the
 * log does not know the producer, the marker has no epoch, and the producer stays unknown on every
 * replica. After a restore, the id may belong to a new producer with a lower epoch. */
static struct log_marker marker_of(const struct tier_result *result, const struct producer_view *p)
{
    struct log_marker m = {.producer_id = result->producer_id,
                           .serial = p->coordinator_epoch,
                           .producer_epoch = -1,
                           .commit = !result->is_aborted};

    if (p->producer_epoch >= 0)
        m.producer_epoch = (int16_t)MAX(p->producer_epoch, (int32_t)result->producer_epoch);
    return m;
}

enum err replica_tier_write_markers(struct replica *r, const struct tier_facts *c,
                                    const struct tier_result *results, int32_t count,
                                    int32_t *written)
{
    bool is_short = is_too_short_for_markers(r->log, c);
    bool *is_present = xcalloc((size_t)count + 1, sizeof *is_present);
    enum err e =
        is_short && count > 0 ? find_markers(r->log, c, results, count, is_present) : ERR_NONE;

    *written = 0;
    for (int32_t i = 0; e == ERR_NONE && i < count; i++) {
        struct producer_view p = log_producer(r->log, results[i].producer_id);
        struct log_marker m = marker_of(&results[i], &p);

        if (is_open_in_bucket(&p, c) || (is_short && !is_present[i])) {
            e = append_marker(r, c->leader_epoch, &m);
            *written += e == ERR_NONE;
        }
    }
    free(is_present);
    return e;
}

void replica_tier_set_behind(struct replica *r, int32_t leader_epoch, bool is_behind)
{
    mutex_lock(&r->lock);
    if (partition_leader_epoch(r->partition) == leader_epoch)
        atomic_store(&r->behind_epoch, is_behind ? (int64_t)leader_epoch + 1 : 0);
    mutex_unlock(&r->lock);
}

bool replica_tier_is_behind(struct replica *r)
{
    if (atomic_load_explicit(&r->behind_epoch, memory_order_relaxed) == 0)
        return false;
    mutex_lock(&r->lock);
    if (atomic_load(&r->behind_epoch) - 1 != partition_leader_epoch(r->partition) || !r->is_tiered)
        atomic_store(&r->behind_epoch, 0);
    mutex_unlock(&r->lock);
    return atomic_load(&r->behind_epoch) != 0;
}
