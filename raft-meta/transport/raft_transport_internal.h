/* raft-meta/transport/raft_transport_internal.h -- what the parts of the transport share. Not for
 * others.
 *
 *     raft_transport.c        listening, dialing, reading and writing frames, timeouts
 *     raft_transport_hello.c  the steps of the handshake, and which peers are admitted
 */
#ifndef FLUXMQ_RAFT_META_RAFT_TRANSPORT_INTERNAL_H
#define FLUXMQ_RAFT_META_RAFT_TRANSPORT_INTERNAL_H

#include "raft-meta/transport/client_sink.h"
#include "raft-meta/transport/peer_handshake.h"
#include "raft-meta/transport/raft_transport.h"
#include "raft-meta/transport/round_trip.h"

#define PROTOCOL_VERSION 1
#define READ_BYTES       (64 << 10)
#define READS_PER_EVENT  16
#define CONNECTIONS_MAX  1088 /* accepted ones */
#define STRANGERS_MAX    64   /* of them, who have not yet said who they are */
#define LISTEN_BACKLOG   1024 /* a burst of clients must not make the kernel drop a node's SYN */
#define TOLD_MAX         256
#define MISSED_MAX       256
#define MS               1000000ull
#define SWEEP_NS         (100 * MS)
#define HANDSHAKE_NS     (3000 * MS)
#define CONNECT_NS       (2000 * MS)
#define SILENCE_NS       (3000 * MS) /* and for taking what we send */
#define PING_NS          (500 * MS)
#define RETRY_FIRST_NS   (20 * MS)
#define RETRY_MAX_NS     (1000 * MS)
#define RETRY_LOCAL_NS   (50 * MS) /* an empty node on this machine listens only briefly for us */
#define RETRY_REFUSED_US 5000      /* jitter of the first retry, on top: refusals >= 20 ms apart */
#define FAILURES_SLOWEST 8         /* from so many on the longest pause applies */
#define TRIES_PER_PLACE  4         /* before the node's other address is tried */
#define PEERS_MAX        (2 * TRANSPORT_VOTERS_MAX)
#define ADDRESSES_MAX    2
#define SECRET_BYTES_MIN 16 /* a shorter cluster.secret gets a warning */
/* A dead process's connection lasts SILENCE_NS at most. A process that keeps this node's identity
 * in use for this long, and through this many attempts, is alive. */
#define IN_USE_NS    (2 * SILENCE_NS)
#define IN_USE_TIMES 5

enum refusal {
    REFUSED_BYTES,
    REFUSED_TYPE,
    REFUSED_LENGTH,
    REFUSED_CHECKSUM,
    REFUSED_MESSAGE,
    REFUSED_VERSION,
    REFUSED_CLUSTER,
    REFUSED_USED_ID,
    REFUSED_OTHER_NODE,
    REFUSED_PROOF,
    REFUSED_INSECURE,
    REFUSED_TOO_MANY,
    REFUSED_LATE,
    REFUSED_SLOW,
    REFUSED_COPY,
    REFUSED_LEGACY,
    REFUSAL_COUNT,
};

/* PHASE_HELD: a legacy hello stays unanswered until our own connection to that node is open.
 * PHASE_FOREIGN: a peer of another cluster has proved the secret. Only its state is read. */
enum phase { PHASE_HELLO, PHASE_HELD, PHASE_PROOF, PHASE_FOREIGN, PHASE_OPEN };

/* A legacy dialer has proved the secret, so its next connection is sent our incarnation. */
struct ticket {
    struct list_node node;
    struct peer_identity who;
    char host[64];
    uint64_t issued_ns;
};

struct bulk_frame {
    struct list_node node;
    struct ioqueue bytes;
};

struct peer;

struct peer_conn {
    struct list_node node; /* transport.accepted; unlinked when dialed */
    struct transport *t;
    struct stream *stream;
    struct peer *peer; /* whom we dialed, or NULL */
    enum phase phase;
    bool dead;
    bool awaits_first_byte; /* it was accepted, and may be a client's */
    bool foreign;           /* it belongs to another cluster */
    struct peer_identity who;
    uint64_t voters_digest;
    struct handshake handshake;
    bool shows_incarnation; /* our hello carries it in the clear */
    uint64_t began_ns, heard_ns, pinged_ns, progress_ns;
    /* in */
    uint8_t *in;
    size_t in_size, in_capacity;
    bool is_paused; /* transport_pause_reading() */
    /* out: what is being written, and what waits for it to end */
    struct ioqueue out;
    struct list bulk;
    size_t bulk_bytes;
};

