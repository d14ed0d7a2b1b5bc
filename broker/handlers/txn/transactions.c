/* broker/handlers/txn/transactions.c -- InitProducerId with a transactional id, AddPartitionsToTxn,
 * AddOffsetsToTxn and EndTxn.
 *
 * The state machine judges these requests (raft-meta/fsm/fsm_txn.h). Two rules of the older
 * protocol, in which consecutive transactions share an epoch, are kept here:
 *
 *  X4  An EndTxn ends a transaction only if the client was heard on that connection after the
 *      transaction began. Otherwise it may be a delayed EndTxn of an earlier one (KAFKA-17754).
 *  X5  AddPartitionsToTxn succeeds only when each partition's leader knows that the producer's
 *      previous transaction has ended. Otherwise the leader would add new batches to that one.
 */
#include "broker/context/node_context.h"
#include "broker/context/share_topic.h"
#include "broker/handlers/handlers.h"
#include "broker/network/authorize.h"
#include "broker/network/conn.h"
#include "broker/txn/txn_call.h"
#include "broker/txn/txn_service.h"
#include "protocol/base/mutant.h"
#include "protocol/base/utf8.h"
#include "raft-meta/fsm/command.h"
#include "raft-meta/fsm/fsm_txn.h"
#include "raft-meta/image/link_table.h"
#include "raft-meta/image/tier_table.h"

/* After these times the client gets CONCURRENT_TRANSACTIONS, and retries. */
#define INIT_WAIT_MS  5000
#define ENROL_WAIT_MS 1000

#define WARNING_PAUSE_MS 60000 /* for each worker */
#define LOGGED_ID_MAX    200

/* Versions before KIP-588 do not know PRODUCER_FENCED. */
static int16_t wire_error(const struct request *r, enum err e)
{
    int16_t first_version = r->api->key == API_INIT_PRODUCER_ID ? 4 : 2;

    if (e == ERR_PRODUCER_FENCED && r->version < first_version)
        e = ERR_INVALID_PRODUCER_EPOCH;
    return err_to_wire(e);
}

/* If this node coordinates the id, it prepares the call. `*stored` is NULL for an unknown id, and
 * is borrowed until the handler returns. */
static enum err prepare(struct txn_call *call, struct request *r, const struct txn_producer *p,
                        const struct txn_image **stored)
{
    const struct image *i = request_image(r);
    int32_t epoch = 0;
    enum err e = txn_check_coordinator(r->home, i, p->transactional_id, &epoch);

    txn_call_init(call, r, p, epoch);
    *stored = e == ERR_NONE ? txn_table_find(image_txns(i), p->transactional_id) : NULL;
    return e;
}

static bool is_ongoing_of(const struct txn_image *x, const struct txn_producer *p)
{
    return x != NULL && x->state == TXN_ONGOING && x->producer_id == p->id &&
           x->producer_epoch == p->epoch;
}

/* X4. The client sends its next request on this connection after the response to this one. */
static void note_client_is_alive(const struct request *r)
{
    if (r->conn != NULL)
        conn_set_live_index(r->conn, image_index(request_image(r)));
}

/* ---- InitProducerId ---- */

struct init {
    struct txn_call call;
    MetaTxnInit body;
    struct txn_wait wait;
    int64_t former_producer_id; /* it differs from the new one if the epochs were used up */
    bool found_ongoing;         /* a new instance sent it while a transaction was open */
    bool has_awaited_room;
};

static void send_init(struct request *r, enum err e, const struct group_ticket *result)
{
    struct init_producer_id_response *out = request_response(r);

    out->error_code = wire_error(r, e);
    out->producer_id = -1;
    out->producer_epoch = -1;
    if (e == ERR_NONE) {
        out->producer_id = result->producer_id;
        out->producer_epoch = result->producer_epoch;
    }
    request_send(r);
}

/* As in Kafka, the id's earlier transactions are complete in all partitions when it returns. */
static bool markers_are_replicated(struct txn_wait *w, const struct txn_table *t)
{
    const struct init *init = CONTAINER_OF(w, struct init, wait);

    return !txn_table_has_unreplicated(t, init->former_producer_id) &&
           !txn_table_has_unreplicated(t, init->call.ticket.producer_id);
}

static struct str logged_id(const struct init *init)
{
    const struct init_producer_id_request *in = init->call.request->body;

