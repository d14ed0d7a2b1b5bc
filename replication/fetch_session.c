#include "replication/fetch_session.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "protocol/base/striped_map.h"
#include "replication/follower_lag.h"
#include "replication/replica_manager.h"
#include "replication/replica_watch.h"

/* A partition counts once more for each so many bytes of its topic's name. Legal names are shorter.
 */
#define NAME_BYTES_PER_PARTITION 250

/* Request epochs with a meaning of their own (KIP-227). */
#define EPOCH_INITIAL 0
#define EPOCH_FINAL   (-1)

/* In place of a high watermark: the partition's last response was an error. */
#define TOLD_ERROR (-2)

/* A context can take this many changed partitions before it must grow. */
#define SPARE_ITEMS 8

/* How many idle partitions one request checks for R18. */
#ifdef NDEBUG
#define VERIFIED_MAX 0
#else
#define VERIFIED_MAX 4
#endif

/* A partition in a session. Counted under the session's lock: contexts outlive its removal, and
 * borrow its name. */
struct cached {
    struct list_node link; /* in the session's active or idle list; unlinked once removed */
    uint64_t rank;         /* a lower one gets its bytes first */
    bool is_idle;
    struct replica_watch watch; /* while it is idle */
    struct hmap_node node;
    int refs;
    struct fetch_partition at; /* as last requested; topic_name is `name` or null */
    bool named;                /* by the request that is being begun */
    /* As last told; -1: not, or an error was. */
    int64_t high_watermark, log_start_offset;
    char name[];
};

/* A session is locked before a replica. Nothing is locked under a stripe of `by_id`.
 * The cache has a reference while `cached_here` is set, and each context has one. */
struct fetch_session {
    struct hmap_node node; /* in the cache's `by_id` */
    struct fetch_slot slot;
    atomic_int refs;
    uint64_t owner;
    bool privileged, by_topic_id;
    /* These two are written under the session's lock, and the cache reads them without it. */
    _Atomic int32_t size;
    struct counter visits;
    struct mutex lock; /* for all that follows */
    bool cached_here;
    int32_t epoch;
    int64_t weight;           /* its partitions, as they count against the limits */
    struct list active, idle; /* of struct cached */
    uint64_t next_rank;
    struct fetch_reader reader; /* of the last incremental request */
    struct watch_set watches;
    const struct fetch_context *listener; /* the context that listens to the watches, or NULL */
    struct hmap partitions;               /* of struct cached */
};

struct fetch_session_cache {
    struct follower_lags *lags;
    struct env *env;
    uint64_t seed;
    struct fetch_slots *slots;
    struct striped_map by_id;
    struct counter evictions;
    _Atomic uint64_t closed_visits; /* of the sessions that have left the cache */
};

enum context_kind { CONTEXT_SESSIONLESS, CONTEXT_FULL, CONTEXT_INCREMENTAL };

struct context_item {
    struct fetch_partition at;
    struct cached *entry; /* incremental: one reference */
    bool named;
    int64_t high_watermark, log_start_offset;
};

struct fetch_context {
    struct fetch_session_cache *cache;
    enum context_kind kind;
    uint64_t owner;
    bool privileged, by_topic_id;
    struct fetch_session *session; /* incremental: one reference */
    int32_t session_epoch;         /* as this request left it */
    int32_t count, capacity;
    int32_t session_size; /* incremental: the session's partitions, as this request left them */
    struct context_item *items; /* first_items, until the context grows */
    struct context_item first_items[];
};

/* ---- one session's partitions ---- */

static uint64_t partition_hash(uint64_t seed, const struct fetch_partition *p, bool by_topic_id)
{
    uint64_t s = seed ^ ((uint64_t)(uint32_t)p->partition * 0x9e3779b97f4a7c15ull);

    if (by_topic_id)
        return hash_bytes(s, p->topic_id.b, sizeof p->topic_id.b);
    return hash_bytes(s, p->topic_name.ptr, (size_t)MAX(p->topic_name.len, 0));
}

