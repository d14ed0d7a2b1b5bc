/* broker/share/share_sweep.c -- an owner's round over its entries. See share_leader_internal.h.
 *
 * If leaders or share partitions have changed, a round first walks the image and adds the missing
 * entries. It then visits each entry. Both run in slices, so more entries make a round longer, and
 * not more expensive in each second.
 */
#include "broker/share/share_leader_internal.h"

#include "raft-meta/image/link_table.h"

#define DISCOVERY_PAUSE_MS  10
#define VISITS_IN_SLICE     250
#define VISIT_PAUSE_MS      100
#define ADVANCE_INTERVAL_MS 60000

static void add_if_owned(struct share_owner *o, const struct topic_partition *place)
{
    const struct share_sweep *s = &o->sweep;

    if (share_leader_owner(o->leader, s->group, place) != o ||
        share_leader_check(o->leader->node, s->image, place) != ERR_NONE)
        return;
    mutex_lock(&o->lock);
    (void)share_leader_find_or_add(o, s->group, place);
    mutex_unlock(&o->lock);
}

/* The group must read all records of an added partition (SH4), so they are lag at once. Returns
 * the number of such partitions. */
static int32_t discover_added(struct share_owner *o, const struct uuid *topic)
{
    const struct share_sweep *s = &o->sweep;
    const struct topic_image *t = image_topic_by_id(s->image, topic);
    int32_t first = share_table_first_added(image_shares(s->image), s->group, topic);
    int32_t p = first;

    for (; t != NULL && p < t->partition_count && o->leader->bytes < SHARE_LEADER_BYTES_MAX / 2;
         p++)
        add_if_owned(o, &(struct topic_partition){*topic, p});
    return p - first;
}

static void discover_slice(struct share_owner *o)
{
    struct share_sweep *s = &o->sweep;
    const struct share_table *t = image_shares(s->image);

    for (int k = 0; k < WORKER_TURN_ITEMS && !str_is_null(s->group); k++) {
        const struct topic_partition *previous = s->share != NULL ? &s->share->place : NULL;

        s->share = share_table_next(t, s->group, previous);
        if (s->share == NULL) {
            s->group = share_table_next_group(t, s->group);
            continue;
        }
        add_if_owned(o, &s->share->place);
        if (previous == NULL || !uuid_eq(&previous->topic, &s->share->place.topic))
            k += discover_added(o, &s->share->place.topic);
    }
    if (str_is_null(s->group)) {
        image_unref(s->image);
        s->image = NULL;
    }
}

/* The plans of a link compare the base offsets of a mirror with the source's (Y22). */
static bool reads_mirror(struct share_entry *e) REQUIRES(e->lock)
{
    const struct link_table *links = image_links(worker_image(e->owner->worker));

    return mirror_is_running(link_table_mirror(links, &e->place.topic));
}

static void maintain(struct share_entry *e) REQUIRES(e->lock)
{
    const struct share_sweep *s = &e->owner->sweep;

    if (e->core.has_skipped)
        share_partition_touch(&e->core);
    share_owner_serve(e);
    share_report_loss(e);
    share_report_drops(e);
    if (!e->is_loaded)
        return;
    /* A base offset that is too high could skip records, so it does not wait for the minute. */
    if ((e->durable.offset < e->base.offset && e->pins == 0) ||
        (e->durable.offset > e->base.offset &&
         (s->advances_bases || (e->pins == 0 && reads_mirror(e)))))
        share_bases_advance(e);
    if (s->reads_ages)
        share_ages_update(e);
}

static bool is_unused(struct share_entry *e) REQUIRES(e->lock)
{
    return (e->image_error != ERR_NONE || (e->state_epoch == 0 && !e->is_added)) &&
           e->core.holder_count == 0 && !e->is_busy && !e->is_posted && e->pins == 0 &&
           e->timer_ns == SHARE_NEVER;
}

/* The visited entry goes to the end of the list, which is therefore its own cursor. */
static void visit_next(struct share_owner *o)
{
    mutex_lock(&o->lock);

    struct share_entry *e = list_entry(list_pop_front(&o->entries), struct share_entry, in_owner);

    list_push_back(&o->entries, &e->in_owner);
    mutex_lock(&e->lock);
    maintain(e);

    bool can_go = is_unused(e);

    share_entry_unlock(e);
    if (can_go)
        share_leader_remove(o, e);
    mutex_unlock(&o->lock);
}

static void on_slice(struct loop_timer *t)
{
    struct share_owner *o = CONTAINER_OF(t, struct share_owner, sweep.timer);
    struct share_sweep *s = &o->sweep;

    if (s->image != NULL) {
        discover_slice(o);
        loop_timer_set(t, after_ms(loop_now_ns(t->loop), DISCOVERY_PAUSE_MS));
        return;
    }
    if (s->entries_left == 0) {
        mutex_lock(&o->lock);
        s->entries_left = o->by_key.count;
        mutex_unlock(&o->lock);
    }
    for (int k = 0; k < VISITS_IN_SLICE && s->entries_left > 0; k++, s->entries_left--)
        visit_next(o);
    if (s->entries_left > 0) {
        loop_timer_set(t, after_ms(loop_now_ns(t->loop), VISIT_PAUSE_MS));
        return;
    }
    share_sweep_end(o);
    s->is_running = false;
}

void share_sweep_begin(struct message *m)
{
    struct share_owner *o = CONTAINER_OF(m, struct share_owner, sweep.begin);
    struct share_sweep *s = &o->sweep;
    uint64_t now_ns = loop_now_ns(o->worker->loop);

    if (o->is_closed)
        return;

    /* The flag is read before the image, so that the image has the change that set it. */
    bool must_discover = atomic_exchange(&s->must_discover, false);
    struct image *i = worker_image(o->worker);

    if (s->timer.loop == NULL)
        loop_timer_init(&s->timer, o->worker->loop, on_slice);
    s->reads_ages = o->age_jobs == 0;
    s->advances_bases = now_ns >= s->next_advance_ns;
    if (s->advances_bases)
        s->next_advance_ns = after_ms(now_ns, ADVANCE_INTERVAL_MS);
    /* Two changes of the table can leave its size as it was. The walk of each minute finds them. */
    if (must_discover || s->advances_bases || image_shares(i)->bytes != s->table_bytes) {
        s->image = image_ref(i);
        s->table_bytes = image_shares(i)->bytes;
        s->group = share_table_next_group(image_shares(i), STR_NULL);
        s->share = NULL;
    }
    on_slice(&s->timer);
}

void share_sweep_end(struct share_owner *o)
{
    struct share_sweep *s = &o->sweep;

    if (s->timer.loop != NULL)
        loop_timer_stop(&s->timer);
    if (s->image != NULL)
        image_unref(s->image);
    s->image = NULL;
    share_proposals_send(&o->advances);
    share_ages_flush(o);
}
