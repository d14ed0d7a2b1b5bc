#include "bench/floor/floor_requests.h"

#include <stdio.h>
#include <stdlib.h>

#include "bench/load/raw_client.h"
#include "protocol/wire/frame.h"

#define NODE_ID 1

static struct floor_topic *find_topic(struct floor *f, struct str name)
{
    for (struct floor_topic *t = f->topics; t < f->topics + FLOOR_TOPICS_MAX; t++)
        if (str_eq(str_from(t->name), name))
            return t;
    return NULL;
}

static struct floor_log *find_log(struct floor *f, struct str topic, int32_t partition)
{
    struct floor_topic *t = find_topic(f, topic);

    return t != NULL && partition >= 0 && partition < t->partition_count ? &t->logs[partition]
                                                                         : NULL;
}

static void append(struct floor *f, struct floor_log *log, struct records records,
                   struct produce_response_partition_produce_response *out)
{
    struct record_batch batch;

    if (log == NULL) {
        out->error_code = ERR_UNKNOWN_TOPIC_OR_PARTITION;
    } else if (records.len < 0 ||
               record_batch_parse(records.ptr, (size_t)records.len, &batch) != ERR_NONE ||
               batch.size_bytes != records.len || !record_batch_crc_ok(&batch) ||
               !floor_codecs_decompress(&f->codecs, &batch)) {
        out->error_code = ERR_CORRUPT_MESSAGE;
    } else {
        out->base_offset = floor_log_append(log, &batch);
        f->needs_sync |= log->is_synced;
    }
}

static bool produce(struct floor *f, const void *request, void *response)
{
    const struct produce_request *in = request;
    struct produce_response *out = response;

    if (in->acks == 0 || !CODEC_ARRAY(&f->arena, out->responses, in->topic_data.n,
                                      produce_response_topic_produce_response))
        return false;
    for (int32_t i = 0; i < in->topic_data.n; i++) {
        const struct produce_request_topic_produce_data *t = &in->topic_data.v[i];
        struct produce_response_topic_produce_response *answer = &out->responses.v[i];

        answer->name = t->name;
        if (!CODEC_ARRAY(&f->arena, answer->partition_responses, t->partition_data.n,
                         produce_response_partition_produce_response))
            return false;
        for (int32_t k = 0; k < t->partition_data.n; k++) {
            const struct produce_request_partition_produce_data *p = &t->partition_data.v[k];

            answer->partition_responses.v[k].index = p->index;
            append(f, find_log(f, t->name, p->index), p->records,
                   &answer->partition_responses.v[k]);
        }
    }
    return true;
}

static void free_range(struct iobuf *range)
{
    free(range);
}

static void drop_queue(void *queue)
{
    ioqueue_deinit(queue);
}

/* `room` is what the response may still take. The range that uses it up may go beyond it. */
static bool read_log(struct floor *f, const struct floor_log *log,
                     const struct fetch_request_fetch_partition *in, int64_t *room,
                     struct fetch_response_partition_data *out)
{
    struct ioqueue *queue = arena_alloc(&f->arena, sizeof *queue);
    size_t position = 0, size = 0;

    if (log == NULL || queue == NULL)
        return false;
    ioqueue_init(queue);
    arena_hold(&f->arena, queue, drop_queue);
    if (*room > 0)
        size = floor_log_range(log, in->fetch_offset, (size_t)in->partition_max_bytes, &position);
    *room -= (int64_t)size;
    if (size > 0) {
        struct floor_range *range = xmalloc(sizeof *range);

        *range = (struct floor_range){
            {.refs = 1, .len = size, .file_offset = position, .release = free_range}, log->fd};
        ioqueue_push(queue, &range->buf, 0, size);
    }
    out->partition_index = in->partition;
    out->high_watermark = log->end_offset;
    out->records = RECORDS_QUEUE(queue);
    return true;
}

static bool fetch(struct floor *f, const void *request, void *response)
{
    const struct fetch_request *in = request;
    struct fetch_response *out = response;
    int64_t room = in->max_bytes;

    if (!CODEC_ARRAY(&f->arena, out->responses, in->topics.n,
                     fetch_response_fetchable_topic_response))
        return false;
    for (int32_t i = 0; i < in->topics.n; i++) {
        const struct fetch_request_fetch_topic *t = &in->topics.v[i];
        struct fetch_response_fetchable_topic_response *answer = &out->responses.v[i];

        answer->topic = t->topic;
        if (!CODEC_ARRAY(&f->arena, answer->partitions, t->partitions.n,
                         fetch_response_partition_data))
            return false;
        for (int32_t k = 0; k < t->partitions.n; k++)
            if (!read_log(f, find_log(f, t->topic, t->partitions.v[k].partition),
                          &t->partitions.v[k], &room, &answer->partitions.v[k]))
                return false;
    }
    return true;
}

