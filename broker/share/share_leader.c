#include "broker/share/share_leader.h"

#include <stdlib.h>

#include "broker/share/share_client.h"
#include "broker/share/share_leader_internal.h"
#include "protocol/base/arena.h"
#include "protocol/base/elapsed.h"

/* ---- the table ---- */

enum err share_leader_check(const struct node *n, const struct image *i,
                            const struct topic_partition *place)
{
    const struct topic_image *t = image_topic_by_id(i, &place->topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, place->partition) : NULL;

    if (p == NULL)
        return t == NULL ? ERR_UNKNOWN_TOPIC_ID : ERR_UNKNOWN_TOPIC_OR_PARTITION;
    return p->leader == n->config->node_id ? ERR_NONE : ERR_NOT_LEADER_OR_FOLLOWER;
}

static uint64_t hash_key(uint64_t seed, struct str group, const struct topic_partition *place)
{
    seed = hash_bytes(seed + (uint64_t)place->partition, &place->topic, sizeof place->topic);
    return hash_bytes(seed, group.ptr, (size_t)group.len);
}

struct share_owner *share_leader_owner(struct share_leader *l, struct str group,
                                       const struct topic_partition *place)
{
    return &l->owners[hash_key(0, group, place) % (uint64_t)l->owner_count];
}

struct share_entry *share_leader_find(struct share_owner *o, struct str group,
                                      const struct topic_partition *place)
{
    struct hmap_node *n = hmap_first_with_hash(&o->by_key, hash_key(o->by_key.seed, group, place));

    for (; n != NULL; n = hmap_next_with_hash(n)) {
        struct share_entry *e = CONTAINER_OF(n, struct share_entry, by_key);

        if (e->place.partition == place->partition && uuid_eq(&e->place.topic, &place->topic) &&
            str_eq(share_entry_group(e), group))
            return e;
    }
    return NULL;
}

static struct share_tally *ref_tally(struct share_leader *l, struct str group)
{
    mutex_lock(&l->lock);

    struct text_node *n = hmap_find_text(&l->tallies, group);
    struct share_tally *t = n != NULL ? CONTAINER_OF(n, struct share_tally, node)
                                      : xcalloc(1, sizeof *t + (size_t)group.len + 1);

    if (t->entries++ == 0) {
        char *at = t->group;

        hmap_insert_text(&l->tallies, &t->node, str_put(&at, group));
        l->bytes += (int64_t)sizeof *t + group.len;
    }
    mutex_unlock(&l->lock);
    return t;
}

static void unref_tally(struct share_leader *l, struct share_tally *t)
{
    mutex_lock(&l->lock);
    if (--t->entries == 0) {
        l->bytes -= (int64_t)sizeof *t + t->node.text.len;
        hmap_remove(&l->tallies, &t->node.node);
        free(t);
    }
    mutex_unlock(&l->lock);
}

struct share_entry *share_leader_find_or_add(struct share_owner *o, struct str group,
                                             const struct topic_partition *place)
{
    struct share_entry *e = share_leader_find(o, group, place);

    if (e != NULL)
        return e;
    e = xcalloc(1, sizeof *e);
    e->owner = o;
    e->tally = ref_tally(o->leader, group);
    e->place = *place;
    e->message.run = share_owner_on_message;
    e->leader_epoch = -1;
    e->timer_ns = SHARE_NEVER;
    mutex_init(&e->lock, o->leader->node->env);
    share_partition_init(&e->core);
    list_init(&e->fetches);
    list_init(&e->acknowledgements);
    hmap_insert(&o->by_key, &e->by_key, hash_key(o->by_key.seed, group, place));
    list_push_back(&o->entries, &e->in_owner);
    o->leader->bytes += (int64_t)sizeof *e;
    return e;
}

void share_leader_free_seat(struct share_seat *s)
{
    s->entry->owner->leader->bytes -= (int64_t)sizeof *s + s->member_size;
    share_partition_leave(&s->entry->core, &s->holder);
    free(s);
}

void share_leader_remove(struct share_owner *o, struct share_entry *e)
{
    CHECK(e->watched == NULL && e->dead_letters == NULL && e->timer_ns == SHARE_NEVER);
    hmap_remove(&o->by_key, &e->by_key);
    list_remove(&e->in_owner);
    share_partition_clear(&e->core);
    share_failures_publish(e);
    list_for_each_safe (n, &e->core.holders)
        share_leader_free_seat(list_entry(n, struct share_seat, holder.node));
    unref_tally(o->leader, e->tally);
    mutex_deinit(&e->lock);
    o->leader->bytes -= (int64_t)sizeof *e;
    free(e);
}

/* ---- lifecycle ---- */

static struct share_leader *leader_new(struct node *n)
{
    struct share_leader *l = xcalloc(1, sizeof *l + (size_t)n->worker_count * sizeof l->owners[0]);

    l->node = n;
    l->owner_count = n->worker_count;
    mutex_init(&l->lock, n->env);
    hmap_init(&l->tallies, n->workers[0]->seed);
    list_init(&l->failing);
    for (int i = 0; i < l->owner_count; i++) {
        struct share_owner *o = &l->owners[i];

        o->leader = l;
        o->worker = n->workers[i];
        o->sweep.begin.run = share_sweep_begin;
        mutex_init(&o->lock, n->env);
        hmap_init(&o->by_key, o->worker->seed);
        list_init(&o->entries);
    }
    return l;
}

