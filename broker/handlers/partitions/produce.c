/* broker/handlers/partitions/produce.c -- Produce, versions 3 to 13.
 *
 * The partitions of a request are appended one after the other; what would have to wait (validation
 * of large compressed batches, room in the log) goes to the pool and the walk continues from that
 * partition. A request names a partition once, and the next one begins when all are appended: so
 * appends of one connection to one partition happen in request order [H11]. Then the request waits,
 * if its acks ask for it, until every partition is acknowledged or the timeout is over. With
 * acks=1, the topic decides whether that takes the ISR or only the leader (R29).
 *
 * Each append is a job (produce_write.h). If a partition loses its leader while the request waits
 * for the write or for room, the request goes on without it.
 *
 * A transactional batch is verified right before each attempt to append it (produce_txn.h). If the
 * topic validates schemas, that comes after the other checks of the batch (produce_schema.h).
 *
 * Errors are Kafka's, partition by partition; a request whose acks are none of 0, 1 and -1, or
 * whose batches are transactional while it names no transactional id, is refused for all of them.
 */
#include "broker/context/node_context.h"
#include "broker/context/tier_view.h"
#include "broker/handlers/handlers.h"
#include "broker/handlers/partitions/produce_dead_letters.h"
#include "broker/handlers/partitions/produce_schema.h"
#include "broker/handlers/partitions/produce_txn.h"
#include "broker/handlers/partitions/produce_write.h"
#include "broker/handlers/partitions/target.h"
#include "broker/handlers/partitions/waiter.h"
#include "broker/network/authorize.h"
#include "broker/network/client_notes.h"
#include "broker/network/conn_attachment.h"
#include "broker/network/worker.h"
#include "broker/config/topic_settings_cache.h"
#include "broker/tier/tier_behind.h"
#include "protocol/base/arena_raw.h"
#include "protocol/base/elapsed.h"
#include "protocol/records/record_batch.h"
#include "replication/replica_handover.h"
#include "replication/replica_tier.h"
#include "replication/replica_traffic.h"
#include "storage/log/log_waiters.h"

/* Compressed batches from this size on are looked into on the pool: decompressing one takes longer
 * than the hop there and back, and the worker's other connections would wait. */
#define POOL_BYTES_MIN (128 * 1024)
/* A small batch may decompress to much: beyond this the worker lets the pool begin again. */
#define WORKER_DECOMPRESSED_BYTES_MAX (1024 * 1024)
/* Logs at rest make room together. One by one, each would wait for a turn of the worker in which
 * followers ask for all their partitions. Not all of them: each takes descriptors. */
#define ROOMS_MAX 32
/* A request that waits for the disk checks the leadership at this interval. Nearly every wait is
 * shorter, so this costs less than a place in the replica's wait list. */
#define LEADER_CHECK_MS 100
/* A request waits at least so long for the disk, even if its timeout is shorter or its client has
 * gone. */
#define DISK_WAIT_MS_MIN 3000

enum append_state {
    APPEND_NEW,
    APPEND_VALIDATED, /* or found wrong: `err` */
    APPEND_WAITS,     /* appended, not acknowledged yet */
    APPEND_DONE,
};

/* One partition of the request. */
struct append {
    /* Their strings and records lie in the receive buffer, which goes when all is appended. */
    const struct produce_request_topic_produce_data *topic;
    const struct produce_request_partition_produce_data *in;
    struct produce_response_partition_produce_response *out;
    enum append_state state;
    enum err err;
    struct uuid topic_id; /* of the image's topic; zero: there is none */
    struct replica *replica;
    struct record_validation *rules;
    struct record_verdict *verdict;
    uint8_t *bytes; /* what will be appended */
    struct iobuf *rewritten;
    int64_t required_offset;
    int32_t leader_epoch;
    int16_t acks; /* the request's, or ACKS_ONE_IN_SYNC */
    struct log_room_waiter room;
    struct produce *room_for; /* NULL: it has not had to wait yet */
    bool needs_schema_check;
    bool is_stored; /* it has skipped that check, because the log has it already */
};

struct produce {
    struct waiter waiter; /* first: waiter_of() */
    int16_t acks;
    struct append *appends;
    int32_t count, next;                  /* `next`: the one that is being appended */
    int32_t waiting;                      /* how many are APPEND_WAITS */
    int32_t cramped_first, cramped_count; /* before `next`, without room: still APPEND_VALIDATED */
    atomic_int rooms_awaited;
    struct produce_write *write; /* of the append at `next`, while it is under way */
    struct request *request;
    bool failed;
    bool awaits_isr;               /* with acks=1, some append may wait for a follower */
    bool has_given_up;             /* on its disk, so nothing more is appended */
    struct produce_txn *txn;       /* NULL: no batch is transactional */
    struct produce_schema *schema; /* NULL until a batch needs it */
};

