#include "broker/share/share_store_host.h"

#include <inttypes.h>
#include <stdlib.h>

#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/network/worker.h"
#include "broker/share/share_store.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/mutant.h"
#include "replication/replica_job.h"
#include "storage/log/log_replay.h"

#define BARRIER_TIMEOUT_MS 5000
#define READ_RETRY_MS      1000
#define QUEUED_BYTES_MAX   ((size_t)16 << 20) /* of the calls that wait for one store */
#define NS_PER_MS          1000000u

/* A store, and the leader epoch that it belongs to. */
struct leadership {
    struct replica *replica; /* a reference; NULL if there is no store */
    int32_t epoch;
    struct share_store *store;
};

struct load {
    struct share_store_host *host;
    struct leadership led;
    struct barrier_wait barrier;
    struct job job;
    bool is_reading, is_confirming;
    uint64_t began_ns;
    /* While `is_reading` is set, these and the store belong to the job. */
    struct log_replay replay;
    int64_t damaged_count;
    enum err err;
};

struct share_store_host {
    struct worker *worker;
    int32_t partition;
    struct load *load; /* the one whose store is wanted, or NULL */
    int load_count;    /* with the abandoned ones that have not ended yet */
    uint64_t retry_ns;
    struct mutex deciding; /* a job holds it from its decision until the store has learned it */
    _Atomic size_t queued_bytes;
    struct mutex lock;
    struct leadership led GUARDED_BY(lock);
    struct log_room_waiter room;
    _Atomic(struct log *) growing_log; /* a reference while `room` waits */
};

/* A call, or a sweep. */
struct store_job {
    struct replica_job job;
    struct share_store_host *host;
    struct store_wait *wait; /* or NULL */
    struct image *image;
    bool is_sweep;
    struct peer_share_request_peer_share_call call;
    uint64_t caller_index;
    enum err err;
    struct share_outcome outcome;
    size_t size;
    uint8_t bytes[]; /* the call's key and state */
};

static void leadership_release(const struct leadership *l)
{
    replica_unref(l->replica);
    share_store_free(l->store);
}

static void replace_leadership(struct share_store_host *h, struct leadership next)
{
    mutex_lock(&h->lock);

    struct leadership former = h->led;

    h->led = next;
    mutex_unlock(&h->lock);
    leadership_release(&former);
}

/* ---- reading the log, on the pool ---- */

static enum err learn_batch(void *load, const struct record_batch *b)
{
    struct load *l = load;

    l->damaged_count += share_store_learn(l->led.store, b);
    return ERR_NONE;
}

/* Skipping a corrupt batch would repeat finished records although other replicas are intact. The
 * log goes offline instead, and another replica leads. */
static void read_some(struct job *j)
{
    struct load *l = CONTAINER_OF(j, struct load, job);

    l->err = log_replay_step(replica_log(l->led.replica), &l->replay, learn_batch, l);
}

/* ---- loading ---- */

static void report_load(const struct load *l, uint64_t now_ns)
{
    struct logger *logger = l->host->worker->node->logger;
    int32_t partition = l->host->partition;

    if (l->err != ERR_NONE)
        log_warn(logger, "share",
                 SHARE_TOPIC_NAME "-%d cannot be read at offset %" PRId64 " (%s), so its share "
                                  "partitions wait for another attempt or another leader",
                 partition, l->replay.offset, err_name(l->err));
    else if (l->replay.bytes > 0)
        log_info(logger, "share",
                 SHARE_TOPIC_NAME "-%d: loaded %zu share partitions from %" PRId64
                                  " bytes in %" PRIu64 " ms",
                 partition, share_store_key_count(l->led.store), l->replay.bytes,
                 elapsed_ns(now_ns, l->began_ns) / NS_PER_MS);
    if (l->damaged_count > 0)
        log_warn(logger, "share",
                 SHARE_TOPIC_NAME "-%d has %" PRId64 " records that cannot be decoded, so share "
                                  "groups may get finished records again",
                 partition, l->damaged_count);
}

/* If the leader epoch has changed meanwhile, the replica refuses the store's appends. */
static void take_over(struct share_store_host *h, struct load *l)
{
    uint64_t now_ns = env_now_ns(h->worker->node->env);

    h->load = NULL;
    if (l->barrier.err != ERR_NONE)
        return;
    report_load(l, now_ns);
    if (l->err != ERR_NONE) {
        h->retry_ns = after_ms(now_ns, READ_RETRY_MS);
        return;
    }
    share_store_open(l->led.store, worker_image(h->worker));
    replace_leadership(h, l->led);
    l->led = (struct leadership){0};
}

static void end_load_if_done(struct load *l)
{
    if (l->is_reading || l->is_confirming)
        return;
    if (l->host->load == l)
        take_over(l->host, l);
    l->host->load_count--;
    leadership_release(&l->led);
    free(l);
}