    return utf8_prefix(in->transactional_id, LOGGED_ID_MAX);
}

static bool has_marker_of(const struct due_markers *due, const struct init *init)
{
    for (const struct due_marker *m = due_markers_next(due, due_markers_replicated(due)); m != NULL;
         m = due_markers_next(due, m->decision)) {
        if (m->producer_id == init->former_producer_id ||
            m->producer_id == init->call.ticket.producer_id)
            return true;
    }
    return false;
}

/* The client sees only CONCURRENT_TRANSACTIONS. The pause also bounds the cost of the search. */
static void warn_of_due_marker(const struct init *init)
{
    struct worker *w = init->call.request->worker;
    const struct image *i = worker_image(w);
    uint64_t now_ns = env_now_ns(w->node->env);

    if (w->txns->waits.closed || now_ns < w->txns->next_warning_ns)
        return;
    w->txns->next_warning_ns = after_ms(now_ns, WARNING_PAUSE_MS);
    for (struct topic_partition at = TOPIC_PARTITION_FIRST;
         txn_table_due_next(image_txns(i), &at);) {
        const struct topic_image *topic = image_topic_by_id(i, &at.topic);

        if (topic == NULL || !has_marker_of(txn_table_due(image_txns(i), &at), init))
            continue;
        log_warn(w->node->logger, "txn",
                 "%.*s: InitProducerId got CONCURRENT_TRANSACTIONS, because an earlier transaction "
                 "waits for the marker in %.*s-%d; check with `fluxmq status` that this partition "
                 "has a leader, its min ISR and disk space",
                 STR_ARG(logged_id(init)), STR_ARG(topic->name), at.partition);
        return;
    }
}

static void on_markers_replicated(struct txn_wait *w, enum err e)
{
    struct init *init = CONTAINER_OF(w, struct init, wait);

    if (e != ERR_NONE)
        warn_of_due_marker(init);
    send_init(init->call.request, e, &init->call.ticket);
}

static void on_initialized(struct group_ticket *t, enum err e);

static bool has_room(struct txn_wait *w, const struct txn_table *t)
{
    (void)t;
    return txn_has_room_for_id(request_image(CONTAINER_OF(w, struct init, wait)->call.request));
}

static void on_room(struct txn_wait *w, enum err e)
{
    struct init *init = CONTAINER_OF(w, struct init, wait);

    if (e == ERR_NONE)
        txn_call_submit(&init->call, on_initialized);
    else
        send_init(init->call.request, e, NULL);
}

static void on_initialized(struct group_ticket *t, enum err e)
{
    struct init *init = CONTAINER_OF(t, struct init, call.ticket);
    struct request *r = init->call.request;

    if (e == ERR_CONCURRENT_TRANSACTIONS && !init->has_awaited_room) { /* ids are being evicted */
        init->has_awaited_room = true;
        init->wait = (struct txn_wait){.is_met = has_room, .done = on_room};
        txn_wait_start(&r->worker->txns->waits, &init->wait, INIT_WAIT_MS);
        return;
    }
    if (e == ERR_POLICY_VIOLATION && r->conn != NULL &&
        worker_first_offence(r->worker, request_peer_host(r), "too many transactional ids"))
        log_warn(r->home->logger, "txn",
                 "%s: refused a new transactional.id with POLICY_VIOLATION, because the cluster's "
                 "metadata has no room for it; reuse ids, shorten transactional.id.expiration.ms "
                 "or delete unused groups (logged once per peer)",
                 request_peer(r));
    if (e != ERR_NONE) {
        send_init(r, e, t);
        return;
    }
    if (init->found_ongoing)
        log_info(r->home->logger, "txn",
                 "%.*s: InitProducerId from %s has fenced producer %lld, which had an open "
                 "transaction",
                 STR_ARG(logged_id(init)), request_peer(r), (long long)init->former_producer_id);
    init->wait = (struct txn_wait){.is_met = markers_are_replicated, .done = on_markers_replicated};
    txn_wait_start(&r->worker->txns->waits, &init->wait, INIT_WAIT_MS);
}

static enum err check_init(struct request *r)
{
    const struct init_producer_id_request *in = r->body;
    enum err e = authorize_item(r, in->transactional_id);

