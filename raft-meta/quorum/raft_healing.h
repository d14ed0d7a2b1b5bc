/* raft-meta/quorum/raft_healing.h -- carries the frames of healing between the controller and the
 * brokers. They use the controller listener, because a dedicated controller has no other.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_HEALING_H
#define FLUXMQ_RAFT_META_RAFT_HEALING_H

#include "raft-meta/quorum/raft_node.h"

enum healing_frame_kind {
    HEALING_FRAME_QUESTION = 0, /* the controller asks for the broker's load */
    HEALING_FRAME_LOAD = 1,
    HEALING_FRAME_REPORT = 2,
};

/* The term in which this node is the controller, or 0. */
uint64_t raft_healing_term(const struct raft_node *n);
/* Raft's frames overtake it, and it may be lost. A frame for this node is delivered in the call. */
void raft_healing_send(struct raft_node *n, int32_t node_id,
                       const struct peer_healing_frame *frame);
/* Returns false if the payload is malformed. */
bool raft_healing_on_frame(struct raft_node *n, int32_t from, struct bytes payload);

#endif
