/* broker/share/share_owner.c -- an entry's loads, writes, dead letters, timer and watch on its
 * replica. See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include <stdlib.h>

#include "broker/share/share_client.h"
#include "broker/share/share_epochs.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/fsm_log_loss.h"

/* An entry without consumers is loaded only while its owner has fewer calls outstanding, so that a
 * failover serves the consumers first. */
#define BACKGROUND_CALLS_MAX   500
#define DEAD_LETTER_RANGES_MAX 256
#define REPORT_RETRY_MS        20

static uint64_t now_ns(const struct share_entry *e)
{
    return loop_now_ns(e->owner->worker->loop);
}

/* ---- calls to the store ---- */

static void call_store(struct share_entry *e, enum share_call_kind kind,
                       const struct share_state *state,
                       void (*done)(void *ctx, const struct share_result *result)) REQUIRES(e->lock)
{
    const struct share_call call = {
        .kind = kind,
        .key = {share_entry_group(e), e->place.topic, e->place.partition},
        .state_epoch = e->state_epoch,
        .leader_epoch = e->leader_epoch,
        .state = state,
        .done = done,
        .ctx = e};

    e->is_busy = true;
    e->busy_generation = e->generation;
    e->owner->outstanding++;
    share_client_send(e->owner->worker, &call);
}

/* Returns whether the call has succeeded, and was for the current state. */
static bool end_call(struct share_entry *e, enum err error) REQUIRES(e->lock)
{
    bool is_fenced = error == ERR_FENCED_LEADER_EPOCH || error == ERR_FENCED_STATE_EPOCH;

    e->is_busy = false;
    e->owner->outstanding--;
    if (e->busy_generation != e->generation)
        return false;
    if (error == ERR_NONE)
        return true;
    if (!is_fenced && !e->owner->worker->closing) {
        counter_add(&e->owner->write_failures, 1);
        share_report_failure(
            e, "cannot store its state", error,
            "It gets no records until __share_group_state can be written. Run fluxmq status");
    }
    /* SH1: the write may have been stored or not, and only a load can tell. */
    share_entry_drop(e, is_fenced ? ERR_NOT_LEADER_OR_FOLLOWER : ERR_COORDINATOR_NOT_AVAILABLE);
    e->retry_ns = after_ms(now_ns(e), SHARE_RETRY_MS);
    if (error == ERR_FENCED_LEADER_EPOCH) /* this node may be cut off from the quorum */
        e->refusal = ERR_NOT_LEADER_OR_FOLLOWER;
    return false;
}

/* ---- loading ---- */

/* SH4: without a stored state, delivery resumes at the base offset. */
static struct share_state initial_state(struct share_entry *e, const struct log *log)
    REQUIRES(e->lock)
{
    int64_t offset = MUTANT(304) ? log_end_offset(log) : e->base.offset;

    /* An operator may choose an offset beyond the log, which is no truncation. One below the log
     * counts as a loss, because the records may have been deleted after the reset. */
    if (e->was_reset)
        offset = MIN(offset, log_end_offset(log));
    return (struct share_state){
        .start_offset = offset, .end_offset = offset, .last_batch_epoch = e->base.epoch};
}

/* SH6: the image must have the losses up to this leader's own. If it does not have them yet, this
 * returns NULL, and the load is repeated. */
static const struct partition_image *reported_partition(struct share_entry *e) REQUIRES(e->lock)
{
    const struct topic_image *t =
        image_topic_by_id(worker_image(e->owner->worker), &e->place.topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, e->place.partition) : NULL;

    if (p != NULL && p->leader_epoch == e->leader_epoch && p->leader_recovery == LEADER_RECOVERED)
        return p;
    e->retry_ns = after_ms(now_ns(e), REPORT_RETRY_MS);
    return NULL;
}

