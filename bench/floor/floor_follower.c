#include "bench/floor/floor_follower.h"

#include <inttypes.h>

#include "bench/load/raw_client.h"
#include "protocol/wire/frame.h"

#define FETCH_VERSION  11 /* It has no tags after the records, which would need another send. */
#define RESPONSE_BYTES (512 << 10) /* A response stays in the processor's cache. */

static void send_fetch(struct floor_connection *c, struct fetch_request *request)
{
    request->replica_id = c->floor->id;
    request->max_wait_ms = INT32_MAX;
    request->min_bytes = 1;
    request->max_bytes = RESPONSE_BYTES;
    CHECK(request_encode(api_find(API_FETCH), FETCH_VERSION, 0, STR_EMPTY, request,
                         &c->stream.output) == ERR_NONE);
    floor_touch(c);
}

void floor_follower_start(struct floor_connection *c)
{
    struct fetch_request request;

    codec_init(&fetch_request_desc, &request);
    send_fetch(c, &request);
}

static void append(struct floor *f, struct floor_partition *p, struct records records)
{
    struct record_batch_iterator it = {records.ptr, records.len > 0 ? (size_t)records.len : 0};
    struct record_batch batch;

    while (it.left > 0) {
        if (record_batch_next(&it, &batch) != ERR_NONE || !record_batch_crc_ok(&batch) ||
            batch.base_offset != p->log.end_offset)
            fail("the leader of %s-%d has sent no valid batch for offset %" PRId64, p->topic->text,
                 p->index, p->log.end_offset);
        floor_log_append(&p->log, &batch);
    }
    f->needs_sync |= p->log.is_synced;
}

bool floor_follower_on_response(void *connection, const uint8_t *frame, size_t size)
{
    struct floor_connection *c = connection;
    struct floor *f = c->floor;
    const struct fetch_response *in;
    struct fetch_request next;

    arena_reset(&f->arena);
    in = read_answer(&f->arena, API_FETCH, FETCH_VERSION, frame, size);
    codec_init(&fetch_request_desc, &next);
    CHECK(CODEC_ARRAY(&f->arena, next.topics, in->responses.n, fetch_request_fetch_topic));
    for (int32_t i = 0; i < in->responses.n; i++) {
        const struct fetch_response_fetchable_topic_response *answer = &in->responses.v[i];
        const struct floor_topic *t = floor_find_topic(f, answer->topic);
        struct fetch_request_fetch_topic *named = &next.topics.v[i];

        named->topic = answer->topic;
        CHECK(CODEC_ARRAY(&f->arena, named->partitions, t != NULL ? answer->partitions.n : 0,
                          fetch_request_fetch_partition));
        for (int32_t k = 0; k < named->partitions.n; k++) {
            struct floor_partition *p =
                floor_find_partition(t, answer->partitions.v[k].partition_index);

            CHECK(p != NULL);
            append(f, p, answer->partitions.v[k].records);
            named->partitions.v[k].partition = p->index;
            named->partitions.v[k].fetch_offset = p->log.end_offset;
        }
    }
    send_fetch(c, &next);
    return true;
}
