#include "tests/sim/links/site_client.h"

#include <stdlib.h>

#include "protocol/records/record_batch.h"
#include "tests/sim/links/mirror_history.h"

/* Some clients send this epoch with every commit, so each loss may move theirs back (Q48). A link
 * must not copy it (Y1). */
#define COMMITTED_EPOCH 0

#define RETRY_NS               SIM_S(5)
#define TRANSACTION_TIMEOUT_MS 4000

struct site_client *site_client_new(struct sites *w)
{
    struct site_client *a = xcalloc(1, sizeof *a);

    a->w = w;
    for (int site = 0; site < 2; site++) {
        client_init(&a->clients[site], &w->sites[site].run, w->run->driver, CLIENT_NEWEST);
        a->producers[site] = (struct site_producer){.id = -1, .epoch = -1};
    }
    return a;
}

bool site_client_chance(struct site_client *a, double p)
{
    return sim_chance(a->w->sim, DICE_CLIENTS, p);
}

int32_t site_client_below(struct site_client *a, int64_t n)
{
    return n > 0 ? (int32_t)sim_below(a->w->sim, DICE_CLIENTS, (uint64_t)n) : 0;
}

static void choose_versions(const struct site_client *a, struct client *c)
{
    bool is_v1 = a->transactional_id != NULL && !a->is_v2;

    c->versions[API_PRODUCE] = is_v1 ? 11 : 13;
    c->versions[API_END_TXN] = is_v1 ? 4 : 5;
    c->versions[API_TXN_OFFSET_COMMIT] = is_v1 ? 4 : 5;
    c->versions[API_INIT_PRODUCER_ID] = 5;
    c->versions[API_ADD_PARTITIONS_TO_TXN] = 3;
}

void *site_call(struct site_client *a, int node, int16_t api_key, const void *request)
{
    struct client *c = &a->clients[a->site];
    void *response = NULL;

    if (node == 0)
        node = 1 + site_client_below(a, site_node_count(a->w, a->site));
    arena_reset(&c->arena);
    if (!client_connect_node(c, node))
        return NULL;
    choose_versions(a, c);
    a->w->run->operations++;
    return client_call(c, api_key, request, 0, &response) == ERR_NONE ? response : NULL;
}

int site_leader(const struct site_client *a, const struct site_topic *t, int32_t partition)
{
    const struct partition_image *p = site_partition_image(a->w, a->site, t, partition);

    return p != NULL ? MAX(p->leader, 0) : 0;
}

int site_coordinator(const struct site_client *a, const char *key)
{
    const struct group_table *groups = image_groups(a->w->sites[a->site].image);

    return MAX(groups->shards[group_shard_of(str_from(key))].node, 0);
}

/* ---- producer ids ---- */

static void take_epoch(struct site_client *a, int64_t id, int16_t epoch)
{
    a->producers[a->site] = (struct site_producer){.id = id, .epoch = epoch};
}

int site_init_producer(struct site_client *a)
{
    const char *id = a->transactional_id;
    const struct init_producer_id_response *r;
    struct init_producer_id_request q;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = id != NULL ? str_from(id) : STR_NULL;
    q.transaction_timeout_ms = TRANSACTION_TIMEOUT_MS;
    r = site_call(a, id != NULL ? site_coordinator(a, id) : 1, API_INIT_PRODUCER_ID, &q);
    if (r == NULL)
        return NO_RESPONSE;
    if (r->error_code == ERR_NONE)
        take_epoch(a, r->producer_id, r->producer_epoch);
    if (r->error_code == ERR_NONE && a->w->observer != NULL)
        a->w->observer->on_producer_id(a);
    return r->error_code;
}

bool site_prepare_producer(struct site_client *a)
{
    const struct site_producer *p = &a->producers[a->site];

    a->transaction = 0;
    if (!p->needs_bump)
        return true;
    if (a->transactional_id != NULL)
        return site_init_producer(a) == ERR_NONE;
    take_epoch(a, p->id, (int16_t)(p->epoch + 1)); /* KIP-360 */
    return true;
}

/* ---- Produce ---- */

static struct iobuf *make_batch(struct site_client *a, const struct site_batch *b)
{
    const struct site_producer *p = &a->producers[a->site];
    int64_t now_ms = client_unix_ms(&a->clients[0]) + a->w->wall_skew_ms;
    struct record_batch_builder builder;
    struct iobuf *out = NULL;
    static const uint8_t value[96];

