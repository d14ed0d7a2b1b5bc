#include "broker/replicas/log_question.h"

#define QUESTION_BYTES_MAX ((size_t)64 << 10)

void log_question_encode(const struct log_question *q, struct ioqueue *out)
{
    const struct api_desc *api = api_find(API_OFFSET_FOR_LEADER_EPOCH);
    struct offset_for_leader_epoch_request_offset_for_leader_partition partition = {
        .partition = q->partition,
        .current_leader_epoch = q->leader_epoch,
        .leader_epoch = q->leader_epoch};
    struct offset_for_leader_epoch_request_offset_for_leader_topic topic = {
        .topic = str_from(q->topic), .partitions = {&partition, 1}};
    const struct offset_for_leader_epoch_request request = {.replica_id = q->node_id,
                                                            .topics = {&topic, 1}};
    struct arena a;

    arena_init(&a, QUESTION_BYTES_MAX);

    bool is_whole = own_tag_put(&a, &partition.unknown_tags, q->tag, q->desc, q->message) &&
                    request_encode(api, api->version_max_stable, q->correlation_id,
                                   str_from(q->client_id), &request, out) == ERR_NONE;

    CHECK(is_whole);
    arena_deinit(&a);
}

enum err log_question_decode(const uint8_t *frame, size_t size, int32_t correlation_id,
                             struct arena *a,
                             struct offset_for_leader_epoch_response_epoch_end_offset *out)
{
    const struct api_desc *api = api_find(API_OFFSET_FOR_LEADER_EPOCH);
    struct offset_for_leader_epoch_response r;
    int32_t answered;
    size_t head, body;

    if (response_header_read(api, api->version_max_stable, frame, size, &answered, &head) !=
            ERR_NONE ||
        answered != correlation_id ||
        codec_decode(api->response, api->version_max_stable, frame + head, size - head, a, &r,
                     &body) != ERR_NONE ||
        body != size - head || r.topics.n != 1 || r.topics.v[0].partitions.n != 1)
        return ERR_MALFORMED;
    *out = r.topics.v[0].partitions.v[0];
    return ERR_NONE;
}
