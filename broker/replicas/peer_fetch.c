#include "broker/replicas/peer_fetch.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "broker/network/frame_cache.h"
#include "broker/network/peer_link.h"
#include "broker/network/worker.h"
#include "broker/replicas/fetcher_move.h"
#include "protocol/base/elapsed.h"
#include "protocol/base/loop_submit.h"
#include "protocol/wire/fetch_tags.h"
#include "protocol/wire/frame.h"
#include "protocol/base/mutant.h"
#include "replication/fetch_stalls.h"
#include "replication/replica_handover.h"
#include "replication/replica_job.h"
#include "storage/log/log_age.h"
#include "storage/log/log_keep.h"
#include "storage/log/log_salvage.h"

/* Copies of records that wait for their disk. Beyond this, the records are fetched again. */
#define RETAINED_BYTES_MAX ((size_t)32 * 1024 * 1024)
/* Decoded arrays of one answer, and one request's. */
#define ARENA_BYTES_MAX ((size_t)64 * 1024 * 1024)
#define LOOK_NS         1000000000u
/* A log that is being cut by somebody else is looked at again. */
#define DEFERRED_NS 10000000u
/* A throttle's limit may be raised while it is waited for. */
#define THROTTLE_LOOK_NS 1000000000u
#define FAILURES_MAX     100 /* that are told one by one */

/* The receive buffer that the appends to one log directory read. A directory gets only one, so a
 * stalled disk holds one response however many partitions it has. */
struct loan {
    struct iobuf *buffer;
    int count;
    struct take *held; /* their records are fetched again when the loan has ended */
};

struct peer_fetch {
    struct peer_fetch_options options;
    struct replica_fetcher *core;
    const struct api_desc *api;
    int16_t version;
    int64_t broker_epoch; /* -1: not registered yet */
    struct uuid token;
    char host[256];
    int port;
    struct str client_id;
    char client_id_text[32];
    struct peer_link link;
    struct fetcher_move move;
    struct fetch_stalls stalls;
    bool leader_responded;    /* on the current connection */
    uint64_t asking_since_ns; /* the first connect or request since the last response, or 0 */
    int unanswered; /* Fetch requests on this connection; two while one supersedes another */
    bool is_unused; /* it has connected, and has sent no request yet */
    struct loop_timer timer;
    uint64_t timer_ns;  /* its deadline, or UINT64_MAX if it is not set */
    struct arena arena; /* of the one request or response that is being encoded or decoded */
    bool driving;
    /* what is under way */
    struct list deferred; /* struct deferred_follow */
    int jobs, takes;
    size_t retained_bytes;
    struct loan loans[POOL_SETS_MAX];
    /* The next Fetch waits for this job, which follows the appends of a response. So it reports all
     * that have ended at once, and waits for none that is blocked (F7). */
    struct job after_appends;
    bool has_new_appends, awaits_appends;
    bool throttled; /* the core has been told so */
    uint64_t throttle_due_ns;
    bool closing;
    void (*quiet)(void *ctx);
    void *quiet_ctx;
    uint64_t look_due_ns;
    _Atomic int64_t lag_max, partitions, failed, silence_ms;
    _Atomic uint64_t requests, records_bytes, truncations, below_high_watermark, troubles;
    struct mutex lock;
    struct fetch_failure failures[FAILURES_MAX] GUARDED_BY(lock);
    int32_t failure_count GUARDED_BY(lock);
};

static void drive(struct peer_fetch *f);
static void carry_out_effects(struct peer_fetch *f);

static uint64_t now_ns(const struct peer_fetch *f)
{
    return env_now_ns(f->options.env);
}

static struct throttle *throttle_of(const struct peer_fetch *f)
{
    return replica_manager_follower_throttle(f->options.replicas);
}

static struct replica *find_replica(const struct peer_fetch *f, const struct fetch_key *key)
{
    return replica_manager_find(f->options.replicas, &key->topic_id, key->partition);
}

/* ---- the connection ---- */

/* A process that is being killed may still accept a connection, so only a response shows that the
 * leader lives. The end of an idle connection says nothing about the leader. */
static void note_leader_responds(struct peer_fetch *f, bool responds)
{
    struct lost_links *lost = f->options.lost_links;

    if (responds == f->leader_responded || lost == NULL)
        return;
    f->leader_responded = responds;
    if (responds)
        lost_links_on_heard(lost, f->options.leader);
    else if (replica_fetcher_count(f->core) > 0)
        lost_links_on_lost(lost, f->options.leader, now_ns(f));
}

static void on_link(void *ctx, bool up)
{
    struct peer_fetch *f = ctx;

    f->is_unused = up;
    if (!up)
        note_leader_responds(f, false);
    if (up)
        replica_fetcher_on_connected(f->core, now_ns(f));
    else
        replica_fetcher_on_disconnected(f->core, now_ns(f));
}

static void on_turn(void *ctx)
{
    drive(ctx);
}

/* ---- requests ---- */

/* Consecutive ones of a topic share an entry; the order is the core's. */
static int32_t run_length(const struct fetch_ask *asks, int32_t i, int32_t count)
{
    int32_t end = i + 1;

    while (end < count && uuid_eq(&asks[end].key.topic_id, &asks[i].key.topic_id))
        end++;
    return end - i;
}

