/* broker/share/share_entry.c -- what any worker does after it locks an entry and before it unlocks
 * it. See share_leader_internal.h. */
#include "broker/share/share_leader_internal.h"

#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "raft-meta/groups/group_share_survey.h"

void share_entry_post(struct share_entry *e)
{
    if (!e->owner->is_closed && !atomic_exchange(&e->is_posted, true))
        loop_post(e->owner->worker->loop, &e->message);
}

static void wake(struct share_wait *wait)
{
    list_remove(&wait->node);
    wait->wake(wait);
}

void share_entry_confirm(struct share_entry *e, uint64_t version, enum err result)
{
    list_for_each_safe (n, &e->acknowledgements) {
        struct share_wait *wait = list_entry(n, struct share_wait, node);

        if (wait->version > version)
            break;
        CHECK(result != ERR_NONE || wait->version <= e->core.durable_version); /* SH1 */
        wait->result = result;
        wake(wait);
    }
}

void share_entry_drop(struct share_entry *e, enum err why)
{
    e->generation++;
    if (!e->is_loaded)
        return;
    e->is_loaded = false;
    share_entry_confirm(e, UINT64_MAX, why);
    share_partition_clear(&e->core);
    share_entry_post(e);
}

/* ---- after locking ---- */

static bool is_added(const struct share_entry *e, const struct share_table *t)
{
    int32_t first = share_table_first_added(t, share_entry_group(e), &e->place.topic);

    return first >= 0 && e->place.partition >= first && t->count < SHARE_PARTITIONS_MAX;
}

static void follow_image(struct share_entry *e, const struct image *i) REQUIRES(e->lock)
{
    const struct node *n = share_entry_node(e);

    if (image_index(i) <= e->image_index)
        return;
    if (e->image_index == 0 || image_configs_index(i) != e->configs_index) {
        struct share_settings settings;

        config_share_settings(n->config, i, share_entry_group(e), &settings);
        share_partition_configure(&e->core, &settings);
    }
    e->core.keeps_drops = image_feature(i, "fluxmq.version") >= SHARE_DROPS_LEVEL;
    e->image_index = image_index(i);
    e->configs_index = image_configs_index(i);
    e->image_error = share_leader_check(n, i, &e->place);

    const struct share_image *share =
        share_table_find(image_shares(i), share_entry_group(e), &e->place);
    uint64_t state_epoch = share != NULL ? share->state_epoch : 0;

    if (state_epoch != e->state_epoch)
        share_entry_drop(e, ERR_NOT_LEADER_OR_FOLLOWER); /* Kafka's code for a fenced state epoch */
    e->state_epoch = state_epoch;
    e->is_added = share == NULL && is_added(e, image_shares(i));
    if (share != NULL) {
        e->base = (struct share_base){share->base_offset, share->base_leader_epoch};
        e->was_reset = share->was_reset;
    }
}

static enum err follow_replica(struct share_entry *e, struct worker *w, struct replica *r)
    REQUIRES(e->lock)
{
    struct replica_view view;

    if (r == NULL)
        return ERR_NOT_LEADER_OR_FOLLOWER;
    replica_look(r, &view);
    if (view.offline_reason != NULL)
        return ERR_KAFKA_STORAGE_ERROR;
    if (view.role != PARTITION_LEADER)
        return ERR_NOT_LEADER_OR_FOLLOWER;
    /* The log of a mirror topic can be truncated on its leader. */
    if (view.leader_epoch != e->leader_epoch ||
        (view.log_end_offset < e->core.end_offset && !MUTANT(306)))
        share_entry_drop(e, ERR_NOT_LEADER_OR_FOLLOWER);
    e->leader_epoch = view.leader_epoch;
    e->readable_end = share_readable_end(&e->core.settings, &view);
    if (!e->is_loaded)
        return ERR_NONE;

    /* A tiered mirror's start offset passes its end just before a skip (Y5). */
    int64_t start = share_log_start(w, &e->place, view.log_start_offset);

    share_partition_on_log_start(&e->core, MIN(start, view.log_end_offset));
    return ERR_NONE;
}

