#include "broker/replicas/log_orders.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/replicas/dir_mover.h"
#include "broker/replicas/dir_rules.h"
#include "broker/replicas/repair_rules.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/hmap.h"
#include "raft-meta/fsm/demotion.h"
#include "storage/log/log_account.h"

#define NAME_SIZE         (LOG_TOPIC_SIZE + 16)
#define ORDERS_PER_REPORT 16
/* If no directory works, less is gained by not waiting. */
#define SOLE_STALL_NS (2 * LOG_ORDERS_STALL_NS)

/* ORDER_FORGET precedes a creation if a checkpoint still has the partition's name. */
enum order_kind {
    ORDER_CREATE,
    ORDER_FORGET,
    ORDER_DELETE,
    ORDER_RESTORE,
    ORDER_REOPEN,
    ORDER_REMAKE,
    ORDER_DELETE_ENTRY
};

enum { NOT_KEPT = -1, PURGED = -2, STRAY = -3 };

struct order {
    struct text_node by_name;
    struct heap_node by_sequence;
    struct list_node node; /* in its directory's queue, and then in `ended` */
    struct dir_orders *dir;
    enum order_kind kind;
    struct log_order_result result;
    union {
        struct log_config config;
        struct log_origin from;
        struct log_reopening how;
        struct log_remaking remaking;
        struct salvage_deletion *deletion; /* owned */
    };
    struct log *doomed;          /* a reference, or NULL */
    int64_t kept_high_watermark; /* or NOT_KEPT, PURGED or STRAY */
    char name[];                 /* "N TOPIC" */
};

struct dir_orders {
    struct log_orders *owner;
    int index;
    struct heap open;
    int log_count; /* while orders are open: what the directory will hold after them */
    struct job job;
    _Atomic uint64_t progress_ns; /* when the job last moved on; 0 if there is no job */
    struct list queue;            /* under the owner's lock */
};

struct log_orders {
    struct node *node;
    const _Atomic bool *is_stopping;
    void (*on_ended)(struct node *n);
    struct hmap open;
    uint64_t entry_order_count;
    struct mutex lock;
    struct list ended GUARDED_BY(lock);
    int dir_count;
    struct dir_orders dirs[]; /* then as many for the restores (LO4) */
};

static struct str name_of(char out[NAME_SIZE], struct str topic, int32_t partition)
{
    (void)snprintf(out, NAME_SIZE, "%d %.*s", partition, STR_ARG(topic));
    return str_from(out);
}

bool log_orders_is_open(struct log_orders *o, struct str topic, int32_t partition)
{
    char name[NAME_SIZE];

    return o->open.count > 0 && hmap_find_text(&o->open, name_of(name, topic, partition)) != NULL;
}

bool log_orders_concerns(struct log_orders *o, const struct log_identity *id)
{
    char name[NAME_SIZE];

    if (!log_orders_is_open(o, str_from(id->topic), id->partition))
        return false;

    const struct order *x =
        CONTAINER_OF(hmap_find_text(&o->open, name_of(name, str_from(id->topic), id->partition)),
                     struct order, by_name);

    return uuid_eq(&x->result.id.topic_id, &id->topic_id);
}

/* ---- on the directory's threads ---- */

static bool is_being_added(struct node *n, const struct log_identity *id)
{
    struct image *i = image_slot_acquire(&n->images);
    const struct partition_image *p = repair_rules_partition(n, i, id);
    bool is_adding = p != NULL && dir_rules_is_adding(p, n->config->node_id);

    image_unref(i);
    return is_adding;
}

static void create(struct node *n, struct order *x)
{
    struct log_order_result *r = &x->result;
    struct errmsg why = {"every log directory is offline"};
    struct log *l = NULL;
    enum err e = x->kind == ORDER_FORGET
                     ? log_placement_forget_name(n->logs, x->dir->index, &r->id, &why)
                     : log_placement_create(n->logs, x->dir->index, &r->id, &x->config, &l, &why);

    if (e == ERR_NO_SPACE && !is_being_added(n, &r->id))
        log_account_note_client(log_placement_view(n->logs, x->dir->index).dir);
    r->has_log = l != NULL;
    r->has_failed = e != ERR_NONE;
    for (int i = 0; e == ERR_AGAIN && i < x->dir->owner->dir_count; i++)
        r->has_failed = r->has_failed && log_placement_view(n->logs, i).is_offline;
    if (r->has_failed && !r->origin.is_retry)
        log_error(n->logger, "node", "%s-%d cannot be created and will be retried: %s", r->id.topic,
                  r->id.partition, why.text);
    if (l != NULL)
        log_unref(l);
}

