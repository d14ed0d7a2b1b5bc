#include "replication/fetch_session.h"

#include <stdlib.h>
#include <string.h>

#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "protocol/base/list.h"
#include "replication/replica_manager.h"
#include "replication/replica_watch.h"

/* Kafka's min.incremental.fetch.session.eviction.ms. */
#define EVICTION_NS (120ull * 1000000000u)

/* Request epochs with a meaning of their own (KIP-227). */
#define EPOCH_INITIAL 0
#define EPOCH_FINAL   (-1)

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

/* Thousands of partitions may be copied for one request: that is under a lock of the session's own,
 * taken after the cache's and before any replica's, where others do not wait. */
struct fetch_session {
    struct hmap_node node;      /* in the cache by id, while `cached_here` */
    struct list_node last_used; /* in the cache, the longest unused first */
    int refs;                   /* the cache's and each context's, under the cache's lock */
    bool cached_here;
    int32_t id, epoch; /* the epoch is changed under both locks */
    uint64_t owner;
    bool privileged, by_topic_id;
    /* Kafka decides both when a session is used, not when room is wanted. */
    bool evictable_by_all, evictable_by_privileged;
    uint64_t created_ns, used_ns;
    struct mutex lock;
    struct list active, idle; /* of struct cached */
    uint64_t next_rank;
    struct fetch_reader reader; /* of the last incremental request */
    struct watch_set watches;
    const struct fetch_context *listener; /* the context that listens to the watches, or NULL */
    struct hmap partitions;               /* of struct cached; changed under both locks */
};

struct fetch_session_cache {
    struct env *env;
    int32_t slots;
    struct mutex lock;
    struct hmap sessions GUARDED_BY(lock);
    struct list last_used GUARDED_BY(lock);
    int64_t partition_count GUARDED_BY(lock); /* in all sessions */
    _Atomic int64_t shown_sessions, shown_partitions;
    struct counter evictions GUARDED_BY(lock);
    struct counter visits GUARDED_BY(lock);
    uint64_t seed;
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
    struct context_item *items;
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
    cached_unref(e);
}

