#include "broker/links/mirror_fetch.h"

#include <stdlib.h>
#include <string.h>

#include "broker/events/recorder.h"
#include "broker/config/topic_settings_cache.h"
#include "broker/links/link_client.h"
#include "broker/links/mirror_tiered.h"
#include "broker/network/worker.h"
#include "broker/tier/tier_query.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "raft-meta/fsm/feature_levels.h"
#include "storage/log/log_link.h"
#include "replication/replica_job.h"

#define TICK_NS       UINT64_C(1000000000)
#define EARLY_TICK_NS UINT64_C(50000000) /* between ticks, while the link changes */
#define PROOF_STEP_NS                                                                              \
    UINT64_C(200000000) /* a proof that is only newer by less is not published                     \
                         */
#define TIMEOUT_NS UINT64_C(15000000000)
#define LOG_GAP_NS UINT64_C(60000000000)
#define TURN_STEPS                                                                                 \
    256 /* with LINK_APPEND_BYTES_MAX, what a shard does in one turn of its worker                 \
         */
#define FRAME_BYTES 4096 /* an estimate of what a response takes beside its bytes and arrays */
/* A comparison waits so long for tiered records. The download goes on, and a retry finds it. */
#define TIER_TIMEOUT_MS 2000
#define TIER_READ_BYTES ((size_t)1 << 20)

enum { CHANNEL_FETCH, CHANNEL_METADATA };

struct mirror_fetch {
    struct mirror_fetch_options options;
    struct node *node;
    struct loop *loop;
    char link[LINK_NAME_BYTES_MAX + 1];
    uint64_t link_id;
    int64_t throttle_rate;
    struct link_fetcher *core;
    struct link_client *client;
    struct list tasks;
    struct list appends; /* those with records that are under way, the oldest first */
    struct list held; /* the jobs without records; each starts when its directory has no append */
    uint64_t turn;    /* counts the calls of step_partitions() */
    struct loop_timer timer, tick;
    struct message start, work, end, client_over, over;
    bool work_is_posted, is_ending;
    int holds; /* the shard is freed when none is left: its client, messages, jobs and reports */
    uint64_t next_log_ns, ticked_ns;
};

struct fetch_call {
    struct link_call call;
    struct link_request request;
    struct link_frame frame;
    struct mirror_fetch *shard;
    int extra_references; /* each append takes one */
};

struct append_job {
    struct replica_job job;
    struct list_node node;
    struct mirror_task *task;
    uint64_t turn;
    struct link_frame *frame; /* NULL: the job only waits for the directory's earlier appends */
    struct replica_link_append what;
    size_t taken, room;
    enum err err;
};

/* An action that runs on the pool. These are rare, so a task keeps no room for one. */
struct task_job {
    struct job job;
    struct mirror_task *task;
    enum err result;
    struct replica_link_tail tail;
    struct link_compare compare;
    struct link_comparison comparison;
    bool is_tiered;          /* the mirror is, and the job is a comparison */
    struct tier_query query; /* for the records to compare that are not local */
    uint8_t records[];       /* to compare; a copy, because the job may outlive the response */
};

struct shard_update {
    struct message message;
    struct mirror_fetch *shard;
};

static void drive(struct mirror_fetch *s);

static struct link_time time_of(const struct mirror_fetch *s)
{
    struct link_time now = {.ns = env_now_ns(s->node->env)};

    now.unix_ms = env_unix_ms(s->node->env);
    return now;
}

static const struct image *image_of(const struct mirror_fetch *s)
{
    return image_cache_get(&s->options.worker->images);
}

static void release(struct mirror_fetch *s)
{
    if (--s->holds > 0)
        return;
    link_fetcher_free(s->core);
    loop_post(s->node->meta_loop, &s->over);
}

/* ---- requests ---- */

static void free_call(struct link_frame *frame)
{
    struct fetch_call *c = CONTAINER_OF(frame, struct fetch_call, frame);

    if (c->extra_references-- > 0)
        return;
    link_call_release(&c->call);
    free(c);
}

static enum link_request_failure failure_of(enum link_failure failure)
{
    if (failure == LINK_BAD_RESPONSE)
        return LINK_REQUEST_UNREADABLE;
    return failure == LINK_OTHER_CLUSTER ? LINK_REQUEST_OTHER_CLUSTER : LINK_REQUEST_FAILED;
}