static bool fill_ask(struct arena *a, const struct fetch_ask *ask,
                     struct fetch_request_fetch_partition *out)
{
    out->partition = ask->key.partition;
    out->current_leader_epoch = ask->current_leader_epoch;
    out->fetch_offset = ask->fetch_offset;
    out->last_fetched_epoch = ask->last_fetched_epoch;
    out->log_start_offset = ask->log_start_offset;
    out->partition_max_bytes = ask->max_bytes;
    out->high_watermark = ask->high_watermark;
    return (ask->durable_end_offset < 0 ||
            fetch_tags_set_durable_end(a, out, ask->durable_end_offset)) &&
           (!ask->wants_producers || fetch_tags_set_wants_producers(a, out)) &&
           fetch_tags_set_follower_cleaning(a, out, &ask->cleaning);
}

static bool fill_asks(struct arena *a, const struct fetch_order *order, struct fetch_request *q)
{
    int32_t topics = 0;

    for (int32_t i = 0; i < order->ask_count; i += run_length(order->asks, i, order->ask_count))
        topics++;
    if (!CODEC_ARRAY(a, q->topics, topics, fetch_request_fetch_topic))
        return false;
    for (int32_t i = 0, t = 0; i < order->ask_count; t++) {
        struct fetch_request_fetch_topic *topic = &q->topics.v[t];
        int32_t n = run_length(order->asks, i, order->ask_count);

        topic->topic_id = order->asks[i].key.topic_id;
        if (!CODEC_ARRAY(a, topic->partitions, n, fetch_request_fetch_partition))
            return false;
        for (int32_t p = 0; p < n; p++, i++)
            if (!fill_ask(a, &order->asks[i], &topic->partitions.v[p]))
                return false;
    }
    return true;
}

static bool fill_forgotten(struct arena *a, const struct fetch_order *order,
                           struct fetch_request *q)
{
    if (!CODEC_ARRAY(a, q->forgotten_topics_data, order->forgotten_count,
                     fetch_request_forgotten_topic))
        return false;
    for (int32_t i = 0; i < order->forgotten_count; i++) {
        struct fetch_request_forgotten_topic *t = &q->forgotten_topics_data.v[i];

        t->topic_id = order->forgotten[i].topic_id;
        if (!CODEC_ARRAY_PLAIN(a, t->partitions, 1))
            return false;
        t->partitions.v[0] = order->forgotten[i].partition;
    }
    return true;
}

static bool has_stalled_disk(const struct peer_fetch *f)
{
    struct slow_calls *calls = &f->options.env->slow_disk_calls;

    return slow_calls_are_constant(calls) && slow_calls_recent_ms(calls, now_ns(f)) > 0;
}

static void send_request(struct peer_fetch *f, const struct fetch_order *order)
{
    struct fetch_request q;
    struct arena *a = &f->arena;

    codec_init(f->api->request, &q);
    q.replica_state.replica_id = f->options.node_id;
    q.replica_state.replica_epoch = order->broker_epoch;
    q.max_wait_ms = order->max_wait_ms;
    q.min_bytes = order->min_bytes;
    q.max_bytes = order->max_bytes;
    q.session_id = order->session_id;
    q.session_epoch = order->session_epoch;

    bool whole =
        fill_asks(a, order, &q) && fill_forgotten(a, order, &q) &&
        fetch_tags_set_token(a, &q, &f->token) && fetch_tags_set_leader(a, &q, f->options.leader) &&
        (!has_stalled_disk(f) || fetch_tags_set_stalled_disk(a, &q)) &&
        (!order->has_no_consumers || fetch_tags_set_no_consumers(a, &q)) &&
        (!order->awaits_records || fetch_tags_set_awaits_records(a, &q)) &&
        request_encode(f->api, f->version, order->correlation_id, f->client_id, &q, &f->link.out) ==
            ERR_NONE;

    arena_reset(a);
    if (whole)
        peer_link_send(&f->link);
    else
        peer_link_refuse(&f->link, "there are too many partitions for one fetch request");
}

/* ---- answers ---- */

static enum err from_wire(int16_t code)
{
    return code >= -1 ? (enum err)code : ERR_UNKNOWN_SERVER_ERROR;
}

static void take_part(const struct uuid *topic_id, const struct fetch_response_partition_data *in,
                      struct fetch_part *out)
{
    const struct bytes *producers = fetch_tags_producers(in);

    *out = (struct fetch_part){
        .key = {.topic_id = *topic_id, .partition = in->partition_index},
        .err = from_wire(in->error_code),
        .high_watermark = in->high_watermark,
        .log_start_offset = in->log_start_offset,
        .diverging_epoch = in->diverging_epoch.epoch,
        .diverging_end_offset = in->diverging_epoch.end_offset,
        .records = in->records.ptr,
        .records_size = in->records.len > 0 ? (size_t)in->records.len : 0,
        .producers = producers != NULL ? producers->ptr : NULL,
        .producers_size = producers != NULL ? (size_t)producers->len : 0,
        .cleaning = fetch_tags_leader_cleaning(in),
    };
}

/* The keep order takes effect only when the replica's log start offset rises (KP1), and the ages
 * only when its log has those records (AG3). */
