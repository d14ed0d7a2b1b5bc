/* broker/tier/tier_duty.c -- runs the rounds and sweeps of the keeper's partitions, and proposes
 * what the rounds have stored.
 *
 * A proposal whose outcome is unknown may still be applied, so nothing is deleted because of it.
 * The partition's next round goes by the image, and a sweep finds what is left (TS1).
 */
#include "broker/tier/tier_keeper_internal.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/tier/tier_sweep.h"

#define ITEMS_MAX          1000 /* in one command */
#define RETRY_MS_FIRST     1000
#define OWNER_CHECK_MS_MIN 2000
#define SYNC_MS            100 /* a round that waits for a sync is repeated after this time */
/* A partition is swept at most this often within one delete delay. */
#define SWEEPS_PER_DELAY 4
/* Of each kind. JOB_TIER_COPY has 64 threads or more, which leaves some for an operator's calls. */
#define THREADS_MAX 30

/* One run of a duty. */
struct run {
    struct duty *duty;
    struct job job;
    struct barrier_wait barrier;
    struct list_node node; /* among the uncommitted, or in a commit */
    struct tier_task *task;
    union {
        struct tier_round round;
        struct tier_sweep sweep;
    };
};

struct commit {
    struct tier_keeper *keeper;
    struct proposal proposal;
    MetaCommand command;
    MetaTierAdvance body;
    MetaTierAdvance__Item *items[ITEMS_MAX];
    struct list runs;
};

static int64_t setting(const struct tier_keeper *k, const char *key)
{
    struct image *i = image_slot_acquire(&k->node->images);
    int64_t value = config_number(k->node->config, i, key);

    image_unref(i);
    return value;
}

/* ---- the end of a run ---- */

static void log_change(struct tier_keeper *k, const struct duty *d, const struct tier_failure *f)
{
    struct logger *l = k->node->logger;
    struct image *i = image_slot_acquire(&k->node->images);
    const struct topic_image *t = image_topic_by_id(i, &d->partition->topic_id);
    const char *work = d->kind == DUTY_ROUND ? "uploads and retention" : "deletions in the bucket";

    if (t != NULL && f->problem != TIER_PROBLEM_NONE)
        logger_write(l, line_budget_take(&k->failure_lines, l, LOG_WARN, "cannot use the bucket"),
                     "tier", "%.*s-%d: %s have stopped, and will be retried: %s", STR_ARG(t->name),
                     d->partition->place.partition, work, f->why.text);
    else if (t != NULL)
        logger_write(l, line_budget_take(&k->recovery_lines, l, LOG_INFO, "use the bucket again"),
                     "tier", "%.*s-%d: %s work again", STR_ARG(t->name),
                     d->partition->place.partition, work);
    image_unref(i);
}

static void note_result(struct tier_keeper *k, struct duty *d, const struct tier_failure *result)
{
    bool is_well = result->problem == TIER_PROBLEM_NONE;

    if (is_well && d->failure == NULL)
        return;
    mutex_lock(&k->lock);
    if (d->failure == NULL)
        d->failure = xcalloc(1, sizeof *d->failure);

    bool is_changed = tier_failure_follow(d->failure, result, env_unix_ms(k->node->env));

    if (is_well) {
        free(d->failure);
        d->failure = NULL;
    }
    mutex_unlock(&k->lock);
    if (is_changed)
        log_change(k, d, result);
}

/* Such a round has not tried to upload its records, so it does not end a failure. */
static bool is_held(const struct run *r)
{
    return r->duty->kind == DUTY_ROUND && r->round.is_held && r->round.has_more;
}

/* If the run has failed, the duty is due again after a growing pause, and otherwise in `in_ms`. */
static void schedule(struct tier_keeper *k, struct run *r, int64_t in_ms)
{
    struct duty *d = r->duty;
    bool has_failed = r->task->failure.problem != TIER_PROBLEM_NONE;

    if (has_failed || r->task->is_outdated) {
        d->retry_ms = MIN(MAX(2 * d->retry_ms, (int64_t)RETRY_MS_FIRST),
                          MIN(setting(k, TIER_INTERVAL), (int64_t)INT32_MAX));
        in_ms = d->retry_ms;
    } else {
        d->retry_ms = 0;
    }
    if (!r->task->is_outdated && r->task->failure.status != S3_CANCELLED &&
        (has_failed || !is_held(r)))
        note_result(k, d, &r->task->failure);
    d->due_ns = MIN(d->due_ns, after_ms(env_now_ns(k->node->env), in_ms));
    if (in_ms == 0)
        tier_duty_enqueue(d);
}

