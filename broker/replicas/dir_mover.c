#include "broker/replicas/dir_mover.h"

#include <stdio.h>
#include <stdlib.h>

#include "broker/config/config_cordon.h"
#include "broker/events/recorder.h"
#include "broker/replicas/dir_refill.h"
#include "broker/replicas/dir_relief.h"
#include "broker/replicas/dir_rules.h"
#include "broker/replicas/repair_rules.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/demotion.h"
#include "raft-meta/fsm/healing.h"
#include "raft-meta/fsm/maintenance.h"
#include "storage/dir/log_move.h"

#define KEY_SIZE       (LOG_TOPIC_SIZE + 16)
#define RETRY_MS       500
#define PROPOSAL_MS    30000
#define STEP_BYTES_MIN 1024
/* A relief waits so long after any move, until the freed space shows. */
#define RELIEF_PAUSE_MS   3000
#define RELIEF_FAILED_MS  60000
#define EVENTS_PER_MINUTE 60

enum step { BEGIN, COPY, UNASSIGN, SWITCH, FINISH };

/* A move, or without `log` the wish for a replica that is not here yet. */
struct move {
    struct text_node by_name;
    struct list_node node; /* in a list of its lane, or in `wishes` */
    struct log *log;       /* a reference */
    int source, target;
    int next_target; /* of a later request, which waits until this move has ended; or -1 */
    enum step step;
    bool is_relief;
    const char *cancelled_by; /* the reason, or NULL */
    char *principal;
    struct log_move *files; /* the job's while it runs */
    struct log_move_progress progress;
    char name[];
};

/* The moves to one directory. */
struct lane {
    struct dir_mover *mover;
    struct list quick, queue; /* the first has those that begin or end */
    struct move *busy;        /* the job or the proposal is for it */
    uint64_t due_ns;
    struct job job;
    uint64_t step_bytes;
    struct log_move_progress progress;
    enum err result;
    struct errmsg why;
};

struct dir_mover {
    struct node *home;
    void (*on_news)(struct node *n);
    struct throttle *throttle;
    struct loop_timer timer;
    struct message wake, *over;
    uint64_t relief_due_ns, events_due_ns;
    int job_count, events_left;
    bool is_started;
    struct mutex lock; /* for the moves, their lists and the fields below */
    bool is_woken, is_ended;
    struct hmap moves, wished;
    struct list wishes;
    int lane_count;
    struct lane lanes[];
};

static struct str key_of(char out[KEY_SIZE], struct str topic, int32_t partition)
{
    (void)snprintf(out, KEY_SIZE, "%.*s-%d", STR_ARG(topic), partition);
    return str_from(out);
}

static struct move *find(const struct hmap *map, struct str topic, int32_t partition)
{
    char key[KEY_SIZE];
    struct text_node *n =
        map->count > 0 ? hmap_find_text(map, key_of(key, topic, partition)) : NULL;

    return n != NULL ? CONTAINER_OF(n, struct move, by_name) : NULL;
}

static int dir_of(const struct log *l)
{
    return log_directory_index(log_directory(l));
}

static void set_principal(struct move *x, struct str principal)
{
    free(x->principal);
    x->principal = xcalloc(1, (size_t)MAX(principal.len, 0) + 1);
    if (principal.len > 0)
        memcpy(x->principal, principal.ptr, (size_t)principal.len);
}

/* With `l` NULL, it adds a wish. */
static struct move *add(struct dir_mover *m, struct log *l, const struct dir_request *q)
{
    char key[KEY_SIZE];
    size_t size = (size_t)key_of(key, q->topic, q->partition).len + 1;
    struct move *x = xcalloc(1, sizeof *x + size);

    memcpy(x->name, key, size);
    x->target = q->target;
    x->next_target = -1;
    if (l != NULL) {
        x->log = log_ref(l);
        x->source = dir_of(l);
        x->progress.end_offset = log_start_offset(l);
        set_principal(x, q->principal);
    }
    hmap_insert_text(l != NULL ? &m->moves : &m->wished, &x->by_name, str_from(x->name));
    list_push_back(l != NULL ? &m->lanes[x->target].quick : &m->wishes, &x->node);
    return x;
}

