/* tests/fuzz/lab_wire_fuzz.c -- a connection through the lab's relay. Each part of the input has a
 * letter, a 16-bit length and its bytes: `f` arms a fault, `r` is a response, and any other letter
 * is a request. A response that the relay makes up must decode. */
#include "broker/lab/wire.h"
#include "protocol/base/buffer.h"
#include "protocol/wire/frame.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_response(const struct wire_session *s, const struct ioqueue *frame)
{
    const struct api_desc *api = s->request.api;
    struct buffer b;
    struct arena arena;
    size_t at = FRAME_LENGTH_SIZE, used;
    int32_t id;

    buffer_init(&b, INT32_MAX);
    arena_init(&arena, 2 * WIRE_ARENA_BYTES_MAX);
    for (size_t i = 0; i < frame->count; i++) {
        const struct ioslice *slice = ioqueue_at(frame, i);

        buffer_add(&b, slice->buf->ptr + slice->offset, slice->len);
    }

    void *response = arena_alloc(&arena, api->response->size);

    CHECK(response_header_read(api, s->version, b.ptr + at, b.size - at, &id, &used) == ERR_NONE);
    at += used;
    CHECK(codec_decode(api->response, s->version, b.ptr + at, b.size - at, &arena, response,
                       &used) == ERR_NONE);
    CHECK(id == s->correlation_id && at + used == b.size && !s->awaits_response);
    arena_deinit(&arena);
    buffer_deinit(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct lab_timeline *timeline = lab_timeline_new();
    struct wire *w = wire_new(timeline, "a");
    struct wire_session s = {.node = 1};

    for (size_t at = 0; at + 3 <= size;) {
        size_t length = MIN((size_t)load_be16(data + at + 1), size - at - 3);
        struct bytes part = {data + at + 3, (int32_t)length};
        uint8_t letter = data[at];
        struct errmsg why;
        struct fault f;

        at += 3 + length;
        if (letter == 'f') {
            if (fault_parse((struct str){(const char *)part.ptr, part.len}, 3, &f, &why))
                wire_arm(w, &f);
            continue;
        }

        struct wire_decision d = letter == 'r' ? wire_on_response(w, &s, part, (int64_t)at)
                                               : wire_on_request(w, &s, part, (int64_t)at);

        if (d.response.bytes_total > 0)
            check_response(&s, &d.response);
        CHECK(d.trap == 0 || wire_trap(w, d.trap) != NULL);
        ioqueue_deinit(&d.response);
    }
    json_decref(lab_timeline_json(timeline));
    wire_free(w);
    lab_timeline_free(timeline);
    return 0;
}