static bool same_partition(const struct fetch_partition *a, const struct fetch_partition *b,
                           bool by_topic_id)
{
    if (a->partition != b->partition)
        return false;
    return by_topic_id ? uuid_eq(&a->topic_id, &b->topic_id) : str_eq(a->topic_name, b->topic_name);
}

static struct cached *session_find(const struct fetch_session *s, const struct fetch_partition *p)
{
    uint64_t hash = partition_hash(s->partitions.seed, p, s->by_topic_id);

    for (struct hmap_node *n = hmap_first_with_hash(&s->partitions, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct cached *e = CONTAINER_OF(n, struct cached, node);

        if (same_partition(&e->at, p, s->by_topic_id))
            return e;
    }
    return NULL;
}

static void cached_unref(struct cached *e)
{
    if (--e->refs == 0)
        free(e);
}

/* Takes what is requested; the name stays the entry's own. A follower that names a partition says
 * what it has: an answer that it has dropped as stale told it nothing. */
static void cached_request(struct cached *e, const struct fetch_partition *p, bool from_follower)
{
    struct str name = e->at.topic_name;

    e->at = *p;
    e->at.topic_name = name;
    if (from_follower) {
        e->high_watermark = p->high_watermark;
        e->log_start_offset = p->log_start_offset;
    }
}

static int32_t weight_of(const struct fetch_partition *p, bool by_topic_id)
{
    return 1 + (by_topic_id ? 0 : MAX(p->topic_name.len, 0) / NAME_BYTES_PER_PARTITION);
}

static struct cached *session_add(struct fetch_session *s, const struct fetch_partition *p)
{
    size_t name_size = s->by_topic_id ? 0 : (size_t)MAX(p->topic_name.len, 0);
    struct cached *e = xcalloc(1, sizeof *e + name_size);

    e->refs = 1;
    e->high_watermark = -1;
    e->log_start_offset = -1;
    if (s->by_topic_id) {
        e->at.topic_name = STR_NULL;
    } else {
        if (name_size > 0)
            memcpy(e->name, p->topic_name.ptr, name_size);
        e->at.topic_name = (struct str){e->name, (int32_t)name_size};
    }
    cached_request(e, p, s->privileged);
    s->weight += weight_of(p, s->by_topic_id);
    e->rank = s->next_rank++;
    list_push_back(&s->active, &e->link);
    hmap_insert(&s->partitions, &e->node, partition_hash(s->partitions.seed, p, s->by_topic_id));
    return e;
}

static void activate(struct fetch_session *s, struct cached *e)
{
    if (!e->is_idle)
        return;
    replica_watch_stop(&e->watch);
    e->is_idle = false;
    list_remove(&e->link);
    list_push_back(&s->active, &e->link);
}

static void activate_all(struct fetch_session *s)
{
    list_for_each_safe (n, &s->idle)
        activate(s, list_entry(n, struct cached, link));
}

/* Returns an idle partition that has changed and is now active, or NULL. */
static struct cached *activate_changed(struct fetch_session *s)
{
    struct replica_watch *w = watch_set_take(&s->watches);

    if (w == NULL)
        return NULL;

    struct cached *e = CONTAINER_OF(w, struct cached, watch);