static void restore(struct node *n, struct order *x)
{
    struct log_order_result *r = &x->result;
    struct errmsg why = {""};
    enum err e = log_manager_restore(n->logs, &r->id, &x->from, &why);

    r->has_log = e == ERR_NONE;
    r->has_failed = e != ERR_NONE;
    if (e != ERR_NONE && e != ERR_AGAIN && !r->origin.is_retry)
        log_error(n->logger, "node", "%s-%d cannot be restored and will be retried: %s",
                  r->id.topic, r->id.partition, why.text);
}

static void reopen(struct node *n, struct order *x)
{
    struct log_order_result *r = &x->result;
    struct errmsg why = {""};

    if (log_manager_reopen(n->logs, x->doomed, &x->how, &why) != ERR_NONE)
        log_error(n->logger, "repair", "%s-%d cannot be truncated, which will be retried: %s",
                  r->id.topic, r->id.partition, why.text);

    struct log *l = log_manager_find(n->logs, &r->id.topic_id, r->id.partition);

    r->has_log = l != NULL;
    r->is_reopened = l != x->doomed;
    if (l != NULL)
        log_unref(l);
}

static void remake(struct node *n, struct order *x)
{
    struct log_order_result *r = &x->result;
    struct errmsg why = {""};

    r->has_log = log_placement_remake(n->logs, x->remaking, &r->id, &why) == ERR_NONE;
    r->has_failed = !r->has_log;
    if (r->has_failed)
        log_error(n->logger, "node", "%s-%d cannot be made again, which will be retried: %s",
                  r->id.topic, r->id.partition, why.text);
}

static void carry_out(struct log_orders *o, struct order *x)
{
    if (atomic_load(o->is_stopping))
        return;
    if (x->kind == ORDER_RESTORE)
        restore(o->node, x);
    else if (x->kind == ORDER_REOPEN)
        reopen(o->node, x);
    else if (x->kind == ORDER_REMAKE)
        remake(o->node, x);
    else if (x->kind == ORDER_DELETE_ENTRY)
        log_manager_salvage_delete(o->node->logs, x->deletion);
    else if (x->kind != ORDER_DELETE)
        create(o->node, x);
    else if (x->kept_high_watermark >= 0)
        log_manager_keep_deleted(o->node->logs, x->doomed, x->kept_high_watermark);
    else if (x->kept_high_watermark == PURGED)
        log_manager_purge(o->node->logs, x->doomed);
    else if (x->kept_high_watermark == STRAY)
        log_manager_keep_as_stray(o->node->logs, x->doomed);
    else
        log_manager_delete(o->node->logs, x->doomed);
    if (x->doomed != NULL)
        log_unref(x->doomed); /* here, because it may close files */
    x->doomed = NULL;
}

static void note_progress(struct dir_orders *d)
{
    atomic_store(&d->progress_ns, env_now_ns(d->owner->node->env) | 1);
}

static void run_orders(struct job *j)
{
    struct dir_orders *d = CONTAINER_OF(j, struct dir_orders, job);
    struct log_orders *o = d->owner;
    unsigned count = 0;

    mutex_lock(&o->lock);
    for (struct list_node *n; (n = list_pop_front(&d->queue)) != NULL;) {
        mutex_unlock(&o->lock);
        carry_out(o, list_entry(n, struct order, node));
        note_progress(d);
        mutex_lock(&o->lock);
        list_push_back(&o->ended, n);
        if (++count % ORDERS_PER_REPORT == 0 || d >= o->dirs + o->dir_count)
            o->on_ended(o->node);
    }
    atomic_store(&d->progress_ns, 0);
    o->on_ended(o->node);
    mutex_unlock(&o->lock);
}

/* ---- placement ---- */

