/* broker/share/share_peer.h -- a worker's connection for share calls to one other node.
 * share_server.h has the protocol.
 *
 * Thread: the worker's. A callback may run inside any function but _new() and _free(), and it must
 * not call this header.
 */
#ifndef FLUXMQ_BROKER_SHARE_PEER_H
#define FLUXMQ_BROKER_SHARE_PEER_H

#include "protocol/wire/api.h"

struct share_peer;
struct worker;

struct share_peer_options {
    struct worker *worker;
    int32_t node_id;
    int64_t timeout_ms; /* if a request has no response for so long, the connection is closed */
    void (*on_result)(void *ctx, const struct peer_share_response_peer_share_result *result);
    /* The connection has failed, and the calls that it has sent get no result. */
    void (*on_lost)(void *ctx, enum err why);
    /* After the events of the connection. It may be ready, or it may need a request now. */
    void (*on_turn)(void *ctx);
    void *ctx;
};

struct share_peer *share_peer_new(const struct share_peer_options *o);
void share_peer_free(struct share_peer *p);

/* Begins to connect, unless it is connected or connecting. */
void share_peer_connect(struct share_peer *p);
/* Whether share_peer_send() may be called. */
bool share_peer_is_ready(const struct share_peer *p);
bool share_peer_has_request(const struct share_peer *p);
void share_peer_send(struct share_peer *p, struct peer_share_request_peer_share_call *calls,
                     int32_t count);
/* Closes the connection if the node is silent, or has restarted. */
void share_peer_check(struct share_peer *p);

#endif
