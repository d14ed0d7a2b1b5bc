/* tests/sim/workloads/txn_calls.c -- a transactional producer's requests to its coordinators. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "protocol/wire/frame.h"
#include "tests/sim/workloads/txn_producer.h"

#define KEY_TYPE_TRANSACTION 1
#define MAX_BLOCK_NS         SIM_S(12) /* max.block.ms: a request is retried for this long */
#define REQUEST_WAIT_NS      SIM_S(10) /* a request may wait for the quorum more than once */
#define BACKOFF_NS           SIM_MS(30)
#define NO_RESPONSE          ((int16_t)-1000)

static struct txn_oracle *oracle_of(const struct txn_producer *p)
{
    return p->c->run->txns;
}

static uint64_t now_of(const struct txn_producer *p)
{
    return sim_now(p->c->run->sim);
}

/* ---- versions ---- */

static void choose_version(struct client *c, int16_t api_key, int least, int most)
{
    c->versions[api_key] = (int16_t)(least + (int)client_below(c, (uint64_t)(most - least) + 1));
}

void txn_choose_versions(struct txn_producer *p, bool v2)
{
    struct client *c = p->c;

    p->v2 = v2;
    choose_version(c, API_INIT_PRODUCER_ID, v2 ? 5 : p->style == TXN_SIMPLE ? 0 : 3, 5);
    choose_version(c, API_PRODUCE, v2 ? 12 : 3, v2 ? 13 : 11);
    choose_version(c, API_ADD_PARTITIONS_TO_TXN, 0, 3);
    choose_version(c, API_ADD_OFFSETS_TO_TXN, 0, 4);
    choose_version(c, API_TXN_OFFSET_COMMIT, v2 ? 5 : 0, v2 ? 6 : 4);
    choose_version(c, API_END_TXN, v2 ? 5 : 0, v2 ? 5 : 4);
}

bool txn_cluster_has_v2(struct txn_producer *p)
{
    struct api_versions_request q;
    const struct api_versions_response *a;
    void *answer = NULL;

    codec_init(&api_versions_request_desc, &q);
    q.client_software_name = STR_LIT("fluxmq-sim");
    q.client_software_version = STR_LIT("1");
    if (!client_connect(p->c, SIM_S(1)) ||
        client_call(p->c, API_API_VERSIONS, &q, 0, &answer) != ERR_NONE)
        return false;
    a = answer;
    for (int32_t i = 0; i < a->finalized_features.n; i++)
        if (str_eq_lit(a->finalized_features.v[i].name, "transaction.version"))
            return a->finalized_features.v[i].max_version_level >= 2;
    return false;
}

/* ---- a bad network ---- */

static void delay_request(struct txn_producer *p, int16_t api_key, const void *request)
{
    struct client *c = p->c;
    struct txn_delayed *d = &p->delayed[p->delayed_count++];
    struct ioqueue out;

    *d = (struct txn_delayed){.socket = c->link->socket, .node = c->link->node, .api_key = api_key};
    ioqueue_init(&out);
    CHECK(request_encode(api_find(api_key), client_version(c, api_key), c->correlation_next++,
                         STR_LIT("late"), request, &out) == ERR_NONE);
    for (size_t i = 0; i < out.count; i++) {
        const struct ioslice *slice = ioqueue_at(&out, i);

        d->bytes = xrealloc(d->bytes, d->size + slice->len);
        memcpy(d->bytes + d->size, slice->buf->ptr + slice->offset, slice->len);
        d->size += slice->len;
    }
    ioqueue_deinit(&out);
    c->link->socket = NULL;
    client_close(c);
    sim_trace(c->run->sim, "c%d: %s to m%d is delayed", c->number, api_find(api_key)->name,
              d->node);
}

static void deliver(struct txn_producer *p, struct txn_delayed *d)
{
    struct client *c = p->c;

    if (net_write(d->socket, d->bytes, d->size, now_of(p) + SIM_MS(100)) == ERR_NONE) {
        sim_trace(c->run->sim, "c%d: the delayed %s goes to m%d", c->number,
                  api_find(d->api_key)->name, d->node);
        sim_count(c->run->sim, d->api_key == API_END_TXN ? "delayed EndTxn delivered"
                                                         : "delayed request delivered");
    }
    free(d->bytes);
    d->bytes = NULL;
}

