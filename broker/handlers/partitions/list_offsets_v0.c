#include "broker/handlers/partitions/list_offsets_v0.h"

static void *new_message(struct request *r, const struct codec_struct *d)
{
    void *message = arena_alloc(&r->arena, d->size);

    if (message != NULL)
        codec_init(d, message);
    return message;
}

bool list_offsets_v0_begin(struct request *r)
{
    const struct list_offsets_v0_request *old = r->body;
    struct list_offsets_request *in = new_message(r, &list_offsets_request_desc);

    if (in == NULL ||
        !CODEC_ARRAY(&r->arena, in->topics, old->topics.n, list_offsets_request_list_offsets_topic))
        return false;
    in->replica_id = old->replica_id;
    for (int32_t t = 0; t < old->topics.n; t++) {
        const struct list_offsets_v0_request_topic *from = &old->topics.v[t];
        struct list_offsets_request_list_offsets_topic *to = &in->topics.v[t];

        to->name = from->name;
        if (!CODEC_ARRAY(&r->arena, to->partitions, from->partitions.n,
                         list_offsets_request_list_offsets_partition))
            return false;
        for (int32_t p = 0; p < from->partitions.n; p++) {
            to->partitions.v[p].partition_index = from->partitions.v[p].partition_index;
            to->partitions.v[p].timestamp = from->partitions.v[p].timestamp;
        }
    }
    r->body = in;
    r->response = new_message(r, &list_offsets_response_desc);
    return r->response != NULL;
}

bool list_offsets_v0_end(struct request *r)
{
    struct list_offsets_response *out = r->response;
    struct list_offsets_v0_response *old = new_message(r, &list_offsets_v0_response_desc);

    if (old == NULL ||
        !CODEC_ARRAY(&r->arena, old->topics, out->topics.n, list_offsets_v0_response_topic))
        return false;
    for (int32_t t = 0; t < out->topics.n; t++) {
        struct list_offsets_response_list_offsets_topic_response *from = &out->topics.v[t];
        struct list_offsets_v0_response_topic *to = &old->topics.v[t];

        to->name = from->name;
        if (!CODEC_ARRAY(&r->arena, to->partitions, from->partitions.n,
                         list_offsets_v0_response_partition))
            return false;
        for (int32_t p = 0; p < from->partitions.n; p++) {
            struct list_offsets_response_list_offsets_partition_response *found =
                &from->partitions.v[p];

            to->partitions.v[p].partition_index = found->partition_index;
            to->partitions.v[p].error_code = found->error_code;
            to->partitions.v[p].offsets =
                (struct int64_array){&found->offset, found->error_code == 0};
        }
    }
    r->response = old;
    return true;
}
