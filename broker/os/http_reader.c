#include "broker/os/http_reader.h"

#include <event2/buffer.h>
#include <stdlib.h>
#include <strings.h>

#define BLANKS   " \t"
#define DIGITS   "0123456789"
#define NOT_HTTP "the response is not HTTP"
#define TOO_LONG "the response is longer than 1 MiB"

enum { HTTP_OK = 200, HTTP_NO_CONTENT = 204, HTTP_NOT_MODIFIED = 304 };

void http_reader_init(struct http_reader *r)
{
    *r = (struct http_reader){.body = evbuffer_new(), .body_bytes_max = HTTP_READER_BODY_BYTES_MAX};
    CHECK(r->body != NULL);
}

void http_reader_deinit(struct http_reader *r)
{
    evbuffer_free(r->body);
    free(r->location);
}

static void fail(struct http_reader *r, const char *failure)
{
    r->stage = HTTP_READER_FAILED;
    r->failure = failure;
}

static void fail_as_too_long(struct http_reader *r)
{
    fail(r,
         r->body_bytes_max == HTTP_READER_BODY_BYTES_MAX ? TOO_LONG : "the response is too long");
}

/* ---- the head ---- */

static void read_status(struct http_reader *r, const char *line)
{
    const char *code = line + strcspn(line, BLANKS);

    code += strspn(code, BLANKS);
    if (strncmp(line, "HTTP/1.", strlen("HTTP/1.")) != 0 || strspn(code, DIGITS) != 3 ||
        code[0] == '0') {
        fail(r, NOT_HTTP);
        return;
    }
    r->stage = HTTP_READER_HEADER;
    r->status = (int)strtol(code, NULL, 10);
    r->is_chunked = false;
    r->bytes_left = -1;
    free(r->location);
    r->location = NULL;
}

/* Returns NULL if the line is another header. `name` ends with its colon. */
static const char *value_of(const char *line, const char *name)
{
    if (strncasecmp(line, name, strlen(name)) != 0)
        return NULL;
    line += strlen(name);
    return line + strspn(line, BLANKS);
}

static void read_header(struct http_reader *r, const char *line)
{
    const char *length = value_of(line, "Content-Length:"), *location = value_of(line, "Location:");
    const char *coding = value_of(line, "Transfer-Encoding:");

    if (length != NULL) {
        if (!parse_int64(str_from(length), &r->bytes_left) || r->bytes_left < 0)
            fail(r, NOT_HTTP);
    } else if (coding != NULL) {
        r->is_chunked = strcasecmp(coding, "chunked") == 0;
        if (!r->is_chunked && strcasecmp(coding, "identity") != 0)
            fail(r, "the response has a transfer coding other than chunked");
    } else if (location != NULL && r->location == NULL) {
        r->location = xstrdup(location);
    }
}

static void begin_content(struct http_reader *r)
{
    if (r->bytes_left > (int64_t)(r->body_bytes_max - evbuffer_get_length(r->body)))
        fail_as_too_long(r);
    else /* The trailers after the last chunk are of no use, so they are not awaited. */
        r->stage = r->bytes_left == 0 ? HTTP_READER_DONE : HTTP_READER_CONTENT;
}

static void end_head(struct http_reader *r)
{
    if (r->status < HTTP_OK)
        r->stage = HTTP_READER_STATUS;
    else if (r->status == HTTP_NO_CONTENT || r->status == HTTP_NOT_MODIFIED)
        r->stage = HTTP_READER_DONE;
    else if (r->is_chunked)
        r->stage = HTTP_READER_CHUNK_SIZE;
    else
        begin_content(r);
}

/* ---- the body ---- */

static void read_chunk_size(struct http_reader *r, const char *line)
{
    size_t digits = strspn(line, DIGITS "abcdefABCDEF");
    char next = line[digits + strspn(line + digits, BLANKS)];

    if (digits == 0 || (next != '\0' && next != ';')) {
        fail(r, NOT_HTTP);
        return;
    }
    r->bytes_left = strtoll(line, NULL, 16); /* it stops at the largest number */
    begin_content(r);
}

static void read_content(struct http_reader *r, struct evbuffer *in)
{
    size_t size = evbuffer_get_length(in);

    if (r->bytes_left >= 0) {
        size = MIN(size, (size_t)r->bytes_left);
        r->bytes_left -= (int64_t)size;
    }
    if (evbuffer_get_length(r->body) + size > r->body_bytes_max) {
        fail_as_too_long(r);
        return;
    }
    /* A copy, because moving the input's buffers would keep one for each small chunk. */
    CHECK(evbuffer_add(r->body, evbuffer_pullup(in, (ev_ssize_t)size), size) == 0);
    CHECK(evbuffer_drain(in, size) == 0);
    if (r->bytes_left == 0)
        r->stage = r->is_chunked ? HTTP_READER_CHUNK_END : HTTP_READER_DONE;
}

/* ---- lines ---- */

static void read_line(struct http_reader *r, char *line)
{
    for (size_t size = strlen(line); size > 0 && strchr(BLANKS, line[size - 1]) != NULL; size--)
        line[size - 1] = '\0';
    if (r->stage == HTTP_READER_STATUS)
        read_status(r, line);
    else if (r->stage == HTTP_READER_HEADER && line[0] != '\0')
        read_header(r, line);
    else if (r->stage == HTTP_READER_HEADER)
        end_head(r);
    else if (r->stage == HTTP_READER_CHUNK_SIZE)
        read_chunk_size(r, line);
    else if (line[0] == '\0')
        r->stage = HTTP_READER_CHUNK_SIZE;
    else
        fail(r, NOT_HTTP);
}

/* Returns false if the line has not arrived whole. */
static bool take_line(struct http_reader *r, struct evbuffer *in)
{
    bool is_head = r->stage == HTTP_READER_STATUS || r->stage == HTTP_READER_HEADER;
    size_t before = evbuffer_get_length(in), length = 0;
    char *line = evbuffer_readln(in, &length, EVBUFFER_EOL_CRLF);
    bool is_whole = line != NULL;
    size_t size = is_whole ? before - evbuffer_get_length(in) : before;

    if (size + (is_head ? r->head_bytes : 0) > HTTP_READER_HEAD_BYTES_MAX)
        fail(r, "the response has more than 64 KiB of headers");
    else if (is_whole && strlen(line) != length)
        fail(r, NOT_HTTP);
    else if (is_whole)
        read_line(r, line);
    if (is_whole && is_head)
        r->head_bytes += size;
    free(line);
    return is_whole;
}

static bool needs_more(const struct http_reader *r)
{
    return r->stage != HTTP_READER_DONE && r->stage != HTTP_READER_FAILED;
}

bool http_reader_feed(struct http_reader *r, struct evbuffer *in)
{
    while (needs_more(r) && evbuffer_get_length(in) > 0) {
        if (r->stage == HTTP_READER_CONTENT)
            read_content(r, in);
        else if (!take_line(r, in))
            break;
    }
    return needs_more(r);
}

void http_reader_end(struct http_reader *r)
{
    if (r->stage == HTTP_READER_CONTENT && r->bytes_left < 0)
        r->stage = HTTP_READER_DONE;
    else if (needs_more(r))
        fail(r, "the connection was closed before the end of the response");
}
