/* protocol/base/stream_layer.h -- a protocol such as TLS between a socket and the code that uses
 * it.
 *
 * The wrapped stream behaves like any other. While the layer's handshake is under way, reads and
 * sends return ERR_AGAIN. If the handshake fails, the stream hangs up and the layer logs the cause.
 *
 * Thread: any.
 */
#ifndef FLUXMQ_BASE_STREAM_LAYER_H
#define FLUXMQ_BASE_STREAM_LAYER_H

#include <stddef.h>

struct stream;

struct stream_layer {
    struct stream *(*wrap)(struct stream_layer *layer, struct stream *s, const char *dialed_host);
};

/* Takes over `s`, which is not attached yet. `dialed_host` is the name that this side connected to,
 * or NULL for an accepted connection. If `layer` is NULL, returns `s`. */
static inline struct stream *stream_layer_wrap(struct stream_layer *layer, struct stream *s,
                                               const char *dialed_host)
{
    return layer != NULL ? layer->wrap(layer, s, dialed_host) : s;
}

#endif
