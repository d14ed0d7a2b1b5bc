/* raft-meta/libraft/raft_change.c -- see raft_change.h. */
#include "raft-meta/libraft/raft_change.h"

#define NEARLY_ENTRIES 64 /* that may be missing when a vote is given: libraft sends them first */

void changer_init(struct changer *c, struct raft *r, struct guard *g)
{
    *c = (struct changer){.raft = r, .guard = g};
}

static const struct raft_server *server_of(const struct raft *r, raft_id id)
{
    for (unsigned i = 0; i < r->configuration.n; i++) {
        if (r->configuration.servers[i].id == id)
            return &r->configuration.servers[i];
    }
    return NULL;
}

static void on_changed(struct raft_change *request, int status)
{
    struct changer *c = request->data;

    (void)status; /* the next look shows what has come of it */
    c->busy = false;
}

/* `rv` of raft_add, raft_assign or raft_remove. */
static bool begun(struct changer *c, int rv)
{
    c->busy = rv == 0;
    guard_poll(c->guard);
    return false;
}

static bool is_wished(const struct change_wish *wishes, int count, raft_id id)
{
    for (int i = 0; i < count; i++) {
        if (wishes[i].id == id && wishes[i].votes)
            return true;
    }
    return false;
}

/* After its removal, a server is told of no commit. If it did not know by then that it leaves, its
 * image would stand still until it takes the leader for lost. */
static bool knows_that_it_leaves(struct changer *c, raft_id id)
{
    const struct guard_follower *f = guard_follower(c->guard, id);
    raft_time now = c->raft->io->time(c->raft->io);

    if (c->leaver.id != id) {
        c->leaver.id = id;
        c->leaver.index = c->raft->commit_index;
        c->leaver.since = now;
    }
    return f == NULL || MIN(f->told, f->match) >= c->leaver.index ||
           now - c->leaver.since >= c->raft->election_timeout;
}

/* True when nobody has to go. */
static bool let_go(struct changer *c, const struct change_wish *wishes, int count)
{
    for (unsigned i = 0; i < c->raft->configuration.n; i++) {
        raft_id id = c->raft->configuration.servers[i].id;

        if (is_wished(wishes, count, id))
            continue;
        if (id == c->raft->id) {
            guard_transfer(c->guard);
            return false;
        }
        return knows_that_it_leaves(c, id) &&
               begun(c, raft_remove(c->raft, &c->request, id, on_changed));
    }
    return true;
}

static bool has_nearly_all(const struct changer *c, raft_id id)
{
    const struct guard_follower *f = guard_follower(c->guard, id);

    return f != NULL && f->match + NEARLY_ENTRIES >= raft_last_index(c->raft);
}

static bool let_vote(struct changer *c, const struct change_wish *w)
{
    const struct raft_server *s = server_of(c->raft, w->id);

    if (s == NULL)
        return begun(c, raft_add(c->raft, &c->request, w->id, w->address, on_changed));
    if (s->role == RAFT_SPARE)
        return begun(c, raft_assign(c->raft, &c->request, w->id, RAFT_STANDBY, on_changed));
    if (s->role == RAFT_STANDBY && has_nearly_all(c, w->id))
        return begun(c, raft_assign(c->raft, &c->request, w->id, RAFT_VOTER, on_changed));
    return s->role == RAFT_VOTER;
}

bool changer_step(struct changer *c, const struct change_wish *wishes, int count)
{
    if (c->busy || !guard_may_change(c->guard) || c->raft->transfer != NULL ||
        c->raft->configuration_uncommitted_index != 0)
        return false;
    c->request.data = c;
    if (!let_go(c, wishes, count))
        return false;
    for (int i = 0; i < count; i++) {
        if (wishes[i].votes && !let_vote(c, &wishes[i]))
            return false;
    }
    return true;
}

bool changer_has(const struct changer *c, raft_id id)
{
    return c->busy || !guard_may_change(c->guard) ||
           c->raft->configuration_uncommitted_index != 0 || server_of(c->raft, id) != NULL;
}