static void drop(struct dir_mover *m, struct move *x)
{
    hmap_remove(x->log != NULL ? &m->moves : &m->wished, &x->by_name.node);
    list_remove(&x->node);
    if (x->files != NULL)
        log_move_free(x->files);
    if (x->log != NULL)
        log_unref(x->log);
    free(x->principal);
    free(x);
}

static void relist(struct move *x, struct list *list)
{
    list_remove(&x->node);
    list_push_back(list, &x->node);
}

static void cancel(struct dir_mover *m, struct move *x, const char *reason)
{
    if (x->cancelled_by != NULL)
        return;
    x->cancelled_by = reason;
    relist(x, &m->lanes[x->target].quick);
}

static void wake(struct dir_mover *m)
{
    if (!m->is_woken && !m->is_ended)
        loop_post(m->home->meta_loop, &m->wake);
    m->is_woken = true;
}

/* Emptying a directory must not push everything else out of the timeline. */
static void record(struct dir_mover *m, const struct move *x, enum event_kind kind,
                   const char *verb, const char *reason)
{
    const struct node *n = m->home;
    uint64_t now_ns = env_now_ns(n->env);
    struct text t = {.ptr = NULL};

    if (now_ns >= m->events_due_ns) {
        m->events_due_ns = after_ms(now_ns, 60000);
        m->events_left = EVENTS_PER_MINUTE;
    }
    text_add(&t, "node %d %s %s from %s to %s, because %s", n->config->node_id, verb, x->name,
             n->config->log_dirs[x->source], n->config->log_dirs[x->target], reason);
    if (m->events_left-- > 0)
        recorder_observe(n->recorder,
                         event_at_node(kind, n->config->node_id,
                                       str_from(log_identity(x->log)->topic),
                                       str_from(x->principal)),
                         "%s", t.ptr);
    else
        logger_write(n->logger, event_kind_is_warning(kind) ? LOG_WARN : LOG_INFO, "node", "%s",
                     t.ptr);
    text_deinit(&t);
}

static const char *purpose_of(const struct move *x)
{
    return x->is_relief ? "the first directory was filling up" : "a client asked for it";
}

/* ---- requests ---- */

static struct log *find_log(const struct node *n, const struct image *i,
                            const struct dir_request *q)
{
    const struct topic_image *t = image_topic(i, q->topic);

    return t != NULL ? log_manager_find(n->logs, &t->id, q->partition) : NULL;
}

/* As in Kafka, the directory is remembered even if the partition does not exist yet. */
static enum err wish(struct dir_mover *m, const struct image *i, const struct dir_request *q)
{
    const struct topic_image *t = image_topic(i, q->topic);
    struct move *x = find(&m->wished, q->topic, q->partition);

    if (x == NULL && m->wished.count == DIR_WISHES_MAX)
        x = list_entry(list_first(&m->wishes), struct move, node);
    if (x != NULL)
        drop(m, x);
    (void)add(m, NULL, q);
    return t != NULL && q->partition >= 0 && q->partition < t->partition_count
               ? ERR_REPLICA_NOT_AVAILABLE
               : ERR_UNKNOWN_TOPIC_OR_PARTITION;
}

static enum err request_move(struct dir_mover *m, struct log *l, const struct dir_request *q)
{
    struct move *x = find(&m->moves, q->topic, q->partition);

    if (x != NULL && x->log == l && x->target == q->target && x->cancelled_by == NULL &&
        !x->is_relief)
        return ERR_NONE;

    struct space_account a = log_placement_space(m->home->logs, q->target).account;

    if (log_offline_reason(l) != NULL || (dir_of(l) != q->target && space_is_known(&a) &&
                                          space_before_margin(&a) < log_size_bytes(l)))
        return ERR_KAFKA_STORAGE_ERROR;
    if (x != NULL) {
        cancel(m, x,
               q->target == x->source ? "a request has cancelled it"
                                      : "a later request has replaced this move");
        x->next_target = q->target;
        set_principal(x, q->principal);
    } else if (dir_of(l) != q->target) {
        (void)add(m, l, q);
    }
    wake(m);
    return ERR_NONE;
}

