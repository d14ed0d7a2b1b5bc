#include "broker/share/share_seat.h"

#include "broker/share/share_leader_internal.h"

static struct share_seat *take_seat(struct share_entry *e, struct str member) REQUIRES(e->lock)
{
    list_for_each (n, &e->core.holders) {
        struct share_seat *s = list_entry(n, struct share_seat, holder.node);

        if (str_eq((struct str){s->member, s->member_size}, member)) {
            if (s->opens++ == 0)
                e->closed_seats--;
            return s;
        }
    }

    struct share_seat *s = xcalloc(1, sizeof *s + (size_t)member.len + 1);
    char *at = s->member;

    s->entry = e;
    s->opens = 1;
    s->member_size = str_put(&at, member).len;
    share_partition_join(&e->core, &s->holder);
    e->owner->leader->bytes += (int64_t)sizeof *s + s->member_size;
    return s;
}

enum err share_seat_open(struct worker *w, struct str group, struct str member,
                         const struct uuid *topic_id, int32_t partition, struct share_seat **out)
{
    const struct topic_partition place = {*topic_id, partition};
    enum err error = share_leader_check(w->node, worker_image(w), &place);

    if (error != ERR_NONE)
        return error;
    if (group.len <= 0 || member.len <= 0)
        return ERR_INVALID_REQUEST;

    struct share_leader *l = share_leader_of(w->node);
    struct share_owner *o = share_leader_owner(l, group, &place);

    if (l->bytes >= SHARE_LEADER_BYTES_MAX)
        return ERR_TOO_LARGE;
    mutex_lock(&o->lock);

    struct share_entry *e = share_leader_find_or_add(o, group, &place);

    mutex_lock(&e->lock);
    *out = take_seat(e, member);
    share_entry_unlock(e);
    mutex_unlock(&o->lock);
    return ERR_NONE;
}

struct share_seat *share_seat_ref(struct share_seat *s)
{
    CHECK(atomic_fetch_add(&s->opens, 1) > 0);
    return s;
}

void share_seat_close(struct share_seat *s)
{
    struct share_entry *e = s->entry;

    mutex_lock(&e->lock);
    if (--s->opens > 0) {
        mutex_unlock(&e->lock);
        return;
    }
    CHECK(e->turn == NULL || e->turn->seat != s);
    e->closed_seats++;
    share_entry_unlock(e);
}

void share_seat_release(struct share_seat *s)
{
    struct share_entry *e = s->entry;

    if (e->owner->leader->is_stopping)
        return;
    mutex_lock(&e->lock);
    share_partition_release(&e->core, &s->holder, env_now_ns(share_entry_node(e)->env));
    share_entry_unlock(e);
}

bool share_seat_holds_records(struct share_seat *s)
{
    mutex_lock(&s->entry->lock);

    bool holds = s->holder.held > 0;

    mutex_unlock(&s->entry->lock);
    return holds;
}

bool share_seat_is_blocked_by_own_locks(struct share_seat *s)
{
    struct share_entry *e = s->entry;

    mutex_lock(&e->lock);

    bool is_blocked = share_partition_next_offset(&e->core, e->readable_end) >= 0
                          ? share_partition_allowance(&e->core, &s->holder) == 0
                          : s->holder.held > 0 && e->core.end_offset < e->readable_end;

    mutex_unlock(&e->lock);
    return is_blocked;
}

/* ---- fetching ---- */

static enum err ask_for_load(struct share_entry *e) REQUIRES(e->lock)
{
    enum err refusal = e->refusal;

    e->refusal = ERR_NONE;
    if (refusal != ERR_NONE)
        return refusal;
    e->is_wanted = true;
    if (!e->is_busy)
        share_entry_post(e);
    return ERR_AGAIN;
}

static enum err make_plan(struct share_entry *e, struct share_seat *s, struct replica *r,
                          struct share_plan *out) REQUIRES(e->lock)
{
    if (!e->is_loaded)
        return ask_for_load(e);

