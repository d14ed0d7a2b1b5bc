/* broker/network/conn_internal.h -- what conn.c and the conn_*.c files share. */
#ifndef FLUXMQ_BROKER_CONN_INTERNAL_H
#define FLUXMQ_BROKER_CONN_INTERNAL_H

#include "broker/network/conn.h"

#include "broker/network/client_notes.h"
#include "broker/network/client_quota.h"
#include "broker/network/conn_attachment.h"
#include "protocol/wire/frame.h"

struct conn {
    struct list_node node;           /* worker->conns or worker->dormant */
    struct list_node flush_node;     /* worker->flush */
    struct list_node readable_node;  /* worker->readable, or a list of receive_together() */
    struct list_node starved_node;   /* worker->starved */
    struct heap_node postponed_node; /* worker->postponed */
    struct worker *worker;
    struct worker *first_worker; /* which counts it for its listener */
    struct movable movable;
    struct message move;
    struct stream *stream;
    const struct listener_config *listener;
    struct principal *principal;
    struct authenticator *authenticator; /* NULL: no SASL */
    struct list requests;                /* in order of arrival */
    /* This request and all before it let a Produce start behind them (C1). NULL: none is known. */
    struct list_node *passed;
    int request_count;
    int64_t inflight_bytes;
    struct ioqueue out;
    uint8_t length[FRAME_LENGTH_SIZE]; /* of the frame that is arriving */
    size_t length_have;
    struct iobuf *frame; /* being filled */
    size_t frame_have;
    bool large_frames;      /* the last one was */
    struct iobuf *leftover; /* read from the socket and not looked at yet (C3) */
    size_t leftover_offset;
    struct quota_cache quotas;
    struct client_notes notes;
    struct fetch_loads *fetch_loads; /* or NULL */
    struct fetch_memo *fetch_memo;   /* or NULL */
    struct conn_offsets offsets;
    struct loop_timer unmute;
    uint64_t muted_until_ns; /* 0: it is not muted */
    uint64_t opened_ns, active_ns;
    uint64_t live_index;
    uint64_t job_cost_ns;
    uint64_t start_cost_ns; /* what its requests took to start when it was last postponed */
    int blocking_checks;    /* at how many idle checks its frame has kept others waiting (C8) */
    bool read_is_postponed;
    bool on_probation; /* see conn_put_on_probation(); `unmute` is its deadline */
    bool is_follower;  /* it has sent a Fetch with a broker's token */
    bool blocked;      /* the socket takes no more for now */
    bool reading_over; /* the peer ended its side, or sent what cannot be followed */
    bool peer_ended;   /* a read has found the end of the stream (C9) */
    bool hung_up;      /* nothing can be sent any more; conn_pump() reads what has arrived (C6) */
    bool pumping;
    struct conn_attachment *attachment; /* or NULL */
};

/* The peer sent something that cannot be answered (C4). */
void conn_refuse(struct conn *c, const struct refusal *why);
/* Whether the limits allow reading the socket. */
bool conn_may_read(const struct conn *c);
/* Whether a large frame waits for the worker's share of memory. */
bool conn_is_starved(const struct conn *c);
/* Reads what has arrived, and starts the requests. */
void conn_receive(struct conn *c);
/* Starts the requests that may start. With `must`, the first one starts even in a long turn. */
void conn_pump(struct conn *c, bool must);
/* Sends what it can. Returns false if that has closed the connection. */
bool conn_flush(struct conn *c);

/* It sends, closes or moves at the end of the turn. */
void conn_schedule_flush(struct conn *c);
/* Drops its requests, and takes it out of its worker's lists and timers. */
void conn_unlist(struct conn *c);
void conn_attach_stream(struct conn *c);

/* ---- conn_move.c ---- */

/* Whether it takes no new frame, because it is about to move (CW). */
static inline bool conn_holds_input(const struct conn *c)
{
    return c->movable.destination != NULL && !c->is_follower;
}
bool conn_is_between_requests(const struct conn *c);
void conn_on_review(struct movable *m, bool is_new);
/* At the end of a turn. If it returns true, the connection is on its way to another worker. */
bool conn_leave(struct conn *c);

/* ---- conn_end.c ---- */

/* Whether a request has not started, or a Produce has not appended its records (C6). */
bool conn_has_unserved_request(const struct conn *c);
/* Whether every request that has not started is a Fetch. */
bool conn_has_only_fetches_queued(const struct conn *c);
/* Whether it reads only one byte, to see if its peer has closed (CQ, CW). */
bool conn_watches_for_end(const struct conn *c);
/* The once-a-second check of a connection whose peer has ended its side. It may close it (C9). */
void conn_check_ended(struct conn *c, uint64_t now_ns);

/* ---- conn_turns.c ---- */

static inline bool conn_is_postponed(const struct conn *c)
{
    return heap_contains(&c->postponed_node);
}
/* Each of these returns whether the step must wait for a later turn (C5), and then arranges it. */
bool conn_postpones_start(struct conn *c);
bool conn_postpones_read(struct conn *c);
bool conn_postpones_send(struct conn *c);
/* Lets the connection go on in a later turn. It is harmless if the connection already waits. */
void conn_postpone(struct conn *c, uint64_t cost_ns);

#endif