static bool metadata(struct floor *f, const void *request, void *response)
{
    static int32_t replicas[] = {NODE_ID};
    const struct metadata_request *in = request;
    struct metadata_response *out = response;

    if (!CODEC_ARRAY(&f->arena, out->brokers, 1, metadata_response_metadata_response_broker) ||
        !CODEC_ARRAY(&f->arena, out->topics, in->topics.n,
                     metadata_response_metadata_response_topic))
        return false;
    out->controller_id = out->brokers.v->node_id = NODE_ID;
    out->brokers.v->host = STR_LIT("127.0.0.1");
    out->brokers.v->port = f->port;
    for (int32_t i = 0; i < in->topics.n; i++) {
        struct metadata_response_metadata_response_topic *answer = &out->topics.v[i];
        const struct floor_topic *t = find_topic(f, in->topics.v[i].name);

        answer->name = in->topics.v[i].name;
        if (t == NULL)
            answer->error_code = ERR_UNKNOWN_TOPIC_OR_PARTITION;
        else if (!CODEC_ARRAY(&f->arena, answer->partitions, t->partition_count,
                              metadata_response_metadata_response_partition))
            return false;
        for (int32_t p = 0; p < answer->partitions.n; p++) {
            answer->partitions.v[p].partition_index = p;
            answer->partitions.v[p].leader_id = NODE_ID;
            answer->partitions.v[p].replica_nodes = (struct int32_array){replicas, 1};
            answer->partitions.v[p].isr_nodes = (struct int32_array){replicas, 1};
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

static bool create_topic(struct floor *f, const void *request, void *response)
{
    const struct create_topics_request *in = request;
    const struct create_topics_request_creatable_topic *wanted = in->topics.v;
    struct create_topics_response *out = response;
    struct floor_topic *t = find_topic(f, STR_EMPTY);
    int32_t count;

    if (in->topics.n != 1 || t == NULL || find_topic(f, wanted->name) != NULL ||
        !CODEC_ARRAY(&f->arena, out->topics, 1, create_topics_response_creatable_topic_result))
        return false;
    count = wanted->assignments.n > 0 ? wanted->assignments.n : wanted->num_partitions;
    if (count < 1 || count > FLOOR_PARTITIONS_MAX)
        return false;
    snprintf(t->name, sizeof t->name, "%.*s", STR_ARG(wanted->name));
    for (t->partition_count = 0; t->partition_count < count; t->partition_count++) {
        struct floor_log *log = &t->logs[t->partition_count];

        floor_log_open(log, f->directory, setting_of(wanted, STR_LIT("flush.messages")) > 0);
        log->retention_bytes = setting_of(wanted, STR_LIT("retention.bytes"));
    }
    out->topics.v->name = wanted->name;
    return true;
}

static bool delete_topic(struct floor *f, const void *request, void *response)
{
    const struct delete_topics_request *in = request;
    struct delete_topics_response *out = response;
    struct floor_topic *t = in->topic_names.n == 1 ? find_topic(f, in->topic_names.v[0]) : NULL;

    if (t == NULL ||
        !CODEC_ARRAY(&f->arena, out->responses, 1, delete_topics_response_deletable_topic_result))
        return false;
    while (t->partition_count > 0)
        floor_log_close(&t->logs[--t->partition_count]);
    t->name[0] = '\0';
    out->responses.v->name = in->topic_names.v[0];
    return true;
}

static bool api_versions(struct floor *f, const void *request, void *response);

/* These versions name topics, and do not use their ids. */
static const struct handler {
    int16_t key, version_min, version_max;
    bool (*handle)(struct floor *f, const void *request, void *response);
} handlers[] = {
    {API_PRODUCE, 3, 11, produce},           {API_FETCH, 4, 12, fetch},
    {API_METADATA, 1, 12, metadata},         {API_API_VERSIONS, 0, 4, api_versions},
    {API_CREATE_TOPICS, 2, 7, create_topic}, {API_DELETE_TOPICS, 1, 5, delete_topic},
};
#define HANDLER_COUNT ((int32_t)(sizeof handlers / sizeof *handlers))

static bool api_versions(struct floor *f, const void *request, void *response)
{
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

bool floor_answer(struct floor *f, const uint8_t *frame, size_t size, struct ioqueue *out)
{
    const struct handler *h = handlers;
    struct frame_header header;
    void *request, *response;
    size_t used;

    if (request_header_read(frame, size, &header) != ERR_NONE)
        return false;
    while (h->key != header.api_key)
        if (++h == handlers + HANDLER_COUNT)
            return false;
    arena_reset(&f->arena);
    request = arena_alloc(&f->arena, header.api->request->size);
    response = arena_alloc(&f->arena, header.api->response->size);
    codec_init(header.api->response, response);
    return header.api_version <= h->version_max &&
           codec_decode(header.api->request, header.api_version, frame + header.used,
                        size - header.used, &f->arena, request, &used) == ERR_NONE &&
           h->handle(f, request, response) &&
           response_encode(header.api, header.api_version, header.correlation_id, response, out) ==
               ERR_NONE;
}

void floor_sync(struct floor *f)
{
    if (!f->needs_sync)
        return;
    for (struct floor_topic *t = f->topics; t < f->topics + FLOOR_TOPICS_MAX; t++)
        for (int32_t p = 0; p < t->partition_count; p++)
            floor_log_sync(&t->logs[p]);
    f->needs_sync = false;
}