static void take_log_tags(struct peer_fetch *f, const struct uuid *topic_id,
                          const struct fetch_response_partition_data *in)
{
    struct keep_order order;
    bool has_order = fetch_tags_keep_order(in, &order);
    const struct bytes *ages = fetch_tags_ages(in);
    struct replica *r =
        has_order || ages != NULL
            ? replica_manager_find(f->options.replicas, topic_id, in->partition_index)
            : NULL;

    if (r != NULL && has_order)
        log_keep(replica_log(r), &order);
    if (r != NULL && ages != NULL)
        log_age_take_offer(replica_log(r), *ages);
    replica_unref(r);
}

static enum err take_answer(struct peer_fetch *f, int32_t correlation_id,
                            const struct fetch_response *in, struct arena *a)
{
    int64_t count = 0;

    for (int32_t t = 0; t < in->responses.n; t++)
        count += MAX(in->responses.v[t].partitions.n, 0);

    struct fetch_part *parts = arena_array(a, (size_t)count + 1, sizeof *parts);
    struct fetch_part *at = parts;
    bool is_idle = f->takes == 0;

    if (parts == NULL || count > INT32_MAX)
        return ERR_TOO_LARGE;
    for (int32_t t = 0; t < in->responses.n; t++) {
        const struct fetch_response_fetchable_topic_response *topic = &in->responses.v[t];

        for (int32_t p = 0; p < topic->partitions.n; p++) {
            if (topic->partitions.v[p].unknown_tags != NULL)
                take_log_tags(f, &topic->topic_id, &topic->partitions.v[p]);
            take_part(&topic->topic_id, &topic->partitions.v[p], at++);
            is_idle &= topic->partitions.v[p].records.len <= 0;
        }
    }

    uint64_t at_ns = now_ns(f);

    fetch_stalls_on_response(&f->stalls, at_ns, f->options.fetch.max_wait_ms, is_idle);
    return replica_fetcher_on_answer(f->core,
                                     &(struct fetch_answer){
                                         .correlation_id = correlation_id,
                                         .err = from_wire(in->error_code),
                                         .session_id = in->session_id,
                                         .parts = parts,
                                         .part_count = (int32_t)count,
                                     },
                                     at_ns);
}

/* The bytes stay until what they brought has been carried out. */
static enum err take_frame(void *ctx, const uint8_t *frame, size_t size)
{
    struct peer_fetch *f = ctx;
    struct fetch_response in;
    struct arena *a = &f->arena;
    int32_t correlation_id;
    size_t used, body;
    enum err e = response_header_read(f->api, f->version, frame, size, &correlation_id, &used);

    fetcher_move_count(&f->move, WORKER_LOAD_REQUEST_WORK + size);
    note_leader_responds(f, true);
    f->unanswered = MAX(f->unanswered - 1, 0);
    f->asking_since_ns = f->unanswered > 0 ? now_ns(f) : 0;
    if (e != ERR_NONE)
        return e;
    e = codec_decode(f->api->response, f->version, frame + used, size - used, a, &in, &body);
    if (e == ERR_NONE && body != size - used)
        e = ERR_MALFORMED;
    if (e == ERR_NONE)
        e = take_answer(f, correlation_id, &in, a);
    arena_reset(a);
    if (e == ERR_NONE)
        carry_out_effects(f);
    return e;
}

/* ---- effects: taking ---- */

/* Tells the core what became of an effect. */
static void tell_done(struct peer_fetch *f, const struct fetch_effect *e, enum err err,
                      struct replica *r)
{
    struct fetch_log_view view = {.last_epoch = -1};

    if (r != NULL)
        (void)replica_fetch_view(r, &view);
    replica_fetcher_on_done(f->core, &e->key, e->ticket, err, &view, now_ns(f));
}

/* Records on their way into a log. */
struct take {
    struct replica_job job;
    struct log_room_waiter waiter;
    struct message message;
    struct peer_fetch *fetch;
    struct replica *replica;
    struct fetch_effect effect; /* `records` is what is left, or NULL if that is fetched again */
    struct fetch_receipt receipt;
    struct loan *loan; /* NULL unless the records lie in the receive buffer */
    struct take *next_held;
    struct iobuf *copy;
    enum err err;
    size_t room; /* that the next batch needs, with ERR_AGAIN */
};

static void end_loan(struct take *t)
{
    struct loan *loan = t->loan;

    t->loan = NULL;
    if (loan == NULL || --loan->count > 0)
        return;
    iobuf_unref(loan->buffer);
    for (; loan->held != NULL; loan->held = loan->held->next_held)
        loop_post(t->fetch->options.loop, &loan->held->message);
}

static void take_free(struct take *t)
{
    end_loan(t);
    t->fetch->takes--;
    replica_unref(t->replica);
    if (t->copy != NULL) {
        t->fetch->retained_bytes -= t->copy->len;
        iobuf_unref(t->copy);
    }
    free(t);
}

static enum err try_take(struct peer_fetch *f, struct fetch_effect *e, struct replica *r,
                         struct fetch_receipt receipt, size_t *room)
{
    struct replica_take t = {
        .leader_epoch = e->leader_epoch,
        .expected_end = e->offset,
        .records = e->records,
        .records_size = e->records_size,
        .producers = e->producers,
        .producers_size = e->producers_size,
        .leader_high_watermark = e->leader_high_watermark,
        .leader_log_start_offset = e->leader_log_start_offset,
        .leader_cleaning = e->leader_cleaning,
        .now_unix_ms = env_unix_ms(f->options.env),
        .received_ns = receipt.at_ns,
        .is_backlog = receipt.is_backlog,
    };
    size_t taken;
    enum err err = replica_take(r, &t, &taken, room);