    if (e != ERR_NONE)
        return e;
    if ((in->producer_id == -1) != (in->producer_epoch == -1) || in->transactional_id.len == 0)
        return ERR_INVALID_REQUEST;
    if (in->transaction_timeout_ms <= 0 ||
        in->transaction_timeout_ms >
            config_number(r->home->config, NULL, "transaction.max.timeout.ms"))
        return ERR_INVALID_TRANSACTION_TIMEOUT;
    return ERR_NONE;
}

static void initialize(struct request *r)
{
    const struct init_producer_id_request *in = r->body;
    struct txn_producer producer = {in->transactional_id, in->producer_id, in->producer_epoch};
    const struct txn_image *stored = NULL;
    struct init *init = arena_alloc(&r->arena, sizeof *init);
    enum err e = check_init(r);

    if (init == NULL) {
        request_overflow(r);
        return;
    }
    if (e == ERR_NONE)
        e = prepare(&init->call, r, &producer, &stored);
    if (e != ERR_NONE) {
        send_init(r, e, &init->call.ticket);
        return;
    }
    init->former_producer_id = stored != NULL ? stored->producer_id : -1;
    init->found_ongoing = stored != NULL && stored->state == TXN_ONGOING && in->producer_id == -1;
    meta_txn_init__init(&init->body);
    init->body.producer = &init->call.producer;
    init->body.timeout_ms = in->transaction_timeout_ms;
    init->call.ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_INIT;
    init->call.ticket.item.txn_init = &init->body;
    txn_call_submit(&init->call, on_initialized);
}

struct level_check {
    struct barrier_wait barrier;
    struct request *request;
};

static void on_level_known(struct barrier_wait *w)
{
    struct request *r = CONTAINER_OF(w, struct level_check, barrier)->request;

    if (txn_is_enabled(request_image(r)))
        initialize(r);
    else if (w->err == ERR_NONE)
        handle_init_producer_id(r);
    else
        send_init(r, ERR_COORDINATOR_NOT_AVAILABLE, NULL);
}

/* The refusal below TRANSACTIONS_LEVEL is fatal for a producer. Right after the upgrade, a node
 * that knows the new level may have sent the producer here, so the refusal needs a barrier. */
static void confirm_level(struct request *r)
{
    struct level_check *check = arena_alloc(&r->arena, sizeof *check);

    if (check == NULL) {
        request_overflow(r);
        return;
    }
    *check = (struct level_check){
        .request = r,
        .barrier = {.loop = r->worker->loop,
                    .done = on_level_known,
                    .deadline_ns = after_ms(request_now_ns(r), INIT_WAIT_MS)},
    };
    raft_node_barrier(r->home->raft, &check->barrier);
}

void handle_init_transactions(struct request *r)
{
    const struct init_producer_id_request *in = r->body;

    if (str_is_null(in->transactional_id))
        handle_init_producer_id(r);
    else if (txn_is_enabled(request_image(r)))
        initialize(r);
    else
        confirm_level(r);
}

/* ---- AddPartitionsToTxn ---- */

/* One transaction of the request. From version 4 on, which is for brokers, there may be several. */
struct addition {
    struct txn_call call;
    MetaTxnEnrol body;
    struct txn_wait wait;
    struct add_partitions_to_txn_response_add_partitions_to_txn_result *result;
    struct topic_partition *partitions;
    int32_t count, known_count; /* the first `known_count` have met X5 */
};

/* The request's handler state. */
struct additions {
    int32_t unfinished;
    bool overflow;
    struct add_partitions_to_txn_response_add_partitions_to_txn_result
        single; /* before version 4 */
};

static void finish_one(struct request *r)
{
    struct additions *all = r->handler_state;
    struct add_partitions_to_txn_response *out = r->response;

    if (--all->unfinished > 0)
        return;
    out->results_by_topic_v3_and_below.v = all->single.topic_results.v;
    out->results_by_topic_v3_and_below.n = all->single.topic_results.n;
    if (all->overflow)
        request_overflow(r);
    else
        request_send(r);
}

/* It sets the result of each partition that has no error of its own. */
static void finish_addition(struct addition *a, enum err e)
{
    struct request *r = a->call.request;

    for (int32_t t = 0; t < a->result->topic_results.n; t++) {
        for (int32_t p = 0; p < a->result->topic_results.v[t].results_by_partition.n; p++) {
            int16_t *code =
                &a->result->topic_results.v[t].results_by_partition.v[p].partition_error_code;

            if (*code == 0)
                *code = wire_error(r, e);
        }
    }
    finish_one(r);
}

