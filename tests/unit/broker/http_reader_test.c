/* The forms of an HTTP response. Each is read in one piece and byte by byte. */
#include "broker/os/http_reader.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <cmocka.h>

#include <event2/buffer.h>

#define OK      "HTTP/1.1 200 OK\r\n"
#define CHUNKED OK "Transfer-Encoding: chunked\r\n\r\n"

/* Returns whether the reader had to see the end of the connection. */
static bool read_in_steps(struct http_reader *r, struct str text, int32_t step)
{
    struct evbuffer *in = evbuffer_new();
    bool needs_more = true;

    http_reader_init(r);
    for (int32_t at = 0; at < text.len && needs_more; at += step) {
        assert_int_equal(evbuffer_add(in, text.ptr + at, (size_t)MIN(step, text.len - at)), 0);
        needs_more = http_reader_feed(r, in);
    }
    http_reader_end(r);
    evbuffer_free(in);
    return needs_more;
}

static void assert_body(const char *text, bool ends_with_connection)
{
    for (int32_t step = 1; step <= 1000; step *= 1000) {
        struct http_reader r;

        assert_int_equal(read_in_steps(&r, str_from(text), step), ends_with_connection);
        if (r.stage != HTTP_READER_DONE)
            fail_msg("%s: %s", text, r.failure);
        assert_int_equal(r.status, 200);
        assert_null(r.location);
        assert_int_equal(evbuffer_get_length(r.body), 4);
        assert_memory_equal(evbuffer_pullup(r.body, -1), "body", 4);
        http_reader_deinit(&r);
    }
}

static void assert_failure(struct str text, const char *failure)
{
    struct http_reader r;

    (void)read_in_steps(&r, text, 4096);
    if (r.stage != HTTP_READER_FAILED || strstr(r.failure, failure) == NULL)
        fail_msg("%.100s: expected \"%s\"", text.ptr, failure);
    http_reader_deinit(&r);
}

static void every_form_gives_the_same_body(void **state)
{
    (void)state;
    assert_body(OK "Content-Length: 4\r\n\r\nbody and more", false);
    assert_body("HTTP/1.0 200\ncontent-LENGTH:4 \nX: a\n folded\n\nbody", false);
    assert_body(OK "Connection: keep-alive\r\n\r\nbody", true);
    assert_body(CHUNKED "1;a=b\r\nb\r\n003 ; c=\"d;e\"\r\nody\r\n0;last\r\nTrailer: x\r\n\r\n",
                false);
    assert_body(OK "Content-Length: 1\r\ntransfer-encoding: Chunked\r\n\r\n4\r\nbody\r\n0\r\n\r\n",
                false);
    assert_body("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLocation: /x\r\n"
                "Content-Length: 1\r\n\r\n" OK "\r\nbody",
                true);
}

static void a_malformed_or_truncated_response_fails(void **state)
{
    (void)state;
    assert_failure(STR_LIT("SSH-2.0\r\n"), "not HTTP");
    assert_failure(STR_LIT("HTTP/1.1 20\r\n\r\n"), "not HTTP");
    assert_failure(STR_LIT(OK "Content-Length: -1\r\n\r\n"), "not HTTP");
    assert_failure(STR_LIT(OK "Location: /a\0b\r\n\r\n"), "not HTTP");
    assert_failure(STR_LIT(CHUNKED "0x4\r\nbody\r\n"), "not HTTP");
    assert_failure(STR_LIT(CHUNKED "2\r\nbody\r\n0\r\n\r\n"), "not HTTP");
    assert_failure(STR_LIT(OK "Transfer-Encoding: gzip, chunked\r\n\r\n"), "transfer coding");
    assert_failure(STR_LIT(OK "Content-Length: 5\r\n\r\nbody"), "closed before");
    assert_failure(STR_LIT(CHUNKED "4\r\nbody\r\n"), "closed before");
}

static void assert_repeats_fail(const char *start, const char *repeated, const char *failure)
{
    char *text = xcalloc(3, HTTP_READER_BODY_BYTES_MAX), *end = stpcpy(text, start);

    while (end < text + 2 * HTTP_READER_BODY_BYTES_MAX)
        end = stpcpy(end, repeated);
    assert_failure(str_from(text), failure);
    free(text);
}

static void the_size_is_bounded(void **state)
{
    (void)state;
    assert_failure(STR_LIT(OK "Content-Length: 1048577\r\n\r\n"), "longer than");
    assert_failure(STR_LIT(CHUNKED "ffffffffffffffffffff\r\n"), "longer than");
    assert_repeats_fail(OK "\r\n", "body", "longer than");
    assert_repeats_fail(CHUNKED, "10\r\n0123456789abcdef\r\n", "longer than");
    assert_repeats_fail(OK, "A: b\r\n", "64 KiB");
    assert_repeats_fail("", "HTTP/1.1 100 Continue\r\n\r\n", "64 KiB");
    assert_repeats_fail(CHUNKED "1;", "extension", "64 KiB");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_form_gives_the_same_body),
        cmocka_unit_test(a_malformed_or_truncated_response_fails),
        cmocka_unit_test(the_size_is_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