static struct produce *produce_of(struct request *r)
{
    return r->handler_state;
}

struct produce_txn *produce_txn_of(struct request *r)
{
    return produce_of(r)->txn;
}

struct produce_schema **produce_schema_of(struct request *r)
{
    return &produce_of(r)->schema;
}

static bool by_topic_id(const struct request *r)
{
    return r->version >= 13; /* KIP-516 */
}

/* What an error of the replica means to the client. */
static enum err told(const struct request *r, const struct append *a, enum err e)
{
    return e == ERR_UNKNOWN_TOPIC_OR_PARTITION ? target_removed(r, a->replica, by_topic_id(r)) : e;
}

/* ---- the answer ---- */

static void answer_error(struct append *a, enum err e)
{
    a->state = APPEND_DONE;
    a->err = e;
    a->out->error_code = err_to_wire(e);
}

static void answer_faults(struct request *r, struct append *a)
{
    const struct record_verdict *v = a->verdict;
    int32_t shown = MIN(v->record_error_count, RECORD_ERRORS_MAX);

    if (v->reason != NULL)
        a->out->error_message = str_from(v->reason);
    if (shown == 0) /* the check of schemas has named its records itself */
        return;
    if (!CODEC_ARRAY(&r->arena, a->out->record_errors, shown,
                     produce_response_batch_index_and_error_message))
        return; /* the error code says enough */
    for (int32_t i = 0; i < shown; i++) {
        char text[256];

        record_error_text(&v->record_errors[i], a->rules, text, sizeof text);
        a->out->record_errors.v[i].batch_index = v->record_errors[i].batch_index;
        a->out->record_errors.v[i].batch_index_error_message = request_text(r, "%s", text);
    }
}

/* KIP-951: who leads instead, for each partition that is not led here. */
static void add_leaders(struct request *r, struct produce *s)
{
    struct produce_response *out = r->response;
    struct int32_array ids = {0};
    int32_t id_count = 0;

    if (r->version < 10 || !CODEC_ARRAY_PLAIN(&r->arena, ids, s->count))
        return;
    for (int32_t i = 0; i < s->count; i++) {
        struct append *a = &s->appends[i];

        if (a->err != ERR_NOT_LEADER_OR_FOLLOWER || uuid_is_zero(&a->topic_id))
            continue;

        struct leader_hint hint =
            target_leader(r, target_topic(r, STR_NULL, &a->topic_id), a->in->index);

        a->out->current_leader.leader_id = hint.id;
        a->out->current_leader.leader_epoch = hint.epoch;
        target_add_node(ids.v, &id_count, hint.id);
    }
    if (id_count == 0 ||
        !CODEC_ARRAY(&r->arena, out->node_endpoints, id_count, produce_response_node_endpoint))
        return;

    int32_t n = 0;

    for (int32_t i = 0; i < id_count; i++) {
        struct produce_response_node_endpoint *e = &out->node_endpoints.v[n];

        e->node_id = ids.v[i];
        if (target_endpoint(r, ids.v[i], &e->host, &e->port, &e->rack))
            n++;
    }
    out->node_endpoints.n = n;
}

/* With acks=0, closing the connection is the only sign of an error that the client gets. */
static void log_silent_failure(struct request *r)
{
    const struct produce_response *out = r->response;

    for (int32_t t = 0; r->conn != NULL && t < out->responses.n; t++) {
        const struct produce_response_topic_produce_response *topic = &out->responses.v[t];

        for (int32_t p = 0; p < topic->partition_responses.n; p++) {
            int16_t error = topic->partition_responses.v[p].error_code;
            char id[UUID_TEXT_SIZE];

            if (error == ERR_NONE)
                continue;
            if (!worker_first_offence(r->worker, request_peer_host(r), err_name(error)))
                return;
            uuid_format(&topic->topic_id, id);
            log_info(r->home->logger, "conn",
                     "%s: closing the connection: Produce v%d with acks=0 from client \"%.*s\" "
                     "failed for %.*s-%d with %s (logged once per peer)",
                     request_peer(r), r->version, STR_ARG(r->client_id),
                     STR_ARG(topic->name.len > 0 ? topic->name : str_from(id)),
                     topic->partition_responses.v[p].index, err_name(error));
            return;
        }
    }
}