static bool leaders_know_last_decision(struct txn_wait *w, const struct txn_table *t)
{
    struct addition *a = CONTAINER_OF(w, struct addition, wait);

    while (a->known_count < a->count &&
           !due_markers_may_be_unseen(txn_table_due(t, &a->partitions[a->known_count]),
                                      a->call.producer.id))
        a->known_count++;
    return a->known_count == a->count || MUTANT(90);
}

static void on_leaders_know(struct txn_wait *w, enum err e)
{
    finish_addition(CONTAINER_OF(w, struct addition, wait), e);
}

static void on_partitions_added(struct group_ticket *t, enum err e)
{
    struct addition *a = CONTAINER_OF(t, struct addition, call.ticket);

    if (e != ERR_NONE) {
        finish_addition(a, e);
        return;
    }
    note_client_is_alive(a->call.request);
    a->wait = (struct txn_wait){.is_met = leaders_know_last_decision, .done = on_leaders_know};
    txn_wait_start(&a->call.request->worker->txns->waits, &a->wait, ENROL_WAIT_MS);
}

/* Y4. If a promotion is final, another node may have announced it, so the client is to retry. */
static enum err check_writable(const struct image *i, const struct topic_image *t)
{
    const struct mirror_image *m = t != NULL ? link_table_mirror(image_links(i), &t->id) : NULL;

    if (t != NULL && tier_topic_borrows(tier_table_topic(image_tiers(i), &t->id))) /* TS12 */
        return ERR_POLICY_VIOLATION;
    if (!mirror_is_read_only(m))
        return ERR_NONE;
    return m->state == MIRROR_ABORTING ? ERR_CONCURRENT_TRANSACTIONS : ERR_POLICY_VIOLATION;
}

/* Lists the partitions in the response, and those without an error also in `a`. `refusal` is the
 * error of all of them, if any. False: the arena is used up. */
static bool take_partitions(
    struct request *r, struct addition *a,
    const struct add_partitions_to_txn_request_add_partitions_to_txn_transaction *in,
    enum err refusal, bool *has_errors)
{
    size_t total = 0;

    for (int32_t t = 0; t < in->topics.n; t++)
        total += (size_t)in->topics.v[t].partitions.n;
    a->partitions = arena_array(&r->arena, total + 1, sizeof *a->partitions);
    if (a->partitions == NULL ||
        !CODEC_ARRAY(&r->arena, a->result->topic_results, in->topics.n,
                     add_partitions_to_txn_response_add_partitions_to_txn_topic_result))
        return false;
    for (int32_t t = 0; t < in->topics.n; t++) {
        const struct add_partitions_to_txn_request_add_partitions_to_txn_topic *from =
            &in->topics.v[t];
        struct add_partitions_to_txn_response_add_partitions_to_txn_topic_result *to =
            &a->result->topic_results.v[t];
        enum err e = refusal == ERR_NONE && r->version < 4
                         ? authorize(r, ACL_WRITE, ACL_TOPIC, from->name)
                         : refusal;
        const struct topic_image *topic = image_topic(request_image(r), from->name);

        if (e == ERR_NONE && share_topic_is(topic))
            e = ERR_INVALID_TOPIC_EXCEPTION;
        if (e == ERR_NONE)
            e = check_writable(request_image(r), topic);
        to->name = from->name;
        if (!CODEC_ARRAY(&r->arena, to->results_by_partition, from->partitions.n,
                         add_partitions_to_txn_response_add_partitions_to_txn_partition_result))
            return false;
        for (int32_t p = 0; p < from->partitions.n; p++) {
            int32_t number = from->partitions.v[p];
            bool exists = topic != NULL && topic_partition(topic, number) != NULL;

            to->results_by_partition.v[p].partition_index = number;
            if (e == ERR_NONE && exists)
                a->partitions[a->count++] = (struct topic_partition){topic->id, number};
            else
                to->results_by_partition.v[p].partition_error_code =
                    err_to_wire(e != ERR_NONE ? e : ERR_UNKNOWN_TOPIC_OR_PARTITION);
        }
    }
    *has_errors = refusal != ERR_NONE || (size_t)a->count < total;
    return true;
}