static void on_response(struct link_call *call)
{
    struct fetch_call *c = CONTAINER_OF(call, struct fetch_call, call);
    struct mirror_fetch *s = c->shard;
    struct link_time now = time_of(s);

    if (call->failure == LINK_OK && call->api_key == API_FETCH) {
        if (s->throttle_rate > 0)
            throttle_count(s->options.throttle, call->frame_size, now.ns);
        c->frame.bytes = call->frame_size + call->arena.bytes_used + FRAME_BYTES;
        c->frame.release = free_call;
        link_fetcher_on_fetch(s->core, &c->request, call->response, &c->frame, now);
    } else {
        if (call->failure != LINK_OK)
            link_fetcher_on_failure(s->core, &c->request, failure_of(call->failure), call->why.text,
                                    now);
        else if (call->api_key == API_METADATA)
            link_fetcher_on_metadata(s->core, &c->request, call->response, now);
        else
            link_fetcher_on_list_offsets(s->core, &c->request, call->response, now);
        free_call(&c->frame);
    }
    drive(s);
}

static void ask(struct mirror_fetch *s, const struct link_request *q)
{
    struct fetch_call *c = xcalloc(1, sizeof *c);

    c->shard = s;
    c->request = *q;
    c->call = (struct link_call){
        .broker = q->broker < 0 ? LINK_ANY_BROKER : q->broker,
        .channel = q->api_key == API_METADATA ? CHANNEL_METADATA : CHANNEL_FETCH,
        .api_key = q->api_key,
        .version_min = q->version_min,
        .version_max = api_find(q->api_key)->version_max_stable,
        .request = &c->request.body,
        .response_bytes_max = q->response_bytes_max,
        .timeout_ns = TIMEOUT_NS,
        .done = on_response,
    };
    link_client_ask(s->client, &c->call);
}

static void send_requests(struct mirror_fetch *s)
{
    struct link_time now = time_of(s);
    struct link_request q;

    link_fetcher_set_throttle(s->core, s->throttle_rate,
                              s->throttle_rate > 0 ? throttle_until_ns(s->options.throttle, now.ns)
                                                   : 0);
    while (link_fetcher_next_request(s->core, now, &q))
        ask(s, &q);

    uint64_t due_ns = link_fetcher_due_ns(s->core);

    if (due_ns != UINT64_MAX)
        loop_timer_set(&s->timer, due_ns);
}

/* ---- what a task shows and sees ---- */

static void publish_proof(struct mirror_task *t, bool is_partial)
{
    uint64_t equal_ns = link_partition_equal_ns(&t->core);
    const struct replica_link_proof proof = {equal_ns, equal_ns != 0 ? t->core.rules.promotion : 0,
                                             is_partial};

    if (t->replica == NULL ||
        ((equal_ns == 0) == (t->proof.equal_ns == 0) && proof.promotion == t->proof.promotion &&
         elapsed_ns(equal_ns, t->proof.equal_ns) < PROOF_STEP_NS))
        return;
    t->proof = proof;
    replica_link_set_proof(t->replica, t->leader_epoch, &proof);
}

static void publish(struct mirror_task *t)
{
    const struct link_partition *p = &t->core;
    const char *problem = link_partition_problem(p);
    struct mirror_status *status = &t->status;

    mutex_lock(&t->shared->lock);
    if (t->counts != NULL) {
        t->counts->bytes += p->appended_bytes - t->counted.bytes;
        t->counts->records += p->appended_records - t->counted.records;
        t->counts->skipped_offsets += p->skipped_offsets - t->counted.skipped_offsets;
    }
    status->skipped_offsets += (int64_t)(p->skipped_offsets - t->counted.skipped_offsets);
    if (p->source_end >= 0) {
        status->source_end = p->source_end;
        status->source_start = p->start_seen;
        status->heard_ns = link_partition_heard(p).ns;
    }
    if (p->complete.ns != 0)
        status->complete = p->complete;
    if (problem == NULL || status->problem == NULL || strcmp(problem, status->problem) != 0) {
        free(status->problem);
        status->problem = problem != NULL ? xstrdup(problem) : NULL;
    }
    status->was_stopped &= !p->is_equal;
    status->is_partial |= p->partial_comparisons > 0;

    bool is_partial = status->is_partial;

    mutex_unlock(&t->shared->lock);
    publish_proof(t, is_partial);
    t->counted = (struct mirror_counts){p->appended_bytes, p->appended_records, p->skipped_offsets};
}

/* Y13. A log with records has a source epoch in the image, unless a disaster recovery or `link
 * reverse` has removed it. After a recovery, the log may know of a later promotion. */