struct replica *share_entry_refresh(struct share_entry *e, struct worker *w)
{
    struct replica *r = NULL;

    follow_image(e, worker_image(w));
    e->error = e->owner->is_closed ? ERR_NOT_LEADER_OR_FOLLOWER : e->image_error;
    if (e->error == ERR_NONE) {
        r = share_entry_replica(e);
        e->error = follow_replica(e, w, r);
    }
    if (e->error == ERR_NONE) {
        share_partition_advance(&e->core, loop_now_ns(w->loop));
        return r;
    }
    share_entry_drop(e, e->error);
    if (r != NULL)
        replica_unref(r);
    return NULL;
}

enum err share_entry_check(struct share_entry *e, struct worker *w)
{
    struct replica *r = share_entry_refresh(e, w);

    if (r != NULL)
        replica_unref(r);
    return e->error;
}

/* ---- before unlocking ---- */

static void free_closed_seats(struct share_entry *e) REQUIRES(e->lock)
{
    list_for_each_safe (n, &e->core.holders) {
        struct share_seat *s = list_entry(n, struct share_seat, holder.node);

        if (s->opens == 0 && s->holder.held == 0) {
            e->closed_seats--;
            share_leader_free_seat(s);
        }
    }
}

static void move_counts(struct share_entry *e) REQUIRES(e->lock)
{
    struct share_counts *c = &e->core.counts;

    if (c->expired == 0 && c->archived == 0 && c->lost == 0)
        return;
    e->tally->expired += c->expired;
    e->tally->archived += c->archived;
    e->tally->lost += c->lost;
    e->unreported_loss += (int64_t)c->lost;
    c->expired = c->archived = c->lost = 0;
}

void share_entry_follow_backlog(struct share_entry *e)
{
    bool has_backlog = e->is_loaded && share_partition_has_backlog(&e->core, e->readable_end);

    if (has_backlog == e->has_backlog)
        return;

    uint64_t now_ns = env_now_ns(share_entry_node(e)->env);

    e->has_backlog = has_backlog;
    if (has_backlog)
        e->backlog_began_ns = now_ns;
    else if (elapsed_ns(now_ns, e->backlog_began_ns) >=
             group_share_survey_interval_ns(e->core.settings.lock_duration_ms))
        e->long_backlog_ended_ns = now_ns;
}

/* Only one fetch is woken at a time, so an append costs the same with any number of consumers. */
static void wake_fetches(struct share_entry *e) REQUIRES(e->lock)
{
    if (e->error != ERR_NONE || e->refusal != ERR_NONE) {
        list_for_each_safe (n, &e->fetches)
            wake(list_entry(n, struct share_wait, node));
    }
    if (e->turn != NULL || !e->is_loaded)
        return;
    if (!list_empty(&e->fetches) && share_partition_next_offset(&e->core, e->readable_end) < 0) {
        e->is_contended = e->core.end_offset < e->readable_end;
        return;
    }
    list_for_each (n, &e->fetches) {
        struct share_wait *wait = list_entry(n, struct share_wait, node);

        if (share_partition_allowance(&e->core, &wait->seat->holder) > 0) {
            e->turn = wait;
            wake(wait);
            return;
        }
    }
    e->is_contended = false;
}

static bool needs_owner(struct share_entry *e) REQUIRES(e->lock)
{
    return (e->core.version > e->core.durable_version && !e->is_busy) ||
           e->core.summary.due_ns < e->timer_ns || (!list_empty(&e->fetches) && !e->is_watching);
}

void share_entry_unlock(struct share_entry *e)
{
    if (e->closed_seats > 0)
        free_closed_seats(e);
    move_counts(e);
    share_failures_publish(e);
    share_entry_follow_backlog(e);
    wake_fetches(e);
    if (needs_owner(e))
        share_entry_post(e);
    mutex_unlock(&e->lock);
}
