/* broker/cluster/own_proposal.h -- builds one command that this node proposes for itself.
 *
 * Thread: the meta thread.
 */
#ifndef FLUXMQ_BROKER_OWN_PROPOSAL_H
#define FLUXMQ_BROKER_OWN_PROPOSAL_H

#include "broker/context/node_context.h"
#include "raft-meta/fsm/command.h"

#define RETRY_NS 500000000u

/* A command of the node's own: made, proposed, looked at, freed. */
struct own_proposal {
    struct proposal proposal;
    struct node *node;
    void *owner; /* the part that proposed it, for `done` */
    struct arena arena;
    MetaCommand *unpacked; /* a command that does not lie in the arena */
};

struct own_proposal *own_new(struct node *n, void *owner, uint32_t lane,
                             void (*done)(struct proposal *p));
void own_free(struct own_proposal *o);
void *own_array(struct own_proposal *o, size_t count, size_t size);

#endif
