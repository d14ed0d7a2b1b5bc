/* broker/replicas/peer_fetch.h -- one connection by which this node follows a leader: the shell of
 * replica_fetcher.
 *
 * It dials the leader's inter-broker listener, sends the core's requests as Fetch of the newest
 * version (ApiVersions is not asked for: the other node is one of ours, and fluxmq.version gates
 * what is new), decodes answers within bounds, and carries out effects: appends at once, cuts on
 * the pool. What finds no room in the log is kept, up to RETAINED_BYTES_MAX, and appended when
 * there is.
 *
 * Thread: the loop it lives on, but for peer_fetch_new(), _free(), _look() and
 *            _failure().
 * Ownership: replicas are looked up; a reference is held only while something of one is under way.
 */
#ifndef FLUXMQ_BROKER_PEER_FETCH_H
#define FLUXMQ_BROKER_PEER_FETCH_H

#include "broker/context/lost_links.h"
#include "protocol/base/env.h"
#include "protocol/base/line_budget.h"
#include "protocol/base/logger.h"
#include "protocol/base/stream_layer.h"
#include "replication/replica_fetcher.h"
#include "replication/replica_manager.h"

struct fetcher_move;
struct peer_fetch;
struct worker;

struct peer_fetch_options {
    struct env *env;
    struct logger *logger;
    struct line_budget *truncation_lines, *trouble_lines; /* of all fetchers of the node */
    struct loop *loop;
    struct worker *worker; /* of that loop; may be NULL */
    struct replica_manager *replicas;
    int32_t node_id; /* this node */
    int32_t leader;  /* the other one */
    int shard;
    struct replica_fetcher_config fetch;
    size_t answer_bytes_max; /* a longer one ends the connection */
    uint64_t connect_timeout_ns;
    int reserved_port;             /* see peer_link.h */
    struct stream_layer *layer;    /* NULL: plaintext */
    struct sasl_login *login;      /* NULL: no SASL */
    struct lost_links *lost_links; /* may be NULL */
};

struct peer_fetch *peer_fetch_new(const struct peer_fetch_options *o);
/* After it is quiet, and its loop has ended. */
void peer_fetch_free(struct peer_fetch *f);

/* It brings orders to the loop that has the fetcher. Any thread. */
struct fetcher_move *peer_fetch_move(struct peer_fetch *f);
/* The steps of a move. After the pause, nothing may call the fetcher until it has resumed. If the
 * detach returns false, it must resume on its present worker. */
bool peer_fetch_may_pause(const struct peer_fetch *f);
void peer_fetch_pause(struct peer_fetch *f);
bool peer_fetch_detach(struct peer_fetch *f, stream_detach_fn *detach_socket);
void peer_fetch_resume(struct peer_fetch *f, struct worker *w);

/* This node's registration: nothing is asked for before it is known. */
void peer_fetch_set_self(struct peer_fetch *f, int64_t broker_epoch, const struct uuid *token);
/* Where the leader is reached; "": not known. Counts from the next connection on. */
void peer_fetch_set_address(struct peer_fetch *f, const char *host, int port);
void peer_fetch_follow(struct peer_fetch *f, struct replica *r,
                       const struct replica_following *how);
void peer_fetch_unfollow(struct peer_fetch *f, const struct fetch_key *key);
/* A follower's durable end or start moved. After a series of these, peer_fetch_report_logs() sends
 * one Fetch for all of them. */
void peer_fetch_on_log(struct peer_fetch *f, const struct fetch_key *key);
void peer_fetch_report_logs(struct peer_fetch *f);
/* Ends the connection; quiet() follows, at once or once what is on the pool has ended. What waits
 * for room then still is dropped when the log says so, or closes. */
void peer_fetch_close(struct peer_fetch *f, void (*quiet)(void *ctx), void *ctx);

struct peer_fetch_view {
    int64_t lag_max;
    int64_t silence_ms;         /* for how long it has tried to get a response */
    int64_t partitions, failed; /* failed: that cannot go on by themselves, or not soon */
    uint64_t requests, records_bytes, truncations, truncations_below_high_watermark, troubles;
};
/* As it was within the last second; any thread. */
void peer_fetch_look(const struct peer_fetch *f, struct peer_fetch_view *out);
/* Whether the partition was one of those that failed, and why. */
bool peer_fetch_failure(struct peer_fetch *f, const struct fetch_key *key,
                        struct fetch_failure *out);

#endif