static inline void note_client(const struct request *r, const struct produce *s,
                               const struct append *a)
{
    /* The topic decides whether acks=1 is a risk. If it was not found, `a->acks` is not set. */
    uint32_t traits = s->acks == 1 && a->acks != 1 ? 0 : client_risks_of_acks(s->acks);

    if (LIKELY(a->err == ERR_NONE)) {
        const struct record_batch *b = &a->verdict->batch;

        traits |= client_risks_of_batch(b->producer_id) |
                  (record_batch_is_transactional(b) ? CLIENT_TRAIT_TRANSACTIONAL : 0);
        r->client->counts.written_records += b->record_count;
        r->client->counts.written_bytes += b->size_bytes;
    }
    client_notes_topic(r, CLIENT_WRITES, &a->topic_id, traits);
}

static void finish(struct request *r)
{
    struct produce *s = produce_of(r);
    bool failed = false;

    for (const struct append *a = s->appends, *end = a + s->count; a < end; a++) {
        failed |= a->err != ERR_NONE;
        replica_traffic_on_produce(a->replica, a->err != ERR_NONE);
        if (r->client != NULL)
            note_client(r, s, a);
    }
    if (failed)
        counter_add(&r->worker->metrics.failed_produce_requests, 1);
    if (s->acks == 0) {
        if (failed)
            log_silent_failure(r);
        request_finish_silent(r, failed);
        return;
    }
    if (failed)
        add_leaders(r, s);
    request_send(r);
}

/* ---- waiting for acknowledgements ---- */

static void acknowledge(struct produce *s, struct append *a)
{
    enum err e = ERR_NONE;

    if (a->state != APPEND_WAITS ||
        !replica_acknowledged(a->replica, a->acks, a->leader_epoch, a->required_offset, &e))
        return;
    if (e != ERR_NONE && replica_has_handed_over(a->replica, a->acks, a->leader_epoch))
        e = ERR_NONE; /* R30 */
    s->waiting--;
    answer_error(a, told(s->request, a, e));
}

static void watch(struct produce *s, int32_t i)
{
    const struct append *a = &s->appends[i];

    (void)waiter_watch_for(&s->waiter, i, a->replica,
                           &(struct replica_wait){.offset = a->required_offset,
                                                  .durable = a->acks == 1,
                                                  .in_sync = a->acks == ACKS_ONE_IN_SYNC});
}

/* Looks at what was woken; registers again what is still not there, and looks once more. */
static void check(struct request *r)
{
    struct produce *s = produce_of(r);

    for (int32_t i = 0; i < s->count; i++) {
        struct append *a = &s->appends[i];

        if (a->state != APPEND_WAITS || !waiter_take_woken(&s->waiter, i))
            continue;
        acknowledge(s, a);
        if (a->state != APPEND_WAITS)
            continue;
        watch(s, i);
        acknowledge(s, a);
        if (a->state != APPEND_WAITS)
            waiter_unwatch(&s->waiter, i);
    }
    if (s->waiting == 0)
        waiter_stop(&s->waiter, finish);
}

static void expire(struct request *r)
{
    struct produce *s = produce_of(r);

    for (int32_t i = 0; i < s->count; i++) {
        acknowledge(s, &s->appends[i]);
        if (s->appends[i].state == APPEND_WAITS)
            answer_error(&s->appends[i], ERR_REQUEST_TIMED_OUT);
    }
    s->waiting = 0;
    waiter_stop(&s->waiter, finish);
}

/* The answer outlives the receive buffer that its topics' names lie in. */
static bool keep_names(struct request *r)
{
    struct produce_response *out = r->response;

    for (int32_t t = 0; t < out->responses.n; t++)
        if (!arena_str(&r->arena, out->responses.v[t].name, &out->responses.v[t].name))
            return false;
    return true;
}

static void all_appended(struct request *r)
{
    struct produce *s = produce_of(r);
    const struct produce_request *in = r->body;

    if (s->waiting == 0) {
        finish(r);
        return;
    }
    if (!keep_names(r) || !waiter_init(&s->waiter, r, s->count, check, expire)) {
        request_overflow(r);
        return;
    }
    if (s->acks == 1 && !s->awaits_isr) /* it waits for this node's disk */
        s->waiter.counts_as = NULL;

    /* Kafka ignores the timeout of acks=1, so a client may send any. */
    int32_t timeout_ms = MAX(in->timeout_ms, s->awaits_isr ? DISK_WAIT_MS_MIN : 0);

    waiter_set_deadline(&s->waiter, s->waiter.began_ns + ns_of_ms(timeout_ms));
    for (int32_t i = 0; i < s->count; i++) {
        struct append *a = &s->appends[i];

        if (a->state != APPEND_WAITS)
            continue;
        watch(s, i);
        acknowledge(s, a); /* it may have been so before we stood in the list */
        if (a->state != APPEND_WAITS)
            waiter_unwatch(&s->waiter, i);
    }
    /* The next Produce of the connection may start, inside this call: nothing after it. */
    if (s->waiting > 0)
        request_appended(r);
    else
        waiter_stop(&s->waiter, finish);
}