/* A voter that we dial. */
struct peer {
    struct transport *t;
    bool used, wanted; /* not wanted: gone with its connection */
    int32_t node_id;   /* or VOTER_ANY */
    struct voter addresses[ADDRESSES_MAX];
    int address_count, address;
    struct connecting connecting;
    char dialed_host[256]; /* of that attempt; `addresses` may change meanwhile */
    struct loop_timer retry;
    struct peer_conn *conn;
    struct round_trip round_trip;
    struct peer_identity last; /* whom the last connection had reached */
    bool has_last;
    bool is_closed_port; /* the last attempt was refused by the machine */
    int failures;
    unsigned refused_proofs; /* since the last valid proof of that node */
    uint64_t lost_ns;        /* when that connection was lost; 0: no evidence is being gathered */
    uint64_t refused_ns;     /* the first refusal since */
    bool proved_legacy;      /* the last connection did; the next hello carries our incarnation */
    int in_use_count;        /* attempts in a row that found this node's identity in use there */
    uint64_t in_use_ns;      /* the first of them */
};

struct transport {
    struct transport_options o;
    struct listener *listener;
    struct client_sink clients;
    struct handshake_secret *secret;          /* NULL: none */
    struct handshake_secret *previous_secret; /* NULL: none */
    uint64_t missed[MISSED_MAX]; /* hashes of the callers that have just failed to prove `secret` */
    struct list tickets;         /* oldest first; each lasts HANDSHAKE_NS */
    struct peer peers[PEERS_MAX];
    struct list accepted;
    int accepted_count;
    struct peer_state state;
    struct loop_timer sweep, reap;
    uint64_t told[TOLD_MAX]; /* hashes of (host, reason) that the log knows of */
    int told_count;
    struct errmsg last_refusal; /* why a connection that this node dialed was last refused */
    uint64_t last_refusal_ns;
    bool dials_itself; /* a configured address is another name of this node */
    bool closing;
    struct counter refused[REFUSAL_COUNT];
    struct counter frames_in, frames_out, bytes_in, bytes_out, connects, connections;
    struct counter previous_secret_connections; /* a gauge */
};

static inline uint64_t now_ns(const struct transport *t)
{
    return env_now_ns(t->o.env);
}

/* ---- raft_transport.c ---- */

/* Safe anywhere: the connection is closed from the loop. */
void peer_conn_kill(struct peer_conn *c);
void peer_conn_send_message(struct peer_conn *c, enum peer_frame_type type,
                            const struct codec_struct *d, const void *message);
/* Who speaks our protocol is told why; others are not answered. */
void peer_conn_refuse(struct peer_conn *c, enum refusal why);
void peer_conn_flush(struct peer_conn *c);
/* By its own place; or, while only an address is known, by who has answered there. */
struct peer *transport_peer_of(const struct transport *t, int32_t node_id);
struct peer_conn *transport_accepted_of(const struct transport *t, int32_t node_id);

/* ---- raft_transport_hello.c ---- */

/* The secret for a new connection. `p` is NULL if it was accepted. */
const struct handshake_secret *hello_first_secret(const struct transport *t, const struct peer *p);
bool hello_uses_previous_secret(const struct peer_conn *c);
/* Whether the previous secret is still to be tried if this proof fails. */
bool hello_has_second_try(const struct peer_conn *c);
/* Without a secret every peer that is heard is a member, and there is nothing to hide from it. */
void hello_send(struct peer_conn *c, bool has_proved_before);
void hello_send_state(struct peer_conn *c);
bool hello_is_other_cluster(const struct transport *t, struct str theirs);
/* Drops the tickets that have expired by `now`. */
void hello_drop_tickets(struct transport *t, uint64_t now);
void hello_on_hello(struct peer_conn *c, struct bytes payload);
void hello_on_proof(struct peer_conn *c, struct bytes payload);

#endif