enum err dir_mover_request(struct dir_mover *m, const struct image *i, const struct dir_request *q)
{
    if (!log_move_name_fits(q->topic, q->partition))
        return ERR_INVALID_TOPIC_EXCEPTION;
    if (q->target < 0)
        return ERR_LOG_DIR_NOT_FOUND;
    if (!dir_rules_apply(i))
        return ERR_UNSUPPORTED_VERSION;

    struct log *l = find_log(m->home, i, q);
    enum err e;

    mutex_lock(&m->lock);
    if (m->is_ended || log_placement_view(m->home->logs, q->target).is_offline)
        e = ERR_KAFKA_STORAGE_ERROR;
    else if (config_is_cordoned(m->home->config, i, q->target) &&
             (l == NULL || dir_of(l) != q->target))
        e = ERR_INVALID_REPLICA_ASSIGNMENT;
    else
        e = l != NULL ? request_move(m, l, q) : wish(m, i, q);
    mutex_unlock(&m->lock);
    if (l != NULL)
        log_unref(l);
    return e;
}

int dir_mover_take_wish(struct dir_mover *m, const struct log_identity *id)
{
    if (m == NULL || m->lane_count == 1)
        return -1;
    mutex_lock(&m->lock);
    struct move *x = find(&m->wished, str_from(id->topic), id->partition);
    int target = x != NULL ? x->target : -1;

    if (x != NULL)
        drop(m, x);
    mutex_unlock(&m->lock);
    return target;
}

struct dir_place dir_mover_place(struct dir_mover *m, const struct log *l)
{
    struct dir_place p = {.current = dir_of(l), .future = -1};

    if (m == NULL || m->lane_count == 1)
        return p;
    mutex_lock(&m->lock);
    const struct move *x =
        find(&m->moves, str_from(log_identity(l)->topic), log_identity(l)->partition);

    p.current = dir_of(l);
    if (x != NULL && x->log == l) {
        p.is_switching = x->step == UNASSIGN || x->step == SWITCH;
        p.current = p.is_switching ? x->source : p.current;
        p.future = x->cancelled_by == NULL || x->step == SWITCH ? x->target : x->next_target;
        p.future = p.future == p.current ? -1 : p.future;
        p.future_bytes = x->cancelled_by == NULL ? x->progress.size_bytes : 0;
        p.future_end_offset = x->cancelled_by == NULL ? x->progress.end_offset : 0;
    }
    mutex_unlock(&m->lock);
    return p;
}

int64_t dir_mover_pending_bytes(struct dir_mover *m, int target)
{
    const struct list *lists[] = {&m->lanes[target].quick, &m->lanes[target].queue};
    int64_t bytes = 0;

    mutex_lock(&m->lock);
    for (size_t k = 0; k < ARRAY_COUNT(lists); k++) {
        list_for_each (n, lists[k]) {
            const struct move *x = list_entry(n, struct move, node);
            int64_t left = log_size_bytes(x->log) - x->progress.size_bytes;

            if (x->cancelled_by == NULL && x->step != FINISH)
                bytes += MAX(left, INT64_C(0));
        }
    }
    mutex_unlock(&m->lock);
    return bytes;
}

/* ---- the steps ---- */

static void run(struct dir_mover *m);

static void work(struct job *j)
{
    struct lane *a = CONTAINER_OF(j, struct lane, job);
    struct move *x = a->busy;

    if (x->step == BEGIN) {
        a->result = log_move_begin(x->log, x->target, !x->is_relief, &x->files, &a->why);
    } else if (x->step == COPY) {
        a->result = log_move_copy(x->files, a->step_bytes, &a->progress, &a->why);
    } else if (x->step == SWITCH) {
        a->result = log_move_switch(x->files, &a->why);
    } else if (x->files != NULL) {
        log_move_discard(x->files);
        log_move_free(x->files);
        x->files = NULL;
    }
}

