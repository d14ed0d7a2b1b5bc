/* broker/share/share_proposals.h -- collects an owner's proposals for many share partitions into
 * few commands.
 *
 * A queue has one command in flight, and fills the next meanwhile. Only a full command is proposed
 * beside it.
 *
 * Thread: the owner's worker.
 */
#ifndef FLUXMQ_BROKER_SHARE_PROPOSALS_H
#define FLUXMQ_BROKER_SHARE_PROPOSALS_H

#include "raft-meta/fsm/command.h"

struct share_entry;
struct share_command;

/* One item of a command. Its entry is pinned until it ends. */
struct share_proposal {
    union {
        MetaShareBases__Item base;
        MetaShareDrops__Item drops;
    };
    struct share_entry *entry;
    uint64_t generation; /* the entry's, when the item was added */
    /* It may be NULL. It runs once, without the entry's lock, and never inside a function here. */
    void (*done)(const struct share_proposal *p, enum err error);
};

/* It starts as all zeros, and serves one kind of command. */
struct share_proposals {
    struct share_command *filling;
    int32_t in_flight;
    bool is_due; /* `filling` follows the commands in flight */
};

/* Returns the item, which names the entry's share partition and state epoch. The caller holds the
 * entry's lock, and sets the other fields at once. `kind` creates shares, advances them or records
 * drops. */
struct share_proposal *share_proposals_add(struct share_proposals *q, MetaCommand__BodyCase kind,
                                           struct share_entry *e);
/* Proposes the added items. The messages that are already posted may add further ones. */
void share_proposals_send(struct share_proposals *q);

#endif