    *w = (struct replica_watch){.set = NULL};
    activate(s, e);
    return e;
}

static struct replica_fetch report_of(const struct fetch_session *s, const struct cached *e)
{
    return (struct replica_fetch){
        .replica = s->reader.replica_id,
        .broker_epoch = s->reader.broker_epoch,
        .leader_epoch = e->at.current_leader_epoch,
        .fetch_offset = e->at.fetch_offset,
        .durable_end_offset = e->at.durable_end_offset,
        .log_start_offset = e->at.log_start_offset,
        .cleaning = e->at.cleaning,
    };
}

/* R18: the partition stays active if the same request would get another response for it. Whether
 * an unconfirmed log is accepted depends on the touched offset, which no watch sees. */
static void maybe_make_idle(struct fetch_session *s, struct cached *e,
                            const struct fetch_outcome *o)
{
    if (o->at_end_of == NULL || o->err != ERR_NONE || o->diverging || o->has_cleaned ||
        o->preferred_read_replica >= 0 || e->at.wants_producers || e->at.cleaning.is_unconfirmed)
        return;

    struct replica_fetch report = report_of(s, e);

    if (!replica_watch_start(&e->watch, &s->watches, o->at_end_of, o->moves,
                             s->privileged ? &report : NULL))
        return;
    e->is_idle = true;
    list_remove(&e->link);
    list_push_back(&s->idle, &e->link);
}

/* Checks R18 for the idle partitions that were checked longest ago. */
static void verify_idle(struct fetch_session *s)
{
    for (int i = 0; i < VERIFIED_MAX && !list_empty(&s->idle); i++) {
        struct cached *e = list_entry(list_pop_front(&s->idle), struct cached, link);
        const struct replica_fetch report = report_of(s, e);
        const struct replica_read q = {
            .log = {.offset = e->at.fetch_offset},
            .leader_epoch = e->at.current_leader_epoch,
            .last_fetched_epoch = e->at.last_fetched_epoch,
            .read_committed = s->reader.read_committed,
            .replica_id = s->reader.replica_id,
            .from_any = s->reader.from_any,
            .cleaning = e->at.cleaning,
        };

        list_push_back(&s->idle, &e->link);
        replica_watch_verify(&e->watch, &q, s->privileged ? &report : NULL,
                             &(struct known_offsets){e->high_watermark, e->log_start_offset});
    }
}

static void session_remove(struct fetch_session *s, struct cached *e)
{
    activate(s, e);
    list_remove(&e->link);
    hmap_remove(&s->partitions, &e->node);
    s->weight -= weight_of(&e->at, s->by_topic_id);
    cached_unref(e);
}

static void session_unref(struct fetch_session *s)
{
    struct list_node *n;

    if (atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) > 1)
        return;
    CHECK(!s->cached_here);
    activate_all(s);
    while ((n = list_first(&s->active)) != NULL)
        session_remove(s, list_entry(n, struct cached, link));
    watch_set_deinit(&s->watches);
    hmap_deinit(&s->partitions);
    mutex_deinit(&s->lock);
    free(s);
}

/* ---- the cache ---- */

/* Drops the cache's reference to a session whose slot has left the order. */
static void cache_remove(struct fetch_session_cache *c, struct fetch_session *s)
{
    striped_map_remove(&c->by_id, &s->node);
    mutex_lock(&s->lock);
    s->cached_here = false;
    fetch_slots_release(c->slots, &s->slot);
    c->closed_visits += counter_get(&s->visits);
    mutex_unlock(&s->lock);
    session_unref(s);
}

static void evict(void *cache, struct fetch_slot *slot)
{
    struct fetch_session_cache *c = cache;

    cache_remove(c, CONTAINER_OF(slot, struct fetch_session, slot));
    (void)atomic_fetch_add_explicit(&c->evictions.value, 1, memory_order_relaxed);
}

struct fetch_session_cache *fetch_session_cache_new(struct env *env, struct fetch_limits limits)
{
    struct fetch_session_cache *c = xcalloc(1, sizeof *c);

    c->env = env;
    c->slots = fetch_slots_new(env, limits, evict, c);
    c->lags = follower_lags_new(env);
    c->seed = env_random_u64(env);
    striped_map_init(&c->by_id, env);
    return c;
}

/* Different ids have different hashes. The ids are random, so no seed is needed. */
static uint64_t id_hash(int32_t id)
{
    return (uint32_t)id * STRIPE_SPREAD;
}

/* Returns a reference, or NULL. The session can leave the cache at any time. */
static struct fetch_session *cache_find(struct fetch_session_cache *c, int32_t id)
{
    struct stripe *stripe = striped_map_stripe(&c->by_id, id_hash(id));
    struct fetch_session *s = NULL;

    mutex_lock(&stripe->lock);

    struct hmap_node *n = hmap_first_with_hash(&stripe->map, id_hash(id));

