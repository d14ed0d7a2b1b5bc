#include "tests/sim/undo/undo_calls.h"

#include <inttypes.h>

#include "protocol/records/record_batch.h"
#include "protocol/wire/own_tags.h"
#include "raft-meta/image/group_table.h"

#define TIMEOUT_MS  2000
#define FETCH_BYTES (1 << 20)
#define NO_NODE     (-1)

/* ---- any request ---- */

bool undo_is_uncertain(int code)
{
    return code != ERR_NONE && code != UNDO_UNSENT && code != ERR_INVALID_REQUEST &&
           code != ERR_TOPIC_ALREADY_EXISTS && code != ERR_UNKNOWN_TOPIC_ID;
}

static int call(struct client *c, int node, int16_t api_key, const void *request, void *response)
{
    if (node == 0)
        node = 1 + (int)client_below(c, (uint64_t)c->run->node_count);
    if (node == NO_NODE || !client_connect_node(c, node))
        return UNDO_UNSENT;
    c->run->operations++;
    return client_call(c, api_key, request, SIM_MS(TIMEOUT_MS), (void **)response) == ERR_NONE
               ? ERR_NONE
               : UNDO_UNANSWERED;
}

int undo_leader_of(const struct client *c, const struct undo_topic *t, int32_t partition)
{
    struct image *i = run_newest_image(c->run);
    const struct topic_image *topic = i != NULL ? image_topic_by_id(i, &t->id) : NULL;
    int leader = topic != NULL ? topic_partition(topic, partition)->leader : NO_NODE;

    image_unref(i);
    return leader;
}

static int coordinator_of(const struct client *c, const char *key)
{
    struct image *i = run_newest_image(c->run);
    int node = i != NULL ? image_groups(i)->shards[group_shard_of(str_from(key))].node : 0;

    image_unref(i);
    return MAX(node, 0);
}

/* ---- topics ---- */

int undo_create_topic(struct client *c, const char *name, int32_t partitions, int replicas,
                      int min_isr)
{
    static const char *const SEGMENT_MS[] = {"30", "300", "600000"};
    char number[16];

    snprintf(number, sizeof number, "%d", min_isr);

    struct create_topics_request_creatable_topic_config configs[] = {
        {.name = STR_LIT("min.insync.replicas"), .value = str_from(number)},
        {.name = STR_LIT("retention.ms"), .value = STR_LIT("-1")},
        {.name = STR_LIT("segment.ms"),
         .value = str_from(SEGMENT_MS[client_below(c, ARRAY_COUNT(SEGMENT_MS))])}};
    struct create_topics_request_creatable_topic topic = {
        .name = str_from(name),
        .num_partitions = partitions,
        .replication_factor = (int16_t)replicas,
        .configs = {configs, ARRAY_COUNT(configs)}};
    struct create_topics_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct create_topics_response *r;
    int code = call(c, 0, API_CREATE_TOPICS, &q, (void *)&r);

    return code != ERR_NONE ? code : r->topics.v[0].error_code;
}

int undo_delete_topic(struct client *c, const struct undo_topic *t, bool purges)
{
    struct delete_topics_request_delete_topic_state topic = {.name = STR_NULL, .topic_id = t->id};
    struct delete_topics_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct delete_topics_response *r;

    if (purges)
        CHECK(own_tag_add(&c->arena, &q.unknown_tags, OWN_TAG_PURGE, "", 0));

    int code = call(c, 0, API_DELETE_TOPICS, &q, (void *)&r);

    return code != ERR_NONE ? code : r->responses.v[0].error_code;
}

int undo_set_config(struct client *c, const char *topic, const char *key, int64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRId64, value);

    struct incremental_alter_configs_request_alterable_config config = {.name = str_from(key),
                                                                        .value = str_from(text)};
    struct incremental_alter_configs_request_alter_configs_resource resource = {
        .resource_type = topic[0] != '\0' ? CONFIG_TOPIC : CONFIG_BROKER,
        .resource_name = str_from(topic),
        .configs = {&config, 1}};
    struct incremental_alter_configs_request q = {.resources = {&resource, 1}};
    const struct incremental_alter_configs_response *r;
    int code = call(c, 0, API_INCREMENTAL_ALTER_CONFIGS, &q, (void *)&r);

    return code != ERR_NONE ? code : r->responses.v[0].error_code;
}

