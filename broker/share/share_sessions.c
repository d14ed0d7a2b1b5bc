#include "broker/share/share_sessions.h"

#include <stdlib.h>
#include <string.h>

#include "broker/config/config_share.h"
#include "broker/context/node_context.h"
#include "broker/network/conn_attachment.h"
#include "broker/network/request.h"
#include "broker/network/worker.h"
#include "protocol/base/hmap.h"

struct share_sessions {
    struct mutex lock;
    struct hmap by_member GUARDED_BY(lock); /* all zeros until the first session */
    int64_t count_max;
    _Atomic int64_t count, partition_count, lost_count;
};

/* What one connection knows about share sessions. */
struct binding {
    struct conn_attachment attachment;
    struct share_sessions *table;
    struct list opened;         /* the sessions that end with it; under the table's lock */
    struct share_session *last; /* a reference, or NULL (SN4) */
};

struct share_session {
    struct hmap_node node;
    struct list_node opened_node;
    struct share_sessions *table;
    struct str group, member;
    atomic_int references;       /* the table has one until the session ends */
    _Atomic uint64_t generation; /* grows under the lock at each opening, and at the end */
    _Atomic int32_t rotation;
    _Atomic uint64_t served_ns;
    struct mutex lock;
    /* The rest is under that lock. */
    struct binding *owner;       /* NULL until it is first opened */
    struct share_roster *roster; /* NULL once it has ended */
    struct share_pace pace;
    int32_t epoch;
    int32_t lock_duration_ms;
    uint64_t configs_index; /* of the image that gave the lock duration */
    char text[];
};

/* ---- one session ---- */

static struct share_session *session_new(struct node *n, const struct share_session_request *q)
{
    struct share_session *s = xcalloc(1, sizeof *s + (size_t)q->group.len + (size_t)q->member.len);

    memcpy(s->text, q->group.ptr, (size_t)q->group.len);
    memcpy(s->text + q->group.len, q->member.ptr, (size_t)q->member.len);
    s->group = (struct str){s->text, q->group.len};
    s->member = (struct str){s->text + q->group.len, q->member.len};
    s->table = n->share_sessions;
    s->roster = share_roster_new();
    s->configs_index = UINT64_MAX;
    atomic_init(&s->references, 1);
    mutex_init(&s->lock, n->env);
    return s;
}

static struct share_session *session_ref(struct share_session *s)
{
    if (s != NULL)
        atomic_fetch_add(&s->references, 1);
    return s;
}

static void session_unref(struct share_session *s)
{
    if (s == NULL || atomic_fetch_sub(&s->references, 1) > 1)
        return;
    CHECK(s->roster == NULL);
    mutex_deinit(&s->lock);
    free(s);
}

static bool is_named(const struct share_session *s, const struct share_session_request *q)
{
    return str_eq(s->member, q->member) && str_eq(s->group, q->group);
}

static void set_owner(struct share_session *s, struct binding *owner) REQUIRES(s->lock)
{
    atomic_fetch_add(&s->generation, 1);
    mutex_lock(&s->table->lock);
    if (s->owner != NULL)
        list_remove(&s->opened_node);
    if (owner != NULL)
        list_push_back(&owner->opened, &s->opened_node);
    s->owner = owner;
    mutex_unlock(&s->table->lock);
}

/* The caller has a reference of its own. */
static void end_session(struct share_session *s) REQUIRES(s->lock)
{
    struct share_sessions *t = s->table;

    set_owner(s, NULL);
    share_roster_release(s->roster); /* while the table still has the session (SN3) */
    t->partition_count -= s->roster->count;
    share_roster_unref(s->roster);
    s->roster = NULL;
    mutex_lock(&t->lock);
    hmap_remove(&t->by_member, &s->node);
    t->count--;
    mutex_unlock(&t->lock);
    atomic_fetch_sub(&s->references, 1);
}