/* ---- one partition: find, validate, append ---- */

static void release_replica(void *p)
{
    replica_unref(p);
}

static enum err check_leader(const struct request *r, const struct append *a)
{
    int64_t end = 0;
    int32_t epoch = 0;

    return told(r, a, replica_end_offset(a->replica, -1, REPLICA_END_LOG, false, &end, &epoch));
}

static enum err find_replica(struct request *r, struct append *a,
                             const struct topic_image **topic_out)
{
    const struct produce_request *in = r->body;
    bool by_id = by_topic_id(r);
    const struct topic_image *t =
        target_topic(r, a->topic->name, by_id ? &a->topic->topic_id : NULL);
    enum err e;

    *topic_out = t;
    if (in->unknown_tags != NULL && produce_is_of_dead_letters(r, t))
        e = ERR_NONE;
    else if (by_id)
        e = authorize_topic_id(r, ACL_WRITE, &a->topic->topic_id, t);
    else
        e = authorize_item(r, a->topic->name);
    if (e != ERR_NONE)
        return e;
    if (t != NULL) {
        a->topic_id = t->id;
        if (target_topic_is_internal(t))
            return ERR_INVALID_TOPIC_EXCEPTION;
    }
    e = target_check_writable(r, t, ERR_NOT_ENOUGH_REPLICAS, &a->out->error_message);
    if (e == ERR_NONE)
        e = target_replica(r, t, by_id, a->in->index, &a->replica);
    if (e != ERR_NONE)
        return e;
    arena_hold(&r->arena, a->replica, release_replica);
    /* Checked again with the append; here it saves looking at records in vain. */
    e = check_leader(r, a);
    if (e != ERR_NONE || !replica_tier_is_behind(a->replica))
        return e;
    a->out->error_message =
        STR_LIT("The partition refuses writes, because " TIER_BEHIND_ADVICE ".");
    return ERR_NOT_ENOUGH_REPLICAS; /* TS9; every client retries this error */
}

static struct record_validation *make_rules(struct request *r, const struct topic_image *t,
                                            const struct topic_settings *s)
{
    struct record_validation *rules = arena_raw_array(&r->arena, 1, sizeof *rules);

    if (rules != NULL)
        *rules = (struct record_validation){
            .produce_version = r->version,
            .max_message_bytes = s->max_message_bytes,
            .now_unix_ms = request_unix_ms(r),
            .log_append_time = s->log_append_time,
            .timestamp_before_max_ms = s->timestamp_before_max_ms,
            .timestamp_after_max_ms = s->timestamp_after_max_ms,
            .compacted = s->compacted,
            .compression_type = s->compression_type,
            .compression_level = s->compression_level,
            .decompressed_bytes_max = (size_t)s->max_decompressed_bytes,
        };
    if (rules != NULL && s->validates_schemas)
        produce_schema_add_rules(r, t, s, rules);
    return rules;
}

/* Any thread: touches nothing but this partition's own. */
static void validate(struct append *a, struct decompressor *scratch, size_t patience_bytes)
{
    struct record_validation rules = *a->rules;
    const struct records *records = &a->in->records;
    struct record_verdict *v = a->verdict;

    rules.scratch = scratch;
    rules.patience_bytes = patience_bytes;
    a->err = record_batch_validate(records->ptr, (size_t)MAX(records->len, 0), &rules, v);
    if (a->err != ERR_NONE)
        return;
    /* The receive buffer is this request's alone: it is patched and rewritten in place. */
    a->bytes = (uint8_t *)(uintptr_t)records->ptr;
    if (v->rewrite == RECORD_REWRITE_HEADER) {
        record_batch_set_timestamp(&v->batch, a->bytes, a->rules->log_append_time,
                                   v->max_timestamp);
    } else if (v->rewrite == RECORD_REWRITE_ALL) {
        a->err = record_batch_rewrite(v, &rules, &a->rewritten);
        if (a->err == ERR_NONE)
            a->bytes = iobuf_bytes(a->rewritten);
    }
}

/* Large, and to be decompressed or compressed. */
static bool is_for_pool(const struct append *a)
{
    const struct records *records = &a->in->records;
    struct record_batch b;

    if (records->len < POOL_BYTES_MIN ||
        record_batch_parse(records->ptr, (size_t)records->len, &b) != ERR_NONE)
        return false;
    return record_batch_codec(&b) != COMPRESSION_NONE ||
           a->rules->compression_type > COMPRESSION_NONE;
}

static void walk(struct request *r);

/* By its header alone, which is then in *b. */
static bool has_producer_id(const struct append *a, struct record_batch *b)
{
    const struct records *records = &a->in->records;

    return records->len > 0 &&
           record_batch_parse(records->ptr, (size_t)records->len, b) == ERR_NONE &&
           record_batch_has_producer_id(b);
}