/* A connection is closed one step after its request has gone, so that the node mostly serves it. */
void txn_deliver_delayed(struct txn_producer *p, double chance)
{
    for (int i = p->delayed_count - 1; i >= 0; i--) {
        struct txn_delayed *d = &p->delayed[i];

        if (!client_chance(p->c, chance))
            continue;
        if (d->bytes != NULL) {
            deliver(p, d);
            continue;
        }
        net_close(d->socket);
        *d = p->delayed[--p->delayed_count];
    }
}

bool txn_call(struct txn_producer *p, int16_t api_key, const void *request, uint64_t wait_ns,
              void **response)
{
    struct client *c = p->c;

    txn_deliver_delayed(p, 0.2);
    if (c->run->stopping || !client_chance(c, p->flakiness))
        return client_call(c, api_key, request, wait_ns, response) == ERR_NONE;
    if (p->delayed_count < TXN_DELAYED_MAX && client_chance(c, 0.7)) {
        delay_request(p, api_key, request);
        return false;
    }
    if (client_send(c, api_key, request, wait_ns) == ERR_NONE)
        client_pause(c, SIM_MS(2));
    client_close(c);
    return false;
}

/* ---- errors ---- */

bool txn_is_fenced(struct txn_producer *p, int16_t api_key, int16_t code)
{
    if (code != ERR_PRODUCER_FENCED && code != ERR_INVALID_PRODUCER_EPOCH &&
        code != ERR_INVALID_TXN_STATE && code != ERR_TRANSACTION_ABORTABLE &&
        code != ERR_INVALID_PRODUCER_ID_MAPPING)
        return false;
    txn_oracle_fenced(oracle_of(p), p->txn, api_find(api_key)->name, err_name((enum err)code));
    return true;
}

static bool is_retriable(int16_t code)
{
    return code == NO_RESPONSE || code == ERR_NOT_COORDINATOR ||
           code == ERR_COORDINATOR_NOT_AVAILABLE || code == ERR_COORDINATOR_LOAD_IN_PROGRESS ||
           code == ERR_CONCURRENT_TRANSACTIONS;
}

static enum txn_reply reply_of(int16_t code)
{
    if (code == ERR_NONE)
        return TXN_ACCEPTED;
    if (code == NO_RESPONSE)
        return TXN_UNANSWERED;
    return is_retriable(code) ? TXN_UNCERTAIN : TXN_REFUSED;
}

/* Real clients treat an error that they do not expect as fatal. */
_Noreturn static void unexpected(struct txn_producer *p, int16_t api_key, int16_t code)
{
    sim_violation(p->c->run->sim, "P9", "%s v%d is answered with error %d (%s)",
                  api_find(api_key)->name, client_version(p->c, api_key), code,
                  err_name((enum err)code));
}

static void trace_result(struct txn_producer *p, int16_t api_key, int16_t code)
{
    sim_trace(p->c->run->sim, "c%d: %s of transaction %d (producer %" PRId64 ", epoch %d): %d",
              p->c->number, api_find(api_key)->name, p->txn, p->who.producer_id,
              p->who.producer_epoch, code);
}

/* Waits before the next attempt. False: the error is final. */
static bool retries(struct txn_producer *p, int16_t api_key, int16_t code)
{
    trace_result(p, api_key, code);
    if (!is_retriable(code))
        return false;
    if (code != ERR_CONCURRENT_TRANSACTIONS && code != ERR_COORDINATOR_LOAD_IN_PROGRESS)
        p->coordinator = 0;
    client_pause(p->c, BACKOFF_NS);
    return true;
}

/* ---- the transaction coordinator ---- */