static enum err change_roster(struct share_session *s, const struct share_session_request *q)
    REQUIRES(s->lock)
{
    const struct share_roster_change change = {.added = q->added,
                                               .forgotten = q->forgotten,
                                               .forgets_others = q->epoch == SHARE_SESSION_OPEN};
    struct share_roster *next = share_roster_change(s->roster, &change);
    int32_t growth = next->count - s->roster->count;
    int64_t total = growth != 0 ? atomic_fetch_add(&s->table->partition_count, growth) + growth : 0;

    if (growth > 0 &&
        (next->count > SHARE_SESSION_PARTITIONS_MAX || total > SHARE_SESSIONS_PARTITIONS_MAX)) {
        s->table->partition_count -= growth;
        share_roster_unref(next);
        return ERR_TOO_LARGE;
    }
    share_roster_unref(s->roster);
    s->roster = next;
    return ERR_NONE;
}

/* Returns ERR_AGAIN if the session has ended, because the table may have a newer one. */
static enum err advance(struct share_session *s, struct binding *b,
                        const struct share_session_request *q) REQUIRES(s->lock)
{
    if (s->roster == NULL)
        return ERR_AGAIN;
    if (q->epoch == SHARE_SESSION_CLOSE)
        return ERR_NONE;
    if (q->epoch != SHARE_SESSION_OPEN && q->epoch != s->epoch)
        return ERR_INVALID_SHARE_SESSION_EPOCH;

    enum err e = change_roster(s, q);

    if (e != ERR_NONE) {
        if (s->owner == NULL)
            end_session(s);
        return e;
    }
    if (q->epoch == SHARE_SESSION_OPEN)
        set_owner(s, b);
    s->epoch = q->epoch == INT32_MAX ? 1 : q->epoch + 1;
    return ERR_NONE;
}

static struct share_session_use use_of(struct share_session *s, const struct config *config,
                                       const struct image *image) REQUIRES(s->lock)
{
    if (s->configs_index != image_configs_index(image)) {
        struct share_settings settings;

        config_share_settings(config, image, s->group, &settings);
        s->lock_duration_ms = settings.lock_duration_ms;
        s->configs_index = image_configs_index(image);
    }
    return (struct share_session_use){.session = session_ref(s),
                                      .roster = share_roster_ref(s->roster),
                                      .generation = s->generation,
                                      .lock_duration_ms = s->lock_duration_ms,
                                      .rotation = s->rotation,
                                      .served_ns = s->served_ns,
                                      .pace = s->pace};
}

/* ---- connections ---- */

/* Returns a reference, or NULL. */
static struct share_session *first_opened(struct binding *b)
{
    mutex_lock(&b->table->lock);

    struct list_node *n = list_first(&b->opened);
    struct share_session *s =
        n != NULL ? session_ref(list_entry(n, struct share_session, opened_node)) : NULL;

    mutex_unlock(&b->table->lock);
    return s;
}

static void on_connection_closed(struct conn_attachment *a)
{
    struct binding *b = CONTAINER_OF(a, struct binding, attachment);

    for (struct share_session *s = first_opened(b), *next; s != NULL; s = next) {
        mutex_lock(&s->lock);
        if (s->owner == b) { /* another worker may have opened it just now (SN2) */
            b->table->lost_count++;
            end_session(s);
        }
        mutex_unlock(&s->lock);
        next = first_opened(b);
        CHECK(next != s);
        session_unref(s);
    }
    session_unref(b->last);
    free(b);
}

static struct binding *binding_of(struct request *r)
{
    struct conn_attachment **slot = conn_attachment_slot(r->conn);

    if (*slot == NULL) {
        struct binding *b = xcalloc(1, sizeof *b);

        b->attachment.on_close = on_connection_closed;
        b->table = r->home->share_sessions;
        list_init(&b->opened);
        *slot = &b->attachment;
    }
    return CONTAINER_OF(*slot, struct binding, attachment);
}

/* ---- requests ---- */