/* VerifyOnly, with which Kafka's partition leaders ask whether partitions are enrolled. */
static enum err verify(struct addition *a, const struct txn_image *x)
{
    int32_t at = 0;

    if (x == NULL || x->producer_id != a->call.producer.id)
        return ERR_INVALID_PRODUCER_ID_MAPPING;
    if (x->producer_epoch != a->call.producer.epoch)
        return ERR_PRODUCER_FENCED;
    for (int32_t t = 0; t < a->result->topic_results.n; t++) {
        for (int32_t p = 0; p < a->result->topic_results.v[t].results_by_partition.n; p++) {
            if (!txn_has_partition(x, &a->partitions[at++]))
                a->result->topic_results.v[t].results_by_partition.v[p].partition_error_code =
                    err_to_wire(ERR_TRANSACTION_ABORTABLE);
        }
    }
    return ERR_NONE;
}

/* Returns false if the arena is used up. Otherwise it finishes the addition now or later. */
static bool add_partitions(
    struct request *r, struct addition *a,
    const struct add_partitions_to_txn_request_add_partitions_to_txn_transaction *in)
{
    struct txn_producer producer = {in->transactional_id, in->producer_id, in->producer_epoch};
    enum err refusal = r->version < 4 ? authorize_item(r, in->transactional_id) : ERR_NONE;
    const struct txn_image *stored;
    bool has_errors;

    a->result->transactional_id = in->transactional_id;
    if (!take_partitions(r, a, in, refusal, &has_errors))
        return false;

    enum err e = prepare(&a->call, r, &producer, &stored);

    if (has_errors)
        e = ERR_OPERATION_NOT_ATTEMPTED;
    else if (e == ERR_NONE && a->count > TXN_PARTITIONS_MAX)
        e = ERR_POLICY_VIOLATION;
    if (e != ERR_NONE || in->verify_only) {
        finish_addition(a, e != ERR_NONE ? e : verify(a, stored));
        return true;
    }
    if (!txn_call_enrol(&a->call, &a->body, a->partitions, a->count))
        return false;
    a->body.serial = stored != NULL ? stored->serial : -1;
    txn_call_submit(&a->call, on_partitions_added);
    return true;
}

void handle_add_partitions_to_txn(struct request *r)
{
    const struct add_partitions_to_txn_request *in = r->body;
    struct add_partitions_to_txn_response *out = request_response(r);
    const struct add_partitions_to_txn_request_add_partitions_to_txn_transaction single = {
        .transactional_id = in->v3_and_below_transactional_id,
        .producer_id = in->v3_and_below_producer_id,
        .producer_epoch = in->v3_and_below_producer_epoch,
        .topics = {.v = in->v3_and_below_topics.v, .n = in->v3_and_below_topics.n},
    };
    bool is_batched = r->version >= 4;
    int32_t count = is_batched ? in->transactions.n : 1;

    if (is_batched) {
        out->error_code = err_to_wire(authorize_cluster(r, ACL_CLUSTER_ACTION));
        count = out->error_code == 0 ? count : 0;
        REQUEST_ARRAY(r, out->results_by_transaction, count,
                      add_partitions_to_txn_response_add_partitions_to_txn_result);
    }

    struct additions *all = arena_alloc(&r->arena, sizeof *all);
    struct addition *each = arena_array(&r->arena, (size_t)count + 1, sizeof *each);

    if (all == NULL || each == NULL) {
        request_overflow(r);
        return;
    }
    r->handler_state = all;
    all->unfinished = 1; /* for this loop */
    for (int32_t i = 0; i < count && !all->overflow; i++) {
        each[i].result = is_batched ? &out->results_by_transaction.v[i] : &all->single;
        all->unfinished++;
        if (!add_partitions(r, &each[i], is_batched ? &in->transactions.v[i] : &single)) {
            all->overflow = true;
            all->unfinished--;
        }
    }
    finish_one(r);
}

/* ---- AddOffsetsToTxn ---- */

struct group_addition {
    struct txn_call call;
    MetaTxnEnrol body;
    ProtobufCBinaryData group;
};

static void on_group_added(struct group_ticket *t, enum err e)
{
    struct request *r = CONTAINER_OF(t, struct txn_call, ticket)->request;
    struct add_offsets_to_txn_response *out = request_response(r);

    if (e == ERR_NONE)
        note_client_is_alive(r);
    out->error_code = wire_error(r, e);
    request_send(r);
}