static bool find_coordinator(struct txn_producer *p)
{
    struct client *c = p->c;
    struct find_coordinator_request q;
    const struct find_coordinator_response *a;
    struct str key = str_from(p->name);
    void *answer = NULL;
    int16_t code;

    codec_init(&find_coordinator_request_desc, &q);
    q.key_type = KEY_TYPE_TRANSACTION;
    q.coordinator_keys.v = &key;
    q.coordinator_keys.n = 1;
    if (!client_connect(c, SIM_S(2)) ||
        client_call(c, API_FIND_COORDINATOR, &q, 0, &answer) != ERR_NONE)
        return false;
    a = answer;
    if (a->coordinators.n != 1)
        sim_violation(c->run->sim, "P9", "FindCoordinator of one id is answered with %d",
                      a->coordinators.n);
    code = a->coordinators.v[0].error_code;
    if (code == ERR_NONE) {
        p->coordinator = a->coordinators.v[0].node_id;
        return true;
    }
    if (is_retriable(code))
        return false;
    if (!run_has_workload(c->run, WORKLOAD_UPGRADE))
        unexpected(p, API_FIND_COORDINATOR, code);
    sim_count(c->run->sim, "transactions refused before the upgrade");
    client_pause(c, SIM_MS(500));
    return false;
}

/* False: the time is over. */
static bool turn_to_coordinator(struct txn_producer *p, uint64_t deadline)
{
    while (now_of(p) < deadline) {
        if ((p->coordinator > 0 || find_coordinator(p)) &&
            client_connect_node(p->c, p->coordinator))
            return true;
        p->coordinator = 0;
        client_pause(p->c, 3 * BACKOFF_NS);
    }
    return false;
}

static void take_epoch(struct txn_producer *p, int64_t producer_id, int16_t producer_epoch)
{
    if (producer_id < 0 || producer_epoch < 0 ||
        (producer_id == p->who.producer_id && producer_epoch <= p->who.producer_epoch))
        sim_violation(p->c->run->sim, "TX6",
                      "producer %" PRId64 " with epoch %d is given producer %" PRId64 ", epoch %d",
                      p->who.producer_id, p->who.producer_epoch, producer_id, producer_epoch);
    p->who.producer_id = producer_id;
    p->who.producer_epoch = producer_epoch;
    p->lane_count = 0;
    p->needs_bump = false;
}

static int16_t init_once(struct txn_producer *p)
{
    struct init_producer_id_request q;
    const struct init_producer_id_response *a;
    void *answer = NULL;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = str_from(p->name);
    q.transaction_timeout_ms = p->who.timeout_ms;
    q.producer_id = p->who.producer_id;
    q.producer_epoch = p->who.producer_epoch;
    if (!txn_call(p, API_INIT_PRODUCER_ID, &q, REQUEST_WAIT_NS, &answer))
        return NO_RESPONSE;
    a = answer;
    if (a->error_code == ERR_NONE)
        take_epoch(p, a->producer_id, a->producer_epoch);
    return a->error_code;
}

enum txn_result txn_init(struct txn_producer *p)
{
    uint64_t deadline = now_of(p) + MAX_BLOCK_NS;
    bool is_bump = p->who.producer_id >= 0;
    int16_t code;

    if (is_bump && client_version(p->c, API_INIT_PRODUCER_ID) < 3)
        return TXN_FATAL;
    do {
        if (!turn_to_coordinator(p, deadline))
            return TXN_FATAL;
        txn_oracle_initializing(oracle_of(p), &p->who);
        code = init_once(p);
        /* A final error may come after the epoch was bumped, if a successor was faster. */
        txn_oracle_initialized(oracle_of(p), &p->who,
                               code == ERR_NONE ? TXN_ACCEPTED : TXN_UNCERTAIN);
    } while (retries(p, API_INIT_PRODUCER_ID, code));
    if (code == ERR_NONE) {
        sim_count(p->c->run->sim, is_bump ? "epoch bumped (KIP-360)" : "transactional producer");
        return TXN_DONE;
    }
    if (code != ERR_PRODUCER_FENCED && code != ERR_INVALID_PRODUCER_EPOCH)
        unexpected(p, API_INIT_PRODUCER_ID, code);
    return TXN_FATAL;
}

/* The Java client closes after PRODUCER_FENCED. After the other errors it aborts and bumps. */
static enum txn_result result_of(struct txn_producer *p, int16_t api_key, int16_t code)
{
    if (code == ERR_NONE)
        return TXN_DONE;
    if (!txn_is_fenced(p, api_key, code))
        unexpected(p, api_key, code);
    p->needs_bump = true;
    return code == ERR_PRODUCER_FENCED && client_chance(p->c, 0.7) ? TXN_FATAL : TXN_ABORTABLE;
}