static bool needs_proof(struct mirror_task *t, const struct mirror_partition *m, bool is_empty)
{
    if (m->needs_proof || t->was_stopped)
        return true;
    return m->source_epoch < 0 && !is_empty &&
           (!t->core.rules.is_reversed ||
            log_link_writable_epoch(replica_log(t->replica)) > m->writable_epoch);
}

static bool find_tier(const struct mirror_task *t, struct tier_view *out)
{
    return tier_view_of(image_of(t->shard), &t->topic_id, t->partition, out);
}

/* The core sees the bucket and the local log as one log. Just before a skip, the image's start
 * offset lies above the log's end. */
static void add_tier(const struct mirror_task *t, struct link_log *out)
{
    struct replica_link_view *v = &out->view;
    struct tier_view tier;

    out->is_tiered = find_tier(t, &tier);
    if (!out->is_tiered)
        return;
    v->log_start_offset = MIN(tier_view_start(&tier, v->log_start_offset), v->log_end_offset);
    v->is_empty = v->log_start_offset == v->log_end_offset;
}

/* Returns `out`, or NULL if the replica cannot take records in the task's leader epoch. */
static const struct link_log *look(struct mirror_task *t, struct link_log *out)
{
    if (t->replica == NULL)
        t->replica = replica_manager_find(t->shared->node->replicas, &t->topic_id, t->partition);
    if (t->replica == NULL || !replica_link_view(t->replica, &out->view) ||
        out->view.leader_epoch != t->leader_epoch)
        return NULL;
    add_tier(t, out);

    struct mirror_partition m =
        link_table_partition(image_links(image_of(t->shard)), &t->topic_id, t->partition);

    out->epoch = (struct link_epoch){.epoch = m.source_epoch,
                                     .previous = m.previous_source_epoch,
                                     .offset = m.source_epoch_offset};
    out->needs_proof = needs_proof(t, &m, out->view.is_empty);

    int32_t last_epoch =
        m.copied_below_epoch > 0
            ? log_leader_epoch_at(replica_log(t->replica), out->view.log_end_offset - 1)
            : -1;

    out->is_copy_only = last_epoch >= 0 && last_epoch < m.copied_below_epoch;
    return out;
}

static void drop_suspects(struct mirror_task *t)
{
    link_suspects_free(t->suspects);
    t->suspects = NULL;
}

static void tick_task(struct mirror_task *t, struct link_time now)
{
    struct worker *w = t->shard->options.worker;
    const struct image *i = image_of(t->shard);
    const struct mirror_image *m = link_table_mirror(image_links(i), &t->topic_id);
    const struct link_image *link = m != NULL ? link_table_find(image_links(i), m->link) : NULL;
    struct link_log log;

    if (link == NULL)
        return; /* its removal is on the way */

    const struct topic_settings *settings =
        topic_settings_cache_get(w->topic_settings, i, image_topic_by_id(i, &t->topic_id));
    const struct link_rules rules = {.is_compacted = settings->compacted,
                                     .has_caught_up = m->has_caught_up,
                                     .is_reversed = m->reversed_unix_ms != 0,
                                     .is_first_copy = !m->has_caught_up && m->reversed_unix_ms == 0,
                                     .promotion = m->promotion,
                                     .delete_retention_ms = settings->log.delete_retention_ms,
                                     .caught_up_unix_ms = m->caught_up_unix_ms,
                                     .copies_offsets = link->settings.groups.len > 0,
                                     .offsets_unix_ms = link->offsets_unix_ms};

    link_partition_tick(&t->core, &rules, look(t, &log), now);
    if (t->awaited != LINK_DO_COMPARE && t->core.audit.state != LINK_AUDIT_RUNNING)
        drop_suspects(t);
    publish(t);
}

/* ---- actions ---- */

void mirror_task_free(struct mirror_task *t)
{
    replica_unref(t->replica);
    drop_suspects(t);
    free(t->status.problem);
    free(t);
}

/* A removed task only waits for this, and its shard may be gone. `j` is NULL unless the action
 * has run on the pool. */
static void end_action(struct mirror_task *t, enum err err, const struct task_job *j)
{
    enum link_action_kind kind = t->awaited;

    t->awaited = LINK_DO_NOTHING;
    if (t->is_removed) {
        mirror_task_free(t);
        return;
    }
    if (j == NULL)
        link_partition_on_done(&t->core, kind, err, NULL, time_of(t->shard));
    else if (kind == LINK_DO_COMPARE)
        link_partition_on_compared(&t->core, err, &j->comparison, time_of(t->shard));
    else
        link_partition_on_done(&t->core, kind, err, &j->tail, time_of(t->shard));
    drive(t->shard);
}

