/* raft-meta/quorum/raft_clients.h -- Kafka's clients on a node's controller listener. */
#ifndef FLUXMQ_RAFT_META_RAFT_CLIENTS_H
#define FLUXMQ_RAFT_META_RAFT_CLIENTS_H

#include "raft-meta/transport/client_sink.h"

struct raft_node;

/* On the meta thread, in the turn of raft_node_new(). */
void raft_clients_set_sink(struct raft_node *n, const struct client_sink *sink);

#endif