static struct placement_view view_of(const struct dir_orders *d)
{
    struct placement_view v = log_placement_view(d->owner->node->logs, d->index);
    uint64_t progress_ns = atomic_load(&d->progress_ns), now_ns = env_now_ns(d->owner->node->env);

    if (progress_ns != 0)
        v.stall_ns = MAX(v.stall_ns, elapsed_ns(now_ns, progress_ns));
    if (heap_min(&d->open) != NULL)
        v.log_count = d->log_count;
    return v;
}

static bool is_stalled(const struct dir_orders *d)
{
    return view_of(d).stall_ns >= LOG_ORDERS_STALL_NS;
}

enum fitness { FIT, DEMOTED, STALLED, CORDONED, OFFLINE };

static enum fitness fitness_of(const struct placement_view *v, const struct broker_image *me)
{
    if (v->is_offline)
        return OFFLINE;
    if (v->is_cordoned)
        return CORDONED;
    if (v->stall_ns >= LOG_ORDERS_STALL_NS)
        return STALLED;
    return directory_state_of(me, &v->id) != DIRECTORY_HEALTHY ? DEMOTED : FIT;
}

static bool comes_by_healing(const struct image *i, const struct log_identity *id)
{
    const struct topic_image *t = image_topic_by_id(i, &id->topic_id);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;

    return p != NULL && p->move_reason != 0;
}

/* Returns the file system with the most space among the fit directories, or -1. */
static int emptiest_file_system(const struct log_orders *o, const struct broker_image *me)
{
    int64_t best_bytes = INT64_MIN;
    int best = -1;

    for (int k = 0; k < o->dir_count; k++) {
        struct placement_view v = view_of(&o->dirs[k]);
        struct placement_space s = log_placement_space(o->node->logs, k);
        int64_t bytes = space_is_known(&s.account)
                            ? space_before_relief(&s.account, SPACE_GROWTH_UNKNOWN)
                            : INT64_MAX;

        if (fitness_of(&v, me) == FIT && bytes > best_bytes) {
            best_bytes = bytes;
            best = s.file_system;
        }
    }
    return best;
}

enum fullness { ROOMY, NEEDS_RELIEF, NEARLY_FULL, FULLNESS_COUNT };

static enum fullness fullness_of(const struct space_account *a)
{
    if (space_before_margin(a) < 0)
        return NEARLY_FULL;
    return space_before_relief(a, SPACE_GROWTH_UNKNOWN) < 0 ? NEEDS_RELIEF : ROOMY;
}

/* LO3 */
static int place(const struct log_orders *o, const struct image *i, const struct log_identity *id)
{
    int wished = dir_mover_take_wish(o->node->dir_mover, id);
    const struct broker_image *me = image_broker(i, o->node->config->node_id);
    int only = comes_by_healing(i, id) ? emptiest_file_system(o, me) : -1;
    int64_t best_rank = INT64_MAX;
    int best = 0;

    for (int k = 0; k < o->dir_count; k++) {
        struct placement_view v = view_of(&o->dirs[k]);
        enum fitness fitness = fitness_of(&v, me);
        struct placement_space s = log_placement_space(o->node->logs, k);
        int64_t group = (int64_t)fitness * FULLNESS_COUNT + fullness_of(&s.account);
        int64_t rank = k == wished && fitness < STALLED ? -1 : group * INT32_MAX + v.log_count;

        if (only >= 0 && s.file_system != only)
            continue;
        if (rank < best_rank) {
            best = k;
            best_rank = rank;
        }
    }
    return best;
}

static bool has_working_dir(const struct log_orders *o)
{
    for (int k = 0; k < o->dir_count; k++)
        if (!view_of(&o->dirs[k]).is_offline && !is_stalled(&o->dirs[k]) &&
            !view_of(&o->dirs[k]).is_cordoned)
            return true;
    return false;
}

/* LO3. The caller of log_orders_collect() orders these logs again. */
static void recall_creations(struct log_orders *o, struct dir_orders *d)
{
    mutex_lock(&o->lock);
    list_for_each_safe (n, &d->queue) {
        if (list_entry(n, struct order, node)->kind == ORDER_CREATE) {
            list_remove(n);
            list_push_back(&o->ended, n);
            d->log_count--;
        }
    }
    mutex_unlock(&o->lock);
}