static void end_run(struct run *r, int64_t due_in_ms)
{
    struct led_partition *p = r->duty->partition;
    struct tier_keeper *k = p->keeper;

    r->duty->is_active = false;
    if (!p->is_dropped)
        schedule(k, r, due_in_ms);
    tier_keeper_release(p);
    free(r);
    k->active_count--;
}

static void go_on(struct tier_keeper *k)
{
    tier_duty_dispatch(k);
    tier_keeper_on_idle(k);
}

/* TS9: a leader that has been replaced finds its successor's heads. So a foreign head is reported
 * only if this node's image is still the same after a barrier. */
static void on_barrier(struct barrier_wait *w)
{
    struct run *r = CONTAINER_OF(w, struct run, barrier);
    struct tier_task *t = r->task;
    struct tier_keeper *k = r->duty->partition->keeper;
    struct image *i = image_slot_acquire(&t->node->images);
    struct tier_partition p =
        tier_table_partition(image_tiers(i), &t->topic_id, t->place.partition);

    t->is_outdated = w->err != ERR_NONE || !tier_task_still_leads(t, i) ||
                     !tier_name_eq(t->current, (struct tier_name){p.generation, p.manifest_id});
    image_unref(i);
    end_run(r, 0);
    go_on(k);
}

static void confirm_foreign_head(struct run *r)
{
    struct node *n = r->task->node;

    r->barrier = (struct barrier_wait){
        .deadline_ns = after_ms(env_now_ns(n->env), TIER_REQUEST_TIMEOUT_MS),
        .loop = n->meta_loop,
        .done = on_barrier,
    };
    raft_node_barrier(n->raft, &r->barrier);
}

/* ---- commits ---- */

static void remember(struct led_partition *p, const struct tier_memory *memory)
{
    mutex_lock(&p->keeper->lock);
    p->memory = *memory;
    mutex_unlock(&p->keeper->lock);
}

/* The store's times have whole seconds. */
static void sweep_after_delay(struct tier_keeper *k, struct led_partition *p)
{
    struct duty *sweep = &p->duties[DUTY_SWEEP];
    uint64_t now_ns = env_now_ns(k->node->env);

    sweep->due_ns =
        MIN(sweep->due_ns, after_ms(now_ns, setting(k, TIER_DELETE_DELAY)) + ns_of_ms(1000));
}

static void report_gap(struct tier_keeper *k, const struct tier_round *r)
{
    struct image *i = image_slot_acquire(&k->node->images);
    const struct topic_image *t = image_topic_by_id(i, &r->task.topic_id);

    if (t != NULL)
        log_error(k->node->logger, "tier",
                  "%.*s-%d: the offsets from %" PRId64 " to %" PRId64
                  " are neither in the leader's log nor in the bucket's manifest, so consumers "
                  "skip them",
                  STR_ARG(t->name), r->task.place.partition, r->next.gap_offset,
                  r->next.gap_end_offset - 1);
    image_unref(i);
}

static void on_committed(struct tier_keeper *k, struct run *run)
{
    struct led_partition *p = run->duty->partition;
    struct tier_round *r = &run->round;

    if (r->item.manifest != NULL) {
        if (r->next.gap_end_offset > r->memory.summary.gap_end_offset)
            report_gap(k, r);
        r->memory.summary = r->next;
        remember(p, &r->memory);
        p->wants_manifest = p->wants_manifest && !r->wants_manifest;
        p->needs_head = true;
        /* The round of the head reads the owner object, so an idle round need not. */
        k->owner_check_ns =
            MAX(k->owner_check_ns, after_ms(env_now_ns(k->node->env), setting(k, TIER_INTERVAL)));
        sweep_after_delay(k, p);
    }
    end_run(run, r->item.manifest != NULL ? 0 : setting(k, TIER_INTERVAL));
}

/* The sweep may not have tried to delete (TS12), so it ends no failure. */
static void on_sweep_committed(struct run *run)
{
    run->duty->partition->raised_limit = run->sweep.item.swept_generation;
    run->duty->due_ns = 0;
    run->task->is_outdated = true;
    end_run(run, 0);
}

static void on_item_outcome(struct tier_keeper *k, struct run *run, enum err e)
{
    if (e == ERR_NONE) {
        if (run->duty->kind == DUTY_ROUND)
            on_committed(k, run);
        else
            on_sweep_committed(run);
        return;
    }
    if (e == ERR_UNKNOWN_TOPIC_OR_PARTITION || e == ERR_FENCED_LEADER_EPOCH ||
        e == ERR_FENCED_STATE_EPOCH)
        run->task->is_outdated = true;
    else
        tier_task_fail(run->task, TIER_PROBLEM_QUORUM,
                       "the metadata quorum has not committed an upload (%s). See `fluxmq status`",
                       err_name(e));
    end_run(run, 0);
}

static void propose_uncommitted(struct tier_keeper *k);