static int16_t add_partition_once(struct txn_producer *p, struct txn_lane *l)
{
    struct add_partitions_to_txn_request q;
    struct add_partitions_to_txn_request_add_partitions_to_txn_topic t = {
        .name = client_topic_name(p->c, l->topic), .partitions = {.v = &l->partition, .n = 1}};
    const struct add_partitions_to_txn_response *a;
    void *answer = NULL;

    codec_init(&add_partitions_to_txn_request_desc, &q);
    q.v3_and_below_transactional_id = str_from(p->name);
    q.v3_and_below_producer_id = p->who.producer_id;
    q.v3_and_below_producer_epoch = p->who.producer_epoch;
    q.v3_and_below_topics.v = &t;
    q.v3_and_below_topics.n = 1;
    if (!txn_call(p, API_ADD_PARTITIONS_TO_TXN, &q, REQUEST_WAIT_NS, &answer))
        return NO_RESPONSE;
    a = answer;
    if (a->results_by_topic_v3_and_below.n != 1 ||
        a->results_by_topic_v3_and_below.v[0].results_by_partition.n != 1)
        sim_violation(p->c->run->sim, "P9", "AddPartitionsToTxn is answered for other partitions");
    return a->results_by_topic_v3_and_below.v[0].results_by_partition.v[0].partition_error_code;
}

static int16_t add_group_once(struct txn_producer *p, struct str group_id)
{
    struct add_offsets_to_txn_request q = {.transactional_id = str_from(p->name),
                                           .producer_id = p->who.producer_id,
                                           .producer_epoch = p->who.producer_epoch,
                                           .group_id = group_id};
    void *answer = NULL;

    if (!txn_call(p, API_ADD_OFFSETS_TO_TXN, &q, REQUEST_WAIT_NS, &answer))
        return NO_RESPONSE;
    return ((const struct add_offsets_to_txn_response *)answer)->error_code;
}

/* Enrols the partition, or the group if `l` is NULL. */
static enum txn_result enrol(struct txn_producer *p, struct txn_lane *l, struct str group_id)
{
    int16_t api_key = l != NULL ? API_ADD_PARTITIONS_TO_TXN : API_ADD_OFFSETS_TO_TXN, code;
    uint64_t deadline = now_of(p) + MAX_BLOCK_NS;

    do {
        if (!turn_to_coordinator(p, deadline))
            return TXN_FATAL;
        code = l != NULL ? add_partition_once(p, l) : add_group_once(p, group_id);
        if (is_retriable(code) && code != ERR_CONCURRENT_TRANSACTIONS)
            txn_oracle_enrolment_lost(oracle_of(p), p->txn);
    } while (retries(p, api_key, code));
    if (code == ERR_UNKNOWN_TOPIC_OR_PARTITION && l != NULL) {
        p->needs_bump = true; /* an earlier attempt may have begun the transaction */
        return TXN_ABORTABLE;
    }
    p->has_started = p->has_started || code == ERR_NONE;
    return result_of(p, api_key, code);
}

enum txn_result txn_add_partition(struct txn_producer *p, struct txn_lane *l)
{
    return enrol(p, l, STR_NULL);
}

static int16_t end_once(struct txn_producer *p, bool commit)
{
    struct end_txn_request q = {.transactional_id = str_from(p->name),
                                .producer_id = p->who.producer_id,
                                .producer_epoch = p->who.producer_epoch,
                                .committed = commit};
    const struct end_txn_response *a;
    void *answer = NULL;

    if (!txn_call(p, API_END_TXN, &q, REQUEST_WAIT_NS, &answer))
        return NO_RESPONSE;
    a = answer;
    if (a->error_code == ERR_NONE && p->v2) {
        take_epoch(p, a->producer_id, a->producer_epoch);
        txn_oracle_epoch(oracle_of(p), &p->who);
    }
    return a->error_code;
}

enum txn_result txn_end(struct txn_producer *p, bool commit)
{
    uint64_t deadline = now_of(p) + MAX_BLOCK_NS;
    bool is_in_doubt = false;
    enum txn_result result;
    int16_t code;

