#include "replication/fetch_loads.h"

#include <stdlib.h>

#include "protocol/base/fair_queue.h"
#include "protocol/base/hmap.h"
#include "protocol/base/mutant.h"
#include "replication/replica_manager.h"
#include "storage/log/log_read_turn.h"

#define ATTEMPTS_MAX   3
#define LOAD_BYTES_MIN ((size_t)64 << 10)
/* Small loads share a job, because the end of each job makes the request visit its partitions. */
#define JOB_LOADS_MAX 256
#define JOB_BYTES     ((size_t)1 << 20)
#define RECENT_NS     UINT64_C(1000000000)

/* The loads of one log directory. */
struct lane {
    struct lane *next;
    int pool_set;
    struct fair_queue queue;
    int load_count, job_count;
    size_t unsent_bytes; /* of the loads that are not queued */
    uint64_t cost_ns;    /* of its last job */
};

enum load_state { LOAD_QUEUED, LOAD_RUNNING, LOAD_ENDED };

struct load {
    struct hmap_node node;
    struct heap_node place;
    struct lane *lane;
    struct uuid topic_id;
    int32_t partition;
    enum load_state state;
    const struct log_dir *asked_dir;
    int attempts;
    bool is_awaited; /* a read from `offset` was cold */
    bool is_kept;
    uint64_t awaited_ns; /* when a read first had to wait for it, or 0 */
    size_t expected_bytes;
    /* While it runs, the worker changes none of the rest, and reads only the first three. */
    int64_t offset;
    size_t bytes;
    bool is_ahead;
    bool was_warm, has_failed;
    struct log_consumer consumer;
    struct log *log; /* NULL if the replica is gone */
};

struct load_job {
    struct job job;
    struct fetch_loads *owner;
    bool is_follower;
    int count, ended_count;
    uint64_t took_ns;
    struct load *loads[JOB_LOADS_MAX];
};

struct fetch_loads {
    struct fetch_loads_options options;
    int refs, job_count;
    atomic_bool is_closed;
    bool is_follower;
    size_t window_bytes;
    struct hmap loads;
    struct lane *lanes;
    uint64_t arrivals, recent_until_ns, took_ns;
    void (*on_arrival)(void *ctx);
    void *ctx;
};

/* ---- the table ---- */

static uint64_t hash_of(const struct fetch_loads *l, const struct log_identity *id)
{
    return hash_bytes(l->loads.seed + (uint32_t)id->partition, &id->topic_id, sizeof id->topic_id);
}

static struct load *find(struct fetch_loads *l, const struct log *log)
{
    if (l->loads.count == 0)
        return NULL;

    const struct log_identity *id = log_identity(log);

    for (struct hmap_node *n = hmap_first_with_hash(&l->loads, hash_of(l, id)); n != NULL;
         n = hmap_next_with_hash(n)) {
        struct load *x = CONTAINER_OF(n, struct load, node);

        if (x->partition == id->partition && uuid_eq(&x->topic_id, &id->topic_id))
            return x;
    }
    return NULL;
}

static struct lane *lane_of(struct fetch_loads *l, const struct log *log)
{
    int pool_set = log_dir_pool_set(log_directory(log));
    struct lane *lane = l->lanes;

    while (lane != NULL && lane->pool_set != pool_set)
        lane = lane->next;
    if (lane == NULL) {
        lane = xmalloc(sizeof *lane);
        *lane = (struct lane){.next = l->lanes, .pool_set = pool_set};
        fair_queue_init(&lane->queue);
        l->lanes = lane;
    }
    return lane;
}

static void enqueue(struct load *x)
{
    x->state = LOAD_QUEUED;
    heap_node_init(&x->place);
    fair_queue_push(&x->lane->queue, &x->place, x->expected_bytes);
}

/* Returns NULL at the limit. */
static struct load *add(struct fetch_loads *l, const struct log *log, int64_t offset, size_t bytes)
{
    const struct log_identity *id = log_identity(log);
    struct lane *lane = lane_of(l, log);

    if (!l->is_follower && lane->load_count >= FETCH_LOADS_CONSUMER_MAX)
        return NULL;

    size_t left = (size_t)log_bytes_between(log, offset, log_end_offset(log));
    struct load *x = xmalloc(sizeof *x);

    *x = (struct load){.lane = lane,
                       .topic_id = id->topic_id,
                       .partition = id->partition,
                       .offset = offset,
                       .bytes = bytes,
                       .expected_bytes = MIN(bytes, left)};
    hmap_insert(&l->loads, &x->node, hash_of(l, id));
    lane->load_count++;
    enqueue(x);
    return x;
}

static void drop(struct fetch_loads *l, struct load *x)
{
    CHECK(x->state != LOAD_RUNNING);
    if (x->state == LOAD_QUEUED)
        fair_queue_remove(&x->lane->queue, &x->place);
    else
        x->lane->unsent_bytes -= x->expected_bytes;
    x->lane->load_count--;
    hmap_remove(&l->loads, &x->node);
    log_consumer_deinit(&x->consumer);
    free(x);
}