    record_batch_builder_init(&builder, 0);
    builder.codec = site_client_chance(a, 0.1) ? COMPRESSION_LZ4 : COMPRESSION_NONE;
    builder.attributes = a->transaction != 0 ? RECORD_BATCH_TRANSACTIONAL : 0;
    if (p->id >= 0) {
        builder.producer_id = p->id;
        builder.producer_epoch = p->epoch;
        builder.base_sequence = p->sequences[b->topic->number][b->partition];
    }
    for (int32_t i = 0; i < b->count; i++) {
        /* The higher keys are rare, so that a deleted key stays deleted for a while. */
        uint8_t key = (uint8_t)site_client_below(a, 1 + site_client_below(a, SITE_KEYS)), number[4];
        bool is_tombstone = b->topic->number == KEYED && site_client_chance(a, 0.4);
        int32_t size = site_client_below(a, sizeof value);
        struct record_header header = {STR_LIT("n"), {number, sizeof number}};

        store_be32(number, b->is_foreign ? 0 : history_add_record(a, b, i, key));
        record_batch_builder_add(&builder, now_ms, (struct bytes){&key, 1},
                                 is_tombstone ? BYTES_NULL : (struct bytes){value, size}, &header,
                                 1);
    }
    CHECK(record_batch_builder_finish(&builder, &out) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    return out;
}

static int produce_once(struct site_client *a, struct site_batch *b, const struct iobuf *bytes)
{
    struct produce_request_partition_produce_data p = {
        .index = b->partition, .records = {bytes->ptr, (int32_t)bytes->len, NULL}};
    struct produce_request_topic_produce_data t = {.name = str_from(b->topic->name),
                                                   .topic_id = b->topic->id[a->site],
                                                   .partition_data = {&p, 1}};
    struct produce_request q = {.transactional_id =
                                    a->transaction != 0 ? str_from(a->transactional_id) : STR_NULL,
                                .acks = -1,
                                .timeout_ms = 2000,
                                .topic_data = {&t, 1}};
    const struct produce_response *r =
        site_call(a, site_leader(a, b->topic, b->partition), API_PRODUCE, &q);

    if (r == NULL)
        return NO_RESPONSE;
    b->offset = r->responses.v[0].partition_responses.v[0].base_offset;
    return r->responses.v[0].partition_responses.v[0].error_code;
}

static bool is_retriable(int code)
{
    switch (code) {
    case NO_RESPONSE:
    case ERR_NOT_LEADER_OR_FOLLOWER:
    case ERR_REQUEST_TIMED_OUT:
    case ERR_NOT_ENOUGH_REPLICAS:
    case ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND:
    case ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case ERR_UNKNOWN_TOPIC_ID:
    case ERR_CONCURRENT_TRANSACTIONS:
        return true;
    default:
        return false;
    }
}

static bool retries(struct site_client *a, int code, uint64_t since_ns)
{
    if (!is_retriable(code) || sim_now(a->w->sim) > since_ns + RETRY_NS)
        return false;
    fiber_sleep(a->w->sim, SIM_MS(code == ERR_CONCURRENT_TRANSACTIONS ? 20 : 150));
    return true;
}

int site_produce(struct site_client *a, struct site_batch *b)
{
    struct site_producer *p = &a->producers[a->site];
    int32_t *sequence = &p->sequences[b->topic->number][b->partition];
    struct history_attempt attempt = history_attempt(a, b);
    uint64_t since = sim_now(a->w->sim);
    int code, attempts = 0;

    if (a->transaction != 0 && !a->is_v2) {
        code = site_add_partition(a, b->topic, b->partition);
        if (code != ERR_NONE)
            return code;
    }
    attempt.first_record = a->w->record_count;

    struct iobuf *bytes = make_batch(a, b);

    do {
        code = produce_once(a, b, bytes);
        attempts++;
    } while (retries(a, code, since));
    iobuf_unref(bytes);
    sim_trace(a->w->sim, "site %d, %s-%d: records from %u of producer %lld/%d/%d: %d at %lld",
              a->site, b->topic->name, b->partition, attempt.first_record, (long long)p->id,
              p->epoch, *sequence, code, (long long)b->offset);
    if (a->w->observer != NULL && code == ERR_NONE)
        a->w->observer->on_acknowledged(a, b, attempt.first_record);
    if (a->w->observer == NULL && !b->is_foreign)
        history_produced(a, b, &attempt, code);
    if (code == ERR_NONE)
        *sequence += b->count;
    else if (code != ERR_POLICY_VIOLATION || attempts > 1)
        p->needs_bump = p->id >= 0;
    return code;
}

/* ---- transactions and offsets ---- */

void site_begin_transaction(struct site_client *a)
{
    a->transaction = history_add_transaction(a);
}

int site_add_partition(struct site_client *a, const struct site_topic *t, int32_t partition)
{
    struct add_partitions_to_txn_request_add_partitions_to_txn_topic topic = {
        .name = str_from(t->name), .partitions = {&partition, 1}};
    struct add_partitions_to_txn_request q = {
        .v3_and_below_transactional_id = str_from(a->transactional_id),
        .v3_and_below_producer_id = a->producers[a->site].id,
        .v3_and_below_producer_epoch = a->producers[a->site].epoch,
        .v3_and_below_topics = {&topic, 1}};
    uint64_t since = sim_now(a->w->sim);
    int code;

    do {
        const struct add_partitions_to_txn_response *r =
            site_call(a, site_coordinator(a, a->transactional_id), API_ADD_PARTITIONS_TO_TXN, &q);

        code = r == NULL ? NO_RESPONSE
                         : r->results_by_topic_v3_and_below.v[0]
                               .results_by_partition.v[0]
                               .partition_error_code;
    } while (code == ERR_CONCURRENT_TRANSACTIONS && retries(a, code, since));
    return code;
}

int site_end_transaction(struct site_client *a, bool commits)
{
    const struct site_producer *p = &a->producers[a->site];
    struct end_txn_request q = {.transactional_id = str_from(a->transactional_id),
                                .producer_id = p->id,
                                .producer_epoch = p->epoch,
                                .committed = commits};
    const struct end_txn_response *r;
    uint32_t transaction = a->transaction;

    a->transaction = 0;
    a->w->transactions[transaction].may_commit = commits;
    r = site_call(a, site_coordinator(a, a->transactional_id), API_END_TXN, &q);
    if (r == NULL || r->error_code != ERR_NONE)
        return r == NULL ? NO_RESPONSE : r->error_code;
    a->w->transactions[transaction].must_commit = commits;
    if (a->is_v2)
        take_epoch(a, r->producer_id, r->producer_epoch);
    return ERR_NONE;
}

/* Only the newer protocol adds the group to the transaction by itself. */
static int commit_in_transaction(struct site_client *a, const char *group, int32_t partition,
                                 int64_t offset, const char *metadata)
{
    struct txn_offset_commit_request_txn_offset_commit_request_partition p = {
        .partition_index = partition,
        .committed_offset = offset,
        .committed_leader_epoch = COMMITTED_EPOCH,
        .committed_metadata = str_from(metadata)};
    struct txn_offset_commit_request_txn_offset_commit_request_topic t = {
        .name = str_from(a->w->topics[EVENTS].name), .partitions = {&p, 1}};
    const struct txn_offset_commit_response *r;
    struct txn_offset_commit_request q;

    CHECK(a->is_v2);
    codec_init(&txn_offset_commit_request_desc, &q);
    q.transactional_id = str_from(a->transactional_id);
    q.group_id = str_from(group);
    q.producer_id = a->producers[a->site].id;
    q.producer_epoch = a->producers[a->site].epoch;
    q.topics.v = &t;
    q.topics.n = 1;
    r = site_call(a, site_coordinator(a, group), API_TXN_OFFSET_COMMIT, &q);
    return r == NULL ? NO_RESPONSE : r->topics.v[0].partitions.v[0].error_code;
}

int site_commit(struct site_client *a, const char *group, int32_t partition, int64_t offset,
                const char *metadata)
{
    const struct site_topic *events = &a->w->topics[EVENTS];
    struct offset_commit_request_offset_commit_request_partition p = {
        .partition_index = partition,
        .committed_offset = offset,
        .committed_leader_epoch = COMMITTED_EPOCH,
        .committed_metadata = str_from(metadata)};
    struct offset_commit_request_offset_commit_request_topic t = {
        .name = str_from(events->name), .topic_id = events->id[a->site], .partitions = {&p, 1}};
    const struct offset_commit_response *r;
    struct offset_commit_request q;

    if (a->transaction != 0)
        return commit_in_transaction(a, group, partition, offset, metadata);
    codec_init(&offset_commit_request_desc, &q);
    q.group_id = str_from(group);
    q.topics.v = &t;
    q.topics.n = 1;
    r = site_call(a, site_coordinator(a, group), API_OFFSET_COMMIT, &q);
    return r == NULL ? NO_RESPONSE : r->topics.v[0].partitions.v[0].error_code;
}