/* Acknowledgements wait for a load, so it does not queue behind the cold reads of consumers. */
static void read_on(struct job *j)
{
    struct load *l = CONTAINER_OF(j, struct load, job);

    l->is_reading =
        l->host->load == l && l->err == ERR_NONE && l->replay.offset < l->replay.end_offset;
    if (l->is_reading)
        log_dir_submit(log_directory(replica_log(l->led.replica)), JOB_REQUEST, j);
    else
        end_load_if_done(l);
}

static void on_barrier(struct barrier_wait *b)
{
    struct load *l = CONTAINER_OF(b, struct load, barrier);

    l->is_confirming = false;
    end_load_if_done(l);
}

static void begin_load(struct share_store_host *h, struct replica *r, const struct replica_view *v)
{
    struct worker *w = h->worker;
    uint64_t now_ns = env_now_ns(w->node->env);

    if (now_ns < h->retry_ns)
        return;

    struct load *l = xmalloc(sizeof *l);

    *l = (struct load){
        .host = h,
        .led = {replica_ref(r), v->leader_epoch, share_store_new(w->seed)},
        .barrier = {.deadline_ns = after_ms(now_ns, BARRIER_TIMEOUT_MS),
                    .loop = w->loop,
                    .done = on_barrier},
        .job = {.work = read_some, .report_to = w->loop, .done = read_on},
        .is_confirming = true,
        .began_ns = now_ns,
        .replay.end_offset = MUTANT(303) ? v->high_watermark : v->log_end_offset, /* SH3 */
    };
    h->load = l;
    h->load_count++;
    raft_node_barrier(w->node->raft, &l->barrier);
    read_on(&l->job);
}

static bool has_or_loads(struct share_store_host *h, const struct replica *r, int32_t epoch)
{
    mutex_lock(&h->lock);

    struct leadership l = h->load != NULL ? h->load->led : h->led;

    mutex_unlock(&h->lock);
    return l.replica == r && l.epoch == epoch;
}

void share_store_host_follow(struct share_store_host *h, struct replica *r)
{
    struct replica_view v = {.role = PARTITION_FOLLOWER};

    if (r != NULL)
        replica_look(r, &v);

    bool leads = v.role == PARTITION_LEADER && v.offline_reason == NULL;

    if (leads && has_or_loads(h, r, v.leader_epoch))
        return;
    h->load = NULL;
    replace_leadership(h, (struct leadership){0});
    if (leads)
        begin_load(h, r, &v);
}

/* ---- appending ---- */

static void on_room(struct log_room_waiter *w)
{
    struct share_store_host *h = CONTAINER_OF(w, struct share_store_host, room);

    log_unref(atomic_load(&h->growing_log));
    atomic_store(&h->growing_log, NULL);
}

static void ask_for_room(struct share_store_host *h, struct log *log, size_t size) REQUIRES(h->lock)
{
    if (atomic_load(&h->growing_log) != NULL)
        return;
    atomic_store(&h->growing_log, log_ref(log));
    log_wait_for_room(log, size, &h->room);
}

static bool is_for_store(const struct share_store_host *h, const struct store_job *j)
    REQUIRES(h->lock)
{
    return h->led.replica == j->job.replica && h->led.epoch == j->outcome.leader_epoch;
}

/* It releases `batch`, and releases the lock while it writes. */
static enum err append(struct share_store_host *h, struct store_job *j, struct iobuf *batch)
    REQUIRES(h->lock)
{
    struct replica_append_result result;
    struct record_batch b;

    CHECK(record_batch_parse(batch->ptr, batch->len, &b) == ERR_NONE);
    mutex_unlock(&h->lock);

    enum err e = replica_append(j->job.replica,
                                &(struct replica_append){.batch = &b,
                                                         .bytes = iobuf_bytes(batch),
                                                         .acks = -1,
                                                         .now_unix_ms = b.max_timestamp,
                                                         .leader_epoch = j->outcome.leader_epoch},
                                &result);

    mutex_lock(&h->lock);
    if (e == ERR_NONE && is_for_store(h, j)) {
        CHECK(b.base_offset == result.log.base_offset);
        CHECK(share_store_learn(h->led.store, &b) == 0);
        j->outcome.required_offset = result.required_offset;
    } else if (e == ERR_AGAIN) {
        ask_for_room(h, replica_log(j->job.replica), batch->len);
        e = ERR_COORDINATOR_LOAD_IN_PROGRESS;
    } else if (e != ERR_NOT_ENOUGH_REPLICAS && e != ERR_KAFKA_STORAGE_ERROR) {
        e = ERR_NOT_COORDINATOR; /* the caller must not mistake the store's epoch for its own */
    }
    iobuf_unref(batch);
    return e;
}

static enum err serve(struct share_store_host *h, struct store_job *j) REQUIRES(h->lock)
{
    struct share_outcome *out = &j->outcome;
    struct share_decision d = {.batch = NULL};
    int64_t now_unix_ms = env_unix_ms(h->worker->node->env);
    enum err e = ERR_NONE;