static struct share_session *find_or_add(struct share_sessions *t, struct worker *w,
                                         const struct share_session_request *q) REQUIRES(t->lock)
{
    if (t->by_member.buckets == NULL)
        hmap_init(&t->by_member, w->seed);

    uint64_t hash = hash_bytes(hmap_hash(&t->by_member, q->group.ptr, (size_t)q->group.len),
                               q->member.ptr, (size_t)q->member.len);

    for (struct hmap_node *n = hmap_first_with_hash(&t->by_member, hash); n != NULL;
         n = hmap_next_with_hash(n))
        if (is_named(CONTAINER_OF(n, struct share_session, node), q))
            return CONTAINER_OF(n, struct share_session, node);
    if (q->epoch != SHARE_SESSION_OPEN || t->count >= t->count_max)
        return NULL;

    struct share_session *s = session_new(w->node, q);

    hmap_insert(&t->by_member, &s->node, hash);
    t->count++;
    return s;
}

static void look_up(struct binding *b, struct worker *w, const struct share_session_request *q)
{
    session_unref(b->last);
    mutex_lock(&b->table->lock);
    b->last = session_ref(find_or_add(b->table, w, q));
    mutex_unlock(&b->table->lock);
}

enum err share_session_begin(struct request *r, const struct share_session_request *q,
                             struct share_session_use *out)
{
    const struct image *image = request_image(r);
    struct binding *b = binding_of(r);

    if (b->last == NULL || !is_named(b->last, q))
        look_up(b, r->worker, q);
    for (; b->last != NULL; look_up(b, r->worker, q)) {
        struct share_session *s = b->last;

        mutex_lock(&s->lock);

        enum err e = advance(s, b, q);

        if (e == ERR_NONE)
            *out = use_of(s, r->home->config, image);
        mutex_unlock(&s->lock);
        if (e != ERR_AGAIN)
            return e;
    }
    return q->epoch == SHARE_SESSION_OPEN ? ERR_SHARE_SESSION_LIMIT_REACHED
                                          : ERR_SHARE_SESSION_NOT_FOUND;
}

void share_session_finish(struct share_session_use *use)
{
    share_roster_unref(use->roster);
    session_unref(use->session);
}

bool share_session_is_current(const struct share_session_use *use)
{
    return use->session->generation == use->generation;
}

void share_session_note_served(const struct share_session_use *use, int32_t rotation,
                               uint64_t now_ns)
{
    atomic_store_explicit(&use->session->rotation, rotation, memory_order_relaxed);
    atomic_store_explicit(&use->session->served_ns, now_ns, memory_order_relaxed);
}

void share_session_note_pace(const struct share_session_use *use)
{
    mutex_lock(&use->session->lock);
    use->session->pace = use->pace;
    mutex_unlock(&use->session->lock);
}

void share_session_close(const struct share_session_use *use)
{
    struct share_session *s = use->session;

    mutex_lock(&s->lock);
    if (share_session_is_current(use))
        end_session(s);
    mutex_unlock(&s->lock);
}

/* ---- the table ---- */

static double read_count(void *count)
{
    return (double)atomic_load((_Atomic int64_t *)count);
}

struct share_sessions *share_sessions_new(struct node *n)
{
    struct share_sessions *t = xcalloc(1, sizeof *t);

    mutex_init(&t->lock, n->env);
    t->count_max = config_number(n->config, NULL, "group.share.max.share.sessions");
    metrics_add_callback(n->metrics, METRIC_GAUGE,
                         "kafka_server_sharesessioncache_sharesessionscount", "", "Share sessions",
                         read_count, &t->count);
    metrics_add_callback(n->metrics, METRIC_GAUGE,
                         "kafka_server_sharesessioncache_sharepartitionscount", "",
                         "Partitions in share sessions", read_count, &t->partition_count);
    metrics_add_callback(n->metrics, METRIC_COUNTER,
                         "kafka_server_sharesessioncache_sharesessionevictions_total", "",
                         "Share sessions that ended because their connection closed", read_count,
                         &t->lost_count);
    return t;
}

void share_sessions_free(struct share_sessions *t)
{
    if (t == NULL)
        return;
    CHECK(t->count == 0 && t->partition_count == 0);
    hmap_deinit(&t->by_member);
    mutex_deinit(&t->lock);
    free(t);
}
