/* raft-meta/libraft/raft_change.h -- brings libraft's configuration to what is wanted, step by safe
 * step.
 *
 * One server changes at a time, and only behind this term's committed barrier (G17). Who is to vote
 * is added without a vote, is sent the log, and gets its vote once it has nearly all of it, so that
 * no commit ever waits for a log that is still on its way. Who is to go loses its place; a leader
 * that is to go hands leadership over first, so that no leader manages a cluster that does not
 * include it. A server of the configuration that nobody wishes for goes too.
 *
 * Each call looks at what is and takes the next step, so whoever leads next goes on by itself.
 *
 * Thread: the meta loop's; not from a callback of libraft.
 */
#ifndef FLUXMQ_RAFT_META_RAFT_CHANGE_H
#define FLUXMQ_RAFT_META_RAFT_CHANGE_H

#include "raft-meta/libraft/raft_io_guard.h"

struct change_wish {
    raft_id id;
    const char *address;
    bool votes; /* false: it is to go */
};

struct changer {
    struct raft *raft;
    struct guard *guard;
    struct raft_change request;
    bool busy; /* a step is under way */
    struct {
        raft_id id;
        raft_index index; /* the commit index when it was first seen to be unwanted */
        raft_time since;
    } leaver;
};

void changer_init(struct changer *c, struct raft *r, struct guard *g);
/* As the leader; harmless otherwise. True when the configuration in force is what is wished. */
bool changer_step(struct changer *c, const struct change_wish *wishes, int count);
/* False: it has no place in the configuration any more, and that is committed. */
bool changer_has(const struct changer *c, raft_id id);

#endif
