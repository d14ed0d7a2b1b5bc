#include "broker/os/http_reader.h"

#include <event2/buffer.h>
#include <stdlib.h>
#include <strings.h>

#define MAPPED_BYTES ((size_t)1 << 20)
#define BLANKS       " \t"
#define DIGITS       "0123456789"
#define NOT_HTTP     "the response is not HTTP"
#define TOO_LONG     "the response is longer than 1 MiB"

enum { HTTP_OK = 200, HTTP_NO_CONTENT = 204, HTTP_NOT_MODIFIED = 304 };

void http_reader_init(struct http_reader *r)
{
    *r = (struct http_reader){.body_bytes_max = HTTP_READER_BODY_BYTES_MAX};
    buffer_init(&r->headers, HTTP_READER_HEAD_BYTES_MAX);
}

void http_reader_deinit(struct http_reader *r)
{
    buffer_deinit(&r->headers);
    free(r->body);
    free(r->location);
}

static void fail(struct http_reader *r, const char *failure)
{
    r->stage = HTTP_READER_FAILED;
    r->failure = failure;
}

static void fail_as_too_long(struct http_reader *r)
{
    r->is_too_long = true;
    fail(r,
         r->body_bytes_max == HTTP_READER_BODY_BYTES_MAX ? TOO_LONG : "the response is too long");
}

/* Makes space for `size` more bytes and the terminator. A body of a known length is allocated once.
 */
static void reserve(struct http_reader *r, size_t size)
{
    size_t needed = r->body_size + size + 1;

    if (needed <= r->body_capacity)
        return;
    r->body_capacity = MAX(needed, MIN(2 * r->body_capacity, r->body_bytes_max + 1));
    /* A node maps each block of this size by itself, so that freeing it leaves no hole in the heap.
     * The pages beyond the body are never touched. */
    if (r->body_capacity >= MAPPED_BYTES / 4)
        r->body_capacity = MAX(r->body_capacity, MAPPED_BYTES);
    r->body = xrealloc(r->body, r->body_capacity);
}

static void finish(struct http_reader *r)
{
    reserve(r, 0);
    r->body[r->body_size] = '\0';
    r->stage = HTTP_READER_DONE;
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
    r->ends_connection = line[strlen("HTTP/1.")] == '0';
    buffer_truncate(&r->headers, 0);
    free(r->location);
    r->location = NULL;
}

/* Returns NULL if the line is another header. */
static const char *value_of(const char *line, const char *name)
{
    if (strncasecmp(line, name, strlen(name)) != 0 || line[strlen(name)] != ':')
        return NULL;
    line += strlen(name) + 1;
    return line + strspn(line, BLANKS);
}

static void read_length(struct http_reader *r, const char *length)
{
    int64_t earlier = r->bytes_left;

    if (!parse_int64(str_from(length), &r->bytes_left) || r->bytes_left < 0)
        fail(r, NOT_HTTP);
    else if (r->is_connection_kept && earlier >= 0 && earlier != r->bytes_left)
        fail(r, "the response has two different lengths");
}

static void read_header(struct http_reader *r, const char *line)
{
    const char *length = value_of(line, "Content-Length"), *location = value_of(line, "Location");
    const char *coding = value_of(line, "Transfer-Encoding");
    const char *connection = value_of(line, "Connection");

    buffer_add(&r->headers, line, strlen(line) + 1);
    if (length != NULL) {
        read_length(r, length);
    } else if (connection != NULL) {
        r->ends_connection |= strcasestr(connection, "close") != NULL;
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
    if (r->bytes_left > (int64_t)(r->body_bytes_max - r->body_size)) {
        fail_as_too_long(r);
    } else if (r->bytes_left != 0) {
        r->ends_connection |= r->bytes_left < 0;
        r->stage = HTTP_READER_CONTENT;
    } else if (r->is_chunked && r->is_connection_kept) {
        r->stage = HTTP_READER_TRAILER;
    } else {
        finish(r);
    }
}

static void end_head(struct http_reader *r)
{
    r->ends_connection |= r->is_chunked && r->bytes_left >= 0; /* RFC 9112, section 6.3 */
    if (r->status < HTTP_OK)
        r->stage = HTTP_READER_STATUS;
    else if (r->status == HTTP_NO_CONTENT || r->status == HTTP_NOT_MODIFIED)
        finish(r);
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

static void count_content(struct http_reader *r, size_t size)
{
    r->body_size += size;
    if (r->bytes_left > 0)
        r->bytes_left -= (int64_t)size;
    if (r->bytes_left == 0 && r->is_chunked)
        r->stage = HTTP_READER_CHUNK_END;
    else if (r->bytes_left == 0)
        finish(r);
}

static void read_content(struct http_reader *r, struct evbuffer *in)
{
    size_t size = evbuffer_get_length(in);

    if (r->bytes_left >= 0)
        size = MIN(size, (size_t)r->bytes_left);
    if (r->body_size + size > r->body_bytes_max) {
        fail_as_too_long(r);
        return;
    }
    reserve(r, r->bytes_left >= 0 ? (size_t)r->bytes_left : size);
    CHECK(evbuffer_remove(in, r->body + r->body_size, size) == (int)size);
    count_content(r, size);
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
    else if (r->stage == HTTP_READER_TRAILER && line[0] == '\0')
        finish(r);
    else if (line[0] == '\0')
        r->stage = HTTP_READER_CHUNK_SIZE;
    else if (r->stage != HTTP_READER_TRAILER)
        fail(r, NOT_HTTP);
}

/* Returns false if the line has not arrived whole. */
static bool take_line(struct http_reader *r, struct evbuffer *in)
{
    bool is_head = r->stage == HTTP_READER_STATUS || r->stage == HTTP_READER_HEADER ||
                   r->stage == HTTP_READER_TRAILER;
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
    r->ends_connection = true;
    if ((r->stage == HTTP_READER_CONTENT && r->bytes_left < 0) || r->stage == HTTP_READER_TRAILER)
        finish(r);
    else if (needs_more(r))
        fail(r, "the connection was closed before the end of the response");
}

char *http_reader_space(struct http_reader *r, size_t *size)
{
    if (r->stage != HTTP_READER_CONTENT || r->bytes_left < 0)
        return NULL;
    *size = (size_t)r->bytes_left;
    reserve(r, *size);
    return r->body + r->body_size;
}

bool http_reader_filled(struct http_reader *r, size_t size)
{
    CHECK(r->stage == HTTP_READER_CONTENT && (int64_t)size <= r->bytes_left);
    count_content(r, size);
    return needs_more(r);
}

/* ---- the result ---- */

const char *http_reader_header(const struct http_reader *r, const char *name)
{
    for (size_t at = 0; at < r->headers.size; at += strlen(r->headers.ptr + at) + 1) {
        const char *value = value_of(r->headers.ptr + at, name);

        if (value != NULL)
            return value;
    }
    return NULL;
}

char *http_reader_take_body(struct http_reader *r)
{
    char *body = r->body;

    CHECK(r->stage == HTTP_READER_DONE && body != NULL);
    r->body = NULL;
    return body;
}