    if (n != NULL) {
        s = CONTAINER_OF(n, struct fetch_session, node);
        (void)atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
    }
    mutex_unlock(&stripe->lock);
    return s;
}

/* The caller has a reference, and keeps it. */
static void cache_close(struct fetch_session_cache *c, struct fetch_session *s)
{
    if (fetch_slots_remove(c->slots, &s->slot))
        cache_remove(c, s);
}

void fetch_session_cache_free(struct fetch_session_cache *c)
{
    if (c == NULL)
        return;
    for (struct stripe *t = c->by_id.stripes; t < c->by_id.stripes + STRIPE_COUNT; t++) {
        for (struct hmap_node *n = hmap_begin(&t->map), *next; n != NULL; n = next) {
            next = hmap_after(&t->map, n);
            cache_close(c, CONTAINER_OF(n, struct fetch_session, node));
        }
    }
    fetch_slots_free(c->slots);
    follower_lags_free(c->lags);
    striped_map_deinit(&c->by_id);
    free(c);
}

struct follower_lags *fetch_session_cache_lags(struct fetch_session_cache *c)
{
    return c->lags;
}

static double read_sessions(void *ctx)
{
    struct fetch_session_cache *c = ctx;

    return fetch_slots_count(c->slots);
}

struct totals {
    uint64_t partitions, visits;
};

static struct totals add_up(struct fetch_session_cache *c)
{
    struct totals sum = {0};

    for (struct stripe *t = c->by_id.stripes; t < c->by_id.stripes + STRIPE_COUNT; t++) {
        mutex_lock(&t->lock);
        for (struct hmap_node *n = hmap_begin(&t->map); n != NULL; n = hmap_after(&t->map, n)) {
            const struct fetch_session *s = CONTAINER_OF(n, struct fetch_session, node);

            sum.partitions += (uint64_t)atomic_load_explicit(&s->size, memory_order_relaxed);
            sum.visits += counter_get(&s->visits);
        }
        mutex_unlock(&t->lock);
    }
    return sum;
}

static double read_partitions(void *ctx)
{
    return (double)add_up(ctx).partitions;
}

void fetch_session_cache_register_metrics(struct fetch_session_cache *c, struct metrics *m)
{
    metrics_add_callback(m, METRIC_GAUGE,
                         "kafka_server_fetchsessioncache_numincrementalfetchsessions", "",
                         "Incremental fetch sessions", read_sessions, c);
    metrics_add_callback(m, METRIC_GAUGE,
                         "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", "",
                         "Partitions in incremental fetch sessions", read_partitions, c);
    metrics_add(m, METRIC_COUNTER,
                "kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total", "",
                "Incremental fetch sessions that were evicted", &c->evictions);
}

uint64_t fetch_session_cache_visits(struct fetch_session_cache *c)
{
    return add_up(c).visits + c->closed_visits;
}

/* Gives the session an id that no other has, and returns it. */
static int32_t cache_add(struct fetch_session_cache *c, struct fetch_session *s)
{
    int32_t id = 0;

    for (bool is_free = false; !is_free;) {
        id = (int32_t)(env_random_u64(c->env) & INT32_MAX);
        s->slot.id = id;

        struct stripe *stripe = striped_map_stripe(&c->by_id, id_hash(id));

        mutex_lock(&stripe->lock);
        is_free = id != 0 && hmap_first_with_hash(&stripe->map, id_hash(id)) == NULL;
        if (is_free)
            hmap_insert(&stripe->map, &s->node, id_hash(id));
        mutex_unlock(&stripe->lock);
    }
    fetch_slots_add(c->slots, &s->slot);
    return id;
}

static int32_t next_epoch(int32_t epoch)
{
    return epoch == INT32_MAX ? 1 : epoch + 1;
}

/* ---- contexts ---- */

