/* The follower's side of a replica: what its leader sent is appended, and what its leader never had
 * is cut. Everything is fenced by the leader epoch that it was fetched in (F1). */
#include <stdlib.h>

#include "protocol/base/mutant.h"
#include "replication/replica_internal.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_salvage.h"

struct replica_follower_slot *replica_follower_slot(struct replica *r)
{
    return &r->follower_slot;
}

bool replica_following(struct replica *r, struct replica_following *out)
{
    mutex_lock(&r->lock);
    *out = (struct replica_following){
        .leader = partition_leader(r->partition),
        .leader_epoch = partition_leader_epoch(r->partition),
        .recovering_epoch = r->recovering_epoch,
        .throttled = r->throttled.as_follower,
        .has_rejoined = r->is_electable && r->recovering_epoch > 0 && !MUTANT(762),
    };

    bool follows = !r->removed && log_offline_reason(r->log) == NULL &&
                   partition_role(r->partition) == PARTITION_FOLLOWER && out->leader >= 0;

    mutex_unlock(&r->lock);
    return follows;
}

bool replica_fetch_view(struct replica *r, struct fetch_log_view *out)
{
    mutex_lock(&r->lock);

    bool whole = !r->cutting && r->pending == NULL;

    *out = (struct fetch_log_view){
        .log_start_offset = log_start_offset(r->log),
        .kept_start_offset = log_kept_start_offset(r->log),
        .log_end_offset = log_end_offset(r->log),
        .high_watermark = partition_high_watermark(r->partition),
        .last_epoch = log_latest_epoch(r->log),
        .durable_end_offset = log_durable_end_offset(r->log),
        .lacks_producers = log_lacks_producers(r->log),
        .has_lost_start = log_has_lost_start(r->log) && !r->is_electable,
        .durable_counts = replica_counts_durable(r) || r->syncs_transactions,
        .has_consumers = r->consumer_credit > 0,
        .lacks_spare = partition_lacks_spare(r->partition),
        .cleaned_offset = log_cleaned_offset(r->log),
        .touched_offset = log_touched_offset(r->log),
        .leader_cleaned_offset = r->leader_cleaned_offset,
        .removal_offset = partition_removal_offset(r->partition),
        .confirmed_epoch = r->is_electable ? INT32_MAX : r->confirmed_epoch,
    };
    out->ends_with_bucket =
        r->tiered_end_offset == out->log_end_offset && r->tiered_end_epoch == out->last_epoch;
    if (out->log_start_offset == out->log_end_offset)
        out->wants_producers = log_wants_producers(r->log);
    if (out->log_end_offset < out->removal_offset)
        out->began_under_offset = log_began_under_offset(r->log);
    mutex_unlock(&r->lock);
    return whole;
}

/* Whether what the leader of `leader_epoch` said still holds here. */
static enum err check_follower(struct replica *r, int32_t leader_epoch) REQUIRES(r->lock)
{
    if (r->removed)
        return ERR_UNKNOWN_TOPIC_OR_PARTITION;
    if (log_offline_reason(r->log) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    if (r->cutting || partition_role(r->partition) != PARTITION_FOLLOWER ||
        partition_leader_epoch(r->partition) != leader_epoch)
        return ERR_FENCED_LEADER_EPOCH;
    return ERR_NONE;
}

/* ---- taking ---- */

static enum err append_batches(struct replica *r, const struct replica_take *t, size_t *taken,
                               size_t *room) REQUIRES(r->lock)
{
    struct record_batch_iterator it = {t->records, t->records_size};
    struct record_batch b;

    while (it.left > 0) {
        enum err e = record_batch_next(&it, &b);

        if (e != ERR_NONE)
            return ERR_MALFORMED;
        mutex_unlock(&r->lock);
        e = log_append_replicated(r->log, &b, b.ptr, t->now_unix_ms);
        mutex_lock(&r->lock);
        if (e == ERR_AGAIN)
            *room = (size_t)b.size_bytes;
        if (e != ERR_NONE)
            return e;
        if (record_batch_is_control(&b))
            replica_lateness_on_marker(r, record_batch_last_offset(&b));
        *taken += (size_t)b.size_bytes;
    }
    return ERR_NONE;
}

/* The log stores what it is given here before it accepts the next append (F11, F13). */
static void follow_cleaning(struct replica *r, const struct replica_take *t) REQUIRES(r->lock)
{
    int64_t removal_offset = partition_removal_offset(r->partition);

    r->confirmed_epoch = t->leader_epoch;
    r->leader_cleaned_offset = t->leader_cleaning.cleaned_offset;
    log_set_cleaning_target(r->log, r->leader_cleaned_offset);
    if (t->records_size == 0)
        return;
    if (!MUTANT(75))
        log_take_touched_offset(r->log, t->leader_cleaning.touched_offset);
    if (t->expected_end < removal_offset && t->expected_end == log_start_offset(r->log))
        log_mark_began_under(r->log, removal_offset);
}

/* Neither ever back, and the start never beyond what is committed here. */
static enum err follow_start(struct replica *r, int64_t leader_start) REQUIRES(r->lock)
{
    int64_t start = MIN(leader_start, partition_high_watermark(r->partition));
    enum err e = ERR_NONE;

