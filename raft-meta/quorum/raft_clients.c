#include "raft-meta/quorum/raft_clients.h"

#include "raft-meta/quorum/raft_node_internal.h"

void raft_clients_set_sink(struct raft_node *n, const struct client_sink *sink)
{
    if (n->transport != NULL)
        transport_set_client_sink(n->transport, sink);
}
