/* broker/os/http_reader.h -- reads one HTTP/1 response (RFC 9112) as its bytes arrive.
 *
 * libevent's HTTP client refuses chunk extensions, and takes an interim response (1xx) for the
 * final one. It has no hook to correct either.
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_HTTP_READER_H
#define FLUXMQ_BROKER_HTTP_READER_H

#include "protocol/base/buffer.h"
#include "protocol/base/err.h"

/* Of all status lines and headers together, and again of the line that begins a chunk. */
#define HTTP_READER_HEAD_BYTES_MAX ((size_t)64 << 10)
#define HTTP_READER_BODY_BYTES_MAX ((size_t)1 << 20)

struct evbuffer;

enum http_reader_stage {
    HTTP_READER_STATUS,
    HTTP_READER_HEADER,
    HTTP_READER_CHUNK_SIZE,
    HTTP_READER_CONTENT, /* of the body or of a chunk */
    HTTP_READER_CHUNK_END,
    HTTP_READER_TRAILER,
    HTTP_READER_DONE,
    HTTP_READER_FAILED,
};

struct http_reader {
    enum http_reader_stage stage;
    const char *failure; /* a constant, in HTTP_READER_FAILED */
    int status;
    char *location;        /* the header's value; NULL: none */
    struct buffer headers; /* the lines of the final response, each terminated */
    /* It is terminated in HTTP_READER_DONE, and http_reader_take_body() moves it out. Before the
     * first input, the caller may put a malloc'ed block here, to have its pages used again. */
    char *body;
    size_t body_size, body_capacity;
    size_t body_bytes_max; /* HTTP_READER_BODY_BYTES_MAX, unless the caller changes it */
    /* The caller sets this if another response may follow. Then the reader also awaits the
     * trailers, and refuses lengths that contradict each other. */
    bool is_connection_kept;
    bool ends_connection; /* no other response can follow */
    bool is_too_long;     /* in HTTP_READER_FAILED: the body exceeds its limit */
    bool is_chunked;
    int64_t bytes_left; /* of the content; -1: it ends with the connection */
    size_t head_bytes;
};

void http_reader_init(struct http_reader *r);
void http_reader_deinit(struct http_reader *r);
/* Takes what it can use from `in`. Returns whether it needs more. */
bool http_reader_feed(struct http_reader *r, struct evbuffer *in);
/* The server has closed the connection. Afterwards the reader is done or has failed. */
void http_reader_end(struct http_reader *r);

/* Lets the caller receive content of a known length straight into the body, if no input is left to
 * feed. Returns the place and its size, or NULL if the next bytes must be fed. */
char *http_reader_space(struct http_reader *r, size_t *size);
/* The caller has written `size` bytes to that place. Returns whether the reader needs more. */
bool http_reader_filled(struct http_reader *r, size_t size);

/* The value of the first header with that name, or NULL. It lives as long as the reader. */
const char *http_reader_header(const struct http_reader *r, const char *name);
/* The reader must be done. The caller frees the result. */
char *http_reader_take_body(struct http_reader *r);

#endif
