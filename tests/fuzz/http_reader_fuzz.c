/* tests/fuzz/http_reader_fuzz.c -- any bytes as the HTTP response of an OAuth provider or a store.
 *
 * The result does not depend on the pieces in which the bytes arrive, or on whether content is
 * received in place.
 */
#include <event2/buffer.h>

#include "broker/os/http_reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_in_steps(struct http_reader *r, const uint8_t *data, size_t size, size_t step,
                          bool is_kept)
{
    struct evbuffer *in = evbuffer_new();

    http_reader_init(r);
    r->is_connection_kept = is_kept;
    for (size_t at = 0, piece; at < size; at += piece) {
        size_t space_size = step;
        char *space = http_reader_space(r, &space_size);

        piece = MIN(MIN(step, space_size), size - at);
        if (space != NULL) {
            CHECK(evbuffer_get_length(in) == 0);
            memcpy(space, data + at, piece);
            (void)http_reader_filled(r, piece);
        } else {
            CHECK(evbuffer_add(in, data + at, piece) == 0);
            (void)http_reader_feed(r, in);
        }
    }
    http_reader_end(r);
    CHECK(r->stage == HTTP_READER_DONE ? r->status >= 200 : r->failure != NULL);
    CHECK(r->body_size <= HTTP_READER_BODY_BYTES_MAX);
    evbuffer_free(in);
}

static void compare(const uint8_t *data, size_t size, bool is_kept)
{
    struct http_reader whole, pieces;

    read_in_steps(&whole, data, size, size, is_kept);
    read_in_steps(&pieces, data, size, 1 + size / 100, is_kept);
    CHECK(whole.stage == pieces.stage);
    if (whole.stage == HTTP_READER_DONE) {
        CHECK(whole.status == pieces.status && whole.body_size == pieces.body_size);
        CHECK(memcmp(whole.body, pieces.body, whole.body_size + 1) == 0);
        CHECK(str_eq(str_from(http_reader_header(&whole, "Location")), str_from(pieces.location)));
    }
    http_reader_deinit(&whole);
    http_reader_deinit(&pieces);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    compare(data, size, false);
    compare(data, size, true);
    return 0;
}
