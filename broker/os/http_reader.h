/* broker/os/http_reader.h -- reads one HTTP/1 response (RFC 9112) as its bytes arrive.
 *
 * libevent's HTTP client refuses chunk extensions, and takes an interim response (1xx) for the
 * final one. It has no hook to correct either, so http_client.c uses only its transport.
 *
 * This is a core. Thread: one at a time.
 */
#ifndef FLUXMQ_BROKER_HTTP_READER_H
#define FLUXMQ_BROKER_HTTP_READER_H

#include "protocol/base/bytes.h"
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
    HTTP_READER_DONE,
    HTTP_READER_FAILED,
};

struct http_reader {
    enum http_reader_stage stage;
    const char *failure; /* a constant, in HTTP_READER_FAILED */
    int status;
    char *location; /* the header's value; NULL: none */
    struct evbuffer *body;
    size_t body_bytes_max; /* HTTP_READER_BODY_BYTES_MAX, unless the caller raises it */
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

#endif
