#include "bench/floor/floor_requests.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/floor/floor_fetch.h"
#include "bench/floor/floor_groups.h"
#include "bench/load/raw_client.h"
#include "protocol/wire/frame.h"

#define EARLIEST (-2) /* as the timestamp of a ListOffsets */

/* Holds the response that comes next in the output. */
static void hold_until_replicated(struct floor_connection *c, const struct floor_partition *p)
{
    if (c->hold_count == c->hold_capacity) {
        c->hold_capacity = c->hold_capacity * 2 + 64;
        c->holds = xrealloc(c->holds, c->hold_capacity * sizeof *c->holds);
    }
    c->holds[c->hold_count++] =
        (struct floor_hold){p, p->log.end_offset, c->stream.sent + c->stream.output.bytes_total};
    if (!list_linked(&c->in_holding))
        list_push_back(&c->floor->holding, &c->in_holding);
}

void floor_release_holds(struct floor *f)
{
    list_for_each_safe (node, &f->holding) {
        struct floor_connection *c = list_entry(node, struct floor_connection, in_holding);
        size_t done = 0;

        while (done < c->hold_count &&
               c->holds[done].offset <= c->holds[done].partition->high_watermark.offset)
            done++;
        if (done > 0) {
            c->hold_count -= done;
            memmove(c->holds, c->holds + done, c->hold_count * sizeof *c->holds);
            floor_touch(c);
        }
        if (c->hold_count == 0)
            list_remove(node);
    }
}

static void append(struct floor_connection *c, struct floor_partition *p, struct records records,
                   int16_t acks, struct produce_response_partition_produce_response *out)
{
    struct floor *f = c->floor;
    struct record_batch batch;

    if (p == NULL) {
        out->error_code = ERR_UNKNOWN_TOPIC_OR_PARTITION;
    } else if (p->leader != f->id) {
        out->error_code = ERR_NOT_LEADER_OR_FOLLOWER;
    } else if (records.len < 0 ||
               record_batch_parse(records.ptr, (size_t)records.len, &batch) != ERR_NONE ||
               batch.size_bytes != records.len || !record_batch_crc_ok(&batch) ||
               !floor_codecs_decompress(&f->codecs, &batch)) {
        out->error_code = ERR_CORRUPT_MESSAGE;
    } else {
        out->base_offset = floor_log_append(&p->log, &batch);
        f->needs_sync |= p->log.is_synced;
        f->counters->produced_bytes += (uint64_t)records.len;
        floor_fetch_on_append(f, p);
        if (acks < 0 && p->high_watermark.offset < p->log.end_offset)
            hold_until_replicated(c, p);
    }
}

static bool produce(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    const struct produce_request *in = request;
    struct produce_response *out = response;

    if (in->acks == 0 || !CODEC_ARRAY(&f->arena, out->responses, in->topic_data.n,
                                      produce_response_topic_produce_response))
        return false;
    for (int32_t i = 0; i < in->topic_data.n; i++) {
        const struct produce_request_topic_produce_data *t = &in->topic_data.v[i];
        struct produce_response_topic_produce_response *answer = &out->responses.v[i];
        const struct floor_topic *topic = floor_find_topic(f, t->name);

        answer->name = t->name;
        if (!CODEC_ARRAY(&f->arena, answer->partition_responses, t->partition_data.n,
                         produce_response_partition_produce_response))
            return false;
        for (int32_t k = 0; k < t->partition_data.n; k++) {
            const struct produce_request_partition_produce_data *p = &t->partition_data.v[k];

            answer->partition_responses.v[k].index = p->index;
            append(c, floor_find_partition(topic, p->index), p->records, in->acks,
                   &answer->partition_responses.v[k]);
        }
    }
    return true;
}

static bool init_producer_id(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    struct init_producer_id_response *out = response;

    (void)request;
    out->producer_id = (int64_t)++f->last_id * FLOOR_NODES_MAX + f->id;
    return true;
}

/* Any time but the earliest gets the high watermark. */
static bool list_offsets(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    const struct list_offsets_request *in = request;
    struct list_offsets_response *out = response;

    if (!CODEC_ARRAY(&f->arena, out->topics, in->topics.n,
                     list_offsets_response_list_offsets_topic_response))
        return false;
    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct list_offsets_request_list_offsets_topic *t = &in->topics.v[i];
        struct list_offsets_response_list_offsets_topic_response *answer = &out->topics.v[i];

        answer->name = t->name;
        if (!CODEC_ARRAY(&f->arena, answer->partitions, t->partitions.n,
                         list_offsets_response_list_offsets_partition_response))
            return false;
        for (int32_t k = 0; k < t->partitions.n; k++) {
            const struct floor_partition *p = floor_find_partition(
                floor_find_topic(f, t->name), t->partitions.v[k].partition_index);

            if (p == NULL)
                return false;
            answer->partitions.v[k].partition_index = p->index;
            answer->partitions.v[k].offset =
                t->partitions.v[k].timestamp == EARLIEST ? 0 : p->high_watermark.offset;
        }
    }
    return true;
}

