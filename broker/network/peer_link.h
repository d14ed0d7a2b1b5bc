/* broker/network/peer_link.h -- a connection that this node makes to another one's inter-broker
 * listener: whole frames in both directions.
 *
 * A dial tries the reserved port first. An older node lacks that port, and a firewall may close it,
 * so the advertised port comes next. Only a failure there is reported.
 *
 * With SASL, the link is up only when it has logged in. If most of its session has passed at a
 * send, it logs in again (KIP-368), and holds the caller's frames back until that is done.
 *
 * Thread: the loop's. Callbacks run from the loop, but for on_change(false), which also runs inside
 * peer_link_dial(), _send() and _refuse().
 */
#ifndef FLUXMQ_BROKER_PEER_LINK_H
#define FLUXMQ_BROKER_PEER_LINK_H

#include "protocol/base/env.h"
#include "protocol/base/logger.h"
#include "protocol/base/stream_layer.h"

struct frame_cache;
struct sasl_client;
struct sasl_login;

struct peer_link_options {
    struct env *env;
    struct logger *logger;
    struct loop *loop;
    const char *part;        /* that logs: "fetcher" */
    size_t answer_bytes_max; /* a longer one ends the connection */
    uint64_t connect_timeout_ns;
    int reserved_port;          /* inter.broker.reserved.port; 0: none */
    struct stream_layer *layer; /* NULL: plaintext */
    struct sasl_login *login;   /* NULL: no SASL */
    struct frame_cache *frames; /* the loop's, for on_frame(); may be NULL */
    /* It is there; or it could not be made, or has been lost. */
    void (*on_change)(void *ctx, bool up);
    /* A frame without its length, valid during the call. An error: it makes no sense, and the
     * connection is lost. */
    enum err (*on_frame)(void *ctx, const uint8_t *frame, size_t size);
    /* If it is set, it replaces on_frame(). Each frame is then received into memory of its own,
     * which the callee frees. The callee may hang up. An invalid length is not logged. */
    void (*on_own_frame)(void *ctx, uint8_t *frame, size_t size);
    uint8_t *(*new_frame)(void *ctx, size_t size); /* that memory, which free() must take */
    void (*on_turn)(void *ctx);                    /* everything that came has been told */
    void *ctx;
};

struct peer_link {
    struct peer_link_options options;
    int32_t peer; /* for the log */
    char host[256];
    const char *login_host; /* for Kerberos, if `host` is not the advertised name; else NULL */
    int port;
    struct connecting connecting;
    /* The reserved port was dialed last, and has sent nothing. A proxy accepts connections for a
     * closed port too, so the next dial takes the advertised port. */
    bool doubts_reserved_port;
    struct stream *stream; /* NULL: none */
    struct ioqueue out;    /* the caller appends whole frames, and sends */
    uint8_t *in;           /* bytes received, from the beginning of a frame on */
    size_t in_have, in_capacity;
    /* With on_frame(), this has the memory of `in`. A reference to it keeps the frame's bytes. */
    struct iobuf *buffer;
    /* With on_own_frame(), `in` is NULL until the frame's length is complete. */
    uint8_t length[4];
    /* Why the connection was lost: as for struct connecting, or ERR_SASL_AUTHENTICATION_FAILED, or
     * with on_own_frame() the error of frame_length() for `length`. */
    enum err failure;
    struct ioqueue sending;     /* what may go to the stream */
    struct sasl_client *sasl;   /* while it logs in */
    uint64_t login_deadline_ns; /* of the first login; 0 after that */
    uint64_t next_login_ns;     /* 0: the session does not expire */
    struct loop_timer login_timer;
};

void peer_link_init(struct peer_link *l, const struct peer_link_options *o);
/* `host` "": it is not known where that node is, which counts as a failure. */
void peer_link_dial(struct peer_link *l, int32_t peer, const char *host, int port);
void peer_link_send(struct peer_link *l);
/* What the other node does makes no sense: told to the log, and the connection is lost. */
void peer_link_refuse(struct peer_link *l, const char *reason);
/* Gives up a receive buffer that has grown, unless a frame is arriving. Not inside a callback. */
void peer_link_release_buffer(struct peer_link *l);
/* These move a link with on_frame() to another loop. It may pause between two frames, if it is not
 * connecting or logging in. The caller then detaches `stream`, if there is one. */
bool peer_link_may_pause(const struct peer_link *l);
void peer_link_pause(struct peer_link *l);
void peer_link_resume(struct peer_link *l, struct loop *loop, struct frame_cache *frames);
/* Without a word to on_change(). */
void peer_link_hang_up(struct peer_link *l);

#endif