static void leader_free(struct share_leader *l)
{
    for (int i = 0; i < l->owner_count; i++) {
        struct share_owner *o = &l->owners[i];

        mutex_lock(&o->lock);
        list_for_each_safe (n, &o->entries)
            share_leader_remove(o, list_entry(n, struct share_entry, in_owner));
        mutex_unlock(&o->lock);
        hmap_deinit(&o->by_key);
        mutex_deinit(&o->lock);
    }
    hmap_deinit(&l->tallies);
    mutex_deinit(&l->lock);
    free(l);
}

struct share_leader *share_leader_of(struct node *n)
{
    struct share_leader *existing = atomic_load(&n->share_leader);

    if (existing != NULL)
        return existing;

    struct share_leader *l = leader_new(n);

    if (atomic_compare_exchange_strong(&n->share_leader, &existing, l))
        return l;
    leader_free(l);
    return existing;
}

void share_leader_free(struct node *n)
{
    struct share_leader *l = atomic_exchange(&n->share_leader, NULL);

    if (l != NULL)
        leader_free(l);
}

void share_leader_tick(struct node *n, const struct image *i)
{
    struct share_leader *l = atomic_load(&n->share_leader);

    if (image_shares(i)->count == 0 && (l == NULL || l->bytes == 0))
        return;
    l = share_leader_of(n);
    for (int k = 0; k < l->owner_count; k++) {
        struct share_owner *o = &l->owners[k];

        if (!o->is_closed && !atomic_exchange(&o->sweep.is_running, true))
            loop_post(o->worker->loop, &o->sweep.begin);
    }
}

void share_leader_on_topics_changed(struct node *n)
{
    struct share_leader *l = atomic_load(&n->share_leader);

    for (int k = 0; l != NULL && k < l->owner_count; k++)
        l->owners[k].sweep.must_discover = true;
}

void share_leader_on_stop(struct node *n)
{
    share_leader_of(n)->is_stopping = true;
}

/* It creates the table if there is none, or another worker could still give this one an entry. */
static void on_close(struct worker *w)
{
    struct share_owner *o = &share_leader_of(w->node)->owners[w->index];

    mutex_lock(&o->lock);
    o->is_closed = true;
    list_for_each (n, &o->entries) {
        struct share_entry *e = list_entry(n, struct share_entry, in_owner);

        mutex_lock(&e->lock);
        share_owner_serve(e);
        share_entry_unlock(e);
    }
    mutex_unlock(&o->lock);
    share_sweep_end(o);
}

static bool is_quiet(const struct worker *w)
{
    return share_leader_of(w->node)->owners[w->index].outstanding == 0;
}

static void do_nothing(struct worker *w)
{
    (void)w;
}

const struct worker_service share_leader_service = {
    .create = do_nothing,
    .start = do_nothing,
    .close = on_close,
    .is_quiet = is_quiet,
    .destroy = do_nothing,
};

/* ---- progress ---- */

static void describe(struct share_entry *e, struct arena *arena, struct share_progress *out)
    REQUIRES(e->lock)
{
    const struct share_span *oldest = share_partition_oldest_lock(&e->core);
    struct env *env = share_entry_node(e)->env;

    out->is_loaded = true;
    out->start_offset = MAX(e->core.summary.start_offset, out->log_start_offset);
    out->lag = share_partition_lag(&e->core, e->readable_end);
    out->oldest_unfinished_ms = share_ages_oldest_ms(e, out->lag);
    out->acquired_count = e->core.summary.held;
    out->archiving_count = share_waiting_dead_letters(&e->core);
    if (oldest == NULL)
        return;

    const struct share_seat *s = CONTAINER_OF(oldest->holder, struct share_seat, holder);

    if (!arena_str(arena, (struct str){s->member, s->member_size}, &out->oldest_holder))
        return;
    out->oldest_held_offset = oldest->first;
    out->oldest_held_ms = (int64_t)(elapsed_ns(env_now_ns(env), oldest->acquired_ns) / ns_of_ms(1));
    out->oldest_delivery_count = oldest->delivery_count;
}

static enum err describe_log(struct worker *w, const struct share_state_key *key,
                             struct share_progress *out)
{
    struct replica *r = replica_manager_find(w->node->replicas, &key->topic_id, key->partition);
    struct share_settings settings;

    if (r == NULL)
        return ERR_NOT_LEADER_OR_FOLLOWER;
    config_share_settings(w->node->config, worker_image(w), key->group, &settings);

    enum err e = replica_end_offset(
        r, -1, settings.read_committed ? REPLICA_END_LAST_STABLE : REPLICA_END_HIGH_WATERMARK,
        false, &out->log_end_offset, &out->leader_epoch);

    out->log_start_offset =
        share_log_start(w, &(struct topic_partition){key->topic_id, key->partition},
                        log_start_offset(replica_log(r)));
    replica_unref(r);
    return e == ERR_NONE || e == ERR_OFFSET_NOT_AVAILABLE ? ERR_NONE : ERR_NOT_LEADER_OR_FOLLOWER;
}

enum err share_leader_progress(struct worker *w, const struct share_state_key *key,
                               uint64_t state_epoch, struct arena *arena,
                               struct share_progress *out)
{
    const struct topic_partition place = {key->topic_id, key->partition};
    struct share_leader *l = atomic_load(&w->node->share_leader);
    enum err error = describe_log(w, key, out);

    if (error != ERR_NONE || l == NULL)
        return error;

    struct share_owner *o = share_leader_owner(l, key->group, &place);

    mutex_lock(&o->lock);

    struct share_entry *e = share_leader_find(o, key->group, &place);

    if (e != NULL) {
        mutex_lock(&e->lock);
        if (share_entry_check(e, w) == ERR_NONE && e->is_loaded && e->state_epoch == state_epoch)
            describe(e, arena, out);
        share_entry_unlock(e);
    }
    mutex_unlock(&o->lock);
    return ERR_NONE;
}