/* ---- orders ---- */

static struct order *order_new(enum order_kind kind, struct log_order_origin origin,
                               const struct log_identity *id)
{
    char name[NAME_SIZE];
    size_t size = (size_t)name_of(name, str_from(id->topic), id->partition).len + 1;
    struct order *x = xcalloc(1, sizeof *x + size);

    memcpy(x->name, name, size);
    x->kind = kind;
    x->result = (struct log_order_result){.origin = origin, .id = *id};
    x->result.id.topic = strchr(x->name, ' ') + 1;
    return x;
}

static void order_free(struct order *x)
{
    if (x->doomed != NULL)
        log_unref(x->doomed);
    if (x->kind == ORDER_DELETE_ENTRY)
        free(x->deletion);
    free(x);
}

static void submit(struct log_orders *o, struct dir_orders *d, struct order *x)
{
    struct placement_view v = view_of(d);

    CHECK(hmap_find_text(&o->open, str_from(x->name)) == NULL); /* LO1 */
    x->dir = d;
    d->log_count = v.log_count + (x->kind == ORDER_CREATE) - (x->kind == ORDER_DELETE);
    hmap_insert_text(&o->open, &x->by_name, str_from(x->name));
    heap_node_init(&x->by_sequence);
    heap_push(&d->open, &x->by_sequence, x->result.origin.sequence);
    mutex_lock(&o->lock);
    bool starts = atomic_load(&d->progress_ns) == 0;

    list_push_back(&d->queue, &x->node);
    if (starts)
        note_progress(d);
    mutex_unlock(&o->lock);
    if (starts)
        log_dir_submit(v.dir, d < o->dirs + o->dir_count ? JOB_SHORT : JOB_LONG, &d->job);
}

void log_orders_create(struct log_orders *o, struct log_order_origin origin, const struct image *i,
                       const struct log_identity *id, const struct log_config *config)
{
    int named = log_placement_find_name(o->node->logs, id);
    struct order *x = order_new(named >= 0 ? ORDER_FORGET : ORDER_CREATE, origin, id);

    x->config = *config;
    submit(o, &o->dirs[named >= 0 ? named : place(o, i, id)], x);
}

bool log_orders_restore(struct log_orders *o, struct log_order_origin origin,
                        const struct log_identity *id, const struct log_origin *from)
{
    int index = log_manager_find_origin(o->node->logs, id, from);

    if (index < 0)
        return false;

    struct order *x = order_new(ORDER_RESTORE, origin, id);

    x->from = *from;
    submit(o, &o->dirs[o->dir_count + index], x);
    return true;
}

void log_orders_reopen(struct log_orders *o, struct log_order_origin origin, struct log *l,
                       const struct log_reopening *how)
{
    struct order *x = order_new(ORDER_REOPEN, origin, log_identity(l));

    x->doomed = log_ref(l);
    x->how = *how;
    submit(o, &o->dirs[o->dir_count + log_directory_index(log_directory(l))], x);
}

void log_orders_remake(struct log_orders *o, struct log_order_origin origin,
                       const struct log_identity *id, struct log_remaking how)
{
    struct order *x = order_new(ORDER_REMAKE, origin, id);
    int index = how.index;

    x->remaking = how;
    x->doomed = log_manager_find(o->node->logs, &id->topic_id, id->partition);
    if (x->doomed != NULL && view_of(&o->dirs[index]).is_offline)
        index = log_directory_index(log_directory(x->doomed));
    submit(o, &o->dirs[index], x);
}

void log_orders_delete(struct log_orders *o, struct log_order_origin origin, struct log *l)
{
    log_orders_keep(o, origin, l, NOT_KEPT);
}

void log_orders_purge(struct log_orders *o, struct log_order_origin origin, struct log *l)
{
    log_orders_keep(o, origin, l, PURGED);
}

void log_orders_keep_as_stray(struct log_orders *o, struct log_order_origin origin, struct log *l)
{
    log_orders_keep(o, origin, l, STRAY);
}