static bool is_transactional(const struct append *a, struct record_batch *b)
{
    const struct records *records = &a->in->records;

    /* The attributes alone rule out most batches. */
    return records->len >= RECORD_BATCH_CRC_START + 2 &&
           (load_be16(records->ptr + RECORD_BATCH_CRC_START) & RECORD_BATCH_TRANSACTIONAL) != 0 &&
           has_producer_id(a, b);
}

static void validate_on_pool(struct request *r)
{
    struct produce *s = produce_of(r);
    struct decompressor *scratch = decompressor_spares_take(&r->worker->pool_decompressors);

    validate(&s->appends[s->next], scratch, 0);
    decompressor_spares_put(&r->worker->pool_decompressors, scratch);
}

static void check_leader_later(struct request *r, void (*look)(struct request *r))
{
    request_park(r, after_ms(loop_now_ns(r->worker->loop), LEADER_CHECK_MS), look);
}

/* The client retries such a request, and its copies must not accumulate. With acks=0, it does not.
 */
static bool has_waited_too_long(const struct request *r)
{
    const struct produce_request *in = r->body;
    bool is_awaited = r->conn != NULL && !conn_is_ending(r->conn);
    int32_t timeout_ms = is_awaited ? in->timeout_ms : 0;

    return in->acks != 0 && elapsed_ns(request_now_ns(r), r->started_ns) >=
                                ns_of_ms(MAX(timeout_ms, DISK_WAIT_MS_MIN));
}

static void give_up(struct request *r);

static void after_room(struct request *r)
{
    request_unpark(r);
    if (produce_of(r)->has_given_up)
        give_up(r);
    else
        walk(r);
}

static void while_without_room(struct request *r)
{
    struct produce *s = produce_of(r);

    s->has_given_up = has_waited_too_long(r);
    for (const struct append *a = &s->appends[s->next]; a < s->appends + s->count; a++)
        if (a->state == APPEND_VALIDATED && a->room_for != NULL &&
            (s->has_given_up || check_leader(r, a) != ERR_NONE))
            log_wake_waiters(replica_log(a->replica));
    check_leader_later(r, while_without_room);
}

static void on_room(struct log_room_waiter *w)
{
    struct produce *s = CONTAINER_OF(w, struct append, room)->room_for;

    if (atomic_fetch_sub(&s->rooms_awaited, 1) == 1)
        request_post(s->request, after_room);
}

/* For all that had none; then the walk begins again with the first of them. */
static void wait_for_room(struct produce *s)
{
    check_leader_later(s->request, while_without_room);
    s->next = s->cramped_first;
    atomic_store(&s->rooms_awaited, s->cramped_count);
    for (struct append *a = &s->appends[s->next]; s->cramped_count > 0; a++) {
        if (a->state != APPEND_VALIDATED)
            continue;
        s->cramped_count--;
        a->room.ready = on_room;
        a->room_for = s;

        size_t size = (size_t)a->verdict->batch.size_bytes;

        if (s->txn != NULL) /* it may have been a due marker that found no room */
            size = MAX(size, (size_t)LOG_MARKER_BYTES);
        log_wait_for_room(replica_log(a->replica), size, &a->room);
    }
}

static void count_append(struct request *r, const struct append *a, bool duplicate)
{
    struct worker_metrics *m = &r->worker->metrics;

    if (duplicate) {
        counter_add(&m->duplicate_batches, 1);
        return;
    }
    counter_add(&m->bytes_in, (uint64_t)a->in->records.len);
    counter_add(&m->messages_in, (uint64_t)a->verdict->batch.record_count);
    replica_traffic_on_append(a->replica, (size_t)a->in->records.len,
                              a->verdict->batch.record_count);
}

