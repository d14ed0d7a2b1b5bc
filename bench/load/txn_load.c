/* bench/load/txn_load.c -- transactional producers, one thread each.
 *
 *   txn_load BOOTSTRAP TOPIC v1|v2 records PRODUCERS SECONDS
 *   txn_load BOOTSTRAP TOPIC v1|v2 offsets PRODUCERS SECONDS
 *   txn_load BOOTSTRAP TOPIC v1|v2 latency 1 TRANSACTIONS
 *   txn_load BOOTSTRAP TOPIC v1|v2 idle    THREADS IDS
 *
 * A transaction writes ten records of 100 bytes to each of two partitions, and commits. v1 is the
 * protocol with AddPartitionsToTxn, and v2 is that of KIP-890 part 2.
 *
 * `records` runs transactions back to back. `offsets` also commits one offset in each. `latency`
 * pauses before each transaction, and has a read_committed Fetch waiting when it commits. `idle`
 * initializes transactional ids and never uses them.
 *
 * Prints one line of JSON. Times are in microseconds, counted from the moment EndTxn is sent.
 */
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "bench/load/raw_client.h"
#include "protocol/records/record_batch.h"

#define NODES_MAX      16
#define PARTITIONS_MAX 64
#define THREADS_MAX    1024
#define WRITTEN        2 /* partitions in one transaction */
#define RECORDS        10
#define VALUE_BYTES    100
#define ARENA_MAX      ((size_t)16 << 20)
#define BACKOFF_US     20000 /* the Java client's shortest, after CONCURRENT_TRANSACTIONS */
#define RETRIES_MAX    3000
#define PAUSE_US       30000 /* Kafka has finished the previous transaction by then */
#define FETCH_VERSION  12

enum key_type { KEY_GROUP, KEY_TRANSACTION };

struct load {
    struct str topic;
    bool v2, with_offsets;
    int threads, amount;
    struct {
        char host[64];
        int port;
    } nodes[NODES_MAX]; /* by node id; [0] is the bootstrap node */
    int leaders[PARTITIONS_MAX], partition_count;
    pthread_barrier_t ready;
};

struct producer {
    struct load *load;
    int number;
    pthread_t thread;
    struct arena arena;
    int sockets[NODES_MAX]; /* by node id; 0: not connected */
    char name[48];          /* its transactional id, and its group */
    int coordinator, group_coordinator;
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t partitions[WRITTEN], sequence;
    int64_t first_offset; /* of the present transaction, in partitions[0] */
    int64_t transactions, retries;
    uint64_t elapsed_us;
};

static int socket_to(struct producer *p, int node)
{
    if (node < 0 || node >= NODES_MAX)
        fail("node %d is out of range", node);
    if (p->sockets[node] == 0)
        p->sockets[node] = dial(p->load->nodes[node].host, p->load->nodes[node].port);
    return p->sockets[node];
}

/* Waits, and returns true, if the request must be sent again. */
static bool must_retry(struct producer *p, const char *what, int16_t code)
{
    if (code == ERR_NONE)
        return false;
    if (code != ERR_CONCURRENT_TRANSACTIONS && code != ERR_COORDINATOR_LOAD_IN_PROGRESS &&
        code != ERR_COORDINATOR_NOT_AVAILABLE && code != ERR_NOT_COORDINATOR &&
        code != ERR_NOT_ENOUGH_REPLICAS)
        fail("%s of %s failed with %s", what, p->name, err_name((enum err)code));
    if (++p->retries > RETRIES_MAX + 10 * p->transactions)
        fail("%s of %s keeps failing with %s", what, p->name, err_name((enum err)code));
    usleep(BACKOFF_US);
    return true;
}

/* ---- finding the nodes ---- */

static void read_metadata(struct load *l)
{
    struct producer p = {.load = l};
    struct metadata_request q;
    struct metadata_request_metadata_request_topic t = {.name = l->topic};
    const struct metadata_response *a;

    arena_init(&p.arena, ARENA_MAX);
    codec_init(&metadata_request_desc, &q);
    q.topics.v = &t;
    q.topics.n = 1;
    a = ask(&p.arena, socket_to(&p, 0), API_METADATA, 9, &q);
    for (int32_t i = 0; i < a->brokers.n; i++) {
        int node = a->brokers.v[i].node_id;

        if (node < 1 || node >= NODES_MAX)
            fail("node ids must be between 1 and %d", NODES_MAX - 1);
        snprintf(l->nodes[node].host, sizeof l->nodes[node].host, "%.*s",
                 STR_ARG(a->brokers.v[i].host));
        l->nodes[node].port = a->brokers.v[i].port;
    }
    l->partition_count = a->topics.v[0].partitions.n;
    if (l->partition_count < WRITTEN || l->partition_count > PARTITIONS_MAX)
        fail("the topic must have %d to %d partitions", WRITTEN, PARTITIONS_MAX);
    for (int i = 0; i < l->partition_count; i++)
        l->leaders[a->topics.v[0].partitions.v[i].partition_index] =
            a->topics.v[0].partitions.v[i].leader_id;
    close(p.sockets[0]);
    arena_deinit(&p.arena);
}