    e->producers = NULL; /* a repetition may outlive the response */
    if (err == ERR_AGAIN) {
        e->records += taken;
        e->records_size -= taken;
        e->offset = log_end_offset(replica_log(r));
    }
    return err;
}

/* Copies the records. If too many are kept already, the core fetches them again. Those of a
 * restarted log are always kept, because it must not begin where the leader's log does not. */
static void retain(struct take *t)
{
    struct peer_fetch *f = t->fetch;
    struct fetch_effect *e = &t->effect;

    if (e->kind == FETCH_EFFECT_RESTART ||
        f->retained_bytes + e->records_size <= RETAINED_BYTES_MAX) {
        t->copy = frame_cache_take(f->link.options.frames, e->records_size);
        e->records = memcpy(frame_cache_bytes(t->copy), e->records, e->records_size);
        f->retained_bytes += e->records_size;
    } else {
        tell_done(f, e, ERR_AGAIN, t->replica);
        e->records = NULL;
    }
    e->producers = NULL; /* a log that lacks them asks again */
    end_loan(t);
}

static void wait_for_room(struct take *t, size_t room)
{
    if (t->copy == NULL)
        retain(t);
    log_wait_for_room(replica_log(t->replica), room, &t->waiter);
}

static void append(struct replica_job *j)
{
    struct take *t = CONTAINER_OF(j, struct take, job);

    if (t->effect.records != NULL)
        t->err = try_take(t->fetch, &t->effect, t->replica, t->receipt, &t->room);
}

static void on_appended(struct replica_job *j)
{
    struct take *t = CONTAINER_OF(j, struct take, job);
    struct peer_fetch *f = t->fetch;
    struct fetch_log_view view;

    if (f->closing) {
        take_free(t);
        return;
    }
    fetch_stalls_on_stored(&f->stalls, t->receipt.at_ns);
    if (t->effect.records == NULL) {
        if (replica_fetch_view(t->replica, &view))
            replica_fetcher_on_room(f->core, &t->effect.key, &view);
    } else if (t->err == ERR_AGAIN) {
        wait_for_room(t, t->room);
        return;
    } else {
        tell_done(f, &t->effect, t->err, t->replica);
    }
    take_free(t);
    drive(f);
}

static void on_room(struct message *m)
{
    struct take *t = CONTAINER_OF(m, struct take, message);

    if (t->fetch->closing)
        take_free(t);
    else
        replica_job_start(&t->job, t->replica, t->fetch->options.loop);
}

static void on_log_has_room(struct log_room_waiter *w)
{
    struct take *t = CONTAINER_OF(w, struct take, waiter);

    loop_post(t->fetch->options.loop, &t->message);
}

static struct take *take_new(struct peer_fetch *f, const struct fetch_effect *e, struct replica *r,
                             struct fetch_receipt receipt)
{
    struct take *t = xmalloc(sizeof *t);

    /* An initializer would first clear the whole struct for each append. */
    t->job.work = append;
    t->job.done = on_appended;
    t->waiter = (struct log_room_waiter){.ready = on_log_has_room};
    t->message = (struct message){.run = on_room};
    t->fetch = f;
    f->takes++;
    t->replica = replica_ref(r);
    t->effect = *e;
    t->receipt = receipt;
    t->loan = NULL;
    t->copy = NULL;
    return t;
}

static void take(struct peer_fetch *f, struct fetch_effect *e, struct replica *r)
{
    if (e->records_size == 0) {
        tell_done(f, e, try_take(f, e, r, f->stalls.last, &(size_t){0}), r);
        return;
    }

    struct loan *loan = &f->loans[log_dir_pool_set(log_directory(replica_log(r)))];
    struct take *t = take_new(f, e, r, f->stalls.last);

    if (loan->count == 0)
        loan->buffer = iobuf_ref(f->link.buffer);
    if (loan->buffer == f->link.buffer) {
        loan->count++;
        t->loan = loan;
    } else {
        retain(t);
    }
    if (t->effect.records == NULL) {
        t->next_held = loan->held;
        loan->held = t;
        return;
    }
    f->has_new_appends = true;
    replica_job_start(&t->job, r, f->options.loop);
}

/* ---- effects: cutting, on the pool ---- */

struct cut {
    struct job job;
    struct peer_fetch *fetch;
    struct replica *replica;
    struct fetch_effect effect;
    struct fetch_receipt receipt;
    uint8_t *copy; /* of the effect's records and producers */
    size_t room;   /* that they need, with ERR_AGAIN */
    enum err err;
};

static void work_cut(struct job *j)
{
    struct cut *c = CONTAINER_OF(j, struct cut, job);
    struct fetch_effect *e = &c->effect;
    struct salvage_order order = {.cause = SALVAGE_ELECTION, .cause_epoch = e->salvage_epoch};
    bool salvages = e->salvage_epoch > 0 && !MUTANT(210);

    c->err = replica_cut(c->replica, &(struct replica_cut){
                                         .leader_epoch = e->leader_epoch,
                                         .offset = e->offset,
                                         .restart = e->kind == FETCH_EFFECT_RESTART,
                                         .producers = e->producers,
                                         .producers_size = e->producers_size,
                                         .salvage = salvages ? &order : NULL,
                                     });
    log_expect_cut(replica_log(c->replica), INT64_MAX);
    if (c->err == ERR_NONE && e->records_size > 0)
        c->err = try_take(c->fetch, e, c->replica, c->receipt, &c->room);
}