static struct fetch_context *context_new(struct fetch_session_cache *c, enum context_kind kind,
                                         const struct fetch_request_view *q, size_t capacity)
{
    struct fetch_context *x = xmalloc(sizeof *x + capacity * sizeof *x->items);

    *x = (struct fetch_context){
        .cache = c,
        .kind = kind,
        .owner = q->owner,
        .privileged = q->from_follower,
        .by_topic_id = q->by_topic_id,
        .capacity = (int32_t)capacity,
        .items = x->first_items,
    };
    return x;
}

/* For finding repetitions in one request. */
struct seen {
    struct hmap_node node;
    int32_t item;
};

static int32_t find_seen(const struct hmap *m, const struct fetch_context *x,
                         const struct fetch_partition *p, uint64_t hash)
{
    for (struct hmap_node *n = hmap_first_with_hash(m, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        int32_t i = CONTAINER_OF(n, struct seen, node)->item;

        if (same_partition(&x->items[i].at, p, x->by_topic_id))
            return i;
    }
    return -1;
}

/* A context of just what the request names. */
static struct fetch_context *context_of_request(struct fetch_session_cache *c,
                                                enum context_kind kind,
                                                const struct fetch_request_view *q)
{
    size_t count = (size_t)q->partition_count;
    struct fetch_context *x = context_new(c, kind, q, count);
    struct seen *seen = count > 1 ? xcalloc(count, sizeof *seen) : NULL;
    struct hmap by_key;

    hmap_init(&by_key, c->seed);
    for (size_t i = 0; i < count; i++) {
        const struct fetch_partition *p = &q->partitions[i];

        if (seen != NULL) {
            uint64_t hash = partition_hash(c->seed, p, q->by_topic_id);
            int32_t before = find_seen(&by_key, x, p, hash);

            if (before >= 0) {
                x->items[before].at = *p;
                continue;
            }
            seen[i].item = x->count;
            hmap_insert(&by_key, &seen[i].node, hash);
        }
        x->items[x->count++] = (struct context_item){.at = *p};
    }
    hmap_deinit(&by_key);
    free(seen);
    return x;
}

static void context_add(struct fetch_context *x, struct cached *e)
{
    CHECK(x->count < x->capacity);
    e->refs++;
    x->items[x->count++] = (struct context_item){
        .at = e->at,
        .entry = e,
        .named = e->named,
        .high_watermark = e->high_watermark,
        .log_start_offset = e->log_start_offset,
    };
    e->named = false;
}

struct ranked {
    uint64_t rank;
    struct cached *entry;
};

static int by_rank(const void *a, const void *b)
{
    const struct ranked *x = a, *y = b;

    return (x->rank > y->rank) - (x->rank < y->rank);
}

/* Puts the active partitions in the order of their ranks, and returns how many there are. */
static size_t sort_active(struct fetch_session *s)
{
    size_t count = 0;
    uint64_t last = 0;
    bool sorted = true;

    list_for_each (n, &s->active) {
        uint64_t rank = list_entry(n, struct cached, link)->rank;

        sorted = sorted && rank >= last;
        last = rank;
        count++;
    }
    if (sorted)
        return count;

    struct ranked *all = xmalloc(count * sizeof *all);

    for (size_t i = 0; i < count; i++) {
        struct cached *e = list_entry(list_pop_front(&s->active), struct cached, link);

        all[i] = (struct ranked){e->rank, e};
    }
    qsort(all, count, sizeof *all, by_rank);
    for (size_t i = 0; i < count; i++)
        list_push_back(&s->active, &all[i].entry->link);
    free(all);
    return count;
}

/* Takes over a reference of the session. */
static struct fetch_context *context_of_session(struct fetch_session_cache *c,
                                                const struct fetch_request_view *q,
                                                struct fetch_session *s) REQUIRES(s->lock)
{
    while (activate_changed(s) != NULL)
        continue;
    verify_idle(s);

    size_t capacity = MIN(sort_active(s) + SPARE_ITEMS, s->partitions.count);
    struct fetch_context *x = context_new(c, CONTEXT_INCREMENTAL, q, capacity);

    x->session = s;
    x->session_epoch = s->epoch;
    x->session_size = (int32_t)s->partitions.count;
    list_for_each (n, &s->active)
        context_add(x, list_entry(n, struct cached, link));
    return x;
}

/* Applies what the request adds, changes and forgets. */
static void session_update(struct fetch_session *s, const struct fetch_request_view *q)
    REQUIRES(s->lock)
{
    for (int32_t i = 0; i < q->partition_count; i++) {
        struct cached *e = session_find(s, &q->partitions[i]);

        if (e != NULL) {
            activate(s, e);
            cached_request(e, &q->partitions[i], s->privileged);
            e->named = true;
            continue;
        }
        session_add(s, &q->partitions[i])->named = true;
    }
    for (int32_t i = 0; i < q->forgotten_count; i++) {
        struct cached *e = session_find(s, &q->forgotten[i]);

        if (e != NULL)
            session_remove(s, e);
    }
    atomic_store_explicit(&s->size, (int32_t)s->partitions.count, memory_order_relaxed);
}

static bool reader_eq(const struct fetch_reader *a, const struct fetch_reader *b)
{
    return a->replica_id == b->replica_id && a->broker_epoch == b->broker_epoch &&
           a->read_committed == b->read_committed && a->from_any == b->from_any &&
           a->rights_and_rack == b->rights_and_rack;
}

/* The request counts for the partitions that stay idle, and for no others (R19). */
static void begin_request(struct fetch_session *s, const struct fetch_request_view *q,
                          uint64_t now_ns) REQUIRES(s->lock)
{
    if (!reader_eq(&s->reader, &q->reader))
        activate_all(s);
    s->reader = q->reader;
    s->epoch = next_epoch(s->epoch);
    atomic_store(&s->watches.fetched_ns, now_ns);
}

static enum err check_request(const struct fetch_session *s, const struct fetch_request_view *q)
    REQUIRES(s->lock)
{
    if (!s->cached_here || s->owner != q->owner)
        return ERR_FETCH_SESSION_ID_NOT_FOUND;
    if (s->epoch != q->session_epoch)
        return ERR_INVALID_FETCH_SESSION_EPOCH;
    if (s->by_topic_id != q->by_topic_id)
        return ERR_FETCH_SESSION_TOPIC_ID_ERROR;
    if (s->privileged != q->from_follower) /* somebody else's */
        return ERR_FETCH_SESSION_ID_NOT_FOUND;
    return ERR_NONE;
}

/* If the cache cannot hold the session any more, the client comes back with a full request. */
static enum err begin_incremental(struct fetch_session_cache *c, const struct fetch_request_view *q,
                                  uint64_t now_ns, struct fetch_context **out)
{
    struct fetch_session *s = cache_find(c, q->session_id);

    if (s == NULL)
        return ERR_FETCH_SESSION_ID_NOT_FOUND;
    mutex_lock(&s->lock);

    enum err e = check_request(s, q);

    if (e != ERR_NONE) {
        mutex_unlock(&s->lock);
        session_unref(s);
        return e;
    }

    session_update(s, q);
    begin_request(s, q, now_ns);

    bool fits = s->weight <= FETCH_SESSION_PARTITIONS_MAX, has_grown = s->weight > s->slot.share;
    bool must_settle = fits && fetch_slots_use(c->slots, &s->slot, (int32_t)s->weight, now_ns);
    struct fetch_context *x = context_of_session(c, q, s);

    mutex_unlock(&s->lock);
    if (!fits || (must_settle && !fetch_slots_settle(c->slots, &s->slot, has_grown, now_ns))) {
        cache_close(c, s);
        fetch_session_end(x);
        return ERR_FETCH_SESSION_ID_NOT_FOUND;
    }
    if (x->session_size == 0) {
        cache_close(c, s);
        fetch_session_end(x);
        x = context_of_request(c, CONTEXT_SESSIONLESS, q);
    }
    *out = x;
    return ERR_NONE;
}

enum err fetch_session_begin(struct fetch_session_cache *c, const struct fetch_request_view *q,
                             uint64_t now_ns, struct fetch_context **out)
{
    *out = NULL;
    if (q->partition_count > FETCH_SESSION_PARTITIONS_MAX)
        return ERR_TOO_LARGE;
    if (q->session_epoch != EPOCH_INITIAL && q->session_epoch != EPOCH_FINAL)
        return begin_incremental(c, q, now_ns, out);

    struct fetch_session *s = q->session_id != 0 ? cache_find(c, q->session_id) : NULL;

    if (s != NULL) {
        if (s->owner == q->owner)
            cache_close(c, s); /* a full request closes the session that it names */
        session_unref(s);
    }
    *out = context_of_request(
        c, q->session_epoch == EPOCH_INITIAL ? CONTEXT_FULL : CONTEXT_SESSIONLESS, q);
    return ERR_NONE;
}

static void free_items(struct fetch_context *x)
{
    if (x->items != x->first_items)
        free(x->items);
}

void fetch_session_end(struct fetch_context *x)
{
    if (x == NULL)
        return;
    if (x->session != NULL) {
        mutex_lock(&x->session->lock);
        CHECK(x->session->listener != x);
        for (int32_t i = 0; i < x->count; i++)
            cached_unref(x->items[i].entry);
        mutex_unlock(&x->session->lock);
        session_unref(x->session);
    }
    free_items(x);
    free(x);
}

int32_t fetch_context_count(const struct fetch_context *x)
{
    return x->count;
}

const struct fetch_partition *fetch_context_at(const struct fetch_context *x, int32_t i)
{
    CHECK(i >= 0 && i < x->count);
    return &x->items[i].at;
}

int32_t fetch_context_idle_count(const struct fetch_context *x)
{
    return x->kind == CONTEXT_INCREMENTAL ? x->session_size - x->count : 0;
}

/* A request that a newer one has overtaken leaves the session alone. */
static bool is_current(const struct fetch_context *x) REQUIRES(x->session->lock)
{
    return x->session->epoch == x->session_epoch;
}

bool fetch_context_take_changed(struct fetch_context *x)
{
    if (fetch_context_idle_count(x) == 0 || watch_set_fired_count(&x->session->watches) == 0)
        return true;

    struct fetch_session *s = x->session;
    struct cached *e;
    bool all = true;

    mutex_lock(&x->session->lock);
    if (is_current(x)) {
        while (x->count < x->capacity && (e = activate_changed(s)) != NULL)
            context_add(x, e);
        all = x->count < x->capacity || watch_set_fired_count(&s->watches) == 0;
    }
    mutex_unlock(&x->session->lock);
    return all;
}

int32_t fetch_context_capacity(const struct fetch_context *x)
{
    return x->capacity;
}

/* The capacity at least doubles, so a request grows only a few times. */
void fetch_context_grow(struct fetch_context *x)
{
    int32_t needed = x->count + watch_set_fired_count(&x->session->watches) + SPARE_ITEMS;

    x->capacity = MIN(MAX(needed, 2 * x->capacity), x->session_size);

    struct context_item *items = xmalloc((size_t)x->capacity * sizeof *items);

    memcpy(items, x->items, (size_t)x->count * sizeof *items);
    free_items(x);
    x->items = items;
}

void fetch_context_listen(struct fetch_context *x, void (*on_changed)(void *ctx), void *ctx)
{
    struct fetch_session *s = x->session;

    if (s == NULL)
        return;
    mutex_lock(&x->session->lock);
    if (on_changed != NULL ? is_current(x) : s->listener == x) {
        s->listener = on_changed != NULL ? x : NULL;
        watch_set_listen(&s->watches, on_changed, ctx);
    }
    mutex_unlock(&x->session->lock);
}

bool fetch_context_is_named(const struct fetch_context *x, int32_t i)
{
    CHECK(i >= 0 && i < x->count);
    return x->items[i].named;
}

int64_t fetch_context_told_high_watermark(const struct fetch_context *x, int32_t i)
{
    CHECK(i >= 0 && i < x->count);

    const struct context_item *item = &x->items[i];

    if (x->kind != CONTEXT_INCREMENTAL)
        return item->at.high_watermark;
    return item->high_watermark == TOLD_ERROR ? 0 : item->high_watermark;
}

bool fetch_context_includes(const struct fetch_context *x, int32_t i, const struct fetch_outcome *o)
{
    CHECK(i >= 0 && i < x->count);

    const struct context_item *item = &x->items[i];

    if (x->kind != CONTEXT_INCREMENTAL)
        return true;
    return o->records_bytes > 0 || o->err != ERR_NONE || o->diverging || o->tells_producers ||
           o->has_cleaned || o->preferred_read_replica >= 0 ||
           o->high_watermark != item->high_watermark ||
           o->log_start_offset != item->log_start_offset;
}

/* After an error the high watermark counts as not told, so that the partition is told again once
 * the error is over. */
static void cached_told(struct cached *e, const struct fetch_outcome *o)
{
    e->high_watermark = o->err != ERR_NONE ? TOLD_ERROR : o->high_watermark;
    e->log_start_offset = o->log_start_offset;
}

static enum err commit_incremental(struct fetch_context *x, const struct fetch_outcome *outcomes)
{
    struct fetch_session *s = x->session;

    mutex_lock(&s->lock);
    if (s->epoch != x->session_epoch) {
        mutex_unlock(&s->lock);
        return ERR_INVALID_FETCH_SESSION_EPOCH;
    }
    counter_add(&s->visits, (uint64_t)x->count);
    for (int32_t i = 0; i < x->count; i++) {
        struct cached *e = x->items[i].entry;

        CHECK(list_linked(&e->link) && !e->is_idle); /* only a newer request could change that */
        if (fetch_context_includes(x, i, &outcomes[i]))
            cached_told(e, &outcomes[i]);
        if (outcomes[i].records_bytes > 0) {
            e->rank = s->next_rank++;
            list_remove(&e->link);
            list_push_back(&s->active, &e->link);
        } else {
            maybe_make_idle(s, e, &outcomes[i]);
        }
    }
    mutex_unlock(&s->lock);
    return ERR_NONE;
}

/* Not in the cache yet. All its partitions are active. */
static struct fetch_session *session_new(const struct fetch_context *x,
                                         const struct fetch_outcome *outcomes, uint64_t now_ns)
{
    struct fetch_session *s = xcalloc(1, sizeof *s);

    s->refs = 1;
    s->epoch = next_epoch(EPOCH_INITIAL);
    s->owner = x->owner;
    s->privileged = x->privileged;
    s->by_topic_id = x->by_topic_id;
    s->cached_here = true;
    s->size = x->count;
    mutex_init(&s->lock, x->cache->env);
    list_init(&s->active);
    list_init(&s->idle);
    watch_set_init(&s->watches, x->cache->env);
    hmap_init(&s->partitions, x->cache->seed);
    for (int32_t i = 0; i < x->count; i++)
        cached_told(session_add(s, &x->items[i].at), &outcomes[i]);
    fetch_slot_init(&s->slot, s->privileged, (int32_t)s->weight, now_ns);
    return s;
}

enum err fetch_session_commit(struct fetch_context *x, const struct fetch_outcome *outcomes,
                              uint64_t now_ns, int32_t *session_id)
{
    struct fetch_session_cache *c = x->cache;

    *session_id = 0;
    if (x->kind == CONTEXT_INCREMENTAL) {
        *session_id = x->session->slot.id;
        return commit_incremental(x, outcomes);
    }
    if (x->kind == CONTEXT_SESSIONLESS || x->count == 0)
        return ERR_NONE;

    int64_t weight = 0;

    for (int32_t i = 0; i < x->count; i++)
        weight += weight_of(&x->items[i].at, x->by_topic_id);
    /* A Java consumer without a session asks again in each Fetch, so a refusal builds nothing. */
    if (weight <= FETCH_SESSION_PARTITIONS_MAX &&
        fetch_slots_reserve(c->slots, x->privileged, (int32_t)weight, now_ns))
        *session_id = cache_add(c, session_new(x, outcomes, now_ns));
    return ERR_NONE;
}