static void on_finished(struct dir_mover *m, struct move *x)
{
    const struct log_identity *id = log_identity(x->log);
    const struct dir_request next = {str_from(id->topic), str_from(x->principal), id->partition,
                                     x->next_target};
    struct image *i = image_slot_acquire(&m->home->images);
    struct log *l = next.target >= 0 ? find_log(m->home, i, &next) : NULL;

    if (l != NULL && dir_of(l) != next.target)
        (void)add(m, l, &next);
    if (l != NULL)
        log_unref(l);
    image_unref(i);
    drop(m, x);
}

static void take_result(struct dir_mover *m, struct lane *a, struct move *x)
{
    uint64_t now_ns = env_now_ns(m->home->env);

    m->relief_due_ns = MAX(m->relief_due_ns, after_ms(now_ns, RELIEF_PAUSE_MS));
    if (x->step == FINISH) {
        on_finished(m, x);
    } else if (a->result == ERR_AGAIN) {
        x->step = COPY;
        x->progress.has_caught_up = false;
        a->due_ns = after_ms(now_ns, RETRY_MS);
    } else if (a->result != ERR_NONE) {
        record(m, x, EVENT_DISK_MOVE_CANCELLED, "gave up moving", a->why.text);
        cancel(m, x, "it has failed");
        x->step = FINISH;
        m->relief_due_ns = after_ms(now_ns, RELIEF_FAILED_MS);
    } else if (x->step == BEGIN) {
        x->step = COPY;
        if (x->cancelled_by == NULL)
            relist(x, &a->queue);
        record(m, x, EVENT_DISK_MOVE_STARTED, "began to move", purpose_of(x));
    } else if (x->step == COPY) {
        throttle_count(m->throttle, a->progress.written_bytes - x->progress.written_bytes, now_ns);
        x->progress = a->progress;
    } else {
        record(m, x, EVENT_DISK_MOVE_FINISHED, "moved", purpose_of(x));
        x->step = FINISH;
        relist(x, &a->quick);
    }
}

static void finish_end(struct dir_mover *m)
{
    mutex_lock(&m->lock);
    for (struct lane *a = m->lanes; a < m->lanes + m->lane_count; a++) {
        list_splice_back(&a->queue, &a->quick);
        list_for_each_safe (n, &a->queue)
            drop(m, list_entry(n, struct move, node));
    }
    mutex_unlock(&m->lock);
    loop_post(m->home->meta_loop, m->over);
}

static void on_step_over(struct lane *a)
{
    struct dir_mover *m = a->mover;
    bool has_news = a->busy->step >= UNASSIGN;

    mutex_lock(&m->lock);
    take_result(m, a, a->busy);
    a->busy = NULL;
    mutex_unlock(&m->lock);
    if (has_news && !m->is_ended)
        m->on_news(m->home);
    run(m);
}

static void on_worked(struct job *j)
{
    struct lane *a = CONTAINER_OF(j, struct lane, job);
    struct dir_mover *m = a->mover;

    m->job_count--;
    on_step_over(a);
    if (m->is_ended && m->job_count == 0)
        finish_end(m);
}

static void submit(struct dir_mover *m, struct lane *a)
{
    m->job_count++;
    a->job = (struct job){.work = work, .done = on_worked, .report_to = m->home->meta_loop};
    log_dir_submit(log_placement_view(m->home->logs, a->busy->target).dir, JOB_LONG, &a->job);
}

struct unassignment {
    struct proposal proposal;
    struct lane *lane;
    MetaCommand command;
    MetaAssignDirectories body;
    MetaAssignDirectories__Item item, *items;
    struct uuid topic_id, none;
};

static void on_unassigned(struct proposal *p)
{
    struct unassignment *u = CONTAINER_OF(p, struct unassignment, proposal);
    struct lane *a = u->lane;
    struct dir_mover *m = a->mover;
    bool is_done = p->err == ERR_NONE && p->outcome->error == 0 && p->outcome->items[0]->error == 0;

    proposal_release(p);
    free(u);
    if (m->is_ended)
        return;
    mutex_lock(&m->lock);
    if (is_done && a->busy->cancelled_by == NULL)
        a->busy->step = SWITCH;
    mutex_unlock(&m->lock);
    a->result = ERR_AGAIN;
    if (a->busy->step == SWITCH)
        submit(m, a);
    else
        on_step_over(a);
}

