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
        assert_int_equal(r.body_size, 4);
        assert_string_equal(r.body, "body");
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

/* Returns whether the reader needs more. It must have taken the whole text, unless it has failed.
 */
static bool read_kept(struct http_reader *r, const char *text)
{
    struct evbuffer *in = evbuffer_new();

    http_reader_init(r);
    r->is_connection_kept = true;
    assert_int_equal(evbuffer_add(in, text, strlen(text)), 0);

    bool needs_more = http_reader_feed(r, in);

    assert_true(r->stage == HTTP_READER_FAILED || evbuffer_get_length(in) == 0);
    evbuffer_free(in);
    return needs_more;
}

static void a_kept_connection_ends_unless_the_response_has_a_clear_end(void **state)
{
    static const struct {
        const char *text;
        enum http_reader_stage stage;
        bool ends_connection;
    } cases[] = {
        {OK "Content-Length: 1\r\n\r\nb", HTTP_READER_DONE, false},
        {"HTTP/1.1 204 No Content\r\n\r\n", HTTP_READER_DONE, false},
        {CHUNKED "1\r\nb\r\n0\r\nTrailer: x\r\n\r\n", HTTP_READER_DONE, false},
        {CHUNKED "1\r\nb\r\n0\r\n", HTTP_READER_TRAILER, false},
        {OK "Connection: x, Close\r\nContent-Length: 0\r\n\r\n", HTTP_READER_DONE, true},
        {"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n", HTTP_READER_DONE, true},
        {OK "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", HTTP_READER_DONE,
         true},
        {OK "\r\nb", HTTP_READER_CONTENT, true},
        {OK "Content-Length: 1\r\nContent-Length: 2\r\n\r\nbb", HTTP_READER_FAILED, false},
    };

    (void)state;
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct http_reader r;

        (void)read_kept(&r, cases[i].text);
        if (r.stage != cases[i].stage || r.ends_connection != cases[i].ends_connection)
            fail_msg("%s", cases[i].text);
        http_reader_deinit(&r);
    }
}

static void the_headers_are_those_of_the_final_response(void **state)
{
    struct http_reader r;

    (void)state;
    (void)read_kept(&r,
                    "HTTP/1.1 100 Continue\r\nDate: x\r\n\r\n" OK "ETags: a\r\netag:  b \r\n\r\n");
    assert_string_equal(http_reader_header(&r, "ETag"), "b");
    assert_null(http_reader_header(&r, "Date"));
    http_reader_deinit(&r);
}

static void content_of_a_known_length_is_received_in_place(void **state)
{
    struct http_reader r;
    size_t size = 0;

    (void)state;
    assert_true(read_kept(&r, OK "Content-Length: 4\r\n\r\nb"));

    char *space = http_reader_space(&r, &size);

    assert_int_equal(size, 3);
    memset(space, 'x', size);
    assert_false(http_reader_filled(&r, size));
    assert_null(http_reader_space(&r, &size));
    assert_ptr_equal(r.body + 1, space);
    assert_string_equal(r.body, "bxxx");
    http_reader_deinit(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_form_gives_the_same_body),
        cmocka_unit_test(a_malformed_or_truncated_response_fails),
        cmocka_unit_test(the_size_is_bounded),
        cmocka_unit_test(a_kept_connection_ends_unless_the_response_has_a_clear_end),
        cmocka_unit_test(the_headers_are_those_of_the_final_response),
        cmocka_unit_test(content_of_a_known_length_is_received_in_place),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
