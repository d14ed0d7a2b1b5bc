/* broker/tls/tls_stream.h -- TLS on a stream of the env, as protocol/base/stream_layer.h describes.
 *
 * Invariants
 *  TT1  The stream's loop does no public-key operation and never waits for the disk. Both run on
 *       helper loops.
 *  TT2  Bytes leave the caller's queue only when their ciphertext is with the kernel. So a caller
 *       that closes after its queue has emptied, and stream_holds_output() is false, loses nothing.
 *  TT3  An idle connection holds no buffer. The streams of a loop share one, and each borrows it
 *       for one read or send. Between calls, a stream keeps at most one batch that the socket has
 *       not taken, and four records that its caller has not read.
 *  TT4  At most TLS_BEGUN_MAX accepted handshakes of one loop hold OpenSSL's state. The others wait
 *       with one byte read, and every handshake ends within TLS_HANDSHAKE_NS.
 *
 * Thread: the stream's loop.
 */
#ifndef FLUXMQ_BROKER_TLS_STREAM_H
#define FLUXMQ_BROKER_TLS_STREAM_H

#include "broker/tls/tls_context.h"
#include "protocol/base/env.h"
#include "protocol/base/stream_layer.h"

#define TLS_HANDSHAKE_NS UINT64_C(10000000000)
#define TLS_BEGUN_MAX    256
/* If others wait, a handshake that has taken this long gives up its place. */
#define TLS_GRACE_NS UINT64_C(1000000000)

/* The handshakes of one loop. */
struct tls_handshakes;

/* `cpu` and `disk` are the helper loops. They must be stopped after the last stream has been
 * closed, and before `loop` is stopped. */
struct tls_handshakes *tls_handshakes_new(struct loop *loop, struct loop *cpu, struct loop *disk);
/* After `loop` has stopped. */
void tls_handshakes_free(struct tls_handshakes *h);

/* The owner of the certificates. It outlives its streams, and is called on a stream's loop. */
struct tls_owner {
    struct tls_handshakes *(*handshakes_of)(struct tls_owner *o, struct loop *loop);
    /* The handshake of an accepted stream has succeeded. `user` is NULL if the peer sent no
     * certificate. To refuse the peer, it fills `failure` and returns false. */
    bool (*admit)(struct tls_owner *o, struct stream *s, const char *user,
                  struct tls_failure *failure);
    /* The stream has been attached again after tls_stream_detach(). */
    void (*on_moved)(struct tls_owner *o, struct stream *s);
    /* Not called for a peer that connects and closes without sending anything. */
    void (*on_failure)(struct tls_owner *o, const struct stream *s, const char *dialed_host,
                       const struct tls_failure *failure);
    bool is_for_nodes;      /* clients have other listeners, so these handshakes go first */
    bool accepts_plaintext; /* an accepted stream that does not start with TLS is passed through */
    int kernel_version_max; /* for accepted streams; see tls_kernel_version_max() */
    _Atomic uint64_t kernel_streams; /* how many of them the kernel encrypts now */
};

/* Takes over `inner` and the reference to `context`. */
struct stream *tls_stream_new(struct tls_owner *owner, struct tls_context *context,
                              struct stream *inner, const char *dialed_host);
/* The handshake of this new stream goes before those of clients. */
void tls_stream_prefer(struct stream *s);
/* After the handshake of an accepted stream: the user of the peer's certificate, or NULL. */
const char *tls_stream_user(const struct stream *s);
/* The peer of this accepted stream is a node. It sends no files and has no client connection, so
 * it can move to any loop, and `on_moved` is not called. */
void tls_stream_mark_node(struct stream *s);
/* The `detach` of struct stream_layer. */
bool tls_stream_detach(struct stream *s, stream_detach_fn *detach_socket);

#endif