/* DM2. It shares the lane of the other assignments, so no earlier one is applied after it (Q3). */
static void unassign(const struct node *n, struct lane *a)
{
    struct unassignment *u = xcalloc(1, sizeof *u);

    meta_command__init(&u->command);
    meta_assign_directories__init(&u->body);
    meta_assign_directories__item__init(&u->item);
    u->lane = a;
    u->topic_id = log_identity(a->busy->log)->topic_id;
    if (MUTANT(491))
        u->none = log_placement_view(n->logs, a->busy->source).id;
    u->item.topic_id = binary_of(&u->topic_id);
    u->item.partition = log_identity(a->busy->log)->partition;
    u->item.directory = binary_of(&u->none);
    u->items = &u->item;
    u->body.node = n->config->node_id;
    u->body.broker_epoch = node_broker_epoch(n);
    u->body.items = &u->items;
    u->body.n_items = 1;
    u->command.body_case = META_COMMAND__BODY_ASSIGN_DIRECTORIES;
    u->command.assign_directories = &u->body;
    u->proposal = (struct proposal){.command = &u->command,
                                    .lane = NODE_LANE_REPLICAS,
                                    .deadline_ns = after_ms(env_now_ns(n->env), PROPOSAL_MS),
                                    .loop = n->meta_loop,
                                    .done = on_unassigned};
    raft_node_propose(n->raft, &u->proposal);
}

/* A replica without a directory counts as being on the node's worst one. That must not cost it its
 * leadership or its place in the ISR. */
static bool may_switch(const struct node *n, const struct image *i, const struct move *x)
{
    const struct broker_image *me = image_broker(i, n->config->node_id);
    const struct uuid any = {{0}}, source = log_placement_view(n->logs, x->source).id;

    return directory_state_of(me, &any) == directory_state_of(me, &source);
}

/* Returns the move whose step is due, or NULL. */
static struct move *next_move(struct dir_mover *m, struct lane *a, const struct image *i,
                              uint64_t *wake_ns)
{
    struct list_node *first = list_first(list_empty(&a->quick) ? &a->queue : &a->quick);

    if (first == NULL)
        return NULL;

    struct move *x = list_entry(first, struct move, node);
    uint64_t now_ns = env_now_ns(m->home->env);

    if (x->cancelled_by != NULL && x->step != FINISH) {
        record(m, x, EVENT_DISK_MOVE_CANCELLED, "stopped moving", x->cancelled_by);
        x->step = FINISH;
    }
    if (x->step != COPY)
        return x;
    if (x->progress.has_caught_up && may_switch(m->home, i, x)) {
        x->step = UNASSIGN;
        return x;
    }
    if (x->progress.has_caught_up)
        a->due_ns = after_ms(now_ns, RETRY_MS);
    x->progress.has_caught_up = false;

    uint64_t due_ns = MAX(a->due_ns, throttle_until_ns(m->throttle, now_ns));

    if (due_ns <= now_ns)
        return x;
    *wake_ns = MIN(*wake_ns, due_ns);
    return NULL;
}

static void run(struct dir_mover *m)
{
    if (m->is_ended)
        return;

    struct image *i = image_slot_acquire(&m->home->images);
    int64_t rate =
        config_number(m->home->config, i, "replica.alter.log.dirs.io.max.bytes.per.second");
    uint64_t wake_ns = UINT64_MAX;

    throttle_set_limit(m->throttle, rate);
    for (struct lane *a = m->lanes; a < m->lanes + m->lane_count; a++) {
        if (a->busy != NULL)
            continue;
        mutex_lock(&m->lock);
        a->busy = next_move(m, a, i, &wake_ns);
        mutex_unlock(&m->lock);
        a->step_bytes = MIN((uint64_t)rate / 4 + STEP_BYTES_MIN, LOG_MOVE_STEP_BYTES);
        if (a->busy != NULL && a->busy->step == UNASSIGN)
            unassign(m->home, a);
        else if (a->busy != NULL)
            submit(m, a);
    }
    image_unref(i);
    if (wake_ns != UINT64_MAX)
        loop_timer_set(&m->timer, wake_ns);
}

