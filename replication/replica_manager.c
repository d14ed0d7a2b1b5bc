#include "replication/replica_internal.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/mutant.h"
#include "replication/first_sequences.h"
#include "storage/log/log_cleaning.h"
#include "storage/log/log_consumer.h"
#include "storage/log/log_keep.h"
#include "storage/log/log_tier.h"

#define FOLLOWER_SEGMENTS_MAX 16 /* of one partition in one Fetch response */

/* ---- finding ---- */

/* Topic ids are random, and no client chooses them, so a little mixing is enough. */
static uint64_t replica_hash(const struct replica_manager *m, const struct uuid *topic_id,
                             int32_t partition)
{
    uint64_t id[2];

    memcpy(id, topic_id->b, sizeof id);

    uint64_t topic = ((id[0] ^ m->seed) * STRIPE_SPREAD) ^ id[1];
    uint64_t hash = ((topic ^ (topic >> 32)) + (uint32_t)partition) * STRIPE_SPREAD;

    return hash ^ (hash >> 32);
}

static struct replica *find(struct stripe *s, uint64_t hash, const struct uuid *topic_id,
                            int32_t partition) REQUIRES(s->lock)
{
    for (struct hmap_node *n = hmap_first_with_hash(&s->map, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct replica *r = CONTAINER_OF(n, struct replica, node);

        if (r->index == partition && uuid_eq(&r->topic_id, topic_id))
            return r;
    }
    return NULL;
}

struct replica *replica_ref(struct replica *r)
{
    atomic_fetch_add_explicit(&r->refs, 1, memory_order_relaxed);
    return r;
}

void replica_unref(struct replica *r)
{
    if (r == NULL || atomic_fetch_sub_explicit(&r->refs, 1, memory_order_acq_rel) > 1)
        return;
    CHECK(list_empty(&r->waits) && list_empty(&r->follower_waits) && list_empty(&r->watches));
    partition_free(r->partition);
    free(r->pending);
    free(r->link.proof);
    free(r->traffic);
    replica_lateness_free(r->times);
    log_unref(r->log);
    mutex_deinit(&r->lock);
    mutex_deinit(&r->appending);
    free(r);
}

struct log *replica_log(struct replica *r)
{
    return r->log;
}

struct replica *replica_manager_find(struct replica_manager *m, const struct uuid *topic_id,
                                     int32_t partition)
{
    uint64_t hash = replica_hash(m, topic_id, partition);
    struct stripe *s = striped_map_stripe(&m->replicas, hash);

    mutex_lock(&s->lock);

    struct replica *r = find(s, hash, topic_id, partition);

    if (r != NULL)
        replica_ref(r);
    mutex_unlock(&s->lock);
    return r;
}

/* ---- effects and waits ---- */

bool replica_counts_durable(const struct replica *r)
{
    return r->durable_wanted || r->durable_promised;
}

static int64_t transaction_end(const struct replica *r) REQUIRES(r->lock)
{
    return r->syncs_transactions ? log_transaction_end_offset(r->log) : 0;
}

struct log_view replica_log_view(const struct replica *r)
{
    int64_t end = log_end_offset(r->log); /* first, because an append may be under way (R32) */

    return (struct log_view){
        .log_start_offset = log_start_offset(r->log),
        .log_end_offset = end,
        .durable_end_offset = log_durable_end_offset(r->log),
        .transaction_end_offset = transaction_end(r),
        .durable_wanted = r->durable_wanted,
        .durable_counts = replica_counts_durable(r),
        .is_disk_stalled = atomic_load_explicit(&r->manager->is_disk_stalled, memory_order_relaxed),
        .stalled_disk = atomic_load_explicit(&r->manager->stalled_disk, memory_order_relaxed),
    };
}

static void wake(struct replica_wait *w, enum replica_event event)
{
    list_remove(&w->node);
    w->replica = NULL;
    w->wake(w, event); /* w may be gone now */
}

void replica_count_move(struct replica *r)
{
    (void)atomic_fetch_add_explicit(&r->moves, 1, memory_order_release);
    replica_fire_watches(r);
    replica_make_due(r);
}

uint64_t replica_moves(const struct replica *r)
{
    return atomic_load_explicit(&r->moves, memory_order_acquire);
}

void replica_wake_all(struct replica *r)
{
    replica_count_move(r);
    list_for_each_safe (n, &r->waits)
        wake(list_entry(n, struct replica_wait, node), REPLICA_CHANGED);
    list_for_each_safe (n, &r->follower_waits)
        wake(list_entry(n, struct replica_wait, node), REPLICA_CHANGED);
}

bool replica_manager_is_handing_over(const struct replica_manager *m)
{
    return atomic_load(&m->is_handing_over);
}

static bool is_delayed(const struct replica *r, struct replica_delay *d)
{
    if (d == NULL || replica_manager_is_handing_over(r->manager))
        return false;
    atomic_store(&d->missed, true); /* first: whoever ends the delay looks at it afterwards */
    return atomic_load(&d->on);
}

/* Followers hear of records that are not committed yet, and of a high watermark that they do not
 * know [H18]. */
static void wake_followers(struct replica *r) REQUIRES(r->lock)
{
    if (list_empty(&r->follower_waits))
        return;

    int64_t high_watermark = partition_high_watermark(r->partition);
    int64_t end = log_end_offset(r->log);

    list_for_each_safe (n, &r->follower_waits) {
        struct replica_wait *w = list_entry(n, struct replica_wait, node);

        if (end >= w->offset || (high_watermark > w->high_watermark && !is_delayed(r, w->delay)))
            wake(w, REPLICA_ADVANCED);
    }
}

static bool has_follower_waits(UNUSED void *ctx, struct replica *r)
{
    mutex_lock(&r->lock);

    bool has_waits = !list_empty(&r->follower_waits);

    mutex_unlock(&r->lock);
    return has_waits;
}

static void end_delays(UNUSED void *ctx, struct replica *r)
{
    mutex_lock(&r->lock);
    wake_followers(r);
    mutex_unlock(&r->lock);
}

void replica_manager_hand_over(struct replica_manager *m)
{
    atomic_store(&m->is_handing_over, true);
    replica_manager_each_if(m, has_follower_waits, end_delays, NULL);
}

static int64_t end_for(const struct replica *r, const struct replica_wait *w) REQUIRES(r->lock)
{
    if (w->durable)
        return log_durable_end_offset(r->log);
    return w->in_sync ? partition_in_sync_end(r->partition)
                      : partition_high_watermark(r->partition);
}

/* Readers see neither the durable end nor the end of the ISR, so no watch fires for those (R18). */
static void wake_writers(struct replica *r) REQUIRES(r->lock)
{
    list_for_each_safe (n, &r->waits) {
        struct replica_wait *w = list_entry(n, struct replica_wait, node);

        if ((w->durable || w->in_sync) && w->offset <= end_for(r, w))
            wake(w, REPLICA_ADVANCED);
    }
}

static void wake_reached(struct replica *r) REQUIRES(r->lock)
{
    /* A consumer that waits at an open transaction is out of range once the start passes it (R9).
     */
    int64_t start_offset = log_start_offset(r->log);
    bool start_moved = start_offset != r->woken_start_offset;

    r->woken_start_offset = start_offset;
    replica_count_move(r);
    list_for_each_safe (n, &r->waits) {
        struct replica_wait *w = list_entry(n, struct replica_wait, node);

        if (start_moved || w->offset < 0 || w->offset <= end_for(r, w))
            wake(w, REPLICA_ADVANCED);
    }
}

void replica_wake_for_start(struct replica *r)
{
    r->woken_start_offset = -1;
    wake_reached(r);
}

void replica_apply(struct replica *r, const struct effects *effects)
{
    for (int i = 0; i < effects->count; i++) {
        const struct effect *e = &effects->list[i];

        if (e->kind == EFFECT_BEGIN_EPOCH) {
            log_begin_leader_epoch(r->log, e->epoch);
            (void)!replica_link_enter_epoch(r); /* otherwise the first append does it */
        } else if (e->kind == EFFECT_FAIL_WAITERS) {
            replica_wake_all(r);
        } else if (e->kind == EFFECT_HW_ADVANCED) {
            if (r->link.mode != PARTITION_LINK_NONE)
                replica_link_follow_skip(r);
            wake_reached(r);
            wake_followers(r);
        } else if (e->kind == EFFECT_ISR_REACHED) {
            wake_writers(r);
        } else if (e->kind == EFFECT_STALLED_DISK) {
            atomic_store(&r->manager->stalled_disk, e->disk);
        }
    }
}

void replica_tell_node(struct replica *r, const struct effects *effects)
{
    const struct replica_manager_options *o = &r->manager->options;

    for (int i = 0; i < effects->count; i++)
        if (effects->list[i].kind == EFFECT_ALTER_ISR)
            o->on_alter_isr(o->ctx, log_identity(r->log), &effects->list[i]);
}

uint64_t replica_now_ns(const struct replica *r)
{
    return env_now_ns(r->manager->options.env);
}

uint64_t replica_wait_add(struct replica *r, struct replica_wait *w)
{
    mutex_lock(&r->lock);
    CHECK(w->replica == NULL);
    w->replica = r;
    list_push_back(w->log_end ? &r->follower_waits : &r->waits, &w->node);

    uint64_t moves = replica_moves(r);

    mutex_unlock(&r->lock);
    return moves;
}

void replica_wait_remove(struct replica *r, struct replica_wait *w)
{
    mutex_lock(&r->lock);
    if (w->replica != NULL) {
        CHECK(w->replica == r);
        list_remove(&w->node);
        w->replica = NULL;
    }
    mutex_unlock(&r->lock);
}

/* ---- what the log tells; its owner may have gone meanwhile, so the replica is looked up ---- */

static struct replica *replica_of_log(struct replica_manager *m, struct log *l)
{
    const struct log_identity *id = log_identity(l);

    return replica_manager_find(m, &id->topic_id, id->partition);
}

static void on_log_moved(struct replica_manager *m, struct log *l, bool only_durable)
{
    struct replica *r = replica_of_log(m, l);
    struct effects effects;

    if (r == NULL)
        return;
    mutex_lock(&r->lock);
    if (r->cutting) { /* whoever cuts looks afterwards */
        mutex_unlock(&r->lock);
        replica_unref(r);
        return;
    }

    struct log_view view = replica_log_view(r);
    bool follows = partition_role(r->partition) == PARTITION_FOLLOWER;

    partition_on_log(r->partition, &view, replica_now_ns(r), &effects);
    replica_apply(r, &effects);
    if (only_durable && view.log_start_offset == r->woken_start_offset)
        wake_writers(r);
    else
        wake_reached(r);
    mutex_unlock(&r->lock);
    replica_tell_node(r, &effects);
    if (follows && m->follower.on_log != NULL)
        m->follower.on_log(m->follower.ctx, r);
    replica_unref(r);
}

static void on_log_durable(void *ctx, struct log *l)
{
    on_log_moved(ctx, l, true);
}

static void on_log_start(void *ctx, struct log *l)
{
    on_log_moved(ctx, l, false);
}

static void on_log_offline(void *ctx, struct log *l, const char *why)
{
    struct replica_manager *m = ctx;
    struct replica *r = replica_of_log(m, l);

    if (r == NULL)
        return;
    mutex_lock(&r->lock);
    replica_wake_all(r);
    mutex_unlock(&r->lock);
    m->options.on_offline(m->options.ctx, log_identity(l), why);
    if (m->follower.on_state != NULL)
        m->follower.on_state(m->follower.ctx, r);
    replica_unref(r);
}

/* ---- life ---- */

struct replica_manager *replica_manager_new(const struct replica_manager_options *o)
{
    struct replica_manager *m = xcalloc(1, sizeof *m);

    m->options = *o;
    m->seed = env_random_u64(o->env);
    m->leader_throttle = throttle_new(o->env, o->throttle_samples, o->throttle_sample_ns);
    m->follower_throttle = throttle_new(o->env, o->throttle_samples, o->throttle_sample_ns);
    m->first_sequences = first_sequences_new(o->env, m->seed);
    mutex_init(&m->lock, o->env);
    striped_map_init(&m->replicas, o->env);
    list_init(&m->to_tick);
    list_init(&m->quiet);
    list_init(&m->to_probe);
    return m;
}

struct throttle *replica_manager_leader_throttle(struct replica_manager *m)
{
    return m->leader_throttle;
}

struct throttle *replica_manager_follower_throttle(struct replica_manager *m)
{
    return m->follower_throttle;
}

static void forget(struct replica_manager *m, struct replica *r) REQUIRES(m->lock)
{
    striped_map_remove(&m->replicas, &r->node);
    list_remove(&r->tick_node);
}

static void take_out(struct replica *r)
{
    mutex_lock(&r->lock);
    r->removed = true;
    replica_update_totals(r);
    replica_wake_all(r);
    mutex_unlock(&r->lock);
    mutex_lock(&r->manager->lock);
    replica_manager_take_woken(r->manager);
    mutex_unlock(&r->manager->lock);
    if (r->manager->follower.on_state != NULL)
        r->manager->follower.on_state(r->manager->follower.ctx, r);
    replica_unref(r);
}

void replica_manager_observe_followers(struct replica_manager *m,
                                       const struct replica_follower_observer *o)
{
    m->follower = *o;
}

void replica_manager_free(struct replica_manager *m)
{
    if (m == NULL)
        return;
    for (int i = 0; i < STRIPE_COUNT; i++) {
        struct hmap *map = &m->replicas.stripes[i].map;

        for (struct hmap_node *n = hmap_begin(map), *next; n != NULL; n = next) {
            struct replica *r = CONTAINER_OF(n, struct replica, node);

            next = hmap_after(map, n);
            replica_manager_remove(m, &r->topic_id, r->index);
        }
    }
    first_sequences_free(m->first_sequences);
    throttle_free(m->leader_throttle);
    throttle_free(m->follower_throttle);
    striped_map_deinit(&m->replicas);
    mutex_deinit(&m->lock);
    free(m);
}

static struct replica *replica_new(struct replica_manager *m, struct log *log,
                                   int64_t high_watermark_checkpoint)
{
    struct replica *r = xcalloc(1, sizeof *r);

    atomic_init(&r->refs, 1);
    atomic_init(&r->moves, 1);
    r->manager = m;
    r->topic_id = log_identity(log)->topic_id;
    r->index = log_identity(log)->partition;
    r->log = log_ref(log);
    mutex_init(&r->appending, m->options.env);
    mutex_init(&r->lock, m->options.env);
    r->partition = partition_new(m->options.node_id, high_watermark_checkpoint);
    list_init(&r->waits);
    list_init(&r->follower_waits);
    list_init(&r->watches);
    r->recovering_epoch = -1;
    r->partition_epoch = -1;
    r->confirmed_epoch = -1;
    r->closed_epoch = r->handed_epoch = -1;
    return r;
}

struct replica *replica_manager_add(struct replica_manager *m, struct log *log,
                                    int64_t high_watermark_checkpoint)
{
    const struct log_identity *id = log_identity(log);

    mutex_lock(&m->lock);

    struct replica *r = replica_manager_find(m, &id->topic_id, id->partition);
    bool added = r == NULL;

    if (added) {
        r = replica_ref(replica_new(m, log, high_watermark_checkpoint));
        striped_map_insert(&m->replicas, &r->node, replica_hash(m, &id->topic_id, id->partition));
        list_push_back(&m->to_tick, &r->tick_node);
        r->round = m->round - 1;
        (void)atomic_fetch_add(&m->added, 1); /* whoever sees it finds the replica */
    }
    mutex_unlock(&m->lock);
    if (!added)
        return r;
    log_observe(log, &(struct log_observer){
                         .on_durable = on_log_durable,
                         .on_start_offset = on_log_start,
                         .on_offline = on_log_offline,
                         .keeps_producer = replica_manager_keeps_producer,
                         .ctx = m,
                     });
    if (log_offline_reason(log) != NULL) /* found broken when it was opened */
        on_log_offline(m, log, log_offline_reason(log));
    return r;
}

uint64_t replica_manager_added(const struct replica_manager *m)
{
    return atomic_load(&m->added);
}

void replica_manager_remove(struct replica_manager *m, const struct uuid *topic_id,
                            int32_t partition)
{
    mutex_lock(&m->lock);

    struct replica *r = replica_manager_find(m, topic_id, partition);

    if (r != NULL)
        forget(m, r);
    mutex_unlock(&m->lock);
    if (r != NULL)
        take_out(r);
    replica_unref(r);
}

/* ---- the image moved ---- */

static void count_isr_change(struct replica *r, int before, bool led) REQUIRES(r->lock)
{
    struct replica_manager *m = r->manager;
    int after = partition_isr_count(r->partition);

    if (!led || partition_role(r->partition) != PARTITION_LEADER || after == before)
        return;
    (void)atomic_fetch_add(after < before ? &m->isr_shrinks : &m->isr_expands, 1);
}

static void add_epochs_of_report(const struct log *log, const struct partition_state *s,
                                 struct log_view *view)
{
    int64_t start = view->log_start_offset, end = view->log_end_offset, base_end;
    int32_t epoch;

    view->last_epoch = end > start ? log_leader_epoch_at(log, end - 1) : -1;
    log_epoch_end_offset(log, s->first_lost_epoch - 1, &epoch, &base_end);
    view->base_end_offset = epoch < 0 ? end : MIN(MAX(base_end, start), end);
    view->base_last_epoch =
        view->base_end_offset > start ? log_leader_epoch_at(log, view->base_end_offset - 1) : -1;
}

void replica_advance_start(struct replica *r, int64_t offset)
{
    /* It fails only if the log is offline or closed, which the log's observer reports. */
    if (r->cutting || r->removed || offset <= log_start_offset(r->log) ||
        log_advance_start(r->log, offset) != ERR_NONE)
        return;
    log_keep_start(r->log); /* a follower reports only the start that it has stored (R12) */
    replica_wake_for_start(r);
}

/* KP4: the replica may have missed the deletion, and its leader may be gone. */
static void drop_purged(struct replica *r, const struct purge_step *purged) REQUIRES(r->lock)
{
    int32_t epoch;
    int64_t end;

    if (purged->offset <= log_start_offset(r->log) || MUTANT(429))
        return;
    log_epoch_end_offset(r->log, MIN(purged->leader_epoch, log_latest_epoch(r->log)), &epoch, &end);
    replica_advance_start(r, MIN(purged->offset, end));
}

void replica_take_state(struct replica *r, const struct partition_state *s, struct effects *effects)
{
    CHECK(!r->cutting);
    replica_fire_watches(r); /* the new state is judged with the idle followers' times (R19) */
    if (s->partition_epoch >= r->partition_epoch) {
        r->durable_promised = s->durable;
        r->is_electable = s->is_electable;
        r->tiered_end_offset = s->tiered_end_offset;
        r->tiered_end_epoch = s->tiered_end_epoch;
        replica_link_take_state(r, s);
    }
    r->partition_epoch = MAX(r->partition_epoch, s->partition_epoch);
    r->recovering_epoch =
        MAX(r->recovering_epoch, s->recovering ? s->leader_epoch : s->recovering_epoch);
    for (int step = 0; step < PURGE_STEPS; step++)
        drop_purged(r, &s->purged.steps[step]);

    struct log_view view = replica_log_view(r);
    bool led = partition_role(r->partition) == PARTITION_LEADER;
    int isr_before = partition_isr_count(r->partition);
    bool served = partition_follower_serves_consumers(r->partition);

    if (s->recovering && s->reports_log)
        add_epochs_of_report(r->log, s, &view);
    partition_on_state(r->partition, s, &view, replica_now_ns(r), effects);
    count_isr_change(r, isr_before, led);
    if (served && !partition_follower_serves_consumers(r->partition))
        replica_count_move(r); /* no idle consumer may keep the response that it had (R18) */
    if (partition_role(r->partition) == PARTITION_LEADER) {
        r->leader_cleaned_offset = 0;
        log_set_cleaning_target(r->log, 0);
        log_forget_lost_start(r->log);
    }
    replica_apply(r, effects);
    wake_reached(r); /* DeleteRecords waits for live followers only [H34] */
}

/* R24: an append ends under the leader, the epoch and the link mode with which it began. */
static bool must_wait_for_append(const struct replica *r, const struct partition_state *s)
    REQUIRES(r->lock)
{
    if (!r->is_appending || s->partition_epoch < r->partition_epoch || MUTANT(356))
        return false;
    return r->pending != NULL || s->leader != partition_leader(r->partition) ||
           s->leader_epoch != partition_leader_epoch(r->partition) || s->link_mode != r->link.mode;
}

/* Whether this follower's fetcher may have let the high watermark wait for records (F18). */
static bool may_await_records(const struct replica *r) REQUIRES(r->lock)
{
    return r->consumer_credit == 0 && partition_role(r->partition) == PARTITION_FOLLOWER &&
           !partition_lacks_spare(r->partition) &&
           partition_high_watermark(r->partition) < log_end_offset(r->log);
}

void replica_set_state(struct replica *r, const struct partition_state *s)
{
    const struct replica_follower_observer *o = &r->manager->follower;
    struct effects effects;

    effects_init(&effects);
    mutex_lock(&r->lock);
    bool later = r->cutting || must_wait_for_append(r, s);
    bool has_awaited = may_await_records(r);

    if (!later) {
        replica_take_state(r, s, &effects);
    } else if (r->pending == NULL || s->partition_epoch >= r->pending->partition_epoch) {
        if (r->pending == NULL)
            r->pending = xmalloc(sizeof *r->pending);
        *r->pending = *s;
        if (replica_role(r) == PARTITION_LEADER && s->leader != r->manager->options.node_id) {
            r->has_resigned = true;
            replica_wake_all(r);
        }
    }

    bool is_urgent = has_awaited && !may_await_records(r);

    mutex_unlock(&r->lock);
    replica_tell_node(r, &effects);
    if (!later && o->on_state != NULL)
        o->on_state(o->ctx, r);
    if (is_urgent && o->on_log != NULL)
        o->on_log(o->ctx, r);
}

void replica_isr_result(struct replica *r, int32_t partition_epoch, bool refused)
{
    struct effects effects;

    mutex_lock(&r->lock);

    struct log_view view = replica_log_view(r);

    partition_on_isr_result(r->partition, partition_epoch, refused, &view, replica_now_ns(r),
                            &effects);
    replica_apply(r, &effects);
    mutex_unlock(&r->lock);
    replica_tell_node(r, &effects);
}

void replica_configure(struct replica *r, const struct log_config *config)
{
    const struct replica_follower_observer *observer = &r->manager->follower;
    bool durable = config->flush_messages == 1, follows;
    int64_t tier_start = log_tier_start_offset(r->log);
    struct effects effects;

    log_configure(r->log, config);
    mutex_lock(&r->lock);
    if (r->is_tiered || config->is_tiered)
        replica_tier_configure(r, config, tier_start);
    r->compacted_only = config->cleanup_compact && !config->cleanup_delete;
    r->compacted = config->cleanup_compact;
    r->delete_retention_ms = config->delete_retention_ms;
    r->durable_wanted = durable;

    /* After a crash, the log does not know which of its unsynced batches a leader awaits (R32). */
    bool must_sync = durable || (config->syncs_transactions && !r->syncs_transactions);

    r->syncs_transactions = config->syncs_transactions;

    struct log_view view = replica_log_view(r);

    follows = partition_role(r->partition) == PARTITION_FOLLOWER;
    partition_on_log(r->partition, &view, replica_now_ns(r), &effects);
    replica_apply(r, &effects);
    wake_reached(r); /* who waits for a sync that is not asked for any more looks again */
    mutex_unlock(&r->lock);
    replica_tell_node(r, &effects);
    if (must_sync)
        log_request_sync(r->log); /* what was written before the change counts once it is synced */
    /* Where all is synced already, no end of a sync would have the leader told. */
    if (follows && observer->on_log != NULL)
        observer->on_log(observer->ctx, r);
}

void replica_set_throttled(struct replica *r, const struct replica_throttled *t)
{
    const struct replica_follower_observer *o = &r->manager->follower;

    mutex_lock(&r->lock);

    bool changed = r->throttled.as_follower != t->as_follower;

    r->throttled = *t;
    mutex_unlock(&r->lock);
    if (changed && o->on_state != NULL)
        o->on_state(o->ctx, r);
}

int64_t replica_manager_high_watermark(struct replica_manager *m, struct log *log)
{
    struct replica *r = replica_of_log(m, log);

    if (r == NULL) /* it was not made yet: what the last process knew */
        return log_checkpointed_high_watermark(log);
    mutex_lock(&r->lock);

    int64_t high_watermark = partition_high_watermark(r->partition);

    mutex_unlock(&r->lock);
    replica_unref(r);
    return high_watermark;
}

void replica_look(struct replica *r, struct replica_view *out)
{
    mutex_lock(&r->lock);

    int64_t high_watermark = partition_high_watermark(r->partition);

    *out = (struct replica_view){
        .role = replica_role(r),
        .leader = r->has_resigned ? -1 : partition_leader(r->partition),
        .leader_epoch = partition_leader_epoch(r->partition),
        .partition_epoch = r->partition_epoch,
        .log_start_offset = log_start_offset(r->log),
        .high_watermark = high_watermark,
        .last_stable_offset = log_last_stable_offset(r->log, high_watermark),
        .log_end_offset = log_end_offset(r->log),
        .durable_end_offset = log_durable_end_offset(r->log),
        .under_min_isr = partition_under_min_isr(r->partition),
        .awaits_report = partition_awaits_report(r->partition),
        .offline_reason = log_offline_reason(r->log),
    };
    mutex_unlock(&r->lock);
}

/* Whether the replica is here and whole; then what a client's epoch asks of it. */
static enum err check_leader(struct replica *r, int32_t leader_epoch) REQUIRES(r->lock)
{
    if (r->removed)
        return ERR_UNKNOWN_TOPIC_OR_PARTITION;
    if (log_offline_reason(r->log) != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    if (r->has_resigned)
        return ERR_NOT_LEADER_OR_FOLLOWER;
    return partition_check_leader(r->partition, leader_epoch);
}

enum err replica_check_leader(struct replica *r, int32_t leader_epoch)
{
    return check_leader(r, leader_epoch);
}

/* Whether a client may read here: from a follower too where it can (KIP-392), unless its log is
 * being cut. */
static enum err check_reader(struct replica *r, const struct replica_read *q) REQUIRES(r->lock)
{
    enum err e = check_leader(r, q->leader_epoch);

    if (e == ERR_NONE && q->replica_id == -1 && partition_awaits_report(r->partition))
        return ERR_NOT_LEADER_OR_FOLLOWER; /* R26 */
    if (e != ERR_NOT_LEADER_OR_FOLLOWER || r->cutting)
        return e;
    if (q->replica_id == -2)
        return ERR_NONE;
    return q->from_any && partition_follower_serves_consumers(r->partition) ? ERR_NONE : e;
}

/* ---- produce ---- */

/* acks=1 of a flush.messages=1 topic waits for this log alone, acks=all for the high watermark. */
static bool is_acknowledged(struct replica *r, int16_t acks, int64_t required_offset)
    REQUIRES(r->lock)
{
    if (acks == 0)
        return true;
    if (acks == 1 || MUTANT(1) || (acks == ACKS_ONE_IN_SYNC && MUTANT(900)))
        return !replica_counts_durable(r) || log_durable_end_offset(r->log) >= required_offset;
    if (acks == ACKS_ONE_IN_SYNC)
        return partition_in_sync_end(r->partition) >= required_offset;
    return partition_high_watermark(r->partition) >= required_offset;
}

/* Consumers see nothing of an append until the high watermark passes it, so their watches stay
 * (R18). The append of a mirror may also have moved the log start offset. */
static void count_append(struct replica *r) REQUIRES(r->lock)
{
    if (log_start_offset(r->log) != r->woken_start_offset) {
        replica_count_move(r);
        return;
    }
    (void)atomic_fetch_add_explicit(&r->moves, 1, memory_order_release);
    replica_fire_follower_watches(r);
    replica_make_due(r);
}

static void on_append(struct replica *r, struct effects *effects) REQUIRES(r->lock)
{
    struct log_view view = replica_log_view(r);
    uint64_t now_ns = replica_now_ns(r);

    arrivals_add(&r->times->arrivals, view.log_end_offset, now_ns, replica_is_mirroring(r));
    partition_on_log(r->partition, &view, now_ns, effects);
    replica_apply(r, effects);
    count_append(r);
    wake_followers(r);
}

int64_t replica_begin_appends(struct replica *r) NO_LOCK_CHECK
{
    mutex_lock(&r->appending);
    mutex_lock(&r->lock);
    r->is_appending = true;
    if (r->times == NULL)
        replica_lateness_begin(r);
    replica_make_due(r); /* R20: the log end offset will move without the lock */
    return log_end_offset(r->log);
}

static void take_pending_state(struct replica *r, struct effects *effects) REQUIRES(r->lock)
{
    if (r->has_resigned) { /* R8: the replica may lead again, but it has not led throughout */
        struct partition_state leaderless = *r->pending;

        leaderless.leader = -1;
        replica_take_state(r, &leaderless, effects);
        r->has_resigned = false;
    }
    replica_take_state(r, r->pending, effects);
    free(r->pending);
    r->pending = NULL;
}

/* Releases both locks, and then carries out `effects`. */
static void leave_appends(struct replica *r, bool wants_sync, const struct effects *effects)
    RELEASE(r->lock) NO_LOCK_CHECK
{
    const struct replica_follower_observer *o = &r->manager->follower;
    bool takes_state = r->pending != NULL && !r->cutting;
    struct effects of_state;

    effects_init(&of_state);
    r->is_appending = false;
    if (takes_state)
        take_pending_state(r, &of_state);
    wants_sync = wants_sync &&
                 (replica_counts_durable(r) || log_durable_end_offset(r->log) < transaction_end(r));
    mutex_unlock(&r->lock);
    mutex_unlock(&r->appending);
    replica_tell_node(r, effects);
    replica_tell_node(r, &of_state);
    if (wants_sync)
        log_request_sync(r->log);
    if (takes_state && o->on_state != NULL)
        o->on_state(o->ctx, r);
}

void replica_end_appends(struct replica *r, int64_t end_before)
{
    struct effects effects;
    bool appended = log_end_offset(r->log) > end_before;

    effects_init(&effects);
    if (appended && partition_role(r->partition) == PARTITION_LEADER)
        on_append(r, &effects);
    leave_appends(r, appended, &effects);
}

static enum err append(struct replica *r, const struct replica_append *a,
                       struct replica_append_result *out, struct effects *effects) REQUIRES(r->lock)
{
    int32_t leader_epoch = partition_leader_epoch(r->partition);
    enum err e = check_leader(r, a->leader_epoch);

    effects->count = 0;
    if (a->is_abandoned != NULL && atomic_load(a->is_abandoned))
        e = ERR_NOT_LEADER_OR_FOLLOWER;
    if (e == ERR_NONE && r->closed_epoch == leader_epoch)
        e = ERR_NOT_LEADER_OR_FOLLOWER; /* R30 */
    if (e == ERR_NONE && replica_is_read_only(r) && !MUTANT(204))
        e = ERR_POLICY_VIOLATION; /* Y4 */
    if (e == ERR_NONE)
        e = partition_check_append(r->partition, a->acks == -1);
    if (e == ERR_NONE && !replica_link_enter_epoch(r))
        e = ERR_AGAIN;
    if (e != ERR_NONE)
        return e;
    if (a->txn != NULL)
        e = replica_admit_transactional(r, a);
    if (e == ERR_NONE)
        e = replica_admit_sequence(r, a);
    if (e == ERR_NONE && a->must_be_duplicate && !log_has_batch(r->log, a->batch))
        e = ERR_NOT_ENOUGH_REPLICAS;
    if (e == ERR_NONE) {
        mutex_unlock(&r->lock);
        e = log_append(r->log, a->batch, a->bytes, leader_epoch, a->now_unix_ms, &out->log);
        mutex_lock(&r->lock);
    }
    if (e == ERR_NONE && a->acks == ACKS_ONE_IN_SYNC)
        partition_await_isr(r->partition, out->log.last_offset + 1);
    if (e == ERR_NONE || a->txn != NULL) /* markers may precede a batch that is refused */
        on_append(r, effects);
    if (e == ERR_NONE) /* R24: a write that has outlasted the leadership is not acknowledged */
        e = check_leader(r, -1);
    if (e != ERR_NONE)
        return e;
    out->required_offset = out->log.last_offset + 1;
    out->done =
        is_acknowledged(r, a->acks, out->required_offset) || (MUTANT(28) && out->log.duplicate);
    return ERR_NONE;
}

enum err replica_append(struct replica *r, const struct replica_append *a,
                        struct replica_append_result *out)
{
    struct effects effects;

    *out = (struct replica_append_result){
        .log = {.base_offset = -1, .last_offset = -1, .log_append_time_ms = -1},
    };
    (void)replica_begin_appends(r);

    enum err e = append(r, a, out, &effects);

    out->log_start_offset = log_start_offset(r->log);
    out->leader_id = partition_leader(r->partition);
    out->leader_epoch = partition_leader_epoch(r->partition);
    leave_appends(r, e == ERR_NONE || a->txn != NULL, &effects);
    return e;
}

bool replica_acknowledged(struct replica *r, int16_t acks, int32_t leader_epoch,
                          int64_t required_offset, enum err *err)
{
    bool over = true;

    mutex_lock(&r->lock);
    *err = check_leader(r, -1);
    if (*err == ERR_NONE && !partition_has_led_since(r->partition, leader_epoch))
        *err = ERR_NOT_LEADER_OR_FOLLOWER; /* what was appended then may have been cut since */
    if (*err == ERR_NONE && !is_acknowledged(r, acks, required_offset))
        over = false;
    else if (*err == ERR_NONE && acks == -1 && partition_under_min_isr(r->partition))
        *err = ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND;
    mutex_unlock(&r->lock);
    return over;
}

/* ---- fetch ---- */

/* After an unclean election, either cleaner may have removed a record in favour of one that only
 * its own log ever held. The follower must then copy the whole log again (F12). */
static bool may_differ_by_cleaning(struct replica *r, const struct replica_read *q)
{
    return q->cleaning.is_unconfirmed && !MUTANT(73) &&
           q->log.offset < MAX(q->cleaning.touched_offset, log_touched_offset(r->log));
}

/* KIP-595: has the reader's log parted from ours before where it asks? Then the answer says where
 * to truncate to. */
static enum err check_divergence(struct replica *r, const struct replica_read *q,
                                 struct replica_read_result *out)
{
    int32_t epoch = -1;
    int64_t end = -1;

    if (q->last_fetched_epoch < 0)
        return ERR_NONE;
    if (q->last_fetched_epoch <= log_latest_epoch(r->log))
        log_epoch_end_offset(r->log, q->last_fetched_epoch, &epoch, &end);
    if (epoch < 0 || end < 0 || q->log.offset < out->log_start_offset)
        return ERR_OFFSET_OUT_OF_RANGE;
    if (epoch < q->last_fetched_epoch || end < q->log.offset) {
        out->diverging_epoch = epoch;
        out->diverging_end_offset = end;
    } else if (may_differ_by_cleaning(r, q)) {
        /* The follower learns that the logs agree up to its end, so it need not salvage (F14). */
        out->diverging_epoch = epoch;
        out->diverging_end_offset = q->log.offset;
        return ERR_OFFSET_OUT_OF_RANGE;
    }
    return ERR_NONE;
}

/* What goes to a follower that acknowledged writes wait for counts, but is never held back. */
static void heed_throttle(struct replica *r, const struct replica_read *q,
                          struct replica_read_result *out) REQUIRES(r->lock)
{
    if (q->replica_id < 0 || !r->throttled.as_leader)
        return;

    struct log_view view = replica_log_view(r);
    uint64_t now_ns = replica_now_ns(r);

    out->throttled = true;
    out->held_back = q->log.offset < view.log_end_offset &&
                     throttle_until_ns(r->manager->leader_throttle, now_ns) != 0 &&
                     !partition_awaits(r->partition, q->replica_id, &view, now_ns);
}

static void note_cleaning(const struct replica *r, const struct replica_read *q,
                          struct replica_read_result *out)
{
    if (q->replica_id < 0)
        return;
    out->cleaning.cleaned_offset = log_cleaned_offset(r->log);
    out->cleaning.touched_offset = log_touched_offset(r->log);
}

/* The numbers that go with the read; `end` is where it ends. */
static enum err begin_read(struct replica *r, const struct replica_read *q,
                           struct replica_read_result *out, int64_t *end)
{
    const struct replica_follower_observer *o = &r->manager->follower;

    mutex_lock(&r->lock);

    enum err e = check_reader(r, q);
    bool is_first_consumer = q->replica_id == -1 && may_await_records(r);

    out->high_watermark = partition_high_watermark(r->partition);
    out->last_stable_offset = log_last_stable_offset(r->log, out->high_watermark);
    out->log_start_offset = log_start_offset(r->log);
    out->leader_id = partition_leader(r->partition);
    out->leader_epoch = partition_leader_epoch(r->partition);
    out->moves = replica_moves(r);
    if (q->replica_id == -1)
        r->consumer_credit = UINT8_MAX;
    if (q->replica_id != -1)
        *end = log_end_offset(r->log);
    else /* a leader that has not settled is read up to its high watermark all the same [H18] */
        *end = q->read_committed ? out->last_stable_offset : out->high_watermark;
    if (q->consumer != NULL && partition_may_end_early(r->partition))
        out->is_withheld = q->log.offset >= *end ||
                           !partition_has_waited_for_replicas(r->partition, replica_now_ns(r));
    if (e == ERR_NONE && q->replica_id >= 0 && q->log.offset < out->log_start_offset) {
        partition_on_overtaken(r->partition, q->replica_id, replica_now_ns(r));
        replica_make_due(r);
    }
    heed_throttle(r, q, out);
    note_cleaning(r, q, out);
    mutex_unlock(&r->lock);
    if (is_first_consumer && o->on_log != NULL)
        o->on_log(o->ctx, r);
    return e;
}

/* A read ends with its segment. If that were all that a follower gets in a round trip, it could not
 * keep up with a log of small segments. The next Fetch loads cold bytes and reports errors. */
static void read_further_segments(struct log *log, const struct log_read_options *first,
                                  struct log_read_result *out)
{
    for (int i = 1; i < FOLLOWER_SEGMENTS_MAX && out->next_segment_offset > 0 && !out->cold &&
                    out->bytes < first->bytes_max;
         i++) {
        const struct log_read_options options = {.offset = out->next_segment_offset,
                                                 .offset_limit = first->offset_limit,
                                                 .bytes_max = first->bytes_max - out->bytes};
        struct log_read_result next = {.bytes = 0};

        out->next_segment_offset = 0;
        if (log_read(log, &options, &next) != ERR_NONE)
            return;
        if (!next.cold) {
            ioqueue_splice(&out->data, &next.data);
            out->bytes += next.bytes;
            out->next_offset = next.next_offset;
            out->next_segment_offset = next.next_segment_offset;
        }
        ioqueue_deinit(&next.data);
    }
}

enum err replica_read(struct replica *r, const struct replica_read *q,
                      struct replica_read_result *out)
{
    struct log_read_options options = q->log;

    *out = (struct replica_read_result){.diverging_epoch = -1, .diverging_end_offset = -1};
    ioqueue_init(&out->data.data);

    enum err e = begin_read(r, q, out, &options.offset_limit);

    if (MUTANT(10))
        options.offset_limit = log_end_offset(r->log);
    if (e == ERR_NONE)
        e = check_divergence(r, q, out);
    if (e != ERR_NONE || out->diverging_epoch >= 0)
        return e;
    if (options.offset < log_start_offset(r->log) || options.offset > log_end_offset(r->log))
        return ERR_OFFSET_OUT_OF_RANGE;
    if (out->is_withheld)
        return ERR_NONE;
    out->at_end = options.offset >= options.offset_limit;
    if (out->at_end || out->held_back)
        return ERR_NONE; /* nothing to read yet; beyond the high watermark one waits [H18] */
    if (q->is_known_cold)
        return ERR_AGAIN;
    e = q->consumer != NULL ? log_consumer_read(r->log, &options, q->consumer, &out->data)
                            : log_read(r->log, &options, &out->data);
    if (e != ERR_NONE)
        ioqueue_init(&out->data.data);
    else if (q->replica_id >= 0 && !options.need_aborted)
        read_further_segments(r->log, &options, &out->data);
    /* A round that began since begin_read() may have shaped these records already (F13). */
    note_cleaning(r, q, out);
    return e;
}

/* Counts what the follower has, after it is clear that its log agrees with ours up to there. */
static enum err count_fetch(struct replica *r, const struct replica_fetch *f,
                            struct effects *effects) REQUIRES(r->lock)
{
    /* A late request of an earlier session may overwrite what the current one reported (R19). */
    replica_fire_watches_of(r, f->replica);

    struct log_view view = replica_log_view(r);
    int64_t low = partition_low_watermark(r->partition, &view);
    uint64_t now_ns = replica_now_ns(r);
    enum err e = partition_on_replica_fetch(r->partition, f, &view, now_ns, effects);

    if (e != ERR_NONE)
        return e;
    replica_apply(r, effects);
    if (r->is_quiet && !partition_is_quiet(r->partition, &view))
        replica_make_due(r);
    if (partition_low_watermark(r->partition, &view) > low)
        wake_reached(r); /* DeleteRecords waits for it [H34] */
    return replica_advance_due_start(r, now_ns);
}

enum err replica_on_fetch(struct replica *r, const struct replica_fetch *f,
                          int32_t last_fetched_epoch, struct replica_read_result *out)
{
    const struct replica_read q = {.log = {.offset = f->fetch_offset},
                                   .last_fetched_epoch = last_fetched_epoch,
                                   .cleaning = f->cleaning};
    struct effects effects;

    effects_init(&effects);
    mutex_lock(&r->lock);

    enum err e = check_leader(r, f->leader_epoch);

    out->log_start_offset = log_start_offset(r->log);
    out->high_watermark = partition_high_watermark(r->partition);
    if (e == ERR_NONE)
        e = check_divergence(r, &q, out);
    if (e == ERR_NONE && out->diverging_epoch < 0)
        e = count_fetch(r, f, &effects);
    mutex_unlock(&r->lock);
    replica_tell_node(r, &effects);
    return e;
}

int32_t replica_preferred(struct replica *r, int64_t offset,
                          bool (*wanted)(void *ctx, int32_t replica), void *ctx)
{
    mutex_lock(&r->lock);

    struct log_view view = replica_log_view(r);
    int32_t id = partition_preferred_replica(r->partition, offset, &view, wanted, ctx);

    mutex_unlock(&r->lock);
    return id;
}

/* ---- the other questions ---- */

enum err replica_end_offset(struct replica *r, int32_t leader_epoch, enum replica_end which,
                            bool anywhere, int64_t *end, int32_t *epoch_out)
{
    mutex_lock(&r->lock);

    enum err e = check_leader(r, leader_epoch);

    if (e == ERR_NOT_LEADER_OR_FOLLOWER && anywhere)
        e = ERR_NONE;
    *epoch_out = partition_leader_epoch(r->partition);
    *end = -1;
    if (e == ERR_NONE && which == REPLICA_END_LOG)
        *end = log_end_offset(r->log);
    else if (e == ERR_NONE)
        e = partition_readable_end(
            r->partition, log_last_stable_offset(r->log, partition_high_watermark(r->partition)),
            which == REPLICA_END_LAST_STABLE, end);
    mutex_unlock(&r->lock);
    return e;
}

enum err replica_epoch_end(struct replica *r, int32_t current_leader_epoch, int32_t leader_epoch,
                           int32_t *epoch_out, int64_t *end_out)
{
    mutex_lock(&r->lock);

    enum err e = check_leader(r, current_leader_epoch);

    mutex_unlock(&r->lock);
    *epoch_out = -1;
    *end_out = -1;
    if (e == ERR_NONE && leader_epoch >= 0 && leader_epoch <= log_latest_epoch(r->log))
        log_epoch_end_offset(r->log, leader_epoch, epoch_out, end_out);
    return e;
}

enum err replica_advance_due_start(struct replica *r, uint64_t now_ns)
{
    int64_t offset = partition_take_due_start(r->partition, now_ns);

    if (offset <= log_start_offset(r->log) || r->removed || replica_is_read_only(r)) /* Y4 */
        return ERR_NONE;

    enum err e = log_advance_start(r->log, offset);

    wake_reached(r);
    return e;
}

enum err replica_delete_records(struct replica *r, int64_t offset, const struct keep_order *keep,
                                int64_t *requested, int64_t *low_watermark)
{
    *requested = -1;
    *low_watermark = -1;
    mutex_lock(&r->lock);

    enum err e = check_leader(r, -1);
    int64_t high_watermark = partition_high_watermark(r->partition);
    int64_t target = offset == -1 ? high_watermark : offset;

    if (e == ERR_NONE && (r->compacted_only || replica_is_read_only(r))) /* Y4 */
        e = ERR_POLICY_VIOLATION;
    if (e == ERR_NONE && (target < 0 || target > high_watermark))
        e = ERR_OFFSET_OUT_OF_RANGE;
    if (e == ERR_NONE && target > log_start_offset(r->log)) {
        if (keep != NULL)
            log_keep(r->log, &(struct keep_order){0, target, keep->keep_ms, keep->purge_count});
        partition_want_start(r->partition, target);
        replica_make_due(r);
        e = replica_advance_due_start(r, replica_now_ns(r));
    }
    if (e == ERR_NONE) {
        struct log_view view = replica_log_view(r);

        *requested = target;
        *low_watermark = partition_low_watermark(r->partition, &view);
        wake_reached(r); /* another DeleteRecords may have waited for less */
    }
    mutex_unlock(&r->lock);
    return e;
}

bool replica_deleted(struct replica *r, int64_t requested, int64_t *low_watermark, enum err *err)
{
    mutex_lock(&r->lock);
    *err = check_leader(r, -1);
    *low_watermark = -1;
    if (*err == ERR_NONE) {
        struct log_view view = replica_log_view(r);

        *low_watermark = partition_low_watermark(r->partition, &view);
    }
    mutex_unlock(&r->lock);
    return *err != ERR_NONE || *low_watermark >= requested;
}

/* ---- all of them ---- */

static int by_name(const void *a, const void *b)
{
    struct replica *const *x = a, *const *y = b;
    const struct log_identity *i = log_identity((*x)->log), *j = log_identity((*y)->log);
    int c = strcmp(i->topic, j->topic);

    if (c == 0)
        c = (i->partition > j->partition) - (i->partition < j->partition);
    return c != 0 ? c : uuid_cmp(&i->topic_id, &j->topic_id);
}

void replica_manager_each_if(struct replica_manager *m,
                             bool (*wanted)(void *ctx, struct replica *r),
                             void (*fn)(void *ctx, struct replica *r), void *ctx)
{
    size_t capacity = 1, count = 0, kept = 0;

    mutex_lock(&m->lock);
    for (int i = 0; i < STRIPE_COUNT; i++) /* no stripe changes under the manager's lock */
        capacity += m->replicas.stripes[i].map.count;

    struct replica **all = xcalloc(capacity, sizeof *all);

    /* Each replica is in one of these lists, whose order is close to that in memory. */
    list_for_each (n, &m->to_tick)
        all[count++] = replica_ref(list_entry(n, struct replica, tick_node));
    list_for_each (n, &m->quiet)
        all[count++] = replica_ref(list_entry(n, struct replica, tick_node));
    CHECK(count + 1 == capacity);
    mutex_unlock(&m->lock);
    for (size_t i = 0; i < count; i++) {
        if (wanted == NULL || wanted(ctx, all[i]))
            all[kept++] = all[i];
        else
            replica_unref(all[i]);
    }
    qsort(all, kept, sizeof *all, by_name);
    for (size_t i = 0; i < kept; i++) {
        fn(ctx, all[i]);
        replica_unref(all[i]);
    }
    free(all);
}

void replica_manager_each(struct replica_manager *m, void (*fn)(void *ctx, struct replica *r),
                          void *ctx)
{
    replica_manager_each_if(m, NULL, fn, ctx);
}

/* ---- metrics ---- */

static double read_shrinks(void *ctx)
{
    return (double)atomic_load(&((struct replica_manager *)ctx)->isr_shrinks);
}

static double read_expands(void *ctx)
{
    return (double)atomic_load(&((struct replica_manager *)ctx)->isr_expands);
}

static double read_unknown_transactions(void *ctx)
{
    return (double)atomic_load(&((struct replica_manager *)ctx)->unknown_transactions);
}

void replica_manager_register_metrics(struct replica_manager *m, struct metrics *metrics)
{
    static const struct {
        enum replica_total total;
        const char *name, *help;
    } totals[] = {
        {TOTAL_LEADERS, "kafka_server_replicamanager_leadercount",
         "Partitions that this node leads"},
        {TOTAL_REPLICAS, "kafka_server_replicamanager_partitioncount",
         "Partition replicas on this node"},
        {TOTAL_UNDER_REPLICATED, "kafka_server_replicamanager_underreplicatedpartitions",
         "Partitions led by this node that have replicas outside the ISR"},
        {TOTAL_REASSIGNING, "kafka_server_replicamanager_reassigningpartitions",
         "Partitions led by this node that are being reassigned"},
        {TOTAL_UNDER_MIN_ISR, "kafka_server_replicamanager_underminisrpartitioncount",
         "Partitions led by this node whose ISR is smaller than the min ISR"},
        {TOTAL_OFFLINE, "kafka_server_replicamanager_offlinereplicacount",
         "Replicas on this node that are offline"},
        {TOTAL_LATE_TRANSACTIONS, "kafka_server_replicamanager_partitionswithlatetransactionscount",
         "Partitions led by this node with a transaction that is open for five minutes longer than "
         "transaction.max.timeout.ms"},
        {TOTAL_LAST_STABLE_OFFSET_LAG, "fluxmq_last_stable_offset_lag",
         "Offsets between the last stable offset and the high watermark, summed over the "
         "partitions led by this node"},
    };

    throttle_register_metric(m->leader_throttle, metrics,
                             "kafka_server_leaderreplication_byte_rate",
                             "Record bytes per second sent for throttled replicas");
    throttle_register_metric(m->follower_throttle, metrics,
                             "kafka_server_followerreplication_byte_rate",
                             "Record bytes per second fetched for throttled replicas");
    metrics_add_callback(metrics, METRIC_COUNTER, "kafka_server_replicamanager_isrshrinks_total",
                         "", "Times that the ISR of a partition led by this node shrank",
                         read_shrinks, m);
    metrics_add_callback(metrics, METRIC_COUNTER, "kafka_server_replicamanager_isrexpands_total",
                         "", "Times that the ISR of a partition led by this node expanded",
                         read_expands, m);
    metrics_add_callback(metrics, METRIC_COUNTER, "fluxmq_unknown_transactions_aborted_total", "",
                         "Open transactions that this node aborted in one partition because the "
                         "cluster's metadata did not know them",
                         read_unknown_transactions, m);
    for (size_t i = 0; i < ARRAY_COUNT(totals); i++)
        metrics_add(metrics, METRIC_GAUGE, totals[i].name, "", totals[i].help,
                    &m->totals[totals[i].total]);
}
