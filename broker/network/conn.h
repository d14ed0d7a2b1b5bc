/* broker/network/conn.h -- one client connection: frames in, answers out, in order and within
 * bounds.
 *
 * Rules [H11]
 *  C1  A request starts when all before it on the connection are answered; Produce alone may
 *      start while earlier Produce wait for acknowledgements (they are appended already).
 *      A follower's Fetch in its long poll is ended by the Fetch that follows it [H12].
 *  C2  Answers leave in the order of the requests.
 *  C3  Beyond connection.inflight.requests.max or .bytes.max, or while the peer does not read its
 *      answers, the socket is not read.
 *  C4  What cannot be answered closes the connection, after the earlier answers are out, with one
 *      log line per peer and reason (P9).
 *  C5  Once a turn of the worker is long, a request that would start, a large read and a large send
 *      wait for a later turn, and cheap steps go before expensive ones (conn_turns.c). A
 *      follower's connection waits neither for that nor for the worker's share of memory.
 *  C6  Every whole request that has arrived is served, in order, even if the peer has since closed
 *      or reset the connection: a producer with acks=0 waits for nothing before it closes.
 * Responses that can no longer be sent are dropped, and a Fetch does not wait for records then.
 *  C7  A connection that has been silent for a minute, with no request begun or under way, is
 *      dormant. Nothing but connections.max.idle.ms can close it, so the check for idle connections
 *      does not visit it before that time.
 *  C8  If the worker's share of memory is used up, one connection may finish its frame. If other
 *      frames have waited 10 s for that one, its connection is closed.
 *  C9  Once the peer has ended its side (FIN), a Fetch does not wait for records. If every request
 *      has started, every Produce has appended and no response is unsent, the connection is closed
 *      after 4 s without progress. The requests that still wait become orphans.
 *  CB  With io.uring.enable, connections that are between two frames are read together at the end
 *      of the turn, and small outputs are sent together. Whatever such a batch leaves undone, and
 *      every error, takes the ordinary path in the same turn.
 *  CQ  While a quota mutes the connection, no request starts and nothing is read, not even the rest
 *      of a frame, because its memory could not be given back. Responses still leave. The
 *      exception is one byte between two frames, which shows whether the peer has closed. Requests
 *      that have arrived still wait then, unless the peer has reset and all of them are Fetches.
 *      In spite of C6, a quota may close a new or reset connection unserved (client_quota.h).
 *  CW  A connection moves to another worker only when it has no request, no part of a frame and
 *      no unsent response, so C1 and C2 hold across a move. To get there, it takes no new frame. If
 *      input has waited for that until the next review (worker_load.h), it gives up the move. A
 *      follower's frames never wait. Bytes that were read, the login and a mute move with it.
 *
 * Thread: the worker's.
 */
#ifndef FLUXMQ_BROKER_CONN_H
#define FLUXMQ_BROKER_CONN_H

#include "broker/network/worker.h"
#include "protocol/base/list.h"
#include "protocol/base/env.h"

struct authenticator;
struct conn;
struct fetch_loads;
struct fetch_memo;
struct listener_config;
struct principal;
struct quota_cache;
struct refusal;
struct request;

/* Takes over the stream. The caller has counted the connection, and its end uncounts it. */
void conn_open(struct worker *w, struct stream *s, const struct listener_config *listener);
/* For a new connection that took a place reserved for other nodes. It is closed unless its first
 * request comes soon and has a client id of fluxmq's own. This keeps ordinary clients out; it is
 * not authentication. */
void conn_put_on_probation(struct conn *c);
/* At once; requests under way become orphans. */
void conn_close(struct conn *c);
/* The worker's once-a-second look: idle connections and stalled frames. */
void conn_check_idle(struct worker *w, uint64_t now_ns);
/* End of a turn: reads the connections of CB, and sends what has gathered. */
void conn_flush_all(struct worker *w);
/* The next turn of what the last one had no time for. */
void conn_run_postponed(struct worker *w);
/* The worker's bytes in flight have fallen: reading may go on. */
void conn_resume_starved(struct worker *w);

/* The connection that conn_open() made of this stream. */
struct conn *conn_of_stream(const struct stream *s);
/* Borrowed. It is User:ANONYMOUS until conn_set_principal(). */
struct principal *conn_principal(const struct conn *c);
/* Requests that start from now on belong to User:`user`. */
void conn_set_principal(struct conn *c, struct str user, struct str group_list);

/* A Raft index that had been applied before the client sent its current request, if the client
 * awaits responses. It starts as the index at which the connection was opened. */
uint64_t conn_live_index(const struct conn *c);
void conn_set_live_index(struct conn *c, uint64_t index);

/* These two are borrowed. The first call makes them. */
struct fetch_loads *conn_fetch_loads(struct conn *c);
struct fetch_memo *conn_fetch_memo(struct conn *c);

/* NULL if the listener does not ask for SASL. */
struct authenticator *conn_authenticator(const struct conn *c);

/* For request.c. */
void conn_request_answered(struct conn *c, const struct request *r);
void conn_request_appended(struct conn *c, struct request *r);
void conn_log_refusal(const struct conn *c, const struct refusal *why);
/* What the connection's next pool job is expected to cost, judging by its recent ones. */
uint64_t conn_job_cost_ns(const struct conn *c);
void conn_note_job_cost(struct conn *c, uint64_t cost_ns);
/* Mutes the connection until at least `until_ns` (CQ). */
void conn_mute(struct conn *c, uint64_t until_ns);
struct quota_cache *conn_quota_cache(struct conn *c);
/* What the client has done with groups' offsets on this connection. */
struct conn_offsets {
    bool has_fetched, has_committed;
};
struct conn_offsets *conn_offsets(struct conn *c);
uint64_t conn_opened_ns(const struct conn *c);
const char *conn_peer(const struct conn *c);
const char *conn_peer_host(const struct conn *c);
/* The connection in worker->conns. */
struct conn *conn_of_node(struct list_node *n);

#endif
