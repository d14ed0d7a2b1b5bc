/* raft-meta/quorum/raft_disks.h -- carries the vitals of directories to the controller, and carries
 * out its verdicts (raft-meta/controller/disk_judge.h). raft_sessions.c calls it.
 *
 * Thread: the meta loop's.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_DISKS_H
#define FLUXMQ_RAFT_META_RAFT_DISKS_H

#include "raft-meta/controller/disk_judge.h"
#include "raft-meta/quorum/raft_node.h"

struct arena;
struct peer_heartbeat;
struct peer_identity;

#define RAFT_DISKS_ARENA_BYTES (256 << 10) /* enough for the directories of one heartbeat */

struct raft_disks {
    bool controller_wants_probes;
    uint32_t metadata_stall_ms; /* of metadata.log.dir, at the last heartbeat */
    struct disk_judge *judge;   /* NULL: this node is not the controller */
    struct proposal verdicts;
    bool is_deciding; /* `verdicts` is in use */
    uint64_t next_handover_ns;
    struct barrier_wait trial; /* shows whether the Raft log still reaches the disk */
    bool is_trying;            /* `trial` is in use */
};

/* Adds this node's directories to its heartbeat, from the arena. */
void raft_disks_report(struct raft_node *n, struct arena *a, struct peer_heartbeat *m);

/* This node has become the controller in a new term, or is no longer the controller. */
void raft_disks_begin(struct raft_node *n);
void raft_disks_end(struct raft_node *n);
/* For the controller. Returns false if the heartbeat is malformed. */
bool raft_disks_on_heartbeat(struct raft_node *n, const struct peer_identity *from,
                             const struct peer_heartbeat *m);
bool raft_disks_wants_probes(const struct raft_node *n);
/* For guard_options; `ctx` is the node. */
bool raft_disks_may_hand_over(void *ctx, uint64_t age_ms);

#endif