static int find_coordinator(struct producer *p, enum key_type type)
{
    struct find_coordinator_request q = {.key = str_from(p->name), .key_type = (int8_t)type};
    const struct find_coordinator_response *a;

    do
        a = ask(&p->arena, socket_to(p, 0), API_FIND_COORDINATOR, 3, &q);
    while (must_retry(p, "FindCoordinator", a->error_code));
    return a->node_id;
}

static void init_producer(struct producer *p, int id)
{
    struct init_producer_id_request q;
    const struct init_producer_id_response *a;

    snprintf(p->name, sizeof p->name, "bench-%d-%d", (int)getpid(), id);
    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = str_from(p->name);
    q.transaction_timeout_ms = 60000;
    do {
        p->coordinator = find_coordinator(p, KEY_TRANSACTION);
        a = ask(&p->arena, socket_to(p, p->coordinator), API_INIT_PRODUCER_ID, 5, &q);
    } while (must_retry(p, "InitProducerId", a->error_code));
    p->producer_id = a->producer_id;
    p->producer_epoch = a->producer_epoch;
    for (int i = 0; i < WRITTEN; i++)
        p->partitions[i] = (id + i) % p->load->partition_count;
}

/* ---- one transaction ---- */

static void add_partitions(struct producer *p)
{
    struct add_partitions_to_txn_request_add_partitions_to_txn_topic t = {
        .name = p->load->topic, .partitions = {.v = p->partitions, .n = WRITTEN}};
    struct add_partitions_to_txn_request q = {.v3_and_below_transactional_id = str_from(p->name),
                                              .v3_and_below_producer_id = p->producer_id,
                                              .v3_and_below_producer_epoch = p->producer_epoch,
                                              .v3_and_below_topics = {&t, 1}};
    const struct add_partitions_to_txn_response *a;

    do
        a = ask(&p->arena, socket_to(p, p->coordinator), API_ADD_PARTITIONS_TO_TXN, 3, &q);
    while (must_retry(
        p, "AddPartitionsToTxn",
        a->results_by_topic_v3_and_below.v[0].results_by_partition.v[0].partition_error_code));
}

static struct iobuf *make_batch(const struct producer *p)
{
    static const uint8_t value[VALUE_BYTES];
    struct record_batch_builder b;
    struct iobuf *out = NULL;

    record_batch_builder_init(&b, 0);
    b.attributes = RECORD_BATCH_TRANSACTIONAL;
    b.producer_id = p->producer_id;
    b.producer_epoch = p->producer_epoch;
    b.base_sequence = p->sequence;
    for (int i = 0; i < RECORDS; i++)
        record_batch_builder_add(&b, (int64_t)time(NULL) * 1000, BYTES_NULL,
                                 (struct bytes){value, VALUE_BYTES}, NULL, 0);
    if (record_batch_builder_finish(&b, &out) != ERR_NONE)
        fail("a batch cannot be built");
    record_batch_builder_deinit(&b);
    return out;
}

/* Both requests are in flight together. */
static void produce(struct producer *p)
{
    int16_t version = p->load->v2 ? 12 : 11;
    struct iobuf *batch = make_batch(p);
    struct produce_request_partition_produce_data part = {
        .records = {batch->ptr, (int32_t)batch->len, NULL}};
    struct produce_request_topic_produce_data t = {.name = p->load->topic,
                                                   .partition_data = {&part, 1}};
    struct produce_request q = {.transactional_id = str_from(p->name),
                                .acks = -1,
                                .timeout_ms = 30000,
                                .topic_data = {&t, 1}};
    const struct produce_response *answers[WRITTEN];
    int sockets[WRITTEN];

    for (int i = 0; i < WRITTEN; i++) {
        part.index = p->partitions[i];
        sockets[i] = socket_to(p, p->load->leaders[part.index]);
        send_request(sockets[i], API_PRODUCE, version, &q);
    }
    for (int i = 0; i < WRITTEN; i++)
        answers[i] = receive(&p->arena, sockets[i], API_PRODUCE, version);
    for (int i = 0; i < WRITTEN; i++) {
        part.index = p->partitions[i];
        while (must_retry(p, "Produce",
                          answers[i]->responses.v[0].partition_responses.v[0].error_code))
            answers[i] = ask(&p->arena, sockets[i], API_PRODUCE, version, &q);
    }
    p->first_offset = answers[0]->responses.v[0].partition_responses.v[0].base_offset;
    p->sequence += RECORDS;
    iobuf_unref(batch);
}