/* False: there is no room yet. */
static bool take_result(struct request *r, struct produce *s, struct append *a)
{
    struct replica_append_result result = s->write->result;
    enum err e = s->write->err;

    if (e == ERR_AGAIN)
        return false;
    if (r->home->tier != NULL) {
        const struct log_identity *id = log_identity(replica_log(a->replica));

        result.log_start_offset = tier_view_log_start(request_image(r), &id->topic_id,
                                                      id->partition, result.log_start_offset);
    }
    if (e == ERR_TRANSACTION_COORDINATOR_FENCED) { /* a retry sees a newer image */
        a->out->error_message = STR_LIT("The transaction ended while the batch was verified");
        e = ERR_NOT_ENOUGH_REPLICAS;
    }
    if (e == ERR_POLICY_VIOLATION) { /* Y4: the replica and the image differ for a moment */
        a->out->error_message = STR_LIT("A cluster link is changing the topic's state. Try again.");
        e = ERR_NOT_ENOUGH_REPLICAS;
    }
    if (e != ERR_NONE) {
        /* Kafka tells the start offset only with errors that concern the batch. */
        if (e != ERR_NOT_LEADER_OR_FOLLOWER && e != ERR_KAFKA_STORAGE_ERROR &&
            e != ERR_RECORD_LIST_TOO_LARGE && e != ERR_UNKNOWN_TOPIC_OR_PARTITION)
            a->out->log_start_offset = result.log_start_offset;
        answer_error(a, told(r, a, e));
        return true;
    }
    a->out->base_offset = result.log.base_offset;
    a->out->log_append_time_ms = result.log.log_append_time_ms;
    a->out->log_start_offset = result.log_start_offset;
    a->required_offset = result.required_offset;
    a->leader_epoch = result.leader_epoch;
    count_append(r, a, result.log.duplicate);
    if (result.done) {
        answer_error(a, ERR_NONE);
    } else {
        a->state = APPEND_WAITS;
        s->waiting++;
    }
    return true;
}

/* Finds the replica and validates, or sends the validation to the pool. */
static bool prepare(struct request *r, struct produce *s, struct append *a)
{
    const struct topic_image *t = NULL;
    enum err e = find_replica(r, a, &t);

    if (e == ERR_NONE) {
        const struct topic_settings *settings =
            topic_settings_cache_get(r->worker->topic_settings, request_image(r), t);

        a->acks = (int16_t)(s->acks == 1 && settings->acks_one_waits ? ACKS_ONE_IN_SYNC : s->acks);
        s->awaits_isr |=
            a->acks == ACKS_ONE_IN_SYNC && topic_partition(t, a->in->index)->replica_count > 1;
        a->needs_schema_check = settings->validates_schemas;
        a->rules = make_rules(r, t, settings);
        a->verdict = arena_raw_array(&r->arena, 1, sizeof *a->verdict); /* validate() fills it */
        if (a->rules == NULL || a->verdict == NULL) {
            e = ERR_MESSAGE_TOO_LARGE;
            if (s->acks != 0)
                a->out->error_message = STR_LIT(
                    "The request needs more than 64 MiB. Send fewer partitions in one request.");
        }
    }
    if (e == ERR_INVALID_TOPIC_EXCEPTION && s->acks != 0)
        a->out->error_message =
            request_text(r, "Cannot append to internal topic %.*s", STR_ARG(t->name));
    if (e != ERR_NONE) {
        answer_error(a, e);
        return true;
    }
    a->state = APPEND_VALIDATED;
    if (!is_for_pool(a)) {
        validate(a, r->worker->decompressor, WORKER_DECOMPRESSED_BYTES_MAX);
        if (a->err != ERR_AGAIN)
            return true;
    }
    if (a->rules->filter != NULL)
        produce_schema_keep_filter(r, a->rules);
    request_on_pool(r, JOB_VALIDATE, validate_on_pool, walk);
    return false;
}

/* False: the request goes on later. */
static bool check_schemas(struct request *r, struct append *a)
{
    a->needs_schema_check = false;
    return a->err != ERR_NONE || a->verdict->is_accepted_by_filter ||
           !produce_schema_check(r,
                                 &(struct schema_batch){.batch = &a->verdict->batch,
                                                        .replica = a->replica,
                                                        .out = a->out,
                                                        .err = &a->err,
                                                        .is_stored = &a->is_stored},
                                 walk);
}

static void judge(struct request *r, struct append *a)
{
    if (a->err == ERR_NONE && a->room_for != NULL) /* the wait may have ended for this reason */
        a->err = check_leader(r, a);
    if (a->err != ERR_NONE) {
        answer_faults(r, a);
        answer_error(a, a->err);
    }
}

/* The image lacks the transaction of the batch at `next`. Those that follow will lack it too, so
 * one wait or one enrolment serves them all. */
static void catch_up(struct request *r, struct produce *s)
{
    const struct topic_image *t;
    struct record_batch b;

    if (!produce_txn_begin(r, &s->appends[s->next].verdict->batch, s->count - s->next)) {
        request_overflow(r);
        return;
    }
    for (struct append *a = &s->appends[s->next]; a < s->appends + s->count; a++) {
        if (is_transactional(a, &b) &&
            (a->state == APPEND_VALIDATED ||
             (a->state == APPEND_NEW && find_replica(r, a, &t) == ERR_NONE)))
            produce_txn_add(r, a->replica, &b);
    }
    produce_txn_catch_up(r, walk);
}

/* False: the request goes on later, or has ended. */
static bool verify(struct request *r, struct produce *s, struct append *a, struct replica_txn *txn)
{
    enum err e = produce_txn_verify(r, a->replica, &a->verdict->batch, txn, &a->out->error_message);

    if (e == ERR_AGAIN)
        catch_up(r, s);
    else if (e != ERR_NONE)
        answer_error(a, e);
    return e != ERR_AGAIN;
}

