#include "broker/cluster/own_proposal.h"

#include <stdlib.h>

#define PROPOSAL_TIMEOUT_NS 30000000000ull

struct own_proposal *own_new(struct node *n, void *owner, uint32_t lane,
                             void (*done)(struct proposal *p))
{
    struct own_proposal *o = xcalloc(1, sizeof *o);

    o->node = n;
    o->owner = owner;
    arena_init(&o->arena, 16 * 1024 * 1024);
    o->proposal.command = arena_alloc(&o->arena, sizeof *o->proposal.command);
    CHECK(o->proposal.command != NULL);
    meta_command__init(o->proposal.command);
    o->proposal.lane = lane;
    o->proposal.deadline_ns = env_now_ns(n->env) + PROPOSAL_TIMEOUT_NS;
    o->proposal.loop = n->meta_loop;
    o->proposal.done = done;
    return o;
}

void own_free(struct own_proposal *o)
{
    proposal_release(&o->proposal);
    arena_deinit(&o->arena);
    free(o);
}

void *own_array(struct own_proposal *o, size_t count, size_t size)
{
    void *p = arena_array(&o->arena, MAX(count, (size_t)1), size);

    CHECK(p != NULL);
    return p;
}
