/* broker/tls/tls_stream_internal.h -- what tls_stream.c and tls_handshakes.c share. */
#ifndef FLUXMQ_BROKER_TLS_STREAM_INTERNAL_H
#define FLUXMQ_BROKER_TLS_STREAM_INTERNAL_H

#include "broker/tls/tls_stream.h"

#define TLS_RECORD_BYTES ((size_t)SSL3_RT_MAX_PLAIN_LENGTH)
/* The plaintext of one system call. */
#define TLS_BATCH_BYTES (16 * TLS_RECORD_BYTES)
/* Room for one record, and for what encryption adds to a batch of full records. */
#define TLS_HEADROOM_BYTES (TLS_RECORD_BYTES + 4096)
#define TLS_BUFFER_BYTES   (TLS_HEADROOM_BYTES + TLS_BATCH_BYTES)

enum tls_state { TLS_HANDSHAKING, TLS_OPEN, TLS_PASSING_THROUGH, TLS_FAILED };

struct tls_handshakes {
    struct loop *loop, *cpu, *disk;
    BIO_METHOD *bio_method;
    struct iobuf *buffer;    /* TT3 */
    struct list all;         /* by deadline */
    struct list begun;       /* accepted ones that hold OpenSSL's state, the oldest first */
    struct list fresh;       /* accepted ones that wait to begin, the newest first */
    struct list fresh_peers; /* the same, of listeners for other nodes */
    struct list continuing;  /* the others that wait for a step */
    int begun_count, steps_away;
    struct loop_timer timer;
};

struct tls_stream {
    struct stream stream;
    struct stream *inner;   /* NULL after the stream was closed */
    struct stream *closing; /* the former `inner`, until a step of the handshake is back */
    struct tls_owner *owner;
    struct tls_context *context;
    struct tls_handshakes *handshakes;
    char *dialed_host;
    enum tls_state state;
    bool is_for_nodes;      /* as in struct tls_owner */
    bool is_node;           /* tls_stream_mark_node() */
    int kernel_version_max; /* as in struct tls_owner */
    int socket;             /* the descriptor of `inner` */
    unsigned wanted;
    struct message notice; /* delivers an event that the socket will not report */
    bool notice_is_posted;

    /* While `is_away`, a helper loop runs `errand`. A step of the handshake owns the fields from
     * `ssl` to `failure`, and a load owns `cold`. */
    struct message errand;
    bool is_away;
    SSL *ssl;
    BIO *kernel; /* the socket, if the kernel encrypts (tls_kernel.h); otherwise NULL */
    uint8_t *in; /* read from the socket, and not yet given to OpenSSL */
    size_t in_size, in_used;
    struct ioqueue out; /* ciphertext */
    size_t read_budget; /* how much more OpenSSL may read from the socket in this call */
    enum { STEP_MORE, STEP_DONE, STEP_FAILED } step;
    char *user;
    struct tls_failure failure;
    struct ioslice cold; /* the range of a file that is being loaded */

    /* Only during a read or a send. `in` or the first slice of `out` may then lie in it. */
    struct iobuf *buffer;
    size_t collected_bytes, collected_bytes_max; /* of ciphertext at its front, not yet in `out` */

    size_t sealed_bytes;  /* at the front of the caller's queue; `out` has their ciphertext (TT2) */
    bool was_loaded;      /* the next read of a file goes ahead, even if it seems cold again */
    bool has_input;       /* a read would succeed without the socket */
    bool is_updating_key; /* the socket has no room for the KeyUpdate message (TT9) */
    bool socket_ended;

    struct list_node all_node, begun_node, queue_node;
    uint64_t deadline_ns, begun_ns;
};

/* ---- tls_stream.c ---- */

BIO_METHOD *tls_bio_method_new(void);
/* Makes `ssl`. It may run on a helper loop. */
void tls_stream_begin(struct tls_stream *t);
/* Sends what `out` holds, as far as the socket takes it. */
enum err tls_stream_flush(struct tls_stream *t);
/* Ends the handshake in TLS_OPEN, TLS_PASSING_THROUGH or TLS_FAILED. A failure is reported if it
 * has a kind. */
void tls_stream_enter(struct tls_stream *t, enum tls_state state);
/* Runs `errand` on a helper loop. It must end with tls_stream_return(). */
void tls_stream_send_away(struct tls_stream *t, struct loop *helper,
                          void (*errand)(struct message *m));
void tls_stream_return(struct tls_stream *t, void (*then)(struct message *m));
/* The first call of `then`. Returns false, and may free the stream, if it was closed meanwhile. */
bool tls_stream_is_back(struct tls_stream *t);

/* ---- tls_handshakes.c ---- */

void tls_handshake_start(struct tls_stream *t);
void tls_handshake_on_event(struct tls_stream *t, unsigned events);
/* The stream is being closed. */
void tls_handshake_cancel(struct tls_stream *t);

#endif