static void drop_unkept(struct fetch_loads *l)
{
    if (l->loads.count == 0)
        return;
    for (struct hmap_node *n = hmap_begin(&l->loads), *next; n != NULL; n = next) {
        struct load *x = CONTAINER_OF(n, struct load, node);

        next = hmap_after(&l->loads, n);
        if (x->is_kept || x->state == LOAD_RUNNING)
            x->is_kept = false;
        else
            drop(l, x);
    }
    if (l->loads.count == 0)
        hmap_deinit(&l->loads);
}

/* ---- on the pool ---- */

static bool is_warm(const struct load *x)
{
    const struct log_read_options o = {.offset = x->offset,
                                       .offset_limit = log_end_offset(x->log),
                                       .bytes_max = x->bytes,
                                       .at_least_one = true};
    struct log_read_result read = {.bytes = 0};
    enum err e = log_read(x->log, &o, &read);

    ioqueue_deinit(&read.data);
    return e != ERR_AGAIN && !read.cold;
}

static void run_load(struct load *x, bool is_follower)
{
    x->was_warm = x->log == NULL || (x->is_ahead && is_warm(x));
    if (x->was_warm)
        return;
    if (is_follower)
        log_read_turn_await(x->log, x->offset, x->expected_bytes);

    enum err e = x->consumer.search != NULL ? log_consumer_load(x->log, &x->consumer)
                                            : log_load(x->log, x->offset, x->bytes);

    x->has_failed = e != ERR_NONE && !x->is_ahead;
}

static void run_job(struct job *job)
{
    struct load_job *j = CONTAINER_OF(job, struct load_job, job);
    struct env *env = job->report_to->env;
    uint64_t began_ns = env_now_ns(env);

    while (j->ended_count < j->count && j->took_ns < FETCH_LOADS_SLICE_NS &&
           !atomic_load(&j->owner->is_closed)) {
        run_load(j->loads[j->ended_count++], j->is_follower);
        j->took_ns = env_now_ns(env) - began_ns;
    }
    for (int i = 0; i < j->count; i++)
        if (j->loads[i]->log != NULL)
            log_unref(j->loads[i]->log);
}

/* ---- jobs ---- */

static void on_job_done(struct job *job)
{
    struct load_job *j = CONTAINER_OF(job, struct load_job, job);
    struct fetch_loads *l = j->owner;
    struct lane *lane = j->loads[0]->lane;

    for (int i = 0; i < j->ended_count; i++)
        j->loads[i]->state = LOAD_ENDED;
    for (int i = j->ended_count; i < j->count; i++) {
        lane->unsent_bytes -= j->loads[i]->expected_bytes;
        enqueue(j->loads[i]);
    }
    lane->cost_ns = j->took_ns;
    lane->job_count--;
    l->job_count--;
    (*l->options.job_count)--;
    l->took_ns += j->took_ns;
    l->recent_until_ns = loop_now_ns(l->options.loop) + RECENT_NS;
    l->arrivals++;
    free(j);
    (void)fetch_loads_start(l);
    if (l->on_arrival != NULL)
        l->on_arrival(l->ctx);
    fetch_loads_unref(l);
}

static void start_job(struct fetch_loads *l, struct lane *lane)
{
    struct load_job *j = xcalloc(1, sizeof *j);
    size_t bytes = 0;

    while (j->count < JOB_LOADS_MAX && bytes < JOB_BYTES && fair_queue_count(&lane->queue) > 0) {
        struct load *x = CONTAINER_OF(fair_queue_pop(&lane->queue), struct load, place);
        struct replica *r = replica_manager_find(l->options.replicas, &x->topic_id, x->partition);

        x->log = r != NULL ? log_ref(replica_log(r)) : NULL;
        replica_unref(r);
        x->state = LOAD_RUNNING;
        bytes += x->expected_bytes;
        j->loads[j->count++] = x;
    }
    j->owner = l;
    j->is_follower = l->is_follower;
    j->job = (struct job){.work = run_job,
                          .done = on_job_done,
                          .report_to = l->options.loop,
                          .cost_ns = lane->cost_ns};
    lane->unsent_bytes += bytes;
    lane->job_count++;
    l->job_count++;
    (*l->options.job_count)++;
    l->refs++;
    env_pool_submit_to(l->options.loop->env, lane->pool_set,
                       l->is_follower ? JOB_CATCH_UP : JOB_READ, &j->job);
}

bool fetch_loads_start(struct fetch_loads *l)
{
    for (struct lane *lane = l->lanes; lane != NULL && !l->is_closed; lane = lane->next)
        while (fair_queue_count(&lane->queue) > 0 && lane->job_count < FETCH_LOADS_JOBS_MAX &&
               lane->unsent_bytes < l->window_bytes)
            start_job(l, lane);
    return l->job_count > 0;
}

void fetch_loads_insist(struct fetch_loads *l)
{
    for (struct lane *lane = l->lanes; lane != NULL && !l->is_closed; lane = lane->next)
        if (fair_queue_count(&lane->queue) > 0 && lane->job_count == 0)
            start_job(l, lane);
}