static void on_wake(struct message *m)
{
    end_action(CONTAINER_OF(m, struct mirror_task, wake), ERR_NONE, NULL);
}

static void on_room(struct log_room_waiter *w)
{
    struct mirror_task *t = CONTAINER_OF(w, struct mirror_task, room_wait);

    loop_post(t->report.loop, &t->wake);
}

static void on_replica_moved(struct replica_wait *w, enum replica_event event)
{
    struct mirror_task *t = CONTAINER_OF(w, struct mirror_task, replica_wait);

    (void)event;
    t->was_woken = true;
    loop_post(t->report.loop, &t->wake);
}

/* Returns false if `wake` is already on its way. */
static bool cancel_replica_wait(struct mirror_task *t)
{
    replica_wait_remove(t->replica, &t->replica_wait);
    return !t->was_woken;
}

static void await_replicas(struct mirror_task *t, int64_t offset)
{
    struct link_log log;

    t->was_woken = false;
    t->replica_wait = (struct replica_wait){.offset = offset, .wake = on_replica_moved};
    (void)replica_wait_add(t->replica, &t->replica_wait);
    if ((look(t, &log) == NULL || log.view.high_watermark >= offset) && cancel_replica_wait(t))
        on_replica_moved(&t->replica_wait, REPLICA_ADVANCED);
}

static void record_deletion(const struct mirror_task *t, int64_t start)
{
    struct node *n = t->shard->node;
    char principal[sizeof "Link:" + LINK_NAME_BYTES_MAX];

    (void)snprintf(principal, sizeof principal, "Link:%s", t->shard->link);
    recorder_observe(n->recorder,
                     event_at_node(EVENT_MIRROR_TRIMMED, n->config->node_id, str_from(t->topic),
                                   str_from(principal)),
                     "the records of %s-%d below offset %lld were deleted, as at the source",
                     t->topic, t->partition, (long long)start);
}

/* TS6: only a command raises the start offset of a tiered topic. */
static void report_start(struct mirror_task *t, const struct tier_view *tier, int64_t offset)
{
    t->report.start_offset = offset;
    t->report.folder = tier->place.folder;
    t->report.reason = NULL;
    t->report.message.run = t->shared->on_report;
    loop_post(t->shard->node->meta_loop, &t->report.message);
}

static void advance_start(struct mirror_task *t, int64_t offset, struct link_time now)
{
    struct tier_view tier;

    if (find_tier(t, &tier)) {
        t->shard->holds++;
        t->job_offset = offset;
        report_start(t, &tier, offset);
        return;
    }

    struct log *l = replica_log(t->replica);
    int64_t start = log_start_offset(l);
    enum err e = replica_link_advance_start(t->replica, t->leader_epoch, offset);

    if (log_start_offset(l) > start)
        record_deletion(t, log_start_offset(l));
    t->awaited = LINK_DO_NOTHING;
    link_partition_on_done(&t->core, LINK_DO_ADVANCE_START, e, NULL, now);
}

static void run_append(struct replica_job *job)
{
    struct append_job *j = CONTAINER_OF(job, struct append_job, job);

    if (j->frame != NULL)
        j->err = replica_link_append(job->replica, &j->what, &j->taken, &j->room);
}

static void start_held_jobs(struct mirror_fetch *s, const struct log_dir *dir)
{
    list_for_each (n, &s->appends) {
        if (log_directory(replica_log(list_entry(n, struct append_job, node)->job.replica)) == dir)
            return;
    }
    list_for_each_safe (n, &s->held) {
        struct append_job *j = list_entry(n, struct append_job, node);

        if (log_directory(replica_log(j->task->replica)) != dir)
            continue;
        list_remove(n);
        replica_job_start(&j->job, j->task->replica, s->loop);
    }
}

static void on_appended(struct replica_job *job)
{
    struct append_job *j = CONTAINER_OF(job, struct append_job, job);
    struct mirror_task *t = j->task;
    struct mirror_fetch *s = t->shard;

    if (t->is_removed) {
        mirror_task_free(t);
    } else {
        link_partition_on_appended(&t->core, j->taken, j->err, time_of(s));
        if (j->err == ERR_AGAIN)
            log_wait_for_room(replica_log(job->replica), j->room, &t->room_wait);
        else
            t->awaited = LINK_DO_NOTHING;
        publish(t);
    }
    if (j->frame != NULL) {
        list_remove(&j->node);
        free_call(j->frame);
        start_held_jobs(s, log_directory(replica_log(job->replica)));
    }
    free(j);
    drive(s);
    release(s);
}