static void on_timer(struct loop_timer *t)
{
    run(CONTAINER_OF(t, struct dir_mover, timer));
}

static void on_wake(struct message *message)
{
    struct dir_mover *m = CONTAINER_OF(message, struct dir_mover, wake);

    mutex_lock(&m->lock);
    m->is_woken = false;
    mutex_unlock(&m->lock);
    run(m);
}

/* ---- relief ---- */

static bool may_relieve(const struct node *n, const struct image *i)
{
    return healing_mode_of(i, config_value(n->config, i, HEALING_KEY)) == HEALING_ON &&
           !maintenance_has(maintenance_nodes(i), n->config->node_id);
}

struct candidates {
    const struct node *node;
    const struct image *image;
    struct relief_dir dirs[CONFIG_DIRS_MAX];
    struct relief_replica *v;
    size_t count;
};

static void add_candidate(void *ctx, struct log *l)
{
    struct candidates *c = ctx;

    if (!dir_relief_is_due(&c->dirs[dir_of(l)].space) || log_offline_reason(l) != NULL)
        return;

    const struct partition_image *p = repair_rules_partition(c->node, c->image, log_identity(l));

    if (p == NULL || p->adding_count + p->removing_count > 0 ||
        healing_is_pinned(c->image, str_from(log_identity(l)->topic)))
        return;
    if ((c->count & (c->count - 1)) == 0)
        c->v = xrealloc(c->v, MAX(2 * c->count, (size_t)1) * sizeof *c->v);
    c->v[c->count++] = (struct relief_replica){log_ref(l), log_size_bytes(l), dir_of(l), -1};
}

static void relieve(struct dir_mover *m, const struct image *i)
{
    const struct node *n = m->home;
    struct candidates c = {.node = n, .image = i};
    bool has_source = false, has_target = false;
    struct errmsg ignored;

    for (int k = 0; k < m->lane_count; k++) {
        c.dirs[k] =
            (struct relief_dir){log_placement_space(n->logs, k), dir_rules_is_target(n, i, k)};
        has_source = has_source || dir_relief_is_due(&c.dirs[k].space);
        has_target = has_target || (c.dirs[k].is_target && !dir_relief_is_due(&c.dirs[k].space));
    }
    if (!has_source || !has_target ||
        healing_must_wait(i, config_number(n->config, i, HEALING_TIMEOUT_KEY), &ignored))
        return;
    m->relief_due_ns = after_ms(env_now_ns(n->env), RELIEF_PAUSE_MS);
    log_manager_each(n->logs, add_candidate, &c);
    dir_relief_plan(c.dirs, m->lane_count, c.v, c.count);
    for (size_t k = 0; k < c.count; k++) {
        const struct log_identity *id = log_identity(c.v[k].log);
        const struct dir_request q = {str_from(id->topic), STR_EMPTY, id->partition, c.v[k].target};

        mutex_lock(&m->lock);
        if (q.target >= 0 && find(&m->moves, q.topic, q.partition) == NULL)
            add(m, c.v[k].log, &q)->is_relief = true;
        mutex_unlock(&m->lock);
        log_unref(c.v[k].log);
    }
    free(c.v);
    run(m);
}

static void cancel_forbidden(struct dir_mover *m, struct lane *a, const struct image *i)
{
    bool is_cordoned = config_is_cordoned(m->home->config, i, (int)(a - m->lanes));
    bool relieves = may_relieve(m->home, i);

    list_for_each_safe (n, &a->queue) {
        struct move *x = list_entry(n, struct move, node);

        if (repair_rules_partition(m->home, i, log_identity(x->log)) == NULL)
            cancel(m, x, "the replica was removed from this node");
        else if (is_cordoned)
            cancel(m, x, "its target has been cordoned");
        else if (x->is_relief &&
                 (!relieves || healing_is_pinned(i, str_from(log_identity(x->log)->topic))))
            cancel(m, x, "the configs no longer let healing move it");
    }
}

