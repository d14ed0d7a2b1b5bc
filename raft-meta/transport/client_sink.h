/* raft-meta/transport/client_sink.h -- where the controller listener sends Kafka's clients.
 *
 * A client's first byte is zero, because it is the top of a request's length, and a node's is not.
 * The transport reads only that byte. The connection then counts against none of its limits.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_CLIENT_SINK_H
#define FLUXMQ_RAFT_META_CLIENT_SINK_H

#include "protocol/base/env.h"

struct transport;

struct client_sink {
    /* Takes over `s`, which is still attached to the meta loop and wants no events. */
    void (*take)(void *ctx, struct stream *s);
    void *ctx;
    bool hears_all_hosts; /* also those from which no node is heard, for lack of a secret */
};

/* Without a sink, a client is refused like any other program that is not a node. */
void transport_set_client_sink(struct transport *t, const struct client_sink *sink);

#endif