    int32_t allowance = share_partition_allowance(&e->core, &s->holder);
    int64_t offset = share_partition_next_offset(&e->core, e->readable_end);

    if (allowance == 0 || offset < 0 || (e->is_contended && e->turn != NULL && e->turn->seat != s))
        return ERR_AGAIN;
    *out = (struct share_plan){.replica = r,
                               .leader_epoch = e->leader_epoch,
                               .offset = offset,
                               .records_max = allowance,
                               .read_committed = e->core.settings.read_committed,
                               .generation = e->generation};
    return ERR_NONE;
}

enum err share_seat_plan(struct share_seat *s, struct worker *w, struct share_plan *out)
{
    struct share_entry *e = s->entry;

    mutex_lock(&e->lock);

    struct replica *r = share_entry_refresh(e, w);
    enum err error = r != NULL ? make_plan(e, s, r, out) : e->error;

    share_entry_unlock(e);
    if (r != NULL && error != ERR_NONE)
        replica_unref(r);
    return error;
}

void share_seat_acquire(struct share_seat *s, const struct share_plan *plan,
                        struct share_acquisition *a)
{
    struct share_entry *e = s->entry;

    a->range_count = a->record_count = 0;
    a->is_late_delivery = a->is_paced = false;
    for (int32_t i = 0; i < a->batch_count; i++)
        a->batches[i].is_acquired = false;
    mutex_lock(&e->lock);
    if (plan->generation == e->generation)
        share_partition_acquire(&e->core, &s->holder, a, env_now_ns(share_entry_node(e)->env));
    if (a->record_count > 0 && e->turn != NULL && e->turn->seat == s)
        e->turn = NULL;
    share_entry_unlock(e);
}

void share_seat_wait(struct share_seat *s, struct share_wait *wait)
{
    struct share_entry *e = s->entry;

    mutex_lock(&e->lock);
    wait->seat = s;
    if (e->turn == wait) { /* it got nothing, so it stays the first */
        e->turn = NULL;
        list_push_front(&e->fetches, &wait->node);
    } else if (!list_linked(&wait->node)) {
        list_push_back(&e->fetches, &wait->node);
    }
    if (!e->is_loaded && !e->is_busy)
        share_entry_post(e);
    share_entry_unlock(e);
}

void share_seat_cancel(struct share_seat *s, struct share_wait *wait)
{
    struct share_entry *e = s->entry;

    mutex_lock(&e->lock);
    if (list_linked(&wait->node))
        list_remove(&wait->node);
    if (e->turn == wait)
        e->turn = NULL;
    share_entry_unlock(e);
}

/* ---- acknowledging ---- */

static void count_acknowledged(struct share_entry *e, const struct worker *w) REQUIRES(e->lock)
{
    struct share_owner *mine = &e->owner->leader->owners[w->index];

    for (int type = 0; type < SHARE_ACK_TYPES; type++) {
        counter_add(&mine->acknowledged[type], e->core.counts.acknowledged[type]);
        e->core.counts.acknowledged[type] = 0;
    }
}

enum err share_seat_acknowledge(struct share_seat *s, struct worker *w,
                                const struct share_ack *acks, int32_t count,
                                struct share_wait *wait)
{
    struct share_entry *e = s->entry;

    mutex_lock(&e->lock);

    enum err error = share_entry_check(e, w);

    /* A core that is not loaded has no locks and starts at 0, so it refuses every offset. */
    if (error == ERR_NONE)
        error = share_partition_acknowledge(&e->core, &s->holder, acks, count,
                                            env_now_ns(w->node->env));
    if (error == ERR_AGAIN) {
        wait->seat = s;
        wait->version = e->core.version;
        list_push_back(&e->acknowledgements, &wait->node);
    }
    count_acknowledged(e, w);
    share_entry_unlock(e);
    return error;
}
