/* bench/floor/floor_stream.h -- frames on a socket that does not block, in plaintext or with TLS.
 */
#ifndef FLUXMQ_BENCH_FLOOR_STREAM_H
#define FLUXMQ_BENCH_FLOOR_STREAM_H

#include "bench/floor/floor_tls.h"

#define FLOOR_FRAME_MAX ((size_t)32 << 20)

struct floor_stream {
    int fd;
    struct floor_tls *tls; /* NULL: plaintext */
    struct ioqueue output;
    uint64_t sent; /* the bytes that have left `output` */
    uint8_t *input;
    size_t input_at, input_end; /* the frame that is not yet whole */
};

/* Gets a frame without its length. Returns false to end the connection. */
typedef bool floor_frame_handler(void *context, const uint8_t *frame, size_t size);

/* Takes over `fd` and `tls`. */
void floor_stream_init(struct floor_stream *s, int fd, struct floor_tls *tls);
void floor_stream_deinit(struct floor_stream *s);
/* Reads the socket once, and handles each whole frame. Returns false if the connection is over. */
bool floor_stream_receive(struct floor_stream *s, floor_frame_handler *handle, void *context);
/* Sends the first `size` bytes of the output. Returns 0, or the errno, which may be EAGAIN. */
int floor_stream_send(struct floor_stream *s, size_t size);

#endif
