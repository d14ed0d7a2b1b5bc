/* tests/sim/workloads/workload_txn_read.c -- read_committed readers of single replicas.
 *
 * The consumers of workload_consume.c use read_committed too, with sessions and long waits. The
 * reader here stays close to the last stable offset, goes to followers without being sent there,
 * and also reads the compacted topic.
 */
#include <inttypes.h>

#include "protocol/records/record_batch.h"
#include "tests/sim/checkers/oracle_txn.h"
#include "tests/sim/workloads/member.h"
#include "tests/sim/workloads/workload_txn.h"

#define READ_COMMITTED 1
#define DEBUG_REPLICA  (-2)
#define RETRY_NS       SIM_MS(100)
/* A new coordinator may grant a whole timeout again. */
#define END_BOUND_NS (SIM_MS(2 * TXN_TIMEOUT_MAX_MS) + SIM_S(10))

struct reading {
    int topic;
    int32_t partition;
    int node;
    int64_t position; /* -1: to be found */
    int64_t last_stable_offset, high_watermark;
    int16_t error_code; /* of the last attempt */
};

static bool seek_to_start(struct client *c, struct reading *at)
{
    struct client_offset found = {.error_code = ERR_REQUEST_TIMED_OUT};

    if (client_connect_node(c, at->node))
        (void)client_ask_offset(c, at->topic, at->partition, DEBUG_REPLICA, TIMESTAMP_EARLIEST,
                                &found);
    at->error_code = found.error_code;
    at->position = found.error_code == ERR_NONE ? found.offset : -1;
    return at->position >= 0;
}

/* One Fetch; false: it failed. */
static bool read_some(struct client *c, struct reading *at, int32_t max_bytes)
{
    struct oracle_mark mark = oracle_mark(c->run->oracle, at->topic, at->partition, at->node);
    struct fetch_request q;
    struct fetch_request_fetch_topic t;
    struct fetch_request_fetch_partition p;
    const struct fetch_response_partition_data *d;
    const struct fetch_response *a;
    void *answer = NULL;

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_topic_desc, &t);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = at->partition;
    p.fetch_offset = at->position;
    q.max_bytes = p.partition_max_bytes = max_bytes;
    t.topic_id = *oracle_topic_id(c->run->oracle, at->topic);
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.isolation_level = READ_COMMITTED;
    q.session_epoch = -1;
    q.topics.v = &t;
    q.topics.n = 1;
    at->error_code = ERR_REQUEST_TIMED_OUT;
    arena_reset(&c->arena);
    if (!client_connect_node(c, at->node) || client_call(c, API_FETCH, &q, 0, &answer) != ERR_NONE)
        return false;
    a = answer;
    if (a->responses.n != 1 || a->responses.v[0].partitions.n != 1)
        sim_violation(c->run->sim, "P9", "a Fetch of one partition is answered for others");
    d = &a->responses.v[0].partitions.v[0];
    at->error_code = d->error_code;
    client_check_error(c, API_FETCH, d->error_code);
    if (d->error_code != ERR_NONE)
        return false;
    txn_oracle_fetched(c->run->txns, &mark, at->topic, true, d);
    at->last_stable_offset = d->last_stable_offset;
    at->high_watermark = d->high_watermark;

    struct record_batch_iterator it = {d->records.ptr, (size_t)MAX(d->records.len, 0)};
    struct record_batch b;

    while (record_batch_next(&it, &b) == ERR_NONE)
        at->position = record_batch_last_offset(&b) + 1;
    return true;
}

static uint32_t replicas_of(const struct client *c, int topic, int32_t partition)
{
    return c->run->node_count == 1 ? 1u << 1
                                   : oracle_replica_nodes(c->run->oracle, topic, partition);
}

/* ---- during the run ---- */

static bool choose_replica(struct client *c, struct reading *at)
{
    *at = (struct reading){.topic = txn_oracle_compacted_topic(c->run->txns)};
    if (at->topic < 0 || client_chance(c, 0.5))
        at->topic = client_pick_lasting(c);
    if (at->topic < 0)
        return false;
    at->partition = client_pick_partition(c, at->topic);
    at->node = 1 + (int)client_below(c, (uint64_t)c->run->node_count);
    return (replicas_of(c, at->topic, at->partition) & 1u << at->node) != 0 && seek_to_start(c, at);
}

void workload_committed_reader(struct client *c)
{
    static const int32_t sizes[] = {1, 2000, 20000};

    while (!c->run->stopping) {
        struct reading at;
        int32_t max_bytes = sizes[client_below(c, ARRAY_COUNT(sizes))];

        client_think(c);
        if (!choose_replica(c, &at) || !read_some(c, &at, max_bytes))
            continue;
        if (client_chance(c, 0.7)) {
            int64_t near_end = at.last_stable_offset - (int64_t)client_below(c, 30);

            at.position = MAX(at.position, near_end);
        }
        for (int i = 0; i < 20 && !c->run->stopping && read_some(c, &at, max_bytes); i++)
            client_pause(c, c->run->plan.think_ns / 2);
    }
}

/* ---- the end ---- */