static void retry_deferred(struct peer_fetch *f);

static void end_job(struct peer_fetch *f)
{
    f->jobs--;
    if (f->closing && f->jobs == 0)
        f->quiet(f->quiet_ctx);
}

static void on_cut(struct job *j)
{
    struct cut *c = CONTAINER_OF(j, struct cut, job);
    struct peer_fetch *f = c->fetch;

    if (!f->closing) {
        fetch_stalls_on_stored(&f->stalls, c->receipt.at_ns);
        if (c->err == ERR_AGAIN)
            wait_for_room(take_new(f, &c->effect, c->replica, c->receipt), c->room);
        else
            tell_done(f, &c->effect, c->err, c->replica);
        retry_deferred(f);
        drive(f);
    }
    replica_unref(c->replica);
    free(c->copy);
    free(c);
    end_job(f);
}

static const char *reason_of_cut(const struct fetch_effect *e)
{
    if (e->lost_start)
        return "; its oldest segments were removed, and the leader still has those records";
    if (e->missed_tombstones)
        return "; the other replicas may have removed tombstones that this replica never received";
    return e->below_high_watermark
               ? "; this replica lost committed records because of an unclean leader election"
               : "";
}

static void report_cut(const struct peer_fetch *f, const struct fetch_effect *e, struct replica *r)
{
    const struct log_identity *id = log_identity(replica_log(r));
    struct fetch_log_view v;

    (void)replica_fetch_view(r, &v);
    /* After a change of leaders most logs only forget an epoch in which nothing was written. */
    if (e->kind != FETCH_EFFECT_RESTART && e->offset >= v.log_end_offset)
        return;
    logger_write(f->options.logger,
                 e->below_high_watermark
                     ? LOG_WARN
                     : line_budget_take(f->options.truncation_lines, f->options.logger, LOG_INFO,
                                        "truncate their logs to follow a leader"),
                 "fetcher",
                 "%s-%d: %s %" PRId64
                 " to follow node %d in leader epoch %d (the log had offsets %" PRId64
                 " to %" PRId64 ", high watermark %" PRId64 "%s)",
                 id->topic, id->partition,
                 e->kind == FETCH_EFFECT_RESTART ? "truncated the whole log and starts at offset"
                                                 : "truncated the log to offset",
                 e->offset, f->options.leader, e->leader_epoch, v.log_start_offset,
                 v.log_end_offset, v.high_watermark, reason_of_cut(e));
}

/* Whoever lacks records begins anew to fetch a whole log, and thousands may. Whoever has all may be
 * in the ISR, and acknowledged writes wait for him. */
static enum job_class class_of_cut(const struct fetch_effect *e, struct replica *r)
{
    struct fetch_log_view v;

    (void)replica_fetch_view(r, &v);

    bool lacks = v.log_start_offset == v.log_end_offset || e->offset > v.log_end_offset;

    /* A replica that salvages records is not in the ISR, and may copy half a segment. */
    if (e->salvage_epoch > 0 && e->offset < v.log_end_offset)
        return JOB_LONG;
    /* The leader's start offset may have passed this log while its last restart was waiting. If it
     * waited behind compaction again, the follower might never catch up. */
    if (e->kind == FETCH_EFFECT_RESTART && v.log_start_offset == v.log_end_offset &&
        v.log_end_offset > 0)
        return JOB_CATCH_UP;
    return e->kind == FETCH_EFFECT_RESTART && lacks ? JOB_LONG : JOB_SHORT;
}

static void cut(struct peer_fetch *f, const struct fetch_effect *e, struct replica *r)
{
    struct cut *c = xcalloc(1, sizeof *c);

    report_cut(f, e, r);
    c->fetch = f;
    c->replica = replica_ref(r);
    c->effect = *e;
    c->receipt = f->stalls.last;
    if (e->records_size + e->producers_size > 0) {
        c->copy = xmalloc(e->records_size + e->producers_size);
        if (e->records_size > 0)
            memcpy(c->copy, e->records, e->records_size);
        c->effect.records = c->copy;
    }
    if (e->producers_size > 0) {
        memcpy(c->copy + e->records_size, e->producers, e->producers_size);
        c->effect.producers = c->copy + e->records_size;
    }
    c->job.work = work_cut;
    c->job.done = on_cut;
    c->job.report_to = f->options.loop;
    f->jobs++;
    /* One that begins anew keeps nothing. */
    log_expect_cut(replica_log(r), e->kind == FETCH_EFFECT_RESTART ? 0 : e->offset);
    log_dir_submit(log_directory(replica_log(r)), class_of_cut(e, r), &c->job);
}

/* ---- effects ---- */

static void find_epoch(struct peer_fetch *f, const struct fetch_effect *e, struct replica *r)
{
    struct fetch_log_view view;
    int32_t epoch = -1;
    int64_t end = -1;

    log_epoch_end_offset(replica_log(r), e->epoch, &epoch, &end);
    (void)replica_fetch_view(r, &view);
    replica_fetcher_on_epoch_end(f->core, &e->key, e->ticket, epoch, end, &view, now_ns(f));
}

