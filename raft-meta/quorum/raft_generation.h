/* raft-meta/quorum/raft_generation.h -- keeps a recovered cluster apart from what is left of the
 * cluster before the recovery (Q38).
 *
 * Both have the same cluster id, but their logs have diverged. The generation in the voters' raft
 * ids tells them apart (raft-meta/fsm/recovery.h). A node notes the newest generation that it has
 * met in `fluxmq-raft.generation`.
 *
 *  1. A node refuses a peer that votes in an older generation, or that serves from its image.
 *  2. If an observer meets a newer generation, its process starts again. Its image may be ahead of
 *     the recovered one, and a delta to that image would delete the replicas that it does not know.
 *     A start renames such replicas and keeps them.
 *  3. If a voter meets a newer generation, it stops, and `fluxmq-raft.superseded` keeps it from
 *     starting with the same log again. So returning voters cannot run a second cluster.
 *
 * Rules 2 and 3 apply only to a peer that this node has dialed, at an address that it knows as a
 * voter's. A backup that is restored elsewhere for a drill cannot stop the running cluster.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_GENERATION_H
#define FLUXMQ_RAFT_META_RAFT_GENERATION_H

#include "raft-meta/quorum/raft_node.h"

struct generation {
    uint64_t noted;
    uint64_t next_report_ns;
};

/* ERR_CONFIG: a recovery has superseded this voter's log, or was interrupted in its directory. */
MUST_USE enum err generation_check_start(const struct raft_node *n, struct errmsg *why);
void generation_init(struct generation *g, const struct raft_node *n);
/* For a peer with the same cluster id. If it returns false, the peer must be refused, and the node
 * may have failed. */
bool generation_admits(struct generation *g, struct raft_node *n, int32_t node_id, bool dialed,
                       const struct peer_state *s);

#endif