/* NULL if the node has answered that none of its transactions is open. */
static const char *why_not_ended(struct client *c, int node)
{
    struct list_transactions_request q;
    const struct list_transactions_response *a;
    void *answer = NULL;

    codec_init(&list_transactions_request_desc, &q);
    arena_reset(&c->arena);
    if (!client_connect_node(c, node) ||
        client_call(c, API_LIST_TRANSACTIONS, &q, SIM_S(5), &answer) != ERR_NONE)
        return "there is no response";
    a = answer;
    if (a->error_code != ERR_NONE)
        return err_name((enum err)a->error_code);
    for (int32_t i = 0; i < a->transaction_states.n; i++)
        if (str_eq_lit(a->transaction_states.v[i].transaction_state, "Ongoing"))
            return "a transaction is ongoing";
    return NULL;
}

void txn_await_all_ended(struct client *c)
{
    struct sim *s = c->run->sim;
    uint64_t deadline = sim_now(s) + END_BOUND_NS;

    for (int node = 1; node <= c->run->node_count; node++) {
        const char *why;

        sim_checked(s, "TX5");
        while ((why = why_not_ended(c, node)) != NULL) {
            if (sim_now(s) >= deadline)
                sim_violation(s, "TX5", "ListTransactions on m%d, after every timeout: %s", node,
                              why);
            fiber_sleep(s, 3 * RETRY_NS);
        }
    }
}

/* ListOffsets with read_committed must agree with Fetch. Only the leader answers it. */
static void check_listed_end(struct client *c, const struct reading *at)
{
    struct list_offsets_request q;
    struct list_offsets_request_list_offsets_topic t = {.name = client_topic_name(c, at->topic)};
    struct list_offsets_request_list_offsets_partition p;
    const struct list_offsets_response_list_offsets_partition_response *r;
    void *answer = NULL;

    codec_init(&list_offsets_request_desc, &q);
    codec_init(&list_offsets_request_list_offsets_partition_desc, &p);
    p.partition_index = at->partition;
    p.timestamp = TIMESTAMP_LATEST;
    t.partitions.v = &p;
    t.partitions.n = 1;
    q.replica_id = -1;
    q.isolation_level = READ_COMMITTED;
    q.topics.v = &t;
    q.topics.n = 1;
    if (client_call(c, API_LIST_OFFSETS, &q, 0, &answer) != ERR_NONE)
        return;
    r = &((const struct list_offsets_response *)answer)->topics.v[0].partitions.v[0];
    if (r->error_code == ERR_NONE && r->offset < at->last_stable_offset)
        sim_violation(c->run->sim, "TX2",
                      "%s-%d: ListOffsets returns %" PRId64
                      " after the last stable offset %" PRId64,
                      oracle_topic_name(c->run->oracle, at->topic), at->partition, r->offset,
                      at->last_stable_offset);
}

/* False: it failed, or the last stable offset is not at the high watermark yet. */
static bool replay_once(struct client *c, struct reading *at)
{
    int64_t before;

    if (!seek_to_start(c, at))
        return false;
    txn_oracle_replay_begin(c->run->txns, at->position);
    do {
        before = at->position;
        if (!read_some(c, at, 1 << 20) || at->last_stable_offset < at->high_watermark)
            return false;
    } while (at->position > before && at->position < at->high_watermark);
    txn_oracle_replay_end(c->run->txns, at->topic, at->partition, at->node);
    check_listed_end(c, at);
    return true;
}

static void replay_partition(struct client *c, int topic, int32_t partition)
{
    struct sim *s = c->run->sim;
    uint32_t nodes = replicas_of(c, topic, partition);

    for (int node = 1; node <= c->run->node_count; node++) {
        struct reading at = {.topic = topic, .partition = partition, .node = node};
        uint64_t deadline = sim_now(s) + END_BOUND_NS;

        while ((nodes & 1u << node) != 0 && !replay_once(c, &at)) {
            if (sim_now(s) >= deadline)
                sim_violation(s, "TX5",
                              "%s-%d on m%d: no transaction is open, but the last stable offset is "
                              "%" PRId64 " and the high watermark %" PRId64 " (%s)",
                              oracle_topic_name(c->run->oracle, topic), partition, node,
                              at.last_stable_offset, at.high_watermark,
                              err_name((enum err)at.error_code));
            fiber_sleep(s, RETRY_NS);
        }
    }
}

static void fetch_stable_offsets(struct client *c, int group)
{
    struct sim *s = c->run->sim;
    struct member *m = member_new(c, group, false);
    uint64_t deadline = sim_now(s) + END_BOUND_NS;

    for (int topic = 0; topic < c->run->plan.topics; topic++) {
        for (int32_t i = 0; i < oracle_topic_partitions(c->run->oracle, topic); i++) {
            int16_t code;

            while ((code = member_fetch_offset(m, topic, i, true)) != ERR_NONE) {
                if (sim_now(s) >= deadline)
                    sim_violation(s, "TX5", "group %d: no transaction is open, but t%d-%d gets %s",
                                  group, topic, i, err_name((enum err)code));
                fiber_sleep(s, RETRY_NS);
            }
        }
    }
    member_free(m);
}

void txn_read_everything(struct client *c)
{
    struct run *r = c->run;

    for (int topic = 0; topic < oracle_topic_count(r->oracle); topic++)
        for (int32_t i = 0; i < oracle_topic_partitions(r->oracle, topic); i++)
            if (oracle_topic_state(r->oracle, topic) == TOPIC_THERE &&
                txn_oracle_touches(r->txns, topic, i) && run_can_serve(r, topic, i))
                replay_partition(c, topic, i);
    for (int group = 0; group < GROUPS_MAX; group++)
        fetch_stable_offsets(c, group);
}