static void restore(struct share_entry *e, struct replica *r, const struct share_state *stored)
    REQUIRES(e->lock)
{
    const struct partition_image *p = reported_partition(e);

    if (p == NULL)
        return;

    struct log *log = replica_log(r);
    const struct share_state state = stored != NULL ? *stored : initial_state(e, log);
    int64_t valid_end =
        share_tiered_valid_end(e, log, log_loss_shared_offset(p, state.last_batch_epoch), &state);

    if (valid_end < 0)
        return;
    share_partition_restore(&e->core, &state, valid_end);
    if (e->core.end_offset < state.end_offset)
        share_report_truncation(e, state.end_offset);
    /* A first state is stored at once, so that it outlives a restore of older metadata. */
    if (stored == NULL)
        share_partition_touch(&e->core);
    e->durable.offset = e->core.summary.start_offset;
    e->durable.epoch = share_epoch_before(log, e->durable.offset);
    e->is_loaded = true;
    e->is_wanted = false;
    e->refusal = ERR_NONE;
    e->aged_offset = e->oldest_unix_ms = -1;
}

static void on_loaded(void *ctx, const struct share_result *result)
{
    struct share_entry *e = ctx;

    mutex_lock(&e->lock);

    struct replica *r = share_entry_refresh(e, e->owner->worker);

    if (end_call(e, result->err) && r != NULL)
        restore(e, r, result->state);
    if (r != NULL)
        replica_unref(r);
    share_owner_serve(e);
    share_entry_unlock(e);
}

static bool is_wanted(struct share_entry *e) REQUIRES(e->lock)
{
    return e->is_wanted || !list_empty(&e->fetches);
}

static void load(struct share_entry *e, struct replica *r) REQUIRES(e->lock)
{
    if (now_ns(e) < e->retry_ns || reported_partition(e) == NULL)
        return;
    if (e->state_epoch == 0 && (is_wanted(e) || e->is_added))
        share_bases_create(e, r);
    else if (e->state_epoch != 0 && (is_wanted(e) || e->owner->outstanding < BACKGROUND_CALLS_MAX))
        call_store(e, SHARE_CALL_LOAD, NULL, on_loaded);
    e->is_wanted = false;
}

/* ---- writing ---- */

static void on_written(void *ctx, const struct share_result *result)
{
    struct share_entry *e = ctx;

    mutex_lock(&e->lock);
    if (end_call(e, result->err)) {
        e->durable = e->written;
        share_partition_on_durable(&e->core, e->written_version);
        share_entry_confirm(e, e->written_version, ERR_NONE);
    }
    share_owner_serve(e);
    share_entry_unlock(e);
}

static void write_state(struct share_entry *e, const struct log *log) REQUIRES(e->lock)
{
    struct share_state state;
    struct share_range *ranges = share_partition_snapshot(&e->core, &state);

    share_epochs_describe(log, &state);
    e->written =
        (struct share_base){state.start_offset, share_epoch_before(log, state.start_offset)};
    e->written_version = e->core.version;
    /* If this node has become a follower just now, the epochs may be those of other records. */
    if (share_entry_check(e, e->owner->worker) == ERR_NONE && e->is_loaded)
        call_store(e, SHARE_CALL_WRITE, &state, on_written);
    free(ranges);
}

/* ---- dead letters ---- */

static void on_dead_letters_written(void *ctx)
{
    struct share_entry *e = ctx;

    mutex_lock(&e->lock);
    e->dead_letters = NULL;
    /* SH10: if the group has just lost its dead-letter topic, nothing may have been written. */
    if (share_entry_check(e, e->owner->worker) == ERR_NONE &&
        e->dead_letter_generation == e->generation && !share_is_dropping(&e->core))
        share_partition_finish_dead_letters(&e->core);
    share_owner_serve(e);
    share_entry_unlock(e);
}