static void add_offsets(struct producer *p)
{
    struct add_offsets_to_txn_request q = {.transactional_id = str_from(p->name),
                                           .producer_id = p->producer_id,
                                           .producer_epoch = p->producer_epoch,
                                           .group_id = str_from(p->name)};
    const struct add_offsets_to_txn_response *a;

    do
        a = ask(&p->arena, socket_to(p, p->coordinator), API_ADD_OFFSETS_TO_TXN, 3, &q);
    while (must_retry(p, "AddOffsetsToTxn", a->error_code));
}

static void commit_offset(struct producer *p)
{
    struct txn_offset_commit_request_txn_offset_commit_request_partition part = {
        .committed_offset = p->transactions, .committed_leader_epoch = -1};
    struct txn_offset_commit_request_txn_offset_commit_request_topic t = {.name = p->load->topic,
                                                                          .partitions = {&part, 1}};
    struct txn_offset_commit_request q;
    const struct txn_offset_commit_response *a;

    part.committed_metadata = STR_EMPTY;
    codec_init(&txn_offset_commit_request_desc, &q);
    q.transactional_id = q.group_id = str_from(p->name);
    q.producer_id = p->producer_id;
    q.producer_epoch = p->producer_epoch;
    q.topics.v = &t;
    q.topics.n = 1;
    do
        a = ask(&p->arena, socket_to(p, p->group_coordinator), API_TXN_OFFSET_COMMIT,
                p->load->v2 ? 5 : 4, &q);
    while (must_retry(p, "TxnOffsetCommit", a->topics.v[0].partitions.v[0].error_code));
}

static void write_transaction(struct producer *p)
{
    arena_reset(&p->arena);
    if (!p->load->v2)
        add_partitions(p);
    produce(p);
    if (p->load->with_offsets && !p->load->v2)
        add_offsets(p);
    if (p->load->with_offsets)
        commit_offset(p);
}

static void send_commit(struct producer *p)
{
    struct end_txn_request q = {.transactional_id = str_from(p->name),
                                .producer_id = p->producer_id,
                                .producer_epoch = p->producer_epoch,
                                .committed = true};

    send_request(socket_to(p, p->coordinator), API_END_TXN, p->load->v2 ? 5 : 4, &q);
}

static void await_commit(struct producer *p)
{
    for (;; send_commit(p)) {
        const struct end_txn_response *a =
            receive(&p->arena, socket_to(p, p->coordinator), API_END_TXN, p->load->v2 ? 5 : 4);

        if (must_retry(p, "EndTxn", a->error_code))
            continue;
        if (p->load->v2) {
            p->producer_id = a->producer_id;
            p->producer_epoch = a->producer_epoch;
            p->sequence = 0;
        }
        p->transactions++;
        return;
    }
}

/* ---- the loads ---- */

static void *run_back_to_back(void *arg)
{
    struct producer *p = arg;
    uint64_t began_us;

    init_producer(p, p->number);
    if (p->load->with_offsets)
        p->group_coordinator = find_coordinator(p, KEY_GROUP);
    pthread_barrier_wait(&p->load->ready);
    began_us = now_us();
    do {
        write_transaction(p);
        send_commit(p);
        await_commit(p);
        p->elapsed_us = now_us() - began_us;
    } while (p->elapsed_us < (uint64_t)p->load->amount * 1000000u);
    return NULL;
}

static void *run_idle(void *arg)
{
    struct producer *p = arg;

    for (int id = p->number; id < p->load->amount; id += p->load->threads) {
        arena_reset(&p->arena);
        init_producer(p, id);
    }
    return NULL;
}

static void run_threads(struct load *l, void *(*run)(void *))
{
    struct producer *all = xcalloc((size_t)l->threads, sizeof *all);
    int64_t transactions = 0, retries = 0;
    double rate = 0;

    pthread_barrier_init(&l->ready, NULL, (unsigned)l->threads);
    for (int i = 0; i < l->threads; i++) {
        all[i] = (struct producer){.load = l, .number = i};
        arena_init(&all[i].arena, ARENA_MAX);
        if (pthread_create(&all[i].thread, NULL, run, &all[i]) != 0)
            fail("cannot start %d threads", l->threads);
    }
    for (int i = 0; i < l->threads; i++) {
        pthread_join(all[i].thread, NULL);
        transactions += all[i].transactions;
        retries += all[i].retries;
        rate += (double)all[i].transactions * 1e6 / (double)MAX(all[i].elapsed_us, UINT64_C(1));
        arena_deinit(&all[i].arena);
    }
    printf("{\"transactions\": %lld, \"rate\": %.1f, \"retries\": %lld}\n", (long long)transactions,
           rate, (long long)retries);
    free(all);
}