/* A blocked append keeps its response in memory. So a directory takes the appends of one turn at a
 * time. */
static bool has_earlier_append(const struct mirror_fetch *s, const struct log_dir *dir)
{
    list_for_each (n, &s->appends) {
        const struct append_job *j = list_entry(n, struct append_job, node);

        if (j->turn == s->turn)
            break;
        if (log_directory(replica_log(j->job.replica)) == dir)
            return true;
    }
    return false;
}

static void append(struct mirror_task *t, const struct link_action *a, struct link_time now)
{
    struct mirror_fetch *s = t->shard;
    struct append_job *j = xmalloc(sizeof *j);

    *j = (struct append_job){.job = {.work = run_append, .done = on_appended},
                             .task = t,
                             .turn = s->turn,
                             .what = {.leader_epoch = t->leader_epoch,
                                      .expected_end = a->offset,
                                      .records = a->records,
                                      .records_size = a->records_size,
                                      .now_unix_ms = now.unix_ms}};
    s->holds++;
    if (has_earlier_append(s, log_directory(replica_log(t->replica)))) {
        if (MUTANT(761))
            replica_job_start(&j->job, t->replica, s->loop);
        else
            list_push_back(&s->held, &j->node);
        return;
    }
    j->frame = a->frame;
    CONTAINER_OF(j->frame, struct fetch_call, frame)->extra_references++;
    list_push_back(&s->appends, &j->node);
    replica_job_start(&j->job, t->replica, s->loop);
}

static void work_job(struct job *job)
{
    struct task_job *j = CONTAINER_OF(job, struct task_job, job);
    struct mirror_task *t = j->task;

    if (j->is_tiered)
        j->result = mirror_tiered_compare(replica_log(t->replica), &j->query.read.log.data,
                                          j->query.read.next_offset, j->compare, &j->comparison);
    else if (t->awaited == LINK_DO_COMPARE)
        j->result = replica_link_compare(t->replica, j->compare, &j->comparison);
    else if (t->awaited == LINK_DO_RESTART)
        j->result = replica_link_restart(t->replica, t->leader_epoch, t->job_offset);
    else
        j->result = replica_link_tail(t->replica, &j->tail);
}

static void on_job_done(struct job *job)
{
    struct task_job *j = CONTAINER_OF(job, struct task_job, job);
    struct mirror_task *t = j->task;
    struct mirror_fetch *s = t->shard;

    if (!t->is_removed && t->awaited == LINK_DO_RESTART && j->result == ERR_NONE && t->core.end > 0)
        log_warn(s->node->logger, "link",
                 "%s-%d: the source of link %s deleted offsets %lld to %lld before they were "
                 "copied; the mirror now starts after them",
                 t->topic, t->partition, s->link, (long long)t->core.end,
                 (long long)t->job_offset - 1);
    end_action(t, j->result, j);
    ioqueue_deinit(&j->query.read.log.data);
    free(j);
    release(s);
}

static void on_tiered_read(struct tier_query *q)
{
    struct task_job *j = CONTAINER_OF(q, struct task_job, query);

    if (q->err == ERR_NONE) {
        log_dir_submit(log_directory(replica_log(j->task->replica)), JOB_CATCH_UP, &j->job);
        return;
    }
    j->result = ERR_OFFSET_NOT_AVAILABLE;
    on_job_done(&j->job);
}

/* Returns whether the comparison begins below the local start, and now waits for the bucket. */
static bool read_tiered(struct task_job *j)
{
    struct mirror_fetch *s = j->task->shard;
    int64_t local_start = log_start_offset(replica_log(j->task->replica));
    struct tier_view tier;

    j->is_tiered = find_tier(j->task, &tier);
    if (!j->is_tiered)
        return false;
    j->compare.from = MAX(j->compare.from, tier_view_start(&tier, local_start));
    j->query.read.next_offset = -1;
    if (j->compare.from >= local_start)
        return false;
    j->query = (struct tier_query){
        .question = TIER_QUERY_READ,
        .view = tier,
        .options = {.offset = j->compare.from,
                    .offset_limit = local_start,
                    .bytes_max = TIER_READ_BYTES,
                    .at_least_one = true},
        .loop = s->loop,
        .deadline_ns = after_ms(env_now_ns(s->node->env), TIER_TIMEOUT_MS),
        .done = on_tiered_read,
    };
    tier_query_start(tier_reader_of(s->node), &j->query);
    return true;
}