static void serve_dead_letters(struct share_entry *e) REQUIRES(e->lock)
{
    if (e->dead_letters != NULL && e->dead_letter_generation != e->generation) {
        dead_letter_cancel(e->dead_letters);
        e->dead_letters = NULL;
    }
    if (e->dead_letters != NULL || e->is_recording_drops || !e->core.summary.has_dead_letters)
        return;
    if (share_is_dropping(&e->core)) {
        share_drops_record(e);
        return;
    }

    struct dead_letter_range ranges[DEAD_LETTER_RANGES_MAX];
    const struct dead_letter_request request = {
        .group = share_entry_group(e),
        .topic_id = e->place.topic,
        .partition = e->place.partition,
        .ranges = ranges,
        .range_count = share_partition_begin_dead_letters(&e->core, ranges, DEAD_LETTER_RANGES_MAX),
        .done = on_dead_letters_written,
        .ctx = e,
    };

    e->dead_letter_generation = e->generation;
    e->dead_letters = dead_letter_write(e->owner->worker, &request);
}

/* ---- the replica and the timer ---- */

static void on_replica_moved(struct replica_wait *wait, enum replica_event event)
{
    struct share_entry *e = CONTAINER_OF(wait, struct share_entry, watch);

    (void)event;
    e->is_watching = false;
    share_entry_post(e);
}

static void unwatch(struct share_entry *e)
{
    if (e->watched == NULL)
        return;
    replica_wait_remove(e->watched, &e->watch);
    replica_unref(e->watched);
    e->watched = NULL;
    e->is_watching = false;
}

/* The entry has one wait on the replica for all its fetches. */
static void watch(struct share_entry *e) REQUIRES(e->lock)
{
    if (e->is_watching)
        return;
    unwatch(e);
    if (list_empty(&e->fetches))
        return;
    e->watched = share_entry_replica(e);
    if (e->watched == NULL)
        return;
    e->watch = (struct replica_wait){.offset = -1, .wake = on_replica_moved};
    e->is_watching = true;
    (void)replica_wait_add(e->watched, &e->watch);
}

static void on_timer(struct loop_timer *t)
{
    struct share_entry *e = CONTAINER_OF(t, struct share_entry, timer);

    mutex_lock(&e->lock);
    e->timer_ns = SHARE_NEVER;
    share_owner_serve(e);
    share_entry_unlock(e);
}

/* While consumers are active, the timer only moves to an earlier time. It may then fire for
 * nothing, but an acquisition need not wake the owner. */
static void set_timer(struct share_entry *e) REQUIRES(e->lock)
{
    uint64_t due_ns = e->core.summary.due_ns;

    if (e->error == ERR_NONE && !e->is_loaded && !e->is_busy && is_wanted(e))
        due_ns = e->retry_ns;
    if (due_ns == e->timer_ns || (due_ns > e->timer_ns && e->is_loaded))
        return;
    if (e->timer.loop == NULL)
        loop_timer_init(&e->timer, e->owner->worker->loop, on_timer);
    e->timer_ns = due_ns;
    if (due_ns == SHARE_NEVER)
        loop_timer_stop(&e->timer);
    else
        loop_timer_set(&e->timer, due_ns);
}

void share_owner_serve(struct share_entry *e)
{
    watch(e); /* before the refresh, so that no append is missed */

    struct replica *r = share_entry_refresh(e, e->owner->worker);

    if (r != NULL && !e->is_busy) {
        if (!e->is_loaded)
            load(e, r);
        else if (e->core.version > e->core.durable_version)
            write_state(e, replica_log(r));
    }
    if (r == NULL || r != e->watched || e->core.holder_count == 0)
        unwatch(e);
    if (r != NULL)
        replica_unref(r);
    serve_dead_letters(e);
    set_timer(e);
}

void share_owner_on_message(struct message *m)
{
    struct share_entry *e = CONTAINER_OF(m, struct share_entry, message);

    mutex_lock(&e->lock);
    e->is_posted = false;
    share_owner_serve(e);
    share_entry_unlock(e);
}