/* An old leader that a reassignment has removed no longer knows the partition. */
static bool is_leader_gone(const struct fetch_effect *e)
{
    return e->trouble == FETCH_TROUBLE_LEADER &&
           (e->err == ERR_FENCED_LEADER_EPOCH || e->err == ERR_NOT_LEADER_OR_FOLLOWER ||
            e->err == ERR_UNKNOWN_TOPIC_OR_PARTITION || e->err == ERR_UNKNOWN_TOPIC_ID);
}

static void report_trouble(struct peer_fetch *f, const struct fetch_effect *e)
{
    struct replica *r = e->key.partition >= 0 ? find_replica(f, &e->key) : NULL;
    const struct log_identity *id = r != NULL ? log_identity(replica_log(r)) : NULL;

    if (e->key.partition >= 0 && r == NULL)
        return; /* it was removed meanwhile: no trouble */
    atomic_fetch_add(&f->troubles, 1);
    if (r != NULL && is_leader_gone(e))
        replica_on_leader_gone(r, e->leader_epoch);
    if (id == NULL)
        log_warn(f->options.logger, "fetcher",
                 "node %d rejects this follower's fetch requests: %s; retrying", f->options.leader,
                 err_name(e->err));
    else
        logger_write(
            f->options.logger,
            line_budget_take(f->options.trouble_lines, f->options.logger,
                             e->transient ? LOG_DEBUG : LOG_WARN, "pause their fetches"),
            "fetcher",
            "%s-%d: pausing fetches from node %d at offset %" PRId64 " and retrying later: %s%s%s",
            id->topic, id->partition, f->options.leader, e->offset, fetch_trouble_text(e->trouble),
            e->err != ERR_NONE ? ": " : "", e->err != ERR_NONE ? err_name(e->err) : "");
    replica_unref(r);
}

static void carry_out(struct peer_fetch *f, struct fetch_effect *e)
{
    struct replica *r;

    if (e->kind == FETCH_EFFECT_TROUBLE) {
        report_trouble(f, e);
        return;
    }
    if (e->throttled)
        throttle_count(throttle_of(f), e->records_size, now_ns(f));
    r = find_replica(f, &e->key);
    if (r == NULL && e->kind == FETCH_EFFECT_FIND_EPOCH)
        replica_fetcher_unfollow(f->core, &e->key); /* deleted: that is on its way to us */
    else if (r == NULL)
        tell_done(f, e, ERR_UNKNOWN_TOPIC_OR_PARTITION, NULL);
    else if (e->kind == FETCH_EFFECT_TAKE)
        take(f, e, r);
    else if (e->kind == FETCH_EFFECT_FIND_EPOCH)
        find_epoch(f, e, r);
    else
        cut(f, e, r);
    replica_unref(r);
}

static void do_nothing(UNUSED struct job *j)
{
}

static void on_after_appends(struct job *j)
{
    struct peer_fetch *f = CONTAINER_OF(j, struct peer_fetch, after_appends);

    f->awaits_appends = false;
    drive(f);
    end_job(f);
}

static void carry_out_effects(struct peer_fetch *f)
{
    struct fetch_effect e;

    while (replica_fetcher_next(f->core, &e))
        carry_out(f, &e);
}

/* ---- what drives it ---- */

static void look_for_failures(struct peer_fetch *f)
{
    mutex_lock(&f->lock);

    int32_t failed = replica_fetcher_failed(f->core, f->failures, FAILURES_MAX);

    f->failure_count = MIN(failed, FAILURES_MAX);
    mutex_unlock(&f->lock);
    atomic_store(&f->failed, failed);
}

bool peer_fetch_failure(struct peer_fetch *f, const struct fetch_key *key,
                        struct fetch_failure *out)
{
    bool found = false;

    mutex_lock(&f->lock);
    for (int32_t i = 0; i < f->failure_count && !found; i++) {
        *out = f->failures[i];
        found = out->key.partition == key->partition && uuid_eq(&out->key.topic_id, &key->topic_id);
    }
    mutex_unlock(&f->lock);
    return found;
}

static void look(struct peer_fetch *f)
{
    const struct replica_fetcher_stats *s = replica_fetcher_stats(f->core);
    uint64_t at_ns = now_ns(f);

    if (f->is_unused || replica_fetcher_count(f->core) == 0)
        f->asking_since_ns = 0;
    atomic_store(&f->silence_ms, f->asking_since_ns != 0
                                     ? (int64_t)(elapsed_ns(at_ns, f->asking_since_ns) / 1000000)
                                     : 0);
    f->look_due_ns = at_ns + LOOK_NS;
    atomic_store(&f->lag_max, replica_fetcher_lag_max(f->core));
    look_for_failures(f);
    atomic_store(&f->partitions, replica_fetcher_count(f->core));
    atomic_store(&f->requests, s->requests);
    atomic_store(&f->records_bytes, s->records_bytes);
    atomic_store(&f->truncations, s->truncations + s->restarts);
    atomic_store(&f->below_high_watermark, s->truncations_below_high_watermark);
}

