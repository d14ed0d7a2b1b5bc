#include "raft-meta/quorum/raft_healing.h"

#include "protocol/wire/api.h"
#include "raft-meta/quorum/raft_node_internal.h"

#define UNKNOWN_TAGS_BYTES_MAX (64 << 10)

uint64_t raft_healing_term(const struct raft_node *n)
{
    return n->transport != NULL && n->state == STATE_READY && node_leads(n) ? n->raft.current_term
                                                                            : 0;
}

static void deliver(struct raft_node *n, int32_t from, const struct peer_healing_frame *frame)
{
    if (n->o.on_healing != NULL && (frame->kind == HEALING_FRAME_LOAD || from == n->leader_id))
        n->o.on_healing(n->o.ctx, from, frame);
}

void raft_healing_send(struct raft_node *n, int32_t node_id, const struct peer_healing_frame *frame)
{
    if (n->transport == NULL || n->state != STATE_READY)
        return;
    if (node_id == n->o.node_id)
        deliver(n, node_id, frame);
    else if (frame->kind == HEALING_FRAME_LOAD)
        (void)transport_tell(n->transport, node_id, true, PEER_HEALING, &peer_healing_frame_desc,
                             frame);
    else
        (void)transport_answer_bulk(n->transport, node_id, PEER_HEALING, &peer_healing_frame_desc,
                                    frame);
}

bool raft_healing_on_frame(struct raft_node *n, int32_t from, struct bytes payload)
{
    struct peer_healing_frame frame;
    struct arena a;

    arena_init(&a, UNKNOWN_TAGS_BYTES_MAX);

    bool ok = peer_frame_decode(&peer_healing_frame_desc, payload, &a, &frame);

    if (ok)
        deliver(n, from, &frame);
    arena_deinit(&a);
    return ok;
}