static void session_unref(struct fetch_session *s)
{
    struct list_node *n;

    if (--s->refs > 0)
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

struct fetch_session_cache *fetch_session_cache_new(struct env *env, int32_t slots)
{
    struct fetch_session_cache *c = xcalloc(1, sizeof *c);

    c->env = env;
    c->slots = slots;
    c->seed = env_random_u64(env);
    mutex_init(&c->lock, env);
    hmap_init(&c->sessions, c->seed);
    list_init(&c->last_used);
    return c;
}

static struct fetch_session *cache_find(struct fetch_session_cache *c, int32_t id) REQUIRES(c->lock)
{
    uint64_t hash = hmap_hash(&c->sessions, &id, sizeof id);

    for (struct hmap_node *n = hmap_first_with_hash(&c->sessions, hash); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct fetch_session *s = CONTAINER_OF(n, struct fetch_session, node);

        if (s->id == id)
            return s;
    }
    return NULL;
}

static void show(struct fetch_session_cache *c) REQUIRES(c->lock)
{
    atomic_store_explicit(&c->shown_sessions, (int64_t)c->sessions.count, memory_order_relaxed);
    atomic_store_explicit(&c->shown_partitions, c->partition_count, memory_order_relaxed);
}

static void cache_remove(struct fetch_session_cache *c, struct fetch_session *s) REQUIRES(c->lock)
{
    hmap_remove(&c->sessions, &s->node);
    list_remove(&s->last_used);
    s->cached_here = false;
    c->partition_count -= (int64_t)s->partitions.count;
    session_unref(s);
}

void fetch_session_cache_free(struct fetch_session_cache *c)
{
    struct list_node *n;

    if (c == NULL)
        return;
    mutex_lock(&c->lock);
    while ((n = list_first(&c->last_used)) != NULL)
        cache_remove(c, list_entry(n, struct fetch_session, last_used));
    mutex_unlock(&c->lock);
    hmap_deinit(&c->sessions);
    mutex_deinit(&c->lock);
    free(c);
}

static double read_sessions(void *ctx)
{
    struct fetch_session_cache *c = ctx;

    return (double)atomic_load_explicit(&c->shown_sessions, memory_order_relaxed);
}

static double read_partitions(void *ctx)
{
    struct fetch_session_cache *c = ctx;

    return (double)atomic_load_explicit(&c->shown_partitions, memory_order_relaxed);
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

uint64_t fetch_session_cache_visits(const struct fetch_session_cache *c)
{
    return counter_get(&c->visits);
}

static void cache_touch(struct fetch_session_cache *c, struct fetch_session *s, uint64_t now_ns)
    REQUIRES(c->lock)
{
    bool old = elapsed_ns(now_ns, s->created_ns) > EVICTION_NS;

    if (list_linked(&s->last_used))
        list_remove(&s->last_used);
    list_push_back(&c->last_used, &s->last_used);
    s->used_ns = now_ns;
    s->evictable_by_all = old;
    s->evictable_by_privileged = old || !s->privileged;
}

/* Less valuable: not a follower's before a follower's, fewer partitions before more, older id. */
static bool less_valuable(const struct fetch_session *a, const struct fetch_session *b)
{
    if (a->privileged != b->privileged)
        return !a->privileged;
    if (a->partitions.count != b->partitions.count)
        return a->partitions.count < b->partitions.count;
    return a->id < b->id;
}

static struct fetch_session *least_valuable(struct fetch_session_cache *c, bool for_privileged)
    REQUIRES(c->lock)
{
    struct fetch_session *least = NULL;

    list_for_each (n, &c->last_used) {
        struct fetch_session *s = list_entry(n, struct fetch_session, last_used);

        if ((for_privileged ? s->evictable_by_privileged : s->evictable_by_all) &&
            (least == NULL || less_valuable(s, least)))
            least = s;
    }
    return least;
}

/* Kafka's rule: first one that was not used for two minutes, then the least valuable of those
 * that may be evicted, if a session of `size` partitions is worth more. */
static bool evict_one(struct fetch_session_cache *c, bool privileged, size_t size, uint64_t now_ns)
    REQUIRES(c->lock)
{
    struct list_node *oldest = list_first(&c->last_used);

    if (oldest == NULL)
        return false;

    struct fetch_session *s = list_entry(oldest, struct fetch_session, last_used);

    if (elapsed_ns(now_ns, s->used_ns) <= EVICTION_NS) {
        s = least_valuable(c, privileged);
        if (s == NULL || (s->privileged && !privileged) ||
            (s->privileged == privileged && s->partitions.count >= size))
            return false;
    }
    cache_remove(c, s);
    counter_add(&c->evictions, 1);
    return true;
}

/* For a new session of `size` partitions. */
static bool make_room(struct fetch_session_cache *c, bool privileged, int32_t size, uint64_t now_ns)
    REQUIRES(c->lock)
{
    while ((int64_t)c->sessions.count >= c->slots ||
           c->partition_count + size > FETCH_SESSION_PARTITIONS_MAX) {
        if (!evict_one(c, privileged, (size_t)size, now_ns))
            return false;
    }
    return true;
}

static int32_t new_session_id(struct fetch_session_cache *c) REQUIRES(c->lock)
{
    int32_t id;

    do
        id = (int32_t)(env_random_u64(c->env) & INT32_MAX);
    while (id == 0 || cache_find(c, id) != NULL);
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
    struct fetch_context *x = xcalloc(1, sizeof *x);

    x->items = xcalloc(MAX(capacity, (size_t)1), sizeof *x->items);
    x->capacity = (int32_t)capacity;
    x->cache = c;
    x->kind = kind;
    x->owner = q->owner;
    x->privileged = q->from_follower;
    x->by_topic_id = q->by_topic_id;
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
        x->items[x->count++].at = *p;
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

/* Takes over a reference of the session, which the request left in `epoch`. */
static struct fetch_context *context_of_session(struct fetch_session_cache *c,
                                                const struct fetch_request_view *q,
                                                struct fetch_session *s, int32_t epoch)
{
    mutex_lock(&s->lock);
    while (activate_changed(s) != NULL)
        continue;
    verify_idle(s);

    size_t capacity = MIN(sort_active(s) + SPARE_ITEMS, s->partitions.count);
    struct fetch_context *x = context_new(c, CONTEXT_INCREMENTAL, q, capacity);

    x->session = s;
    x->session_epoch = epoch;
    x->session_size = (int32_t)s->partitions.count;
    list_for_each (n, &s->active)
        context_add(x, list_entry(n, struct cached, link));
    mutex_unlock(&s->lock);
    return x;
}

/* What the request adds, changes and forgets; ERR_FETCH_SESSION_ID_NOT_FOUND when the cache
 * cannot hold it: the session is to be closed, and the client comes back with a full request. It
 * has been touched, and is not worth more than itself: so others are evicted for it. */
static enum err session_update(struct fetch_session_cache *c, struct fetch_session *s,
                               const struct fetch_request_view *q, uint64_t now_ns)
    REQUIRES(c->lock, s->lock)
{
    for (int32_t i = 0; i < q->partition_count; i++) {
        struct cached *e = session_find(s, &q->partitions[i]);

        if (e != NULL) {
            activate(s, e);
            cached_request(e, &q->partitions[i], s->privileged);
            e->named = true;
            continue;
        }
        if (c->partition_count >= FETCH_SESSION_PARTITIONS_MAX &&
            !evict_one(c, s->privileged, s->partitions.count, now_ns))
            return ERR_FETCH_SESSION_ID_NOT_FOUND;
        session_add(s, &q->partitions[i])->named = true;
        c->partition_count++;
    }
    for (int32_t i = 0; i < q->forgotten_count; i++) {
        struct cached *e = session_find(s, &q->forgotten[i]);

        if (e == NULL)
            continue;
        session_remove(s, e);
        c->partition_count--;
    }
    return ERR_NONE;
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
    atomic_store(&s->watches.fetched_ns, now_ns);
}

/* *out: the session, with a reference for the request; NULL after an error, or when it has nothing
 * left and is closed. */
static enum err begin_incremental(struct fetch_session_cache *c, const struct fetch_request_view *q,
                                  uint64_t now_ns, struct fetch_session **out, int32_t *epoch)
    REQUIRES(c->lock)
{
    struct fetch_session *s = cache_find(c, q->session_id);

    if (s == NULL || s->owner != q->owner)
        return ERR_FETCH_SESSION_ID_NOT_FOUND;
    if (s->epoch != q->session_epoch)
        return ERR_INVALID_FETCH_SESSION_EPOCH;
    if (s->by_topic_id != q->by_topic_id)
        return ERR_FETCH_SESSION_TOPIC_ID_ERROR;
    if (s->privileged != q->from_follower) /* somebody else's */
        return ERR_FETCH_SESSION_ID_NOT_FOUND;

    cache_touch(c, s, now_ns);
    mutex_lock(&s->lock);

    enum err e = session_update(c, s, q, now_ns);

    s->epoch = next_epoch(s->epoch); /* also after an error: it overtakes an earlier request */
    if (e == ERR_NONE)
        begin_request(s, q, now_ns);
    mutex_unlock(&s->lock);
    if (e != ERR_NONE || s->partitions.count == 0) {
        cache_remove(c, s);
        return e;
    }
    *epoch = s->epoch;
    s->refs++;
    *out = s;
    return ERR_NONE;
}

enum err fetch_session_begin(struct fetch_session_cache *c, const struct fetch_request_view *q,
                             uint64_t now_ns, struct fetch_context **out)
{
    bool full = q->session_epoch == EPOCH_INITIAL || q->session_epoch == EPOCH_FINAL;
    struct fetch_session *s = NULL;
    int32_t epoch = 0;
    enum err e = ERR_NONE;

    *out = NULL;
    if (q->partition_count > FETCH_SESSION_PARTITIONS_MAX)
        return ERR_TOO_LARGE;
    if (!full || q->session_id != 0) { /* else no session is touched: no lock */
        mutex_lock(&c->lock);
        if (!full)
            e = begin_incremental(c, q, now_ns, &s, &epoch);
        else if ((s = cache_find(c, q->session_id)) != NULL) {
            if (s->owner == q->owner)
                cache_remove(c, s); /* a full request closes the session that it names */
            s = NULL;
        }
        show(c);
        mutex_unlock(&c->lock);
    }
    if (e != ERR_NONE)
        return e;
    *out = s != NULL
               ? context_of_session(c, q, s, epoch)
               : context_of_request(
                     c, q->session_epoch == EPOCH_INITIAL ? CONTEXT_FULL : CONTEXT_SESSIONLESS, q);
    return ERR_NONE;
}

void fetch_session_end(struct fetch_context *x)
{
    if (x == NULL)
        return;
    if (x->session != NULL) {
        struct fetch_session_cache *c = x->cache;

        mutex_lock(&x->session->lock);
        CHECK(x->session->listener != x);
        for (int32_t i = 0; i < x->count; i++)
            cached_unref(x->items[i].entry);
        mutex_unlock(&x->session->lock);
        mutex_lock(&c->lock);
        session_unref(x->session);
        mutex_unlock(&c->lock);
    }
    free(x->items);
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
    if (fetch_context_idle_count(x) == 0)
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
    x->items = xrealloc(x->items, (size_t)x->capacity * sizeof *x->items);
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

    return x->kind == CONTEXT_INCREMENTAL ? item->high_watermark : item->at.high_watermark;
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
    e->high_watermark = o->err != ERR_NONE ? -1 : o->high_watermark;
    e->log_start_offset = o->log_start_offset;
}

static enum err commit_incremental(struct fetch_session_cache *c, struct fetch_context *x,
                                   const struct fetch_outcome *outcomes)
{
    struct fetch_session *s = x->session;

    mutex_lock(&c->lock);
    if (s->epoch != x->session_epoch) {
        mutex_unlock(&c->lock);
        return ERR_INVALID_FETCH_SESSION_EPOCH;
    }
    counter_add(&c->visits, (uint64_t)x->count);
    mutex_lock(&s->lock); /* before the next request of the session can begin */
    mutex_unlock(&c->lock);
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
    s->created_ns = now_ns;
    mutex_init(&s->lock, x->cache->env);
    list_init(&s->active);
    list_init(&s->idle);
    watch_set_init(&s->watches, x->cache->env);
    hmap_init(&s->partitions, x->cache->seed);
    for (int32_t i = 0; i < x->count; i++)
        cached_told(session_add(s, &x->items[i].at), &outcomes[i]);
    return s;
}

/* Returns its id, or 0 where there is no room for it. */
static int32_t cache_add(struct fetch_session_cache *c, struct fetch_session *s, uint64_t now_ns)
    REQUIRES(c->lock)
{
    int32_t count = (int32_t)s->partitions.count;

    if (!make_room(c, s->privileged, count, now_ns)) {
        session_unref(s);
        return 0;
    }
    s->cached_here = true;
    s->id = new_session_id(c);
    c->partition_count += count;
    hmap_insert(&c->sessions, &s->node, hmap_hash(&c->sessions, &s->id, sizeof s->id));
    cache_touch(c, s, now_ns);
    return s->id;
}

enum err fetch_session_commit(struct fetch_context *x, const struct fetch_outcome *outcomes,
                              uint64_t now_ns, int32_t *session_id)
{
    struct fetch_session_cache *c = x->cache;

    *session_id = 0;
    if (x->kind == CONTEXT_INCREMENTAL) {
        *session_id = x->session->id;
        return commit_incremental(c, x, outcomes);
    }
    if (x->kind == CONTEXT_SESSIONLESS || x->count == 0)
        return ERR_NONE;

    struct fetch_session *s = session_new(x, outcomes, now_ns);

    mutex_lock(&c->lock);
    *session_id = cache_add(c, s, now_ns);
    show(c);
    mutex_unlock(&c->lock);
    return ERR_NONE;
}
