/* raft-meta/groups/group_parts.h -- a decision of a group that is too large for one command.
 *
 * The coordinator sends such a decision as numbered parts, each after the one before was applied.
 * The state machine keeps the parts among the group's records, under keys that no coordinator
 * reads, so snapshots hold them and the cluster's bound counts them. The last part puts the whole
 * decision into force in one apply (Q30). Parts that were never completed go with the group's next
 * decision, or with the group.
 *
 * Thread: as for the table that is passed in.
 */
#ifndef FLUXMQ_RAFT_META_GROUP_PARTS_H
#define FLUXMQ_RAFT_META_GROUP_PARTS_H

#include "protocol/base/err.h"
#include "raft-meta/groups/group_changes.h"
#include "raft-meta/image/group_table.h"

/* How far a decision has been sent. Begins as zeroes. */
struct group_parts {
    MetaGroupChange part; /* borrows from the decision */
    size_t removed, records;
};

/* Makes `p->part` the next part of `whole`: about `bytes_max` bytes, or one larger record. If the
 * decision fits, the first call gives all of it as an ordinary change. */
void group_parts_next(struct group_parts *p, const MetaGroupChange *whole, size_t bytes_max);
bool group_parts_are_sent(const struct group_parts *p);

/* For the state machine. ERR_INVALID_REQUEST: the part before this one is not the last that was
 * applied; nothing has changed then. */
MUST_USE enum err group_parts_apply(struct group_table *t, struct str id,
                                    const MetaGroupChange *part);
void group_parts_discard(struct group_table *t, struct str id);

#endif