void peer_fetch_look(const struct peer_fetch *f, struct peer_fetch_view *out)
{
    *out = (struct peer_fetch_view){
        .lag_max = atomic_load(&f->lag_max),
        .silence_ms = atomic_load(&f->silence_ms),
        .partitions = atomic_load(&f->partitions),
        .failed = atomic_load(&f->failed),
        .requests = atomic_load(&f->requests),
        .records_bytes = atomic_load(&f->records_bytes),
        .truncations = atomic_load(&f->truncations),
        .truncations_below_high_watermark = atomic_load(&f->below_high_watermark),
        .troubles = atomic_load(&f->troubles),
    };
}

/* What any of this node's connections has fetched counts for all. */
static void heed_throttle(struct peer_fetch *f, uint64_t at_ns)
{
    uint64_t until_ns = throttle_until_ns(throttle_of(f), at_ns);

    f->throttle_due_ns = until_ns != 0 ? MIN(until_ns, at_ns + THROTTLE_LOOK_NS) : UINT64_MAX;
    if (f->throttled == (until_ns != 0))
        return;
    f->throttled = until_ns != 0;
    replica_fetcher_set_quota_exceeded(f->core, f->throttled);
}

static void set_timer(struct peer_fetch *f)
{
    uint64_t deadline = replica_fetcher_deadline_ns(f->core);

    if (replica_fetcher_count(f->core) > 0 || atomic_load(&f->partitions) > 0)
        deadline = MIN(deadline, f->look_due_ns);
    if (!list_empty(&f->deferred))
        deadline = MIN(deadline, now_ns(f) + DEFERRED_NS);
    if (replica_fetcher_count(f->core) > 0)
        deadline = MIN(deadline, f->throttle_due_ns);
    if (f->broker_epoch < 0)
        deadline = UINT64_MAX;
    if (deadline == f->timer_ns)
        return;
    f->timer_ns = deadline;
    if (deadline == UINT64_MAX)
        loop_timer_stop(&f->timer);
    else
        loop_timer_set(&f->timer, deadline);
}

static void drive(struct peer_fetch *f)
{
    enum fetch_action action = FETCH_NOTHING;
    struct fetch_order order;

    if (f->driving || f->closing || f->awaits_appends)
        return;
    if (f->has_new_appends) {
        f->has_new_appends = false;
        f->awaits_appends = true;
        f->jobs++;
        f->after_appends = (struct job){.work = do_nothing, .done = on_after_appends};
        loop_submit(f->options.loop, 0, &f->after_appends);
        return;
    }
    f->driving = true;
    do {
        carry_out_effects(f);

        uint64_t at_ns = now_ns(f);

        heed_throttle(f, at_ns);
        action =
            f->broker_epoch >= 0 ? replica_fetcher_poll(f->core, at_ns, &order) : FETCH_NOTHING;
        if (action != FETCH_NOTHING)
            f->is_unused = false;
        if ((action == FETCH_CONNECT || action == FETCH_SEND) && f->asking_since_ns == 0)
            f->asking_since_ns = at_ns;
        f->unanswered = action == FETCH_CONNECT ? 0 : f->unanswered + (action == FETCH_SEND);
        if (action == FETCH_CONNECT)
            peer_link_dial(&f->link, f->options.leader, f->host, f->port);
        else if (action == FETCH_SEND)
            send_request(f, &order);
        else if (action == FETCH_CLOSE)
            peer_link_hang_up(&f->link);
    } while (action != FETCH_NOTHING);
    f->driving = false;
    fetcher_move_on_progress(&f->move);
    set_timer(f);
}

static void on_timer(struct loop_timer *t)
{
    struct peer_fetch *f = CONTAINER_OF(t, struct peer_fetch, timer);

    f->timer_ns = UINT64_MAX;
    if (now_ns(f) >= f->look_due_ns) {
        look(f);
        peer_link_release_buffer(&f->link); /* a busy link gets it back from the cache */
    }
    retry_deferred(f);
    drive(f);
}

/* ---- what is followed ---- */

struct deferred_follow {
    struct list_node node;
    struct replica *replica;
    struct replica_following how;
};

static bool follow(struct peer_fetch *f, struct replica *r, const struct replica_following *how)
{
    const struct log_identity *id = log_identity(replica_log(r));
    const struct fetch_key key = {.topic_id = id->topic_id, .partition = id->partition};
    struct fetch_log_view view;

    if (!replica_fetch_view(r, &view))
        return false;
    if (replica_fetcher_count(f->core) == 0)
        f->stalls.last.at_ns = now_ns(f);
    replica_fetcher_follow(f->core, &key,
                           &(struct fetch_follow){
                               .leader_epoch = how->leader_epoch,
                               .recovering_epoch = how->recovering_epoch,
                               .throttled = how->throttled,
                           },
                           &view, now_ns(f));
    return true;
}

/* What could not be looked at, because the log was being cut. */
static void retry_deferred(struct peer_fetch *f)
{
    list_for_each_safe (n, &f->deferred) {
        struct deferred_follow *d = list_entry(n, struct deferred_follow, node);

        if (!follow(f, d->replica, &d->how))
            continue;
        list_remove(&d->node);
        replica_unref(d->replica);
        free(d);
    }
}

static bool is_key(const struct replica *r, const struct fetch_key *key)
{
    const struct log_identity *id = log_identity(replica_log((struct replica *)(uintptr_t)r));

    return id->partition == key->partition && uuid_eq(&id->topic_id, &key->topic_id);
}