static void send_fetch(struct producer *p, int reader)
{
    struct fetch_request q;
    struct fetch_request_fetch_partition part;
    struct fetch_request_fetch_topic t = {.topic = p->load->topic, .partitions = {&part, 1}};

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_partition_desc, &part);
    part.partition = p->partitions[0];
    part.fetch_offset = p->first_offset;
    part.partition_max_bytes = 1 << 20;
    q.max_wait_ms = 10000;
    q.min_bytes = 1;
    q.isolation_level = 1;
    q.topics.v = &t;
    q.topics.n = 1;
    send_request(reader, API_FETCH, FETCH_VERSION, &q);
}

/* Commits, and notes when the response and the records arrive. */
static void time_commit(struct producer *p, int reader, uint32_t *commit_us, uint32_t *visible_us)
{
    struct pollfd waits[2] = {{socket_to(p, p->coordinator), POLLIN, 0}, {reader, POLLIN, 0}};
    const struct fetch_response *fetched;
    uint64_t began_us;

    send_fetch(p, reader);
    if (poll(&waits[1], 1, 5) != 0)
        fail("a read_committed Fetch returned before the commit");
    began_us = now_us();
    send_commit(p);
    while (waits[0].fd >= 0 || waits[1].fd >= 0) {
        if (poll(waits, 2, 30000) <= 0)
            fail("no response to EndTxn or Fetch within 30 s");
        if (waits[1].revents != 0) {
            *visible_us = (uint32_t)(now_us() - began_us);
            waits[1].fd = -1;
        }
        if (waits[0].revents != 0) {
            await_commit(p);
            *commit_us = (uint32_t)(now_us() - began_us);
            waits[0].fd = -1;
        }
    }
    fetched = receive(&p->arena, reader, API_FETCH, FETCH_VERSION);
    if (fetched->responses.n != 1 || fetched->responses.v[0].partitions.v[0].records.len <= 0)
        fail("the committed records did not become visible");
}

static void run_latency(struct load *l)
{
    struct producer p = {.load = l};
    size_t count = (size_t)l->amount;
    uint32_t *commit_us = xcalloc(count, sizeof *commit_us);
    uint32_t *visible_us = xcalloc(count, sizeof *visible_us);
    int reader = dial(l->nodes[l->leaders[0]].host, l->nodes[l->leaders[0]].port);

    arena_init(&p.arena, ARENA_MAX);
    init_producer(&p, 0);
    for (size_t i = 0; i < count; i++) {
        usleep(PAUSE_US);
        write_transaction(&p);
        time_commit(&p, reader, &commit_us[i], &visible_us[i]);
    }
    sort_times(commit_us, count);
    sort_times(visible_us, count);
    printf("{\"commit_p50\": %u, \"commit_p99\": %u, \"visible_p50\": %u, \"visible_p99\": %u}\n",
           commit_us[count / 2], commit_us[count * 99 / 100], visible_us[count / 2],
           visible_us[count * 99 / 100]);
    arena_deinit(&p.arena);
    free(commit_us);
    free(visible_us);
}

static int parse_number(const char *text, int most)
{
    char *end = NULL;
    long value = strtol(text, &end, 10);

    if (end == text || *end != '\0' || value < 1 || value > most)
        fail("%s is not a number from 1 to %d", text, most);
    return (int)value;
}

int main(int argc, char **argv)
{
    struct load l = {.threads = 0};
    const char *port = argc == 7 ? strchr(argv[1], ':') : NULL;

    if (port == NULL || (strcmp(argv[3], "v1") != 0 && strcmp(argv[3], "v2") != 0))
        fail("usage: HOST:PORT TOPIC v1|v2 records|offsets|latency|idle THREADS AMOUNT");
    snprintf(l.nodes[0].host, sizeof l.nodes[0].host, "%.*s", (int)(port - argv[1]), argv[1]);
    l.nodes[0].port = parse_number(port + 1, UINT16_MAX);
    l.topic = str_from(argv[2]);
    l.v2 = strcmp(argv[3], "v2") == 0;
    l.with_offsets = strcmp(argv[4], "offsets") == 0;
    l.threads = parse_number(argv[5], THREADS_MAX);
    l.amount = parse_number(argv[6], INT32_MAX - THREADS_MAX);
    read_metadata(&l);
    if (strcmp(argv[4], "latency") == 0)
        run_latency(&l);
    else if (strcmp(argv[4], "idle") == 0)
        run_threads(&l, run_idle);
    else if (l.with_offsets || strcmp(argv[4], "records") == 0)
        run_threads(&l, run_back_to_back);
    else
        fail("%s is no kind of load", argv[4]);
    return 0;
}
