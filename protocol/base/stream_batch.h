/* protocol/base/stream_batch.h -- receives and sends on many streams with one system call each.
 *
 * A batch is only a shortcut. It never waits and reports no error. If it has moved no bytes of a
 * stream, or not all of them, the caller goes on with stream_read() or stream_send(). Those calls
 * also report the end of the stream, a full socket and a reset.
 *
 * Thread: one at a time, which is that of the streams' loop.
 */
#ifndef FLUXMQ_BASE_STREAM_BATCH_H
#define FLUXMQ_BASE_STREAM_BATCH_H

#include "protocol/base/env.h"

#define STREAM_BATCH_MAX   64                  /* streams in one call */
#define STREAM_BATCH_BYTES ((size_t)16 * 1024) /* of one stream in one call */

struct stream_transfer {
    struct stream *stream;
    struct ioqueue *out; /* for send(), which consumes what it has sent */
    const uint8_t *in;   /* set by receive(), and valid until its next call */
    size_t size;         /* set by both: the bytes that were moved */
};

struct stream_batch {
    void (*receive)(struct stream_batch *b, struct stream_transfer *transfers, int count);
    void (*send)(struct stream_batch *b, struct stream_transfer *transfers, int count);
    void (*destroy)(struct stream_batch *b);
};

typedef enum err stream_batch_new_fn(struct stream_batch **out, struct errmsg *why);

#endif