uint64_t fetch_loads_arrivals(const struct fetch_loads *l)
{
    return l->arrivals;
}

void fetch_loads_listen(struct fetch_loads *l, void (*on_arrival)(void *ctx), void *ctx)
{
    l->on_arrival = on_arrival;
    l->ctx = ctx;
}

/* ---- a request ---- */

struct fetch_loads *fetch_loads_begin(struct fetch_loads *l, bool is_follower, size_t bytes_max)
{
    l->refs++;
    l->is_follower = is_follower;
    l->window_bytes = MAX(bytes_max, FETCH_LOADS_WINDOW_BYTES);
    return l;
}

bool fetch_loads_is_empty(const struct fetch_loads *l)
{
    return l->loads.count == 0;
}

bool fetch_loads_are_recent(const struct fetch_loads *l)
{
    return l->job_count > 0 || loop_now_ns(l->options.loop) < l->recent_until_ns;
}

bool fetch_loads_is_pending(struct fetch_loads *l, const struct log *log, int64_t offset)
{
    const struct load *x = find(l, log);

    return x != NULL && x->is_awaited && x->offset == offset &&
           (x->state != LOAD_ENDED || MUTANT(351));
}

static void move_search(struct log_consumer *to, struct log_consumer *from)
{
    if (from->search == NULL)
        return;
    log_consumer_deinit(to);
    to->search = from->search;
    from->search = NULL;
}

enum err fetch_loads_collect(struct fetch_loads *l, const struct log *log, int64_t offset,
                             struct log_consumer *c)
{
    struct load *x = find(l, log);

    if (x == NULL || x->state != LOAD_ENDED || x->offset != offset)
        return ERR_NONE;
    if (x->has_failed) {
        drop(l, x);
        return ERR_KAFKA_STORAGE_ERROR;
    }
    move_search(c, &x->consumer);
    return ERR_NONE;
}

bool fetch_loads_ask(struct fetch_loads *l, const struct log *log, int64_t offset, size_t bytes,
                     bool is_needed, struct log_consumer *c)
{
    struct load *x = find(l, log);
    bool is_same = x != NULL && x->offset == offset;
    /* A move to another directory undoes the earlier loads, so these do not count. */
    int attempts = is_same && x->asked_dir == log_directory(log) ? x->attempts : 0;

    if (x != NULL && (x->state == LOAD_RUNNING || (is_same && x->state == LOAD_QUEUED))) {
        x->is_awaited = is_same;
        if (x->awaited_ns == 0)
            x->awaited_ns = loop_now_ns(l->options.loop);
        return true;
    }
    if (attempts >= ATTEMPTS_MAX && !is_needed)
        return false;
    if (x != NULL)
        drop(l, x);
    x = add(l, log, offset, MAX(bytes, LOAD_BYTES_MIN));
    if (x != NULL) {
        x->attempts = attempts + 1;
        x->asked_dir = log_directory(log);
        x->is_awaited = true;
        x->awaited_ns = loop_now_ns(l->options.loop);
        move_search(&x->consumer, c);
    }
    return true;
}

uint64_t fetch_loads_age_ns(struct fetch_loads *l, const struct log *log)
{
    const struct load *x = find(l, log);

    return x != NULL ? loop_now_ns(l->options.loop) - x->awaited_ns : 0;
}

void fetch_loads_keep(struct fetch_loads *l, const struct log *log,
                      const struct log_read_result *sent)
{
    struct load *x = find(l, log);

    if (x == NULL || x->state == LOAD_RUNNING)
        return;
    if (sent->bytes == 0) {
        x->is_kept = x->state == LOAD_QUEUED || x->attempts < ATTEMPTS_MAX;
        return;
    }
    /* A reader that has reached the page cache needs no further load. */
    if (x->was_warm || sent->next_offset == 0)
        return;

    size_t bytes = x->bytes;

    drop(l, x);
    x = add(l, log, sent->next_offset, bytes);
    if (x != NULL)
        x->is_ahead = x->is_kept = true;
}

uint64_t fetch_loads_end(struct fetch_loads *l)
{
    uint64_t took_ns = l->took_ns;

    l->took_ns = 0;
    drop_unkept(l);
    (void)fetch_loads_start(l);
    return took_ns;
}

/* ---- lifecycle ---- */

struct fetch_loads *fetch_loads_new(const struct fetch_loads_options *o)
{
    struct fetch_loads *l = xcalloc(1, sizeof *l);

    l->options = *o;
    l->refs = 1;
    hmap_init(&l->loads, o->seed);
    return l;
}

void fetch_loads_unref(struct fetch_loads *l)
{
    if (l == NULL || --l->refs > 0)
        return;
    drop_unkept(l);
    hmap_deinit(&l->loads);
    while (l->lanes != NULL) {
        struct lane *lane = l->lanes;

        l->lanes = lane->next;
        fair_queue_deinit(&lane->queue);
        free(lane);
    }
    free(l);
}

void fetch_loads_close(struct fetch_loads *l)
{
    if (l != NULL)
        atomic_store(&l->is_closed, true);
    fetch_loads_unref(l);
}