/* `compare` is NULL for the other actions. */
static void submit_job(struct mirror_task *t, const struct link_compare *compare)
{
    struct task_job *j = xmalloc(sizeof *j + (compare != NULL ? compare->records_size : 0));

    *j = (struct task_job){
        .job = {.work = work_job, .report_to = t->shard->loop, .done = on_job_done}, .task = t};
    if (compare != NULL) {
        j->compare = *compare;
        j->compare.records = memcpy(j->records, compare->records, compare->records_size);
    }
    if (compare == NULL || !read_tiered(j))
        log_dir_submit(log_directory(replica_log(t->replica)), JOB_CATCH_UP, &j->job);
}

/* Y19: the image counts a loss before the log skips it, so that no crash can hide it. A first copy
 * that begins at the source's start offset loses nothing. */
static bool must_report_skip(struct mirror_task *t)
{
    const struct image *i = image_of(t->shard);

    return (t->core.end > 0 || t->core.rules.has_caught_up) &&
           image_feature(i, "fluxmq.version") >= SAFE_LINKS_LEVEL &&
           link_table_partition(image_links(i), &t->topic_id, t->partition).skipped_end <
               t->job_offset;
}

static void report_skip(struct mirror_task *t)
{
    t->report.skip_from = t->core.end;
    t->report.skip_to = t->job_offset;
    t->report.reason = NULL;
    t->report.message.run = t->shared->on_report;
    loop_post(t->shard->node->meta_loop, &t->report.message);
}

/* A tiered mirror gets its new start offset before the skip. So the bucket's records are deleted
 * together with the local ones, and the skipped offsets never count as a gap in the bucket. */
static void restart(struct mirror_task *t)
{
    struct tier_view tier;

    if (must_report_skip(t))
        report_skip(t);
    else if (find_tier(t, &tier) && tier.state.start_offset < t->job_offset)
        report_start(t, &tier, t->job_offset);
    else
        submit_job(t, NULL);
}

static bool has_taken_start(const struct mirror_task *t)
{
    struct tier_view tier;

    return find_tier(t, &tier) && tier.state.start_offset >= t->report.start_offset;
}

/* Only the image shows whether a report was taken. */
static void on_reported(struct message *m)
{
    struct mirror_task *t = CONTAINER_OF(m, struct mirror_task, report.message);
    struct mirror_fetch *s = t->shard;
    struct mirror_partition now =
        link_table_partition(image_links(image_of(s)), &t->topic_id, t->partition);
    bool is_taken = !now.needs_proof && now.source_epoch == t->report.epoch.epoch &&
                    now.source_epoch_offset == t->report.epoch.offset;

    if (t->report.start_offset > 0)
        is_taken = has_taken_start(t);
    else if (t->awaited == LINK_DO_RESTART)
        is_taken = now.skipped_end >= t->job_offset;
    free(t->report.reason);
    t->report.skip_to = t->report.start_offset = 0;
    if (is_taken && t->awaited == LINK_DO_RESTART && !t->is_removed) {
        restart(t);
        return;
    }
    if (is_taken && t->awaited == LINK_DO_ADVANCE_START)
        record_deletion(t, t->job_offset);
    end_action(t, is_taken && t->awaited != LINK_DO_RESTART ? ERR_NONE : ERR_REQUEST_TIMED_OUT,
               NULL);
    release(s);
}

static void compare(struct mirror_task *t, const struct link_action *a)
{
    if (!a->compare.audits || a->compare.is_first)
        drop_suspects(t);
    if (a->compare.audits && a->compare.is_first)
        t->suspects = link_suspects_new(t->shard->options.worker->seed);
    t->shard->holds++;
    submit_job(t, &(struct link_compare){.records = a->compare.records,
                                         .records_size = a->records_size,
                                         .from = a->offset,
                                         .end = a->compare.end,
                                         .suspects = t->suspects});
}

