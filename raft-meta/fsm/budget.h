/* raft-meta/fsm/budget.h -- the size budget of the image (Q40).
 *
 * No node reads a snapshot above SNAPSHOT_BYTES_MAX, so all kinds of metadata share that size. Each
 * kind of growth stops at its own mark, and the less important kinds stop first:
 *
 *     growth                                       client_bytes   the whole image
 *     BUDGET_NEW_CLIENT_STATE                      704 MiB        832 MiB
 *     BUDGET_TOPICS                                               896 MiB
 *     BUDGET_EXISTING_CLIENT_STATE                 768 MiB        960 MiB
 *     registrations, fencing, ISR changes          never refused
 *
 * So clients leave 128 MiB to topics and nodes, and topics leave 64 MiB to the groups and
 * transactions that exist. A change that does not grow the image must not ask the budget.
 *
 * Below BUDGET_LEVEL the budget allows everything.
 *
 * Thread: any; it reads only the image.
 */
#ifndef FLUXMQ_RAFT_META_BUDGET_H
#define FLUXMQ_RAFT_META_BUDGET_H

#include "raft-meta/image/image_usage.h"

enum budget_growth {
    BUDGET_NEW_CLIENT_STATE,      /* a new group, transactional id, user, ACL or quota */
    BUDGET_TOPICS,                /* topics, partitions, replicas, configs of topics and brokers */
    BUDGET_EXISTING_CLIENT_STATE, /* members, offsets and enrolments of what exists */
};

/* The message for a refusal with POLICY_VIOLATION. */
#define BUDGET_REFUSAL                                                                             \
    "The cluster's metadata has reached its size limit. Delete unused topics, groups, ACLs or "    \
    "configs first."

/* Whether the image is within the marks of that growth after it has grown by `bytes`. To check an
 * image that has grown already, pass 0. */
bool budget_allows(const struct image *i, enum budget_growth growth, int64_t bytes);
/* By how much the image can grow within those marks, at any level. It is negative beyond them. */
int64_t budget_room(const struct image *i, enum budget_growth growth);
/* Whether BUDGET_LEVEL may be finalized. An older cluster can hold more than the budget allows, and
 * its transactions and rebalances would stop. */
bool budget_may_begin(const struct image *i);

#endif