static bool metadata(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    static int32_t replicas[FLOOR_NODES_MAX] = {1, 2, 3};
    const struct metadata_request *in = request;
    struct metadata_response *out = response;

    if (!CODEC_ARRAY(&f->arena, out->brokers, f->node_count,
                     metadata_response_metadata_response_broker) ||
        !CODEC_ARRAY(&f->arena, out->topics, in->topics.n,
                     metadata_response_metadata_response_topic))
        return false;
    out->controller_id = 1;
    for (int32_t i = 0; i < f->node_count; i++) {
        out->brokers.v[i].node_id = i + 1;
        out->brokers.v[i].host = STR_LIT(FLOOR_HOST);
        out->brokers.v[i].port = f->ports[i];
    }
    for (int32_t i = 0; i < in->topics.n; i++) {
        struct metadata_response_metadata_response_topic *answer = &out->topics.v[i];
        const struct floor_topic *t = floor_find_topic(f, in->topics.v[i].name);

        answer->name = in->topics.v[i].name;
        if (t == NULL)
            answer->error_code = ERR_UNKNOWN_TOPIC_OR_PARTITION;
        else if (!CODEC_ARRAY(&f->arena, answer->partitions, t->partition_count,
                              metadata_response_metadata_response_partition))
            return false;
        for (int32_t p = 0; t != NULL && p < t->partition_count; p++) {
            answer->partitions.v[p].partition_index = p;
            answer->partitions.v[p].leader_id = t->partitions[p].leader;
            answer->partitions.v[p].replica_nodes = (struct int32_array){replicas, f->node_count};
            answer->partitions.v[p].isr_nodes = (struct int32_array){replicas, f->node_count};
        }
    }
    return true;
}

/* Returns 0 if the topic does not have that key. */
static size_t setting_of(const struct create_topics_request_creatable_topic *topic, struct str key)
{
    char text[24] = "";

    for (int32_t i = 0; i < topic->configs.n; i++)
        if (str_eq(topic->configs.v[i].name, key))
            snprintf(text, sizeof text, "%.*s", STR_ARG(topic->configs.v[i].value));
    return strtoull(text, NULL, 10);
}

static bool create_topic(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    const struct create_topics_request *in = request;
    const struct create_topics_request_creatable_topic *wanted = in->topics.v;
    struct create_topics_response *out = response;
    struct floor_topic *t = floor_find_topic(f, STR_EMPTY);
    int32_t count;

    if (in->topics.n != 1 || t == NULL || floor_find_topic(f, wanted->name) != NULL ||
        !CODEC_ARRAY(&f->arena, out->topics, 1, create_topics_response_creatable_topic_result))
        return false;
    count = wanted->assignments.n > 0 ? wanted->assignments.n : wanted->num_partitions;
    if (count < 1 || count > FLOOR_PARTITIONS_MAX)
        return false;
    snprintf(t->text, sizeof t->text, "%.*s", STR_ARG(wanted->name));
    t->name = str_from(t->text);
    t->partition_count = count;
    t->partitions = xcalloc((size_t)count, sizeof *t->partitions);
    for (int32_t i = 0; i < count; i++) {
        struct floor_partition *p = &t->partitions[i];
        bool is_assigned = wanted->assignments.n > 0 && wanted->assignments.v[i].broker_ids.n > 0;

        p->topic = t;
        p->index = i;
        p->leader = is_assigned ? wanted->assignments.v[i].broker_ids.v[0] : i % f->node_count + 1;
        floor_log_open(&p->log, f->directory, setting_of(wanted, STR_LIT("flush.messages")) > 0);
        p->log.retention_bytes = setting_of(wanted, STR_LIT("retention.bytes"));
    }
    out->topics.v->name = wanted->name;
    return true;
}