void log_orders_keep(struct log_orders *o, struct log_order_origin origin, struct log *l,
                     int64_t high_watermark)
{
    struct order *x = order_new(ORDER_DELETE, origin, log_identity(l));

    log_observe(l, &(struct log_observer){.ctx = NULL}); /* its replica is gone */
    x->doomed = log_ref(l);
    x->kept_high_watermark = high_watermark;
    submit(o, &o->dirs[log_directory_index(log_directory(l))], x);
}

void log_orders_delete_entry(struct log_orders *o, struct log_order_origin origin,
                             const struct salvage_deletion *deletion)
{
    char number[24];

    (void)snprintf(number, sizeof number, "%" PRIu64, o->entry_order_count++);

    const struct log_identity name = {.topic = number, .partition = -1}; /* of no partition */
    struct order *x = order_new(ORDER_DELETE_ENTRY, origin, &name);

    x->deletion = xmalloc(sizeof *deletion);
    *x->deletion = *deletion;
    submit(o, &o->dirs[deletion->entry.dir_index], x);
}

void log_orders_collect(struct log_orders *o,
                        void (*fn)(void *ctx, const struct log_order_result *r), void *ctx)
{
    struct list ended;

    if (o->open.count == 0)
        return;
    for (int k = 0; k < o->dir_count; k++)
        if (is_stalled(&o->dirs[k]) && has_working_dir(o))
            recall_creations(o, &o->dirs[k]);
    list_init(&ended);
    mutex_lock(&o->lock);
    while (!list_empty(&o->ended))
        list_push_back(&ended, list_pop_front(&o->ended));
    mutex_unlock(&o->lock);
    for (struct list_node *n; (n = list_pop_front(&ended)) != NULL;) {
        struct order *x = list_entry(n, struct order, node);

        hmap_remove(&o->open, &x->by_name.node);
        heap_remove(&x->dir->open, &x->by_sequence);
        if (x->kind != ORDER_DELETE_ENTRY)
            fn(ctx, &x->result);
        order_free(x);
    }
    if (o->open.count == 0)
        hmap_deinit(&o->open);
}

uint64_t log_orders_oldest(struct log_orders *o)
{
    uint64_t oldest = UINT64_MAX;
    uint64_t patience_ns = has_working_dir(o) ? LOG_ORDERS_STALL_NS : SOLE_STALL_NS;

    for (int k = 0; k < o->dir_count; k++) {
        const struct heap_node *first = heap_min(&o->dirs[k].open);

        if (first != NULL && view_of(&o->dirs[k]).stall_ns < patience_ns)
            oldest = MIN(oldest, first->key);
    }
    return oldest;
}

bool log_orders_are_idle(struct log_orders *o)
{
    bool is_idle = o->open.count == 0;

    mutex_lock(&o->lock);
    for (int k = 0; k < 2 * o->dir_count; k++)
        is_idle = is_idle && atomic_load(&o->dirs[k].progress_ns) == 0;
    mutex_unlock(&o->lock);
    return is_idle;
}

struct log_orders *log_orders_new(struct node *n, const _Atomic bool *is_stopping,
                                  void (*on_ended)(struct node *n)) NO_LOCK_CHECK
{
    int count = log_manager_dir_count(n->logs);
    struct log_orders *o = xcalloc(1, sizeof *o + 2 * (size_t)count * sizeof *o->dirs);

    o->node = n;
    o->is_stopping = is_stopping;
    o->on_ended = on_ended;
    o->dir_count = count;
    hmap_init(&o->open, env_random_u64(n->env));
    mutex_init(&o->lock, n->env);
    list_init(&o->ended);
    for (int k = 0; k < 2 * count; k++) {
        o->dirs[k] = (struct dir_orders){.owner = o, .index = k % count, .job.work = run_orders};
        heap_init(&o->dirs[k].open);
        list_init(&o->dirs[k].queue);
    }
    return o;
}

void log_orders_free(struct log_orders *o)
{
    for (struct hmap_node *n; (n = hmap_pop(&o->open)) != NULL;)
        order_free(CONTAINER_OF(n, struct order, by_name.node));
    for (int k = 0; k < 2 * o->dir_count; k++)
        heap_deinit(&o->dirs[k].open);
    hmap_deinit(&o->open);
    mutex_deinit(&o->lock);
    free(o);
}