/* Returns whether there is a move. */
static bool review(struct dir_mover *m, const struct image *i)
{
    mutex_lock(&m->lock);
    bool has_moves = m->moves.count > 0;

    for (int k = 0; has_moves && k < m->lane_count; k++)
        cancel_forbidden(m, &m->lanes[k], i);
    if (has_moves)
        wake(m);
    mutex_unlock(&m->lock);
    return has_moves;
}

void dir_mover_tick(struct dir_mover *m, const struct image *i)
{
    if (m->lane_count > 1 && !review(m, i) && may_relieve(m->home, i) &&
        !dir_refill_is_busy(m->home->dir_refill) && env_now_ns(m->home->env) >= m->relief_due_ns)
        relieve(m, i);
}

void dir_mover_on_configs(struct dir_mover *m, const struct image *i)
{
    if (m->lane_count > 1)
        (void)review(m, i);
}

/* ---- lifecycle ---- */

/* A copy stays only if it may have records that the node's replica lacks. */
static bool resume(void *ctx, const struct log_identity *id, int target)
{
    struct dir_mover *m = ctx;
    const struct dir_request q = {str_from(id->topic), STR_EMPTY, id->partition, target};
    struct image *i = image_slot_acquire(&m->home->images);
    const struct topic_image *t = image_topic(i, q.topic);
    const struct partition_image *p = t != NULL ? topic_partition(t, id->partition) : NULL;
    struct log *l = find_log(m->home, i, &q);
    bool has_source = l != NULL && log_offline_reason(l) == NULL && log_reached_before(l) >= 0;
    bool is_spare =
        dir_rules_apply(i) &&
        (has_source || p == NULL || (p->leader >= 0 && p->leader != m->home->config->node_id));
    enum err e = has_source ? dir_mover_request(m, i, &q) : ERR_NONE;

    if (e != ERR_NONE)
        log_warn(m->home->logger, "node", "the move of %s-%d to %s is not resumed: %s", id->topic,
                 id->partition, m->home->config->log_dirs[target], err_name(e));
    if (l != NULL)
        log_unref(l);
    image_unref(i);
    return is_spare;
}

void dir_mover_start(struct dir_mover *m)
{
    loop_timer_init(&m->timer, m->home->meta_loop, on_timer);
    m->is_started = true;
    dir_mover_resume(m);
}

void dir_mover_resume(struct dir_mover *m)
{
    log_manager_take_futures(m->home->logs, resume, m);
}

void dir_mover_end(struct dir_mover *m, struct message *over)
{
    mutex_lock(&m->lock);
    m->is_ended = true;
    mutex_unlock(&m->lock);
    m->over = over;
    if (m->is_started)
        loop_timer_stop(&m->timer);
    if (m->job_count == 0)
        finish_end(m);
}

struct dir_mover *dir_mover_new(struct node *n, uint64_t seed, void (*on_news)(struct node *n))
{
    int count = log_manager_dir_count(n->logs);
    struct dir_mover *m = xcalloc(1, sizeof *m + (size_t)count * sizeof *m->lanes);
    int64_t seconds =
        config_number(n->config, NULL, "alter.log.dirs.replication.quota.window.size.seconds");

    m->home = n;
    m->on_news = on_news;
    m->throttle = throttle_new(
        n->env, config_number(n->config, NULL, "alter.log.dirs.replication.quota.window.num"),
        ns_of_ms(1000 * seconds));
    m->wake.run = on_wake;
    mutex_init(&m->lock, n->env);
    hmap_init(&m->moves, seed);
    hmap_init(&m->wished, seed);
    list_init(&m->wishes);
    m->lane_count = count;
    for (int k = 0; k < count; k++) {
        m->lanes[k].mover = m;
        list_init(&m->lanes[k].quick);
        list_init(&m->lanes[k].queue);
    }
    return m;
}

void dir_mover_free(struct dir_mover *m)
{
    list_for_each_safe (n, &m->wishes)
        drop(m, list_entry(n, struct move, node));
    hmap_deinit(&m->moves);
    hmap_deinit(&m->wished);
    mutex_deinit(&m->lock);
    throttle_free(m->throttle);
    free(m);
}
