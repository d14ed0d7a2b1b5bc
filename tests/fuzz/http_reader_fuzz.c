/* tests/fuzz/http_reader_fuzz.c -- any bytes as the HTTP response of an OAuth provider.
 *
 * The result does not depend on the pieces in which the bytes arrive.
 */
#include <event2/buffer.h>

#include "broker/os/http_reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_in_steps(struct http_reader *r, const uint8_t *data, size_t size, size_t step)
{
    struct evbuffer *in = evbuffer_new();

    http_reader_init(r);
    for (size_t at = 0; at < size; at += step) {
        CHECK(evbuffer_add(in, data + at, MIN(step, size - at)) == 0);
        (void)http_reader_feed(r, in);
    }
    http_reader_end(r);
    CHECK(r->stage == HTTP_READER_DONE ? r->status >= 200 : r->failure != NULL);
    CHECK(evbuffer_get_length(r->body) <= HTTP_READER_BODY_BYTES_MAX);
    evbuffer_free(in);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct http_reader whole, pieces;

    read_in_steps(&whole, data, size, size);
    read_in_steps(&pieces, data, size, 1 + size / 100);
    CHECK(whole.stage == pieces.stage);

    size_t length = evbuffer_get_length(whole.body);

    if (whole.stage == HTTP_READER_DONE) {
        CHECK(whole.status == pieces.status && length == evbuffer_get_length(pieces.body));
        CHECK(length == 0 || memcmp(evbuffer_pullup(whole.body, -1),
                                    evbuffer_pullup(pieces.body, -1), length) == 0);
    }
    http_reader_deinit(&whole);
    http_reader_deinit(&pieces);
    return 0;
}