static void act(struct mirror_task *t, const struct link_action *a, struct link_time now)
{
    struct mirror_fetch *s = t->shard;

    t->awaited = a->kind;
    switch (a->kind) {
    case LINK_DO_NOTHING:
        break;
    case LINK_DO_APPEND:
        append(t, a, now);
        break;
    case LINK_DO_ADVANCE_START:
        advance_start(t, a->offset, now);
        break;
    case LINK_DO_AWAIT_REPLICAS:
        await_replicas(t, a->offset);
        break;
    case LINK_DO_COMPARE:
        compare(t, a);
        break;
    case LINK_DO_RESTART:
    case LINK_DO_READ_LAST_BATCH:
        s->holds++;
        t->job_offset = a->offset;
        if (a->kind == LINK_DO_RESTART)
            restart(t);
        else
            submit_job(t, NULL);
        break;
    case LINK_DO_REPORT_EPOCH:
    case LINK_DO_STOP:
        s->holds++;
        t->report.epoch = a->epoch;
        t->report.reason = a->kind == LINK_DO_STOP ? xstrdup(a->reason) : NULL;
        t->report.message.run = t->shared->on_report;
        loop_post(s->node->meta_loop, &t->report.message);
        break;
    }
}

/* ---- what drives a shard ---- */

static void post_work(struct mirror_fetch *s)
{
    if (s->work_is_posted)
        return;
    s->work_is_posted = true;
    s->holds++;
    loop_post(s->loop, &s->work);
}

/* It stops early, so that the worker's connections get their turn. */
static void step_partitions(struct mirror_fetch *s)
{
    struct link_time now = time_of(s);
    size_t bytes = 0;

    s->turn++;
    for (int steps = 0; steps < TURN_STEPS && bytes < LINK_APPEND_BYTES_MAX / 2; steps++) {
        struct link_partition *p = link_fetcher_next_partition(s->core);
        struct link_log log;

        if (p == NULL)
            return;

        struct mirror_task *t = CONTAINER_OF(p, struct mirror_task, core);

        if (t->awaited == LINK_DO_NOTHING) {
            struct link_action a = link_partition_step(p, look(t, &log), now);

            bytes += a.records_size;
            act(t, &a, now);
        }
        publish(t);
    }
}

static void on_work(struct message *m)
{
    struct mirror_fetch *s = CONTAINER_OF(m, struct mirror_fetch, work);

    s->work_is_posted = false;
    if (!s->is_ending) {
        step_partitions(s);
        drive(s);
    }
    release(s);
}

/* The requests leave before the records are appended, which begins in the next turn. */
static void drive(struct mirror_fetch *s)
{
    if (s->is_ending)
        return;
    send_requests(s);
    if (link_fetcher_has_work(s->core))
        post_work(s);
}

static void on_timer(struct loop_timer *timer)
{
    drive(CONTAINER_OF(timer, struct mirror_fetch, timer));
}

static void on_tick(struct loop_timer *timer)
{
    struct mirror_fetch *s = CONTAINER_OF(timer, struct mirror_fetch, tick);
    struct link_time now = time_of(s);

    list_for_each (n, &s->tasks) {
        struct mirror_task *t = list_entry(n, struct mirror_task, node);

        tick_task(t, now);

        const char *problem = link_partition_problem(&t->core);

        /* When many mirrors are created at once, a replica may not exist for some seconds. */
        if (problem != NULL && t->replica != NULL && now.ns >= s->next_log_ns) {
            s->next_log_ns = now.ns + LOG_GAP_NS;
            log_warn(s->node->logger, "link",
                     "%s-%d cannot fetch from the source of link %s: %s; `fluxmq link describe %s` "
                     "shows all partitions",
                     t->topic, t->partition, s->link, problem, s->link);
        }
    }
    s->ticked_ns = now.ns;
    loop_timer_set(&s->tick, now.ns + TICK_NS);
    drive(s);
}

/* ---- messages from the meta thread ---- */

static void on_add(struct message *m)
{
    struct mirror_task *t = CONTAINER_OF(m, struct mirror_task, wake);
    struct mirror_fetch *s = t->shard;

    t->wake.run = on_wake;
    t->room_wait.ready = on_room;
    t->report.done = on_reported;
    t->report.loop = s->loop;
    list_push_back(&s->tasks, &t->node);
    link_fetcher_add(s->core, &t->core, str_from(t->topic), &t->source_topic_id, t->partition);
    tick_task(t, time_of(s));
    post_work(s);
}