/* A producer that still waits for the topic loses its connection. */
static void end_holds_of(struct floor *f, const struct floor_topic *t)
{
    list_for_each (node, &f->holding) {
        struct floor_connection *c = list_entry(node, struct floor_connection, in_holding);

        for (size_t i = 0; i < c->hold_count; i++)
            c->has_ended |= c->holds[i].partition->topic == t;
        if (c->has_ended) {
            c->hold_count = 0;
            floor_touch(c);
        }
    }
}

static bool delete_topic(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    const struct delete_topics_request *in = request;
    struct delete_topics_response *out = response;
    struct floor_topic *t =
        in->topic_names.n == 1 ? floor_find_topic(f, in->topic_names.v[0]) : NULL;

    if (t == NULL ||
        !CODEC_ARRAY(&f->arena, out->responses, 1, delete_topics_response_deletable_topic_result))
        return false;
    end_holds_of(f, t);
    floor_fetch_forget_topic(f, t);
    while (t->partition_count > 0)
        floor_log_close(&t->partitions[--t->partition_count].log);
    free(t->partitions);
    *t = (struct floor_topic){0};
    out->responses.v->name = in->topic_names.v[0];
    return true;
}

static floor_handler api_versions;

/* These versions name topics, and do not use their ids. Older versions of librdkafka compress only
 * if Produce 0 is advertised. */
static const struct handler {
    int16_t key, version_min, version_max;
    floor_handler *handle;
} handlers[] = {
    {API_PRODUCE, 0, 11, produce},
    {API_FETCH, 4, 12, NULL},
    {API_METADATA, 1, 12, metadata},
    {API_API_VERSIONS, 0, 5, api_versions},
    {API_CREATE_TOPICS, 2, 7, create_topic},
    {API_DELETE_TOPICS, 1, 5, delete_topic},
    {API_INIT_PRODUCER_ID, 0, 4, init_producer_id},
    {API_LIST_OFFSETS, 1, 7, list_offsets},
    {API_FIND_COORDINATOR, 0, 3, floor_groups_find_coordinator},
    {API_JOIN_GROUP, 0, 5, floor_groups_join},
    {API_SYNC_GROUP, 0, 3, floor_groups_sync},
    {API_HEARTBEAT, 0, 3, floor_groups_agree},
    {API_LEAVE_GROUP, 0, 2, floor_groups_agree},
    {API_OFFSET_COMMIT, 2, 8, floor_groups_commit},
    {API_OFFSET_FETCH, 1, 7, floor_groups_fetch_offsets},
};
#define HANDLER_COUNT ((int32_t)(sizeof handlers / sizeof *handlers))

static bool api_versions(struct floor_connection *c, const void *request, void *response)
{
    struct floor *f = c->floor;
    struct api_versions_response *out = response;

    (void)request;
    if (!CODEC_ARRAY(&f->arena, out->api_keys, HANDLER_COUNT, api_versions_response_api_version))
        return false;
    for (int32_t i = 0; i < HANDLER_COUNT; i++) {
        out->api_keys.v[i].api_key = handlers[i].key;
        out->api_keys.v[i].min_version = handlers[i].version_min;
        out->api_keys.v[i].max_version = handlers[i].version_max;
    }
    return true;
}

bool floor_answer(void *connection, const uint8_t *frame, size_t size)
{
    struct floor_connection *c = connection;
    struct floor *f = c->floor;
    const struct handler *h = handlers;
    struct frame_header header;
    void *request, *response;
    size_t used;

    if (request_header_read(frame, size, &header) != ERR_NONE)
        return false;
    while (h->key != header.api_key)
        if (++h == handlers + HANDLER_COUNT)
            return false;
    floor_fetch_answer(c); /* Responses have the order of the requests. */
    f->counters->requests++;
    arena_reset(&f->arena);
    request = arena_alloc(&f->arena, header.api->request->size);
    if (header.api_version > h->version_max ||
        codec_decode(header.api->request, header.api_version, frame + header.used,
                     size - header.used, &f->arena, request, &used) != ERR_NONE)
        return false;
    if (h->key == API_FETCH)
        return floor_fetch_begin(c, &header, request);
    response = arena_alloc(&f->arena, header.api->response->size);
    codec_init(header.api->response, response);
    return h->handle(c, request, response) &&
           response_encode(header.api, header.api_version, header.correlation_id, response,
                           &c->stream.output) == ERR_NONE;
}

void floor_sync(struct floor *f)
{
    if (!f->needs_sync)
        return;
    for (struct floor_topic *t = f->topics; t < f->topics + FLOOR_TOPICS_MAX; t++)
        for (int32_t p = 0; p < t->partition_count; p++)
            floor_log_sync(&t->partitions[p].log);
    f->needs_sync = false;
}