    if (leader_start >= log_start_offset(r->log))
        log_forget_lost_start(r->log);
    if (start > log_start_offset(r->log)) {
        e = log_advance_start(r->log, start);
        replica_count_move(r);
    }
    if (log_kept_start_offset(r->log) < log_start_offset(r->log))
        log_keep_start(r->log); /* the leader is told of it then */
    return e;
}

static enum err take(struct replica *r, const struct replica_take *t, size_t *taken, size_t *room,
                     struct effects *effects) REQUIRES(r->lock)
{
    enum err e = check_follower(r, t->leader_epoch);

    if (e == ERR_NONE && log_end_offset(r->log) != t->expected_end)
        e = ERR_OFFSET_OUT_OF_RANGE;
    if (e != ERR_NONE)
        return e;
    r->closed_epoch = -1; /* an earlier refusal has passed */
    if (t->producers != NULL && log_lacks_producers(r->log))
        log_add_producers(r->log, t->producers, t->producers_size);
    follow_cleaning(r, t);
    e = append_batches(r, t, taken, room);

    struct log_view view = replica_log_view(r);

    /* If the leader has committed the records without this replica, they may be of any age. */
    if (view.log_end_offset > t->expected_end)
        arrivals_add(&r->times->arrivals, view.log_end_offset, t->received_ns,
                     t->is_backlog || t->expected_end < t->leader_high_watermark ||
                         replica_is_mirroring(r));
    partition_on_leader_high_watermark(r->partition, t->leader_high_watermark, &view, effects);
    if (effects->count > 0 && r->consumer_credit > 0)
        r->consumer_credit--;
    replica_apply(r, effects);

    enum err moved = follow_start(r, t->leader_log_start_offset);

    return e != ERR_NONE ? e : moved;
}

enum err replica_take(struct replica *r, const struct replica_take *t, size_t *taken, size_t *room)
{
    struct effects effects;

    effects_init(&effects);
    *taken = 0;
    *room = 0;
    if (t->records_size > 0) {
        int64_t end_before = replica_begin_appends(r);
        enum err e = take(r, t, taken, room, &effects);

        replica_end_appends(r, end_before);
        return e;
    }
    mutex_lock(&r->lock);

    enum err e = r->is_appending ? ERR_OFFSET_OUT_OF_RANGE : take(r, t, taken, room, &effects);

    mutex_unlock(&r->lock);
    return e;
}

/* ---- cutting ---- */

static enum err begin_cut(struct replica *r, const struct replica_cut *c, bool *unsaved)
{
    mutex_lock(&r->appending);
    mutex_lock(&r->lock);

    enum err e = check_follower(r, c->leader_epoch);

    if (e == ERR_NONE) {
        r->cutting = true;
        r->high_watermark_unsaved =
            partition_lower_high_watermark(r->partition, c->offset) || r->high_watermark_unsaved;
        *unsaved = r->high_watermark_unsaved;
        replica_wake_all(r); /* who reads here goes elsewhere */
    }
    mutex_unlock(&r->lock);
    mutex_unlock(&r->appending);
    return e;
}

/* The numbers are as they are now; and what came in meanwhile takes its course. */
static void end_cut(struct replica *r, bool has_restarted, bool unsaved)
{
    const struct replica_follower_observer *o = &r->manager->follower;
    struct effects effects, later;
    struct partition_state *pending;

    effects_init(&effects);
    effects_init(&later);
    mutex_lock(&r->lock);

    struct log_view view = replica_log_view(r);

    replica_lateness_on_cut(r, has_restarted);
    r->cutting = false;
    r->high_watermark_unsaved = unsaved;
    partition_on_log(r->partition, &view, replica_now_ns(r), &effects);
    replica_apply(r, &effects);
    pending = r->pending;
    r->pending = NULL;
    if (pending != NULL)
        replica_take_state(r, pending, &later);
    bool sync = replica_counts_durable(r) || r->syncs_transactions;

    mutex_unlock(&r->lock);
    if (sync) /* nothing may come in that would ask for one: the leader waits to hear of it */
        log_request_sync(r->log);
    replica_tell_node(r, &later);
    if (pending != NULL && o->on_state != NULL)
        o->on_state(o->ctx, r);
    free(pending);
}

enum err replica_cut(struct replica *r, const struct replica_cut *c)
{
    bool unsaved = false;
    enum err e = begin_cut(r, c, &unsaved);

    if (e != ERR_NONE)
        return e;
    if (unsaved)
        e = log_save_checkpoints(r->log);
    unsaved = e != ERR_NONE;
    if (e == ERR_NONE)
        e = c->restart ? log_restart_salvaging(r->log, c->offset, c->producers, c->producers_size,
                                               c->salvage)
                       : log_truncate_salvaging(r->log, c->offset, c->salvage);
    end_cut(r, c->restart, unsaved);
    return e;
}