    do {
        if (!turn_to_coordinator(p, deadline))
            return TXN_FATAL;
        txn_oracle_ending(oracle_of(p), p->txn, commit);
        code = end_once(p, commit);
        txn_oracle_ended(oracle_of(p), p->txn, commit, reply_of(code));
        is_in_doubt = is_in_doubt || is_retriable(code);
    } while (retries(p, API_END_TXN, code));
    /* No client recovers from this error, so a timeout must not cause it (KAFKA-20785). */
    if (commit && p->v2 && code == ERR_INVALID_TXN_STATE)
        unexpected(p, API_END_TXN, code);
    result = result_of(p, API_END_TXN, code);
    /* No client aborts a transaction that it may have committed. */
    return result == TXN_ABORTABLE && commit && is_in_doubt ? TXN_FATAL : result;
}

/* ---- the group coordinator ---- */

static int16_t commit_offset_once(struct txn_producer *p, const struct member_commit *commit)
{
    struct client *c = p->c;
    struct txn_offset_commit_request q;
    struct txn_offset_commit_request_txn_offset_commit_request_topic t;
    struct txn_offset_commit_request_txn_offset_commit_request_partition part;
    const struct txn_offset_commit_response *a;
    void *answer = NULL;

    if (commit->generation >= 0 && client_version(c, API_TXN_OFFSET_COMMIT) < 3)
        c->versions[API_TXN_OFFSET_COMMIT] = 3; /* KIP-447 */
    codec_init(&txn_offset_commit_request_desc, &q);
    codec_init(&txn_offset_commit_request_txn_offset_commit_request_topic_desc, &t);
    codec_init(&txn_offset_commit_request_txn_offset_commit_request_partition_desc, &part);
    part.partition_index = commit->partition;
    part.committed_offset = commit->offset;
    t.name = client_topic_name(c, commit->topic);
    t.topic_id = *oracle_topic_id(c->run->oracle, commit->topic);
    t.partitions.v = &part;
    t.partitions.n = 1;
    q.transactional_id = str_from(p->name);
    q.producer_id = p->who.producer_id;
    q.producer_epoch = p->who.producer_epoch;
    q.group_id = commit->group_id;
    q.member_id = commit->member_id;
    q.generation_id_or_member_epoch = commit->generation;
    q.topics.v = &t;
    q.topics.n = 1;
    if (!txn_call(p, API_TXN_OFFSET_COMMIT, &q, REQUEST_WAIT_NS, &answer))
        return NO_RESPONSE;
    a = answer;
    if (a->topics.n != 1 || a->topics.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "TxnOffsetCommit is answered for other partitions");
    return a->topics.v[0].partitions.v[0].error_code;
}

static bool is_about_group(int16_t code)
{
    return code == ERR_ILLEGAL_GENERATION || code == ERR_UNKNOWN_MEMBER_ID ||
           code == ERR_STALE_MEMBER_EPOCH || code == ERR_FENCED_MEMBER_EPOCH ||
           code == ERR_REBALANCE_IN_PROGRESS || code == ERR_GROUP_ID_NOT_FOUND ||
           code == ERR_UNKNOWN_TOPIC_OR_PARTITION || code == ERR_UNKNOWN_TOPIC_ID ||
           code == ERR_KAFKA_STORAGE_ERROR;
}

enum txn_result txn_send_offset(struct txn_producer *p, struct member *m,
                                const struct member_commit *commit)
{
    uint64_t deadline = now_of(p) + MAX_BLOCK_NS;
    enum txn_result result = p->v2 || p->has_group ? TXN_DONE : enrol(p, NULL, commit->group_id);
    int16_t code;

    if (result != TXN_DONE)
        return result;
    p->has_group = p->has_started = true;
    txn_oracle_offset(oracle_of(p), p->txn, commit->offset);
    for (;; client_pause(p->c, BACKOFF_NS)) {
        if (now_of(p) >= deadline)
            return TXN_ABORTABLE;
        if (!member_turn_to_coordinator(m))
            continue;
        code = commit_offset_once(p, commit);
        trace_result(p, API_TXN_OFFSET_COMMIT, code);
        txn_oracle_offset_sent(oracle_of(p), commit->offset, reply_of(code));
        if (!is_retriable(code))
            break;
        member_learn(m, ERR_NOT_COORDINATOR);
    }
    if (!is_about_group(code))
        return result_of(p, API_TXN_OFFSET_COMMIT, code);
    sim_count(p->c->run->sim, "offset of a transaction refused by its group");
    member_learn(m, code);
    return TXN_ABORTABLE;
}