static void drop_deferred(struct peer_fetch *f, const struct fetch_key *key)
{
    list_for_each_safe (n, &f->deferred) {
        struct deferred_follow *d = list_entry(n, struct deferred_follow, node);

        if (key != NULL && !is_key(d->replica, key))
            continue;
        list_remove(&d->node);
        replica_unref(d->replica);
        free(d);
    }
}

void peer_fetch_follow(struct peer_fetch *f, struct replica *r, const struct replica_following *how)
{
    if (f->closing)
        return;
    if (!follow(f, r, how)) {
        struct deferred_follow *d = xcalloc(1, sizeof *d);

        d->replica = replica_ref(r);
        d->how = *how;
        list_push_back(&f->deferred, &d->node);
    }
    drive(f);
}

void peer_fetch_unfollow(struct peer_fetch *f, const struct fetch_key *key)
{
    if (f->closing)
        return;
    drop_deferred(f, key);
    replica_fetcher_unfollow(f->core, key);
    drive(f);
}

void peer_fetch_on_log(struct peer_fetch *f, const struct fetch_key *key)
{
    struct replica *r = f->closing ? NULL : find_replica(f, key);
    struct fetch_log_view view;

    if (r == NULL)
        return;
    if (replica_fetch_view(r, &view))
        replica_fetcher_on_log(f->core, key, &view);
    replica_unref(r);
}

void peer_fetch_report_logs(struct peer_fetch *f)
{
    drive(f);
}

void peer_fetch_set_self(struct peer_fetch *f, int64_t broker_epoch, const struct uuid *token)
{
    f->broker_epoch = broker_epoch;
    f->token = *token;
    replica_fetcher_set_broker_epoch(f->core, broker_epoch);
    drive(f);
}

void peer_fetch_set_address(struct peer_fetch *f, const char *host, int port)
{
    (void)snprintf(f->host, sizeof f->host, "%s", host);
    f->port = port;
    drive(f);
}

/* ---- life ---- */

struct peer_fetch *peer_fetch_new(const struct peer_fetch_options *o)
{
    struct peer_fetch *f = xcalloc(1, sizeof *f);

    f->options = *o;
    f->core = replica_fetcher_new(&o->fetch, -1, env_random_u64(o->env));
    f->api = api_find(API_FETCH);
    f->version = f->api->version_max_stable;
    f->broker_epoch = -1;
    (void)snprintf(f->client_id_text, sizeof f->client_id_text, "fluxmq-%d-%d", o->node_id,
                   o->shard);
    f->client_id = str_from(f->client_id_text);
    peer_link_init(&f->link, &(struct peer_link_options){
                                 .env = o->env,
                                 .logger = o->logger,
                                 .loop = o->loop,
                                 .part = "fetcher",
                                 .answer_bytes_max = o->answer_bytes_max,
                                 .connect_timeout_ns = o->connect_timeout_ns,
                                 .reserved_port = o->reserved_port,
                                 .layer = o->layer,
                                 .login = o->login,
                                 .frames = o->worker != NULL ? &o->worker->frames : NULL,
                                 .on_change = on_link,
                                 .on_frame = take_frame,
                                 .on_turn = on_turn,
                                 .ctx = f,
                             });
    fetcher_move_init(&f->move, f, o->loop, o->worker);
    list_init(&f->deferred);
    mutex_init(&f->lock, o->env);
    loop_timer_init(&f->timer, o->loop, on_timer);
    f->timer_ns = UINT64_MAX;
    arena_init(&f->arena, ARENA_BYTES_MAX);
    return f;
}

struct fetcher_move *peer_fetch_move(struct peer_fetch *f)
{
    return &f->move;
}

bool peer_fetch_may_pause(const struct peer_fetch *f)
{
    return f->jobs == 0 && f->takes == 0 && peer_link_may_pause(&f->link);
}

void peer_fetch_pause(struct peer_fetch *f)
{
    loop_timer_stop(&f->timer);
    f->timer_ns = UINT64_MAX;
    peer_link_pause(&f->link);
}

bool peer_fetch_detach(struct peer_fetch *f, stream_detach_fn *detach_socket)
{
    return f->link.stream == NULL ||
           stream_layer_detach(f->options.layer, &f->link.stream, detach_socket);
}

void peer_fetch_resume(struct peer_fetch *f, struct worker *w)
{
    f->options.loop = w->loop;
    loop_timer_init(&f->timer, w->loop, on_timer);
    peer_link_resume(&f->link, w->loop, &w->frames);
    set_timer(f);
}

void peer_fetch_close(struct peer_fetch *f, void (*quiet)(void *ctx), void *ctx)
{
    CHECK(!f->closing);
    f->closing = true;
    fetcher_move_close(&f->move);
    f->quiet = quiet;
    f->quiet_ctx = ctx;
    drop_deferred(f, NULL);
    peer_link_hang_up(&f->link);
    loop_timer_stop(&f->timer);
    if (f->jobs == 0)
        quiet(ctx);
}

void peer_fetch_free(struct peer_fetch *f)
{
    if (f == NULL)
        return;
    CHECK(f->closing && f->jobs == 0);
    replica_fetcher_free(f->core);
    arena_deinit(&f->arena);
    fetcher_move_deinit(&f->move);
    mutex_deinit(&f->lock);
    free(f);
}