static void on_outcome(struct proposal *p)
{
    struct commit *c = CONTAINER_OF(p, struct commit, proposal);
    struct tier_keeper *k = c->keeper;
    bool has_items =
        p->err == ERR_NONE && p->outcome != NULL && p->outcome->n_items == c->body.n_items;
    enum err whole = p->err != ERR_NONE ? p->err : ERR_UNKNOWN_SERVER_ERROR;
    size_t i = 0;

    list_for_each_safe (n, &c->runs)
        on_item_outcome(k, list_entry(n, struct run, node),
                        has_items ? (enum err)p->outcome->items[i++]->error : whole);
    proposal_release(p);
    free(c);
    k->commit = NULL;
    propose_uncommitted(k);
    go_on(k);
}

static void propose_uncommitted(struct tier_keeper *k)
{
    if (k->is_ended) {
        list_for_each_safe (n, &k->uncommitted)
            end_run(list_entry(n, struct run, node), 0);
        list_init(&k->uncommitted);
        return;
    }
    if (k->commit != NULL || list_empty(&k->uncommitted))
        return;

    struct commit *c = k->commit = xcalloc(1, sizeof *c);

    c->keeper = k;
    list_init(&c->runs);
    meta_tier_advance__init(&c->body);
    c->body.items = c->items;
    while (c->body.n_items < ITEMS_MAX && !list_empty(&k->uncommitted)) {
        struct run *r = list_entry(list_pop_front(&k->uncommitted), struct run, node);

        list_push_back(&c->runs, &r->node);
        c->items[c->body.n_items++] = r->duty->kind == DUTY_ROUND ? &r->round.item : &r->sweep.item;
    }
    meta_command__init(&c->command);
    c->command.body_case = META_COMMAND__BODY_TIER_ADVANCE;
    c->command.tier_advance = &c->body;
    tier_task_propose(k->node, &c->proposal, &c->command, on_outcome);
}

/* ---- jobs ---- */

static void end_round(struct tier_keeper *k, struct run *r)
{
    struct led_partition *p = r->duty->partition;

    remember(p, &r->round.memory);
    if (is_held(r) && !p->is_dropped && !list_linked(&p->held_node))
        list_push_back(&k->held, &p->held_node);
    if (r->round.has_item) {
        list_push_back(&k->uncommitted, &r->node);
        propose_uncommitted(k);
    } else if (r->round.awaits_sync) {
        end_run(r, MIN(setting(k, TIER_INTERVAL), (int64_t)SYNC_MS));
    } else {
        end_run(r, r->round.has_more && !is_held(r) ? 0 : setting(k, TIER_INTERVAL));
    }
}

static void end_sweep(struct tier_keeper *k, struct run *r)
{
    struct led_partition *p = r->duty->partition;
    int64_t least_ms = MAX(setting(k, TIER_INTERVAL), r->sweep.delay_ms / SWEEPS_PER_DELAY);

    if (!r->sweep.has_item && tier_watch_unstored(p, &r->sweep.check.suspects))
        tier_sweep_store_suspects(&r->sweep);
    if (r->sweep.has_item) {
        list_push_back(&k->uncommitted, &r->node);
        propose_uncommitted(k);
        return;
    }
    mutex_lock(&k->lock);
    p->erased = r->sweep.erased;
    mutex_unlock(&k->lock);
    p->wants_manifest = r->sweep.wants_manifest;
    end_run(r, r->sweep.has_more ? 0 : MAX(r->sweep.due_in_ms, least_ms));
}

static void on_worked(struct job *j)
{
    struct run *r = CONTAINER_OF(j, struct run, job);
    struct tier_keeper *k = r->duty->partition->keeper;

    k->running[r->duty->kind]--;
    if (r->duty->kind == DUTY_SWEEP)
        tier_watch_end(r->duty->partition, &r->sweep.check);
    if (r->task->failure.problem == TIER_PROBLEM_FOREIGN_HEAD && !k->is_ended)
        confirm_foreign_head(r);
    else if (r->duty->kind == DUTY_ROUND)
        end_round(k, r);
    else
        end_sweep(k, r);
    go_on(k);
}

static void work(struct job *j)
{
    struct run *r = CONTAINER_OF(j, struct run, job);

    if (r->duty->kind == DUTY_ROUND)
        tier_round_run(&r->round);
    else if (r->duty->partition->is_borrowed)
        tier_check_borrowed(&r->sweep.check, r->task);
    else
        tier_sweep_run(&r->sweep);
    if (r->duty->kind == DUTY_ROUND)
        tier_behind_check(r->task, &r->duty->partition->behind);
}

/* An idle node must also learn that its store is gone, or that another cluster has claimed the
 * prefix. So its first partition reads the owner object now and then. If a partition has failed,
 * only a request that succeeds ends the failure. */
