/* raft-meta/groups/group_parts.h -- a decision of a group that is too large for one command.
 *
 * The coordinator sends such a decision as numbered parts, each after the one before was applied.
 * raft-meta/fsm/fsm_group_parts.h applies them.
 *
 * Thread: one at a time.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_PARTS_H
#define FLUXMQ_RAFT_META_GROUP_PARTS_H

#include "raft-meta/groups/group_changes.h"

/* How far a decision has been sent. Begins as zeroes. */
struct group_parts {
    MetaGroupChange part; /* borrows from the decision */
    size_t removed, records;
};

/* Makes `p->part` the next part of `whole`: about `bytes_max` bytes, or one larger record. If the
 * decision fits, the first call gives all of it as an ordinary change. */
void group_parts_next(struct group_parts *p, const MetaGroupChange *whole, size_t bytes_max);
bool group_parts_are_sent(const struct group_parts *p);

#endif
