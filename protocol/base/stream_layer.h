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

#include <stdbool.h>
#include <stddef.h>

struct stream;

/* Takes a socket of the env off its loop, on that loop's thread. The result replaces `s`,
 * and can be attached to another loop. */
typedef struct stream *stream_detach_fn(struct stream *s);

struct stream_layer {
    struct stream *(*wrap)(struct stream_layer *layer, struct stream *s, const char *dialed_host);
    /* Only the controller listener's layer needs this, for accepted streams that have been read.
     * If the peer may not be a node, this logs the cause and returns false. */
    bool (*admits_node)(struct stream_layer *layer, struct stream *s);
    /* Takes `s` off its loop. It must want no events, and the messages that were posted until then
     * must have run. Returns false, and leaves it attached, if the layer does not protect it. */
    bool (*detach)(struct stream *s, stream_detach_fn *detach_socket);
};

/* Takes over `s`, which is not attached yet. `dialed_host` is the name that this side connected to,
 * or NULL for an accepted connection. If `layer` is NULL, returns `s`. */
static inline struct stream *stream_layer_wrap(struct stream_layer *layer, struct stream *s,
                                               const char *dialed_host)
{
    return layer != NULL ? layer->wrap(layer, s, dialed_host) : s;
}

/* Takes `*s` off its loop, under the conditions of `detach` above. `layer` may be NULL. */
static inline bool stream_layer_detach(struct stream_layer *layer, struct stream **s,
                                       stream_detach_fn *detach_socket)
{
    if (layer != NULL)
        return layer->detach(*s, detach_socket);
    *s = detach_socket(*s);
    return true;
}

#endif