/* A client repeats a batch whose response was lost, and its timestamp may be valid by then. */
static bool is_retriable(enum err e)
{
    return e == ERR_NOT_ENOUGH_REPLICAS || e == ERR_NOT_LEADER_OR_FOLLOWER ||
           e == ERR_UNKNOWN_TOPIC_OR_PARTITION || e == ERR_UNKNOWN_TOPIC_ID ||
           e == ERR_KAFKA_STORAGE_ERROR || e == ERR_CORRUPT_MESSAGE || e == ERR_INVALID_TIMESTAMP;
}

/* The producer's next batch may be on its way, and must not pass the refused one. */
static void note_refusals(struct request *r, const struct produce *s)
{
    struct record_batch b;

    for (const struct append *a = s->appends; a < s->appends + s->count; a++) {
        bool is_too_large = a->err == ERR_MESSAGE_TOO_LARGE;

        if (a->err == ERR_NONE || !(is_retriable(a->err) || is_too_large) ||
            !has_producer_id(a, &b))
            continue;
        /* The Java client splits such a batch and sends its sequences again (KAFKA-14359). */
        if (is_too_large && b.record_count < 2)
            continue;

        const struct str id = {(const char *)a->topic->topic_id.b, sizeof a->topic->topic_id.b};

        replica_manager_note_refusal(r->home->replicas, by_topic_id(r) ? id : a->topic->name,
                                     a->in->index, &b);
    }
}

/* Stored or refused: a rewritten copy is not needed any more. */
static void drop_rewritten(struct append *a)
{
    if (a->rewritten != NULL)
        iobuf_unref(a->rewritten);
    a->rewritten = NULL;
    a->bytes = NULL;
}

/* The connection closes after the response. Its later requests are as stale as this one, and must
 * not pass it. */
static void give_up(struct request *r)
{
    struct produce *s = produce_of(r);

    for (struct append *a = s->appends; a < s->appends + s->count; a++) {
        drop_rewritten(a);
        acknowledge(s, a);
        if (a->state != APPEND_DONE)
            answer_error(a, ERR_REQUEST_TIMED_OUT);
    }
    note_refusals(r, s);
    r->close_after = true;
    finish(r);
}

static void after_write(struct request *r)
{
    struct produce *s = produce_of(r);
    struct append *a = &s->appends[s->next];

    request_unpark(r);
    if (take_result(r, s, a)) {
        drop_rewritten(a);
    } else {
        if (s->cramped_count++ == 0)
            s->cramped_first = s->next;
        /* Rewritten copies must not accumulate. If other appends have taken the space that this one
         * waited for, it waits on its own. */
        if (s->cramped_count == ROOMS_MAX || a->rewritten != NULL || a->room_for != NULL) {
            wait_for_room(s);
            return;
        }
    }
    s->next++;
    walk(r);
}

static void while_writing(struct request *r)
{
    struct produce *s = produce_of(r);
    enum err e = check_leader(r, &s->appends[s->next]);

    if (e == ERR_NONE && !has_waited_too_long(r)) {
        check_leader_later(r, while_writing);
        return;
    }
    produce_write_abandon(s->write);
    if (e == ERR_NONE) {
        give_up(r);
        return;
    }
    answer_error(&s->appends[s->next], e);
    walk(r);
}

/* An abandoned write stays queued until its disk returns, so no retry may queue another one. */
static void while_behind_abandoned(struct request *r)
{
    struct produce *s = produce_of(r);
    struct append *a = &s->appends[s->next];

    a->err = check_leader(r, a);
    if (a->err == ERR_NONE && has_waited_too_long(r))
        give_up(r);
    else
        walk(r);
}

static void start_write(struct request *r, struct produce *s, struct append *a,
                        const struct replica_txn *txn)
{
    const struct replica_append append = {
        .batch = &a->verdict->batch,
        .bytes = a->bytes,
        .acks = a->acks,
        .now_unix_ms = a->rules->now_unix_ms,
        .leader_epoch = -1,
        .txn = txn,
        .must_be_duplicate = a->is_stored,
    };
    struct image *image = txn != NULL ? (struct image *)(uintptr_t)s->txn->verified_in : NULL;

    if (replica_job_has_abandoned(a->replica)) {
        check_leader_later(r, while_behind_abandoned);
        return;
    }
    s->write = produce_write_start(
        r, a->replica, &append, a->rewritten != NULL ? a->rewritten : r->frame, image, after_write);
    check_leader_later(r, while_writing);
}