void handle_add_offsets_to_txn(struct request *r)
{
    const struct add_offsets_to_txn_request *in = r->body;
    struct txn_producer producer = {in->transactional_id, in->producer_id, in->producer_epoch};
    struct group_addition *a = arena_alloc(&r->arena, sizeof *a);
    const struct txn_image *stored;

    if (a == NULL) {
        request_overflow(r);
        return;
    }

    enum err denied = authorize(r, ACL_READ, ACL_GROUP, in->group_id);
    enum err e = prepare(&a->call, r, &producer, &stored);

    if (denied != ERR_NONE || e != ERR_NONE) {
        on_group_added(&a->call.ticket, denied != ERR_NONE ? denied : e);
        return;
    }
    /* This saves a consume-transform-produce loop one Raft commit in each transaction. */
    if (is_ongoing_of(stored, &producer) && txn_takes_usual_group(stored, in->group_id)) {
        on_group_added(&a->call.ticket, ERR_NONE);
        return;
    }
    if (!txn_call_enrol(&a->call, &a->body, NULL, 0)) {
        request_overflow(r);
        return;
    }
    a->group = proto_borrow(in->group_id);
    a->body.groups = &a->group;
    a->body.n_groups = 1;
    a->body.serial = stored != NULL ? stored->serial : -1;
    txn_call_submit(&a->call, on_group_added);
}

/* ---- EndTxn ---- */

struct ending {
    struct txn_call call;
    MetaTxnEnd body;
};

/* Whether a commit was refused because the coordinator had aborted the transaction, which bumped
 * the epoch. Clients recover from PRODUCER_FENCED, but not from INVALID_TXN_STATE (KAFKA-20785).
 * The code is changed here so that the state machine decides the same at every feature level. */
static bool has_lost_to_abort(const struct request *r, enum err e)
{
    const struct end_txn_request *in = r->body;

    if (e != ERR_INVALID_TXN_STATE || !in->committed)
        return false;

    const struct txn_image *x = txn_table_find(image_txns(request_image(r)), in->transactional_id);

    return x == NULL || x->producer_id != in->producer_id ||
           x->producer_epoch != in->producer_epoch;
}

static void on_ended(struct group_ticket *t, enum err e)
{
    struct request *r = CONTAINER_OF(t, struct txn_call, ticket)->request;
    struct end_txn_response *out = request_response(r);

    out->error_code = wire_error(r, has_lost_to_abort(r, e) ? ERR_PRODUCER_FENCED : e);
    if (e == ERR_NONE && r->version >= 5) {
        out->producer_id = t->producer_id;
        out->producer_epoch = t->producer_epoch;
    }
    request_send(r);
}

/* X4. A client that is still there retries, and passes then. */
static enum err check_connection(const struct request *r, const struct txn_image *x)
{
    if ((r->conn != NULL && conn_live_index(r->conn) >= x->start_index) || MUTANT(38))
        return ERR_NONE;
    note_client_is_alive(r);
    return ERR_CONCURRENT_TRANSACTIONS;
}

void handle_end_txn(struct request *r)
{
    const struct end_txn_request *in = r->body;
    struct txn_producer producer = {in->transactional_id, in->producer_id, in->producer_epoch};
    struct ending *end = arena_alloc(&r->arena, sizeof *end);
    const struct txn_image *stored;

    if (end == NULL) {
        request_overflow(r);
        return;
    }

    enum err e = prepare(&end->call, r, &producer, &stored);
    bool is_ongoing = is_ongoing_of(stored, &producer);

    meta_txn_end__init(&end->body);
    end->body.producer = &end->call.producer;
    end->body.commit = in->committed;
    end->body.bumps_epoch = r->version >= 5; /* KIP-890 */
    end->body.serial = is_ongoing ? stored->serial : -1;
    if (is_ongoing && !end->body.bumps_epoch)
        e = check_connection(r, stored);
    if (e != ERR_NONE) {
        on_ended(&end->call.ticket, e);
        return;
    }
    end->call.ticket.item.body_case = META_GROUP_BATCH__ITEM__BODY_TXN_END;
    end->call.ticket.item.txn_end = &end->body;
    txn_call_submit(&end->call, on_ended);
}