static bool checks_owner(struct tier_keeper *k, const struct duty *d)
{
    uint64_t now_ns = env_now_ns(k->node->env);

    if (list_first(&k->partitions) != &d->partition->node || now_ns < k->owner_check_ns)
        return d->failure != NULL;
    k->owner_check_ns = after_ms(now_ns, OWNER_CHECK_MS_MIN);
    return true;
}

static void start(struct tier_keeper *k, struct duty *d, bool may_upload)
{
    struct led_partition *p = d->partition;
    struct run *r = xcalloc(1, sizeof *r);

    if (d->kind == DUTY_ROUND) {
        r->task = &r->round.task;
        r->round.quota = &k->quota;
        r->round.is_held = !may_upload;
        r->round.checks_owner = checks_owner(k, d);
        r->round.memory = p->memory;
        r->round.wants_manifest = p->wants_manifest;
        r->round.is_only_head = p->needs_head;
        p->needs_head = false;
    } else {
        r->task = &r->sweep.task;
        r->sweep.raised_limit = p->raised_limit;
        r->sweep.erased = p->erased;
        p->raised_limit = 0;
        r->sweep.must_check = tier_watch_begin(p, &r->sweep.check);
        r->sweep.delay_ms = MIN(setting(k, TIER_DELETE_DELAY), INT64_MAX / 4);
        /* A leader that has been replaced can leave keys at any time, so sweeps never end. */
        r->sweep.due_in_ms =
            MAX(r->sweep.delay_ms, 10 * MIN(setting(k, TIER_INTERVAL), (int64_t)INT32_MAX));
    }
    *r->task = (struct tier_task){.node = k->node,
                                  .bucket = k->bucket,
                                  .place = p->place,
                                  .topic_id = p->topic_id,
                                  .leader_epoch = p->leader_epoch};
    r->duty = d;
    r->job = (struct job){.work = work, .done = on_worked, .report_to = k->node->meta_loop};
    d->due_ns = UINT64_MAX;
    k->running[d->kind]++;
    k->active_count++;
    env_pool_submit(k->node->env, JOB_TIER_COPY, &r->job);
}

/* Until its head is stored, a restore would miss a committed manifest. So that round goes first. */
void tier_duty_enqueue(struct duty *d)
{
    struct list *queue = &d->partition->keeper->queues[d->kind];

    d->is_active = true;
    if (d->kind == DUTY_ROUND && d->partition->needs_head)
        list_push_front(queue, &d->node);
    else
        list_push_back(queue, &d->node);
}

static bool has_quota(struct tier_keeper *k)
{
    return !tier_quota_is_used_up(&k->quota, env_now_ns(k->node->env));
}

/* The partitions that wait for the quota upload in turn. Meanwhile their rounds go on without
 * uploads, so the quota does not delay retention. Returns false if no such turn can begin now. */
static bool start_held(struct tier_keeper *k)
{
    if (list_empty(&k->held) || !has_quota(k))
        return false;

    struct led_partition *p = list_entry(list_first(&k->held), struct led_partition, held_node);
    struct duty *d = &p->duties[DUTY_ROUND];

    if (list_linked(&d->node))
        list_remove(&d->node);
    else if (d->is_active)
        return false;
    if (!p->needs_head) /* that round uploads no records, so it is not the partition's turn */
        list_remove(&p->held_node);
    d->is_active = true;
    start(k, d, true);
    return true;
}

static bool start_next(struct tier_keeper *k, enum duty_kind kind)
{
    if (kind == DUTY_ROUND && start_held(k))
        return true;
    if (list_empty(&k->queues[kind]))
        return false;
    start(k, list_entry(list_pop_front(&k->queues[kind]), struct duty, node),
          list_empty(&k->held) && has_quota(k));
    return true;
}

void tier_duty_dispatch(struct tier_keeper *k)
{
    static const char *const thread_keys[DUTY_KINDS] = {
        [DUTY_ROUND] = "remote.log.manager.copier.thread.pool.size",
        [DUTY_SWEEP] = "remote.log.manager.expiration.thread.pool.size"};

    if (list_empty(&k->queues[DUTY_ROUND]) && list_empty(&k->queues[DUTY_SWEEP]) &&
        list_empty(&k->held))
        return;
    tier_quota_set_limit(&k->quota, setting(k, "remote.log.manager.copy.max.bytes.per.second"));
    for (int kind = 0; kind < DUTY_KINDS; kind++) {
        int64_t threads = MIN(setting(k, thread_keys[kind]), (int64_t)THREADS_MAX);

        while (k->running[kind] < threads)
            if (!start_next(k, (enum duty_kind)kind))
                break;
    }
}