int undo_delete_records(struct client *c, const struct undo_topic *t, int32_t partition,
                        int64_t offset, int64_t *low_watermark)
{
    struct delete_records_request_delete_records_partition p = {.partition_index = partition,
                                                                .offset = offset};
    struct delete_records_request_delete_records_topic topic = {.name = str_from(t->name),
                                                                .partitions = {&p, 1}};
    struct delete_records_request q = {.topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct delete_records_response *r;
    int code = call(c, undo_leader_of(c, t, partition), API_DELETE_RECORDS, &q, (void *)&r);

    if (code != ERR_NONE)
        return code;
    *low_watermark = r->topics.v[0].partitions.v[0].low_watermark;
    return r->topics.v[0].partitions.v[0].error_code;
}

/* ---- writing ---- */

static struct iobuf *make_batch(struct client *c, const struct undo_batch *b)
{
    struct record_batch_builder builder;
    struct iobuf *out = NULL;
    uint8_t value[600] = {0};

    record_batch_builder_init(&builder, 0);
    if (b->producer != NULL) {
        builder.attributes = RECORD_BATCH_TRANSACTIONAL;
        builder.producer_id = b->producer->id;
        builder.producer_epoch = b->producer->epoch;
        builder.base_sequence = b->producer->sequences[b->partition];
    }
    for (int32_t k = 0; k < b->count; k++) {
        int32_t size = 4 + (int32_t)client_below(c, sizeof value - 4);

        store_be32(value, b->first_record + (uint32_t)k);
        record_batch_builder_add(&builder, client_unix_ms(c), BYTES_NULL,
                                 (struct bytes){value, size}, NULL, 0);
    }
    CHECK(record_batch_builder_finish(&builder, &out) == ERR_NONE);
    record_batch_builder_deinit(&builder);
    return out;
}

int undo_produce(struct client *c, const struct undo_topic *t, struct undo_batch *b)
{
    struct iobuf *bytes = make_batch(c, b);
    struct produce_request_partition_produce_data p = {
        .index = b->partition, .records = {bytes->ptr, (int32_t)bytes->len, NULL}};
    struct produce_request_topic_produce_data topic = {.topic_id = t->id,
                                                       .partition_data = {&p, 1}};
    struct produce_request q = {.transactional_id =
                                    b->producer != NULL ? str_from(b->producer->name) : STR_NULL,
                                .acks = -1,
                                .timeout_ms = TIMEOUT_MS,
                                .topic_data = {&topic, 1}};
    const struct produce_response *r;
    int code = call(c, undo_leader_of(c, t, b->partition), API_PRODUCE, &q, (void *)&r);

    iobuf_unref(bytes);
    if (code != ERR_NONE)
        return code;
    b->offset = r->responses.v[0].partition_responses.v[0].base_offset;
    if (b->producer != NULL)
        b->producer->sequences[b->partition] += b->count;
    return r->responses.v[0].partition_responses.v[0].error_code;
}

static void take_epoch(struct undo_producer *p, int64_t id, int16_t epoch)
{
    p->id = id;
    p->epoch = epoch;
    memset(p->sequences, 0, sizeof p->sequences);
}

int undo_init_producer(struct client *c, struct undo_producer *p)
{
    const struct init_producer_id_response *r;
    struct init_producer_id_request q;

    codec_init(&init_producer_id_request_desc, &q);
    q.transactional_id = str_from(p->name);
    q.transaction_timeout_ms = 4 * TIMEOUT_MS;

    int code = call(c, coordinator_of(c, p->name), API_INIT_PRODUCER_ID, &q, (void *)&r);

    if (code == ERR_NONE && r->error_code == ERR_NONE)
        take_epoch(p, r->producer_id, r->producer_epoch);
    return code != ERR_NONE ? code : r->error_code;
}

int undo_end_transaction(struct client *c, struct undo_producer *p, bool commits)
{
    struct end_txn_request q = {.transactional_id = str_from(p->name),
                                .producer_id = p->id,
                                .producer_epoch = p->epoch,
                                .committed = commits};
    const struct end_txn_response *r;
    int code = call(c, coordinator_of(c, p->name), API_END_TXN, &q, (void *)&r);

    if (code == ERR_NONE && r->error_code == ERR_NONE)
        take_epoch(p, r->producer_id, r->producer_epoch);
    return code != ERR_NONE ? code : r->error_code;
}

/* ---- the group ---- */

int undo_commit(struct client *c, const char *group, const struct undo_topic *t, int32_t partition,
                int64_t offset)
{
    struct offset_commit_request_offset_commit_request_partition p = {.partition_index = partition,
                                                                      .committed_offset = offset,
                                                                      .committed_leader_epoch = -1,
                                                                      .committed_metadata =
                                                                          STR_EMPTY};
    struct offset_commit_request_offset_commit_request_topic topic = {
        .name = str_from(t->name), .topic_id = t->id, .partitions = {&p, 1}};
    const struct offset_commit_response *r;
    struct offset_commit_request q;

    codec_init(&offset_commit_request_desc, &q);
    q.group_id = str_from(group);
    q.topics.v = &topic;
    q.topics.n = 1;

    int code = call(c, coordinator_of(c, group), API_OFFSET_COMMIT, &q, (void *)&r);

    return code != ERR_NONE ? code : r->topics.v[0].partitions.v[0].error_code;
}

int undo_fetch_offset(struct client *c, const char *group, const struct undo_topic *t,
                      int32_t partition, int64_t *offset)
{
    struct offset_fetch_request_offset_fetch_request_topics topic = {
        .name = str_from(t->name), .topic_id = t->id, .partition_indexes = {&partition, 1}};
    struct offset_fetch_request_offset_fetch_request_group g = {.group_id = str_from(group),
                                                                .member_id = STR_NULL,
                                                                .member_epoch = -1,
                                                                .topics = {&topic, 1}};
    struct offset_fetch_request q = {.groups = {&g, 1}};
    const struct offset_fetch_response *r;
    int code = call(c, coordinator_of(c, group), API_OFFSET_FETCH, &q, (void *)&r);

    if (code != ERR_NONE || r->groups.v[0].error_code != ERR_NONE)
        return code != ERR_NONE ? code : r->groups.v[0].error_code;
    *offset = r->groups.v[0].topics.v[0].partitions.v[0].committed_offset;
    return r->groups.v[0].topics.v[0].partitions.v[0].error_code;
}

/* ---- reading ---- */

int undo_list_start(struct client *c, const struct undo_topic *t, int32_t partition,
                    int64_t *offset)
{
    struct list_offsets_request_list_offsets_partition p = {
        .partition_index = partition, .current_leader_epoch = -1, .timestamp = TIMESTAMP_EARLIEST};
    struct list_offsets_request_list_offsets_topic topic = {.name = str_from(t->name),
                                                            .partitions = {&p, 1}};
    struct list_offsets_request q = {
        .replica_id = -1, .topics = {&topic, 1}, .timeout_ms = TIMEOUT_MS};
    const struct list_offsets_response *r;
    int code = call(c, undo_leader_of(c, t, partition), API_LIST_OFFSETS, &q, (void *)&r);

    if (code != ERR_NONE)
        return code;
    *offset = r->topics.v[0].partitions.v[0].offset;
    return r->topics.v[0].partitions.v[0].error_code;
}

/* The producers whose transaction is aborted at the offset that is being read. */
struct aborts {
    const struct fetch_response_partition_data *from;
    int64_t markers[UNDO_RECORDS_MAX], producers[UNDO_RECORDS_MAX];
    int marker_count;
};

static bool is_aborted(const struct aborts *a, const struct record_batch *b)
{
    int64_t last_marker = -1;

    for (int k = 0; k < a->marker_count; k++)
        last_marker = a->producers[k] == b->producer_id ? a->markers[k] : last_marker;
    for (int32_t k = 0; k < a->from->aborted_transactions.n; k++) {
        int64_t first = a->from->aborted_transactions.v[k].first_offset;

        if (a->from->aborted_transactions.v[k].producer_id == b->producer_id &&
            first > last_marker && first <= b->base_offset)
            return true;
    }
    return false;
}

static void take_records(struct client *c, const struct record_batch *b, int64_t from_offset,
                         bool are_aborted, struct undo_reading *out)
{
    struct record_iterator it;
    struct record r;

    CHECK(record_iterator_init(&it, b, RECORDS_WHOLE, NULL, FETCH_BYTES) == ERR_NONE);
    while (record_iterator_next(&it, &r) == ERR_NONE) {
        uint32_t k = r.value.len >= 4 ? load_be32(r.value.ptr) : UINT32_MAX;

        if (r.offset < from_offset)
            continue;
        if (k >= UNDO_RECORDS_MAX || out->records[k].is_there)
            sim_violation(c->run->sim, "KP3", "offset %" PRId64 " has a foreign or repeated record",
                          r.offset);
        out->records[k].is_there = true;
        out->records[k].is_aborted = are_aborted;
        out->records[k].offset = r.offset;
        out->records[k].batch_offset = b->base_offset;
    }
    record_iterator_deinit(&it);
}

/* Returns the offset after the last batch. */
static int64_t take_batches(struct client *c, const struct fetch_response_partition_data *d,
                            int64_t offset, struct undo_reading *out)
{
    struct record_batch_iterator it = {d->records.ptr, (size_t)MAX(d->records.len, 0)};
    struct aborts *a = arena_alloc(&c->arena, sizeof *a);
    struct record_batch b;

    CHECK(a != NULL);
    a->from = d;
    while (record_batch_next(&it, &b) == ERR_NONE && a->marker_count < UNDO_RECORDS_MAX) {
        if (!record_batch_crc_ok(&b))
            sim_violation(c->run->sim, "KP3", "offset %" PRId64 " has a damaged batch", offset);
        if (record_batch_is_control(&b)) {
            a->markers[a->marker_count] = b.base_offset;
            a->producers[a->marker_count++] = b.producer_id;
        } else {
            take_records(c, &b, offset, record_batch_is_transactional(&b) && is_aborted(a, &b),
                         out);
        }
        offset = record_batch_last_offset(&b) + 1;
    }
    return offset;
}

static int fetch(struct client *c, int node, const struct undo_topic *t, int64_t *offset,
                 struct undo_reading *out)
{
    struct fetch_request_fetch_partition p;
    struct fetch_request_fetch_topic topic = {.topic_id = t->id, .partitions = {&p, 1}};
    const struct fetch_response *r;
    struct fetch_request q;

    codec_init(&fetch_request_desc, &q);
    codec_init(&fetch_request_fetch_partition_desc, &p);
    p.partition = out->partition;
    p.fetch_offset = *offset;
    p.partition_max_bytes = q.max_bytes = FETCH_BYTES;
    q.isolation_level = *offset < out->last_stable_offset ? 1 : 0;
    q.session_epoch = -1;
    q.topics.v = &topic;
    q.topics.n = 1;

    int code = call(c, node, API_FETCH, &q, (void *)&r);

    if (code != ERR_NONE || r->responses.n != 1)
        return UNDO_UNANSWERED;

    const struct fetch_response_partition_data *d = &r->responses.v[0].partitions.v[0];
    int64_t from_offset = *offset;

    if (d->error_code != ERR_NONE)
        return d->error_code;
    out->high_watermark = MIN(out->high_watermark, d->high_watermark);
    out->last_stable_offset = MIN(out->last_stable_offset, d->last_stable_offset);
    *offset = take_batches(c, d, *offset, out);
    return *offset > from_offset || *offset >= out->high_watermark ||
                   (q.isolation_level == 1 && *offset >= out->last_stable_offset)
               ? ERR_NONE
               : UNDO_UNANSWERED;
}

/* It reads committed records up to the last stable offset, and the rest without isolation. */
int undo_read(struct client *c, const struct undo_topic *t, int32_t partition,
              struct undo_reading *out)
{
    int node = undo_leader_of(c, t, partition);

    arena_reset(&c->arena);
    memset(out, 0, sizeof *out);
    out->partition = partition;
    out->high_watermark = out->last_stable_offset = INT64_MAX;

    int code = undo_list_start(c, t, partition, &out->start_offset);

    for (int64_t offset = out->start_offset; code == ERR_NONE && offset < out->high_watermark;)
        code = fetch(c, node, t, &offset, out);
    return code;
}

/* ---- what the brokers keep ---- */

int undo_ask(struct client *c, int node, const struct peer_kept_call *in,
             struct peer_kept_result *out)
{
    const struct describe_cluster_response *r;
    struct describe_cluster_request q;

    codec_init(&describe_cluster_request_desc, &q);
    CHECK(own_tag_put(&c->arena, &q.unknown_tags, OWN_TAG_KEPT, &peer_kept_call_desc, in));

    int code = call(c, node, API_DESCRIBE_CLUSTER, &q, (void *)&r);

    if (code != ERR_NONE)
        return code;
    if (!own_tag_get(&c->arena, r->unknown_tags, OWN_TAG_KEPT, &peer_kept_result_desc, out))
        sim_violation(c->run->sim, "P9", "the call %.*s has no result", STR_ARG(in->action));
    return out->error_code;
}

static bool is_live(const struct client *c, int node)
{
    struct image *i = run_newest_image(c->run);
    const struct broker_image *b = i != NULL ? image_broker(i, node) : NULL;
    bool is_unfenced = b != NULL && !b->fenced;

    image_unref(i);
    return is_unfenced;
}

bool undo_survey(struct client *c, const char *topic, struct kept_survey *out)
{
    struct peer_kept_call list = {
        .action = STR_LIT("list"), .topic = str_from(topic), .name = STR_EMPTY};

    *out = (struct kept_survey){arena_array(&c->arena, NODES_MAX, sizeof *out->results), 0};
    CHECK(out->results != NULL);
    for (int node = 1; node <= c->run->node_count; node++)
        if (is_live(c, node) && undo_ask(c, node, &list, &out->results[out->count]) == ERR_NONE)
            out->count++;
    return out->count > 0;
}