/* Appends from `next` on; comes back here after each wait. */
static void walk(struct request *r)
{
    struct produce *s = produce_of(r);

    for (; s->next < s->count; s->next++) {
        struct append *a = &s->appends[s->next];
        struct replica_txn verified, *txn = NULL;

        if (a->state == APPEND_NEW && !prepare(r, s, a))
            return;
        if (a->needs_schema_check && !check_schemas(r, a))
            return;
        if (a->state == APPEND_VALIDATED)
            judge(r, a);
        if (a->state == APPEND_VALIDATED && record_batch_is_transactional(&a->verdict->batch))
            txn = &verified;
        if (txn != NULL && !verify(r, s, a, txn))
            return;
        if (a->state == APPEND_VALIDATED) {
            start_write(r, s, a, txn);
            return;
        }
        drop_rewritten(a);
    }
    if (s->cramped_count > 0) {
        wait_for_room(s);
        return;
    }
    note_refusals(r, s);
    all_appended(r);
}

/* ---- the request ---- */

/* Makes the answer's shape and one struct append per partition; false when the request has been
 * ended instead. */
static bool lay_out(struct request *r, struct produce *s)
{
    const struct produce_request *in = r->body;
    struct produce_response *out = request_response(r);
    int64_t count = 0;

    for (int32_t t = 0; t < in->topic_data.n; t++)
        count += in->topic_data.v[t].partition_data.n;
    s->appends = arena_array(&r->arena, (size_t)count, sizeof *s->appends);
    if (s->appends == NULL || !CODEC_ARRAY(&r->arena, out->responses, in->topic_data.n,
                                           produce_response_topic_produce_response))
        return false;
    for (int32_t t = 0; t < in->topic_data.n; t++) {
        const struct produce_request_topic_produce_data *topic = &in->topic_data.v[t];
        struct produce_response_topic_produce_response *answer = &out->responses.v[t];

        answer->name = topic->name;
        answer->topic_id = topic->topic_id;
        if (!CODEC_ARRAY(&r->arena, answer->partition_responses, topic->partition_data.n,
                         produce_response_partition_produce_response))
            return false;
        for (int32_t p = 0; p < topic->partition_data.n; p++) {
            struct append *a = &s->appends[s->count++];

            a->topic = topic;
            a->in = &topic->partition_data.v[p];
            a->out = &answer->partition_responses.v[p];
            a->out->index = a->in->index;
            a->out->base_offset = -1;
        }
    }
    return true;
}

static bool has_transactional(const struct produce *s)
{
    struct record_batch b;

    for (int32_t i = 0; i < s->count; i++) {
        if (is_transactional(&s->appends[i], &b))
            return true;
    }
    return false;
}

static bool prepare_txn(struct request *r, struct produce *s)
{
    if (!has_transactional(s))
        return true;
    s->txn = arena_alloc(&r->arena, sizeof *s->txn);
    return s->txn != NULL;
}

/* What refuses the request as a whole, though it is told partition by partition. */
static enum err check_request(struct request *r, const struct produce *s)
{
    const struct produce_request *in = r->body;

    if (in->acks != -1 && in->acks != 0 && in->acks != 1)
        return ERR_INVALID_REQUIRED_ACKS;
    if (s->txn != NULL && str_is_null(in->transactional_id))
        return ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    if (s->txn != NULL)
        return authorize(r, ACL_WRITE, ACL_TRANSACTIONAL_ID, in->transactional_id);
    return ERR_NONE;
}

/* A partition that is named twice is appended once; Kafka would store the last one and answer for
 * that, so that a client never knows what became of the first. */
static void refuse_repetitions(struct request *r, struct produce *s)
{
    struct target_set *seen = s->count > 1 ? target_set_new(r, s->count) : NULL;

    for (int32_t i = 0; seen != NULL && i < s->count; i++) {
        struct append *a = &s->appends[i];

        if (target_set_repeats(seen, a->topic->name, &a->topic->topic_id, a->in->index))
            answer_error(a, ERR_INVALID_REQUEST);
    }
}

void handle_produce(struct request *r)
{
    const struct produce_request *in = r->body;
    struct produce *s = arena_alloc(&r->arena, sizeof *s);

    if (s == NULL) {
        request_overflow(r);
        return;
    }
    r->handler_state = s;
    s->request = r;
    s->acks = in->acks;
    if (!lay_out(r, s) || !prepare_txn(r, s)) {
        request_overflow(r);
        return;
    }
    counter_add(&r->worker->metrics.produce_requests, 1);

    enum err e = check_request(r, s);

    if (e == ERR_NONE) {
        refuse_repetitions(r, s);
        walk(r);
        return;
    }
    for (int32_t i = 0; i < s->count; i++)
        answer_error(&s->appends[i], e);
    finish(r);
}