    if (j->is_sweep) /* after an error, a later sweep repeats it */
        d.batch = share_store_sweep(h->led.store, j->image, now_unix_ms);
    else
        e = share_store_decide(h->led.store, j->image, &j->call, j->caller_index, now_unix_ms, &d);
    if (e != ERR_NONE) {
        out->stored_sequence = d.stored_sequence;
        return e;
    }
    if (d.state.len > 0) {
        out->value = memcpy(xmalloc((size_t)d.state.len), d.state.ptr, (size_t)d.state.len);
        out->value_size = d.state.len;
    }
    out->required_offset = d.required_offset;
    return d.batch != NULL ? append(h, j, d.batch) : ERR_NONE;
}

static void run_job(struct replica_job *job)
{
    struct store_job *j = CONTAINER_OF(job, struct store_job, job);
    struct share_store_host *h = j->host;

    mutex_lock(&h->deciding);
    mutex_lock(&h->lock);
    j->err = is_for_store(h, j) ? serve(h, j) : ERR_NOT_COORDINATOR;
    mutex_unlock(&h->lock);
    mutex_unlock(&h->deciding);
}

static void on_job_done(struct replica_job *job)
{
    struct store_job *j = CONTAINER_OF(job, struct store_job, job);

    if (j->wait != NULL) {
        j->wait->job = NULL;
        j->wait->done(j->wait, j->err, &j->outcome);
    } else {
        free(j->outcome.value);
    }
    image_unref(j->image);
    atomic_fetch_sub(&j->host->queued_bytes, j->size);
    free(j);
}

static struct store_job *job_new(struct share_store_host *h, struct worker *w, size_t bytes)
    REQUIRES(h->lock)
{
    struct store_job *j = xmalloc(sizeof *j + bytes);

    *j = (struct store_job){.job = {.work = run_job, .done = on_job_done},
                            .host = h,
                            .image = image_ref(worker_image(w)),
                            .outcome = {.replica = h->led.replica, .leader_epoch = h->led.epoch},
                            .size = sizeof *j + bytes};
    atomic_fetch_add(&h->queued_bytes, j->size);
    return j;
}

static struct bytes copy_to(uint8_t *to, struct bytes b)
{
    return (struct bytes){b.len > 0 ? memcpy(to, b.ptr, (size_t)b.len) : to, b.len};
}

static enum err check_store(struct share_store_host *h) REQUIRES(h->lock)
{
    int64_t end;
    int32_t epoch;

    if (h->led.store == NULL || replica_end_offset(h->led.replica, h->led.epoch, REPLICA_END_LOG,
                                                   false, &end, &epoch) != ERR_NONE)
        return ERR_NOT_COORDINATOR;
    return atomic_load(&h->queued_bytes) < QUEUED_BYTES_MAX ? ERR_NONE
                                                            : ERR_COORDINATOR_LOAD_IN_PROGRESS;
}

enum err share_store_host_serve(struct share_store_host *h, struct worker *w,
                                const struct peer_share_request_peer_share_call *call,
                                uint64_t caller_index, struct store_wait *wait,
                                struct share_outcome *out)
{
    size_t key_size = (size_t)MAX(call->key.len, 0);

    mutex_lock(&h->lock);

    enum err e = check_store(h);

    if (e != ERR_NONE) {
        mutex_unlock(&h->lock);
        return e;
    }

    struct store_job *j = job_new(h, w, key_size + (size_t)MAX(call->state.len, 0));

    *out = (struct share_outcome){.replica = replica_ref(h->led.replica),
                                  .leader_epoch = h->led.epoch,
                                  .required_offset = INT64_MAX};
    mutex_unlock(&h->lock);
    j->call = *call;
    j->call.key = copy_to(j->bytes, call->key);
    j->call.state = copy_to(j->bytes + key_size, call->state);
    j->caller_index = caller_index;
    j->wait = wait;
    wait->job = j;
    replica_job_start(&j->job, out->replica, w->loop);
    return ERR_NONE;
}

void store_wait_cancel(struct store_wait *w)
{
    if (w->job != NULL)
        w->job->wait = NULL;
    w->job = NULL;
}

/* Only this worker replaces the leadership, so the replica outlives the lock. */
void share_store_host_sweep(struct share_store_host *h)
{
    mutex_lock(&h->lock);

    struct store_job *j = check_store(h) == ERR_NONE ? job_new(h, h->worker, 0) : NULL;

    mutex_unlock(&h->lock);
    if (j == NULL)
        return;
    j->is_sweep = true;
    replica_job_start(&j->job, j->outcome.replica, h->worker->loop);
}

/* ---- lifecycle ---- */

struct share_store_host *share_store_host_new(struct worker *w, int32_t partition)
{
    struct share_store_host *h = xcalloc(1, sizeof *h);

    h->worker = w;
    h->partition = partition;
    h->room.ready = on_room;
    mutex_init(&h->deciding, w->node->env);
    mutex_init(&h->lock, w->node->env);
    return h;
}

bool share_store_host_is_busy(const struct share_store_host *h)
{
    return h->load_count > 0 || atomic_load(&h->queued_bytes) > 0 ||
           atomic_load(&h->growing_log) != NULL;
}

void share_store_host_free(struct share_store_host *h)
{
    mutex_deinit(&h->lock);
    mutex_deinit(&h->deciding);
    free(h);
}