static void on_remove(struct message *m)
{
    struct mirror_task *t = CONTAINER_OF(m, struct mirror_task, remove);

    /* Y12: no break would be noticed from now on, and the replica may learn of a pause only later.
     */
    if (t->replica != NULL)
        replica_link_set_proof(t->replica, t->leader_epoch, &(struct replica_link_proof){0});
    t->is_removed = true;
    list_remove(&t->node);
    link_fetcher_remove(&t->core);
    post_work(t->shard);
    if (t->awaited == LINK_DO_NOTHING ||
        (t->awaited == LINK_DO_AWAIT_REPLICAS && cancel_replica_wait(t)))
        mirror_task_free(t);
}

void mirror_fetch_add(struct mirror_task *t)
{
    t->wake.run = on_add;
    loop_post(t->shard->loop, &t->wake);
}

void mirror_fetch_remove(struct mirror_task *t)
{
    t->remove.run = on_remove;
    loop_post(t->shard->loop, &t->remove);
}

static void on_update(struct message *m)
{
    struct shard_update *u = CONTAINER_OF(m, struct shard_update, message);
    struct mirror_fetch *s = u->shard;
    const struct link_image *link = link_table_find(image_links(image_of(s)), str_from(s->link));

    free(u);
    if (link == NULL || link->id != s->link_id)
        return;
    s->throttle_rate = link->settings.throttle;
    link_client_update(s->client, link);
    loop_timer_set(&s->tick, s->ticked_ns + EARLY_TICK_NS); /* a promotion may have begun */
    drive(s);
}

void mirror_fetch_update(struct mirror_fetch *s)
{
    struct shard_update *u = xcalloc(1, sizeof *u);

    u->message.run = on_update;
    u->shard = s;
    loop_post(s->loop, &u->message);
}

static void on_closed(void *ctx, int32_t broker, int channel)
{
    struct mirror_fetch *s = ctx;

    if (channel != CHANNEL_FETCH || s->is_ending)
        return;
    link_fetcher_on_disconnect(s->core, broker);
    post_work(s);
}

static void on_start(struct message *m)
{
    struct mirror_fetch *s = CONTAINER_OF(m, struct mirror_fetch, start);
    const struct link_image *link =
        link_table_find(image_links(s->options.image), str_from(s->link));
    const struct config *config = s->node->config;

    s->link_id = link->id;
    s->throttle_rate = link->settings.throttle;
    s->client = link_client_new(s->node, s->loop, link);
    link_client_watch(s->client, on_closed, s);
    image_unref(s->options.image);
    s->core = link_fetcher_new(&(struct link_fetcher_options){
        .buffer = &s->options.shared->buffer,
        .fetch_bytes_max = (size_t)config_number(config, NULL, "link.fetch.max.bytes"),
        .batch_bytes_max = (size_t)config_number(config, NULL, "socket.request.max.bytes"),
        .seed = s->options.worker->seed});
    loop_timer_init(&s->timer, s->loop, on_timer);
    loop_timer_init(&s->tick, s->loop, on_tick);
    loop_timer_set(&s->tick, env_now_ns(s->node->env) + TICK_NS);
}

static void on_client_over(struct message *m)
{
    release(CONTAINER_OF(m, struct mirror_fetch, client_over));
}

static void on_end(struct message *m)
{
    struct mirror_fetch *s = CONTAINER_OF(m, struct mirror_fetch, end);

    s->is_ending = true;
    loop_timer_stop(&s->timer);
    loop_timer_stop(&s->tick);
    link_client_end(s->client, &s->client_over);
}

static void on_over(struct message *m)
{
    struct mirror_fetch *s = CONTAINER_OF(m, struct mirror_fetch, over);

    s->options.on_end(s->options.ctx);
    free(s);
}

struct mirror_fetch *mirror_fetch_new(const struct mirror_fetch_options *o)
{
    struct mirror_fetch *s = xcalloc(1, sizeof *s);

    CHECK(o->link.len <= LINK_NAME_BYTES_MAX);
    s->options = *o;
    s->options.image = image_ref(o->image);
    s->node = o->shared->node;
    s->loop = o->worker->loop;
    memcpy(s->link, o->link.ptr, (size_t)o->link.len);
    list_init(&s->tasks);
    list_init(&s->appends);
    list_init(&s->held);
    s->holds = 1;
    s->start.run = on_start;
    s->work.run = on_work;
    s->end.run = on_end;
    s->client_over.run = on_client_over;
    s->over.run = on_over;
    loop_post(s->loop, &s->start);
    return s;
}

void mirror_fetch_end(struct mirror_fetch *s)
{
    loop_post(s->loop, &s->end);
}
